// Formats records for export. NDJSON matches the API and preserves every digit. CSV targets spreadsheets, so cells that
// would be evaluated as a formula or rounded as a number are prefixed with an apostrophe.

import { type ConsoleRecord, recordValueText } from '../../api/record.ts'

export function formatNdjsonLine({ json, ...record }: ConsoleRecord): string {
  const others = JSON.stringify({ ...record, value: undefined })
  // Removing line breaks is safe, because JSON allows them only between tokens.
  return json === undefined ? `${others}\n` : `${others.slice(0, -1)},"value":${json.replaceAll(/[\r\n]/g, '')}}\n`
}

const COLUMNS: Readonly<Record<string, (record: ConsoleRecord) => string | number | boolean | null | undefined>> = {
  partition: ({ partition }) => partition,
  offset: ({ offset }) => offset,
  appendedAt: ({ appendedAt }) => formatTimestamp(appendedAt),
  timestamp: ({ timestamp }) => formatTimestamp(timestamp),
  key: ({ key }) => key,
  value: recordValueText,
  tags: ({ tags }) => tags && JSON.stringify(tags),
  headers: ({ headers }) => headers && JSON.stringify(headers),
  keyBase64: ({ keyBase64 }) => keyBase64,
  valueBase64: ({ valueBase64 }) => valueBase64,
  tombstone: ({ tombstone }) => tombstone,
}

/** The CSV header line. Its byte order mark makes spreadsheets read the file as UTF-8. */
export const CSV_HEADER = `\uFEFF${Object.keys(COLUMNS).join()}\r\n`

export function formatCsvLine(record: ConsoleRecord): string {
  const cells = Object.values(COLUMNS).map((of) => escapeCsvCell(String(of(record) ?? '')))
  return `${cells.join()}\r\n`
}

/** Formats a timestamp as ISO 8601, or returns the number if a producer set it outside the range of `Date`. */
function formatTimestamp(ms: number): string | number {
  return new Date(ms).toJSON() ?? ms
}

/**
 * Matches CSV cells that a spreadsheet could evaluate as a formula, including those that start with a full-width
 * operator. Such cells are prefixed with an apostrophe. Cells that already start with an apostrophe match too, so that
 * removing one leading apostrophe always restores the original text.
 */
const FORMULA = /^(?:['\t\r\n]|\s*[=+\-@＝＋－＠])/
const NUMBER = /^\s*[\d.]+(?:e[+-]?\d+)?\s*$/i
/** Matches numbers that a spreadsheet displays unchanged: no leading or trailing zeros, and at most 15 digits. */
const SAFE_NUMBER = /^(?=.{1,15}$)-?(?:0|[1-9]\d*)(?:\.\d*[1-9])?$/

function escapeCsvCell(text: string): string {
  if (text === '' || SAFE_NUMBER.test(text)) return text
  const guard = FORMULA.test(text) || NUMBER.test(text) ? "'" : ''
  return `"${guard}${text.replaceAll('"', '""')}"`
}
