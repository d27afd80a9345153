// The format of an archived object: batches of one partition, followed by an index and a trailer. Integers are
// little-endian.
//
//   batches   Contiguous, as consumers see them. Empty batches replace aborted records and markers, so reading
//             needs no transaction state.
//   index     One 20-byte row per 64 KiB: u64 offset · u32 position · i64 appendedAt of the batch at that position
//   trailer   64 bytes:
//
//    0 u32 'NRAR'         24 i64 appendedAt, first batch     52 u32 crc of the batches
//    4 u32 version = 1    32 i64 appendedAt, last batch      56 u32 record count
//    8 u64 base offset    40 i64 leader epoch, last batch    60 u32 crc of the index and trailer bytes 0–59
//   16 u64 next offset    48 u32 bytes of the batches
//
// The trailer repeats all of the object's metadata, so that an archive can be read without the cluster that wrote it.

import { assert, limits, readI64, readU32, readU64, writeU32, writeU64 } from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import {
  appendedAtOf,
  baseOffsetOf,
  batchBytesOf,
  lastOffsetOf,
  leaderEpochOf,
  recordCountOf,
} from '../../../storage/record/index.ts'
import type { ArchivedObjectMetadata } from './records.ts'

const MAGIC = 0x5241_524e
const VERSION = 1
const INDEX_EVERY_BYTES = 64 * 1024
const ROW_BYTES = 20
const TRAILER_BYTES = 64
/** Minimum size of one read from object storage. The last block of an object may be smaller. */
const BLOCK_BYTES = 1024 * 1024
/**
 * Size limit for the batches of one object. A higher limit needs more memory, because an object is buffered during its
 * upload. A lower limit needs more storage requests.
 */
const OBJECT_BYTES_MAX = 32 * 1024 * 1024

/** Builds an archived object from consecutive batches. */
export class ArchivedObjectBuilder {
  readonly #codec: Codec
  readonly #baseOffset: number
  #bytes: Uint8Array
  #length = 0
  #crc = 0
  #nextOffset: number
  #records = 0
  #firstAppendedAt = 0
  #lastAppendedAt = 0
  #epoch = -1
  /** The index rows, flattened to triples of offset, position and `appendedAt`. */
  readonly #rows: number[] = []
  #rowAt = 0

  /** `bytes` is the expected total size of the batches and determines the initial buffer size. */
  constructor(codec: Codec, baseOffset: number, bytes: number) {
    this.#codec = codec
    this.#baseOffset = baseOffset
    this.#nextOffset = baseOffset
    this.#bytes = new Uint8Array(Math.min(bytes, OBJECT_BYTES_MAX) + limits.BATCH_BYTES_MAX)
  }

  get nextOffset(): number {
    return this.#nextOffset
  }

