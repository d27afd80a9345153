// The performance targets relative to earlier versions, and their table for `scripts/bench --targets`.

import { median, type Results, type Row } from './results.ts'
import { formatTable, NUMBER_FORMAT } from './tables.ts'

/** A bound on the ratio to the earlier version, or on the value itself. The row says whether higher is better. */
type Target = { readonly ratio: number } | { readonly value: number }

const CPU = 'server CPU µs per record'
const DRAIN = { [CPU]: { ratio: 0.5 }, 'bytes between brokers per byte': { value: 2 } }
const CLUSTER_WORKER = { 'jobs/s': { ratio: 1.5 }, 'syncs per 1,000 jobs': { ratio: 0.5 } }

/** The targets by the label and the unit of the row. Every other row must not be worse. */
export const TARGETS: Readonly<Record<string, Readonly<Record<string, Target>>>> = {
  // Relative to 0.7.0.
  'Drain by polls': DRAIN,
  'Drain by pages': DRAIN,
  'Drain by polls, with keep': DRAIN,
  'Drain by pages, with keep': DRAIN,
  'Kafka records with one binary header': { [CPU]: { ratio: 0.5 } },
  'Kafka records with three text headers': { [CPU]: { ratio: 0.67 } },
  'Keys written in batches of 1,000': { [CPU]: { ratio: 0.5 } },
  'Keys written in batches of 8,000': { [CPU]: { ratio: 0.2 } },
  // Relative to 0.5.0.
  'Three replicas, one worker, coordinator on the leader': CLUSTER_WORKER,
  'Three replicas, one worker, coordinator elsewhere': CLUSTER_WORKER,
  'A trickle to 500 partitions': { [CPU]: { ratio: 0.5 }, 'consumer bytes per record': { value: 1_000 } },
  'Four groups': { [CPU]: { ratio: 0.6 } },
  'Four groups, zstd': { [CPU]: { ratio: 0.6 } },
  'Single records, synced, 32 connections': { 'records/s': { ratio: 1.15 } },
  'Single records, unsynced, 32 connections': { 'records/s': { ratio: 1.15 } },
  'Single jobs, one broker': { 'operations/s': { ratio: 1.15 } },
  'One worker, 10 jobs at a time, synced': { 'jobs/s': { ratio: 1.15 } },
  'One worker, 100 jobs at a time, synced': { 'jobs/s': { ratio: 1.15 } },
  'Idle memory': { 'MiB resident': { ratio: 1 } },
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
  return 'ratio' in target
    ? cells(`${sign} ${target.ratio}×`, direction * (Number(ratio) - target.ratio) >= 0)
    : cells(`${sign} ${target.value}`, direction * (median(own) - target.value) >= 0)
}
