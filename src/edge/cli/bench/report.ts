// The result of a `naru bench` run and its text format, which can include a comparison with an earlier run.

import { formatBytes, CommandError, formatTable } from '../output.ts'
import type { LatencyHistogram } from './latency-histogram.ts'

/** Latencies in milliseconds by statistic, such as `p99`. The values are null if there were no samples. */
type LatencySummary = Readonly<Record<string, number | null>>

export interface BenchReport {
  readonly kind: string
  readonly clients: number
  readonly size: number
  readonly batch: number
  readonly seconds: number
  readonly requests: number
  readonly records: number
  readonly recordsPerS: number
  readonly bytesPerS: number
  readonly latencyMs: LatencySummary
  /** Number of acknowledged records that never arrived. Set only by the `e2e` and `queue` benchmarks. */
  readonly lost?: number
  readonly doubled?: number
  /** Number of failed requests, grouped by problem code or connection error. */
  readonly failures: Readonly<Record<string, number>>
  readonly clientCpu: number
}

/** CPU utilization above which the benchmark client itself limits the results. */
const CLIENT_CPU_MAX = 0.9
const QUANTILES = { p50: 0.5, p95: 0.95, p99: 0.99, p999: 0.999 }

export function summarizeLatencies(latencies: LatencyHistogram): LatencySummary {
  const shares = Object.entries(QUANTILES).map(([name, share]) => [name, latencies.quantile(share)] as const)
  const times = [['min', latencies.minMs] as const, ...shares, ['max', latencies.maxMs] as const]
  return Object.fromEntries(times.map(([name, ms]) => [name, latencies.count === 0 ? null : roundToHundredths(ms)]))
}

/** Reads a report saved with `--json`. Throws if the file is not a report of the same benchmark kind. */
export async function readBenchReport(path: string, kind: string): Promise<BenchReport> {
  const read = (await Bun.file(path)
    .json()
    .catch(() => null)) as Partial<BenchReport> | null
  if (read?.kind === kind && read.recordsPerS !== undefined && read.latencyMs !== undefined) return read as BenchReport
  throw new CommandError(`${path} does not contain the output of naru bench ${kind} --json`)
}

export function formatBenchReport(report: BenchReport, before: BenchReport | null): string {
  const { records, seconds, recordsPerS, bytesPerS, requests, latencyMs, lost, doubled, clientCpu } = report
  const counted = lost === undefined ? ['REQUESTS', requests] : ['RECORDS', records]
  const lines = [
    `${records} records in ${seconds.toFixed(1)} s: ${recordsPerS} records/s, ${formatBytes(bytesPerS)}/s`,
    ...formatTable(
      [String(counted[0]), 'MIN ms', 'P50', 'P95', 'P99', 'P99.9', 'MAX'],
      [[counted[1], ...Object.values(latencyMs)]],
    ),
    ...(lost === undefined ? [] : [`${lost} lost, ${doubled} duplicated`]),
    ...(before === null ? [] : ['', ...formatComparison(report, before)]),
    ...(clientCpu > CLIENT_CPU_MAX
      ? ['The benchmark client was CPU-bound. Run several clients in parallel to load the broker fully.']
      : []),
  ]
  return `${lines.join('\n')}\n`
}

function formatComparison(now: BenchReport, before: BenchReport): string[] {
  const row = (name: string, of: (report: BenchReport) => number | null) => {
    const [was, is] = [of(before), of(now)]
    return [name, was, is, was === null || was === 0 || is === null ? null : `${(is / was).toFixed(2)} ×`]
  }
  const times = Object.keys(QUANTILES).map((name) => row(`${name} ms`, ({ latencyMs }) => latencyMs[name] ?? null))
  return formatTable(['', 'BEFORE', 'NOW', 'RATIO'], [row('records/s', ({ recordsPerS }) => recordsPerS), ...times])
}

export function roundToHundredths(value: number): number {
  return Math.round(value * 100) / 100
}
