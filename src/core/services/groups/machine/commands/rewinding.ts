// Rewinds a group's offsets after an operator has accepted data loss in a topic, because new records reuse the offsets
// of the lost ones. An offset with a leader epoch is left as it is: the partition's leader validates it at the next
// poll, and the consumer is told about the reset. Any other offset stores the epoch of the latest loss that preceded
// its commit.

import { firstReusedOffset, lossEpochField, lossEpochOf } from '../../../../foundation/base/index.ts'
import type { CommittedOffset } from '../commands.ts'
import type { ConsumerGroupState } from '../state/group.ts'
import type { CommittedOffsetRecord } from '../state/records.ts'
import type { GroupTopicLookup } from '../state/topics.ts'
import { OFFSETS_REMOVED_PER_DECISION_MAX } from './decision.ts'

type StoredOffset = Pick<CommittedOffset, 'topicId' | 'partition' | 'nextOffset' | 'leaderEpoch' | 'lossEpoch'>

/** Marks an offset that is about to be stored as referring to the partition's current log. */
export function inCurrentLog<Offset extends StoredOffset>(offset: Offset, topics: GroupTopicLookup): Offset {
  if (offset.leaderEpoch !== null) return offset
  return { ...offset, ...lossEpochField(lossEpochOf(topics.losses(offset.topicId, offset.partition))) }
}

/** Returns the offset from which the group must read to receive every record that it has not processed. */
export function firstUnreadOffset(offset: StoredOffset, topics: Pick<GroupTopicLookup, 'losses'>): number {
  const { topicId, partition, nextOffset, leaderEpoch, lossEpoch = 0 } = offset
  return Math.min(nextOffset, firstReusedOffset(topics.losses(topicId, partition), leaderEpoch ?? lossEpoch))
}

/** Returns the offset moved below the reused offsets, or the same object if it needs no change. */
export function rewound<Offset extends StoredOffset>(offset: Offset, topics: GroupTopicLookup): Offset {
  const nextOffset = offset.leaderEpoch === null ? firstUnreadOffset(offset, topics) : offset.nextOffset
  return nextOffset === offset.nextOffset ? offset : { ...offset, nextOffset }
}

/** Returns the records that rewind the group's committed offsets, as many as fit in one decision. */
export function rewindCommittedOffsets(group: ConsumerGroupState, topics: GroupTopicLookup): CommittedOffsetRecord[] {
  const records: CommittedOffsetRecord[] = []
  for (const offset of group.offsets.all()) {
    const moved = rewound(offset, topics)
    // The metadata and the epoch described the lost position.
    if (moved !== offset) records.push({ ...moved, metadata: null, kafkaEpoch: undefined })
    if (records.length === OFFSETS_REMOVED_PER_DECISION_MAX / 2) break
  }
  return records
}
