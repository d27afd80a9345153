// The charts of a queue: its rates, and how long its jobs wait and run, for an hour or a day.

import { useState } from 'preact/hooks'
import type { Queue, Stats } from '../../../../../openapi/client/types.gen.ts'
import { usePolledResource } from '../api/polling.ts'
import { TimeSeriesChart } from '../charts/chart.tsx'
import { buildChartSeries, type ChartSeries } from '../charts/series.ts'
import { liveNow } from '../parts/clock.ts'
import { queuePath } from './queue-paths.ts'

const RANGE_LABELS = { '1h': '1 hour', '24h': '1 day' }
/** A chart covers at least this time, and grows with the queue's history. */
const RANGE_S_MIN = 300
/** The first jobs of a new queue appear within this time. */
const FIRST_SAMPLE_MS = 20_000

export function QueueCharts({ queue }: { queue: Queue }) {
  const [since, setSince] = useState('1h')
  const { answer, problem } = usePolledResource<Stats>(`${queuePath(queue)}/history?since=${since}`)
  const placeholder =
    answer !== null
      ? 'No jobs in this period'
      : problem === null
        ? 'Loading…'
        : `The chart failed to load. ${problem.message}`
  const linesOf = (names: readonly string[], take: 'sum' | 'max'): ChartSeries => {
    const stats = answer ?? { stepMs: 1, brokers: [] }
    const { times, values, range } = buildChartSeries(stats, { names, take })
    // The earlier samples belong to no queue, or to a deleted one with this name.
    const first = times.findLastIndex((time) => 1_000 * time + stats.stepMs <= Date.parse(queue.createdAt)) + 1
    return {
      times: times.slice(first),
      values: values.map((line) => line.slice(first)),
      range: [Math.min(times[first] ?? Infinity, range[1] - RANGE_S_MIN), range[1]],
    }
  }
  const rates = linesOf(['completedPerS', 'failedPerS', 'uncountedFailuresPerS'], 'sum')
  const [completed, failed, uncounted] = rates.values
  const allFailed = failed.map((rate, i) => (rate === null ? null : rate + (uncounted[i] ?? 0)))
  const isStarting = answer !== null && liveNow() - Date.parse(queue.createdAt) < FIRST_SAMPLE_MS
  const shared = { placeholder: isStarting ? 'No samples yet' : placeholder }
  return (
    <div class="queue-charts">
      <TimeSeriesChart
        {...shared}
        title="Jobs/s"
        names={['completed', 'failed']}
        unit="jobs"
        lines={{ ...rates, values: [completed, allFailed] }}
      />
      <TimeSeriesChart
        {...shared}
        title="Mean time"
        names={['wait', 'run']}
        unit="ms"
        lines={linesOf(['waitMs', 'runMs'], 'max')}
      />
      <div class="tools">
        {answer?.silent !== undefined && (
          <span class="hint">Without the history of broker {answer.silent.join(', ')}</span>
        )}
        <div class="segments" role="group" aria-label="Time range">
          {Object.entries(RANGE_LABELS).map(([range, label]) => (
            <button key={range} type="button" aria-pressed={range === since} onClick={() => setSince(range)}>
              {label}
            </button>
          ))}
        </div>
      </div>
    </div>
  )
}
