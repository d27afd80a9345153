// Decides how many points a location keeps. A point expires once a later point is `keepMs` old, so the first backup
// after a long break does not drop the only copy of a deleted topic.
//
// A point has the time of a broker's clock, which can be wrong. The tool's clock and the times of the other points are
// the witnesses against it. A doubtful time only ever keeps points longer.

/** Smaller differences between clocks, or between two intervals of a schedule, raise no doubt. */
export const CLOCK_TOLERANCE_MS = 2 * 3_600_000

/** `times` has the time of each point, newest first, starting with the point that is being added. */
export function countKeptPoints(times: readonly number[], keepMs: number, toolNowMs: number): number {
  const nowMs = Math.min(toolNowMs, confirmedTime(times))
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

/** An unusually long interval can be a clock that has jumped, so it counts only once the next run has confirmed it. */
function confirmedTime([newest, previous = newest, earlier = previous]: readonly number[]): number {
  const usualIntervalMs = Math.max(0, previous - earlier)
  return newest - previous > usualIntervalMs + CLOCK_TOLERANCE_MS ? previous : newest
}
