// Regular-expression schemas for the OpenAPI document: bounded integers, durations, sizes, times, cursors and name
// lists. Each pattern accepts the same input as its parser (duration-size.ts, position.ts, cursor.ts), except for rules
// that a pattern cannot express, such as duplicates in a list or leap years.

import { z } from '@hono/zod-openapi'
import { limits } from '../../../core/foundation/base/index.ts'
import { POINTER_STEPS_MAX } from '../json/json-pointer.ts'

/** Matches an integer of up to fifteen digits. A JavaScript number represents all such integers exactly. */
const SAFE = '(0|[1-9][0-9]{0,14})'
const NAME = '[A-Za-z0-9._-]{1,249}'
const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
const DAY_MS = 24 * HOUR_MS
const UNITS = [
  ['ms', 1],
  ['s', 1_000],
  ['m', MINUTE_MS],
  ['h', HOUR_MS],
  ['d', DAY_MS],
] as const
const SIZE_UNITS = [
  ['B', 1],
  ['KiB', 1024],
  ['MiB', 1024 ** 2],
  ['GiB', 1024 ** 3],
] as const

/** Returns a pattern for the integers from `min` to `max` without leading zeros. `min` must be 0 or a power of ten. */
function integerRangePattern(min: number, max: number): string {
  const digits = String(max)
  const digitsAfterFirst = Math.max(0, String(min).length - 1)
  const branches = [digits]
  if (digits.length > 1 && min === 0) branches.push('0')
  if (digits.length > 2 && digitsAfterFirst <= digits.length - 2) {
    branches.push(`[1-9][0-9]{${digitsAfterFirst},${digits.length - 2}}`)
  }
  if (digits.length === 2 && digitsAfterFirst === 0) branches.push('[1-9]')
  // Match the numbers below `max` that have the same number of digits. Each alternative is a prefix of `max` followed
  // by a smaller digit.
  for (let at = 0; at < digits.length; at++) {
    const least = at === 0 && (digits.length > 1 || min > 0) ? 1 : 0
    const below = Number(digits[at]) - 1
    const rest = digits.length - at - 1
    if (below >= least)
      branches.push(`${digits.slice(0, at)}${below === least ? least : `[${least}-${below}]`}${'[0-9]'.repeat(rest)}`)
  }
  return `(${branches.join('|')})`
}

function amountPattern(min: number, max: number, units: readonly (readonly [string, number])[]): string {
  const amounts = units.flatMap(([unit, size]) => {
    const [least, most] = [Math.ceil(min / size), Math.floor(max / size)]
    return least > most ? [] : [`${integerRangePattern(least, most)}${unit}`]
  })
  return `(${amounts.join('|')})`
}

/** Returns the schema for a duration from `minMs` to `maxMs`. `minMs` must be 0 or a power of ten. */
export function durationTextSchema(maxMs: number, minMs = 0): z.ZodString {
  const least = minMs === 0 ? '' : `, and at least ${minMs}ms`
  return fullMatch(amountPattern(minMs, maxMs, UNITS), `a duration with a unit, such as 30s, 5m or 2h${least}`)
}

export function sizeTextSchema(maxBytes: number): z.ZodString {
  return fullMatch(amountPattern(0, maxBytes, SIZE_UNITS))
}

const ABSOLUTE_TIME = [
  // A number with fewer than 12 digits is probably in seconds, so it is excluded.
  `(0|[1-9][0-9]{11,13}|1[0-9]{14}|2[0-4][0-9]{13}|25[0-2][0-9]{12}|253[0-3][0-9]{11})`,
  '[0-9]{4}-((0[13578]|1[02])-(0[1-9]|[12][0-9]|3[01])|(0[469]|11)-(0[1-9]|[12][0-9]|30)|02-(0[1-9]|[12][0-9]))' +
    '[Tt ]([01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](\\.[0-9]{1,9})?([Zz]|[+ -]([01][0-9]|2[0-3]):[0-5][0-9])',
].join('|')
const TIME = `-(0|[1-9][0-9]{0,7})(ms|s|m|h|d)|${ABSOLUTE_TIME}`

const TOPIC_ID = '[a-z2-7]{20}'
const POSITION = `${integerRangePattern(0, limits.LIFETIME_PARTITIONS_MAX - 1)}\\.${SAFE}(-${SAFE})?(\\.${SAFE})?`
const PACKED_POSITIONS = 'p\\.[A-Za-z0-9.-]+'
const TOPIC_POSITIONS = `${TOPIC_ID}((_${POSITION})+|_${PACKED_POSITIONS})`
const NAMED_CURSOR = `${TOPIC_POSITIONS}(_${TOPIC_POSITIONS})*`
const CURSOR = `(${NAMED_CURSOR}|${POSITION}(_${POSITION})*)`

export const CursorTextSchema = fullMatch(CURSOR)
/** The name of a topic, group, queue or any other resource that clients name. */
export const ResourceNameSchema = fullMatch(NAME, 'a name of 1 to 249 characters from A-Z a-z 0-9 . _ -')
/** A cursor as returned in a response, which includes topic ids. */
export const ResponseCursorSchema = fullMatch(NAMED_CURSOR)
export const StartPositionTextSchema = fullMatch(`(earliest|latest|-${SAFE}|@(${TIME}))`)
/** A start position on a single-partition route, which also accepts a plain offset. */
export const PartitionStartPositionSchema = fullMatch(`(earliest|latest|-?${SAFE}|@(${TIME}))`)
/** The start position of a fetch or subscription, which can also be the state of an indexed topic. */
export const ReadStartSchema = fullMatch(`(earliest|latest|state|last:[1-9][0-9]{0,3}|-${SAFE}|@(${TIME}))`)
export const PartitionReadStartSchema = fullMatch(`(earliest|latest|state|last:[1-9][0-9]{0,3}|-?${SAFE}|@(${TIME}))`)
/** The cursor of a fetch or subscription, which has a suffix until the state is complete. */
export const ReadCursorSchema = fullMatch(`(${CURSOR})(_s\\.(0|[1-9][0-9]{0,5})(\\.(0|[1-9][0-9]{0,14}))?)?`)
/** A time, for which the `@` prefix is optional. */
export const TimeTextSchema = fullMatch(`@?(${TIME})`)
export const AbsoluteTimeTextSchema = fullMatch(`@?(${ABSOLUTE_TIME})`)
export const JsonPointerTextSchema = fullMatch(`(/([^/~]|~[01])*){0,${POINTER_STEPS_MAX}}`)
export const UntilPositionSchema = fullMatch(`(latest|@(${TIME})|${CURSOR})`)
export const TopicNameListSchema = fullMatch(`${NAME}(,${NAME}){0,${limits.FETCH_TOPICS_MAX - 1}}`)
export const TagListTextSchema = fullMatch(
  `[^,]{1,${limits.TAG_BYTES_MAX}}(,[^,]{1,${limits.TAG_BYTES_MAX}}){0,${limits.BATCH_TAGS_MAX - 1}}`,
)
/** Base64 in the standard alphabet, with or without padding. */
export const Base64TextSchema = fullMatch('([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}(==)?|[A-Za-z0-9+/]{3}=?)?')

/** Returns a schema for strings that match `source` entirely. `form` describes the format in the validation error. */
function fullMatch(source: string, form?: string): z.ZodString {
  return z.string().regex(new RegExp(`^${source}$`), form && `must be ${form}`)
}
