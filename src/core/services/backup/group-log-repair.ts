// Computes the records that a restore appends to a partition of `__groups`, after the records from the backup:
//
// - A pending offset is removed, because its transaction was not committed at the cut.
// - A committed offset beyond the end of its partition is lowered to that end. It keeps its leader epoch, so that a
//   group still detects a truncation that happened before the backup.
// - The offset retention of an empty group starts again, so that the offsets in an old backup do not expire at once.
// - Classic members are removed. A Kafka consumer fetches its offset only when it joins, so one that outlived the restore
//   would otherwise skip the new records below its position. Members of the consumer protocol are marked as away,
//   which also makes them join again.

import { limits, type TopicId } from '../../foundation/base/index.ts'
import { type GroupRecord, groupRecordCodec } from '../groups/index.ts'
import type { Clock, Codec } from '../../foundation/ports/index.ts'
import { LogRepair } from './log-repair.ts'

/** Returns infinity for a partition that is not in the backup. */
type EndOffsetLookup = (topicId: TopicId, partition: number) => number

export function createGroupLogRepair(codec: Codec, clock: Clock, endOffsetOf: EndOffsetLookup): LogRepair {
  return new LogRepair(codec, clock, (stored) => {
    const corrected = correct(groupRecordCodec.decode(stored), clock, endOffsetOf)
    return corrected && groupRecordCodec.encode(corrected)
  })
}

function correct(record: GroupRecord, clock: Clock, endOffsetOf: EndOffsetLookup): GroupRecord | null {
  switch (record.kind) {
    case 'pending':
      return { kind: 'pending-removed', group: record.group, topicId: record.topicId, partition: record.partition }
    case 'offset': {
      const endOffset = endOffsetOf(record.topicId, record.partition)
      return record.nextOffset > endOffset ? { ...record, nextOffset: endOffset } : null
    }
    case 'member':
      if (record.kafka === undefined) return null
      return { ...record, isAway: true, revoking: [], sessionMs: limits.GROUP_SESSION_MS_MIN }
    case 'classic-member':
      return { kind: 'classic-member-removed', group: record.group, member: record.member }
    case 'classic-plan':
      return { kind: 'classic-plan-removed', group: record.group }
    case 'group':
      if (record.classic !== undefined && record.classic.phase !== 'empty') {
        const classic = { ...record.classic, phase: 'empty', protocol: null, leader: null } as const
        return { ...record, classic, emptySince: clock.now() }
      }
      return record.emptySince === null ? null : { ...record, emptySince: clock.now() }
    default:
      return null
  }
}
