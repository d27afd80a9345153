// Tests the in-memory time series: missed intervals, downsampling of older samples, and quantiles from histogram
// buckets.

import { expect, test } from 'bun:test'
import { estimateHistogramQuantile } from '../../../src/edge/metrics/stats/broker-stats-sampler.ts'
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
