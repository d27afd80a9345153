// The performance targets of this version, relative to version 0.2.0, and their table for `scripts/bench --targets`.

import { median, type Results, type Row } from './results.ts'
import { formatTable, NUMBER_FORMAT } from './tables.ts'

interface Target {
  readonly label: string
  /** Default: the unit of the first row with the label. */
  readonly unit?: string
  /** The row from which the value of the earlier version is taken, if that is another row. */
  readonly baseline?: string
  /** A minimum if higher values are better, and otherwise a maximum. */
  readonly ratio: number
}

const TARGETS: readonly Target[] = [
  { label: 'Consume 100 B records', ratio: 1.6 },
  { label: 'Consume 1 KB records', ratio: 1.2 },
  { label: 'Consume 1 KB records as bytes', baseline: 'Consume 1 KB records', ratio: 1.4 },
  { label: 'Three replicas, 1 KB batches, synced', unit: 'server CPU µs per record', ratio: 0.8 },
  {
    label: 'Single records over WebSocket, synced, 32 connections',
    baseline: 'Single records, synced, 32 connections',
    ratio: 1.5,
  },
  { label: 'Start until the first acknowledged write', ratio: 0.75 },
  { label: 'Idle memory', ratio: 0.9 },
  { label: 'Restart with 10,000 partitions', ratio: 0.5 },
]
const EXECUTABLE_MB_MAX = 137

/**
 * Returns a Markdown table with the targets that were measured, followed by the other rows that have values for both
 * executables. A ratio is the median of the ratios of the rounds, with their range. `megabytes` has the sizes of the two
 * executables.
 */
export function formatTargets(
  { rows, beside }: Results,
  megabytes: readonly number[],
): { table: string; isMet: boolean } {
  const find = (label: string, unit?: string): Row | undefined =>
    rows.find((row) => row.label === label && row.unit === (unit ?? row.unit))
  const compare = (row: Row, baseline: Row, target?: number): string[] => {
    const [own, other] = [Object.values(row.samples)[0], baseline.samples[beside!]]
    const ratios = own.slice(0, other.length).map((value, round) => value / other[round])
    const ratio = median(ratios)
    const isHigherBetter = row.better === 'higher'
    return [
      `${row.label}${baseline === row ? '' : `, against "${baseline.label}"`} (${row.unit})`,
      ...[own, other].map((values) => NUMBER_FORMAT.format(median(values))),
      `${ratio.toFixed(2)} (${Math.min(...ratios).toFixed(2)}–${Math.max(...ratios).toFixed(2)})`,
      ...(target === undefined
        ? ['None', '']
        : [`${isHigherBetter ? '≥' : '≤'} ${target}`, verdict(isHigherBetter ? ratio >= target : ratio <= target)]),
    ]
  }
  const measured = new Map(
    TARGETS.flatMap((target) => {
      const row = find(target.label, target.unit)
      return row === undefined
        ? []
        : [[row, compare(row, find(target.baseline ?? row.label, row.unit)!, target.ratio)] as const]
    }),
  )
  const [size, besideSize] = megabytes
  const lines = [
    ...measured.values(),
    [
      'Executable (MB)',
      size.toFixed(1),
      besideSize.toFixed(1),
      (size / besideSize).toFixed(2),
      `≤ ${EXECUTABLE_MB_MAX} MB`,
      verdict(size <= EXECUTABLE_MB_MAX),
    ],
    ...rows.filter((row) => !measured.has(row) && beside! in row.samples).map((row) => compare(row, row)),
  ]
  const table = formatTable(['Measurement', 'Naru', beside!, 'Ratio', 'Target', 'Result'], lines)
  return { table, isMet: lines.every((cells) => cells.at(-1) !== verdict(false)) }
}

function verdict(isMet: boolean): string {
  return isMet ? 'Met' : '**Missed**'
}
