// Parses the start and end positions of a fetch from query parameters:
//
//   from   earliest · latest · <offset> (single-partition routes) · -N (the last N of each partition) · @<time>
//   until  latest · @<time> · <cursor>
//   time   RFC 3339 with a zone · Unix milliseconds · -24h (relative to now)
//
// Query decoding may turn the `+` of a zone offset into a space, so a space is read as `+`. A number small enough to be
// Unix seconds and a time without a zone are both rejected, with a suggested correction.

import { limits } from '../../core/foundation/base/index.ts'
import type { FetchStart, FetchEndBound } from '../../core/data/contracts/index.ts'
import { readCursor } from './cursor.ts'
import { parseDurationMs } from './duration-size.ts'
import { Problem } from './problems/problem.ts'

const INTEGER = /^(?:0|[1-9][0-9]{0,15})$/
const RFC_3339 = /^(\d{4}-\d\d-\d\d)[Tt ](\d\d:\d\d:\d\d(?:\.\d{1,9})?)([Zz]|[+ -]\d\d:\d\d)?$/
/**
 * Smaller timestamps are assumed to be in seconds. This value is March 1973 in milliseconds and the year 5138 in
 * seconds.
 */
const SECONDS_BELOW = 100_000_000_000

/** A fetch start position other than a cursor. */
export type StartPosition = Exclude<FetchStart, { kind: 'cursor' }>

export function parseStartParameter(
  text: string,
  nowMs: number,
  onePartition: boolean,
  parameter: 'from' | 'to' | 'until' = 'from',
): StartPosition | Problem {
  if (text === 'earliest' || text === 'latest') return { kind: text }
  if (text.startsWith('@')) {
    const ms = parseTimeParam(text.slice(1), nowMs, parameter)
    return ms instanceof Problem ? ms : { kind: 'time', ms }
  }
  if (text.startsWith('-') && INTEGER.test(text.slice(1))) {
    const count = Number(text.slice(1))
    return Number.isSafeInteger(count) ? { kind: 'last', count } : malformed(parameter)
  }
  if (INTEGER.test(text) && Number.isSafeInteger(Number(text))) {
    if (onePartition) return { kind: 'offset', offset: Number(text) }
    return new Problem(
      'invalid',
      'A plain offset applies to a single partition. Use …/partitions/{partition}/records?from=42, or give an ' +
        'offset per partition with cursor=0.42_1.17 (partition 0 at offset 42, partition 1 at offset 17).',
      { parameter },
    )
  }
  if (parseDurationMs(text.replace(/^-/, '')) !== null)
    return new Problem(
      'malformed',
      `${parameter} must be a position. For that long ago, write @-${text.replace(/^-/, '')}`,
      { parameter },
    )
  return malformed(parameter)
}

export function parseUntilPosition(text: string, nowMs: number): FetchEndBound | Problem {
  if (text === 'latest') return { kind: 'latest' }
  if (text.startsWith('@')) {
    const ms = parseTimeParam(text.slice(1), nowMs, 'until')
    return ms instanceof Problem ? ms : { kind: ms > nowMs ? 'future' : 'time', ms }
  }
  if (!text.includes('.')) return malformed('until')
  const entries = readCursor(text, 'until')
  return entries instanceof Problem ? entries : { kind: 'cursor', entries }
}

/**
 * Parses the text after `@` to Unix milliseconds. If the time is expected to be in the future, pass null as `nowMs`.
 * Relative times such as `-24h` are then rejected.
 */
export function parseTimeParam(text: string, nowMs: number | null, parameter: string): number | Problem {
  const badTime = (): Problem => {
    const forms = `@2026-01-31T09:00:00Z${nowMs === null ? ' or @<Unix milliseconds>' : ', @<Unix milliseconds> or @-24h'}`
    return new Problem('malformed', `${parameter} must be a time such as ${forms}`, { parameter })
  }
  if (text.startsWith('-')) {
    const before = parseDurationMs(text.slice(1))
    return before === null || nowMs === null ? badTime() : Math.max(0, nowMs - before)
  }
  if (INTEGER.test(text)) {
    const ms = Number(text)
    if (!Number.isSafeInteger(ms)) return badTime()
    if (ms > 0 && ms < SECONDS_BELOW) {
      return invalid(parameter, `${text} looks like seconds, but the time must be in milliseconds: use ${text}000`)
    }
    if (ms > limits.TIMESTAMP_MS_MAX) {
      return invalid(parameter, `${text} is after the year 9999. The time must be in milliseconds, not microseconds.`)
    }
    return ms
  }
  const match = RFC_3339.exec(text)
  if (match === null) return badTime()
  const [, date, time, zone] = match
  if (zone === undefined)
    return invalid(parameter, `the time needs a time zone: use ${date}T${time}Z or an offset such as +09:00`)
  const ms = Date.parse(`${date}T${time}${zone.replace(' ', '+').toUpperCase()}`)
  // `Date.parse` rolls 30 February over to March and 24:00 to the next day, so accept only dates that round-trip.
  const isInCalendar =
    !Number.isNaN(ms) && new Date(Date.parse(`${date}T${time}Z`)).toISOString().startsWith(text.slice(0, 10))
  if (!isInCalendar) return invalid(parameter, 'the date or time does not exist in the calendar')
  // An offset can move the first or last day beyond the times that a record can have.
  return Math.min(Math.max(ms, limits.TIMESTAMP_MS_MIN), limits.TIMESTAMP_MS_MAX)
}

function invalid(parameter: string, message: string): Problem {
  return new Problem('invalid', `${parameter}: ${message}`, { parameter })
}

function malformed(parameter: 'from' | 'to' | 'until'): Problem {
  const forms =
    parameter !== 'until'
      ? 'earliest, latest, an offset, -N (such as -10 for the last 10 records of each partition) or @<time> (such as ' +
        '@2026-01-31T09:00:00Z)'
      : `latest, @<time> (such as @2026-01-31T09:00:00Z) or a cursor of at most ${limits.CURSOR_BYTES_MAX} bytes`
  return new Problem('malformed', `${parameter} must be ${forms}`, { parameter })
}
