// The layout of Kafka's record batch, version 2. Integers are big-endian. The header is followed by the records, which may
// be compressed. In a record, every number is a zigzag varint, and a length of -1 means null:
//
//   length · u8 attributes · timestamp delta · offset delta · key length · key · value length · value
//   header count · { name length · name · value length · value }…

import { crc32c } from './crc32c.ts'

/** The position of each header field. The length and the checksum each cover all bytes after their own field. */
export const BatchField = {
  baseOffset: 0,
  length: 8,
  leaderEpoch: 12,
  magic: 16,
  checksum: 17,
  attributes: 21,
  lastOffsetDelta: 23,
  firstTimestamp: 27,
  maxTimestamp: 35,
  producerId: 43,
  producerEpoch: 51,
  baseSequence: 53,
  recordCount: 57,
  records: 61,
} as const

export const KAFKA_MAGIC = 2
export const KafkaAttribute = { codec: 7, appendTime: 8, transactional: 16, control: 32 } as const
/** The codecs, by their number in the attributes. */
export const KAFKA_CODECS = ['none', 'gzip', 'snappy', 'lz4', 'zstd'] as const
export type KafkaCodec = (typeof KAFKA_CODECS)[number]

export function checksumOf(batch: Uint8Array): number {
  return crc32c(batch.subarray(BatchField.attributes))
}

/** Sets the length and the checksum of an otherwise complete batch. */
export function sealBatch(batch: Uint8Array): void {
  const view = viewOf(batch)
  view.setInt32(BatchField.length, batch.length - BatchField.leaderEpoch)
  view.setInt32(BatchField.checksum, checksumOf(batch))
}

export function viewOf({ buffer, byteOffset, length }: Uint8Array): DataView {
  return new DataView(buffer, byteOffset, length)
}

export function getInt64(view: DataView, at: number): number {
  return view.getInt32(at) * 2 ** 32 + view.getUint32(at + 4)
}

export function setInt64(view: DataView, at: number, value: number): void {
  view.setInt32(at, Math.floor(value / 2 ** 32))
  view.setInt32(at + 4, value | 0)
}

/** A native copy has a fixed cost, which pays from this size on. */
const NATIVE_COPY_BYTES_MIN = 32
const nativeCopy = Buffer.prototype.copy

/** Copies `from[start, end)` to position `at` of `into`, and returns the position after it. */
export function copyBytes(into: Uint8Array, at: number, from: Uint8Array, start: number, end: number): number {
  if (end - start >= NATIVE_COPY_BYTES_MIN) return at + nativeCopy.call(from, into, at, start, end)
  while (start < end) into[at++] = from[start++]
  return at
}
