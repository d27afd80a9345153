// Computes the throughput and failure rates of a queue from its running totals. The broker keeps no time series for
// queues, so the history starts when the queue's screen opens.

import { useEffect, useState } from 'preact/hooks'
import type { Queue } from '../../../../../openapi/client/types.gen.ts'
import { observePollResponses } from '../api/polling.ts'
import type { ChartSeries } from '../charts/series.ts'

export interface QueueSample {
  readonly atS: number
  readonly completed: number
  readonly failed: number
}

const HISTORY_S = 600
const RANGE_S_MIN = 60
/**
 * Minimum interval between samples. A shorter interval would produce a spike in the chart, for example if a button
 * triggers an immediate reload.
 */
const SAMPLE_INTERVAL_S_MIN = 1

/** Collects a sample from each poll of the queue at `path`, and keeps those of the last ten minutes. */
export function useQueueHistory(path: string): readonly QueueSample[] {
  const [samples, setSamples] = useState<readonly QueueSample[]>([])
  useEffect(
    () =>
      observePollResponses(path, (text) => {
        const { completed, failed } = JSON.parse(text) as Queue
        const atS = Date.now() / 1_000
        setSamples((before) =>
          atS - (before.at(-1)?.atS ?? 0) < SAMPLE_INTERVAL_S_MIN
            ? before
            : [...before.filter((sample) => atS - sample.atS <= HISTORY_S), { atS, completed, failed }],
        )
      }),
    [path],
  )
  return samples
}

/**
 * Converts a running total to a series of rates per second. If the total decreases because the queue was recreated, the
 * series has a gap.
 */
export function buildRateSeries(samples: readonly QueueSample[], total: 'completed' | 'failed'): ChartSeries {
  const later = samples.slice(1)
  const rates = later.map((sample, i) => {
    const increase = sample[total] - samples[i][total]
    return increase < 0 ? null : increase / (sample.atS - samples[i].atS)
  })
  const to = samples.at(-1)?.atS ?? Date.now() / 1_000
  const from = Math.min(later[0]?.atS ?? to, to - RANGE_S_MIN)
  return { range: [from, to], times: later.map(({ atS }) => atS), values: [rates] }
}
