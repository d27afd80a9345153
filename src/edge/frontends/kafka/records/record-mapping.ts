// The conventions that carry what only one of the two record formats can express.
//
// - A stored header is text. A Kafka header whose value is null or binary is stored as `name;null` or `name;base64`. So is
//   one whose name could be mistaken for these conventions.
// - A stored tombstone needs a key. A null value without a key is stored as an empty value with `NULL_VALUE_HEADER`.
// - A Kafka value has no type. It is stored as JSON if it is an object or array on one line. If that rule would change
//   the type of a stored value, a fetch appends `VALUE_TYPE_HEADER`, and a produce request consumes it.

import { Buffer, isUtf8 } from 'node:buffer'
import { WRITER_HEADER } from '../../../../core/data/produce/index.ts'
import { type RecordFieldSpans, skipJsonSpace } from '../../../../core/storage/record/index.ts'

export const NULL_VALUE_HEADER = 'naru-null-value'
export const VALUE_TYPE_HEADER = 'naru-value-type'
export const BASE64_SUFFIX = new TextEncoder().encode(';base64')

const ESCAPED_NAME = /^(.*);(null|base64)$/s
const [SEMICOLON, QUOTE, OPEN_BRACE, OPEN_BRACKET] = Buffer.from(';"{[')
const RESERVED_PREFIX = Buffer.from('naru-')

/** A quick test that is false for nearly every header name to which no convention applies. */
export function mayBeSpecialName(bytes: Uint8Array, start: number, end: number): boolean {
  if (bytes[start] === RESERVED_PREFIX[0] && bytes[start + 4] === RESERVED_PREFIX[4]) return true
  const nullAt = end - ';null'.length
  const base64At = end - ';base64'.length
  return (nullAt >= start && bytes[nullAt] === SEMICOLON) || (base64At >= start && bytes[base64At] === SEMICOLON)
}

/** Creates no view, whose allocation would cost more than decoding a header. */
export function textOf(bytes: Uint8Array, start: number, end: number, encoding: 'base64' | 'utf8' = 'utf8'): string {
  return Buffer.prototype.toString.call(bytes, encoding, start, end)
}

/** Writes the UTF-8 form of a text at `at`, where it must fit, and returns the position after it. */
export function writeText(bytes: Uint8Array, at: number, text: string): number {
  return at + Buffer.prototype.write.call(bytes, text, at)
}

/** Bytes without a view of their own. A view for each header would cause long garbage collections. */
export interface ByteRange {
  readonly bytes: Uint8Array
  readonly start: number
  readonly end: number
}

/** Whether the bytes are valid UTF-8. ASCII and most binary data need no view. */
export function isText(bytes: Uint8Array, start: number, end: number): boolean {
  for (let at = start; at < end; at++) {
    if (bytes[at] < 0x80) continue
    const startsCharacter = bytes[at] >= 0xc2 && at + 1 < end && (bytes[at + 1] & 0xc0) === 0x80
    return startsCharacter && isUtf8(bytes.subarray(at, end))
  }
  return true
}

/** Returns the stored form of a Kafka header, or null if it has none. */
export function escapeHeader(name: string, value: ByteRange | null): [name: string, value: string] | null {
  if (value === null) return name === WRITER_HEADER ? null : [`${name};null`, '']
  const { bytes, start, end } = value
  if (isText(bytes, start, end) && !ESCAPED_NAME.test(name) && name !== NULL_VALUE_HEADER)
    return [name, textOf(bytes, start, end)]
  return name === WRITER_HEADER ? null : [`${name};base64`, textOf(bytes, start, end, 'base64')]
}

let scratch = Buffer.alloc(0)

/** The result is valid until the next call. */
export function bytesOf(text: string, encoding: 'base64' | 'utf8' = 'utf8'): ByteRange {
  const bytesMax = Buffer.byteLength(text)
  if (bytesMax > scratch.length) scratch = Buffer.alloc(bytesMax)
  return { bytes: scratch, start: 0, end: scratch.write(text, encoding) }
}

/**
 * Reverses `escapeHeader`. A header that it cannot have produced stays as it is, so none becomes `naru-writer`. The
 * value is valid until the next call of `bytesOf`.
 */
export function unescapeHeader(name: string, value: string): [name: string, value: ByteRange | null] {
  const [, original, encoding] = ESCAPED_NAME.exec(name) ?? []
  if (original !== undefined) {
    const bytes = encoding === 'null' ? null : bytesOf(value, 'base64')
    const escaped = escapeHeader(original, bytes)
    if (escaped?.[0] === name && escaped[1] === value) return [original, bytes]
  }
  return [name, bytesOf(value)]
}

export function startsLikeContainer({ value, valueStart, valueEnd }: RecordFieldSpans): boolean {
  return valueEnd > valueStart && (value[valueStart] === OPEN_BRACE || value[valueStart] === OPEN_BRACKET)
}

/** Whether a JSON value is a string. */
export function isJsonString({ value, valueStart, valueEnd }: RecordFieldSpans): boolean {
  return value[skipJsonSpace(value, valueStart, valueEnd)] === QUOTE
}
