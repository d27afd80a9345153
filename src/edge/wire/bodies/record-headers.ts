// Encodes the string headers of a produced record into the caller's buffer. The storage format is `varint length · name
// · varint length · value` for each header, in the given order.

import { limits, writeVarint } from '../../../core/foundation/base/index.ts'
import {
  type RecordFieldSpans,
  skipJsonName,
  skipJsonSpace,
  skipJsonString,
  skipJsonValue,
  skipUnescapedJsonText,
  validateSurrogatePairs,
} from '../../../core/storage/record/index.ts'
import type { ByteWriter } from '../json/byte-writer.ts'
import { parseJsonSpan } from '../json/json-text.ts'
import { createBodyError, type BodyValidationError, jsonPointerSegment } from '../problems/body-error.ts'

const QUOTE = 0x22
const OPEN_OBJECT = 0x7b
const CLOSE_OBJECT = 0x7d
/**
 * Maximum number of headers for which duplicate names are detected by pairwise comparison. With more headers,
 * `JSON.parse` resolves duplicates.
 */
const COMPARED_MAX = 8
/**
 * Maximum size of the JSON text to parse. It is eight times the limit on the stored size. An escaped byte takes up to
 * six bytes of JSON, and the remaining margin is for whitespace.
 */
const JSON_BYTES_MAX = 8 * limits.RECORD_HEADERS_BYTES_MAX
const encoder = new TextEncoder()

/** Encodes headers from syntax-checked JSON. `words` is a 32-bit view of `bytes`. Returns an error or null. */
export function readJsonRecordHeaders(
  bytes: Uint8Array,
  start: number,
  end: number,
  words: Int32Array,
  record: RecordFieldSpans,
  into: ByteWriter,
): BodyValidationError | null {
  if (bytes[start] !== OPEN_OBJECT)
    return createBodyError('invalid', '/headers', 'must be an object with string values')
  const from = into.length
  const count = copyPlainHeaders(bytes, start, end, words, into)
  if (count >= 0) return setHeaders(record, into, from, count)
  into.length = from
  if (hasTooManyHeaders(bytes, start, end, words)) return tooManyHeadersError()
  if (end - start > JSON_BYTES_MAX) return headersTooLargeError()
  const headers = parseJsonSpan(bytes, start, end) as Record<string, unknown>
  return encodeHeaders(Object.entries(headers), record, into)
}

/**
 * Encodes headers that are already strings, from `Naru-Header-…` request headers or from decoded JSON. A header whose
 * name is in `encoded` is copied from there.
 */
export function encodeHeaders(
  headers: Iterable<readonly [string, unknown]>,
  record: RecordFieldSpans,
  into: ByteWriter,
  encoded?: ReadonlyMap<string, Uint8Array>,
): BodyValidationError | null {
  const from = into.length
  let count = 0
  for (const [name, value] of headers) {
    if (value === null) continue
    const bytes = encoded?.get(name)
    if (bytes === undefined) {
      const error = encodeHeader(name, value, into)
      if (error !== null) return createBodyError('invalid', `/headers${jsonPointerSegment(name)}`, error)
    } else into.append(bytes)
    if (into.length - from > limits.RECORD_HEADERS_BYTES_MAX) return headersTooLargeError()
    count++
  }
  return setHeaders(record, into, from, count)
}

/** Appends one header. If it is invalid, appends nothing and returns the reason. */
export function encodeHeader(name: string, value: unknown, into: ByteWriter): string | null {
  if (typeof value !== 'string') return 'a header value must be a string'
  if (name === '') return 'a header name must not be empty'
  const error = validateSurrogatePairs(name) ?? validateSurrogatePairs(value)
  if (error !== null) return error
  for (const text of [name, value]) {
    const utf8 = encoder.encode(text)
    into.reserve(utf8.length + 5)
    into.length = writeVarint(into.bytes, into.length, utf8.length)
    into.copy(utf8, 0, utf8.length)
  }
  return null
}

/** Checks the limits and sets the record's header span to the bytes written after `from`. */
function setHeaders(
  record: RecordFieldSpans,
  into: ByteWriter,
  from: number,
  count: number,
): BodyValidationError | null {
  if (count > limits.RECORD_HEADERS_MAX) return tooManyHeadersError()
  if (into.length - from > limits.RECORD_HEADERS_BYTES_MAX) return headersTooLargeError()
  record.headers = into.bytes
  record.headersStart = from
  record.headersEnd = into.length
  record.headerCount = count
  return null
}

