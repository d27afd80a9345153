// Headers that are stored once for all records of a batch, such as the trace context of a request. They form a unit, so
// a record that already has the first of them receives none. They are encoded like record headers, after a count:
//
//   u8 count · { varint name length · name · varint value length · value }…

import { limits, readVarint, varintBytes, varintEnd, writeVarint } from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import type { RecordFieldSpans } from '../record/record.ts'

export type HeaderNameValuePair = readonly [name: string, value: string]

const encoder = new TextEncoder()
const NO_BYTES = new Uint8Array(0)

/** Encodes shared headers. Together they must fit the header limits of one record. */
export function encodeSharedHeaders(headers: readonly HeaderNameValuePair[]): Uint8Array {
  const parts = headers.flat().map((text) => encoder.encode(text))
  const bytes = new Uint8Array(1 + parts.reduce((sum, part) => sum + varintBytes(part.length) + part.length, 0))
  bytes[0] = headers.length
  let at = 1
  for (const part of parts) {
    at = writeVarint(bytes, at, part.length)
    bytes.set(part, at)
    at += part.length
  }
  return bytes
}

/** Validates the shared headers in `bytes[at, end)`. Returns an error message, or null if they are valid. */
export function validateSharedHeaders(bytes: Uint8Array, at: number, end: number, codec: Codec | null): string | null {
  if (at >= end || bytes[at] === 0 || bytes[at] > limits.RECORD_HEADERS_MAX) return 'the shared header count is invalid'
  if (end - at > limits.RECORD_HEADERS_BYTES_MAX) return 'the shared headers are too long'
  let parts = bytes[at++] * 2
  for (; parts > 0; parts--) {
    const partBytes = readVarint(bytes, at, end)
    if (partBytes < 0 || partBytes > end - varintEnd) return 'a shared header is truncated'
    const start = varintEnd
    at = start + partBytes
    if (codec !== null && !codec.isUtf8(bytes.subarray(start, at))) return 'a shared header is not valid UTF-8'
  }
  return at === end ? null : 'extra bytes follow the shared headers'
}

/**
 * Merges shared headers into records. It reuses one buffer, so a record's headers are valid only until the next call.
 */
export class SharedHeaderMerger {
  #bytes = NO_BYTES

  /**
   * Appends the validated `shared` headers to the record's own. Leaves the record unchanged if it would exceed the
   * header limits.
   */
  add(record: RecordFieldSpans, shared: Uint8Array): void {
    const { headersStart, headersEnd, headerCount } = record
    const ownBytes = headersEnd - headersStart
    const sharedBytes = shared.length - 1
    if (headerCount + shared[0] > limits.RECORD_HEADERS_MAX) return
    if (ownBytes + sharedBytes > limits.RECORD_HEADERS_BYTES_MAX || hasFirstSharedHeader(record, shared)) return
    if (this.#bytes.length === 0) this.#bytes = new Uint8Array(limits.RECORD_HEADERS_BYTES_MAX)
    this.#bytes.set(record.headers.subarray(headersStart, headersEnd))
    this.#bytes.set(shared.subarray(1), ownBytes)
    record.headers = this.#bytes
    record.headersStart = 0
    record.headersEnd = ownBytes + sharedBytes
    record.headerCount += shared[0]
  }
}

/** Returns true if the record has a header with the same name as the first shared header. */
function hasFirstSharedHeader(
  { headers, headersStart, headersEnd, headerCount }: RecordFieldSpans,
  shared: Uint8Array,
): boolean {
  const firstBytes = readVarint(shared, 1, shared.length)
  const firstStart = varintEnd
  let at = headersStart
  for (let left = headerCount; left > 0; left--) {
    const nameBytes = readVarint(headers, at, headersEnd)
    const nameStart = varintEnd
    let same = 0
    while (same < firstBytes && headers[nameStart + same] === shared[firstStart + same]) same++
    if (nameBytes === firstBytes && same === firstBytes) return true
    const valueBytes = readVarint(headers, nameStart + nameBytes, headersEnd)
    at = varintEnd + valueBytes
  }
  return false
}
