// Converts CSV to NDJSON with one object per row. The header row names the fields, and every value stays a string.
// Each object is written on the line on which its row starts, so later errors report line numbers of the CSV file.

import type Papa from 'papaparse'
import { limits } from '../../../core/foundation/base/index.ts'
import type { BodyReport } from '../body-report.ts'
import { Utf8Transcoder } from '../bodies/utf8-transcoder.ts'
import type { ChunkDecoder, DecodingError } from './chunk-decoder.ts'
import { CsvColumns } from './csv-columns.ts'
import {
  countLineFeeds,
  csvError,
  type CsvLayout,
  type CsvOptions,
  type CsvRow,
  detectCsvLayout,
  isBlank,
  parseCsvRows,
} from './csv-layout.ts'
import { PARSE_TURN_BYTES_MIN, waitForParseTurn } from '../parse-turns.ts'

/** The layout is detected when this many lines or characters have arrived, or at the end of the input. */
const SAMPLE_LINES = 50
const SAMPLE_CHARS = 128 * 1024
/**
 * If an incomplete row exceeds this length, it is parsed again only after its length has doubled. This keeps the total
 * work linear.
 */
const LONG_ROW_CHARS = 16 * 1024
const OUTPUT_CHUNK_CHARS = 64 * 1024
const encoder = new TextEncoder()

/** Creates the decoder, which writes the layout of the file to `report`. */
export function createCsvDecoder(options: CsvOptions, report: BodyReport): ChunkDecoder {
  return async function* (chunks) {
    const converter = new CsvConverter((await import('papaparse')).default, options, report)
    for await (const chunk of chunks) {
      if (converter.hasLongRow) await waitForParseTurn()
      yield* converter.convert(chunk, false)
    }
    if (converter.hasLongRow) await waitForParseTurn()
    yield* converter.convert(new Uint8Array(0), true)
  }
}

class CsvConverter {
  readonly #papa: typeof Papa
  readonly #options: CsvOptions
  readonly #report: BodyReport
  readonly #transcoder: Utf8Transcoder
  #endsWithCarriageReturn = false
  /** The text that has not been converted yet, and the line on which it starts. */
  #pending = ''
  #pendingLine = 1
  /** The length that `#pending` must reach before it is parsed again. */
  #parseAtChars = 0
  #layout: CsvLayout | null = null
  #columns: CsvColumns | null = null
  #outputLine = 1

  constructor(papa: typeof Papa, options: CsvOptions, report: BodyReport) {
    this.#report = report
    this.#papa = papa
    this.#options = options
    this.#transcoder = new Utf8Transcoder(options.encoding)
  }

  /** True if so much text is pending that parsing it would delay other requests. */
  get hasLongRow(): boolean {
    return this.#pending.length >= PARSE_TURN_BYTES_MIN
  }

