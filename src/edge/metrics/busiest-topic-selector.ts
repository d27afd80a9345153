// Registers the per-topic metrics. Produced records are counted by the partition leader, and fetched records by the
// broker that served the request, so totals are sums across brokers.
//
// Clients can create any number of topics, so only the busiest get their own series. A tracked topic is replaced only
// by one that is twice as busy, because series that appear and disappear are hard to compare over time.

import type { Broker } from '../../core/broker/index.ts'
import type { MetricLabels } from '../../core/foundation/ports/index.ts'
import type { MetricsRegistry } from './registry.ts'

type Sample = readonly [MetricLabels, number]

const TRACKED_TOPIC_WEIGHT = 2

export function registerTopicMetrics(registry: MetricsRegistry, broker: Broker, namesMax: number): void {
  const { throughput } = broker
  let tracked: ReadonlySet<string> = new Set()
  registry.beforeScrape(async () => {
    const busiest = new BusiestTopicSelector(tracked, namesMax)
    await broker.inSlices(throughput.topics(), ([topic, { recentBytes }]) => busiest.add(topic, recentBytes))
    tracked = busiest.topics()
  })
  const each = (read: (topic: string) => number) => (): Sample[] =>
    Array.from(tracked, (topic) => [{ topic }, read(topic)])
  registry.totals(
    'naru_topic_produce_records_total',
    each((topic) => throughput.topic(topic).producedRecords),
  )
  registry.totals(
    'naru_topic_produce_bytes_total',
    each((topic) => throughput.topic(topic).producedBytes),
  )
  registry.totals(
    'naru_topic_fetch_records_total',
    each((topic) => throughput.topic(topic).fetchedRecords),
  )
  registry.totals(
    'naru_topic_fetch_bytes_total',
    each((topic) => throughput.topic(topic).fetchedBytes),
  )
  registry.gauges(
    'naru_topic_log_bytes',
    each((topic) => {
      const image = broker.image.topicNamed(topic)
      return image === null ? 0 : broker.statsOf(image).bytes
    }),
  )
  registry.gauge('naru_metrics_untracked', () => Math.max(0, broker.image.topicCount - tracked.size), {
    kind: 'topics',
  })
}

/**
 * Selects the busiest topics. It retains at most twice `namesMax` candidates, so that memory use does not grow with the
 * number of topics.
 */
export class BusiestTopicSelector {
  readonly #tracked: ReadonlySet<string>
  readonly #namesMax: number
  #ranked: { readonly topic: string; readonly rank: number }[] = []

  constructor(tracked: ReadonlySet<string>, namesMax: number) {
    this.#tracked = tracked
    this.#namesMax = namesMax
  }

  /** Adds a candidate topic, ranked by its recent throughput in bytes. */
  add(topic: string, recentBytes: number): void {
    const isTracked = this.#tracked.has(topic)
    if (recentBytes === 0 && !isTracked) return
    this.#ranked.push({ topic, rank: isTracked ? recentBytes * TRACKED_TOPIC_WEIGHT : recentBytes })
    if (this.#ranked.length > 2 * this.#namesMax) this.#keepTopRanked()
  }

  topics(): ReadonlySet<string> {
    this.#keepTopRanked()
    return new Set(this.#ranked.map(({ topic }) => topic))
  }

  #keepTopRanked(): void {
    this.#ranked = this.#ranked.sort((a, b) => b.rank - a.rank).slice(0, this.#namesMax)
  }
}
