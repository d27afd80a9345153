// Headers that all records of a batch have: what a request says once, such as its trace context. They belong together, so a record that
// has the first of them itself gets none. They are stored as headers of a record are, behind their count:
//
//   u8 count · { varint name bytes · name · varint value bytes · value }…

import { limits, readVarint, varintBytes, varintEnd, writeVarint } from '../../base/index.ts'
import type { Codec } from '../../ports/index.ts'
import type { RecordSpans } from '../record/record.ts'

export type HeaderText = readonly [name: string, value: string]

const encoder = new TextEncoder()

/** Together within the bounds of the headers of one record. */
export function sharedHeaders(headers: readonly HeaderText[]): Uint8Array {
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

/** What is wrong with shared headers from `at` to `end`. Null: nothing. */
export function sharedHeadersFault(bytes: Uint8Array, at: number, end: number, codec: Codec | null): string | null {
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

/** Gives records the shared headers, in memory of its own: what a record has of it lasts until the next one. */
export class HeaderSharing {
  #bytes = new Uint8Array(0)

  /** `shared` must have been checked. A record that would get more headers than it may have keeps its own alone. */
  add(record: RecordSpans, shared: Uint8Array): void {
    const { headersStart, headersEnd, headerCount } = record
    const ownBytes = headersEnd - headersStart
    const sharedBytes = shared.length - 1
    if (headerCount + shared[0] > limits.RECORD_HEADERS_MAX) return
    if (ownBytes + sharedBytes > limits.RECORD_HEADERS_BYTES_MAX || hasFirst(record, shared)) return
    if (this.#bytes.length === 0) this.#bytes = new Uint8Array(limits.RECORD_HEADERS_BYTES_MAX)
    this.#bytes.set(record.headers.subarray(headersStart, headersEnd))
    this.#bytes.set(shared.subarray(1), ownBytes)
    record.headers = this.#bytes
    record.headersStart = 0
    record.headersEnd = ownBytes + sharedBytes
    record.headerCount += shared[0]
  }
}

/** Whether the record has a header of the name that the first of the shared ones has. */
function hasFirst({ headers, headersStart, headersEnd, headerCount }: RecordSpans, shared: Uint8Array): boolean {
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
