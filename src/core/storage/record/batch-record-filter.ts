// Iterates over the records of a stored batch and builds a copy without the dropped ones. Retained records are copied
// byte for byte. Only the header's counts and sizes change: the offset range, timestamps, producer, sequence and
// idempotency key stay the same. The caller must have verified the batch's checksums.

import { writeU16, writeU32 } from '../../foundation/base/index.ts'
import type { Codec } from '../../foundation/ports/index.ts'
import {
  readDeleteHorizon,
  filterMetaSection,
  IDEMPOTENCY_ENTRY_BYTES,
  type IdempotencyEntry,
  META_ENTRY_HEADER_BYTES,
  writeKeyEntry,
} from './meta/meta.ts'
import { readRecord, RecordFieldSpans } from './record/record.ts'
import {
  appendedAtOf,
  baseOffsetOf,
  BATCH_HEADER_BYTES,
  batchBytesOf,
  CompressionCodecId,
  compressionCodecIdOf,
  firstTimestampOf,
  leaderEpochOf,
  metaBytesOf,
  recordCountOf,
  writeLeaderAssignedFields,
} from './batch/batch.ts'
import { inflateRecords } from './batch/decompression.ts'

const NO_BYTES = new Uint8Array(0)

/** Filters the records of one batch at a time. An instance can be reused for any number of batches. */
export class BatchRecordFilter {
  retainedCount = 0
  droppedCount = 0
  /** The time from which the batch's tombstones may be removed, or null if it is not set. */
  deleteHorizon: number | null = null
  readonly #record = new RecordFieldSpans()
  #isRetained = NO_BYTES
  #batch: Uint8Array = NO_BYTES
  #batchAt = 0
  #baseOffset = 0
  #firstTimestamp = 0
  #recordCount = 0
  #records: Uint8Array = NO_BYTES
  /** Start positions of the current record and of the next one. */
  #recordAt = 0
  #nextAt = 0
  #end = 0
  /** Byte ranges of the retained records in `#records`, as start and end pairs. Adjacent ranges are merged. */
  readonly #runs: number[] = []

