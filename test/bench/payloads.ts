// Request payloads. All variants of a benchmark send the same records.

import { BatchBuilder, RecordFieldSpans } from '../../src/core/storage/record/index.ts'
import { bunCodec } from '../../src/edge/host/index.ts'

export const RAW_RECORD_BYTES = 100

export const rawRecordValue = new Uint8Array(RAW_RECORD_BYTES).fill(97)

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
