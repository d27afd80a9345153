// Fetches the time series that brokers keep in memory and merges them into chart lines. Sample times are aligned across
// brokers, so rates and counts are summed, and latencies use the maximum.

import type { Stats } from '../../../../../openapi/client/types.gen.ts'
import { usePolledResource } from '../api/polling.ts'
import { withQueryParams } from '../api/urls.ts'

type Values = readonly (number | null)[]

/** Chart lines that share one time axis, in Unix seconds as the chart library requires. */
export interface ChartSeries {
  /** The visible time range, which may include periods without samples. */
  readonly range: readonly [from: number, to: number]
  readonly times: readonly number[]
  readonly values: readonly Values[]
}

/** The selectable time ranges, in the format of the `since` query parameter. */
export type StatsTimeRange = '10m' | '4h' | '7d'
const RANGE_SECONDS: Readonly<Record<StatsTimeRange, number>> = { '10m': 600, '4h': 14_400, '7d': 604_800 }
/** Poll interval for each time range. Longer ranges have coarser samples and change less often. */
const POLL_INTERVAL_MS: Readonly<Record<StatsTimeRange, number>> = { '10m': 5_000, '4h': 30_000, '7d': 60_000 }

/** A broker whose newest sample is more steps than this behind another broker's has stopped reporting the series. */
const LATE_STEPS_MAX = 2

interface StatsScope {
  readonly broker?: number
  readonly topic?: string
  readonly group?: string
}

export function useStats(of: StatsScope, span: StatsTimeRange = '10m'): Stats | null {
  return usePolledResource<Stats>(withQueryParams('v1/stats', { ...of, since: span }), POLL_INTERVAL_MS[span]).answer
}

interface SeriesOptions {
  readonly names: readonly string[]
  readonly span?: StatsTimeRange
  readonly take?: 'sum' | 'max'
}

export function buildChartSeries(
  { brokers, stepMs }: Stats,
  { names, span = '10m', take = 'sum' }: SeriesOptions,
): ChartSeries {
  const froms = brokers.map(({ from }) => Date.parse(from))
  const first = Math.min(...froms)
  const last = Math.max(...brokers.map(({ series }, i) => froms[i] + (series[names[0]]?.length ?? 0) * stepMs))
  const length = brokers.length === 0 ? 0 : Math.round((last - first) / stepMs)
  const values = names.map((name) => {
    const line = new Array<number | null>(length).fill(null)
    const ends: number[] = []
    for (const [i, { series }] of brokers.entries()) {
      const shift = Math.round((froms[i] - first) / stepMs)
      const newest = series[name]?.findLastIndex((value) => value !== null) ?? -1
      if (newest >= 0) ends.push(shift + newest + 1)
      for (const [at, value] of (series[name] ?? []).entries()) {
        if (value === null) continue
        const before = line[at + shift]
        line[at + shift] = before === null ? value : take === 'sum' ? before + value : Math.max(before, value)
      }
    }
    return take === 'sum' ? line.fill(null, findCompleteEnd(ends)) : line
  })
  const times = Array.from({ length }, (_, i) => (first + i * stepMs) / 1_000)
  const to = times.at(-1) ?? Date.now() / 1_000
  return { range: [to - RANGE_SECONDS[span], to], times, values }
}

/**
 * Returns the index below which every reporting broker has taken its samples, given the end of each broker's samples.
 * Brokers sample at different moments of a step, so a later sum would show only a part of the traffic.
 */
function findCompleteEnd(ends: readonly number[]): number {
  const newest = Math.max(...ends)
  return Math.min(...ends.filter((end) => newest - end <= LATE_STEPS_MAX))
}
