// The record batch format, which is identical for producing, storage, replication and fetching. Little-endian.
//
//    0 u64 baseOffset    set by the leader        40 i64 firstTimestamp  set by the producer, ms; data only
//    8 i64 appendedAt    set by the leader, ms    48 i64 maxTimestamp
//   16 u32 leaderEpoch   set by the leader        56 u64 producerId      all ones = none
//   20 u32 stampCrc      of 0–19 and 24–31        64 u32 producerEpoch
//   24 u32 bodyCrc       of 28…end                68 u32 baseSequence
//   28 u32 batchBytes    total size               72 u32 recordsBytes    uncompressed size
//   32 u8  magic = 1                              76 u32 metaBytes
//   33 u8  codec         0 none, 1 gzip, 2 zstd   80 meta section (never compressed), then records
//   34 u16 attributes    1 control, 2 transactional, both = transaction marker (marker.ts); other bits are zero
//   36 u16 recordCount
//   38 u16 lastOffsetDelta   ≥ recordCount − 1, because compaction leaves gaps and never changes offsets
//
// The leader's fields have their own checksum (`writeLeaderAssignedFields`), so the body travels unchanged from the producer
// to the disk, followers and consumers. This comment defines the layout, and golden bytes in test/core/storage/record verify
// it.

import { readI64, readU16, readU32, readU64, writeU32, writeU64 } from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import { updateCrcRegister } from './small-crc.ts'

export const BATCH_HEADER_BYTES = 80
export const BATCH_MAGIC = 1
export const NO_PRODUCER = -1

export const CompressionCodecId = { none: 0, gzip: 1, zstd: 2 } as const
export const BatchAttribute = { control: 1, transactional: 2 } as const
/**
 * The base sequence of a transactional batch without a sequence number. Duplicates of such a batch are not detected by
 * sequence.
 */
export const NO_SEQUENCE = 0xffff_ffff

/** Returns the first offset of the batch's range. Compaction never narrows that range, even if it removes records. */
export const baseOffsetOf = (bytes: Uint8Array, at: number): number => readU64(bytes, at)
export const lastOffsetOf = (bytes: Uint8Array, at: number): number => readU64(bytes, at) + readU16(bytes, at + 38)
export const appendedAtOf = (bytes: Uint8Array, at: number): number => readI64(bytes, at + 8)
export const leaderEpochOf = (bytes: Uint8Array, at: number): number => readU32(bytes, at + 16)
export const batchBytesOf = (bytes: Uint8Array, at: number): number => readU32(bytes, at + 28)
export const magicOf = (bytes: Uint8Array, at: number): number => bytes[at + 32]
export const compressionCodecIdOf = (bytes: Uint8Array, at: number): number => bytes[at + 33]
export const attributesOf = (bytes: Uint8Array, at: number): number => readU16(bytes, at + 34)
export const isControlBatch = (bytes: Uint8Array, at: number): boolean =>
  (bytes[at + 34] & BatchAttribute.control) !== 0
export const isTransactional = (bytes: Uint8Array, at: number): boolean =>
  (bytes[at + 34] & BatchAttribute.transactional) !== 0
export const recordCountOf = (bytes: Uint8Array, at: number): number => readU16(bytes, at + 36)
export const lastOffsetDeltaOf = (bytes: Uint8Array, at: number): number => readU16(bytes, at + 38)
export const firstTimestampOf = (bytes: Uint8Array, at: number): number => readI64(bytes, at + 40)
export const maxTimestampOf = (bytes: Uint8Array, at: number): number => readI64(bytes, at + 48)
export const producerEpochOf = (bytes: Uint8Array, at: number): number => readU32(bytes, at + 64)
export const baseSequenceOf = (bytes: Uint8Array, at: number): number => readU32(bytes, at + 68)
export const recordsBytesOf = (bytes: Uint8Array, at: number): number => readU32(bytes, at + 72)
export const metaBytesOf = (bytes: Uint8Array, at: number): number => readU32(bytes, at + 76)

/** Returns the batch's producer id, or `NO_PRODUCER` if the field is all ones. */
export function producerIdOf(bytes: Uint8Array, at: number): number {
  const id = readU64(bytes, at + 56)
  return id > Number.MAX_SAFE_INTEGER ? NO_PRODUCER : id
}

/** Writes the leader's fields and their checksum in place. */
export function writeLeaderAssignedFields(
  bytes: Uint8Array,
  at: number,
  baseOffset: number,
  appendedAt: number,
  leaderEpoch: number,
): void {
  writeU64(bytes, at, baseOffset)
  writeU64(bytes, at + 8, appendedAt)
  writeU32(bytes, at + 16, leaderEpoch)
  writeU32(bytes, at + 20, leaderHeaderCrcOf(bytes, at))
}

/**
 * Computes the leader header checksum. It also covers the body's checksum and length, which binds the header to the
 * body.
 */
function leaderHeaderCrcOf(bytes: Uint8Array, at: number): number {
  return ~updateCrcRegister(bytes, at + 24, at + 32, updateCrcRegister(bytes, at, at + 20, -1)) >>> 0
}

export function isLeaderHeaderIntact(bytes: Uint8Array, at: number): boolean {
  return readU32(bytes, at + 20) === leaderHeaderCrcOf(bytes, at)
}

/** Returns true if the body checksum matches. `bytes` must contain the complete batch. */
export function isBatchBodyIntact(bytes: Uint8Array, at: number, codec: Pick<Codec, 'crc32'>): boolean {
  return readU32(bytes, at + 24) === codec.crc32(bytes.subarray(at + 28, at + batchBytesOf(bytes, at)))
}
