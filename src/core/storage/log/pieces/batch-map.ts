// Divides the records of a verified batch into pieces, so that a later read can load and verify only one of them. All
// pieces span the same number of offsets. A compressed batch cannot be read in parts, so its map holds its records.

import type { Codec } from '../../../foundation/ports/index.ts'
import {
  baseOffsetOf,
  BATCH_HEADER_BYTES,
  lastOffsetOf,
  metaBytesOf,
  RecordReader,
  recordsBytesOf,
} from '../../record/index.ts'

/** Each piece has a row with its start, its end, the ordinal of its first record and its checksum. */
const COLUMNS = 4
/** An allowance for the objects of one map. */
const OVERHEAD_BYTES = 512

export interface BatchPiece {
  /** The byte range within the batch, or within its decompressed records. */
  readonly start: number
  readonly end: number
  readonly ordinal: number
  readonly crc32: number
}

export interface BatchToMap {
  readonly bytes: Uint8Array
  /** The decompressed records, or null if the batch is not compressed. */
  readonly records: Uint8Array | null
  /** The byte position of the batch in its segment. */
  readonly position: number
}

export class BatchMap {
  readonly baseOffset: number
  readonly lastOffset: number
  readonly position: number
  /** The header and the meta section. */
  readonly head: Uint8Array
  readonly records: Uint8Array | null
  readonly memoryBytes: number
  readonly #offsetsPerPiece: number
  readonly #rows: Uint32Array

  /** Returns the memory that the map of a batch needs. */
  static memoryBytesOf({ bytes, records }: BatchToMap, pieceBytes: number): number {
    const rowsBytes = countPieces(bytes, pieceBytes) * COLUMNS * Uint32Array.BYTES_PER_ELEMENT
    return OVERHEAD_BYTES + metaBytesOf(bytes, 0) + rowsBytes + (records?.buffer.byteLength ?? 0)
  }

  /** `pieceBytes` is the average size of a piece. */
  constructor(batch: BatchToMap, pieceBytes: number, codec: Codec) {
    const { bytes, records } = batch
    const count = countPieces(bytes, pieceBytes)
    this.baseOffset = baseOffsetOf(bytes, 0)
    this.lastOffset = lastOffsetOf(bytes, 0)
    this.position = batch.position
    this.head = new Uint8Array(bytes.subarray(0, BATCH_HEADER_BYTES + metaBytesOf(bytes, 0)))
    this.records = records
    this.memoryBytes = BatchMap.memoryBytesOf(batch, pieceBytes)
    this.#offsetsPerPiece = Math.ceil((this.lastOffset + 1 - this.baseOffset) / count)
    this.#rows = new Uint32Array(count * COLUMNS)
    const reader = new RecordReader()
    reader.open(bytes, 0, codec, records)
    for (let piece = 0; piece < count; piece++) {
      const { nextAt: start, ordinal } = reader
      reader.skipTo(this.baseOffset + (piece + 1) * this.#offsetsPerPiece)
      const crc32 = records === null ? codec.crc32(bytes.subarray(start, reader.nextAt)) : 0
      this.#rows.set([start, reader.nextAt, ordinal + 1, crc32], piece * COLUMNS)
    }
  }

  /** Returns the piece for an offset of the batch. It is empty if compaction has removed all its records. */
  pieceAt(offset: number): BatchPiece {
    const rows = this.#rows
    const at = Math.floor((offset - this.baseOffset) / this.#offsetsPerPiece) * COLUMNS
    return { start: rows[at], end: rows[at + 1], ordinal: rows[at + 2], crc32: rows[at + 3] }
  }
}

function countPieces(batch: Uint8Array, pieceBytes: number): number {
  return Math.ceil(recordsBytesOf(batch, 0) / pieceBytes)
}
