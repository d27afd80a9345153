// Formats the results of a comparison as the Markdown tables of the manual.

import { compareColumns, median, type Results, type Row } from './results.ts'

export const NUMBER_FORMAT = new Intl.NumberFormat('en-US', { maximumSignificantDigits: 3 })
const RATIO_FORMAT = new Intl.NumberFormat('en-US', { minimumSignificantDigits: 2, maximumSignificantDigits: 2 })

/** The labels of the rows in the summary. */
export const SUMMARY_LABELS = [
  'Single records, synced, 32 connections',
  'Single records, unsynced, 32 connections',
  '1 KB batches, unsynced',
  'Consume 100 B records',
  'Consume 1 KB records',
  'Kafka records with three text headers',
  'Three brokers, a group drains 16 partitions, Kafka client',
  'Three brokers, a group drains 16 partitions, HTTP polls',
  'Three brokers, a group drains 16 partitions, Kafka client that commits each page',
  'Three brokers, a group drains 16 partitions, HTTP polls through a balancer',
  'Three brokers, a group drains 16 partitions, HTTP polls of 20,000 records',
  'Three replicas, 1 KB batches, synced',
  'Three replicas, single records, synced, one partition',
  'Three replicas, single jobs, coordinator on the leader',
  'Three replicas, single jobs, coordinator elsewhere',
  'Three replicas, one worker, coordinator on the leader',
  'Three replicas, one worker, coordinator elsewhere',
  'One worker, 100 jobs at a time, synced',
  'One awaited send at a time, one broker',
  'One worker with default options, one broker',
  'From a send to its handler on an idle queue, one broker',
  'End-to-end p99 at 1,000 records/s, synced',
  'Write pause after the leader is killed',
  'Idle memory',
]

export function formatRatio(ratio: number): string {
  return `${RATIO_FORMAT.format(ratio)}×`
}

export function formatConditions({ machine, rounds, seconds, detailSeconds, syncMs }: Results): string {
  return `Measured on ${machine}, with ${rounds} rounds and \`--seconds ${seconds} --detail-seconds ${detailSeconds}\`. A synced append of 4 KiB took ${syncMs.toFixed(2)} ms.`
}

/** Formats the medians of the main rows. A median is bold if it beats the first column. */
export function formatSummary(results: Results): string {
  const rows = SUMMARY_LABELS.flatMap((label) => results.rows.find((row) => row.label === label) ?? [])
  const columns = [...new Set(rows.flatMap(({ samples }) => Object.keys(samples)))]
  const formatMedian = (row: Row, column: string): string => {
    const text = row.samples[column]?.length > 0 ? NUMBER_FORMAT.format(median(row.samples[column])) : ''
    return ((compareColumns(row, column)?.advantage ?? 1) < 1 ? `**${text}**` : text) + warmUpMark(row, column)
  }
  const cells = rows.map((row) => [`${row.label} (${row.unit})`, ...columns.map((column) => formatMedian(row, column))])
  return formatTable(['Measurement', ...columns], cells)
}

export function formatTables(results: Results): string {
  const { rounds, systems, rows, failures } = results
  const blocks = [
    formatConditions(results),
    formatTable(
      ['System', 'Synced', 'Unsynced'],
      systems.map(({ name, synced, unsynced }) => [name, synced, unsynced]),
    ),
  ]
  for (const [section, sectionRows] of Map.groupBy(rows, (row) => row.section)) {
    const columns = [...new Set(sectionRows.flatMap(({ samples }) => Object.keys(samples)))]
    const cells = sectionRows.map((row) => [
      `${row.label} (${row.unit})`,
      ...columns.map((column) => formatCell(row, column, rounds)),
    ])
    blocks.push(`### ${section}`, formatTable(['Measurement', ...columns], cells))
  }
  if (failures.length > 0) {
    blocks.push('### Failed measurements', failures.map((text) => `- ${text.replaceAll(/\s+/g, ' ')}`).join('\n'))
  }
  return blocks.join('\n\n')
}

/** Formats the median, the range and the ratio. The ratio is bold if this column beats the first one. */
function formatCell(row: Row, column: string, rounds: number): string {
  const samples = row.samples[column]
  if (samples === undefined) return 'Not measured'
  if (samples.length === 0) return 'Failed'
  const [middle, lowest, highest] = [median(samples), Math.min(...samples), Math.max(...samples)].map((value) =>
    NUMBER_FORMAT.format(value),
  )
  const count = samples.length === rounds ? '' : `; ${samples.length} of ${rounds} rounds`
  const range = samples.length === 1 ? 'one round' : `${lowest}–${highest}${count}`
  const summary = `${middle}${warmUpMark(row, column)} (${range})`
  const comparison = compareColumns(row, column)
  if (comparison === null) return summary
  const ratio = formatRatio(comparison.ratio)
  return `${summary}, ${comparison.advantage < 1 ? `**${ratio}**` : ratio}`
}

export function warmUpMark({ stillWarming }: Row, column: string): string {
  return stillWarming?.includes(column) ? '†' : ''
}

export function formatTable(header: readonly string[], rows: readonly string[][]): string {
  const formatLine = (cells: readonly string[]): string => `| ${cells.join(' | ')} |`
  return [formatLine(header), `|${'---|'.repeat(header.length)}`, ...rows.map(formatLine)].join('\n')
}
