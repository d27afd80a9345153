// Reads and changes the headers of a decoded record. Each header is stored as a name and a value, both prefixed with
// their length as a varint.

import {
  readVarint,
  varintBytes,
  varintEnd,
  writeVarint,
  JOB_OPTION_HEADERS,
  type JobOptions,
  parseJobOption,
} from '../../../foundation/base/index.ts'
import type { RecordFieldSpans } from './record.ts'

/** Headers to set on a record. A null value removes the header. */
export type RecordHeaderChanges = readonly (readonly [name: string, value: string | null])[]

/** A text whose length fits in one byte of a varint, and which has one byte for each character. */
const SHORT_ASCII = /^[ -~]{0,127}$/
const encoder = new TextEncoder()
const decoder = new TextDecoder()

/** Returns the value of the first header with this ASCII name, or null if the record has no such header. */
export function readRecordHeader(record: RecordFieldSpans, name: string): string | null {
  const valueAt = findRecordHeader(record, name)
  if (valueAt < 0) return null
  const valueBytes = readVarint(record.headers, valueAt, record.headersEnd)
  return decoder.decode(record.headers.subarray(varintEnd, varintEnd + valueBytes))
}

/** Returns the position of the length that precedes the value of the first header with an ASCII name, or -1. */
export function findRecordHeader(
  { headers, headersStart, headersEnd, headerCount }: RecordFieldSpans,
  name: string,
): number {
  for (let i = 0, at = headersStart; i < headerCount; i++) {
    const nameBytes = readVarint(headers, at, headersEnd)
    const nameStart = varintEnd
    if (isName(headers, nameStart, nameBytes, name)) return nameStart + nameBytes
    const valueBytes = readVarint(headers, nameStart + nameBytes, headersEnd)
    at = varintEnd + valueBytes
  }
  return -1
}

/**
 * Sets headers with ASCII names on a record, and removes existing headers with the same names. Header limits apply only
 * to clients, so the result may exceed them. The record's previous bytes are not modified.
 */
export function setRecordHeaders(record: RecordFieldSpans, changes: RecordHeaderChanges): void {
  const parts = splitRecordHeaders(
    record,
    changes.map(([name]) => name),
  )
  for (const [name, value] of changes) if (value !== null) parts.push(encodeRecordHeader(name, value))
  record.headers = new Uint8Array(parts.reduce((sum, { length }) => sum + length, 0))
  record.headersStart = 0
  record.headersEnd = 0
  record.headerCount = parts.length
  for (const part of parts) {
    record.headers.set(part, record.headersEnd)
    record.headersEnd += part.length
  }
}

/** Returns the encoded headers of a record one by one, except those with the given ASCII names. */
export function splitRecordHeaders(record: RecordFieldSpans, omitted: readonly string[]): Uint8Array[] {
  const { headers, headersStart, headersEnd, headerCount } = record
  const parts: Uint8Array[] = []
  for (let i = 0, at = headersStart; i < headerCount; i++) {
    const start = at
    const nameBytes = readVarint(headers, at, headersEnd)
    const nameStart = varintEnd
    const valueBytes = readVarint(headers, nameStart + nameBytes, headersEnd)
    at = varintEnd + valueBytes
    if (!omitted.some((name) => isName(headers, nameStart, nameBytes, name))) parts.push(headers.subarray(start, at))
  }
  return parts
}

export function encodeRecordHeader(name: string, value: string): Uint8Array {
  // Every job result has several such headers, and a text encoder would allocate two more arrays for each.
  if (SHORT_ASCII.test(name) && SHORT_ASCII.test(value)) {
    const bytes = new Uint8Array(2 + name.length + value.length)
    writeShortAscii(bytes, writeShortAscii(bytes, 0, name), value)
    return bytes
  }
  const parts = [encoder.encode(name), encoder.encode(value)]
  const bytes = new Uint8Array(parts.reduce((sum, part) => sum + varintBytes(part.length) + part.length, 0))
  let at = 0
  for (const part of parts) {
    at = writeVarint(bytes, at, part.length)
    bytes.set(part, at)
    at += part.length
  }
  return bytes
}

function writeShortAscii(bytes: Uint8Array, at: number, text: string): number {
  bytes[at] = text.length
  for (let i = 0; i < text.length; i++) bytes[at + 1 + i] = text.charCodeAt(i)
  return at + 1 + text.length
}

function isName(bytes: Uint8Array, start: number, length: number, name: string): boolean {
  if (length !== name.length) return false
  for (let i = 0; i < length; i++) if (bytes[start + i] !== name.charCodeAt(i)) return false
  return true
}

/** Returns a job option from its header, or undefined if the record has no valid one. */
export function readJobOption<Name extends keyof JobOptions>(record: RecordFieldSpans, name: Name): JobOptions[Name] {
  return record.headerCount === 0 ? undefined : parseJobOption(name, readRecordHeader(record, JOB_OPTION_HEADERS[name]))
}
