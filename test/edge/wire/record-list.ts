// A record sink for the body reader tests. It copies each record into a plain object, because the reader's spans are
// valid only during the call.

import { readVarint, varintEnd } from '../../../src/core/foundation/base/index.ts'
import { NO_TIMESTAMP, RecordAttribute, type RecordFieldSpans } from '../../../src/core/storage/record/index.ts'
import type { RecordSink } from '../../../src/edge/wire/bodies/body-parsers.ts'

export interface CapturedRecord {
  key?: string
  value?: string
  isJson?: true
  tombstone?: true
  headers?: [string, string][]
  tags?: string[]
  timestamp?: number
}

/**
 * Decodes the bytes as UTF-8. Invalid UTF-8 is returned as hex with a `bytes:` prefix, so that tests can compare it
 * too.
 */
function formatBytes(bytes: Uint8Array, start: number, end: number): string {
  const span = bytes.slice(start, end)
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(span)
  } catch {
    return `bytes:${span.toHex()}`
  }
}

function captureRecord(record: RecordFieldSpans): CapturedRecord {
  const seen: CapturedRecord = {}
  if (record.keyStart >= 0) seen.key = formatBytes(record.key, record.keyStart, record.keyEnd)
  if (record.attributes === RecordAttribute.tombstone) seen.tombstone = true
  else seen.value = formatBytes(record.value, record.valueStart, record.valueEnd)
  if (record.attributes === RecordAttribute.json) seen.isJson = true
  if (record.headerCount > 0) seen.headers = decodeHeaders(record)
  if (record.tags.length > 0) seen.tags = [...record.tags]
  if (record.timestamp !== NO_TIMESTAMP) seen.timestamp = record.timestamp
  return seen
}

function decodeHeaders(record: RecordFieldSpans): [string, string][] {
  const texts: string[] = []
  let at = record.headersStart
  while (at < record.headersEnd) {
    const bytes = readVarint(record.headers, at, record.headersEnd)
    at = varintEnd + bytes
    texts.push(formatBytes(record.headers, varintEnd, at))
  }
  if (texts.length !== record.headerCount * 2) throw new Error('the header count is another')
  return Array.from({ length: record.headerCount }, (_, i) => [texts[i * 2], texts[i * 2 + 1]])
}

export class RecordList implements RecordSink {
  readonly records: CapturedRecord[] = []
  readonly sources: string[] = []

  add(record: RecordFieldSpans, source: Uint8Array, start: number, end: number): void {
    this.records.push(captureRecord(record))
    this.sources.push(formatBytes(source, start, end))
  }
}
