// The performance targets relative to the previous version, and their table for `scripts/bench --targets`.

import { median, type Results, type Row } from './results.ts'
import { formatTable, NUMBER_FORMAT } from './tables.ts'

/**
 * The bounds on the ratio to 0.9.0, by the label and the unit of the row. The row says whether higher is better. Every
 * other row must not be worse.
 */
export const TARGETS: Readonly<Record<string, Readonly<Record<string, number>>>> = {
  'One awaited send at a time, one broker': { 'sends/s': 2 },
  '300 sends a second at random times, one broker': { 'server CPU µs per record': 1.15 },
}

/** A row without a target is worse if every round is worse by more than this share. */
const NOISE = 0.05
const MET = 'Met'

/**
 * Returns a Markdown table of the rows that have a column for both executables. A ratio is the median of the ratios of
 * the rounds, with their range.
 */
export function formatTargets({ rows, beside }: Results): { table: string; isMet: boolean } {
  const lines = rows.filter(({ samples }) => beside! in samples).map((row) => judgeRow(row, row.samples[beside!]))
  const table = formatTable(['Measurement', 'Naru', beside!, 'Ratio', 'Target', 'Result'], lines)
  return { table, isMet: lines.every((cells) => cells.at(-1) === MET) }
}

function judgeRow({ section, label, unit, better, samples }: Row, other: readonly number[]): string[] {
  const title = `${section}: ${label} (${unit})`
  const [own] = Object.values(samples)
  const ratios = own.slice(0, other.length).map((value, round) => value / other[round])
  if (ratios.length === 0) return [title, '', '', '', '', '**Failed**']
  const ratio = median(ratios).toFixed(2)
  const cells = (goal: string, isMet: boolean): string[] => [
    title,
    ...[own, other].map((values) => NUMBER_FORMAT.format(median(values))),
    `${ratio} (${Math.min(...ratios).toFixed(2)}–${Math.max(...ratios).toFixed(2)})`,
    goal,
    isMet ? MET : '**Missed**',
  ]
  const [sign, direction] = better === 'higher' ? ['≥', 1] : ['≤', -1]
  const target = TARGETS[label]?.[unit]
  if (target === undefined)
    return cells(
      'Not worse',
      ratios.some((one) => direction * (one - 1) >= -NOISE),
    )
  return cells(`${sign} ${target}×`, direction * (Number(ratio) - target) >= 0)
}
