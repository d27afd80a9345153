// Holds the indexed spans of all partitions within one memory limit, and drops the oldest first. A reader whose span
// has been dropped reads the log instead.

import type { Codec } from '../../ports/index.ts'
import { RecordExtractor } from '../../record/index.ts'
import { countBelow, IndexedSpan, type IndexTerm } from './indexed-span.ts'

export const SPAN_CACHE_BYTES_MAX = 32 * 1024 * 1024
/** A span takes no more batches once it has this size or age. */
const SPAN_BYTES = 1024 * 1024
const SPAN_OPEN_MS = 10_000
/** Bounds the time for which records can be served after compaction has removed them. */
const SPAN_AGE_MS_MAX = 40_000

export class SpanCache {
  usedBytes = 0
  /** All spans, oldest first. */
  readonly owners = new Map<IndexedSpan, PartitionSpans>()
  readonly #codec: Codec
  #extractor: RecordExtractor | null = null

  constructor(codec: Codec) {
    this.#codec = codec
  }

  get extractor(): RecordExtractor {
    return (this.#extractor ??= new RecordExtractor(this.#codec))
  }

  evict(nowMs: number): void {
    for (const [span, owner] of this.owners) {
      if (this.usedBytes <= SPAN_CACHE_BYTES_MAX && nowMs - span.createdAtMs < SPAN_AGE_MS_MAX) return
      owner.drop(span)
    }
  }
}

/** The spans of one partition, in offset order. There can be holes between them. */
export class PartitionSpans {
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

  /** Stores the batch that a read at `from` returned first. Returns the memory added, or -1 if it is malformed. */
  add(
    from: number,
    batch: Uint8Array,
    records: Uint8Array | null,
    nowMs: number,
    onTerm: ((term: IndexTerm, offset: number) => void) | null,
  ): number {
    let span = this.at(from - 1)
    if (span?.endOffset !== from || span.memoryBytes >= SPAN_BYTES || nowMs - span.createdAtMs >= SPAN_OPEN_MS) {
      span = new IndexedSpan(from, nowMs, this.#cache.extractor)
      const index = countBelow(this.#fromOffsets, from + 1)
      this.#spans.splice(index, 0, span)
      this.#fromOffsets.splice(index, 0, from)
      this.#cache.owners.set(span, this)
    }
    const bytesBefore = span.memoryBytes
    span.append(batch, records)
    const isIntact = !this.#isIndexed || span.indexLastBatch(onTerm)
    this.#cache.usedBytes += span.memoryBytes - bytesBefore
    if (!isIntact) this.drop(span)
    if (this.#cache.usedBytes > SPAN_CACHE_BYTES_MAX) this.#cache.evict(nowMs)
    return isIntact ? span.memoryBytes - bytesBefore : -1
  }

  drop(span: IndexedSpan): void {
    const index = this.#spans.indexOf(span)
    this.#spans.splice(index, 1)
    this.#fromOffsets.splice(index, 1)
    this.#cache.owners.delete(span)
    this.#cache.usedBytes -= span.memoryBytes
  }

  clear(): void {
    while (this.#spans.length > 0) this.drop(this.#spans.at(-1)!)
  }
}
