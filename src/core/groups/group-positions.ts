// Computes a group's position in every partition that it subscribes to, owns or has committed in. Also resolves the
// target of an offset reset at the leader of each partition.

import type { TopicId } from '../base/index.ts'
import type { Assignment, MemberView } from './machine/view.ts'
import type { CommittedOffset, GroupReply, PendingOffset } from './machine/commands.ts'
import type { GroupTopicLookup } from './machine/state/topics.ts'
import type { FetchSessionDependencies } from '../fetch/index.ts'
import type { Replica, TopicRoutes } from '../replicas/index.ts'
import type { GroupPartitionPosition, GroupsRefusal, OffsetResetRequest, PartitionResetResult } from './requests.ts'
import { LATEST_FETCH_REQUEST, fetchOffsetBounds } from './end-offsets.ts'
import { leaderEpochBeforeOffset, offsetAfterTruncation } from './fetch-positions.ts'

/** Maximum number of concurrent end offset lookups. */
const CONCURRENT_LOOKUPS_MAX = 64

type Described = Extract<GroupReply, { kind: 'described' }>

/** Lists a group's positions using only local information, sorted by topic name and partition. */
export function listGroupPositions(
  routes: TopicRoutes,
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
  const held = new Map<string, PendingOffset>()
  for (const offset of pending) {
    held.set(`${offset.topicId}/${offset.partition}`, offset)
    want(offset.topicId, [offset.partition])
  }
  const places: GroupPartitionPosition[] = []
  for (const [topicId, partitions] of wanted) {
    const topic = routes.image.topicById(topicId)
    const route = routes.route(topicId)
    for (const partition of partitions) {
      // Skip removed topics and partitions, whose offsets are deleted with them.
      if (topic === null || !topics.hasPartition(topicId, partition)) continue
      const key = `${topicId}/${partition}`
      const place = {
        topic: topic.name,
        topicId,
        partition,
        member: holders.get(key) ?? null,
        pending: held.get(key) ?? null,
      }
      const replica = route?.replica(partition) ?? null
      places.push(buildPosition(place, replica?.isEndUnknown === true ? null : replica, committed.get(key)))
    }
  }
  return places.sort((a, b) => (a.topic < b.topic ? -1 : a.topic > b.topic ? 1 : a.partition - b.partition))
}

/**
 * Builds one position. `replica` is null if the partition is remote or not open yet, or if its commit point is unknown.
 */
function buildPosition(
  place: Pick<GroupPartitionPosition, 'topic' | 'topicId' | 'partition' | 'member' | 'pending'>,
  replica: Replica | null,
  at: CommittedOffset | undefined,
): GroupPartitionPosition {
  const { startOffset: logStartOffset = null, highWatermark = null } = replica ?? {}
  return {
    ...place,
    nextOffset: at?.nextOffset ?? null,
    metadata: at?.metadata ?? null,
    committedAt: at?.committedAt ?? null,
    logStartOffset,
    highWatermark,
    lag: at === undefined || replica === null ? null : computeConsumerLag(replica, at),
  }
}

/** Returns the number of consumable records after the group's position. */
export function computeConsumerLag(replica: Replica, at: CommittedOffset): number {
  // The group resumes below its committed offset if the log was truncated, and above it if the log was trimmed.
  const reads = Math.max(offsetAfterTruncation(replica, at), replica.startOffset)
  return Math.max(0, replica.visibleEnd - reads)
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
  places: readonly GroupPartitionPosition[],
  { group, to, only }: OffsetResetRequest,
): Promise<PartitionResetResult[] | GroupsRefusal> {
  const resets: PartitionResetResult[] = []
  for (const { topic, topicId, partition, nextOffset: before } of selectResetPartitions(host, places, only)) {
    const route = host.route(topicId)
    if (route?.has(partition) !== true) return { kind: 'topic-opening', group, topic }
    const position = await host.positionIn(route, partition, { ...LATEST_FETCH_REQUEST, topics: [topic], start: to })
    if ('reader' in position) {
      const { offset: nextOffset, reader: place, problem } = position
      const leaderEpoch = leaderEpochBeforeOffset(place, nextOffset)
      place.leave()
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
  places: readonly GroupPartitionPosition[],
): Promise<GroupPartitionPosition[]> {
  const known: GroupPartitionPosition[] = []
  for (let at = 0; at < places.length; at += CONCURRENT_LOOKUPS_MAX) {
    known.push(
      ...(await Promise.all(
        places.slice(at, at + CONCURRENT_LOOKUPS_MAX).map((place) => addRemoteEndOffset(host, place)),
      )),
    )
  }
  return known
}

/** Completes one position with the offsets reported by the partition leader. */
async function addRemoteEndOffset(
  host: FetchSessionDependencies,
  place: GroupPartitionPosition,
): Promise<GroupPartitionPosition> {
  if (place.highWatermark !== null) return place
  const end = await fetchOffsetBounds(host, place.topicId, place.partition)
  if ('kind' in end) return place
  const { logStartOffset, highWatermark, visibleEnd } = end
  const { nextOffset } = place
  const lag = nextOffset === null ? null : Math.max(0, visibleEnd - Math.max(nextOffset, logStartOffset))
  return { ...place, logStartOffset, highWatermark, lag }
}

/**
 * Selects the partitions to reset: those in `only`, even if the group has never read them, or otherwise all of the
 * group's partitions.
 */
function selectResetPartitions(
  host: FetchSessionDependencies,
  places: readonly GroupPartitionPosition[],
  only: OffsetResetRequest['only'],
): Pick<GroupPartitionPosition, 'topic' | 'topicId' | 'partition' | 'nextOffset'>[] {
  if (only === null) return [...places]
  const known = new Map(places.map((place) => [`${place.topicId}/${place.partition}`, place]))
  return only.flatMap(({ topicId, partitions }) => {
    const route = host.route(topicId)
    if (route === null) return []
    const topic = route.topic.name
    const asked = partitions ?? route.topic.partitions.map(({ partition }) => partition)
    return asked.map((partition) => {
      const nextOffset = known.get(`${topicId}/${partition}`)?.nextOffset ?? null
      return { topic, topicId, partition, nextOffset }
    })
  })
}
