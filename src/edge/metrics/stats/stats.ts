// Records time series for the built-in charts, which work without Prometheus. Broker series are always recorded. Topic
// and group series are recorded only while a client keeps requesting them. The data is in memory and is lost on
// restart.

import type { Broker } from '../../../core/broker/index.ts'
import type { MetricsRegistry } from '../registry.ts'
import { BROKER_SERIES, BrokerSeries } from './broker-series.ts'
import { Rings, type SeriesPart } from './ring.ts'

const STEP_MS = 2_000
/** The three resolutions cover ten minutes, four hours and one week, and use about half a megabyte in total. */
const SIZES = [
  { stepMs: STEP_MS, steps: 300 },
  { stepMs: 30_000, steps: 480 },
  { stepMs: 300_000, steps: 2_016 },
]
/** Maximum number of topics and groups tracked at once. Beyond it, the least recently requested one is evicted. */
const WATCHED_MAX = 200
const UNWATCHED_MS = 10 * 60_000
/** Number of samples between refreshes of the consumer lag while any group is tracked. */
const LAG_STEPS = 5

const TOPIC_SERIES = ['inRecordsPerS', 'inBytesPerS', 'outRecordsPerS', 'outBytesPerS']
const GROUP_SERIES = ['lagRecords']

export interface StatsAsk {
  /** The topic or group to query, or null for the broker's own series. */
  readonly of: { readonly kind: 'topic' | 'group'; readonly name: string } | null
  readonly sinceMs: number
}

interface Watched {
  readonly rings: Rings
  lookedAtMs: number
  next(seconds: number): number[]
}

export class Stats {
  readonly #broker: Broker
  readonly #series: BrokerSeries
  readonly #rings = new Rings(BROKER_SERIES, SIZES)
  /** Tracked topics and groups, keyed by kind and name. The least recently requested comes first. */
  readonly #watched = new Map<string, Watched>()
  #atMs = Number.NaN
  #step = 0

  constructor(registry: MetricsRegistry, broker: Broker) {
    this.#broker = broker
    this.#series = new BrokerSeries(registry)
  }

  /** Starts periodic sampling and returns a function that stops it. */
  start(): () => void {
    const timer = setInterval(() => this.tick(Date.now()), STEP_MS)
    timer.unref()
    return () => clearInterval(timer)
  }

  tick(nowMs: number): void {
    const seconds = (nowMs - this.#atMs) / 1_000
    this.#atMs = nowMs
    this.#rings.put(nowMs, this.#series.next(nowMs))
    let hasGroups = false
    for (const [key, watched] of this.#watched) {
      if (nowMs - watched.lookedAtMs > UNWATCHED_MS) this.#watched.delete(key)
      else watched.rings.put(nowMs, watched.next(seconds))
      hasGroups ||= key.startsWith('group')
    }
    if (hasGroups && this.#step++ % LAG_STEPS === 0) void this.#broker.groups.lag.refresh()
  }

  /**
   * Returns the samples since `sinceMs`. The first request for a topic or group starts tracking it and returns no
   * samples.
   */
  since({ of, sinceMs }: StatsAsk, nowMs = Date.now()): SeriesPart {
    return (of === null ? this.#rings : this.#watch(of, nowMs)).since(sinceMs, nowMs)
  }

  #watch({ kind, name }: NonNullable<StatsAsk['of']>, nowMs: number): Rings {
    const key = `${kind} ${name}`
    const watched = this.#watched.get(key) ?? this.#begin(kind, name)
    watched.lookedAtMs = nowMs
    this.#watched.delete(key)
    this.#watched.set(key, watched)
    if (this.#watched.size > WATCHED_MAX) this.#watched.delete(this.#watched.keys().next().value!)
    return watched.rings
  }

  #begin(kind: 'topic' | 'group', name: string): Watched {
    const broker = this.#broker
    if (kind === 'group') {
      const next = (): number[] => [broker.groups.lag.of(name)?.records ?? Number.NaN]
      return { rings: new Rings(GROUP_SERIES, SIZES.slice(0, 1)), lookedAtMs: 0, next }
    }
    let before: number[] | null = null
    const next = (seconds: number): number[] => {
      const { producedRecords, producedBytes, fetchedRecords, fetchedBytes } = broker.traffic.topic(name)
      const now = [producedRecords, producedBytes, fetchedRecords, fetchedBytes]
      const rates = now.map((total, i) => (before === null ? Number.NaN : (total - before[i]) / seconds))
      before = now
      return rates
    }
    return { rings: new Rings(TOPIC_SERIES, SIZES.slice(0, 1)), lookedAtMs: 0, next }
  }
}
