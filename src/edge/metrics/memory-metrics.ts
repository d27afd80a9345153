// Estimates what a broker's memory is used for, and warns before the broker reaches its limit.

import type { Broker } from '../../core/broker/index.ts'
import { STATE_BUDGETS } from '../../core/foundation/base/index.ts'
import type { EventLogger } from '../../core/foundation/ports/index.ts'
import { MEMORY_NOTICE_SHARE, type MemoryUse } from '../../core/health/index.ts'
import type { MetricsRegistry } from './registry.ts'

/** The sizes that docs/operations/sizing.md states. That of a delayed record applies while records are being produced. */
const PARTITION_BYTES = 16_000
const DELAYED_RECORD_BYTES = 25
const SCHEDULE_ID_BYTES = 100

const CHECK_INTERVAL_MS = 1_000
/** The warning is repeated after this time, or when the use has grown by this share of the limit. */
const REPEAT_AFTER_MS = 60 * 60_000
const REPEAT_GROWTH_SHARE = 0.05

export function registerMemoryMetrics(registry: MetricsRegistry, broker: Broker, limitBytes: number): void {
  const sumOf = (name: Parameters<MetricsRegistry['valuesOf']>[0]): number =>
    registry.valuesOf(name).reduce((sum, [, value]) => sum + value, 0)
  registry.gauge('naru_memory_limit_bytes', () => limitBytes)
  registry.gauges('naru_memory_use_bytes', () => {
    let scheduleIds = 0
    for (const { topics } of broker.schedules.machines) for (const { ids } of topics) scheduleIds += ids.size
    const uses: Record<MemoryUse, number> = {
      'key-indexes': sumOf('naru_key_index_bytes'),
      'idempotency-keys': broker.idempotencyRanges * STATE_BUDGETS.idempotencyRangesMax.unitBytes,
      'delayed-records': broker.schedules.count * DELAYED_RECORD_BYTES + scheduleIds * SCHEDULE_ID_BYTES,
      'queue-state': broker.queues.stateBytes,
      partitions: [...broker.localPartitions()].length * PARTITION_BYTES,
      buffers: sumOf('naru_budget_used_bytes') + sumOf('naru_skip_index_bytes'),
    }
    return Object.entries(uses).map(([use, bytes]) => [{ use }, bytes])
  })
}

export function findLargestMemoryUse(registry: MetricsRegistry): { use: MemoryUse; bytes: number } {
  const [[{ use }, bytes]] = registry.valuesOf('naru_memory_use_bytes').toSorted(([, a], [, b]) => b - a)
  return { use: use as MemoryUse, bytes }
}

/** Returns a check to call often, because memory can run out between two health checks. */
export function createMemoryWarning(
  registry: MetricsRegistry,
  events: EventLogger,
  limitBytes: number,
  measure: () => number | null,
): (nowMs: number) => void {
  let checkedAtMs = -Infinity
  let warned = { atMs: -Infinity, residentBytes: 0 }
  return (nowMs) => {
    if (nowMs < checkedAtMs + CHECK_INTERVAL_MS) return
    checkedAtMs = nowMs
    const residentBytes = measure() ?? 0
    if (residentBytes < limitBytes * MEMORY_NOTICE_SHARE) return
    const hasGrown = residentBytes >= warned.residentBytes + limitBytes * REPEAT_GROWTH_SHARE
    if (!hasGrown && nowMs < warned.atMs + REPEAT_AFTER_MS) return
    warned = { atMs: nowMs, residentBytes }
    const { use, bytes } = findLargestMemoryUse(registry)
    events.warn('memory-low', { residentBytes, limitBytes, largestUse: use, largestUseBytes: bytes })
  }
}
