// Marks a finished batch as transactional, in place. The broker builds a request's batches before it has determined
// which transaction they belong to. Such batches have no sequence number.

import { writeU16, writeU32, writeU64 } from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import {
  attributesOf,
  BatchAttribute,
  baseSequenceOf,
  batchBytesOf,
  isTransactional,
  NO_PRODUCER,
  NO_SEQUENCE,
  producerIdOf,
} from './batch.ts'
import { isTransactionMarker } from './marker.ts'

/**
 * Returns true if the batch has a producer sequence number. It is optional in a transaction, and a marker never has
 * one.
 */
export function hasProducerSequence(bytes: Uint8Array, at: number): boolean {
  if (producerIdOf(bytes, at) === NO_PRODUCER) return false
  return !isTransactional(bytes, at) || (baseSequenceOf(bytes, at) !== NO_SEQUENCE && !isTransactionMarker(bytes, at))
}

export function markBatchTransactional(
  batch: Uint8Array,
  codec: Pick<Codec, 'crc32'>,
  producerId: number,
  producerEpoch: number,
): void {
  writeU16(batch, 34, attributesOf(batch, 0) | BatchAttribute.transactional)
  writeU64(batch, 56, producerId)
  writeU32(batch, 64, producerEpoch)
  writeU32(batch, 68, NO_SEQUENCE)
  writeU32(batch, 24, codec.crc32(batch.subarray(28, batchBytesOf(batch, 0))))
}
