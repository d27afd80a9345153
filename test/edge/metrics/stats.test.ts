// Tests the in-memory time series: missed intervals, downsampling of older samples, and quantiles from histogram
// buckets.

import { expect, test } from 'bun:test'
import type { Broker } from '../../../src/core/broker/index.ts'
import { JobDurations } from '../../../src/core/services/queues/job-durations.ts'
import { MetricsRegistry } from '../../../src/edge/metrics/registry.ts'
import {
  BROKER_SERIES_NAMES,
  BrokerStatsSampler,
  estimateHistogramQuantile,
} from '../../../src/edge/metrics/stats/broker-stats-sampler.ts'
import { CounterHistory } from '../../../src/edge/metrics/stats/counter-history.ts'
import { StatsHistory } from '../../../src/edge/metrics/stats/stats.ts'
import { TimeSeriesRing, MultiResolutionTimeSeries } from '../../../src/edge/metrics/stats/time-series-ring.ts'

test('a ring buffer retains the latest samples and reports NaN for missed intervals', () => {
  const ring = new TimeSeriesRing(['a', 'b'], 10, 3)
  expect(ring.since(0).series).toEqual({ a: [], b: [] })
  for (const [atMs, a] of [
    [101, 1],
    [105, 9],
    [112, 2],
    [134, 4],
  ])
    ring.put(atMs, [a, -a])
  expect(ring.since(0)).toEqual({ fromMs: 110, stepMs: 10, series: { a: [2, Number.NaN, 4], b: [-2, Number.NaN, -4] } })
  expect(ring.since(121)).toEqual({ fromMs: 130, stepMs: 10, series: { a: [4], b: [-4] } })
  ring.put(99, [7, 7])
  ring.put(1_000, [5, 5])
  expect(ring.since(0)).toEqual({ fromMs: 1_000, stepMs: 10, series: { a: [5], b: [5] } })
})

test('older samples are downsampled to the mean of the known values in each larger interval', () => {
  const rings = new MultiResolutionTimeSeries(
    ['a'],
    [
      { stepMs: 10, steps: 4 },
      { stepMs: 40, steps: 10 },
    ],
  )
  for (let step = 0; step < 12; step++) rings.put(step * 10, [step === 5 ? Number.NaN : step])
  expect(rings.since(90, 110)).toEqual({ fromMs: 90, stepMs: 10, series: { a: [9, 10, 11] } })
  expect(rings.since(0, 110)).toEqual({ fromMs: 0, stepMs: 40, series: { a: [1.5, (4 + 6 + 7) / 3] } })
})

test('quantile interpolates within a bucket and uses only observations since the previous snapshot', () => {
  const buckets = (...counts: number[]): Map<string, number> =>
    new Map(['0.1', '0.5', '1', '+Inf'].map((le, i) => [le, counts[i]]))
  expect(estimateHistogramQuantile(0.5, buckets(100, 100, 100, 100), buckets(100, 110, 110, 110))).toBeCloseTo(0.3)
  expect(estimateHistogramQuantile(0.99, new Map(), buckets(0, 0, 0, 5))).toBe(1)
  expect(estimateHistogramQuantile(0.99, buckets(1, 1, 1, 1), buckets(1, 1, 1, 1))).toBeNaN()
})

test('requestsPerS counts only HTTP requests, and allRequestsPerS every transport', () => {
  const registry = new MetricsRegistry()
  const sampler = new BrokerStatsSampler(registry)
  sampler.next(0)
  registry.counter('naru_requests_total', { transport: 'kafka', route: 'produce', status: '2xx' }).add(5)
  const values = sampler.next(1_000)
  expect(['requestsPerS', 'allRequestsPerS'].map((name) => values[BROKER_SERIES_NAMES.indexOf(name)])).toEqual([0, 5])
})

function createHistory(activeMax = 10) {
  const history = new CounterHistory({ names: ['rate'], stepMs: 1_000, steps: 4, activeMax })
  let nowMs = 100_000
  return {
    sample: (totals: Record<string, number>, isNew = false) => {
      history.sample((nowMs += 1_000), (observe) => {
        for (const [key, total] of Object.entries(totals)) observe(key, [total], isNew)
      })
    },
    rates: (key: string) => history.since(key, 0).series['rate'],
  }
}

test('the first request for a resource returns its past rates, with zeros for the time in which it was quiet', () => {
  const { sample, rates } = createHistory()
  for (const burst of [50, 50, 50, 57, 57]) sample({ burst, quiet: 9 })
  expect([rates('burst'), rates('quiet'), rates('unknown')]).toEqual([[0, 0, 7, 0], [0, 0, 0, 0], []])
})

test('a total that is taken over or reset causes no spike, and the first increase of a new total counts', () => {
  const { sample, rates } = createHistory()
  sample({})
  sample({ created: 3 }, true)
  sample({ created: 4, moved: 1_000 })
  sample({ created: 1, moved: 1_002 })
  expect([rates('created'), rates('moved')]).toEqual([[3, 1, Number.NaN], [2]])
  sample({ created: 1 })
  expect(rates('moved')).toEqual([])
})

test('beyond the limit of active resources, a request evicts a series and no zero is reported for unrecorded activity', () => {
  const { sample, rates } = createHistory(1)
  for (const total of [0, 1, 2]) sample({ first: total, second: total })
  expect(rates('second')).toEqual([])
  sample({ first: 3, second: 5 })
  expect([rates('second'), rates('first')]).toEqual([[3], []])
})

test("the first request for a queue's series returns the completed jobs and failed attempts per second", () => {
  const queue = { topicId: 7, queue: 'send', createdAt: 0, totals: { completed: 500, failed: 40 } }
  const broker = {
    throughput: { topics: () => [], producedRecords: 0, fetchedRecords: 0 },
    queues: {
      localQueues: () => [queue],
      durationsOf: () => ({ waits: new JobDurations(), runs: new JobDurations() }),
    },
  }
  const history = new StatsHistory(new MetricsRegistry(), broker as unknown as Broker)
  history.tick(10_000_000)
  queue.totals = { completed: 530, failed: 45, uncountedFailures: 20 }
  history.tick(10_010_000)
  history.tick(10_020_000)
  expect(history.since({ of: { kind: 'queue', name: '7/send' }, sinceMs: 9_000_000 }, 10_020_000)).toMatchObject({
    fromMs: 10_010_000,
    stepMs: 10_000,
    series: { completedPerS: [3, 0], failedPerS: [0.5, 0], uncountedFailuresPerS: [2, 0] },
  })
})
