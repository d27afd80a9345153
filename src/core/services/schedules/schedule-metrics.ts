// Metrics for the scheduled records that this broker has delivered or dropped since it started.

import type { Histogram, Meter } from '../../foundation/ports/index.ts'

export class ScheduleMetrics {
  delivered = 0
  /** Number of records discarded because their topic was deleted. */
  dropped = 0
  readonly #lateness: Histogram

  constructor(meter: Meter) {
    this.#lateness = meter.histogram('naru_schedule_lateness_seconds')
  }

  recordDelivery(lateMs: number): void {
    this.delivered++
    this.#lateness.observe(Math.max(0, lateMs) / 1_000)
  }
}
