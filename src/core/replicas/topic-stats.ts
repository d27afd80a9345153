// How much a topic holds and how much goes through it, as far as this broker knows: of the partitions that it leads, and of the readers
// that it serves. Brokers are added up for the whole of it.

import type { TopicRoute } from './routing.ts'
import type { TopicCounts, Traffic } from './traffic.ts'

export interface TopicStats {
  /** Offsets between the ends of the logs; of a compacted topic some of them are gone. */
  readonly records: number
  readonly bytes: number
  /** By the wall clock. Null: nothing was ever appended. */
  readonly lastAppendedAt: number | null
  readonly isDamaged: boolean
  /** Each a second. */
  readonly rates: TopicCounts
}

/** `route` is null where this broker leads nothing of the topic. */
export function topicStats(name: string, route: TopicRoute | null, traffic: Traffic): TopicStats {
  let records = 0
  let bytes = 0
  let lastAppendedAt = -1
  let isDamaged = false
  for (const replica of route?.replicas ?? []) {
    // Until a new leader knows the commit point, its log end is closer to it than its high watermark.
    records += (replica.isEndUnknown ? replica.endOffset : replica.highWatermark) - replica.startOffset
    bytes += replica.bytes
    lastAppendedAt = Math.max(lastAppendedAt, replica.lastAppendedAt ?? -1)
    isDamaged ||= replica.damage !== null
  }
  const { rates } = traffic.topic(name)
  return { records, bytes, lastAppendedAt: lastAppendedAt < 0 ? null : lastAppendedAt, isDamaged, rates }
}
