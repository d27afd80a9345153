// A time-series line chart with the latest values in its caption. For accessibility, the same data can be shown as a
// table.

import { useEffect, useRef } from 'preact/hooks'
import uPlot from 'uplot'
import { formatBytes, formatTimeOfDay, formatCompactNumber, formatDuration, formatRate } from '../parts/format.ts'
import { themeVersion, selectedTimeZone } from '../preferences.ts'
import type { ChartSeries } from './series.ts'

export interface TimeSeriesChartProps {
  readonly title: string
  /** The label of each line. A chart with a single line can use an empty label. */
  readonly names: readonly string[]
  readonly lines: ChartSeries
  readonly unit: Unit
  readonly asTable?: boolean
  /** Says why there are no values. */
  readonly placeholder?: string
}

type Unit = keyof typeof UNITS

const POWERS_OF_2 = Array.from({ length: 50 }, (_, i) => 2 ** i)

/**
 * Axis settings by unit. The axis always extends at least to `topMin`, so that noise near zero does not look like a
 * spike. `steps` lists the allowed grid intervals.
 */
const UNITS = {
  count: { format: formatCompactNumber, topMin: 10 },
  jobs: { format: formatCompactNumber, topMin: 1 },
  bytes: { format: formatBytes, topMin: 1024, steps: POWERS_OF_2 },
  ms: { format: formatLatency, topMin: 10 },
  cores: { format: (value: number) => value.toFixed(2), topMin: 1 },
} satisfies Readonly<Record<string, { format(value: number): string; topMin: number; steps?: number[] }>>

const HEIGHT_PX = 118

export function TimeSeriesChart(props: TimeSeriesChartProps) {
  const { title, names, lines, asTable = false, unit, placeholder = 'No samples yet' } = props
  const { format } = UNITS[unit]
  const latest = lines.values.map((values) => values.findLast((value) => value !== null) ?? null)
  return (
    <figure class="chart">
      <figcaption>
        <strong>{title}</strong>
        {latest.map((value, i) => (
          <span key={i} class={`line-${i}`}>
            {names[i]} <strong>{value === null ? '–' : format(value)}</strong>
          </span>
        ))}
      </figcaption>
      {latest.every((value) => value === null) ? (
        <p class="plot waiting">{placeholder}</p>
      ) : asTable ? (
        <ValueTable {...props} />
      ) : (
        <Plot {...props} />
      )}
    </figure>
  )
}

function Plot({ lines, unit }: TimeSeriesChartProps) {
  const container = useRef<HTMLDivElement>(null)
  const plot = useRef<uPlot | null>(null)
  const displayed = useRef(lines)
  displayed.current = lines
  // Recreate the plot if the theme or time zone changes, because its colours and axis labels depend on them.
  const appearance = `${themeVersion.value} ${selectedTimeZone.value}`
  useEffect(() => {
    const element = container.current!
    const scales: uPlot.Scales = {
      x: { range: () => [...displayed.current.range] },
      y: { range: (_, _min, max) => [0, Math.max(max * 1.1, UNITS[unit].topMin)] },
    }
    const options = { ...optionsOf(element, lines.values.length, unit), scales }
    const drawn = new uPlot(options, dataOf(lines), element)
    plot.current = drawn
    const watch = new ResizeObserver(() => drawn.setSize({ width: element.clientWidth, height: HEIGHT_PX }))
    watch.observe(element)
    return () => {
      watch.disconnect()
      drawn.destroy()
      plot.current = null
    }
  }, [appearance, lines.values.length])
  useEffect(() => plot.current?.setData(dataOf(lines)), [lines])
  return <div class="plot" ref={container} aria-hidden="true" />
}

function dataOf({ times, values }: ChartSeries): uPlot.AlignedData {
  return [times, ...values] as uPlot.AlignedData
}

function optionsOf(element: HTMLElement, count: number, unit: Unit): uPlot.Options {
  const { format, steps }: { format: (value: number) => string; steps?: number[] } = UNITS[unit]
  const style = getComputedStyle(element)
  const colour = (name: string): string => resolveColour(element, name)
  const axis = { stroke: colour('--muted'), font: `11px ${style.fontFamily}`, ticks: { show: false } }
  const grid = { stroke: colour('--line'), width: 1 }
  return {
    width: element.clientWidth,
    height: HEIGHT_PX,
    legend: { show: false },
    cursor: { show: false },
    padding: [6, 26, 0, 0],
    ...(selectedTimeZone.value === 'UTC' && {
      tzDate: (seconds) => uPlot.tzDate(new Date(seconds * 1_000), 'Etc/UTC'),
    }),
    axes: [
      { ...axis, grid: { show: false }, size: 22, space: 70, values: (_, times) => formatAxisTimes(times) },
      { ...axis, grid, size: 56, space: 30, values: (_, values) => values.map(format), ...(steps && { incrs: steps }) },
    ],
    series: [
      {},
      ...Array.from({ length: count }, (_, i) => ({
        stroke: colour(`--line-${i}`),
        width: 1.5,
        points: { show: false, size: 4, fill: colour(`--line-${i}`), filter: findLonePoints },
        ...(i === 0 && { fill: colour('--under-line') }),
      })),
    ],
  }
}

/** Returns the indexes of the values between two gaps, which no line would show. */
function findLonePoints({ data }: uPlot, series: number): number[] {
  const has = (at: number): boolean => typeof data[series][at] === 'number'
  return [...data[series].keys()].filter((at) => has(at) && !has(at - 1) && !has(at + 1))
}

/** Returns the colour of a theme variable. The variable's own value is a `light-dark()`, which a canvas cannot use. */
function resolveColour(element: HTMLElement, variable: string): string {
  const probe = document.createElement('span')
  probe.style.color = `var(${variable})`
  element.append(probe)
  const { color } = getComputedStyle(probe)
  probe.remove()
  return color
}

/** Keeps tenths of a second, so that the grid line at 2,500 ms is not labelled `2 s`. */
function formatLatency(ms: number): string {
  return ms < 1_000 || ms >= 1_000_000 ? formatDuration(ms) : `${formatRate(ms / 1_000)} s`
}

/** Formats the ticks of the time axis. Seconds appear only if some tick is not at a full minute. */
function formatAxisTimes(times: readonly number[]): string[] {
  const length = times.every((seconds) => seconds % 60 === 0) ? 5 : 8
  return times.map((seconds) => formatTimeOfDay(seconds * 1_000).slice(0, length))
}

const ROWS_MAX = 60

function ValueTable({ title, names, lines, unit }: TimeSeriesChartProps) {
  const { format } = UNITS[unit]
  const step = Math.ceil(lines.times.length / ROWS_MAX)
  const displayed = lines.times.map((time, at) => ({ time, at })).filter(({ at }) => at % step === 0)
  return (
    <div class="scroller values" role="region" aria-label={`${title} as a table`} tabIndex={0}>
      <table>
        <thead>
          <tr>
            <th scope="col">Time</th>
            {lines.values.map((_, i) => (
              <th key={i} scope="col" class="number">
                {names[i] || title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {displayed.reverse().map(({ time, at }) => (
            <tr key={time}>
              <td>{formatTimeOfDay(time * 1_000).slice(0, 8)}</td>
              {lines.values.map((values, i) => (
                <td key={i} class="number">
                  {values[at] === null ? '–' : format(values[at])}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  )
}
