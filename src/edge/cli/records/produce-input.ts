// The inputs of `naru produce`: standard input or files. Compressed files are decompressed, and CSV and JSON are
// converted to NDJSON, so the code that sends records handles only lines.

import { accessSync, constants, fstatSync, statSync } from 'node:fs'
import type { RecordFieldSpans } from '../../../core/storage/record/index.ts'
import { bunCodec } from '../../host/index.ts'
import {
  bodyErrorToProblem,
  BodyReport,
  ByteWriter,
  type ChunkDecoder,
  createCsvDecoder,
  createDecompressor,
  type CsvDelimiterName,
  type CsvQuoteName,
  decodeChunks,
  DecodingError,
  findEncoding,
  Problem,
  readJsonValueBody,
  ProduceRecordTemplate,
} from '../../wire/index.ts'
import { CommandError, formatBytes, formatTransferRate, printSummary, UsageError, warn } from '../output.ts'
import { type LineFormatOptions, parsePointerOption } from './line-records.ts'

/** The options of `naru produce` that control how an input is converted to lines. */
export interface InputOptions extends LineFormatOptions {
  readonly split?: 'array'
  readonly splitPointer?: string
  readonly delimiter?: CsvDelimiterName
  readonly headerLine?: number
  readonly columns?: string
  readonly quoting?: CsvQuoteName
  readonly charset?: string
}

const STANDARD_INPUT = 0
const LINE_FEED = 0x0a
/** Maximum size of an input with `--format json`, which is parsed in memory. */
const JSON_BYTES_MAX = 512 * 1024 * 1024
const CSV_OPTION_NAMES = {
  encoding: '--charset',
  delimiter: '--delimiter',
  headerLine: '--header-line',
  columns: '--columns',
  quote: '--quoting',
}

/** Checks the options and that every file is readable. The name `-`, or an empty list, selects standard input. */
export function openInputs(files: readonly string[], options: InputOptions): ProduceInput[] {
  return (files.length === 0 ? ['-'] : files).map((file) => new ProduceInput(file === '-' ? null : file, options))
}

/** Prints how each input was read, and its warnings. Returns the same information as fields for `--json`. */
export function reportInputs(inputs: readonly ProduceInput[], { json }: { json?: boolean }): { inputs?: object[] } {
  const reports = []
  for (const input of inputs) {
    const { csv, csvColumnCount, warnings } = input.report
    if (csv !== null) {
      const { delimiter, headerLine, skippedLines } = csv
      const columns = csvColumnCount === 1 ? 'one column' : `delimiter ${delimiter}`
      const layout = input.describe(
        `${columns}, ${headerLine === 0 ? 'no header row' : `header row on line ${headerLine}`}`,
      )
      if (skippedLines.length > 0)
        warn(`${layout}, skipped ${skippedLines.length === 1 ? 'line' : 'lines'} ${skippedLines.join(', ')}`)
      else if (json !== true) printSummary(layout)
    }
    for (const { detail } of warnings) warn(input.describe(detail))
    if (csv !== null || warnings.length > 0) reports.push({ file: input.name, ...input.report.toFields() })
  }
  return reports.length === 0 ? {} : { inputs: reports }
}

export class ProduceInput {
  /** The error that ended the stream early, or null. It starts with the file name. */
  failure: CommandError | null = null
  readonly report = new BodyReport()
  readonly #path: string | null
  readonly #decoders: readonly ChunkDecoder[]
  /** The size of the input, or null if it is not a regular file. */
  readonly #totalBytes: number | null
  #readBytes = 0
  #startedAtMs = performance.now()

  /** `path` is null for standard input. */
  constructor(path: string | null, options: InputOptions) {
    const converter = createConverter(options, this.report)
    this.#path = path
    const coding = /\.gz$/i.test(path ?? '') ? 'gzip' : /\.zst$/i.test(path ?? '') ? 'zstd' : null
    this.#decoders = [coding && createDecompressor(coding), converter].filter((decoder) => decoder !== null)
    try {
      if (path !== null) accessSync(path, constants.R_OK)
      const stats = path === null ? fstatSync(STANDARD_INPUT) : statSync(path)
      if (stats.isDirectory()) throw new Error('it is a directory')
      this.#totalBytes = stats.isFile() ? stats.size : null
    } catch (error) {
      const { code, message } = error as NodeJS.ErrnoException
      const hint = code === 'ENOENT' ? '. The arguments name files. To send a value, pipe it to standard input' : ''
      throw new CommandError(`cannot read ${path ?? 'standard input'}: ${message}${hint}`)
    }
  }

  /** The file name, or `-` for standard input. */
  get name(): string {
    return this.#path ?? '-'
  }

