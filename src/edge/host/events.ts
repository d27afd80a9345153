// Writes the broker's log events to standard error, as JSON lines or as readable text for a terminal.
//
// Values are numbers, names and reasons. The core never passes payloads, keys or secrets (see `EventSink`). Some text
// comes from other hosts, so both formats escape control characters and bidirectional marks to prevent terminal and log
// injection.

import { escapeControlChars } from '../../core/foundation/base/index.ts'
import type { EventFields, EventLevel, EventSink } from '../../core/foundation/ports/index.ts'

/** The log format. `coloured` is text with ANSI escape sequences, for terminals only. */
export type EventFormat = 'text' | 'coloured' | 'json'

interface Palette extends Readonly<Record<EventLevel, string>> {
  readonly dim: string
  readonly plain: string
}

const COLOURS: Palette = {
  info: '\x1b[36m',
  warn: '\x1b[33m',
  error: '\x1b[31m',
  dim: '\x1b[2m',
  plain: '\x1b[0m',
}
const NO_COLOURS: Palette = { info: '', warn: '', error: '', dim: '', plain: '' }

export function createLogLineEventSink(
  format: EventFormat,
  write: (line: string) => void,
  now: () => number,
): EventSink {
  const palette = format === 'coloured' ? COLOURS : NO_COLOURS
  return (level, event, fields) => {
    const time = new Date(now()).toISOString()
    write(format === 'json' ? jsonLine(time, level, event, fields) : textLine(time, level, event, fields, palette))
  }
}

function jsonLine(time: string, level: EventLevel, event: string, fields: EventFields): string {
  return `${escapeControlChars(JSON.stringify({ time, level, event, ...fields }))}\n`
}

function textLine(time: string, level: EventLevel, event: string, fields: EventFields, palette: Palette): string {
  const { dim, plain } = palette
  let line = `${dim}${time.slice(11, 23)}${plain} ${palette[level]}${level.padEnd(5)}${plain} ${escapeControlChars(event)}`
  for (const [name, value] of Object.entries(fields))
    line += ` ${dim}${escapeControlChars(name)}=${plain}${formatValue(value)}`
  return `${line}\n`
}

/** Formats a field value, and quotes strings that are not a single plain word. */
function formatValue(value: string | number | boolean | null): string {
  return typeof value === 'string' && !/^[\w./:@+-]+$/.test(value)
    ? escapeControlChars(JSON.stringify(value))
    : String(value)
}
