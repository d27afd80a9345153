// Registers the queue metrics, which are measured during a scrape. Clients can create queues, so the number of queues
// with their own series is limited.

import type { Broker } from '../../../core/broker/index.ts'
import type { MetricLabels } from '../../../core/foundation/ports/index.ts'
import type { MetricsRegistry } from '../registry.ts'

/** Maximum number of partitions to measure per scrape. Each needs an end offset from its leader. */
const MEASURED_PARTITIONS_MAX = 1_000
const STATES = ['ready', 'leased', 'waiting', 'dead'] as const

type MeasuredQueue = Awaited<ReturnType<Broker['queues']['measure']>>[number]
type Sample = readonly [MetricLabels, number]

export function registerQueueMetrics(registry: MetricsRegistry, broker: Broker, namesMax: number): void {
  const { queues } = broker
  let samples: readonly Sample[] = []
  let ages: readonly Sample[] = []
  let reported: readonly MeasuredQueue[] = []
  const samplesOf = (valueOf: (queue: MeasuredQueue) => number): Sample[] =>
    reported.map((one) => [{ topic: one.topic, queue: one.queue }, valueOf(one)])
  registry.beforeScrape(async () => {
    const measured = await queues.measure(MEASURED_PARTITIONS_MAX)
    const hasFailures = ({ places, totals, isUnattended }: MeasuredQueue): boolean =>
      isUnattended || (totals?.lost ?? 0) > 0 || places.some(({ held, isFull }) => isFull || held.dead > 0)
    // Queues that are full, unattended or have dead or lost records come first, because alerts need their series.
    reported = [...measured.filter(hasFailures), ...measured.filter((one) => !hasFailures(one))].slice(0, namesMax)
    const nowMs = broker.nowMs()
    ages = reported.map(({ topic, queue, oldestAt }): Sample => {
      return [{ topic, queue }, oldestAt === null ? 0 : Math.max(0, nowMs - oldestAt) / 1_000]
    })
    samples = reported.flatMap(({ topic, queue, places }) => {
      const counts = { backlog: 0, ready: 0, leased: 0, waiting: 0, dead: 0 }
      for (const { backlog, held } of places) {
        counts.backlog += backlog ?? 0
        for (const state of STATES) counts[state] += held[state]
      }
      return Object.entries(counts).map(([state, count]): Sample => [{ topic, queue, state }, count])
    })
  })
  registry.gauge('naru_queues', () => queues.count)
  registry.gauges('naru_queue_records', () => samples)
  registry.gauges('naru_queue_full', () => samplesOf(({ places }) => Number(places.some(({ isFull }) => isFull))))
  registry.gauges('naru_queue_paused', () => samplesOf(({ settings }) => Number(settings.paused)))
  registry.gauges('naru_queue_receivers', () => samplesOf(({ receivers }) => receivers.active.length))
  registry.gauges('naru_queue_unattended', () => samplesOf(({ isUnattended }) => Number(isUnattended)))
  registry.gauges('naru_queue_delayed', () =>
    samplesOf(({ delayedCount }) => delayedCount ?? Number.NaN).filter(([, count]) => count >= 0),
  )
  registry.totals('naru_queue_completed_total', () => samplesOf(({ totals }) => totals?.completed ?? 0))
  registry.totals('naru_queue_failed_total', () => samplesOf(({ totals }) => totals?.failed ?? 0))
  registry.totals('naru_queue_lost_total', () => samplesOf(({ totals }) => totals?.lost ?? 0))
  registry.gauges('naru_queue_push_down', () =>
    Array.from(queues.push.localStatuses(), ({ topic, queue, obstacle }): Sample => {
      return [{ topic, queue }, obstacle === null ? 0 : 1]
    })
      // Endpoints that are down come first, because an alert depends on their series.
      .sort(([, a], [, b]) => b - a)
      .slice(0, namesMax),
  )
  registry.gauges('naru_queue_results_blocked', () =>
    [...queues.localQueues()]
      .flatMap((view): Sample[] => {
        const topic = view.settings.results === null ? null : broker.image.topicById(view.topicId)
        if (topic === null) return []
        return [[{ topic: topic.name, queue: view.queue }, queues.resultsObstacleOf(view) === null ? 0 : 1]]
      })
      .sort(([, a], [, b]) => b - a)
      .slice(0, namesMax),
  )
  registry.totals('naru_job_results_total', () =>
    Object.entries(queues.results.counts).map(([kind, count]): Sample => [{ kind }, count]),
  )
  registry.gauges('naru_queue_oldest_seconds', () => ages)
  registry.gauge('naru_metrics_untracked', () => queues.count - samples.length / (STATES.length + 1), {
    kind: 'queues',
  })
}