  /**
   * Begins reading the batch at `at`. Pass `records` if the batch's records are already decompressed. Returns false if
   * decompression fails.
   */
  open(bytes: Uint8Array, at: number, codec: Codec, records: Uint8Array | null = null): boolean {
    const metaAt = at + BATCH_HEADER_BYTES
    const recordsAt = metaAt + metaBytesOf(bytes, at)
    this.#batch = bytes
    this.#batchAt = at
    this.#baseOffset = baseOffsetOf(bytes, at)
    this.#firstTimestamp = firstTimestampOf(bytes, at)
    this.#recordCount = recordCountOf(bytes, at)
    if (this.#recordCount > this.#isRetained.length) this.#isRetained = new Uint8Array(this.#recordCount)
    else this.#isRetained.fill(0, 0, this.#recordCount)
    this.retainedCount = 0
    this.droppedCount = 0
    this.deleteHorizon = readDeleteHorizon(bytes, metaAt, recordsAt)
    this.#runs.length = 0
    const isPlain = compressionCodecIdOf(bytes, at) === CompressionCodecId.none
    const opened = isPlain ? bytes : (records ?? inflateRecords(bytes, at, codec))
    if (!(opened instanceof Uint8Array)) return false
    this.#records = opened
    this.#nextAt = isPlain ? recordsAt : 0
    this.#end = isPlain ? at + batchBytesOf(bytes, at) : opened.length
    return true
  }

  /**
   * Returns the next record, or null after the last one. The object is reused. The record is retained unless `drop` is
   * called before the next call.
   */
  next(): RecordFieldSpans | null {
    const ordinal = this.retainedCount + this.droppedCount
    if (ordinal >= this.#recordCount) return null
    const record = this.#record
    const next = readRecord(this.#records, this.#nextAt, this.#end, this.#baseOffset, this.#firstTimestamp, record)
    if (next < 0) return null
    this.#recordAt = this.#nextAt
    this.#nextAt = next
    this.#isRetained[ordinal] = 1
    this.retainedCount++
    if (this.#runs.at(-1) === this.#recordAt) this.#runs.pop()
    else this.#runs.push(this.#recordAt)
    this.#runs.push(next)
    return record
  }

  /** Drops the record that `next` returned last. */
  drop(): void {
    this.retainedCount--
    this.#isRetained[this.retainedCount + this.droppedCount] = 0
    this.droppedCount++
    this.#runs.pop()
    if (this.#runs.at(-1) === this.#recordAt) this.#runs.pop()
    else this.#runs.push(this.#recordAt)
  }

  /** The byte position of the record that `next` returned last. */
  get recordAt(): number {
    return this.#recordAt
  }

  /** Drops the records before a later one without decoding them. `recordAt` must be from an earlier pass over the batch. */
  skipTo(ordinal: number, recordAt: number): void {
    this.droppedCount = ordinal - this.retainedCount
    this.#nextAt = recordAt
  }

  /** Steps back, so that `next` returns the current record again. */
  back(): void {
    this.retainedCount--
    this.#nextAt = this.#recordAt
    this.#runs.pop()
    if (this.#runs.at(-1) === this.#recordAt) this.#runs.pop()
    else this.#runs.push(this.#recordAt)
  }

  /**
   * Marks the records retained so far as dropped. Call this after `finish`, so that the next `finish` returns only
   * later records.
   */
  startNextPart(): void {
    this.droppedCount += this.retainedCount
    this.retainedCount = 0
    this.#isRetained.fill(0, 0, this.droppedCount)
    this.#runs.length = 0
  }

  /** True if all records that the header declares have been read and no bytes remain. */
  get isExhausted(): boolean {
    return this.retainedCount + this.droppedCount === this.#recordCount && this.#nextAt === this.#end
  }

  /** Returns the retained records as a new uncompressed batch. The caller must then call `recomputeBatchChecksums`. */
  finish(deleteHorizon: number | null, keepsKeys = false, erasesTags = false): Uint8Array {
    const metaAt = this.#batchAt + BATCH_HEADER_BYTES
    const metaEnd = metaAt + metaBytesOf(this.#batch, this.#batchAt)
    const meta = filterMetaSection(
      this.#batch,
      metaAt,
      metaEnd,
      this.#isRetained,
      this.retainedCount,
      deleteHorizon,
      keepsKeys,
      erasesTags,
    )
    let recordsBytes = 0
    for (let i = 0; i < this.#runs.length; i += 2) recordsBytes += this.#runs[i + 1] - this.#runs[i]
    const batch = new Uint8Array(BATCH_HEADER_BYTES + meta.length + recordsBytes)
    batch.set(this.#batch.subarray(this.#batchAt, metaAt))
    batch.set(meta, BATCH_HEADER_BYTES)
    let at = BATCH_HEADER_BYTES + meta.length
    for (let i = 0; i < this.#runs.length; i += 2) {
      const run = this.#records.subarray(this.#runs[i], this.#runs[i + 1])
      batch.set(run, at)
      at += run.length
    }
    writeU32(batch, 28, batch.length)
    batch[33] = CompressionCodecId.none
    writeU16(batch, 36, this.retainedCount)
    writeU32(batch, 72, recordsBytes)
    writeU32(batch, 76, meta.length)
    return batch
  }
}

/** Recomputes both checksums of a modified batch and preserves its leader-assigned header fields. */
export function recomputeBatchChecksums(batch: Uint8Array, codec: Codec): void {
  writeU32(batch, 24, codec.crc32(batch.subarray(28)))
  writeLeaderAssignedFields(batch, 0, baseOffsetOf(batch, 0), appendedAtOf(batch, 0), leaderEpochOf(batch, 0))
}

/** Returns a copy of a bare header with an idempotency entry, as compaction leaves it of an emptied batch. */
export function withOnlyIdempotencyEntry(header: Uint8Array, entry: IdempotencyEntry, codec: Codec): Uint8Array {
  const batch = new Uint8Array(BATCH_HEADER_BYTES + IDEMPOTENCY_ENTRY_BYTES)
  batch.set(header)
  writeKeyEntry(batch, BATCH_HEADER_BYTES, entry)
  writeU32(batch, 28, batch.length)
  writeU32(batch, 76, IDEMPOTENCY_ENTRY_BYTES)
  recomputeBatchChecksums(batch, codec)
  return batch
}

/** Returns a copy of a batch with a further meta entry, which is not critical. */
export function withMetaEntry(batch: Uint8Array, type: number, payload: Uint8Array, codec: Codec): Uint8Array {
  const metaEnd = BATCH_HEADER_BYTES + metaBytesOf(batch, 0)
  const entryBytes = META_ENTRY_HEADER_BYTES + payload.length
  const marked = new Uint8Array(batch.length + entryBytes)
  codec.copy(marked, 0, batch, 0, metaEnd)
  marked[metaEnd] = type
  writeU32(marked, metaEnd + 4, payload.length)
  marked.set(payload, metaEnd + META_ENTRY_HEADER_BYTES)
  codec.copy(marked, metaEnd + entryBytes, batch, metaEnd, batch.length)
  writeU32(marked, 28, marked.length)
  writeU32(marked, 76, metaBytesOf(batch, 0) + entryBytes)
  recomputeBatchChecksums(marked, codec)
  return marked
}
