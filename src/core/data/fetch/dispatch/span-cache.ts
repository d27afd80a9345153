// Holds the indexed spans of all partitions within one memory limit, and drops the oldest first. A reader whose span
// has been dropped reads the log instead.

import { limits } from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import { hasHoles, RecordReader } from '../../../storage/record/index.ts'
import { BatchCollector } from './batch-collector.ts'
import { countBelow, IndexedSpan, type IndexTerm } from './indexed-span.ts'

/** A span takes no more batches once it has this age. */
const SPAN_OPEN_MS = 10_000
/** Bounds the time for which records can be served after compaction has removed them. */
const SPAN_AGE_MS_MAX = 40_000

export class SpanCache {
  usedBytes = 0
  /** The number of partitions that have a span. */
  partitionCount = 0
  /** All spans, ordered by the time of their last batch. */
  readonly owners = new Map<IndexedSpan, PartitionSpans>()
  readonly codec: Codec
  readonly reader = new RecordReader()
  #collector: BatchCollector | null = null

  constructor(codec: Codec) {
    this.codec = codec
  }

  get collector(): BatchCollector {
    return (this.#collector ??= new BatchCollector(this.codec))
  }

  /**
   * The size at which a span takes no more batches. Large spans are faster to search, but the newest spans of all
   * partitions must leave room for the records that their readers have yet to receive.
   */
  get spanBytes(): number {
    return limits.DISPATCH_CACHE_BYTES_MAX / 8 / Math.max(1, this.partitionCount)
  }

  evict(nowMs: number): void {
    for (const [span, owner] of this.owners) {
      if (this.usedBytes <= limits.DISPATCH_CACHE_BYTES_MAX && nowMs - span.createdAtMs < SPAN_AGE_MS_MAX) return
      owner.drop(span)
    }
  }
}

/** The spans of one partition, in offset order. There can be holes between them. */
export class PartitionSpans {
  /** From this offset on, no span has had a batch from which records were removed. */
  wholeFrom = 0
  readonly #cache: SpanCache
  readonly #isIndexed: boolean
  readonly #spans: IndexedSpan[] = []
  readonly #fromOffsets: number[] = []

  constructor(cache: SpanCache, isIndexed: boolean) {
    this.#cache = cache
    this.#isIndexed = isIndexed
  }

  /** Returns the span that contains the offset, or null. */
  at(offset: number): IndexedSpan | null {
    const count = countBelow(this.#fromOffsets, offset + 1)
    return count > 0 && offset < this.#spans[count - 1].endOffset ? this.#spans[count - 1] : null
  }

  /** Collects the batches with matching records, from `from` up to the first hole. The next read reuses the result. */
  read(
    terms: readonly IndexTerm[] | null,
    from: number,
    bytesMax: number,
  ): Pick<BatchCollector, 'bytes' | 'endOffset'> {
    const { collector } = this.#cache
    collector.begin(bytesMax)
    for (let span = this.at(from); span?.collect(terms, from, collector) === true; span = this.at(from))
      from = span.endOffset
    return collector
  }

  /** Stores the batch that a read at `from` returned first. Returns the memory added, or -1 if it is malformed. */
  add(
    from: number,
    batch: Uint8Array,
    records: Uint8Array | null,
    nowMs: number,
    onTerm: ((term: IndexTerm, offset: number) => void) | null,
  ): number {
    let span = this.at(from - 1)
    if (
      span?.endOffset !== from ||
      span.memoryBytes >= this.#cache.spanBytes ||
      nowMs - span.createdAtMs >= SPAN_OPEN_MS
    ) {
      span = new IndexedSpan(from, nowMs)
      const index = countBelow(this.#fromOffsets, from + 1)
      if (this.#spans.length === 0) this.#cache.partitionCount++
      this.#spans.splice(index, 0, span)
      this.#fromOffsets.splice(index, 0, from)
    }
    this.#cache.owners.delete(span)
    this.#cache.owners.set(span, this)
    const bytesBefore = span.memoryBytes
    span.append(batch, records)
    if (hasHoles(batch, 0)) this.wholeFrom = Math.max(this.wholeFrom, span.endOffset)
    const isIntact = !this.#isIndexed || span.indexLastBatch(this.#cache.reader, this.#cache.codec, onTerm)
    this.#cache.usedBytes += span.memoryBytes - bytesBefore
    if (!isIntact) this.drop(span)
    if (this.#cache.usedBytes > limits.DISPATCH_CACHE_BYTES_MAX) this.#cache.evict(nowMs)
    return isIntact ? span.memoryBytes - bytesBefore : -1
  }

  drop(span: IndexedSpan): void {
    const index = this.#spans.indexOf(span)
    this.#spans.splice(index, 1)
    this.#fromOffsets.splice(index, 1)
    if (this.#spans.length === 0) this.#cache.partitionCount--
    this.#cache.owners.delete(span)
    this.#cache.usedBytes -= span.memoryBytes
  }

  clear(): void {
    while (this.#spans.length > 0) this.drop(this.#spans.at(-1)!)
  }
}
