// Request payloads. All variants of a benchmark send the same records.

import { BatchBuilder, RecordFieldSpans } from '../../src/core/storage/record/index.ts'
import { bunCodec } from '../../src/edge/host/index.ts'
import { encodeHttpRequest } from './load.ts'

export const RAW_RECORD_BYTES = 100
export const RECORDS_PER_JSON_BODY = 1_000

export const rawRecordValue = new Uint8Array(RAW_RECORD_BYTES).fill(97)

/** Builds a sample order event of about 150 bytes. */
function orderOf(i: number): object {
  return {
    id: 100_000 + i * 7,
    customer: `customer-${(i * 7919) % 5000}`,
    status: ['placed', 'paid', 'packed', 'sent'][i % 4],
    total: ((i * 131) % 9973) / 100,
    items: (i % 5) + 1,
    express: i % 3 === 0,
    note: i % 10 === 0 ? 'leave it “at the door”, please' : null,
    at: `2026-11-22T08:${String(i % 60).padStart(2, '0')}:00Z`,
  }
}

export function jsonBody(records = RECORDS_PER_JSON_BODY): string {
  const wrapped = Array.from({ length: records }, (_, i) => ({
    key: `customer-${(i * 7919) % 5000}`,
    value: orderOf(i),
  }))
  return JSON.stringify({ records: wrapped })
}

export function ndjsonBody(records = RECORDS_PER_JSON_BODY): string {
  return Array.from({ length: records }, (_, i) => `${JSON.stringify(orderOf(i))}\n`).join('')
}

/** Builds a batch slightly smaller than `bytes` from records of `recordBytes` each. */
export function buildBatchOfSize(bytes: number, recordBytes = 1_000): Uint8Array {
  const builder = new BatchBuilder(bunCodec, bytes)
  const record = new RecordFieldSpans()
  record.value = new Uint8Array(recordBytes).fill(97)
  record.valueEnd = recordBytes
  while (builder.batchBytes + recordBytes + 64 < bytes && builder.add(record, 1_800_000_000_000));
  return builder.finish()
}

export const BATCH_CONTENT_TYPE = { 'content-type': 'application/vnd.naru.batch' }
export const JSON_CONTENT_TYPE = { 'content-type': 'application/json' }
export const NDJSON_CONTENT_TYPE = { 'content-type': 'application/x-ndjson' }

export function encodeRawProduceRequest(path: string): Uint8Array {
  return encodeHttpRequest('POST', path, rawRecordValue)
}
