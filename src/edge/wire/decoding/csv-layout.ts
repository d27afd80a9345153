// Splits CSV text into rows, and finds the delimiter and the header row from the first rows of a file.

import type Papa from 'papaparse'
import { createBodyError } from '../problems/body-error.ts'
import { bodyErrorToProblem } from '../refusal.ts'
import { DecodingError } from './chunk-decoder.ts'

const CSV_DELIMITERS = { comma: ',', semicolon: ';', tab: '\t', pipe: '|' } as const
export type CsvDelimiterName = keyof typeof CSV_DELIMITERS
export const CSV_DELIMITER_NAMES = Object.keys(CSV_DELIMITERS) as readonly CsvDelimiterName[]
export const CSV_HEADER_LINE_MAX = 1_000

export interface CsvOptions {
  /** The text encoding, or null for UTF-8. A byte order mark overrides it. */
  readonly encoding: string | null
  /** The delimiter, or null to detect it. */
  readonly delimiter: CsvDelimiterName | null
  /** The one-based line on which the header row starts, or null to detect it. */
  readonly headerLine: number | null
  /** The user-facing names of these options. Error messages use them. */
  readonly optionNames: { readonly encoding: string; readonly delimiter: string; readonly headerLine: string }
}

export interface CsvLayout {
  readonly delimiter: string
  readonly headerLine: number
}

export interface CsvRow {
  /** The one-based line on which the row starts. */
  readonly line: number
  readonly fields: readonly string[]
  readonly hasQuoteError: boolean
}

/** A possible delimiter, and the header row that results from splitting with it. */
interface Candidate extends CsvLayout {
  readonly name: string
  /** True if all sampled rows have as many fields as the header. */
  readonly isConsistent: boolean
}

/** Matches a `sep=` line at the start of a file, with which Excel declares the delimiter. */
const DELIMITER_DECLARATION = /^"?sep=([,;\t|])"?\n/i

export function csvError(line: number, message: string): DecodingError {
  return new DecodingError(bodyErrorToProblem({ ...createBodyError('malformed', '', message), line }))
}

export function countLineFeeds(text: string): number {
  let count = 0
  for (let at = text.indexOf('\n'); at >= 0; at = text.indexOf('\n', at + 1)) count++
  return count
}

export function isBlank(field: string): boolean {
  return field.trim() === ''
}

/**
 * Parses the complete rows of `text`, whose lines end with LF, and omits blank rows. `rest` is the incomplete last row,
 * which starts on `nextLine`.
 */
export function parseCsvRows(
  papa: typeof Papa,
  text: string,
  delimiter: string,
  firstLine: number,
  isLast: boolean,
): { rows: CsvRow[]; rest: string; nextLine: number } {
  const parser = new papa.Parser({ delimiter, newline: '\n' })
  const { data, errors, meta } = parser.parse(text, 0, !isLast) as Papa.ParseResult<string[]>
  const invalid = new Set(errors.map(({ row }) => row))
  const rows: CsvRow[] = []
  let line = firstLine
  for (const [index, fields] of data.entries()) {
    const hasQuoteError = invalid.has(index)
    if (hasQuoteError || !fields.every(isBlank)) rows.push({ line, fields, hasQuoteError })
    line++
    for (const field of fields) line += countLineFeeds(field)
  }
  return { rows, rest: isLast ? '' : text.slice(meta.cursor), nextLine: line }
}

/** Determines the layout from the start of a file. Throws if the sample can be read in more than one way. */
export function detectCsvLayout(papa: typeof Papa, sample: string, isLast: boolean, options: CsvOptions): CsvLayout {
  const declared = DELIMITER_DECLARATION.exec(sample)?.[1]
  const firstLine = options.headerLine ?? (declared === undefined ? 1 : 2)
  const names = CSV_DELIMITER_NAMES.filter((name) =>
    options.delimiter === null
      ? CSV_DELIMITERS[name] === (declared ?? CSV_DELIMITERS[name])
      : name === options.delimiter,
  )
  const text = sample
    .split('\n')
    .slice(firstLine - 1)
    .join('\n')
  const readings = names.map((name) => {
    const delimiter = CSV_DELIMITERS[name]
    return { name, delimiter, rows: parseCsvRows(papa, text, delimiter, firstLine, isLast).rows }
  })
  const candidates = readings.flatMap(({ name, delimiter, rows }): Candidate[] => {
    const at = options.headerLine === null ? rows.findIndex((row) => !isTitle(row)) : 0
    const header = rows[at] as CsvRow | undefined
    if (header === undefined || header.hasQuoteError || header.fields.length < 2) return []
    const fits = rows.slice(at + 1).map((row) => !row.hasQuoteError && row.fields.length === header.fields.length)
    if (!(fits[0] ?? at === 0)) return []
    return [{ name, delimiter, headerLine: header.line, isConsistent: !fits.includes(false) }]
  })
  if (candidates.length > 0) return chooseCandidate(candidates, options)
  // Either the file has one column, or its first rows have different numbers of fields. The row reader will report the
  // first invalid row.
  const width = ({ rows }: { rows: readonly CsvRow[] }): number => rows[0]?.fields.length ?? 0
  const widest = readings.reduce((best, reading) => (width(reading) > width(best) ? reading : best))
  const [first, second] = widest.rows
  if (options.headerLine === null && width(widest) === 1 && second !== undefined && second.line > first.line + 1) {
    const fix = `Set ${options.optionNames.headerLine} to the line number of the header row.`
    throw csvError(first.line, `this line is followed by a blank line, so it may be a title or the header row. ${fix}`)
  }
  return { delimiter: widest.delimiter, headerLine: first?.line ?? firstLine }
}

/** Returns true if only the first field has text. Spreadsheets pad a title with empty fields. */
function isTitle({ fields }: CsvRow): boolean {
  return fields.slice(1).every(isBlank)
}

/** Prefers the candidate that skips the fewest lines, and then one that fits all sampled rows. */
function chooseCandidate(candidates: readonly Candidate[], options: CsvOptions): CsvLayout {
  const headerLine = Math.min(...candidates.map((candidate) => candidate.headerLine))
  const earliest = candidates.filter((candidate) => candidate.headerLine === headerLine)
  const consistent = earliest.filter(({ isConsistent }) => isConsistent)
  const best = consistent.length > 0 ? consistent : earliest
  if (best.length === 1) return best[0]
  const names = best.map(({ name }) => name).join(' or ')
  throw csvError(headerLine, `the delimiter could be ${names}. Set ${options.optionNames.delimiter} to one of them.`)
}
