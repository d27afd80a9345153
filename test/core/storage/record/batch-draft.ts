// Builds malformed batches for tests. The helpers start from a valid batch, replace parts and recompute the body
// checksum, so that the intended check causes the rejection.

import { concatBytes, writeU16, writeU32, writeU64, writeVarint } from '../../../../src/core/foundation/base/index.ts'
import {
  BATCH_HEADER_BYTES,
  BatchBuilder,
  batchBytesOf,
  type BatchHeaderOptions,
  writeLeaderAssignedFields,
} from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { addRecordsToBuilder, type PlainRecord, createPlainRecord } from './plain-record.ts'

export function buildBatchFromRecords(records: readonly PlainRecord[], fields: BatchHeaderOptions = {}): Uint8Array {
  const builder = new BatchBuilder(bunCodec)
  addRecordsToBuilder(builder, records)
  return builder.finish(fields)
}

/** Builds a batch of two records. The second has a key, a JSON value, a header and tags. */
export function buildSampleBatch(fields: BatchHeaderOptions = {}): Uint8Array {
  return buildBatchFromRecords(
    [
      createPlainRecord({ timestamp: 1_700_000_000_000, value: 'plain' }),
      createPlainRecord({
        offset: 1,
        timestamp: 1_700_000_000_005,
        attributes: 1,
        key: 'key',
        value: '{"a":[1,"é"]}',
        headers: [['name', 'value']],
        tags: ['vip', 'eu'],
      }),
    ],
    fields,
  )
}

/**
 * Returns an edited copy of the batch with a valid body checksum. If `stamped` is true, also assigns a valid leader
 * header.
 */
export function editBatchCopy(batch: Uint8Array, edit: (bytes: Uint8Array) => void, stamped = false): Uint8Array {
  const bytes = batch.slice()
  edit(bytes)
  return recomputeBatchChecksums(bytes, stamped)
}

export function recomputeBatchChecksums(bytes: Uint8Array, stamped = false): Uint8Array {
  writeU32(bytes, 24, bunCodec.crc32(bytes.subarray(28)))
  if (stamped) writeLeaderAssignedFields(bytes, 0, 42, 1_800_000_000_000, 7)
  return bytes
}

export interface RawBatchParts {
  codec?: number
  attributes?: number
  recordCount?: number
  lastOffsetDelta?: number
  firstTimestamp?: number
  maxTimestamp?: number
  recordsBytes?: number
  meta?: Uint8Array
  records: Uint8Array
}

/** Assembles a batch from the given parts without validating them. */
export function assembleRawBatch(draft: RawBatchParts): Uint8Array {
  const meta = draft.meta ?? new Uint8Array(0)
  const bytes = concatBytes([new Uint8Array(BATCH_HEADER_BYTES), meta, draft.records])
  const recordCount = draft.recordCount ?? 1
  writeU32(bytes, 28, bytes.length)
  bytes[32] = 1
  bytes[33] = draft.codec ?? 0
  writeU16(bytes, 34, draft.attributes ?? 0)
  writeU16(bytes, 36, recordCount)
  writeU16(bytes, 38, draft.lastOffsetDelta ?? recordCount - 1)
  writeU64(bytes, 40, draft.firstTimestamp ?? 0)
  writeU64(bytes, 48, draft.maxTimestamp ?? draft.firstTimestamp ?? 0)
  bytes.fill(0xff, 56, 64)
  writeU32(bytes, 72, draft.recordsBytes ?? draft.records.length)
  writeU32(bytes, 76, meta.length)
  return recomputeBatchChecksums(bytes)
}

/** Concatenates the parts, encoding numbers as varints and strings as UTF-8. Adds no length prefix. */
export function packVarintsAndBytes(...parts: (number | string | Uint8Array)[]): Uint8Array {
  return concatBytes(
    parts.map((part) => {
      if (typeof part === 'string') return new TextEncoder().encode(part)
      if (typeof part !== 'number') return part
      const bytes = new Uint8Array(8)
      return bytes.subarray(0, writeVarint(bytes, 0, part))
    }),
  )
}

export function encodeRawRecord(...parts: (number | string | Uint8Array)[]): Uint8Array {
  const body = packVarintsAndBytes(...parts)
  return packVarintsAndBytes(body.length, body)
}

export function encodeRawMetaEntry(type: number, flags: number, content: Uint8Array, reserved = 0): Uint8Array {
  const header = new Uint8Array(8)
  header[0] = type
  header[1] = flags
  writeU16(header, 2, reserved)
  writeU32(header, 4, content.length)
  return concatBytes([header, content])
}

/** Truncates the batch to `batchBytes` and updates its length and checksum. */
export function truncateRawBatch(batch: Uint8Array, batchBytes: number): Uint8Array {
  if (batchBytes > batchBytesOf(batch, 0)) throw new Error('nothing to cut')
  const bytes = batch.slice(0, batchBytes)
  writeU32(bytes, 28, batchBytes)
  return recomputeBatchChecksums(bytes)
}
