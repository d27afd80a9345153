// The size and throughput of a topic on this broker. The figures cover the partitions that this broker leads and the
// readers that it serves. To get the topic's totals, add up the figures of all brokers.

import type { TopicRoutingTable } from './routing.ts'
import type { TopicThroughputCounters, BrokerThroughputMetrics } from './traffic.ts'

export interface TopicStats {
  /** Number of offsets between the start and the end of the logs. A compacted topic has fewer records than this. */
  readonly records: number
  readonly bytes: number
  /** The wall-clock time of the latest append, or null if there has been none. */
  readonly lastAppendedAt: number | null
  readonly isDamaged: boolean
  /** The shortest deduplication window of a partition, or infinity if no limit has shortened one. */
  readonly effectiveIdempotencyMs: number
  /** The shortest lifetime of job results in a partition, or infinity if no limit has shortened one. */
  readonly effectiveRetentionMs: number
  /** The produce and fetch rates per second. */
  readonly rates: TopicThroughputCounters
}

/** Computes a topic's local statistics. `route` is null if this broker leads none of its partitions. */
export function computeTopicStats(
  name: string,
  route: TopicRoutingTable | null,
  throughput: BrokerThroughputMetrics,
): TopicStats {
  let records = 0
  let bytes = 0
  let lastAppendedAt = -1
  let isDamaged = false
  let effectiveIdempotencyMs = Infinity
  let effectiveRetentionMs = Infinity
  for (const replica of route?.replicas ?? []) {
    // A new leader's high watermark may be far too low at first. Until it is accurate, the log end offset is a better
    // estimate.
    records += (replica.isEndUnknown ? replica.endOffset : replica.highWatermark) - replica.startOffset
    bytes += replica.bytes
    lastAppendedAt = Math.max(lastAppendedAt, replica.lastAppendedAt ?? -1)
    isDamaged ||= replica.damage !== null
    effectiveIdempotencyMs = Math.min(effectiveIdempotencyMs, replica.shortenedIdempotencyMs ?? Infinity)
    effectiveRetentionMs = Math.min(effectiveRetentionMs, replica.shortenedRetentionMs ?? Infinity)
  }
  const { rates } = throughput.topic(name)
  return {
    records,
    bytes,
    lastAppendedAt: lastAppendedAt < 0 ? null : lastAppendedAt,
    isDamaged,
    effectiveIdempotencyMs,
    effectiveRetentionMs,
    rates,
  }
}
