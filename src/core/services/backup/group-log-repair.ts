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
import { StateBatchEncoder } from '../coordinator/index.ts'
import { type GroupRecord, groupRecordCodec } from '../groups/index.ts'
import { UnreadableRecordError } from '../../foundation/machine/index.ts'
import type { Clock, Codec } from '../../foundation/ports/index.ts'
import {
  appendedAtOf,
  writeLeaderAssignedFields,
  batchBytesOf,
  lastOffsetOf,
  leaderEpochOf,
  RecordAttribute,
  RecordReader,
} from '../../storage/record/index.ts'

/** Small enough that a batch stays below the size limit even if every offset has the largest possible metadata. */
const RECORDS_PER_BATCH = 32

const decoder = new TextDecoder()

export class GroupLogRepair {
  readonly #codec: Codec
  readonly #clock: Clock
  readonly #endOffsetOf: (topicId: TopicId, partition: number) => number
  /** The corrected records to append to the log, by record key. */
  readonly #corrections = new Map<string, GroupRecord>()
  #lastBatch = { endOffset: 0, appendedAt: 0, leaderEpoch: 0 }

  /** `endOffsetOf` returns infinity for a partition that is not in the backup. */
  constructor(codec: Codec, clock: Clock, endOffsetOf: (topicId: TopicId, partition: number) => number) {
    this.#codec = codec
    this.#clock = clock
    this.#endOffsetOf = endOffsetOf
  }

  /** Reads the next batches of the log. Throws `UnreadableRecordError` if a newer version wrote them. */
  read(bytes: Uint8Array): void {
    const reader = new RecordReader()
    for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
      const endOffset = lastOffsetOf(bytes, at) + 1
      this.#lastBatch = { endOffset, appendedAt: appendedAtOf(bytes, at), leaderEpoch: leaderEpochOf(bytes, at) }
      if (!reader.open(bytes, at, this.#codec)) throw new UnreadableRecordError('the batch cannot be decoded')
      for (let record = reader.next(); record !== null; record = reader.next()) {
        const key = record.key.subarray(record.keyStart, record.keyEnd)
        const isTombstone = (record.attributes & RecordAttribute.tombstone) !== 0
        const value = isTombstone ? null : record.value.subarray(record.valueStart, record.valueEnd)
        const correction = this.#correct(groupRecordCodec.decode({ key, value }))
        if (correction === null) this.#corrections.delete(decoder.decode(key))
        else this.#corrections.set(decoder.decode(key), correction)
      }
    }
  }

  /** Yields the batches to append to the log. For a given log, these batches always have the same offsets. */
  *batches(): Iterable<Uint8Array> {
    const encoder = new StateBatchEncoder(this.#codec, this.#clock)
    const { endOffset, appendedAt, leaderEpoch } = this.#lastBatch
    const records = Array.from(this.#corrections.values(), (record) => groupRecordCodec.encode(record))
    for (let at = 0; at < records.length; at += RECORDS_PER_BATCH) {
      const batch = encoder.encodeBatch(records.slice(at, at + RECORDS_PER_BATCH))
      writeLeaderAssignedFields(batch, 0, endOffset + at, appendedAt, leaderEpoch)
      yield batch
    }
  }

  #correct(record: GroupRecord): GroupRecord | null {
    switch (record.kind) {
      case 'pending':
        return { kind: 'pending-removed', group: record.group, topicId: record.topicId, partition: record.partition }
      case 'offset': {
        const endOffset = this.#endOffsetOf(record.topicId, record.partition)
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
          return { ...record, classic, emptySince: this.#clock.now() }
        }
        return record.emptySince === null ? null : { ...record, emptySince: this.#clock.now() }
      default:
        return null
    }
  }
}
