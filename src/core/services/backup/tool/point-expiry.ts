// Decides how many points a location keeps. A point expires once a later point is `keepMs` old, so the first backup
// after a long break does not drop the only copy of a deleted topic.
//
// A point has the time of a broker's clock, which can be wrong. The tool's clock and the times of the other points are
// the witnesses against it. A doubtful time only ever keeps points longer.

import type { Point } from './manifest.ts'

const DAY_MS = 86_400_000
/** How long a location keeps its points unless a run has stated a duration. */
export const DEFAULT_KEEP_MS = 7 * DAY_MS
/** How long a spare point stays after the next one was created. It is the time to notice a mistaken deletion. */
export const SPARE_KEEP_MS = DAY_MS
/** Smaller differences between clocks, or between two intervals of a schedule, raise no doubt. */
export const CLOCK_TOLERANCE_MS = 2 * 3_600_000
/** The time that an operator has to correct a clock that has jumped. It ends before the next daily run. */
export const DOUBT_HOURS = 20
/** A schedule can pause for a night or a long weekend. Such a pause raises no doubt if it has happened before. */
const PAUSE_MS_MAX = 4 * 86_400_000

/**
 * `times` has the time of each point, newest first, starting with the point that is being added. `doubted` counts the
 * kept points that have expired unless a clock has jumped.
 */
export function countKeptPoints(
  times: readonly number[],
  keepMs: number,
  toolNowMs: number,
): { count: number; doubted: number } {
  const count = countUnexpired(times, keepMs, Math.min(toolNowMs, times[0] - sumRecentJumps(times)))
  return { count, doubted: count - countUnexpired(times, keepMs, Math.min(toolNowMs, times[0])) }
}

/**
 * Marks the point that a run replaces as spare if an older one is from the same day, unless it has the last copy of a
 * topic. `earlier` is newest first.
 */
export function markSparePoint(earlier: readonly Point[], hasLastCopy: boolean): readonly Point[] {
  const [replaced, older] = [earlier.at(0), earlier.at(1)]
  if (replaced === undefined || older === undefined || hasLastCopy) return earlier
  return dayOf(replaced.createdAt) === dayOf(older.createdAt)
    ? earlier.with(0, { ...replaced, isSpare: true })
    : earlier
}

/** Drops the spare points that come after the first `recentCount`, except the oldest. `points` is newest first. */
export function dropSparePoints(points: readonly Point[], recentCount: number): Point[] {
  const kept: Point[] = []
  let skipped = 0
  for (const [i, point] of points.entries()) {
    skipped += point.skipped ?? 0
    if (point.isSpare === true && i >= recentCount && i < points.length - 1) {
      skipped++
      continue
    }
    kept.push({ ...point, ...(skipped > 0 && { skipped }) })
    skipped = 0
  }
  return kept
}

function dayOf(timeMs: number): number {
  return Math.floor(timeMs / DAY_MS)
}

function countUnexpired(times: readonly number[], keepMs: number, nowMs: number): number {
  let count = times.length
  let latestMs = 0
  for (let i = times.length - 1; i > 0; i--) {
    const wasClockAhead = times[i] > times[0]
    const wasClockBehind = times[i] < latestMs
    if (wasClockAhead || wasClockBehind) continue
    latestMs = times[i]
    if (nowMs - times[i] >= keepMs) count = i + 1
  }
  return count
}

/** Adds up the recent intervals that are much longer than the earlier ones. Each can be a clock that has jumped. */
function sumRecentJumps(times: readonly number[]): number {
  const intervals = times.slice(1).map((time, i) => Math.max(0, times[i] - time))
  let sumMs = 0
  for (const [i, intervalMs] of intervals.entries()) {
    if (times[0] - times[i] >= DOUBT_HOURS * 3_600_000) break
    const isUsual = intervals.some(
      (other, at) => at > i && (at === i + 1 || other <= PAUSE_MS_MAX) && intervalMs <= other + CLOCK_TOLERANCE_MS,
    )
    if (intervalMs > CLOCK_TOLERANCE_MS && !isUsual) sumMs += intervalMs
  }
  return sumMs
}
