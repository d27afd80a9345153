// Converts stored headers to Kafka's if they are plain, which means that no convention applies to their names. Both
// formats put a length before each name and value, but Kafka's zigzag form doubles it.

import { readVarint, varintBytes, varintEnd, writeVarint } from '../../../../core/foundation/base/index.ts'
import type { RecordFieldSpans } from '../../../../core/storage/record/index.ts'
import { copyBytes } from './batch-format.ts'
import { mayBeSpecialName } from './record-mapping.ts'

/** The greatest length that takes one byte in both formats. */
const SHORT_FIELD_BYTES_MAX = 63

/** Returns the size of the record's headers in Kafka's format, or -1 if they may not be plain. */
export function measurePlainHeaders({ headers, headersStart, headersEnd, headerCount }: RecordFieldSpans): number {
  let at = headersStart
  let addedBytes = 0
  for (let field = 0; field < 2 * headerCount; field++) {
    let length = headers[at++]
    if (length > SHORT_FIELD_BYTES_MAX) {
      length = readVarint(headers, at - 1, headersEnd)
      if (length < 0) return -1
      at = varintEnd
      addedBytes += varintBytes(length << 1) - varintBytes(length)
    }
    if (field % 2 === 0 && mayBeSpecialName(headers, at, at + length)) return -1
    at += length
  }
  return at === headersEnd ? headersEnd - headersStart + addedBytes : -1
}

/** Writes the record's plain headers at `at`, and returns the position after them. */
export function copyPlainHeaders(into: Uint8Array, at: number, record: RecordFieldSpans): number {
  const { headers, headersStart, headersEnd } = record
  // Starting a copy costs more than its bytes do, so one copy takes a field and all short fields that follow it.
  for (let end = headersStart; end < headersEnd;) {
    const length = readVarint(headers, end, headersEnd)
    const start = varintEnd
    end = start + length
    while (end < headersEnd && headers[end] <= SHORT_FIELD_BYTES_MAX) end += 1 + headers[end]
    const to = writeVarint(into, at, length << 1)
    at = copyBytes(into, to, headers, start, end)
    for (let field = to + length; field < at; field += 1 + (into[field] >> 1)) into[field] <<= 1
  }
  return at
}
