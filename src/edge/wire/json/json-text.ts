// Decodes strings and other values from syntax-checked JSON. Used only by the few callers that need a value instead of
// its bytes.

import { createInt32ViewForJsonScan, skipJsonSpace, skipJsonValue } from '../../../core/storage/record/index.ts'

const QUOTE = 0x22
const BACKSLASH = 0x5c
const decoder = new TextDecoder('utf-8', { ignoreBOM: true })
const ZERO = 0x30
const OPEN_ARRAY = 0x5b
const COMMA = 0x2c
/** The length of a Unicode escape such as `\u0072`. */
const ESCAPE_BYTES = 6

/** Decodes a span of UTF-8 bytes. */
export function decodeUtf8Span(bytes: Uint8Array, start: number, end: number): string {
  return decoder.decode(bytes.subarray(start, end))
}

/** Parses a span like `JSON.parse`, with fast paths for positive integers and for strings without escapes. */
export function parseJsonSpan(bytes: Uint8Array, start: number, end: number): unknown {
  if (isPlainString(bytes, start, end)) return decodeUtf8Span(bytes, start + 1, end - 1)
  return parseSmallInteger(bytes, start, end) ?? JSON.parse(decodeUtf8Span(bytes, start, end))
}

/** Whether the span is a short string of printable ASCII without escapes. */
function isPlainString(bytes: Uint8Array, start: number, end: number): boolean {
  if (end - start < 2 || end - start > 64 || bytes[start] !== QUOTE || bytes[end - 1] !== QUOTE) return false
  for (let at = start + 1; at < end - 1; at++)
    if (bytes[at] < 0x20 || bytes[at] > 0x7e || bytes[at] === QUOTE || bytes[at] === BACKSLASH) return false
  return true
}

/** Parses up to 15 digits without a leading zero. Returns null for any other input. */
function parseSmallInteger(bytes: Uint8Array, start: number, end: number): number | null {
  if (end - start > 15 || end === start || bytes[start] === ZERO) return null
  let value = 0
  for (let at = start; at < end; at++) {
    const digit = bytes[at] - ZERO
    if (digit < 0 || digit > 9) return null
    value = value * 10 + digit
  }
  return value
}

/** Parses a JSON string, given as a span that includes its quotes. */
export function parseJsonStringSpan(bytes: Uint8Array, start: number, end: number): string {
  return parseJsonSpan(bytes, start, end) as string
}

/**
 * Yields the source text of each element of the first JSON array in `bytes`. The JSON comes from a broker, so no depth
 * limit applies.
 */
export function* iterateJsonArray(bytes: Uint8Array): Iterable<string> {
  const words = createInt32ViewForJsonScan(bytes)
  const end = bytes.length
  for (let at = bytes.indexOf(OPEN_ARRAY); ;) {
    const start = skipJsonSpace(bytes, at + 1, end)
    const after = skipJsonValue(bytes, start, end, words, Infinity)
    // The array is empty.
    if (after < 0) return
    yield decodeUtf8Span(bytes, start, after)
    at = skipJsonSpace(bytes, after, end)
    if (bytes[at] !== COMMA) return
  }
}

/**
 * Whether the quoted JSON string in the span equals the ASCII string `text`. Escapes make a string longer, so the span
 * is parsed only if it is longer than `text`.
 */
export function jsonStringEquals(bytes: Uint8Array, start: number, end: number, text: string): boolean {
  const length = end - start - 2
  if (length !== text.length) {
    return (
      length > text.length && length <= text.length * ESCAPE_BYTES && parseJsonStringSpan(bytes, start, end) === text
    )
  }
  for (let i = 0; i < length; i++) if (bytes[start + 1 + i] !== text.charCodeAt(i)) return false
  return true
}
