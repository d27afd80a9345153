// What commands print. Results go to standard output: a table, or one JSON document with `--json`. Everything that is said beside a
// result, progress and warnings, goes to standard error, so that a pipe gets nothing but records. Text of other origin (names, records,
// messages of a broker) is escaped where it could act on a terminal.

import { isatty } from 'node:tty'
import { escaped, escapedLines } from '../../core/base/index.ts'
import { outputPipe } from '../host/index.ts'

const STANDARD_OUTPUT = 1
/** How often a pipe is asked whether it still has a reader. */
const READER_LOOK_MS = 200

/**
 * Asked of the descriptor: the stream `process.stdout` makes it non-blocking as soon as it is touched, and `Bun.write` then begins
 * again from the start when a pipe took a part only.
 */
export const isTerminal: boolean = isatty(STANDARD_OUTPUT)

/**
 * Resolves when everything is written, also when a full pipe makes that take a while: a command may exit right after its last write.
 * When the reader of a pipe is gone (`| head`), the command exits quietly.
 */
export async function print(output: string | Uint8Array): Promise<void> {
  if (!(await isPrinted(output))) process.exit(0)
}

/** Returns false when the reader of the pipe is gone. */
export async function isPrinted(output: string | Uint8Array): Promise<boolean> {
  // Bun takes it for the whole content where standard output is a file, and would empty that.
  if (output.length === 0) return true
  try {
    await Bun.write(Bun.stdout, output)
    return true
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'EPIPE') return false
    throw new CommandFailed(
      `cannot write to standard output: ${error instanceof Error ? error.message : String(error)}`,
    )
  }
}

/**
 * Calls `act` once when the reader of standard output has ended, also while nothing is written: a command that waits for records would
 * otherwise notice only at the next one. The kernel reports it to a write or to a question, so this asks. Returns what ends the watch.
 */
export function onReaderGone(act: () => void): () => void {
  const pipe = outputPipe(STANDARD_OUTPUT)
  if (pipe === null) return () => {}
  const timer = setInterval(() => {
    if (!pipe.isReaderGone) return
    clearInterval(timer)
    act()
  }, READER_LOOK_MS)
  return () => clearInterval(timer)
}

/** Says something beside the result. */
export function warn(message: string): void {
  process.stderr.write(`naru: ${message}\n`)
}

/** The option of every command that shows progress, or sums up beside its result. */
export const QUIET = [
  '-q, --quiet',
  'do not print progress or a summary; warnings and errors are still printed',
] as const
let isQuiet = false

/** `program.ts` calls this before the command runs. */
export function setQuiet(): void {
  isQuiet = true
}

/** Says that all went well, where standard output has no result for it. */
export function sumUp(line: string): void {
  if (!isQuiet) process.stderr.write(`${line}\n`)
}

/** At the end of what can be read: says so where there is more. */
export function warnIfHeld(headers: Headers): void {
  if (headers.get('naru-held-by') === null) return
  warn('later records are not readable until an open transaction ends. Run naru transaction list to see it.')
}

/** Prints lines of records. A pipe gets the exact bytes. On a terminal control characters are escaped, which leaves the JSON equivalent. */
export function printRecords(lines: string | Uint8Array): Promise<void> {
  return print(recordsShown(lines))
}

export function recordsShown(lines: string | Uint8Array): string | Uint8Array {
  if (!isTerminal) return lines
  return escapedLines(typeof lines === 'string' ? lines : new TextDecoder().decode(lines))
}

export const FORMS = ['table', 'wide', 'json', 'ndjson'] as const
type Form = (typeof FORMS)[number]
let form: Form = 'table'

/** What `-o` says. `program.ts` calls this before the command runs. */
export function setForm(asked: Form): void {
  form = asked
}

/**
 * Prints one document, indented; with `-o ndjson` on one line, or a line for each of a list. Control characters are escaped as JSON has it,
 * which leaves the document equivalent.
 */
export function printJson(value: unknown): Promise<void> {
  if (form !== 'ndjson') return print(`${escapedLines(JSON.stringify(value, null, 2))}\n`)
  const all: unknown[] = Array.isArray(value) ? value : [value]
  return print(escapedLines(all.map((one) => `${JSON.stringify(one)}\n`).join('')))
}

export type Cell = string | number | boolean | null | undefined
export type Table = readonly [header: readonly string[], rows: readonly (readonly Cell[])[]]

/** On a terminal it is cut to the width of that, unless `-o wide` is said. A pipe gets every cell whole. */
export function printTable(header: readonly string[], rows: readonly (readonly Cell[])[]): Promise<void> {
  return print(`${tableText(header, rows, tableWidthMax()).join('\n')}\n`)
}

export function tableWidthMax(): number {
  // A terminal that does not know its size says 0.
  return (isTerminal && form !== 'wide' && process.stdout.columns) || Infinity
}

/** A column up to this width is not cut: ids, times and addresses stay whole. */
const WHOLE_CHARS_MAX = 24
/** What is left at least of one that is. */
const CUT_CHARS_MIN = 12

