// Finds where a topic ends, which of its records an erasure selects, and the topics that may have their copies.

import {
  type CopySources,
  type ErasureEnd,
  type ErasureSelection,
  findPartition,
  type TopicImage,
} from '../../cluster/metadata/index.ts'
import { FetchSession } from '../../data/fetch/index.ts'
import { formatJobId, isInternalName, TimeSlicer } from '../../foundation/base/index.ts'
import { Throttle } from '../../storage/log/index.ts'
import {
  appendedAtOf,
  batchBytesOf,
  isControlBatch,
  leaderEpochOf,
  RecordReader,
  type RecordFieldSpans,
} from '../../storage/record/index.ts'
import { identifyJob } from '../queues/index.ts'
import type { RecordPlace } from '../redelivery/index.ts'
import { catchUp, type ErasureContext, Obstacle } from './context.ts'
import { type ErasedQueue, JOBS_PER_COMMAND } from './peer-commands.ts'
import { isCovered } from './selection.ts'

export interface FoundRecord {
  readonly partition: number
  readonly offset: number
  readonly key: Uint8Array
  /** The id of the record's job, as the key of its result has it. */
  readonly job: string
}

export interface SearchedTopic {
  readonly topic: TopicImage
  readonly queues: readonly ErasedQueue[]
}

const COMMIT_TIMEOUT_MS = 5_000
const COMMIT_POLL_INTERVAL_MS = 20
const READ_BYTES = 256 * 1024
const READ_TIMEOUT_MS = 5_000
/** How long a coordinator may take to search its log, or to cancel a page of jobs. */
export const COORDINATOR_WAIT_MS = 120_000

/** Resolves to ends that cover every record that the partitions had at the call, once all of those are committed. */
export async function confirmEnds(
  context: Pick<ErasureContext, 'fetchPath' | 'timers' | 'image' | 'isUpToDate'>,
  topic: TopicImage,
): Promise<ErasureEnd[]> {
  const { fetchPath, timers, image } = context
  const wanted = topic.partitions
  const ends = new Map<number, ErasureEnd>()
  for (const deadlineMs = timers.nowMs() + COMMIT_TIMEOUT_MS; ; await timers.sleep(COMMIT_POLL_INTERVAL_MS)) {
    const statuses = await fetchPath.statuses(topic)
    // A leader that has been replaced would report too little.
    await catchUp(context)
    const unconfirmed = wanted.filter(({ partition }) => {
      const status = statuses.get(partition)
      if (
        status === undefined ||
        status.leaderEpoch !== findPartition(image().topicById(topic.id), partition)?.leaderEpoch
      )
        return true
      if (ends.get(partition)?.epoch !== status.leaderEpoch)
        ends.set(partition, { partition, offset: status.endOffset, epoch: status.leaderEpoch })
      return status.highWatermark < ends.get(partition)!.offset
    })
    if (image().topicById(topic.id)?.nextPartition !== topic.nextPartition)
      throw new Obstacle(`Topic "${topic.name}" has just been changed.`)
    if (unconfirmed.length === 0) return wanted.map(({ partition }) => ends.get(partition)!)
    if (timers.nowMs() >= deadlineMs)
      throw new Obstacle(`Partition ${unconfirmed[0].partition} of topic "${topic.name}" is offline or cannot commit.`)
  }
}

/**
 * Yields the selected records below the ends, a page at a time. They include expired, aborted and undecided ones. A probe
 * stops in each partition once it has read `READ_BYTES`.
 */
export async function* findRecords(
  context: ErasureContext,
  topic: TopicImage,
  ends: readonly ErasureEnd[],
  selects: (record: RecordFieldSpans, place: RecordPlace, appendedAt: number) => boolean,
  isProbe = false,
): AsyncGenerator<FoundRecord[]> {
  const { codec, clock, image, searchRestMs } = context
  const slices = searchRestMs === undefined ? new TimeSlicer(clock) : new Throttle(clock, searchRestMs)
  const reader = new RecordReader()
  const found: FoundRecord[] = []
  for (const end of ends) {
    const { partition } = end
    if (end.offset === 0 || findPartition(image().topicById(topic.id), partition) === undefined) continue
    let bytesLeft = isProbe ? READ_BYTES : Infinity
    for await (const bytes of readBatches(context, topic, end)) {
      for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
        if (isControlBatch(bytes, at)) continue
        if (!reader.open(bytes, at, codec)) throw unreadable(topic, partition, 'corrupt')
        for (let record = reader.next(); record !== null; record = reader.next()) {
          const { offset, key, keyStart, keyEnd } = record
          const epoch = leaderEpochOf(bytes, at)
          if (
            isCovered(end, offset, epoch) &&
            selects(record, { topicId: topic.id, partition, offset, epoch }, appendedAtOf(bytes, at))
          ) {
            const job = formatJobId(identifyJob(codec, topic.id, partition, record, appendedAtOf(bytes, at)))
            found.push({ partition, offset, key: key.slice(keyStart, keyEnd), job })
          }
          if (offset % 16 === 0) await slices.pause()
        }
        await slices.pause()
      }
      while (found.length >= JOBS_PER_COMMAND) yield found.splice(0, JOBS_PER_COMMAND)
      bytesLeft -= bytes.length
      if (bytesLeft <= 0) break
    }
  }
  if (found.length > 0) yield found
}

