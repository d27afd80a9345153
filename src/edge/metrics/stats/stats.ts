// Records time series for the built-in charts, which work without Prometheus. Broker series are always recorded. Topic
// and group series are recorded only while a client keeps requesting them. The data is in memory and is lost on
// restart.

import type { Broker } from '../../../core/broker/index.ts'
import type { MetricsRegistry } from '../registry.ts'
import { BROKER_SERIES_NAMES, BrokerStatsSampler } from './broker-stats-sampler.ts'
import { MultiResolutionTimeSeries, type TimeSeriesRange } from './time-series-ring.ts'

const SAMPLE_INTERVAL_MS = 2_000
/** The three resolutions cover ten minutes, four hours and one week, and use about half a megabyte in total. */
const RESOLUTIONS = [
  { stepMs: SAMPLE_INTERVAL_MS, steps: 300 },
  { stepMs: 30_000, steps: 480 },
  { stepMs: 300_000, steps: 2_016 },
]
/** Maximum number of topics and groups tracked at once. Beyond it, the least recently requested one is evicted. */
const TRACKED_RESOURCES_MAX = 200
const TRACKING_IDLE_TIMEOUT_MS = 10 * 60_000
/**
 * Number of samples between two refreshes of the consumer lag. The lag is refreshed only while at least one group is
 * tracked.
 */
const LAG_REFRESH_SAMPLES = 5

const TOPIC_SERIES = ['inRecordsPerS', 'inBytesPerS', 'outRecordsPerS', 'outBytesPerS']
const GROUP_SERIES = ['lagRecords']

export interface StatsQuery {
  /** The topic or group to query, or null for the broker's own series. */
  readonly of: { readonly kind: 'topic' | 'group'; readonly name: string } | null
  readonly sinceMs: number
}

interface TrackedResource {
  readonly rings: MultiResolutionTimeSeries
  lastRequestedAtMs: number
  next(seconds: number): number[]
}

export class StatsHistory {
  readonly #broker: Broker
  readonly #series: BrokerStatsSampler
  readonly #rings = new MultiResolutionTimeSeries(BROKER_SERIES_NAMES, RESOLUTIONS)
  /** Tracked topics and groups, keyed by kind and name. The least recently requested comes first. */
  readonly #tracked = new Map<string, TrackedResource>()
  #atMs = Number.NaN
  #step = 0

  constructor(registry: MetricsRegistry, broker: Broker) {
    this.#broker = broker
    this.#series = new BrokerStatsSampler(registry)
  }

  /** Starts periodic sampling and returns a function that stops it. */
  start(): () => void {
    const timer = setInterval(() => this.tick(Date.now()), SAMPLE_INTERVAL_MS)
    timer.unref()
    return () => clearInterval(timer)
  }

  tick(nowMs: number): void {
    const seconds = (nowMs - this.#atMs) / 1_000
    this.#atMs = nowMs
    this.#rings.put(nowMs, this.#series.next(nowMs))
    let hasGroups = false
    for (const [key, watched] of this.#tracked) {
      if (nowMs - watched.lastRequestedAtMs > TRACKING_IDLE_TIMEOUT_MS) this.#tracked.delete(key)
      else watched.rings.put(nowMs, watched.next(seconds))
      hasGroups ||= key.startsWith('group')
    }
    if (hasGroups && this.#step++ % LAG_REFRESH_SAMPLES === 0) void this.#broker.groups.lag.refresh()
  }

  /**
   * Returns the samples since `sinceMs`. The first request for a topic or group starts tracking it and returns no
   * samples.
   */
  since({ of, sinceMs }: StatsQuery, nowMs = Date.now()): TimeSeriesRange {
    return (of === null ? this.#rings : this.#track(of, nowMs)).since(sinceMs, nowMs)
  }

  #track({ kind, name }: NonNullable<StatsQuery['of']>, nowMs: number): MultiResolutionTimeSeries {
    const key = `${kind} ${name}`
    const watched = this.#tracked.get(key) ?? this.#createTracked(kind, name)
    watched.lastRequestedAtMs = nowMs
    this.#tracked.delete(key)
    this.#tracked.set(key, watched)
    if (this.#tracked.size > TRACKED_RESOURCES_MAX) this.#tracked.delete(this.#tracked.keys().next().value!)
    return watched.rings
  }

  #createTracked(kind: 'topic' | 'group', name: string): TrackedResource {
    const broker = this.#broker
    if (kind === 'group') {
      const next = (): number[] => [broker.groups.lag.of(name)?.records ?? Number.NaN]
      return { rings: new MultiResolutionTimeSeries(GROUP_SERIES, RESOLUTIONS.slice(0, 1)), lastRequestedAtMs: 0, next }
    }
    let before: number[] | null = null
    const next = (seconds: number): number[] => {
      const { producedRecords, producedBytes, fetchedRecords, fetchedBytes } = broker.throughput.topic(name)
      const now = [producedRecords, producedBytes, fetchedRecords, fetchedBytes]
      const rates = now.map((total, i) => (before === null ? Number.NaN : (total - before[i]) / seconds))
      before = now
      return rates
    }
    return { rings: new MultiResolutionTimeSeries(TOPIC_SERIES, RESOLUTIONS.slice(0, 1)), lastRequestedAtMs: 0, next }
  }
}
