// A run of consecutive batches of one partition, held in memory with an index by key and tag.
//
// The index only says where a reader may find records. Keys are indexed by hash, and a span holds the records of all
// users, so every reader must still apply its own filter to the batches that it gets.

import type { RecordFilter } from '../../contracts/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import {
  baseOffsetOf,
  hashOfKey,
  isControlBatch,
  lastOffsetOf,
  leaderEpochOf,
  recordCountOf,
  type LocatedBatch,
  type RecordReader,
} from '../../../storage/record/index.ts'
import type { BatchCollector } from './batch-collector.ts'

/** The hash of a key, or a tag. */
export type IndexTerm = number | string

/** A record is copied out of its batch if the reader wants no more than one in this many. Otherwise a scan is faster. */
const RECORDS_PER_COPY = 8
/** Estimates of the memory for bookkeeping. */
const BATCH_OVERHEAD_BYTES = 320
const RECORD_OVERHEAD_BYTES = 24
const TERM_OVERHEAD_BYTES = 96
const ENTRY_OVERHEAD_BYTES = 8

const encoder = new TextEncoder()

/** Returns terms of which every record that passes the filter has at least one, or null if there is no filter. */
export function indexTermsOf({ keys, tags }: RecordFilter): readonly IndexTerm[] | null {
  if (keys === null) return tags && [...tags]
  return Array.from(keys, (key) => encoder.encode(key)).map((key) => hashOfKey(key, 0, key.length) | 0)
}

interface SpanBatch extends LocatedBatch {
  readonly recordStarts: number[]
  readonly recordOffsets: number[]
  /** The stored bytes that precede the batch in the span. */
  readonly bytesBefore: number
}

export class IndexedSpan {
  readonly fromOffset: number
  readonly createdAtMs: number
  endOffset: number
  memoryBytes = 0
  readonly #batches: SpanBatch[] = []
  readonly #lastOffsets: number[] = []
  #storedBytes = 0
  /** The ascending offsets of the records that have each term. */
  readonly #offsetsByTerm = new Map<IndexTerm, number[]>()

  constructor(fromOffset: number, createdAtMs: number) {
    this.fromOffset = fromOffset
    this.endOffset = fromOffset
    this.createdAtMs = createdAtMs
  }

  /** Takes ownership of the next batch. */
  append(bytes: Uint8Array, records: Uint8Array | null): void {
    this.#batches.push({ bytes, records, recordStarts: [], recordOffsets: [], bytesBefore: this.#storedBytes })
    this.#lastOffsets.push(lastOffsetOf(bytes, 0))
    this.endOffset = lastOffsetOf(bytes, 0) + 1
    this.#storedBytes += bytes.length
    this.memoryBytes += bytes.length + (records?.length ?? 0) + BATCH_OVERHEAD_BYTES
  }

  /** Indexes the batch that was appended last, and reports each term. Returns false if the batch is malformed. */
  indexLastBatch(
    reader: RecordReader,
    codec: Codec,
    onTerm: ((term: IndexTerm, offset: number) => void) | null,
  ): boolean {
    const { bytes, records, recordStarts, recordOffsets } = this.#batches.at(-1)!
    if (isControlBatch(bytes, 0)) return true
    reader.open(bytes, 0, codec, records)
    const { tags } = reader
    const add = (term: IndexTerm, offset: number): void => {
      const offsets = this.#offsetsByTerm.get(term)
      if (offsets === undefined) this.#offsetsByTerm.set(term, [offset])
      else offsets.push(offset)
      this.memoryBytes += offsets === undefined ? TERM_OVERHEAD_BYTES : ENTRY_OVERHEAD_BYTES
      onTerm?.(term, offset)
    }
    for (;;) {
      const start = reader.nextAt
      const record = reader.next()
      if (record === null) return !reader.isDamaged
      recordOffsets.push(record.offset)
      recordStarts.push(start)
      this.memoryBytes += RECORD_OVERHEAD_BYTES
      if (record.keyStart >= 0) add(hashOfKey(record.key, record.keyStart, record.keyEnd) | 0, record.offset)
      if (tags !== null) for (const tag of tags.tagsOf(reader.ordinal)) add(tag, record.offset)
    }
  }

  /** Returns the first offset at or after `from` whose record has one of the terms, or infinity. */
  firstMatch(terms: readonly IndexTerm[], from: number): number {
    let first = Infinity
    for (const term of terms) {
      const offsets = this.#offsetsByTerm.get(term)
      if (offsets !== undefined) first = Math.min(first, offsets.at(countBelow(offsets, from)) ?? Infinity)
    }
    return first
  }

  /**
   * Adds batches to `into` that contain the matching records from `from` on. Without terms, all records match. Returns
   * false if it stopped because `into` is full. The first batch is added whatever its size.
   */
  collect(terms: readonly IndexTerm[] | null, from: number, into: BatchCollector): boolean {
    for (;;) {
      const first = terms === null ? from : this.firstMatch(terms, from)
      if (first >= this.endOffset) return true
      const batch = this.#batchAt(first)
      if (!into.add(batch, terms && this.#matchesToCopy(terms, first, batch))) return false
      from = lastOffsetOf(batch.bytes, 0) + 1
    }
  }

  /** Returns the leader epoch at an offset of this span, or -1 if compaction has removed the offset's batch. */
  epochAt(offset: number): number {
    const { bytes } = this.#batchAt(offset)
    return offset < baseOffsetOf(bytes, 0) ? -1 : leaderEpochOf(bytes, 0)
  }

  /** Returns the size of the batches that overlap a range, which must start in this span. */
  bytesBetween(from: number, to: number): number {
    const last = this.#batchAt(Math.min(to, this.endOffset) - 1)
    return last.bytesBefore + last.bytes.length - this.#batchAt(from).bytesBefore
  }

  #batchAt(offset: number): SpanBatch {
    return this.#batches[countBelow(this.#lastOffsets, offset)]
  }

  /** Lists the ordinals of a batch's matching records, or returns null if there are too many to be worth copying. */
  #matchesToCopy(terms: readonly IndexTerm[], first: number, { bytes, recordOffsets }: SpanBatch): number[] | null {
    const ordinals: number[] = []
    for (let offset = first; offset <= lastOffsetOf(bytes, 0); offset = this.firstMatch(terms, offset + 1))
      if (ordinals.push(countBelow(recordOffsets, offset)) * RECORDS_PER_COPY > recordCountOf(bytes, 0)) return null
    return ordinals
  }
}

/** Returns how many of the ascending values are below `limit`. */
export function countBelow(values: readonly number[], limit: number): number {
  let low = 0
  for (let high = values.length; low < high;) {
    const middle = (low + high) >>> 1
    if (values[middle] < limit) low = middle + 1
    else high = middle
  }
  return low
}
