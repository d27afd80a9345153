// Resolves the start and end of a fetch request to offsets in each partition, or to an error. Remote partitions are
// resolved by their leaders.

import type { TopicId } from '../base/index.ts'
import type { TopicImage } from '../cluster/index.ts'
import type { ThereRead, ThereReads } from '../remote/index.ts'
import {
  type FetchRefusal,
  type Place,
  type CursorEntry,
  type FetchPosition,
  type FetchRequest,
  type FetchStart,
  type FetchUntil,
  modeOf,
  nearestOffset,
  type ReadMode,
} from '../contracts/index.ts'
import type { ReadReplica, TopicRoute, TopicRoutes } from '../replicas/index.ts'

/** The sources for partitions that other brokers lead: a remote fetch or a local follower replica. */
export interface PlaceSources {
  readonly reads: ThereReads
  readonly routes: Pick<TopicRoutes, 'followed'>
}

/** Resolves the request's position in every partition that it reads, or returns an error. */
export async function positionsOf(
  routes: readonly TopicRoute[],
  request: FetchRequest,
  sources: PlaceSources,
): Promise<FetchPosition[] | FetchRefusal> {
  const recreated = recreatedTopics(routes, request.start)
  if (!request.clamp && recreated.length > 0) return { kind: 'topic-recreated', topic: recreated[0] }
  const positions = routes.some((route) => route.isSpanning)
    ? await spanningPositionsOf(routes, request, sources)
    : await localPositionsOf(routes, request)
  if ('kind' in positions) return positions
  for (const topic of recreated) {
    const first = positions.find((position) => position.topic.name === topic)
    const nowhere = { partition: null, from: null, to: null }
    if (first !== undefined) first.jump = { topic, ...nowhere, refusal: { kind: 'topic-recreated', topic } }
  }
  return positions
}

async function localPositionsOf(
  routes: readonly TopicRoute[],
  request: FetchRequest,
): Promise<FetchPosition[] | FetchRefusal> {
  const positions: FetchPosition[] = []
  for (const route of routes) {
    const only = request.partition === null ? null : route.replica(request.partition)
    if (only === null && request.partition !== null) return route.missing(request.partition)
    for (const replica of only === null ? route.replicas : [only]) {
      const found = positionOf(route.topic, replica, request)
      const position = found instanceof Promise ? await found : found
      if (!('place' in position)) return position
      positions.push(position)
    }
  }
  return positions
}

/** Resolves positions in local and remote partitions, querying all leaders in parallel. */
async function spanningPositionsOf(
  routes: readonly TopicRoute[],
  request: FetchRequest,
  sources: PlaceSources,
): Promise<FetchPosition[] | FetchRefusal> {
  const asked: Promise<FetchPosition | FetchRefusal>[] = []
  for (const route of routes) {
    const { topic } = route
    if (request.partition !== null && !route.has(request.partition)) return route.missing(request.partition)
    for (const { partition } of topic.partitions) {
      if (request.partition !== null && request.partition !== partition) continue
      asked.push(Promise.resolve(positionIn(route, partition, request, sources)))
    }
  }
  const found = await Promise.all(asked)
  const refusal = found.find((one) => !('place' in one)) ?? null
  if (refusal === null || 'place' in refusal) return found as FetchPosition[]
  for (const one of found) if ('place' in one) one.place.leave()
  return refusal
}

/** Resolves the request's position in one local or remote partition. */
export function positionIn(
  route: TopicRoute,
  partition: number,
  request: FetchRequest,
  { reads, routes }: PlaceSources,
): FetchPosition | FetchRefusal | Promise<FetchPosition | FetchRefusal> {
  const { topic } = route
  const here = route.replica(partition) ?? (request.isNearest === true ? routes.followed(topic.id, partition) : null)
  return here === null ? positionThere(topic, partition, request, reads) : positionOf(topic, here, request)
}

/**
 * Resolves the position in a remote partition. If its leader is unavailable and the start is known without it, a
 * multi-partition fetch fails only for this partition.
 */
async function positionThere(
  topic: TopicImage,
  partition: number,
  request: FetchRequest,
  reads: ThereReads,
): Promise<FetchPosition | FetchRefusal> {
  const entry = request.start.kind === 'cursor' ? entryFor(topic, partition, request.start.entries) : null
  const bound = request.until?.kind === 'cursor' ? entryFor(topic, partition, request.until.entries) : null
  const opened = await reads.open(topic, partition, {
    start: request.start.kind === 'cursor' ? { kind: 'cursor', entries: entry === null ? [] : [entry] } : request.start,
    until:
      request.until?.kind === 'cursor' ? { kind: 'cursor', entries: bound === null ? [] : [bound] } : request.until,
    clamp: request.clamp,
    ...modeOf(request),
  })
  if ('kind' in opened) return opened
  const { read, placed } = opened
  const position = positionAt(topic, read, { untilMs: Infinity, ...modeOf(request) })
  if (!('kind' in placed)) return position
  const isAway = placed.kind === 'not-leader' && request.partition === null
  const { start } = request
  if (!isAway || (start.kind !== 'earliest' && start.kind !== 'cursor')) {
    read.leave()
    return placed
  }
  if (entry !== null) read.presume(entry.offset, entry.epoch)
  if (request.isStanding !== true) position.problem = placed
  return position
}

