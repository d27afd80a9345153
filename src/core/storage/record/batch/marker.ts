// A transaction marker is a control batch that ends a transaction in one partition. It identifies the transaction by
// producer id and epoch. Its single record has a one-byte value: 1 for commit and 0 for abort. A marker is never
// compressed and has a fixed layout, so it can be read without parsing records.

import { writeU16, writeU32, writeU64 } from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import { type BatchValidationError, batchStructureError } from './batch-error.ts'
import {
  attributesOf,
  BATCH_HEADER_BYTES,
  BATCH_MAGIC,
  BatchAttribute,
  baseSequenceOf,
  batchBytesOf,
  CompressionCodecId,
  compressionCodecIdOf,
  lastOffsetDeltaOf,
  metaBytesOf,
  NO_SEQUENCE,
  recordCountOf,
} from './batch.ts'

export interface TransactionMarkerFields {
  readonly producerId: number
  readonly producerEpoch: number
  readonly isCommitted: boolean
  /** Wall-clock time of the marker, for information only. */
  readonly atMs: number
}

const MARKER = BatchAttribute.control | BatchAttribute.transactional
/** The encoded record: length 7 · no attributes · both deltas 0 · no key · a one-byte value, set later · no headers. */
const RECORD = Uint8Array.of(7, 0, 0, 0, 0, 1, 0, 0)
const VALUE_AT = 6

/** Creates a marker batch in a new buffer. The leader's header fields are not set yet. */
export function createTransactionMarker(codec: Pick<Codec, 'crc32'>, end: TransactionMarkerFields): Uint8Array {
  const batch = new Uint8Array(BATCH_HEADER_BYTES + RECORD.length)
  writeU32(batch, 28, batch.length)
  batch[32] = BATCH_MAGIC
  writeU16(batch, 34, MARKER)
  writeU16(batch, 36, 1)
  writeU64(batch, 40, end.atMs)
  writeU64(batch, 48, end.atMs)
  writeU64(batch, 56, end.producerId)
  writeU32(batch, 64, end.producerEpoch)
  writeU32(batch, 68, NO_SEQUENCE)
  writeU32(batch, 72, RECORD.length)
  batch.set(RECORD, BATCH_HEADER_BYTES)
  batch[BATCH_HEADER_BYTES + VALUE_AT] = end.isCommitted ? 1 : 0
  writeU32(batch, 24, codec.crc32(batch.subarray(28)))
  return batch
}

export const isTransactionMarker = (bytes: Uint8Array, at: number): boolean =>
  (attributesOf(bytes, at) & MARKER) === MARKER

/** Returns true for a commit marker and false for an abort marker. */
export const isCommitMarker = (bytes: Uint8Array, at: number): boolean => bytes[recordAt(bytes, at) + VALUE_AT] === 1

const recordAt = (bytes: Uint8Array, at: number): number => at + BATCH_HEADER_BYTES + metaBytesOf(bytes, at)

/**
 * Validates a transaction marker. The batch must have both attribute flags of a marker, and the rest of its header must
 * already be validated. Returns the error or null.
 */
export function validateTransactionMarker(bytes: Uint8Array, at: number): BatchValidationError | null {
  if (recordCountOf(bytes, at) !== 1 || lastOffsetDeltaOf(bytes, at) !== 0) {
    return batchStructureError('a transaction marker must have exactly one record')
  }
  if (baseSequenceOf(bytes, at) !== NO_SEQUENCE)
    return batchStructureError('a transaction marker must not have a sequence number')
  const start = recordAt(bytes, at)
  const isOfLength =
    compressionCodecIdOf(bytes, at) === CompressionCodecId.none &&
    at + batchBytesOf(bytes, at) - start === RECORD.length
  if (
    !isOfLength ||
    !RECORD.every((byte, i) => bytes[start + i] === byte || (i === VALUE_AT && bytes[start + i] === 1))
  ) {
    return batchStructureError('a transaction marker must be either a commit or an abort')
  }
  return null
}
