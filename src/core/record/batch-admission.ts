// Fully validates a client's batch before the leader assigns its offsets. Every record is parsed, compressed records
// are decompressed within limits, and every count, length, delta and format flag is checked against the data. A valid
// batch can be stored, read and embedded in JSON, SSE and NDJSON without further checks. Validation never throws.
//
// Client batches must be canonical: offset deltas count up from 0 without gaps, and `firstTimestamp` is that of the
// first record. Only brokers may write control batches and idempotency entries. The leader's header fields are
// overwritten, so their contents are ignored. A batch must be transactional if and only if the request specifies a
// transaction.

import { limits } from '../base/index.ts'
import type { Codec } from '../ports/index.ts'
import { clientMetaFault } from './meta/meta.ts'
import { RecordClaims } from './record/record-claims.ts'
import { hasUnknownAttributes, readRecord, RecordSpans } from './record/record.ts'
import { frameFault, headerFault } from './batch-check.ts'
import { type BatchFault, structureFault, versionFault } from './batch/batch-fault.ts'
import {
  BATCH_HEADER_BYTES,
  BATCH_MAGIC,
  batchBytesOf,
  BatchCodec,
  codecOf,
  firstTimestampOf,
  isBodyGood,
  isControl,
  isTransactional,
  lastOffsetDeltaOf,
  magicOf,
  maxTimestampOf,
  metaBytesOf,
  producerEpochOf,
  producerIdOf,
  recordCountOf,
} from './batch/batch.ts'
import { inflateRecords, inflateRecordsLater, isInflatedLater } from './batch/inflation.ts'

/** Identifies one transaction. A producer epoch is never reused for another transaction. */
export interface TransactionName {
  readonly producerId: number
  readonly producerEpoch: number
}

/**
 * Validates the batch at `at`, which may be followed by others up to `end`. Returns the error, or null if the batch is
 * valid.
 */
export function admitBatch(
  bytes: Uint8Array,
  at: number,
  end: number,
  codec: Codec,
  recordBytesMax: number = limits.RECORD_BYTES_MAX,
  transaction: TransactionName | null = null,
): BatchFault | null {
  return (
    closedBatchFault(bytes, at, end, codec, transaction) ??
    openedRecordsFault(bytes, at, codec, recordBytesMax, inflateRecords)
  )
}

export interface Admission {
  readonly fault: BatchFault | null
  /**
   * The decompressed records of a large compressed batch, so that the caller need not decompress them again. Null for
   * other batches.
   */
  readonly records: Uint8Array | null
}

/**
 * Like `validateClientBatch`, but decompresses a large batch off the event loop. `bytes` must not change until the
 * promise resolves.
 */
export async function admitBatchLater(
  bytes: Uint8Array,
  at: number,
  end: number,
  codec: Codec,
  recordBytesMax: number,
  transaction: TransactionName | null = null,
): Promise<Admission> {
  const fault = closedBatchFault(bytes, at, end, codec, transaction)
  if (fault !== null) return { fault, records: null }
  if (!isInflatedLater(bytes, at)) {
    return { fault: openedRecordsFault(bytes, at, codec, recordBytesMax, inflateRecords), records: null }
  }
  const inflated = await inflateRecordsLater(bytes, at, codec)
  return {
    fault: openedRecordsFault(bytes, at, codec, recordBytesMax, () => inflated),
    records: inflated instanceof Uint8Array ? inflated : null,
  }
}

/** Validates the parts of a batch that do not require reading its records. */
function closedBatchFault(
  bytes: Uint8Array,
  at: number,
  end: number,
  codec: Codec,
  transaction: TransactionName | null,
): BatchFault | null {
  const frame = frameFault(bytes, at, end)
  if (frame !== null) return frame
  if (!isBodyGood(bytes, at, codec)) {
    if (magicOf(bytes, at) !== BATCH_MAGIC)
      return { kind: 'magic', detail: 'the data is not a record batch (wrong magic number)' }
    return { kind: 'body', detail: 'checksum mismatch in the batch body' }
  }
  return headerFault(bytes, at) ?? clientHeaderFault(bytes, at, codec) ?? transactionFault(bytes, at, transaction)
}