/** Creates a position that `read` updates once the leader has responded. */
export function positionAt(topic: TopicImage, read: ThereRead, bounds: Bounds): FetchPosition {
  const position = positionAtStart(topic, read, bounds)
  read.guides(position)
  return position
}

/** The request options that a position copies: the end time and the read mode. */
export type Bounds = Pick<FetchPosition, 'untilMs'> & ReadMode

/** Creates a position at the first record of a new partition. */
export function positionAtStart(topic: TopicImage, place: Place, bounds: Bounds): FetchPosition {
  return { topic, place, offset: 0, readBefore: null, untilOffset: Infinity, ...bounds, problem: null, jump: null }
}

/**
 * Resolves the request's position in a local replica. Returns synchronously unless a log lookup or a leadership check
 * is needed.
 */
export function positionOf(
  topic: TopicImage,
  replica: ReadReplica,
  request: FetchRequest,
): FetchPosition | FetchRefusal | Promise<FetchPosition | FetchRefusal> {
  const { start, until } = request
  if (replica.isCommitUnknown && needsCommitted(request)) return { kind: 'loading' }
  // The end offset would be clamped to the high watermark, which would end the fetch early.
  if (replica.isEndUnknown && until !== null && !hasOffsetFor(topic, replica.partition, until))
    return { kind: 'loading' }
  if (replica.starting !== null && needsStart(topic, replica, request)) {
    return replica.starting.then((isKnown) => (isKnown ? positionOf(topic, replica, request) : { kind: 'loading' }))
  }
  const isLookedUp =
    start.kind === 'last' || start.kind === 'time' || until?.kind === 'time' || until?.kind === 'future'
  if (isLookedUp) return positionLookedUp(topic, replica, request)
  const found = positionFrom(topic, replica, request, NOTHING)
  return isEndTold(found) ? positionConfirmed(topic, replica, request) : found
}

/** Whether the result depends on the end offset of this replica's log. */
function isEndTold(found: FetchPosition | FetchRefusal): boolean {
  const kind = 'place' in found ? found.jump?.refusal.kind : found.kind
  return kind === 'beyond-end' || kind === 'diverged'
}

/**
 * Confirms leadership before reporting an offset as out of range, because a deposed leader lacks its successor's
 * records.
 */
async function positionConfirmed(
  topic: TopicImage,
  replica: ReadReplica,
  request: FetchRequest,
): Promise<FetchPosition | FetchRefusal> {
  if (await replica.isConfirmed()) return positionFrom(topic, replica, request, NOTHING)
  return { kind: 'not-leader', topic: topic.name, leader: null }
}

/** The offsets that a log lookup found for the request's timestamps or record count. */
interface LookedUp {
  readonly start: number
  readonly until: number
}

const NOTHING: LookedUp = { start: 0, until: 0 }

/**
 * Resolves a position that needs a log lookup. The lookup may read the disk, and the topic may be deleted meanwhile.
 */
async function positionLookedUp(
  topic: TopicImage,
  replica: ReadReplica,
  request: FetchRequest,
): Promise<FetchPosition | FetchRefusal> {
  const { start, until } = request
  const found: Record<keyof LookedUp, number | null> = { ...NOTHING }
  try {
    if (start.kind === 'last') found.start = await replica.offsetOfLast(start.count, request.isUncommitted === true)
    if (start.kind === 'time') found.start = await replica.offsetAtTime(start.ms)
    if (until?.kind === 'time' || until?.kind === 'future') found.until = await replica.offsetAtTime(until.ms)
  } catch (error) {
    const removal = replica.removal(topic)
    if (removal !== null) return removal
    throw error
  }
  if (found.start === null || found.until === null) {
    const { partition, startOffset: offset } = replica
    return replica.removal(topic) ?? { kind: 'archive-unavailable', topic: topic.name, partition, offset }
  }
  return positionFrom(topic, replica, request, { start: found.start, until: found.until })
}

function positionFrom(
  topic: TopicImage,
  replica: ReadReplica,
  request: FetchRequest,
  found: LookedUp,
): FetchPosition | FetchRefusal {
  const mode = modeOf(request)
  const end = replica.readableEnd(mode.isUncommitted)
  const { offset: asked, refusal } = startOf(topic, replica, request.start, { found: found.start, end })
  if (refusal !== null && !request.clamp) return refusal
  const offset = refusal === null ? asked : (nearestOffset(refusal, asked) ?? asked)
  const jump =
    refusal === null ? null : { topic: topic.name, partition: replica.partition, from: asked, to: offset, refusal }
  // The end includes all acknowledged records. If an open transaction blocks some of them, the fetch waits.
  const untilOffset = untilOf(topic, replica, request.until, { found: found.until, end: replica.highWatermark })
  const untilMs = untilOffset === Infinity && request.until?.kind === 'future' ? request.until.ms : Infinity
  const { start } = request
  const readBefore = start.kind === 'cursor' ? entryFor(topic, replica.partition, start.entries) : null
  const bounds = { readBefore, untilOffset, untilMs, ...mode }
  return replica.removal(topic) ?? { topic, place: replica, offset, ...bounds, problem: null, jump }
}

