// How far the queues or groups of a topic have come. Every field is an extreme over the readers, so the answers of
// several coordinators combine into one.

import { type Infer, schema } from '../../foundation/base/index.ts'
import { isWorkHolder } from '../../data/forwarding/index.ts'

const { isCount, isPartitionNumber, nullable } = schema

export const PARTITION_PROGRESS_SCHEMA = {
  partition: isPartitionNumber,
  /** The first offset that has not been read. */
  nextOffset: isCount,
  /** The first unfinished offset, and the reader that needs it. */
  firstOffset: isCount,
  holder: isWorkHolder,
  /** The leader epoch of the last record that was read, and of the last data loss that was noticed. Both reveal reused offsets. */
  epoch: nullable(isCount),
  lossEpoch: isCount,
  /** The highest offset that a group has committed without an epoch, or 0. It may lie past the end of the log. */
  uncheckedOffset: isCount,
}

export type PartitionProgress = Infer<typeof PARTITION_PROGRESS_SCHEMA>

export interface ReaderProgress {
  readonly kind: 'progress'
  /** Has every partition, or none if the topic has no readers. */
  readonly partitions: readonly PartitionProgress[]
  readonly queueCount: number
  /** Number of queues that have `deleteDone`. */
  readonly deletingCount: number
}

/** Returns one entry for each partition. */
export function combineProgress(entries: Iterable<PartitionProgress>): PartitionProgress[] {
  const combined = new Map<number, PartitionProgress>()
  for (const one of entries) {
    const known = combined.get(one.partition) ?? one
    combined.set(one.partition, {
      ...(one.firstOffset < known.firstOffset ? one : known),
      nextOffset: Math.min(known.nextOffset, one.nextOffset),
      epoch: known.epoch === null ? one.epoch : Math.min(known.epoch, one.epoch ?? Infinity),
      lossEpoch: Math.min(known.lossEpoch, one.lossEpoch),
      uncheckedOffset: Math.max(known.uncheckedOffset, one.uncheckedOffset),
    })
  }
  return [...combined.values()]
}