  /** Remaining capacity in bytes. The last batch may exceed it. */
  get remainingBytes(): number {
    return Math.max(0, OBJECT_BYTES_MAX - this.#length)
  }

  /** Appends a copy of complete batches, which must directly follow those already added. */
  add(batches: Uint8Array): void {
    for (let at = 0; at < batches.length; at += batchBytesOf(batches, at)) {
      const position = this.#length + at
      const appendedAt = appendedAtOf(batches, at)
      if (position >= this.#rowAt) {
        this.#rows.push(baseOffsetOf(batches, at), position, appendedAt)
        this.#rowAt = position + INDEX_EVERY_BYTES
      }
      if (position === 0) this.#firstAppendedAt = appendedAt
      this.#lastAppendedAt = appendedAt
      this.#epoch = leaderEpochOf(batches, at)
      this.#records += recordCountOf(batches, at)
      this.#nextOffset = lastOffsetOf(batches, at) + 1
    }
    this.#reserve(batches.length)
    this.#bytes.set(batches, this.#length)
    this.#crc = this.#codec.crc32(batches, this.#crc)
    this.#length += batches.length
  }

  /** Writes the index and the trailer, and returns the complete object with its metadata. */
  finish(attempt: string): { bytes: Uint8Array; part: ArchivedObjectMetadata } {
    assert(this.#length > 0, 'an object holds something')
    const indexAt = this.#length
    this.#reserve((this.#rows.length / 3) * ROW_BYTES + TRAILER_BYTES)
    const bytes = this.#bytes
    let at = indexAt
    for (let row = 0; row < this.#rows.length; row += 3, at += ROW_BYTES) {
      writeU64(bytes, at, this.#rows[row])
      writeU32(bytes, at + 8, this.#rows[row + 1])
      writeU64(bytes, at + 12, this.#rows[row + 2])
    }
    writeU32(bytes, at, MAGIC)
    writeU32(bytes, at + 4, VERSION)
    writeU64(bytes, at + 8, this.#baseOffset)
    writeU64(bytes, at + 16, this.#nextOffset)
    writeU64(bytes, at + 24, this.#firstAppendedAt)
    writeU64(bytes, at + 32, this.#lastAppendedAt)
    writeU64(bytes, at + 40, this.#epoch)
    writeU32(bytes, at + 48, this.#length)
    writeU32(bytes, at + 52, this.#crc)
    writeU32(bytes, at + 56, this.#records)
    writeU32(bytes, at + 60, this.#codec.crc32(bytes.subarray(indexAt, at + 60)))
    const end = at + TRAILER_BYTES
    return {
      bytes: bytes.subarray(0, end),
      part: {
        baseOffset: this.#baseOffset,
        nextOffset: this.#nextOffset,
        attempt,
        bytes: end,
        batchesBytes: indexAt,
        records: this.#records,
        epoch: this.#epoch,
        firstAppendedAt: this.#firstAppendedAt,
        lastAppendedAt: this.#lastAppendedAt,
      },
    }
  }

  #reserve(bytes: number): void {
    if (this.#length + bytes <= this.#bytes.length) return
    const longer = new Uint8Array((this.#length + bytes) * 2)
    longer.set(this.#bytes.subarray(0, this.#length))
    this.#bytes = longer
  }
}

/** Maps offsets and append times to byte positions in an archived object. */
export class ArchivedObjectIndex {
  /**
   * The start position of each read block, followed by the end of the last one. Blocks are aligned to batch boundaries,
   * so batches can be served from a block without copying.
   */
  readonly blocks: readonly number[]
  /** The index rows, flattened to triples of offset, position and `appendedAt`. */
  readonly #rows: Float64Array
  /** CRC-32 of all batches in the object. */
  readonly crc: number

  private constructor(rows: Float64Array, batchesBytes: number, crc: number) {
    const blocks: number[] = []
    for (let row = 0; row < rows.length; row += 3) {
      if (blocks.length === 0 || rows[row + 1] >= blocks.at(-1)! + BLOCK_BYTES) blocks.push(rows[row + 1])
    }
    this.blocks = [...blocks, batchesBytes]
    this.#rows = rows
    this.crc = crc
  }

  /**
   * Parses the index and trailer that follow the batches of `part`. Returns null if they are corrupt or do not match
   * `part`.
   */
  static read(bytes: Uint8Array, part: ArchivedObjectMetadata, codec: Codec): ArchivedObjectIndex | null {
    const trailer = bytes.length - TRAILER_BYTES
    if (bytes.length !== part.bytes - part.batchesBytes || trailer < ROW_BYTES || trailer % ROW_BYTES !== 0) return null
    const parsed = readTrailer(bytes, codec, part.attempt)
    if (parsed === null || parsed.baseOffset !== part.baseOffset || parsed.nextOffset !== part.nextOffset) return null
    const rows = new Float64Array((trailer / ROW_BYTES) * 3)
    for (let at = 0, row = 0; at < trailer; at += ROW_BYTES, row += 3) {
      rows[row] = readU64(bytes, at)
      rows[row + 1] = readU32(bytes, at + 8)
      rows[row + 2] = readI64(bytes, at + 12)
    }
    return new ArchivedObjectIndex(rows, part.batchesBytes, readU32(bytes, trailer + 52))
  }

  /** Returns the last row whose batch begins at or below `offset`, or the first row if there is none. */
  findByOffset(offset: number): { position: number; offset: number } {
    const row = this.#floor(0, offset) * 3
    return { position: this.#rows[row + 1], offset: this.#rows[row] }
  }

  /** Returns the last row whose batch was appended before `ms`, or the first row if there is none. */
  findBeforeTime(ms: number): { position: number; offset: number } {
    const row = this.#floor(2, ms - 1) * 3
    return { position: this.#rows[row + 1], offset: this.#rows[row] }
  }

  /** Returns the offset of the first row after `offset`, or null if there is none. */
  nextOffsetAfter(offset: number): number | null {
    for (let row = 0; row < this.#rows.length; row += 3) if (this.#rows[row] > offset) return this.#rows[row]
    return null
  }

  #floor(column: number, value: number): number {
    let low = 0
    let high = this.#rows.length / 3
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#rows[middle * 3 + column] <= value) low = middle + 1
      else high = middle
    }
    return Math.max(0, low - 1)
  }
}

/** Number of bytes to read from the end of an object. This range always contains the complete index and trailer. */
export const ARCHIVED_OBJECT_FOOTER_BYTES = 16 * 1024

/**
 * Parses an object's metadata from its last `ARCHIVED_OBJECT_FOOTER_BYTES` bytes, or from the entire object if it is
 * shorter. Returns null if the object is corrupt or has another format.
 */
export function parseArchivedObjectFooter(
  tail: Uint8Array,
  objectBytes: number,
  attempt: string,
  codec: Codec,
): ArchivedObjectMetadata | null {
  const trailer = tail.length - TRAILER_BYTES
  if (trailer < 0) return null
  const indexBytes = objectBytes - readU32(tail, trailer + 48)
  if (indexBytes < TRAILER_BYTES || indexBytes > tail.length) return null
  return readTrailer(tail.subarray(tail.length - indexBytes), codec, attempt)
}

/** Parses an object's metadata from its index and trailer. Returns null if they are corrupt. */
function readTrailer(bytes: Uint8Array, codec: Codec, attempt: string): ArchivedObjectMetadata | null {
  const at = bytes.length - TRAILER_BYTES
  if (at < 0 || readU32(bytes, at) !== MAGIC || readU32(bytes, at + 4) !== VERSION) return null
  if (codec.crc32(bytes.subarray(0, at + 60)) !== readU32(bytes, at + 60)) return null
  const batchesBytes = readU32(bytes, at + 48)
  return {
    baseOffset: readU64(bytes, at + 8),
    nextOffset: readU64(bytes, at + 16),
    attempt,
    bytes: batchesBytes + bytes.length,
    batchesBytes,
    records: readU32(bytes, at + 56),
    firstAppendedAt: readI64(bytes, at + 24),
    lastAppendedAt: readI64(bytes, at + 32),
    epoch: readI64(bytes, at + 40),
  }
}
