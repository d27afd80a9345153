// Records time series for the built-in charts, which work without Prometheus: those of the broker, and those of its
// active topics, groups and queues. Only the series of the queues survive a restart.

import type { Broker } from '../../../core/broker/index.ts'
import type { MetricsRegistry } from '../registry.ts'
import { BROKER_SERIES_NAMES, BrokerStatsSampler } from './broker-stats-sampler.ts'
import { CounterHistory } from './counter-history.ts'
import { loadQueueHistory, saveQueueHistory, saveQueueHistoryNow } from './queue-history-file.ts'
import { QueueHistory, type QueueTotals } from './queue-history.ts'
import { MultiResolutionTimeSeries, type TimeSeriesRange, TimeSeriesRing } from './time-series-ring.ts'

const SAMPLE_INTERVAL_MS = 2_000
/** The three resolutions cover ten minutes, four hours and one week, and use about half a megabyte in total. */
const RESOLUTIONS = [
  { stepMs: SAMPLE_INTERVAL_MS, steps: 300 },
  { stepMs: 30_000, steps: 480 },
  { stepMs: 300_000, steps: 2_016 },
]
/** Maximum number of topics and of groups that have time series. */
const TRACKED_RESOURCES_MAX = 200
const GROUP_IDLE_TIMEOUT_MS = 10 * 60_000
/** Interval between two measurements of the consumer lag while clients request it. */
const LAG_REQUESTED_INTERVAL_MS = 10_000
/** Interval between two measurements of the consumer lag while the broker has traffic. An idle broker measures none. */
const LAG_BACKGROUND_INTERVAL_MS = 30_000

const TOPIC_SERIES = ['inRecordsPerS', 'inBytesPerS', 'outRecordsPerS', 'outBytesPerS']
const GROUP_SERIES = ['lagRecords']
/** Interval at which the series of the queues are saved, if they have had jobs. */
const SAVE_INTERVAL_MS = 60_000

export interface StatsQuery {
  /** The resource to query, or null for the broker's own series. A queue's name is `<topic id>/<queue>`. */
  readonly of: { readonly kind: 'topic' | 'group' | 'queue'; readonly name: string } | null
  readonly sinceMs: number
}

interface TrackedGroup {
  readonly ring: TimeSeriesRing
  /** The time at which the group was last requested or measured. */
  usedAtMs: number
}

export class StatsHistory {
  readonly #broker: Broker
  readonly #series: BrokerStatsSampler
  readonly #rings = new MultiResolutionTimeSeries(BROKER_SERIES_NAMES, RESOLUTIONS)
  readonly #topics = new CounterHistory({ names: TOPIC_SERIES, ...RESOLUTIONS[0], activeMax: TRACKED_RESOURCES_MAX })
  readonly #queues: QueueHistory
  readonly #queueFile: string | null
  #savedAtMs = Date.now()
  /** The tracked groups by name, least recently requested first. */
  readonly #groups = new Map<string, TrackedGroup>()
  #lagRequestedAtMs = Number.NEGATIVE_INFINITY
  #lagMeasuredAtMs = Number.NEGATIVE_INFINITY
  /** The number of records that the broker had stored and delivered when the lag was last measured. */
  #recordsAtLag = 0

  constructor(registry: MetricsRegistry, broker: Broker, queueFile: string | null = null) {
    this.#queueFile = queueFile
    this.#queues = new QueueHistory(queueFile === null ? undefined : loadQueueHistory(queueFile))
    this.#broker = broker
    this.#series = new BrokerStatsSampler(registry)
  }

