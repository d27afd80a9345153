// Counts the records that a queue loses when a partition of its topic is removed.

import type { QueueState } from './queue.ts'
import type { QueueRecord } from './records.ts'
import { finalOffsetOf } from '../../../foundation/base/index.ts'

/**
 * Counts the records of newly removed partitions in which the queue has no position. Returns null if no removal is new.
 * A queue without totals does not know where it started.
 */
export function countUntouchedRecords(queue: QueueState): { lost: number; lastRemovalAt: number } | null {
  const { topic, totals, record } = queue
  if (topic?.removalTimes === undefined || totals === null || record === null) return null
  const sinceMs = totals.lastRemovalAt ?? record.createdAt
  const counted = { lost: 0, lastRemovalAt: sinceMs }
  for (const [key, removedAt] of Object.entries(topic.removalTimes)) {
    if (removedAt <= sinceMs) continue
    counted.lastRemovalAt = Math.max(counted.lastRemovalAt, removedAt)
    if (!queue.partitions.has(Number(key))) counted.lost += finalOffsetOf(topic, Number(key)) ?? 0
  }
  return counted.lastRemovalAt > sinceMs ? counted : null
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