function transactionFault(bytes: Uint8Array, at: number, transaction: TransactionName | null): BatchFault | null {
  if (transaction === null) {
    return isTransactional(bytes, at)
      ? structureFault('the batch is marked transactional, but the request has no transaction')
      : null
  }
  const { producerId, producerEpoch } = transaction
  if (!isTransactional(bytes, at))
    return structureFault('the request has a transaction, but the batch is not marked transactional')
  if (producerIdOf(bytes, at) === producerId && producerEpochOf(bytes, at) === producerEpoch) return null
  return structureFault(`the batch must use producer id ${producerId} and epoch ${producerEpoch} of the transaction`)
}

function clientHeaderFault(bytes: Uint8Array, at: number, codec: Codec): BatchFault | null {
  if (isControl(bytes, at)) return structureFault('only brokers can write control batches')
  const recordCount = recordCountOf(bytes, at)
  if (recordCount === 0) return structureFault('the batch has no records')
  if (lastOffsetDeltaOf(bytes, at) !== recordCount - 1)
    return structureFault('lastOffsetDelta must equal recordCount - 1')
  const metaStart = at + BATCH_HEADER_BYTES
  return clientMetaFault(bytes, metaStart, metaStart + metaBytesOf(bytes, at), codec)
}

function openedRecordsFault(
  bytes: Uint8Array,
  at: number,
  codec: Codec,
  recordBytesMax: number,
  inflate: typeof inflateRecords,
): BatchFault | null {
  if (codecOf(bytes, at) === BatchCodec.none) {
    const start = at + BATCH_HEADER_BYTES + metaBytesOf(bytes, at)
    return recordsFault(bytes, at, bytes, start, at + batchBytesOf(bytes, at), codec, recordBytesMax)
  }
  const records = inflate(bytes, at, codec)
  if (!(records instanceof Uint8Array)) return records
  return recordsFault(bytes, at, records, 0, records.length, codec, recordBytesMax)
}

function recordsFault(
  batch: Uint8Array,
  batchAt: number,
  records: Uint8Array,
  start: number,
  end: number,
  codec: Codec,
  recordBytesMax: number,
): BatchFault | null {
  const recordCount = recordCountOf(batch, batchAt)
  const firstTimestamp = firstTimestampOf(batch, batchAt)
  const record = new RecordSpans()
  const claims = new RecordClaims(records, codec, recordBytesMax)
  let maxTimestamp = Number.NEGATIVE_INFINITY
  let at = start
  for (let ordinal = 0; ordinal < recordCount; ordinal++) {
    const next = readRecord(records, at, end, 0, firstTimestamp, record)
    if (next < 0) return unreadableFault(records, at, end, ordinal)
    if (record.offset !== ordinal) return recordFault(ordinal, 'has an offset delta out of order')
    if (ordinal === 0 && record.timestamp !== firstTimestamp)
      return recordFault(0, 'has a timestamp that differs from firstTimestamp')
    if (record.timestamp > maxTimestamp) maxTimestamp = record.timestamp
    const claim = claims.faultOf(record)
    if (claim !== null) return recordFault(ordinal, claim)
    at = next
  }
  if (at !== end) return structureFault(`${end - at} extra bytes follow the last record`)
  if (maxTimestamp !== maxTimestampOf(batch, batchAt))
    return structureFault('maxTimestamp does not match the highest record timestamp')
  return null
}

const recordFault = (ordinal: number, detail: string): BatchFault => structureFault(`record ${ordinal} ${detail}`)

function unreadableFault(records: Uint8Array, at: number, end: number, ordinal: number): BatchFault {
  if (hasUnknownAttributes(records, at, end)) return versionFault(`record ${ordinal} has unknown attributes`)
  return recordFault(ordinal, 'is truncated, missing or not canonically encoded')
}
