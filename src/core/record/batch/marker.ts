// The marker: a control batch that ends a transaction in one partition. It names the transaction by producer id and epoch, as the
// transaction's own batches do, and its one record says what became of them: the value is one byte, 1 committed, 0 aborted. It is never
// compressed, and has one form, so that nobody has to walk its records.

import { writeU16, writeU32, writeU64 } from '../../base/index.ts'
import type { Codec } from '../../ports/index.ts'
import { type BatchFault, structureFault } from './batch-fault.ts'
import {
  attributesOf,
  BATCH_HEADER_BYTES,
  BATCH_MAGIC,
  BatchAttribute,
  baseSequenceOf,
  batchBytesOf,
  BatchCodec,
  codecOf,
  lastOffsetDeltaOf,
  metaBytesOf,
  NO_SEQUENCE,
  recordCountOf,
} from './batch.ts'

export interface TransactionEnd {
  readonly producerId: number
  readonly producerEpoch: number
  readonly isCommitted: boolean
  /** Wall time, for those who look at the log. */
  readonly atMs: number
}

const MARKER = BatchAttribute.control | BatchAttribute.transactional
/** 7 bytes follow · no attributes · deltas 0 and 0 · no key · a value of one byte, set where it is used · no headers. */
const RECORD = Uint8Array.of(7, 0, 0, 0, 0, 1, 0, 0)
const VALUE_AT = 6

/** A batch of its own memory that a leader can stamp. */
export function transactionMarker(codec: Pick<Codec, 'crc32'>, end: TransactionEnd): Uint8Array {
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

export const isMarker = (bytes: Uint8Array, at: number): boolean => (attributesOf(bytes, at) & MARKER) === MARKER

/** What a marker says: committed, or aborted. */
export const isCommitMarker = (bytes: Uint8Array, at: number): boolean => bytes[recordAt(bytes, at) + VALUE_AT] === 1

const recordAt = (bytes: Uint8Array, at: number): number => at + BATCH_HEADER_BYTES + metaBytesOf(bytes, at)

/** What keeps a batch with both attributes, whose header is sound otherwise, from being a marker. */
export function markerFault(bytes: Uint8Array, at: number): BatchFault | null {
  if (recordCountOf(bytes, at) !== 1 || lastOffsetDeltaOf(bytes, at) !== 0) {
    return structureFault('a transaction marker must have exactly one record')
  }
  if (baseSequenceOf(bytes, at) !== NO_SEQUENCE)
    return structureFault('a transaction marker must not have a sequence number')
  const start = recordAt(bytes, at)
  const isOfLength = codecOf(bytes, at) === BatchCodec.none && at + batchBytesOf(bytes, at) - start === RECORD.length
  if (
    !isOfLength ||
    !RECORD.every((byte, i) => bytes[start + i] === byte || (i === VALUE_AT && bytes[start + i] === 1))
  ) {
    return structureFault('a transaction marker must be either a commit or an abort')
  }
  return null
}
