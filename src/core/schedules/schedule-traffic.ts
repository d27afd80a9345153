// What became of scheduled records on this broker since it started, for metrics.

import type { Histogram, Meter } from '../ports/index.ts'

export class ScheduleTraffic {
  delivered = 0
  /** Their topic was deleted. */
  dropped = 0
  readonly #lateness: Histogram

  constructor(meter: Meter) {
    this.#lateness = meter.histogram('naru_schedule_lateness_seconds')
  }

  deliveredAfter(lateMs: number): void {
    this.delivered++
    this.#lateness.observe(Math.max(0, lateMs) / 1_000)
  }
}
