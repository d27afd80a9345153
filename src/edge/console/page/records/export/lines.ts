// Records as lines of a file. NDJSON has them as the API gives them, with every digit. CSV is for spreadsheets, which run a cell that
// looks like a formula and round one that looks like a number: such a cell gets an apostrophe before it.

import { type ShownRecord, textOf } from '../../api/record.ts'

export function ndjsonLine({ json, ...record }: ShownRecord): string {
  const others = JSON.stringify({ ...record, value: undefined })
  // In JSON a line breaks only between tokens.
  return json === undefined ? `${others}\n` : `${others.slice(0, -1)},"value":${json.replaceAll(/[\r\n]/g, '')}}\n`
}

const COLUMNS: Readonly<Record<string, (record: ShownRecord) => string | number | boolean | null | undefined>> = {
  partition: ({ partition }) => partition,
  offset: ({ offset }) => offset,
  appendedAt: ({ appendedAt }) => timeText(appendedAt),
  timestamp: ({ timestamp }) => timeText(timestamp),
  key: ({ key }) => key,
  value: textOf,
  tags: ({ tags }) => tags && JSON.stringify(tags),
  headers: ({ headers }) => headers && JSON.stringify(headers),
  keyBase64: ({ keyBase64 }) => keyBase64,
  valueBase64: ({ valueBase64 }) => valueBase64,
  tombstone: ({ tombstone }) => tombstone,
}

/** By the mark at its beginning a spreadsheet knows that it is UTF-8. */
export const CSV_HEAD = `\uFEFF${Object.keys(COLUMNS).join()}\r\n`

export function csvLine(record: ShownRecord): string {
  const cells = Object.values(COLUMNS).map((of) => cellOf(String(of(record) ?? '')))
  return `${cells.join()}\r\n`
}

/** A producer may say a time that no date has. */
function timeText(ms: number): string | number {
  return new Date(ms).toJSON() ?? ms
}

/** Also the wide forms of these signs, and the apostrophe itself, so that one can be taken from every cell that begins with one. */
const FORMULA = /^(?:['\t\r\n]|\s*[=+\-@＝＋－＠])/
const NUMBER = /^\s*[\d.]+(?:e[+-]?\d+)?\s*$/i
/** What a spreadsheet shows as it is written: no zero before or behind, and no more than the 15 digits that it keeps. */
const KEPT_NUMBER = /^(?=.{1,15}$)-?(?:0|[1-9]\d*)(?:\.\d*[1-9])?$/

function cellOf(text: string): string {
  if (text === '' || KEPT_NUMBER.test(text)) return text
  const guard = FORMULA.test(text) || NUMBER.test(text) ? "'" : ''
  return `"${guard}${text.replaceAll('"', '""')}"`
}