  /** Prefixes a message with the file name, if the input is a file. */
  describe(message: string): string {
    return this.#path === null ? message : `${this.#path}: ${message}`
  }

  /** Formats the bytes read and the read rate. If the input is a file, adds the estimated time left. */
  formatProgress(): string {
    const bytesPerS = this.#readBytes / ((performance.now() - this.#startedAtMs) / 1_000)
    const leftBytes = this.#totalBytes === null ? null : this.#totalBytes - this.#readBytes
    return `${formatBytes(this.#readBytes)}  ${formatTransferRate(bytesPerS, leftBytes)}`
  }

  /** Opens the input as a stream of lines, and calls `onChunk` for each chunk. Call it once. */
  stream(onChunk: () => void = () => {}): ReadableStream<Uint8Array> {
    this.#startedAtMs = performance.now()
    const source = (this.#path === null ? Bun.stdin : Bun.file(this.#path)).stream().getReader()
    const chunks = decodeChunks(this.#readSource(source), this.#decoders, Infinity)[Symbol.asyncIterator]()
    let isCancelled = false
    const pull = async (controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> => {
      try {
        const result = await chunks.next()
        if (isCancelled) return
        if (result.done === true) controller.close()
        else controller.enqueue(result.value)
        onChunk()
      } catch (error) {
        if (isCancelled) return
        this.failure = new CommandError(this.describe((error as Error).message))
        throw this.failure
      }
    }
    const cancel = (): Promise<void> => {
      isCancelled = true
      return source.cancel()
    }
    // Disable read-ahead. Otherwise an error would discard the chunks that were buffered before it.
    return new ReadableStream<Uint8Array>({ pull, cancel }, { highWaterMark: 0 })
  }

  async *#readSource(source: { read(): Promise<{ value?: Uint8Array | undefined }> }): AsyncIterable<Uint8Array> {
    for (let { value } = await source.read(); value !== undefined; { value } = await source.read()) {
      this.#readBytes += value.length
      yield value
    }
  }
}

function createConverter(options: InputOptions, report: BodyReport): ChunkDecoder | null {
  const { format, delimiter = null, headerLine = null, quoting: quote = null, charset, columns } = options
  if (format !== 'csv' && columns !== undefined) throw new UsageError('--columns requires --format csv')
  if (format !== 'csv' && (delimiter !== null || headerLine !== null || charset !== undefined))
    throw new UsageError('--delimiter, --header-line and --charset require --format csv')
  if (format !== 'csv' && quote !== null) throw new UsageError('--quoting requires --format csv')
  if (format !== 'json' && (options.split ?? options.splitPointer) !== undefined)
    throw new UsageError('--split and --split-pointer require --format json')
  if (format === 'json') return createJsonConverter(options)
  if (format !== 'csv') return null
  const encoding = charset === undefined ? null : findEncoding(charset)
  if (charset !== undefined && encoding === null) throw new UsageError(`--charset ${charset} is not a known encoding`)
  return createCsvDecoder({ encoding, delimiter, headerLine, quote, columns, optionNames: CSV_OPTION_NAMES }, report)
}

/** Creates a decoder that validates one JSON document and then writes each of its record values on a line. */
function createJsonConverter({ split, splitPointer, keyPointer, tagPointer }: InputOptions): ChunkDecoder {
  const options = {
    parameters: ProduceRecordTemplate.of({}) as ProduceRecordTemplate,
    pointers: {
      key: parsePointerOption(keyPointer, '--key-pointer'),
      tag: parsePointerOption(tagPointer, '--tag-pointer'),
    },
    splitPointer: parsePointerOption(splitPointer ?? (split === undefined ? undefined : ''), '--split-pointer'),
  }
  return async function* (chunks) {
    const document = new ByteWriter()
    for await (const chunk of chunks) {
      document.append(chunk)
      if (document.length <= JSON_BYTES_MAX) continue
      const detail = `a JSON document is limited to ${formatBytes(JSON_BYTES_MAX)}. Convert it to NDJSON.`
      throw new DecodingError(new Problem('body-too-large', detail))
    }
    const lines = new ByteWriter(document.length + 1)
    const sink = {
      add({ value, valueStart, valueEnd }: RecordFieldSpans): void {
        lines.copy(value, valueStart, valueEnd)
        lines.byte(LINE_FEED)
      },
    }
    const error = readJsonValueBody(document.view(), options, sink, bunCodec)
    if (error === null) return yield lines.view()
    // The parser's message refers to query parameters, so replace them with the command-line flags.
    const message = error.message
      .replace('add split=lines', 'use --format ndjson')
      .replace('splitPointer', '--split-pointer')
    throw new DecodingError(bodyErrorToProblem({ ...error, message }))
  }
}