async function* readBatches(
  { fetchPath, timers }: ErasureContext,
  topic: TopicImage,
  { partition, offset: endOffset }: ErasureEnd,
): AsyncGenerator<Uint8Array> {
  const request = {
    topics: [topic.name],
    partition,
    start: { kind: 'earliest' },
    until: null,
    clamp: true,
    isUncommitted: true,
  } as const
  const session = await fetchPath.open(request)
  if (!(session instanceof FetchSession)) throw unreadable(topic, partition, session.kind)
  session.includesExpired = true
  try {
    const [position] = session.positions
    if (position?.topic.id !== topic.id) throw unreadable(topic, partition, 'deleted')
    while (position.offset < endOffset) {
      const slice = await session.next(READ_BYTES)
      if (slice !== null) {
        position.offset = slice.nextOffset
        yield slice.bytes
      } else if (position.problem !== null) throw unreadable(topic, partition, position.problem.kind)
      else if (position.offset >= endOffset) return
      else if (!session.isPending) {
        // The log ends earlier only if it has lost records. A new leader may not know its high watermark yet.
        const status = (await fetchPath.statuses(topic)).get(partition)
        if (status !== undefined && position.offset >= status.endOffset) return
        if ((await session.wait(timers.nowMs() + READ_TIMEOUT_MS)) !== 'advanced')
          throw unreadable(topic, partition, 'timeout')
      } else if (!(await session.waitForInFlight(timers.nowMs() + READ_TIMEOUT_MS)))
        throw unreadable(topic, partition, 'timeout')
    }
  } finally {
    session.close()
  }
}

function unreadable({ name }: TopicImage, partition: number, why: string): Obstacle {
  return new Obstacle(`Partition ${partition} of topic "${name}" cannot be read (${why}).`)
}

export async function listQueues(
  { queues, call }: ErasureContext,
  { id: topicId }: TopicImage,
): Promise<ErasedQueue[]> {
  const replies = await Promise.all(
    Array.from(queues.coordinated(), ({ partition: coordinator, remoteCoordinator }) =>
      call(remoteCoordinator, { kind: 'erasure-queues', coordinator, topicId }),
    ),
  )
  return replies.flatMap((reply) => {
    if (reply.kind !== 'erasure-queue-list')
      throw new Obstacle(`A coordinator of queues is unavailable (${reply.kind}).`)
    return reply.queues
  })
}

/**
 * Lists the topics that may have dead letters or retries of a topic's records. The metadata names them. Only for copies
 * from before feature level 14 must the search also follow the queues.
 */
export async function listCopyTopics(
  context: ErasureContext,
  source: string,
  queues: readonly ErasedQueue[],
  copySources: CopySources = context.image().copySources,
): Promise<SearchedTopic[]> {
  const image = context.image()
  const deadLettersOf = (own: readonly ErasedQueue[]): string[] => own.flatMap(({ deadLetter }) => deadLetter ?? [])
  const registered = [...image.topics()].filter((topic) => copySources.mayHave(topic, 'records', source))
  const names = new Set([...deadLettersOf(queues), ...registered.map(({ name }) => name).sort()])
  const found: SearchedTopic[] = []
  for (const name of names) {
    const topic = name === source || isInternalName(name) ? null : image.topicNamed(name)
    if (topic === null) continue
    const isKnown = copySources.of(topic.id, 'records').size > 0
    if (isKnown && !copySources.mayHave(topic, 'records', source)) continue
    found.push({ topic, queues: await listQueues(context, topic) })
    for (const next of deadLettersOf(found.at(-1)!.queues)) names.add(next)
  }
  return found
}

/** Lists the topics that may have the results or the progress of a topic's jobs and of their copies. */
export function listResultTopics(
  context: ErasureContext,
  source: string,
  queues: readonly ErasedQueue[],
  copySources: CopySources = context.image().copySources,
): TopicImage[] {
  const image = context.image()
  const named = new Set(queues.flatMap(({ results, progress }) => [results, progress]))
  return [...image.topics()].filter((topic) => named.has(topic.name) || copySources.mayHave(topic, 'results', source))
}

/** Leaves out the other fields of an erasure, which a command must not have. */
export function toSelection(given: ErasureSelection): ErasureSelection {
  const { topic, salt, keys, keyHashes, ends, earlier, nextPartition, origins } = given
  return { topic, salt, keys, keyHashes, ends, earlier, nextPartition, origins }
}

/** Resolves to the number of delayed records of a topic that the erasure selects. */
export async function cancelDelayed(
  { schedules, call }: ErasureContext,
  { id: topicId, name }: TopicImage,
  given: ErasureSelection,
  isDryRun: boolean,
): Promise<number> {
  const selection = toSelection(given)
  const command = { topicId, selection, areCopies: name !== selection.topic, isDryRun, waitMs: COORDINATOR_WAIT_MS }
  const reply = await call(schedules.remoteCoordinator(topicId), { kind: 'erasure-delayed', ...command })
  if (reply.kind !== 'erasure-count')
    throw new Obstacle(`The delayed records of topic "${name}" are unavailable (${reply.kind}).`)
  return reply.count
}
