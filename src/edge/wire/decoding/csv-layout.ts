// Splits CSV text into rows, and finds the delimiter and the header row from the first rows of a file.
//
// A title above a table looks like the header of a file with one column. Lines are therefore skipped only if there is
// evidence that they are not data. Without it, the file is rejected with the option that resolves the ambiguity.

import type Papa from 'papaparse'
import { createBodyError } from '../problems/body-error.ts'
import { bodyErrorToProblem } from '../refusal.ts'
import { DecodingError } from './chunk-decoder.ts'

const CSV_DELIMITERS = { comma: ',', semicolon: ';', tab: '\t', pipe: '|' } as const
export type CsvDelimiterName = keyof typeof CSV_DELIMITERS
export const CSV_DELIMITER_NAMES = Object.keys(CSV_DELIMITERS) as readonly CsvDelimiterName[]
export const CSV_HEADER_LINE_MAX = 1_000
export const CSV_QUOTE_NAMES = ['double', 'none'] as const
export type CsvQuoteName = (typeof CSV_QUOTE_NAMES)[number]

export interface CsvOptions {
  /** The text encoding, or null for UTF-8. A byte order mark overrides it. */
  readonly encoding: string | null
  /** The delimiter, or null to detect it. */
  readonly delimiter: CsvDelimiterName | null
  /** The one-based line on which the header row starts, or null to detect it. */
  readonly headerLine: number | null
  /** How fields are quoted. Null means `double`, except that rows that can be read both ways are rejected. */
  readonly quote: CsvQuoteName | null
  /** The comma-separated column names of a file that has no header row. */
  readonly columns?: string | undefined
  /** The user-facing names of these options. Error messages use them. */
  readonly optionNames: Readonly<Record<'encoding' | 'delimiter' | 'headerLine' | 'quote' | 'columns', string>>
}

export interface CsvLayout {
  readonly name: CsvDelimiterName
  readonly delimiter: string
  /** 0 if the file has no header row. */
  readonly headerLine: number
  /** True if the detected header row looks like data. */
  readonly isHeaderSuspect?: boolean
}

export interface CsvRow {
  /** The one-based line on which the row starts. */
  readonly line: number
  readonly fields: readonly string[]
  readonly hasQuoteError: boolean
}

/** The sampled rows, split with one of the possible delimiters. */
interface Reading {
  readonly name: CsvDelimiterName
  readonly delimiter: string
  readonly rows: readonly CsvRow[]
}

/** A reading with a possible header row, which is `rows[at]`. */
interface Candidate extends Reading, CsvLayout {
  readonly at: number
  /** True if all sampled rows have as many fields as the header. */
  readonly isConsistent: boolean
}

/** Matches a `sep=` line at the start of a file, with which Excel declares the delimiter. */
const DELIMITER_DECLARATION = /^"?sep=([,;\t|])"?\n/i

