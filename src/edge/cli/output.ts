// Output helpers for all commands. Results go to standard output as a table or, with `--json`, as one JSON document.
// Progress and warnings go to standard error, so that a pipe receives only results. External text (names, records and
// broker messages) is escaped wherever a terminal could interpret it.

import { write } from 'node:fs'
import { constants } from 'node:os'
import { isatty } from 'node:tty'
import { promisify } from 'node:util'
import { escapeControlChars, escapeControlCharsPerLine } from '../../core/foundation/base/index.ts'
import { inspectOutputPipe } from '../host/index.ts'

const STANDARD_OUTPUT = 1
/** Interval at which the command checks whether the output pipe still has a reader. */
const READER_CHECK_INTERVAL_MS = 200
const FULL_PIPE_RETRY_INTERVAL_MS = 5

/**
 * True if standard output is a terminal. This checks the file descriptor and avoids `process.stdout`, because accessing
 * that object makes the descriptor non-blocking. `Bun.write` would then repeat its output from the beginning after a
 * partial write to a pipe.
 */
export const isTerminal: boolean = isatty(STANDARD_OUTPUT)

/**
 * Writes to standard output and resolves once all bytes are written, even if the pipe is full, so that a command can
 * exit right afterwards. Exits silently if the reader has closed the pipe, as `head` does.
 */
export async function print(output: string | Uint8Array): Promise<void> {
  if (!(await tryPrint(output))) process.exit(0)
}

/** Writes to standard output. Returns false if the reader has closed the pipe. */
export async function tryPrint(output: string | Uint8Array): Promise<boolean> {
  return tryWrite(() => Bun.write(Bun.stdout, output))
}

/**
 * Like `tryPrint`, for a command that must send heartbeats while the pipe is full. `Bun.write` blocks the event loop
 * unless the output is large.
 */
export function tryPrintInBackground(output: string | Uint8Array): Promise<boolean> {
  return tryWrite(() => writeInThreadPool(typeof output === 'string' ? Buffer.from(output) : output))
}

async function writeInThreadPool(bytes: Uint8Array): Promise<void> {
  for (let at = 0; at < bytes.length;) {
    try {
      at += (await promisify(write)(STANDARD_OUTPUT, bytes.subarray(at))).bytesWritten
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') throw error
      await Bun.sleep(FULL_PIPE_RETRY_INTERVAL_MS)
    }
  }
}

async function tryWrite(writeAll: () => Promise<unknown>): Promise<boolean> {
  try {
    await writeAll()
    return true
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'EPIPE') return false
    throw new CommandError(`cannot write to standard output: ${error instanceof Error ? error.message : String(error)}`)
  }
}

/**
 * Calls `act` once when the reader closes standard output. Returns a function that stops watching. The pipe is polled,
 * because a command that is waiting for records would otherwise notice the closed pipe only at its next write.
 */
export function onStdoutClosed(act: () => void): () => void {
  const pipe = inspectOutputPipe(STANDARD_OUTPUT)
  if (pipe === null) return () => {}
  const timer = setInterval(() => {
    if (!pipe.isReaderGone) return
    clearInterval(timer)
    act()
  }, READER_CHECK_INTERVAL_MS)
  return () => clearInterval(timer)
}

/** Prints a warning to standard error. */
export function warn(message: string): void {
  process.stderr.write(`naru: ${message}\n`)
}

/** The `--quiet` option of every command that prints progress or a summary. */
export const QUIET_OPTION = [
  '-q, --quiet',
  'do not print progress or a summary; warnings and errors are still printed',
] as const
let isQuiet = false

/** Suppresses progress and summaries. `program.ts` calls this before the command runs. */
export function setQuiet(): void {
  isQuiet = true
}

/** Prints a success summary to standard error, unless `--quiet` is set. */
export function printSummary(line: string): void {
  if (!isQuiet) process.stderr.write(`${line}\n`)
}

/** Warns if the response headers show that an open transaction blocks later records. */
export function warnIfBlockedByTransaction(headers: Headers): void {
  if (headers.get('naru-held-by') === null) return
  warn('later records are not readable until an open transaction ends. Run naru transaction list to see it.')
}

/**
 * Prints record lines. A pipe receives the exact bytes. On a terminal, control characters are replaced by JSON escapes,
 * which does not change the JSON values.
 */
