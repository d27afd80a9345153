// Computes the rates, gauges and percentiles for a broker's built-in charts. They are derived from the metrics, so that
// the charts agree with external dashboards.

import type { METRIC_CATALOGUE } from '../catalogue.ts'
import type { MetricsRegistry } from '../registry.ts'

type Name = keyof typeof METRIC_CATALOGUE

interface Source {
  readonly kind: 'rate' | 'gauge' | 'p99'
  readonly metric: Name
  /** Multiplier that converts the metric's unit to the API's unit, for example seconds to milliseconds. */
  readonly times?: number
  /** Selects the routes to include from a request latency histogram. */
  readonly routes?: RegExp
}

const SOURCES = {
  inRecordsPerS: { kind: 'rate', metric: 'naru_produce_records_total' },
  inBytesPerS: { kind: 'rate', metric: 'naru_produce_bytes_total' },
  outRecordsPerS: { kind: 'rate', metric: 'naru_fetch_records_total' },
  outBytesPerS: { kind: 'rate', metric: 'naru_fetch_bytes_total' },
  requestsPerS: { kind: 'rate', metric: 'naru_http_requests_total' },
  refusalsPerS: { kind: 'rate', metric: 'naru_http_refusals_total' },
  produceP99Ms: { kind: 'p99', metric: 'naru_http_request_seconds', times: 1_000, routes: /^produce/ },
  fetchP99Ms: { kind: 'p99', metric: 'naru_http_request_seconds', times: 1_000, routes: /^fetch/ },
  syncP99Ms: { kind: 'p99', metric: 'naru_log_sync_seconds', times: 1_000 },
  loopLagP99Ms: { kind: 'p99', metric: 'naru_loop_lag_seconds', times: 1_000 },
  cpuCores: { kind: 'rate', metric: 'process_cpu_seconds_total' },
  memoryBytes: { kind: 'gauge', metric: 'process_resident_memory_bytes' },
  openDescriptors: { kind: 'gauge', metric: 'process_open_fds' },
  diskFreeBytes: { kind: 'gauge', metric: 'naru_disk_free_bytes' },
  connections: { kind: 'gauge', metric: 'naru_http_connections' },
  sockets: { kind: 'gauge', metric: 'naru_push_sockets' },
  streams: { kind: 'gauge', metric: 'naru_push_streams' },
  waitingReads: { kind: 'gauge', metric: 'naru_fetch_waiting' },
  // These include WebSocket and Kafka requests, unlike the series above.
  allRequestsPerS: { kind: 'rate', metric: 'naru_requests_total' },
  allRefusalsPerS: { kind: 'rate', metric: 'naru_refusals_total' },
  allProduceP99Ms: { kind: 'p99', metric: 'naru_request_seconds', times: 1_000, routes: /^produce/ },
  allFetchP99Ms: { kind: 'p99', metric: 'naru_request_seconds', times: 1_000, routes: /^fetch/ },
} as const satisfies Readonly<Record<string, Source>>

export const BROKER_SERIES_NAMES = Object.keys(SOURCES)
const sources: readonly Source[] = Object.values(SOURCES)

export class BrokerStatsSampler {
  readonly #registry: MetricsRegistry
  readonly #totals = new Float64Array(sources.length)
  /** The cumulative bucket counts of each source at the previous sample. */
  readonly #buckets: Map<string, number>[] = sources.map(() => new Map())
  #atMs = Number.NaN

  constructor(registry: MetricsRegistry) {
    this.#registry = registry
  }

  /** Returns the current values in the order of `BROKER_SERIES_NAMES`. Rates are NaN on the first call. */
  next(nowMs: number): number[] {
    const seconds = (nowMs - this.#atMs) / 1_000
    this.#atMs = nowMs
    return sources.map((source, i) => (source.times ?? 1) * this.#value(source, i, seconds))
  }

  #value({ kind, metric, routes }: Source, i: number, seconds: number): number {
    const samples = this.#registry.valuesOf(metric)
    if (kind === 'p99') {
      const before = this.#buckets[i]
      const now = (this.#buckets[i] = new Map<string, number>())
      for (const [{ le, route }, count] of samples) {
        if (le !== undefined && routes?.test(route) !== false) now.set(le, (now.get(le) ?? 0) + count)
      }
      return estimateHistogramQuantile(0.99, before, now)
    }
    // A gauge that is unavailable on this platform has no samples.
    const sum =
      samples.length === 0 && kind === 'gauge' ? Number.NaN : samples.reduce((all, [, value]) => all + value, 0)
    if (kind === 'gauge') return sum
    const rate = (sum - this.#totals[i]) / seconds
    this.#totals[i] = sum
    return rate
  }
}

/**
 * Estimates a quantile of the observations made between two snapshots of a histogram, using Prometheus's interpolation.
 * Returns NaN if there were no observations.
 */
export function estimateHistogramQuantile(
  q: number,
  before: ReadonlyMap<string, number>,
  now: ReadonlyMap<string, number>,
): number {
  const counts = [...now].map(([le, count]) => [Number(le.replace('+Inf', 'Infinity')), count - (before.get(le) ?? 0)])
  counts.sort((a, b) => a[0] - b[0])
  const rank = q * (counts.at(-1)?.[1] ?? 0)
  if (rank === 0) return Number.NaN
  let lower = 0
  let below = 0
  for (const [upper, count] of counts) {
    // The last bucket has no upper bound, so return the highest finite bound.
    if (upper === Infinity) return lower
    if (count >= rank) return lower + ((upper - lower) * (rank - below)) / (count - below)
    lower = upper
    below = count
  }
  return lower
}
