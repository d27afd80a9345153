// Sums one kind of duration for the jobs of a queue, in the memory of its coordinator.

/** The recent mean covers the latest one or two periods in which jobs were observed. */
const PERIOD_MS = 30_000
/** A mean of older jobs no longer describes the queue. */
const RECENT_MS_MAX = 3_600_000

export class JobDurations {
  /** The totals since the coordinator loaded the queue. */
  sumMs = 0
  count = 0
  /** The totals at the start of the current period, and of the one before it. */
  #current = { atMs: -Infinity, sumMs: 0, count: 0 }
  #previous = this.#current

  /** Adds `count` jobs that each took `durationMs`. */
  observe(durationMs: number, count: number, nowMs: number): void {
    const ageMs = nowMs - this.#current.atMs
    if (ageMs >= PERIOD_MS) {
      const next = { atMs: nowMs, sumMs: this.sumMs, count: this.count }
      this.#previous = ageMs < 2 * PERIOD_MS ? this.#current : next
      this.#current = next
    }
    this.sumMs += Math.max(0, durationMs) * count
    this.count += count
  }

  recentMeanMs(nowMs: number): number | undefined {
    if (nowMs - this.#current.atMs > RECENT_MS_MAX) return undefined
    return Math.round((this.sumMs - this.#previous.sumMs) / (this.count - this.#previous.count))
  }
}