export function printRecords(lines: string | Uint8Array): Promise<void> {
  return print(escapeRecordsForTerminal(lines))
}

export function escapeRecordsForTerminal(lines: string | Uint8Array): string | Uint8Array {
  if (!isTerminal) return lines
  return escapeControlCharsPerLine(typeof lines === 'string' ? lines : new TextDecoder().decode(lines))
}

export const OUTPUT_FORMATS = ['table', 'wide', 'json', 'ndjson'] as const
type OutputFormat = (typeof OUTPUT_FORMATS)[number]
let outputFormat: OutputFormat = 'table'

/** Sets the output format chosen with `-o`. `program.ts` calls this before the command runs. */
export function setOutputFormat(format: OutputFormat): void {
  outputFormat = format
}

/**
 * Prints an indented JSON document. With `-o ndjson`, prints it on one line, or one line per element of an array.
 * Control characters are replaced by equivalent JSON escapes.
 */
export function printJson(value: unknown): Promise<void> {
  if (outputFormat !== 'ndjson') return print(`${escapeControlCharsPerLine(JSON.stringify(value, null, 2))}\n`)
  const all: unknown[] = Array.isArray(value) ? value : [value]
  return print(escapeControlCharsPerLine(all.map((one) => `${JSON.stringify(one)}\n`).join('')))
}

export type TableCell = string | number | boolean | null | undefined
export type TableData = readonly [header: readonly string[], rows: readonly (readonly TableCell[])[]]

/** Prints a table, truncated to the terminal width unless `-o wide` is given. Output to a pipe is never truncated. */
export function printTable(header: readonly string[], rows: readonly (readonly TableCell[])[]): Promise<void> {
  return print(`${formatTable(header, rows, tableWidthMax()).join('\n')}\n`)
}

export function tableWidthMax(): number {
  // A terminal of unknown size reports 0 columns.
  return (isTerminal && outputFormat !== 'wide' && process.stdout.columns) || Infinity
}

/** Columns up to this width are never truncated, so that IDs, times and addresses stay complete. */
const UNTRUNCATED_CHARS_MAX = 24
/** Minimum width of a truncated column. */
const TRUNCATED_CHARS_MIN = 12

/**
 * Matches table cells that contain a quantity: a number with a fraction or a unit. Digits alone do not match, because
 * they may be a name or a list with one element.
 */
const QUANTITY_PATTERN = /^\d+(?:\.\d+|(?:\.\d+)? ?(?:[KMGT]iB|[Bsmhd%×]))$/

function isQuantity(cell: TableCell): boolean {
  return typeof cell === 'number' || (typeof cell === 'string' && QUANTITY_PATTERN.test(cell))
}

/**
 * Formats a table as lines. Each column is as wide as its longest cell, numeric columns are right-aligned, and missing
 * values appear as `-`. If the table exceeds `widthMax`, the widest columns are truncated with `…`.
 */
export function formatTable(
  header: readonly string[],
  rows: readonly (readonly TableCell[])[],
  widthMax = Infinity,
): string[] {
  const cells = [
    header,
    ...rows.map((row) =>
      row.map((cell) => (cell === null || cell === undefined ? '-' : escapeControlChars(String(cell)))),
    ),
  ]
  const widths = header.map((_, column) => Math.max(...cells.map((row) => (row[column] ?? '').length)))
  const cuttable = [...widths.keys()].filter((at) => widths[at] > UNTRUNCATED_CHARS_MAX)
  for (let over = widths.reduce((sum, width) => sum + width + 2, -2) - widthMax; over > 0; over--) {
    const widest = cuttable.toSorted((a, b) => widths[b] - widths[a]).at(0)
    if (widest === undefined || widths[widest] <= TRUNCATED_CHARS_MIN) break
    widths[widest]--
  }
  const fitCell = (cell: string, width: number): string => (cell.length > width ? `${cell.slice(0, width - 1)}…` : cell)
  const isRight = header.map((_, column) => {
    const given = rows.map((row) => row[column]).filter((cell) => cell !== null && cell !== undefined)
    return given.length > 0 && given.every(isQuantity)
  })
  const placed = (cell: string, at: number): string =>
    isRight[at] ? cell.padStart(widths[at]) : fitCell(cell, widths[at]).padEnd(widths[at])
  return cells.map((row) => row.map(placed).join('  ').trimEnd())
}