/** Matches numbers, amounts, dates and times, which are rarely the names of columns. */
const NUMERIC = /^[-+(]?\p{Sc}? ?\.?\d[\d\s.,:'/TZ+-]*[%)\p{Sc}]?$/u
/** Matches the usual placeholders for a missing number. */
const MISSING_VALUE = /^\s*(#?n\/?a|n\.a\.|nan|null|none|[-–—?]+)\s*$/i
/** The number of rows after the header row that are checked for being the real header row. */
const RIVAL_HEADER_ROWS = 10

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
  { delimiter, quote }: { delimiter: string; quote: CsvQuoteName | null },
  firstLine: number,
  isLast: boolean,
): { rows: CsvRow[]; rest: string; nextLine: number } {
  // The text contains no NUL characters, so that quote character disables quoting.
  const parser = new papa.Parser({ delimiter, newline: '\n', quoteChar: quote === 'none' ? '\0' : '"' })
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
  const readings = names.map((name): Reading => {
    const delimiter = CSV_DELIMITERS[name]
    const { rows } = parseCsvRows(papa, text, { delimiter, quote: options.quote }, firstLine, isLast)
    return { name, delimiter, rows }
  })
  if (options.columns !== undefined) return chooseHeaderlessLayout(readings, options.columns.split(',').length, options)
  const candidates = readings.flatMap((reading): Candidate[] => {
    const { rows } = reading
    const at = options.headerLine === null ? rows.findIndex((row) => !isTitle(row)) : 0
    const header = rows[at] as CsvRow | undefined
    if (header === undefined || header.hasQuoteError || header.fields.length < 2) return []
    const fits = rows.slice(at + 1).map((row) => !row.hasQuoteError && row.fields.length === header.fields.length)
    if (!(fits[0] ?? at === 0)) return []
    return [{ ...reading, at, headerLine: header.line, isConsistent: !fits.includes(false) }]
  })
  const { name, delimiter, rows, at } =
    candidates.length > 0 ? chooseCandidate(candidates, options) : { ...chooseFallback(readings, options), at: 0 }
  const headerLine = rows[at]?.line ?? firstLine
  const doubt =
    options.headerLine === null
      ? (doubtTitles({ name, delimiter, rows }, at, readings) ?? doubtHeader(rows.slice(at)))
      : null
  if (doubt === null)
    return {
      name,
      delimiter,
      headerLine,
      isHeaderSuspect: options.headerLine === null && startsWithData(rows.slice(at)),
    }
  throw csvError(
    doubt.line,
    `${doubt.reason}. Set ${options.optionNames.headerLine} to the line number of the header row.`,
  )
}

/** Chooses the delimiter that gives the first row one field for each named column. */
function chooseHeaderlessLayout(readings: readonly Reading[], width: number, options: CsvOptions): CsvLayout {
  const { columns, headerLine } = options.optionNames
  if (options.headerLine !== null)
    throw csvError(1, `${columns} is for a file without a header row, and cannot be used with ${headerLine}`)
  const fits = (row: CsvRow): boolean => row.fields.length === width
  const candidates = readings
    .filter(({ rows }) => rows.slice(0, 1).every(fits))
    .map((reading): Candidate => ({ ...reading, at: 0, headerLine: 1, isConsistent: reading.rows.every(fits) }))
  if (candidates.length === 0)
    throw csvError(1, `${columns} names ${width} columns, but the first row has another number of fields`)
  const { name, delimiter } =
    width === 1 || candidates[0].rows.length === 0
      ? (candidates.find(isTable) ?? candidates[0])
      : chooseCandidate(candidates, options)
  return { name, delimiter, headerLine: 0 }
}

/** Returns true if a field of the first row is a number or an address, or occurs again in its column. */
function startsWithData(rows: readonly CsvRow[]): boolean {
  if (rows.length < 2 || namesNumericColumn(rows)) return false
  const [first, ...others] = rows
  return first.fields.some(
    (field, column) =>
      isNumeric(field) ||
      /\w@\w|:\/\//.test(field) ||
      (hasText(field) && others.some(({ fields }) => fields[column] === field)),
  )
}

interface Doubt {
  readonly line: number
  readonly reason: string
}

/**
 * Chooses the delimiter if the file has one column, or if its first rows have different numbers of fields. The row
 * reader will report the first invalid row.
 */
function chooseFallback(readings: readonly Reading[], { headerLine }: CsvOptions): Reading {
  const width = ({ rows }: Reading): number => rows[0]?.fields.length ?? 0
  const widest = readings.reduce((best, reading) => (width(reading) > width(best) ? reading : best))
  // A header row that the user has chosen shows that the file has one column, whose values may contain commas.
  return (headerLine !== null && width(widest) === 1 && readings.find(isTable)) || widest
}

/** Returns true if the first row can be the header of all other rows. */
function isTable({ rows }: Reading): boolean {
  const width = rows[0]?.fields.length ?? 0
  return rows.every(({ fields, hasQuoteError }) => !hasQuoteError && fields.slice(width).every(isBlank))
}

/** Returns a doubt unless there is evidence that the rows before `rows[at]` are titles. */
function doubtTitles(reading: Reading, at: number, readings: readonly Reading[]): Doubt | null {
  if (at === 0) return null
  const { rows } = reading
  const titles = rows.slice(0, at)
  const header = rows[at]
  const isSetOff = isFollowedByBlankLine(titles[at - 1], header) || titles.every(isComment)
  const isOnlyReading = (at === 1 || readings.length === 1) && !readings.some(isTable)
  if ((isSetOff || isOnlyReading || startsWideTable(reading, at)) && !header.fields.every(isNumeric)) return null
  if (namesNumericColumn(rows.slice(at))) return null
  const reason = `this line may be the header row, or a title above a header row on line ${header.line}`
  return { line: titles[0].line, reason }
}

/**
 * Returns true if `rows[at]` starts a table that is unlikely to be the values of one column. Such values often have two
 * parts, such as a surname and a first name, or are prose, or are lists that are separated by pipes.
 */
function startsWideTable(reading: Reading, at: number): boolean {
  const { fields } = reading.rows[at]
  if (fields.length < 3) return false
  // The header of a single column would not be padded to the width of the table.
  if (isTable(reading)) return true
  if (reading.name === 'pipe') return false
  const isEven = reading.rows.slice(at).every((row) => row.fields.length === fields.length)
  return isEven && !fields.some((field) => field.startsWith(' '))
}

/** Returns a doubt if the first row may be a title or a comment instead of the header row. */
function doubtHeader(rows: readonly CsvRow[]): Doubt | null {
  if (rows.length < 2) return null
  const [header, next] = rows
  const { line, fields } = header
  if (fields.length === 1 && isFollowedByBlankLine(header, next))
    return { line, reason: 'this line is followed by a blank line, so it may be a title or the header row' }
  if (fields[0].startsWith('```')) return { line, reason: 'this line starts a Markdown code block' }
  // Some programs start the header row itself with #.
  const mayBeComment = fields.length === 1 || isComment(next) || /^#\s/.test(fields[0])
  const precedesData = !isComment(next) && next.fields.some(isNumeric)
  const isNumberSign = fields.length > 1 && fields[0].trim() === '#'
  if (isComment(header) && mayBeComment && !precedesData && !isNumberSign)
    return { line, reason: 'this line starts with #, so it may be a comment or the header row' }
  const isDoubleSpaced = rows.slice(1).every((row, i) => isFollowedByBlankLine(rows[i], row))
  for (let at = 1; at < Math.min(rows.length, RIVAL_HEADER_ROWS); at++) {
    const rival = rows[at]
    const isWider = rival.fields.findLastIndex(hasText) > fields.findLastIndex(hasText)
    const standsOut = isWider || (!isDoubleSpaced && isFollowedByBlankLine(rows[at - 1], rival))
    const isData = rival.fields.some((field) => isNumeric(field) || MISSING_VALUE.test(field))
    if (standsOut && !isData && namesNumericColumn(rows.slice(at)))
      return { line, reason: `this line may be the header row, or a title above a header row on line ${rival.line}` }
  }
  return null
}

/** Returns true if a column has text in the first row and only numbers in the others. */
function namesNumericColumn([header, ...data]: readonly CsvRow[]): boolean {
  return header.fields.some((name, column) => {
    const values = data.map(({ fields }) => fields[column] ?? '').filter(hasText)
    return hasText(name) && !isNumeric(name) && values.length > 0 && values.every(isNumeric)
  })
}

function isFollowedByBlankLine({ line, fields }: CsvRow, next: CsvRow): boolean {
  return next.line > line + 1 + countLineFeeds(fields.join(''))
}

function isComment({ fields }: CsvRow): boolean {
  return fields[0].startsWith('#')
}

function isNumeric(field: string): boolean {
  return NUMERIC.test(field.trim())
}

function hasText(field: string): boolean {
  return !isBlank(field)
}

/** Returns true if only the first field has text. Spreadsheets pad a title with empty fields. */
function isTitle({ fields }: CsvRow): boolean {
  return fields.slice(1).every(isBlank)
}

/** Prefers the candidate that skips the fewest lines, and then one that fits all sampled rows. */
function chooseCandidate(candidates: readonly Candidate[], options: CsvOptions): Candidate {
  const headerLine = Math.min(...candidates.map((candidate) => candidate.headerLine))
  const earliest = candidates.filter((candidate) => candidate.headerLine === headerLine)
  const consistent = earliest.filter(({ isConsistent }) => isConsistent)
  const best = consistent.length > 0 ? consistent : earliest
  if (best.length === 1) return best[0]
  const names = best.map(({ name }) => name).join(' or ')
  throw csvError(headerLine, `the delimiter could be ${names}. Set ${options.optionNames.delimiter} to one of them.`)
}