  /** Starts periodic sampling and returns a function that stops it. */
  start(): () => void {
    this.#queues.sample(Date.now(), this.#queueTotals())
    const timer = setInterval(() => this.tick(Date.now()), SAMPLE_INTERVAL_MS)
    timer.unref()
    return () => {
      clearInterval(timer)
      if (this.#queueFile !== null && this.#queues.changedAtMs > 0)
        saveQueueHistoryNow(this.#queueFile, this.#queues.sums)
    }
  }

  tick(nowMs: number): void {
    const { throughput } = this.#broker
    this.#rings.put(nowMs, this.#series.next(nowMs))
    this.#topics.sample(nowMs, (observe) => {
      for (const [name, { producedRecords, producedBytes, fetchedRecords, fetchedBytes }] of throughput.topics()) {
        observe(name, [producedRecords, producedBytes, fetchedRecords, fetchedBytes], true)
      }
    })
    this.#queues.sample(nowMs, this.#queueTotals())
    this.#sampleGroups(nowMs)
    if (
      this.#queueFile !== null &&
      this.#queues.changedAtMs > this.#savedAtMs &&
      nowMs - this.#savedAtMs >= SAVE_INTERVAL_MS
    ) {
      // A hung disk must not collect further writes.
      this.#savedAtMs = Infinity
      void saveQueueHistory(this.#queueFile, this.#queues.sums).then(() => (this.#savedAtMs = nowMs))
    }
  }

  *#queueTotals(): Iterable<[string, QueueTotals, boolean]> {
    const { queues } = this.#broker
    for (const view of queues.localQueues()) {
      const durations = queues.durationsOf(view)
      if (durations === null) continue
      const { waits, runs } = durations
      const { completed = 0, failed = 0, uncountedFailures = 0 } = view.totals ?? {}
      yield [
        `${view.topicId}/${view.queue}`,
        [completed, failed, uncountedFailures, waits.sumMs, waits.count, runs.sumMs, runs.count],
        view.createdAt > this.#queues.sampledAtMs,
      ]
    }
  }

  /** Returns the samples since `sinceMs`. A resource that has no time series gets one with its first request. */
  since({ of, sinceMs }: StatsQuery, nowMs = Date.now()): TimeSeriesRange {
    if (of === null) return this.#rings.since(sinceMs, nowMs)
    if (of.kind === 'queue') return this.#queues.since(of.name, sinceMs, nowMs)
    if (of.kind === 'topic') {
      // This creates the counters of a topic that has had no traffic, so that its series report zero.
      this.#broker.throughput.topic(of.name)
      return this.#topics.since(of.name, sinceMs)
    }
    this.#lagRequestedAtMs = nowMs
    const group = this.#trackGroup(of.name, nowMs)
    this.#groups.delete(of.name)
    this.#groups.set(of.name, group)
    if (this.#groups.size > TRACKED_RESOURCES_MAX) this.#groups.delete(this.#groups.keys().next().value!)
    return group.ring.since(sinceMs)
  }

  #sampleGroups(nowMs: number): void {
    const { groups, throughput } = this.#broker
    const records = throughput.producedRecords + throughput.fetchedRecords
    const ageMs = nowMs - this.#lagMeasuredAtMs
    const isFresh = ageMs < LAG_BACKGROUND_INTERVAL_MS + 2 * SAMPLE_INTERVAL_MS
    for (const [name, { ring, usedAtMs }] of this.#groups) {
      if (nowMs - usedAtMs > GROUP_IDLE_TIMEOUT_MS) this.#groups.delete(name)
      else ring.put(nowMs, [(isFresh ? groups.lag.of(name)?.records : null) ?? Number.NaN])
    }
    const isRequested = nowMs - this.#lagRequestedAtMs < GROUP_IDLE_TIMEOUT_MS
    if (!isRequested && records === this.#recordsAtLag) return
    if (ageMs < (isRequested ? LAG_REQUESTED_INTERVAL_MS : LAG_BACKGROUND_INTERVAL_MS)) return
    this.#lagMeasuredAtMs = nowMs
    this.#recordsAtLag = records
    void groups.lag.refresh().then(() => {
      for (const { group } of groups.lag.lags) {
        if (this.#groups.has(group) || this.#groups.size < TRACKED_RESOURCES_MAX) this.#trackGroup(group, nowMs)
      }
    })
  }

  #trackGroup(name: string, nowMs: number): TrackedGroup {
    const { stepMs, steps } = RESOLUTIONS[0]
    const group = this.#groups.getOrInsertComputed(name, () => {
      return { ring: new TimeSeriesRing(GROUP_SERIES, stepMs, steps), usedAtMs: nowMs }
    })
    group.usedAtMs = nowMs
    return group
  }
}
