// Prints the benchmark results table, with one row per variant.

import type { BenchResultRow } from './bench-world.ts'

const HEADINGS = [
  'benchmark',
  'records/s',
  'MB/s',
  'p50 ms',
  'p99 ms',
  'core',
  'cpu µs',
  'ratio',
  'relative to',
  'rate ×',
  'cpu ×',
]
const WIDTHS = [54, 11, 8, 9, 9, 6, 8, 7, 13, 8, 8]
const LEFT_ALIGNED_COLUMNS = new Set([0, 8])

let isHeadPrinted = false

/**
 * Prints the rows. With `--beside`, each row also shows the rate and the CPU
 * time per request relative to the other executable.
 */
export function printRows(rows: readonly BenchResultRow[]): void {
  if (!isHeadPrinted) console.log(lineOf(HEADINGS))
  isHeadPrinted = true
  for (const row of rows) {
    console.log(lineOf(cellsOf(row)))
    if (row.note !== undefined) console.log(`    ${row.note}`)
  }
}

function cellsOf(row: BenchResultRow): string[] {
  const { requestsPerSecond, p50, p99, busy, cpuMicros } = row.measured
  const { beside } = row.measured
  return [
    row.path,
    formatCount(requestsPerSecond * row.recordsPerRequest),
    ((requestsPerSecond * row.payloadBytes) / 1e6).toFixed(1),
    formatIfFinite(p50, 3),
    formatIfFinite(p99, 3),
    `${(busy * 100).toFixed(busy < 0.1 ? 1 : 0)}%`,
    formatIfFinite(cpuMicros, cpuMicros < 100 ? 1 : 0),
    row.ratio === undefined ? '' : row.ratio.toFixed(2),
    row.against ?? '',
    beside === undefined ? '' : (requestsPerSecond / beside.requestsPerSecond).toFixed(2),
    beside === undefined ? '' : (cpuMicros / beside.cpuMicros).toFixed(2),
  ]
}

/** Formats a number, or returns an empty string if the benchmark did not measure it. */
function formatIfFinite(value: number, digits: number): string {
  return Number.isFinite(value) ? value.toFixed(digits) : ''
}

function formatCount(value: number): string {
  return value >= 1e6
    ? `${(value / 1e6).toFixed(2)} M`
    : value >= 1e4
      ? `${(value / 1e3).toFixed(1)} k`
      : value.toFixed(0)
}

function lineOf(cells: readonly string[]): string {
  const padded = cells.map((cell, i) =>
    LEFT_ALIGNED_COLUMNS.has(i) ? cell.padEnd(WIDTHS[i]) : cell.padStart(WIDTHS[i]),
  )
  return padded.join(' ').trimEnd()
}