/** Process exit codes. `program.ts` documents their meanings. */
export const EXIT_CODES = {
  failed: 1,
  usage: 2,
  unhealthy: 3,
  notAllowed: 4,
  tryAgain: 5,
  drift: 6,
  settings: 78,
} as const

/** Returns the exit code for a graceful stop after a signal: 128 plus the signal number, as shells report it. */
export function exitCodeForSignal(signal: NodeJS.Signals): number {
  return 128 + constants.signals[signal]
}

/** An error whose message is shown to the user unchanged. */
export class CommandError extends Error {
  readonly exitCode: number

  constructor(message: string, exitCode: number = EXIT_CODES.failed) {
    super(message)
    this.exitCode = exitCode
  }
}

/** Appends the outcome of a partly completed command to an error's message. Keeps the error's exit code. */
export function appendOutcomeToError(error: unknown, outcome: string): CommandError {
  const why = error instanceof Error ? error.message : String(error)
  return new CommandError(`${why} (${outcome})`, error instanceof CommandError ? error.exitCode : undefined)
}

/** An error for invalid or conflicting command-line arguments. */
export class UsageError extends CommandError {
  constructor(message: string) {
    super(message, EXIT_CODES.usage)
  }
}

/**
 * A progress display on standard error. Each update overwrites the previous one. It is disabled by `-q` or if standard
 * error is not a terminal.
 */
export class ProgressDisplay {
  readonly #isVisible = process.stderr.isTTY && !isQuiet
  #renderedAtMs = -Infinity
  /** Escape sequence that erases the text currently displayed. */
  #eraser = ''

  /** Redraws at most ten times per second. `text` is called only for a redraw and may return several lines. */
  show(text: () => string): void {
    if (!this.#isVisible) return
    const now = performance.now()
    if (now - this.#renderedAtMs < 100) return
    this.#renderedAtMs = now
    // Truncate each line, because a wrapped line would not be erased completely.
    const width = (process.stderr.columns || 80) - 1
    const lines = text().split('\n')
    process.stderr.write(this.#eraser + lines.map((line) => line.slice(0, width)).join('\n'))
    this.#eraser = `\r${'\x1b[A'.repeat(lines.length - 1)}\x1b[J`
  }

  /** Erases the progress display, so that the next output starts on a clean line. */
  end(): void {
    if (this.#eraser !== '') process.stderr.write(this.#eraser)
    this.#eraser = ''
  }
}

/** Formats a record count, such as `1 record` or `2 records`. */
export function formatRecordCount(count: number): string {
  return `${count} ${count === 1 ? 'record' : 'records'}`
}

/** Formats a byte count for display, such as `4.2 MiB`. The result is not meant to be parsed. */
export function formatBytes(bytes: number): string {
  if (bytes < 1024) return `${bytes} B`
  const units = ['KiB', 'MiB', 'GiB', 'TiB']
  let value = bytes / 1024
  let unit = 0
  while (value >= 1024 && unit < units.length - 1) {
    value /= 1024
    unit++
  }
  return `${value.toFixed(value < 10 ? 1 : 0)} ${units[unit]}`
}

/** Formats a duration in a single unit, rounded down, such as `3m` or `2h`. */
export function formatAge(ms: number | null | undefined): string | undefined {
  if (ms === null || ms === undefined) return undefined
  const seconds = Math.floor(ms / 1_000)
  if (seconds < 60) return `${seconds}s`
  if (seconds < 3_600) return `${Math.floor(seconds / 60)}m`
  return seconds < 172_800 ? `${Math.floor(seconds / 3_600)}h` : `${Math.floor(seconds / 86_400)}d`
}

/**
 * Formats a transfer rate and the time left, such as `4.0 MiB/s, 2m to go`. Omits the time if `leftBytes` is null or
 * the rate is zero.
 */
export function formatTransferRate(bytesPerS: number, leftBytes: number | null): string {
  const left =
    leftBytes === null || bytesPerS <= 0 ? '' : `, ${formatAge((1_000 * Math.max(0, leftBytes)) / bytesPerS)} to go`
  return `${formatBytes(Math.round(bytesPerS))}/s${left}`
}