  *convert(chunk: Uint8Array, isLast: boolean): Iterable<Uint8Array> {
    this.#pending += this.#decode(chunk, isLast)
    if (!isLast && this.#pending.length < this.#parseAtChars) return
    const { delimiter, headerLine } = this.#layout ?? this.#detectLayout(isLast) ?? {}
    if (delimiter === undefined || headerLine === undefined || !this.#skipToLine(headerLine)) return
    const dialect = { delimiter, quote: this.#options.quote }
    const { rows, rest, nextLine } = parseCsvRows(this.#papa, this.#pending, dialect, this.#pendingLine, isLast)
    this.#pending = rest
    this.#pendingLine = nextLine
    this.#parseAtChars = rest.length > LONG_ROW_CHARS ? Math.min(2 * rest.length, limits.LINE_BYTES_MAX + 1) : 0
    let output = ''
    for (const row of rows) {
      const error = this.#validateRow(row, headerLine)
      if (error === null) output += this.#convertRow(row)
      // Always emit the rows that precede an invalid row, regardless of how the input was divided into chunks.
      if (output.length >= (error === null ? OUTPUT_CHUNK_CHARS : 1)) {
        yield encoder.encode(output)
        output = ''
      }
      if (error !== null) throw error
    }
    if (output !== '') yield encoder.encode(output)
    if (isLast) this.#report.isCsvHeaderOnly = headerLine > 0 && this.#columns !== null && this.#outputLine === 1
    if (rest.length > limits.LINE_BYTES_MAX)
      throw csvError(
        nextLine,
        `the row exceeds the limit of ${limits.LINE_BYTES_MAX} bytes, or a quote is not closed. Send larger records as NDJSON`,
      )
  }

  /** Decodes a chunk and converts its line breaks to LF, including those in quoted fields. */
  #decode(chunk: Uint8Array, isLast: boolean): string {
    const text = this.#transcoder.decode(chunk, isLast)
    if (text === null) {
      const { encoding } = this.#transcoder
      if (encoding !== 'utf-8') throw this.#encodingError('', `the text is not valid ${encoding}`, 'utf-8')
      // The chunk can start in the middle of a valid character. Ignore those leading bytes. They decode to U+FFFD and
      // would be mistaken for invalid bytes.
      const [valid] = new TextDecoder()
        .decode(chunk)
        .replace(/^\ufffd{1,3}/, '')
        .split('\ufffd', 1)
      throw this.#encodingError(valid, 'the text is not valid UTF-8', 'windows-1252')
    }
    if (text.includes('\0'))
      throw this.#encodingError(text.split('\0', 1)[0], 'the text contains a NUL character', 'utf-16le')
    if (text === '') return text
    const start = this.#endsWithCarriageReturn && text[0] === '\n' ? 1 : 0
    this.#endsWithCarriageReturn = text.endsWith('\r')
    return text.slice(start).replace(/\r\n?/g, '\n')
  }

  /** `valid` is the text of the current chunk that precedes the error. */
  #encodingError(valid: string, cause: string, example: string): DecodingError {
    const line = this.#pendingLine + countLineFeeds(this.#pending + valid.replace(/\r\n?/g, '\n'))
    return csvError(line, `${cause}. Set ${this.#options.optionNames.encoding} to its encoding, such as ${example}.`)
  }

  /** Returns null if more input is needed. */
  #detectLayout(isLast: boolean): CsvLayout | null {
    const { delimiter, headerLine } = this.#options
    const lines = delimiter !== null && headerLine !== null ? headerLine : (headerLine ?? 0) + SAMPLE_LINES
    if (!isLast && this.#pending.length < SAMPLE_CHARS && countLineFeeds(this.#pending) < lines) return null
    // Cut the sample, so that the layout does not depend on how the input was divided into chunks.
    const head = this.#pending.split('\n', lines + 1)
    const isCut = head.length > lines
    const sample = isCut ? `${head.slice(0, lines).join('\n')}\n` : this.#pending
    const layout = detectCsvLayout(this.#papa, sample, isLast && !isCut, this.#options)
    this.#report.csv = { delimiter: layout.name, headerLine: layout.headerLine, skippedLines: [] }
    const { columns, optionNames } = this.#options
    if (columns !== undefined) this.#convertRow({ line: 1, fields: columns.split(','), hasQuoteError: false })
    if (layout.isHeaderSuspect === true)
      this.#report.csvHeaderDoubt =
        `line ${layout.headerLine} looks like data, but was read as the header row and not stored. If the file has no ` +
        `header row, name its columns with ${optionNames.columns}. Otherwise set ${optionNames.headerLine}`
    return (this.#layout = layout)
  }

  /** Discards the lines before `line` without parsing them. Returns false if more input is needed. */
  #skipToLine(line: number): boolean {
    for (; this.#pendingLine < line; this.#pendingLine++) {
      const end = this.#pending.indexOf('\n')
      const text = end < 0 ? this.#pending : this.#pending.slice(0, end)
      const { skippedLines } = this.#report.csv!
      const hasText = !isBlank(text.replaceAll(this.#layout!.delimiter, '').replaceAll('"', ''))
      if (hasText && skippedLines.at(-1) !== this.#pendingLine) skippedLines.push(this.#pendingLine)
      this.#pending = end < 0 ? '' : this.#pending.slice(end + 1)
      if (end < 0) return false
    }
    return true
  }

  #validateRow({ line, fields, hasQuoteError }: CsvRow, headerLine: number): DecodingError | null {
    const names = this.#options.optionNames
    if (hasQuoteError) {
      const fix = `If the file does not quote its fields, set ${names.quote} to none.`
      return csvError(line, `a quoted field is not closed, or has text after its closing quote. ${fix}`)
    }
    const columns = this.#columns
    if (columns === null) return null
    if (this.#options.quote === null && this.#layout!.delimiter === '\t' && mayBeSeveralRows(fields, columns.length)) {
      const fix = `Set ${names.quote} to double or none.`
      return csvError(line, `this may be one row with a quoted line break, or several rows that contain quotes. ${fix}`)
    }
    if (fields.length === columns.length) return null
    const isPadded =
      fields.length > columns.length
        ? fields.slice(columns.length).every(isBlank)
        : fields.length >= columns.requiredCount
    if (isPadded) return null
    if (headerLine === 0)
      return csvError(line, `the field count is ${fields.length} in this row but ${columns.length} in ${names.columns}`)
    return csvError(
      line,
      `the field count is ${fields.length} in this row but ${columns.length} in the header row (line ${headerLine}). ` +
        `Correct the row, or set ${names.delimiter} or ${names.headerLine}.`,
    )
  }

  #convertRow(row: CsvRow): string {
    const columns = this.#columns
    if (columns === null) {
      this.#columns = new CsvColumns(row)
      this.#report.csvColumnCount = row.fields.length
      return ''
    }
    let members = ''
    for (let i = 0; i < Math.min(columns.length, row.fields.length); i++) {
      const field = row.fields[i]
      if (columns.isNamed(i) || !isBlank(field))
        members += `${members === '' ? '' : ','}${columns.prefix(i)}${JSON.stringify(field)}`
    }
    const blankLines = '\n'.repeat(row.line - this.#outputLine)
    this.#outputLine = row.line + 1
    return `${blankLines}{${members}}\n`
  }
}

/**
 * Returns true if a tab-separated row spans several lines that each have all columns. Many programs write such files
 * without quoting, and two stray quotes would then merge the rows between them.
 */
function mayBeSeveralRows(fields: readonly string[], columnCount: number): boolean {
  if (!fields.some((field) => field.includes('\n'))) return false
  const lines = fields.join('\t').split('\n')
  return lines.every((line) => line === '' || line.split('\t').length === columnCount)
}
