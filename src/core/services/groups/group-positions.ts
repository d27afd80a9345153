// Computes a group's position in every partition of its topics. These are the topics that the group subscribes to or
// has committed offsets for. Also resolves the target of an offset reset at the leader of each partition.

import { type TopicId, hasFinished, setStartOf } from '../../foundation/base/index.ts'
import type { Assignment, GroupSettings, MemberView } from './machine/view.ts'
import type { CommittedOffset, GroupReply, PendingOffset } from './machine/commands.ts'
import type { GroupTopicLookup } from './machine/state/topics.ts'
import { type FetchSessionDependencies, RecordCounter } from '../../data/fetch/index.ts'
import type { Replica, TopicRouter } from '../../data/replicas/index.ts'
import type {
  GroupPartitionPosition,
  GroupServiceRefusal,
  OffsetResetRequest,
  PartitionResetResult,
} from './requests.ts'
import { FETCH_FROM_LATEST_REQUEST, fetchOffsetBounds } from './end-offsets.ts'
import { leaderEpochBeforeOffset, offsetAfterTruncation } from './fetch-positions.ts'

/** Maximum number of concurrent end offset lookups. */
const CONCURRENT_LOOKUPS_MAX = 64

type Described = Extract<GroupReply, { kind: 'described' }>

/** Lists a group's positions using only local information, sorted by topic name and partition. */
export function listGroupPositions(
  routes: TopicRouter,
  topics: GroupTopicLookup,
  { group, offsets, pending }: Described,
): GroupPartitionPosition[] {
  const wanted = new Map<TopicId, Set<number>>()
  const want = (topicId: TopicId, partitions: Iterable<number>): void => {
    const known = wanted.get(topicId) ?? new Set()
    for (const partition of partitions) known.add(partition)
    wanted.set(topicId, known)
  }
  const holders = new Map<string, string>()
  const subscribed = new Set<string>()
  for (const member of group.members.values()) {
    for (const topic of member.topics) subscribed.add(topic)
    for (const [topicId, partition] of partitionsOwnedBy(member)) {
      holders.set(`${topicId}/${partition}`, member.member)
      want(topicId, [partition])
    }
  }
  for (const name of subscribed) {
    const topic = topics.topicNamed(name)
    if (topic !== null) want(topic.id, topic.partitions)
  }
  const committed = new Map<string, CommittedOffset>()
  for (const offset of offsets) {
    committed.set(`${offset.topicId}/${offset.partition}`, offset)
    want(offset.topicId, [offset.partition])
  }
  for (const topicId of new Set(offsets.map((offset) => offset.topicId)))
    want(topicId, routes.image.topicById(topicId)?.partitions.map(({ partition }) => partition) ?? [])
  const pendingOffsets = new Map<string, PendingOffset>()
  for (const offset of pending) {
    pendingOffsets.set(`${offset.topicId}/${offset.partition}`, offset)
    want(offset.topicId, [offset.partition])
  }
  const positions: GroupPartitionPosition[] = []
  for (const [topicId, partitions] of wanted) {
    const topic = routes.image.topicById(topicId)
    const route = routes.route(topicId)
    const unfinished =
      topic?.partitions.find(
        ({ partition }) => !hasFinished(topic, partition, committed.get(`${topicId}/${partition}`)?.nextOffset ?? 0),
      )?.partition ?? Infinity
    for (const partition of partitions) {
      // Skip removed topics and partitions, whose offsets are deleted with them.
      if (topic === null || !topics.hasPartition(topicId, partition)) continue
      const key = `${topicId}/${partition}`
      const position = {
        topic: topic.name,
        topicId,
        partition,
        member: holders.get(key) ?? null,
        pending: pendingOffsets.get(key) ?? null,
        ...(unfinished < setStartOf(topic, partition) && { waitingFor: unfinished }),
      }
      const replica = route?.replica(partition) ?? null
      positions.push(
        buildPosition(position, replica?.isEndUnknown === true ? null : replica, committed.get(key), group.settings),
      )
    }
  }
  return positions.sort((a, b) => (a.topic < b.topic ? -1 : a.topic > b.topic ? 1 : a.partition - b.partition))
}

/**
 * Builds the group's position in one partition. `replica` is null if the partition is remote, is not open yet, or has
 * an unknown high watermark.
 */
function buildPosition(
  position: Pick<GroupPartitionPosition, 'topic' | 'topicId' | 'partition' | 'member' | 'pending' | 'waitingFor'>,
  replica: Replica | null,
  at: CommittedOffset | undefined,
  { from }: GroupSettings,
): GroupPartitionPosition {
  const { startOffset: logStartOffset = null, highWatermark = null, visibleEnd = null } = replica ?? {}
  const lag = replica === null || (at === undefined && from === 'none') ? null : computeOffsetLag(replica, at ?? null)
  return {
    ...position,
    nextOffset: at?.nextOffset ?? null,
    metadata: at?.metadata ?? null,
    committedAt: at?.committedAt ?? null,
    logStartOffset,
    highWatermark,
    visibleEnd,
    lag,
    isEstimate: lag !== null && lag > 0,
  }
}

