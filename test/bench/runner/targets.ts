// The performance targets of this version, relative to version 0.3.0, and their table for `scripts/bench --targets`.

import { median, type Results, type Row } from './results.ts'
import { formatTable, NUMBER_FORMAT } from './tables.ts'

/** The minimum ratio of the rates, by the label of the row. */
const TARGETS: Readonly<Record<string, number>> = {
  'Pages of 100 records, three brokers': 3,
  'Pages of 1,000 records, three brokers': 2.2,
  'Fetches of 100 records with gzip': 1.8,
  'Fetches of 100 records with zstd': 1.8,
  'Posts of 100 records with gzip': 1.4,
  'Key reads': 1.4,
  'Key reads of older records': 1.4,
  'Fetches of one older record': 2,
}

/**
 * Returns a Markdown table of the rows that have values for both executables. A ratio is the median of the ratios of the
 * rounds, with their range.
 */
export function formatTargets({ rows, beside }: Results): { table: string; isMet: boolean } {
  const compare = ({ label, unit, better, samples }: Row): string[] => {
    const [own, other] = [Object.values(samples)[0], samples[beside!]]
    const ratios = own.slice(0, other.length).map((value, round) => value / other[round])
    const ratio = median(ratios)
    const target = better === 'higher' ? TARGETS[label] : undefined
    return [
      `${label} (${unit})`,
      ...[own, other].map((values) => NUMBER_FORMAT.format(median(values))),
      `${ratio.toFixed(2)} (${Math.min(...ratios).toFixed(2)}–${Math.max(...ratios).toFixed(2)})`,
      ...(target === undefined ? ['None', ''] : [`≥ ${target}`, verdict(ratio >= target)]),
    ]
  }
  const lines = rows.filter(({ samples }) => beside! in samples).map(compare)
  const table = formatTable(['Measurement', 'Naru', beside!, 'Ratio', 'Target', 'Result'], lines)
  return { table, isMet: lines.every((cells) => cells.at(-1) !== verdict(false)) }
}

function verdict(isMet: boolean): string {
  return isMet ? 'Met' : '**Missed**'
}
