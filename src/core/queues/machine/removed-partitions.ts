// Counts the records that a queue loses when a partition of its topic is removed.

import type { QueueState } from './queue.ts'
import { queuePositionRecord, type QueueRecord } from './records.ts'
import { finalOffsetOf } from '../../base/index.ts'

/**
 * Returns a position for each read-only partition in which the queue has none yet. Without it, the removal could not be
 * told from one that preceded the queue. A queue without totals does not know where it started.
 */
export function missingPositionRecords(queue: QueueState): QueueRecord[] {
  const { topic } = queue
  if (topic?.finalOffsets === undefined || queue.totals === null) return []
  return topic.partitions
    .filter(({ partition }) => (finalOffsetOf(topic, partition) ?? 0) > 0 && !queue.partitions.has(partition))
    .map(({ partition }) => queuePositionRecord(queue.name, partition, 0, []))
}

/** Counts the unfinished records of the partitions whose position is removed by one of `tombstones`. */
export function countRemovedRecords(queue: QueueState, tombstones: readonly QueueRecord[]): number {
  let count = 0
  for (const tombstone of tombstones) {
    if (tombstone.kind !== 'place-removed') continue
    const { partition, nextOffset, deferredCount, held } = queue.partitions.get(tombstone.partition)!.view
    const unread = Math.max(0, (finalOffsetOf(queue.topic, partition) ?? 0) - nextOffset)
    count += unread + deferredCount + held.ready + held.leased + held.waiting
  }
  return count
}
