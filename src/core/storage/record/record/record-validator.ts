// Checks that a client's record matches its own flags and counts: the JSON flag, the tombstone flag and the header
// count. The record has already been parsed, so its spans are within bounds.

import { limits, readVarint, varintEnd } from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import { isJson, createInt32ViewForJsonScan } from './json.ts'
import { exceedsRecordSize } from './record-size.ts'
import { RecordAttribute, type RecordFieldSpans } from './record.ts'

const LINE_BREAK = 1
const NOT_ASCII = 2
const HIGH_BITS = 0x8080_8080
const TRAITS = new Uint8Array(256).fill(NOT_ASCII, 0x80)
TRAITS[0x0a] = LINE_BREAK
TRAITS[0x0d] = LINE_BREAK

export const INVALID_JSON = 'is flagged as JSON but its value is not valid JSON'

/** The JSON values of large records by their offset delta. Their syntax has yet to be checked. */
export type UncheckedJsonValues = Map<number, Uint8Array>

export class ClientRecordValidator {
  readonly #unchecked: UncheckedJsonValues | undefined
  readonly #words: Int32Array
  readonly #codec: Codec
  readonly #recordBytesMax: number

  /** Creates a validator for records that are stored in the buffer `records`. It fills `unchecked` if that is given. */
  constructor(records: Uint8Array, codec: Codec, recordBytesMax: number, unchecked?: UncheckedJsonValues) {
    this.#unchecked = unchecked
    this.#words = createInt32ViewForJsonScan(records)
    this.#codec = codec
    this.#recordBytesMax = recordBytesMax
  }

  /**
   * Returns null if the record is valid. Otherwise returns the end of an error message, which the caller prefixes with
   * "record N".
   */
  validate(record: RecordFieldSpans): string | null {
    if (!(record.timestamp >= limits.TIMESTAMP_MS_MIN && record.timestamp <= limits.TIMESTAMP_MS_MAX)) {
      return 'has a timestamp outside the years 0000 to 9999'
    }
    if (exceedsRecordSize(record, this.#recordBytesMax))
      return `is ${record.payloadBytes} bytes, which exceeds the limit of ${this.#recordBytesMax}`
    if (record.keyEnd - record.keyStart > limits.KEY_BYTES_MAX) return 'has a key that is too long'
    if (record.headersEnd !== record.headersStart || record.headerCount !== 0) {
      const error = this.#validateHeaders(record)
      if (error !== null) return error
    }
    if (record.attributes === 0) return null
    if ((record.attributes & RecordAttribute.tombstone) !== 0) return validateTombstone(record)
    return this.validateJson(record)
  }

  /**
   * Validates a JSON value. Line breaks are rejected, because the value is embedded unchanged in line-based formats.
   */
  validateJson(record: RecordFieldSpans): string | null {
    const { value, valueStart, valueEnd } = record
    const traits = classifyBytes(value, valueStart, valueEnd, this.#words)
    if ((traits & LINE_BREAK) !== 0) return 'is flagged as JSON but has line breaks in its value'
    if ((traits & NOT_ASCII) !== 0 && !this.#codec.isUtf8(value.subarray(valueStart, valueEnd))) {
      return 'is flagged as JSON but its value is not valid UTF-8'
    }
    if (valueEnd - valueStart > limits.RECORD_BYTES_MAX && this.#unchecked !== undefined) {
      this.#unchecked.set(record.offset, value.subarray(valueStart, valueEnd))
      return null
    }
    return isJson(value, valueStart, valueEnd, this.#words) ? null : INVALID_JSON
  }

  /**
   * Checks that the headers are pairs of UTF-8 names and values, and that they occupy exactly the byte range of the
   * headers.
   */
  #validateHeaders(record: RecordFieldSpans): string | null {
    const { headers, headersStart, headersEnd } = record
    if (record.headerCount > limits.RECORD_HEADERS_MAX) return 'has too many headers'
    if (headersEnd - headersStart > limits.RECORD_HEADERS_BYTES_MAX) return 'has headers that are too long'
    const isAscii = (classifyBytes(headers, headersStart, headersEnd, this.#words) & NOT_ASCII) === 0
    let at = headersStart
    for (let part = 0; part < record.headerCount * 2; part++) {
      const partBytes = readVarint(headers, at, headersEnd)
      if (partBytes < 0 || partBytes > headersEnd - varintEnd) return 'has a truncated header'
      const start = varintEnd
      at = start + partBytes
      if (!isAscii && !this.#codec.isUtf8(headers.subarray(start, at))) return 'has a header that is not valid UTF-8'
    }
    return at === headersEnd ? null : 'has extra bytes after its headers'
  }
}

function validateTombstone(record: RecordFieldSpans): string | null {
  if (record.keyStart < 0) return 'is a tombstone without a key'
  const hasValue = record.valueEnd > record.valueStart || record.attributes !== RecordAttribute.tombstone
  return hasValue ? 'is a tombstone with a value' : null
}

/**
 * Detects line breaks and non-ASCII bytes. If `words` covers the range, this scans four bytes at a time. It finds zero
 * bytes in a word by subtracting 1 from each byte and checking for a borrow.
 */
function classifyBytes(bytes: Uint8Array, at: number, end: number, words: Int32Array): number {
  // Native searches are faster for a large value. Reporting it as not ASCII only adds the UTF-8 check.
  if (end - at > limits.RECORD_BYTES_MAX) {
    const range = bytes.subarray(at, end)
    return NOT_ASCII | (range.includes(0x0a) || range.includes(0x0d) ? LINE_BREAK : 0)
  }
  let traits = 0
  for (; at < end && (at & 3) !== 0; at++) traits |= TRAITS[bytes[at]]
  let high = 0
  let breaks = 0
  const wordEnd = Math.min(end >> 2, words.length)
  for (let word = at >> 2; word < wordEnd; word++, at += 4) {
    const four = words[word]
    const feeds = four ^ 0x0a0a_0a0a
    const returns = four ^ 0x0d0d_0d0d
    high |= four
    breaks |= ((feeds - 0x0101_0101) & ~feeds) | ((returns - 0x0101_0101) & ~returns)
  }
  if ((high & HIGH_BITS) !== 0) traits |= NOT_ASCII
  if ((breaks & HIGH_BITS) !== 0) traits |= LINE_BREAK
  for (; at < end; at++) traits |= TRAITS[bytes[at]]
  return traits
}
