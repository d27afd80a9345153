// Converts the final offsets of a topic to the forms that the metadata log and backups store.

import { limits, type TopicId } from '../../foundation/base/index.ts'
import type { PartitionEnd, TopicImage } from './image.ts'
import type { ClusterRecord } from './records.ts'

export function partitionEndsOf({ finalOffsets = {} }: TopicImage): PartitionEnd[] {
  return Object.entries(finalOffsets).map(([partition, finalOffset]) => ({ partition: Number(partition), finalOffset }))
}

/** Returns the time to store for a removal. It exceeds all earlier ones, because a queue remembers only the latest. */
export function nextRemovalTime({ removalTimes = {} }: TopicImage, now: number): number {
  return Object.values(removalTimes).reduce((ms, earlier) => Math.max(ms, earlier + 1), now)
}

export function partitionRemovedRecord(id: TopicId, partition: number, removedAt: number | null): ClusterRecord {
  return { kind: 'partition-removed', id, partition, ...(removedAt !== null && { removedAt }) }
}

export function* partitionEndRecords(id: TopicId, ends: readonly PartitionEnd[]): Iterable<ClusterRecord> {
  for (let at = 0; at < ends.length; at += limits.PARTITIONS_PER_TOPIC_MAX)
    yield { kind: 'partitions-ended', id, ends: ends.slice(at, at + limits.PARTITIONS_PER_TOPIC_MAX) }
}
