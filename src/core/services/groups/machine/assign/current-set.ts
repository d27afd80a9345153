// A group reads the partition sets of a resized topic one after another. Its current set is the oldest that its
// committed offsets have not finished, so an offset reset needs no further state.

import {
  type TopicId,
  findMissedRanges,
  hasFinished,
  isSealed,
  oldestUnfinishedSet,
  partitionSetOf,
  setStartOf,
} from '../../../../foundation/base/index.ts'
import type { MissedOffsets } from '../commands.ts'
import type { ConsumerGroupState } from '../state/group.ts'
import type { CommittedOffsetRecord, GroupRecord, MemberStateRecord } from '../state/records.ts'
import type { GroupTopicLookup } from '../state/topics.ts'

/** Maximum number of removed partitions that one poll reports. The report may have to fit in a response header. */
const MISSED_PER_POLL_MAX = 16

/** Whether all members are Kafka consumers. They need not commit, so they cannot be made to finish a set first. */
export function readsAllSets(members: Iterable<MemberStateRecord>): boolean {
  return Iterator.from(members).every(({ kafka }) => kafka !== undefined)
}

/** Returns a lookup in which each topic has only the partitions of the group's current set. */
export function assignableTopics(
  group: ConsumerGroupState,
  topics: GroupTopicLookup,
  members: () => Iterable<MemberStateRecord> = () => group.members.values().map(({ record }) => record),
): Pick<GroupTopicLookup, 'topicNamed'> {
  return {
    topicNamed(name) {
      const topic = topics.topicNamed(name)
      const image = topic && topics.imageOf?.(topic.id)
      if (topic === null || image?.resizes === undefined || readsAllSets(members())) return topic
      const set = oldestUnfinishedSet(image, (partition) => group.offsets.get(topic.id, partition)?.nextOffset ?? 0)
      return {
        id: topic.id,
        partitions: topic.partitions.filter((partition) => partitionSetOf(image, partition) === set),
      }
    },
  }
}

/** Whether applying the record may change the group's current set. */
export function mayChangeSet(group: ConsumerGroupState, record: GroupRecord, topics: GroupTopicLookup): boolean {
  if (record.kind !== 'offset') return false
  const { topicId, partition, nextOffset } = record
  const image = topics.imageOf?.(topicId)
  if (!image || !isSealed(image, partition)) return false
  const before = group.offsets.get(topicId, partition)?.nextOffset ?? 0
  return hasFinished(image, partition, nextOffset) !== hasFinished(image, partition, before)
}

/** Whether the group has an offset in an earlier set, so that it must read the partition from offset 0. */
export function hasReadEarlierSet(
  group: ConsumerGroupState,
  topicId: TopicId,
  partition: number,
  topics: GroupTopicLookup,
): boolean {
  const start = setStartOf(topics.imageOf?.(topicId) ?? null, partition)
  return start > 0 && Iterator.from(group.offsets.all(topicId)).some((offset) => offset.partition < start)
}

/** Returns the offsets in removed partitions that neither the group's stored offsets nor `commits` have passed. */
export function findMissedOffsets(
  group: ConsumerGroupState,
  member: MemberStateRecord,
  commits: readonly CommittedOffsetRecord[],
  topics: GroupTopicLookup,
): MissedOffsets[] {
  const missed: MissedOffsets[] = []
  for (const name of member.topics) {
    const topic = topics.topicNamed(name)
    const image = topic && topics.imageOf?.(topic.id)
    if (topic === null || image?.finalOffsets === undefined) continue
    const known = [...group.offsets.all(topic.id), ...commits.filter(({ topicId }) => topicId === topic.id)]
    const offsets = new Map(known.map((one) => [one.partition, one.nextOffset]))
    const readsSinceMs = known.reduce(
      (ms, one) => Math.min(ms, one.committedAt),
      member.subscribedAt ?? member.joinedAt,
    )
    for (const range of findMissedRanges(image, offsets, readsSinceMs).slice(0, MISSED_PER_POLL_MAX - missed.length))
      missed.push({ topic: image.name, ...range })
  }
  return missed
}