/** Whether the object has more distinct names than the limit. Scans at most `JSON_BYTES_MAX` bytes. */
function hasTooManyHeaders(bytes: Uint8Array, start: number, end: number, words: Int32Array): boolean {
  const names = new Set<unknown>()
  const scanEnd = Math.min(end, start + JSON_BYTES_MAX)
  for (let at = skipJsonSpace(bytes, start + 1, scanEnd); at < scanEnd && bytes[at] === QUOTE;) {
    const valueStart = skipJsonName(bytes, at, scanEnd, words)
    if (valueStart < 0) return false
    names.add(parseJsonSpan(bytes, at, skipJsonString(bytes, at, scanEnd, words)))
    if (names.size > limits.RECORD_HEADERS_MAX) return true
    const valueEnd = skipJsonValue(bytes, valueStart, scanEnd, words)
    if (valueEnd < 0) return false
    at = skipJsonSpace(bytes, skipJsonSpace(bytes, valueEnd, scanEnd) + 1, scanEnd)
  }
  return false
}

function tooManyHeadersError(): BodyValidationError {
  return createBodyError('too-large', '/headers', `a record can have at most ${limits.RECORD_HEADERS_MAX} headers`)
}

function headersTooLargeError(): BodyValidationError {
  return createBodyError(
    'too-large',
    '/headers',
    `the encoded headers exceed the limit of ${limits.RECORD_HEADERS_BYTES_MAX} bytes`,
  )
}

/**
 * Fast path that copies headers without decoding them. Returns their count, or -1 if the slow path is needed because of
 * escapes, duplicate names or too many headers.
 */
function copyPlainHeaders(bytes: Uint8Array, start: number, end: number, words: Int32Array, into: ByteWriter): number {
  const from = into.length
  if (end - start > limits.RECORD_HEADERS_BYTES_MAX) return -1
  into.reserve(end - start)
  let at = skipJsonSpace(bytes, start + 1, end)
  let count = 0
  while (bytes[at] !== CLOSE_OBJECT) {
    if (count === COMPARED_MAX) return -1
    const nameStart = at + 1
    at = skipUnescapedJsonText(bytes, nameStart, end, words)
    if (bytes[at] !== QUOTE || at === nameStart) return -1
    if (hasName(into.bytes, from, into.length, bytes, nameStart, at)) return -1
    copyText(into, bytes, nameStart, at)
    // Skip the colon to reach the value.
    at = skipJsonSpace(bytes, skipJsonSpace(bytes, at + 1, end) + 1, end)
    if (bytes[at] !== QUOTE) return -1
    const valueStart = at + 1
    at = skipUnescapedJsonText(bytes, valueStart, end, words)
    if (bytes[at] !== QUOTE) return -1
    copyText(into, bytes, valueStart, at)
    count++
    at = skipJsonSpace(bytes, at + 1, end)
    if (bytes[at] !== CLOSE_OBJECT) at = skipJsonSpace(bytes, at + 1, end)
  }
  return count
}

function copyText(into: ByteWriter, bytes: Uint8Array, start: number, end: number): void {
  into.reserve(5)
  into.length = writeVarint(into.bytes, into.length, end - start)
  into.copy(bytes, start, end)
}

/** Whether the encoded headers in `from…to` already contain the name. */
function hasName(
  stored: Uint8Array,
  from: number,
  to: number,
  bytes: Uint8Array,
  nameStart: number,
  nameEnd: number,
): boolean {
  let at = from
  for (let isName = true; at < to; isName = !isName) {
    let partBytes = stored[at++] & 0x7f
    // Lengths are below 2^14 here, so the varint has at most two bytes.
    if (stored[at - 1] >= 0x80) partBytes |= stored[at++] << 7
    if (isName && partBytes === nameEnd - nameStart) {
      let same = 0
      while (same < partBytes && stored[at + same] === bytes[nameStart + same]) same++
      if (same === partBytes) return true
    }
    at += partBytes
  }
  return false
}