/** A text that is a number with a fraction or a unit. Digits alone are a name, or a list of one. */
const AMOUNT = /^\d+(?:\.\d+|(?:\.\d+)? ?(?:[KMGT]iB|[Bsmhd%×]))$/

function isAmount(cell: Cell): boolean {
  return typeof cell === 'number' || (typeof cell === 'string' && AMOUNT.test(cell))
}

/**
 * Columns as wide as their longest cell, two spaces apart, those of amounts to the right; a cell without a value is `-`. Where that is more
 * than `widthMax` the widest columns give way, and a cell that was cut ends with `…`.
 */
export function tableText(
  header: readonly string[],
  rows: readonly (readonly Cell[])[],
  widthMax = Infinity,
): string[] {
  const cells = [
    header,
    ...rows.map((row) => row.map((cell) => (cell === null || cell === undefined ? '-' : escaped(String(cell))))),
  ]
  const widths = header.map((_, column) => Math.max(...cells.map((row) => (row[column] ?? '').length)))
  const cuttable = [...widths.keys()].filter((at) => widths[at] > WHOLE_CHARS_MAX)
  for (let over = widths.reduce((sum, width) => sum + width + 2, -2) - widthMax; over > 0; over--) {
    const widest = cuttable.toSorted((a, b) => widths[b] - widths[a]).at(0)
    if (widest === undefined || widths[widest] <= CUT_CHARS_MIN) break
    widths[widest]--
  }
  const shown = (cell: string, width: number): string => (cell.length > width ? `${cell.slice(0, width - 1)}…` : cell)
  const isRight = header.map((_, column) => {
    const given = rows.map((row) => row[column]).filter((cell) => cell !== null && cell !== undefined)
    return given.length > 0 && given.every(isAmount)
  })
  const placed = (cell: string, at: number): string =>
    isRight[at] ? cell.padStart(widths[at]) : shown(cell, widths[at]).padEnd(widths[at])
  return cells.map((row) => row.map(placed).join('  ').trimEnd())
}

/** How a command ends, for scripts: the table in program.ts says what each means. */
export const EXIT = { failed: 1, usage: 2, unhealthy: 3, notAllowed: 4, tryAgain: 5, settings: 78 } as const

/** That of a command which has ended early, and in order, because of a signal: as a shell tells one that the signal has ended. */
export function exitCodeAfter(signal: NodeJS.Signals): number {
  return signal === 'SIGINT' ? 130 : 143
}

/** A failure whose message is meant for the user as it is. */
export class CommandFailed extends Error {
  readonly exitCode: number

  constructor(message: string, exitCode: number = EXIT.failed) {
    super(message)
    this.exitCode = exitCode
  }
}

/** The arguments were not understood, or do not go together. */
export class Misused extends CommandFailed {
  constructor(message: string) {
    super(message, EXIT.usage)
  }
}

/** Progress on standard error, redrawn in place. It prints nothing when standard error is no terminal, or with `-q`. */
export class Progress {
  readonly #isShown = process.stderr.isTTY && !isQuiet
  #shownAtMs = -Infinity
  /** Removes what is drawn. */
  #eraser = ''

  /** Draws at most ten times a second; `text` is called only when it is drawn, and may have several lines. */
  show(text: () => string): void {
    if (!this.#isShown) return
    const now = performance.now()
    if (now - this.#shownAtMs < 100) return
    this.#shownAtMs = now
    // A line that wraps would not be removed whole.
    const width = (process.stderr.columns || 80) - 1
    const lines = text().split('\n')
    process.stderr.write(this.#eraser + lines.map((line) => line.slice(0, width)).join('\n'))
    this.#eraser = `\r${'\x1b[A'.repeat(lines.length - 1)}\x1b[J`
  }

  /** Removes it, so that what is printed next begins on a clean line. */
  end(): void {
    if (this.#eraser !== '') process.stderr.write(this.#eraser)
    this.#eraser = ''
  }
}

/** Formats a record count, such as `1 record` or `2 records`. */
export function recordsText(count: number): string {
  return `${count} ${count === 1 ? 'record' : 'records'}`
}

/** Such as `4.2 MiB`, for people; nothing parses it again. */
export function bytesText(bytes: number): string {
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

/** `3m`, `2h`: the largest unit that says it. */
export function ageText(ms: number | null | undefined): string | undefined {
  if (ms === null || ms === undefined) return undefined
  const seconds = Math.floor(ms / 1_000)
  if (seconds < 60) return `${seconds}s`
  if (seconds < 3_600) return `${Math.floor(seconds / 60)}m`
  return seconds < 172_800 ? `${Math.floor(seconds / 3_600)}h` : `${Math.floor(seconds / 86_400)}d`
}

/** `4.0 MiB/s, 2m to go`; without the time where it is not known how much is left, or nothing moves. */
export function paceText(bytesPerS: number, leftBytes: number | null): string {
  const left =
    leftBytes === null || bytesPerS <= 0 ? '' : `, ${ageText((1_000 * Math.max(0, leftBytes)) / bytesPerS)} to go`
  return `${bytesText(Math.round(bytesPerS))}/s${left}`
}