/** Returns the number of offsets from the group's position to the last consumable record. */
export function computeOffsetLag(replica: Replica, at: CommittedOffset | null): number {
  // If the end of the log was truncated, the group resumes below its committed offset. If the start of the log was
  // deleted, it resumes above that offset. Without a committed offset, it starts at the first record.
  const reads = Math.max(at === null ? 0 : offsetAfterTruncation(replica, at), replica.startOffset)
  return Math.max(0, replica.visibleEnd - reads)
}

/**
 * Converts the lag of each position from a number of offsets to the number of records that the group would receive. The
 * counting stops when its read budget is used up.
 */
export async function countLagRecords(
  host: FetchSessionDependencies,
  positions: readonly GroupPartitionPosition[],
  { tags }: GroupSettings,
): Promise<GroupPartitionPosition[]> {
  const counter = new RecordCounter(host)
  const counted: GroupPartitionPosition[] = []
  for (const position of positions) {
    const { topicId, partition, lag, visibleEnd: end } = position
    const unread =
      lag === null || end === null ? null : await counter.count({ topicId, partition, from: end - lag, end, tags })
    counted.push(unread === null ? position : { ...position, lag: unread.count, isEstimate: unread.isEstimate })
  }
  return counted
}

/** Yields every partition that a member owns, including those being revoked. */
function* partitionsOwnedBy({ assignment, revoke }: MemberView): Iterable<[TopicId, number]> {
  for (const list of [assignment, revoke] satisfies Assignment[]) {
    for (const { topicId, partitions } of list) for (const partition of partitions) yield [topicId, partition]
  }
}

/**
 * Resolves the new offset of each partition for a reset, clamping it to the log. Returns an error if any lookup fails.
 */
export async function resolveResetOffsets(
  host: FetchSessionDependencies,
  positions: readonly GroupPartitionPosition[],
  { group, to, only }: OffsetResetRequest,
): Promise<PartitionResetResult[] | GroupServiceRefusal> {
  const resets: PartitionResetResult[] = []
  for (const { topic, topicId, partition, nextOffset: before } of selectResetPartitions(host, positions, only)) {
    const route = host.route(topicId)
    if (route?.has(partition) !== true) return { kind: 'topic-opening', group, topic }
    const position = await host.positionIn(route, partition, {
      ...FETCH_FROM_LATEST_REQUEST,
      topics: [topic],
      start: to,
    })
    if ('reader' in position) {
      const { offset: nextOffset, reader, problem } = position
      const leaderEpoch = leaderEpochBeforeOffset(reader, nextOffset)
      reader.leave()
      if (problem !== null) return { kind: 'unreadable', refusal: problem }
      resets.push({ topic, topicId, partition, before, nextOffset, leaderEpoch })
      continue
    }
    // Skip a topic or partition that was removed in the meantime, because its offsets are deleted with it.
    if (position.kind !== 'unknown-topic' && position.kind !== 'unknown-partition') {
      return { kind: 'unreadable', refusal: position }
    }
  }
  return resets
}

/**
 * Completes the positions with the log offsets and lag of remote partitions. The values stay null if a leader does not
 * respond.
 */
export async function addRemoteEndOffsets(
  host: FetchSessionDependencies,
  positions: readonly GroupPartitionPosition[],
  settings: GroupSettings,
): Promise<GroupPartitionPosition[]> {
  const known: GroupPartitionPosition[] = []
  for (let at = 0; at < positions.length; at += CONCURRENT_LOOKUPS_MAX) {
    known.push(
      ...(await Promise.all(
        positions
          .slice(at, at + CONCURRENT_LOOKUPS_MAX)
          .map((position) => addRemoteEndOffset(host, position, settings)),
      )),
    )
  }
  return known
}

/** Completes one position with the offsets reported by the partition leader. */
async function addRemoteEndOffset(
  host: FetchSessionDependencies,
  position: GroupPartitionPosition,
  { from }: GroupSettings,
): Promise<GroupPartitionPosition> {
  if (position.highWatermark !== null) return position
  const end = await fetchOffsetBounds(host, position.topicId, position.partition)
  if ('kind' in end) return position
  const { logStartOffset, highWatermark, visibleEnd } = end
  const { nextOffset } = position
  const lag =
    nextOffset === null && from === 'none' ? null : Math.max(0, visibleEnd - Math.max(nextOffset ?? 0, logStartOffset))
  return { ...position, logStartOffset, highWatermark, visibleEnd, lag, isEstimate: lag !== null && lag > 0 }
}

/**
 * Selects the partitions to reset. If `only` is given, selects its partitions, even those that the group has never
 * read. Otherwise selects all of the group's partitions.
 */
function selectResetPartitions(
  host: FetchSessionDependencies,
  positions: readonly GroupPartitionPosition[],
  only: OffsetResetRequest['only'],
): Pick<GroupPartitionPosition, 'topic' | 'topicId' | 'partition' | 'nextOffset'>[] {
  if (only === null) return [...positions]
  const known = new Map(positions.map((position) => [`${position.topicId}/${position.partition}`, position]))
  return only.flatMap(({ topicId, partitions }) => {
    const route = host.route(topicId)
    if (route === null) return []
    const topic = route.topic.name
    const requested = partitions ?? route.topic.partitions.map(({ partition }) => partition)
    return requested.map((partition) => {
      const nextOffset = known.get(`${topicId}/${partition}`)?.nextOffset ?? null
      return { topic, topicId, partition, nextOffset }
    })
  })
}
