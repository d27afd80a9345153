// Collects the process statistics that health checks evaluate. They come from the same sources as the metrics, so that
// health findings and alerts agree.

import type { HostMeasurements } from '../../core/health/index.ts'
import { findLargestMemoryUse } from './memory-metrics.ts'
import type { MetricsRegistry } from './registry.ts'
import type { StatsHistory } from './stats/stats.ts'

const SYNC_WINDOW_MS = 120_000
/**
 * Minimum number of two-second samples that must contain an fsync before the fsync latency is reported. This prevents a
 * single spike from marking the disk as slow.
 */
const SYNC_SAMPLES_MIN = 20

export function collectHostMeasurements(registry: MetricsRegistry, stats: StatsHistory): HostMeasurements {
  const one = (name: Parameters<MetricsRegistry['valuesOf']>[0]): number =>
    registry.valuesOf(name)[0]?.[1] ?? Number.NaN
  const limits = new Map(registry.valuesOf('naru_budget_limit_bytes').map(([{ pool }, bytes]) => [pool, bytes]))
  const endsAtS = one('naru_tls_not_after_seconds')
  return {
    startedAt: performance.timeOrigin,
    residentBytes: one('process_resident_memory_bytes'),
    memory: { limitBytes: one('naru_memory_limit_bytes'), findLargestUse: () => findLargestMemoryUse(registry) },
    isJitOn: one('naru_jit_enabled') !== 0,
    syncMs: recentMedian(stats, 'syncP99Ms'),
    loopLagMs: recentMedian(stats, 'loopLagP99Ms'),
    openDescriptors: one('process_open_fds'),
    descriptorsMax: one('process_max_fds'),
    connections: one('naru_http_connections'),
    connectionsMax: one('naru_http_connections_limit'),
    budgets: registry
      .valuesOf('naru_budget_used_bytes')
      .map(([{ pool }, usedBytes]) => ({ pool, usedBytes, limitBytes: limits.get(pool) ?? Infinity })),
    peersDown: registry
      .valuesOf('naru_peer_up')
      .filter(([, isUp]) => isUp === 0)
      .map(([{ peer }]) => Number(peer)),
    certificateEndsAt: Number.isNaN(endsAtS) ? null : endsAtS * 1_000,
  }
}

function recentMedian(stats: StatsHistory, name: string): number {
  const { series } = stats.since({ of: null, sinceMs: Date.now() - SYNC_WINDOW_MS })
  const known = (series[name] ?? []).filter((ms) => !Number.isNaN(ms)).sort((a, b) => a - b)
  return known.length < SYNC_SAMPLES_MIN ? Number.NaN : known[known.length >> 1]
}
