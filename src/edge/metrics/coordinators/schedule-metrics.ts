// Registers the metrics for delayed records. They are reported by the schedule coordinator.

import type { Broker } from '../../../core/broker/index.ts'
import type { MetricsRegistry } from '../registry.ts'

export function registerScheduleMetrics(registry: MetricsRegistry, { schedules }: Broker): void {
  const { metrics } = schedules
  registry.gauge('naru_schedule_pending', () => schedules.count)
  registry.gauge('naru_schedule_debounced', () => schedules.debouncedCount)
  registry.gauge('naru_schedule_overdue', () => schedules.dueCount)
  registry.total('naru_schedule_delivered_total', () => metrics.delivered)
  registry.total('naru_schedule_dropped_total', () => metrics.dropped)
}