/**
 * Whether the request depends on the high watermark, which a new leader knows only after it has committed in its own
 * epoch.
 */
function needsCommitted({ start, until }: FetchRequest): boolean {
  return start.kind === 'latest' || start.kind === 'last' || start.kind === 'time' || until?.kind === 'latest'
}

function hasOffsetFor(topic: TopicImage, partition: number, until: FetchUntil): boolean {
  return until.kind === 'cursor' && entryFor(topic, partition, until.entries) !== null
}

/** Whether the request depends on the log start offset, which may have to be loaded from the archive. */
function needsStart(
  topic: TopicImage,
  { partition, startOffset }: ReadReplica,
  { start, until }: FetchRequest,
): boolean {
  if (until?.kind === 'time' || start.kind === 'earliest' || start.kind === 'last' || start.kind === 'time') return true
  if (start.kind === 'offset') return start.offset < startOffset
  return start.kind === 'cursor' && (entryFor(topic, partition, start.entries)?.offset ?? 0) < startOffset
}

/** The requested start offset in one partition, with the error if it is unreadable. */
interface Start {
  readonly offset: number
  readonly refusal: FetchRefusal | null
}

/** The offset found by the log lookup, and the end of the readable range. */
interface Ends {
  readonly found: number
  readonly end: number
}

function startOf(topic: TopicImage, replica: ReadReplica, start: FetchStart, { found, end }: Ends): Start {
  switch (start.kind) {
    case 'earliest':
      return { offset: replica.startOffset, refusal: null }
    case 'latest':
      return { offset: end, refusal: null }
    case 'last':
      return { offset: found, refusal: null }
    case 'time':
      return { offset: Math.min(found, end), refusal: null }
    case 'offset':
      return { offset: start.offset, refusal: startRefusal(topic, replica, start.offset, null) }
    case 'cursor': {
      const entry = entryFor(topic, replica.partition, start.entries)
      if (entry === null) return { offset: replica.startOffset, refusal: null }
      return { offset: entry.offset, refusal: startRefusal(topic, replica, entry.offset, entry.epoch) }
    }
  }
}

function untilOf(topic: TopicImage, replica: ReadReplica, until: FetchUntil | null, { found, end }: Ends): number {
  if (until === null) return Infinity
  switch (until.kind) {
    case 'latest':
      return end
    case 'time':
      return Math.min(found, end)
    case 'future':
      // Batches with a future timestamp may already exist if a clock ran ahead.
      return found < end ? found : Infinity
    case 'cursor':
      return entryFor(topic, replica.partition, until.entries)?.offset ?? end
  }
}

function entryFor(topic: TopicImage, partition: number, entries: readonly CursorEntry[]): CursorEntry | null {
  for (const entry of entries) {
    if (entry.partition === partition && (entry.topicId === null || entry.topicId === topic.id)) return entry
  }
  return null
}

/** Validates a start offset. `epoch` is the leader epoch of the record before `offset`, or null if it is unknown. */
function startRefusal(
  { name: topic }: TopicImage,
  replica: ReadReplica,
  offset: number,
  epoch: number | null,
): FetchRefusal | null {
  const { partition, startOffset: logStartOffset, highWatermark, endOffset } = replica
  // The cursor's last record had this epoch. If the epoch ends earlier in this log, the cursor has read a divergent
  // log.
  const end = epoch === null ? null : replica.endOffsetOfEpoch(epoch)
  const knownEnd = replica.mayBeBehind ? Math.min(offset, highWatermark) : offset
  if (end !== null && end.endOffset < knownEnd) {
    return { kind: 'diverged', topic, partition, offset, nearestOffset: end.endOffset }
  }
  if (offset < logStartOffset) return { kind: 'below-start', topic, partition, offset, logStartOffset }
  // An offset above the high watermark is not an error if it may still be committed. The fetch waits for it.
  if (offset > endOffset && !replica.mayBeBehind) return { kind: 'beyond-end', topic, partition, offset, highWatermark }
  return null
}

/** Returns the requested topics that were recreated: those missing from a cursor that contains unknown topic ids. */
function recreatedTopics(routes: readonly TopicRoute[], start: FetchStart): string[] {
  if (start.kind !== 'cursor') return []
  const asked = new Set<TopicId>(routes.map((route) => route.topic.id))
  const isForeign = start.entries.some((entry) => entry.topicId !== null && !asked.has(entry.topicId))
  if (!isForeign) return []
  const named = new Set(start.entries.map((entry) => entry.topicId))
  return routes.filter((route) => !named.has(route.topic.id)).map((route) => route.topic.name)
}
