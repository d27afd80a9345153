// Computes which segments retention may delete, without deleting them. A sealed segment is eligible if its last batch
// has expired. It is also eligible if the remaining segments are at least as large as the size limit. The active
// segment is eligible once all of its records have expired. The resulting start offset never exceeds `limit`, the
// synced end of the log.

import { ageLimitMs } from '../../../foundation/base/index.ts'
import type { LogConfig } from '../log-config.ts'

interface RetainedSegment {
  readonly bytes: number
  /** The append time of the first batch. Absent or NaN if it has not been read. */
  readonly firstAppendedAt?: number
}

export interface SealedSegment<S extends RetainedSegment> {
  readonly segment: S
  /** The offset after the segment's last record. */
  readonly end: number
}

/** Provides the wall clock and converts a batch's append timestamp to wall-clock time. */
interface RetentionClock {
  nowMs(): number
  wallMsOf(appendedAt: number): number
}

interface RetainedLog {
  readonly startOffset: number
  readonly bytes: number
  readonly config: LogConfig
  readonly clock: RetentionClock
}

/**
 * Returns the log start offset after retention, or the current start offset if nothing can be deleted. `sealed` must be
 * in offset order. The active segment is deleted only when all of its records have expired, which leaves the log empty.
 *
 * `lastAppendedAt` is called for as few segments as possible. If it returns NaN (unknown), that segment does not expire
 * by age. Nor does a segment that ends after `expirableEnd`.
 */
export async function computeRetentionStartOffset<S extends RetainedSegment>(
  sealed: readonly SealedSegment<S>[],
  active: SealedSegment<S> | null,
  log: RetainedLog,
  limit: number,
  lastAppendedAt: (segment: S) => Promise<number>,
  expirableEnd = Infinity,
): Promise<number> {
  const { config, clock } = log
  const nowMs = clock.nowMs()
  const limitMs = ageLimitMs(config.retentionMs, nowMs, config.agePause)
  const isExpired = async (segment: S, end: number): Promise<boolean> => {
    if (config.retentionMs < 0 || end > expirableEnd) return false
    // Append times never decrease, so the last batch has not expired if the first has not.
    if (nowMs - clock.wallMsOf(segment.firstAppendedAt ?? Number.NaN) <= limitMs) return false
    return nowMs - clock.wallMsOf(await lastAppendedAt(segment)) > limitMs
  }
  let start = log.startOffset
  let bytes = log.bytes
  for (const { segment, end } of sealed) {
    if (end > limit) return start
    const isExcess = config.retentionBytes >= 0 && bytes - segment.bytes >= config.retentionBytes
    if (!isExcess && !(await isExpired(segment, end))) return start
    start = Math.max(start, end)
    bytes -= segment.bytes
  }
  if (active === null || active.end > limit || !(await isExpired(active.segment, active.end))) return start
  return Math.max(start, active.end)
}
