// Modifies finished batches. Producers use it to assign the producer id or to compress the records after building a
// batch. It also creates the empty batches that compaction leaves in place of removed records. Checksums are recomputed
// unless stated otherwise.

import { writeU16, writeU32, writeU64 } from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import {
  attributesOf,
  baseSequenceOf,
  BATCH_HEADER_BYTES,
  BATCH_MAGIC,
  BatchAttribute,
  CompressionCodecId,
  metaBytesOf,
  NO_PRODUCER,
  NO_SEQUENCE,
  recordsBytesOf,
  writeLeaderAssignedFields,
  batchBytesOf,
  producerIdOf,
  firstTimestampOf,
  recordCountOf,
  lastOffsetDeltaOf,
} from './batch.ts'
import { isWithinInflationLimits } from './decompression.ts'

export interface ProducerSequence {
  readonly producerId: number
  readonly producerEpoch: number
  readonly baseSequence: number
}

/** Writes the producer id, epoch and base sequence into `batch` in place, and updates its body checksum. */
export function setProducerSequence(batch: Uint8Array, producer: ProducerSequence, codec: Pick<Codec, 'crc32'>): void {
  writeU64(batch, 56, producer.producerId)
  writeU32(batch, 64, producer.producerEpoch)
  writeU32(batch, 68, producer.baseSequence)
  writeU32(batch, 24, codec.crc32(batch.subarray(28)))
}

/**
 * Turns a batch of a committed transaction into a non-transactional batch, in place. The producer id is retained only
 * if the batch has a sequence number. The caller must recompute the checksums.
 */
export function clearTransactionalFlag(batch: Uint8Array): void {
  writeU16(batch, 34, attributesOf(batch, 0) & ~BatchAttribute.transactional)
  if (baseSequenceOf(batch, 0) !== NO_SEQUENCE) return
  batch.fill(0xff, 56, 64)
  batch.fill(0, 64, 72)
}

/**
 * Returns a copy of the uncompressed `batch` with `compressed` as its records. Returns `batch` itself if compression
 * saves nothing or the ratio would be rejected as a decompression bomb.
 */
export function withCompressedRecords(
  batch: Uint8Array,
  compressed: Uint8Array,
  codec: Pick<Codec, 'crc32'>,
  compression: 'gzip' | 'zstd' = 'gzip',
): Uint8Array {
  const recordsAt = BATCH_HEADER_BYTES + metaBytesOf(batch, 0)
  const recordsBytes = recordsBytesOf(batch, 0)
  if (compressed.length >= recordsBytes || !isWithinInflationLimits(recordsBytes, compressed.length)) return batch
  const smaller = new Uint8Array(recordsAt + compressed.length)
  smaller.set(batch.subarray(0, recordsAt))
  smaller.set(compressed, recordsAt)
  writeU32(smaller, 28, smaller.length)
  smaller[33] = CompressionCodecId[compression]
  writeU32(smaller, 24, codec.crc32(smaller.subarray(28)))
  return smaller
}

/** The first timestamp of an empty batch whose offsets are hidden from readers, like those of transaction markers. */
const HIDDEN_TIMESTAMP = -1

/** Whether a batch stands for hidden offsets. Any other empty batch stands for records that were removed. */
export function isHiddenBatch(bytes: Uint8Array, at: number): boolean {
  const isBare = batchBytesOf(bytes, at) === BATCH_HEADER_BYTES && producerIdOf(bytes, at) === NO_PRODUCER
  return isBare && firstTimestampOf(bytes, at) === HIDDEN_TIMESTAMP
}

/** Whether records were removed from a batch. Another replica may still have them. */
export function hasHoles(bytes: Uint8Array, at: number): boolean {
  return recordCountOf(bytes, at) <= lastOffsetDeltaOf(bytes, at) && !isHiddenBatch(bytes, at)
}

/** Creates a batch without records that covers removed or hidden offsets, so that the log's offsets stay contiguous. */
export function createEmptyBatch(
  baseOffset: number,
  lastOffsetDelta: number,
  appendedAt: number,
  leaderEpoch: number,
  codec: Codec,
  isHidden = false,
): Uint8Array {
  const batch = new Uint8Array(BATCH_HEADER_BYTES)
  writeU32(batch, 28, BATCH_HEADER_BYTES)
  batch[32] = BATCH_MAGIC
  writeU16(batch, 38, lastOffsetDelta)
  writeU64(batch, 40, isHidden ? HIDDEN_TIMESTAMP : appendedAt)
  writeU64(batch, 48, appendedAt)
  writeU64(batch, 56, NO_PRODUCER)
  writeU32(batch, 24, codec.crc32(batch.subarray(28)))
  writeLeaderAssignedFields(batch, 0, baseOffset, appendedAt, leaderEpoch)
  return batch
}
