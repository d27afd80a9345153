// Builds a span of the skip index from verified batches.

import {
  assert,
  JOB_ID_HEADER,
  readVarint,
  SQS_DEDUPLICATION_HEADER,
  SQS_ID_HEADER,
  varintEnd,
} from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import {
  appendedAtOf,
  baseOffsetOf,
  BATCH_HEADER_BYTES,
  batchBytesOf,
  cleanedRangesOf,
  findMetaEntry,
  findRecordHeader,
  hashOfKey,
  isControlBatch,
  lastOffsetOf,
  leaderEpochOf,
  metaBytesOf,
  MetaEntryType,
  needsAsyncInflate,
  RecordKeyGroup,
  RecordReader,
  recordsBytesOf,
} from '../../record/index.ts'
import type { SkipField } from './hint.ts'
import { BLOCK_BITS, BLOCKS_MAX, SkipSpan, UNSKIPPABLE } from './span.ts'

/** Tests use smaller values, so that a short log has many blocks and collisions. */
export interface SkipIndexShape {
  /** A block is a run of batches up to this size, or one larger batch. */
  readonly blockBytes: number
  readonly hashBits: number
}

const DEFAULT_SHAPE: SkipIndexShape = { blockBytes: 4 * 1024, hashBits: 32 - BLOCK_BITS }
/** The size of a span, in full blocks. The maximum bounds the time that one read spends on indexing. */
const SPAN_BLOCKS_MIN = 8
const SPAN_BLOCKS_MAX = 128
const RECENT_POSTING_BITS = 10

export class SpanBuilder {
  readonly blockBytes: number
  readonly spanBytesMax: number
  readonly hashMask: number
  readonly #codec: Codec
  readonly #reader = new RecordReader()
  readonly #keys = new RecordKeyGroup()
  /** Removes most repeated postings. The others only take memory. */
  readonly #recentPostings = new Int32Array(1 << RECENT_POSTING_BITS)
  #postings = new Uint32Array(1024)
  #postingCount = 0
  #block = 0

  constructor(codec: Codec, { blockBytes, hashBits }: SkipIndexShape = DEFAULT_SHAPE) {
    this.#codec = codec
    this.blockBytes = blockBytes
    this.spanBytesMax = SPAN_BLOCKS_MAX * blockBytes
    this.hashMask = -1 << (32 - hashBits)
  }

  /** Indexes the leading batches below `limit`. Returns null if they are few and a later read may return more. */
  build(field: SkipField, batches: Uint8Array, limit: number): SkipSpan | null {
    const end = this.#findEnd(field, batches, limit)
    if (end === 0) return null
    const from = baseOffsetOf(batches, 0)
    const appendedAt = appendedAtOf(batches, 0)
    const blocks: number[] = []
    this.#postingCount = 0
    this.#block = -1
    this.#recentPostings.fill(-1)
    let lastAt = 0
    for (let at = 0, blockEnd = 0; at < end;) {
      const next = at + batchBytesOf(batches, at)
      if (next > blockEnd) {
        blocks.push(baseOffsetOf(batches, at) - from, at, appendedAtOf(batches, at) - appendedAt)
        blockEnd = at + this.blockBytes
        this.#block++
      }
      if (!this.#postBatch(field, batches, at)) this.#post(UNSKIPPABLE)
      lastAt = at
      at = next
    }
    assert(this.#block < BLOCKS_MAX - 1, 'the number of a block fits in a posting')
    blocks.push(lastOffsetOf(batches, lastAt) + 1 - from, end, 0)
    const postings = this.#postings.slice(0, this.#postingCount).sort()
    return new SkipSpan({ from, appendedAt, epoch: leaderEpochOf(batches, 0) }, new Uint32Array(blocks), postings)
  }

  /** Returns the byte position at which the span ends, or 0 for no span. */
  #findEnd(field: SkipField, batches: Uint8Array, limit: number): number {
    const epoch = leaderEpochOf(batches, 0)
    const appendedAt = appendedAtOf(batches, 0)
    let decodedBytes = 0
    for (let at = 0; at < batches.length;) {
      const elapsedMs = appendedAtOf(batches, at) - appendedAt
      if (leaderEpochOf(batches, at) !== epoch || elapsedMs !== elapsedMs >>> 0) return at
      const next = at + batchBytesOf(batches, at)
      decodedBytes += Math.max(next - at, field === 'tag' ? 0 : recordsBytesOf(batches, at))
      if (decodedBytes >= this.spanBytesMax || lastOffsetOf(batches, at) + 1 >= limit) return next
      at = next
    }
    return decodedBytes < SPAN_BLOCKS_MIN * this.blockBytes ? 0 : batches.length
  }

  /** Returns false if the batch must never be skipped. */
  #postBatch(field: SkipField, batches: Uint8Array, at: number): boolean {
    // Every reader is told about the gaps in a cleaned batch.
    if (cleanedRangesOf(batches, at) !== null) return false
    if (isControlBatch(batches, at)) return true
    if (field === 'tag') {
      this.#postTags(batches, at)
      return true
    }
    if (needsAsyncInflate(batches, at)) return false
    this.#reader.open(batches, at, this.#codec)
    if (field === 'key') this.#postKeys()
    else this.#postJobIds()
    return !this.#reader.isDamaged
  }

  #postTags(batches: Uint8Array, at: number): void {
    const metaAt = at + BATCH_HEADER_BYTES
    const entryAt = findMetaEntry(batches, metaAt, metaAt + metaBytesOf(batches, at), MetaEntryType.tags)
    if (entryAt < 0) return
    for (let left = batches[entryAt], tagAt = entryAt + 1; left > 0; left--) {
      const tagEnd = tagAt + 1 + batches[tagAt]
      this.#post(hashOfKey(batches, tagAt + 1, tagEnd))
      tagAt = tagEnd
    }
  }

  #postKeys(): void {
    const keys = this.#keys
    while (this.#reader.nextKeys(keys))
      for (let i = 0; i < keys.count; i++) this.#post(hashOfKey(keys.bytes, keys.starts[i], keys.ends[i]))
  }

  #postJobIds(): void {
    for (let record = this.#reader.next(); record !== null; record = this.#reader.next()) {
      const valueAt = findRecordHeader(record, JOB_ID_HEADER)
      if (valueAt >= 0) {
        const valueBytes = readVarint(record.headers, valueAt, record.headersEnd)
        this.#post(hashOfKey(record.headers, varintEnd, varintEnd + valueBytes))
      } else if (
        findRecordHeader(record, SQS_ID_HEADER) >= 0 ||
        findRecordHeader(record, SQS_DEDUPLICATION_HEADER) >= 0
      ) {
        // The id of an SQS message may be derived from its position.
        this.#post(UNSKIPPABLE)
      }
    }
  }

  #post(hash: number): void {
    const posting = (hash & this.hashMask) | this.#block
    const slot = posting >>> (32 - RECENT_POSTING_BITS)
    if (this.#recentPostings[slot] === posting) return
    this.#recentPostings[slot] = posting
    if (this.#postingCount === this.#postings.length) {
      const larger = new Uint32Array(2 * this.#postingCount)
      larger.set(this.#postings)
      this.#postings = larger
    }
    this.#postings[this.#postingCount++] = posting
  }
}
