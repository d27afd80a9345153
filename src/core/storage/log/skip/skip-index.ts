// Remembers which blocks of a segment can hold a value of one field. It lives only in memory, may cover any parts of
// the segment, and can be dropped at any time.

import type { SkipField } from './hint.ts'
import type { SkipIndexPool } from './pool.ts'
import { type SkipSpan, UNSKIPPABLE } from './span.ts'

/** Whole batches of one leader epoch that cannot match. `appendedAt` is the time of the first. */
export interface SkippedRange {
  readonly kind: 'skip'
  readonly from: number
  readonly until: number
  readonly epoch: number
  readonly appendedAt: number
}

type SkipStep = SkippedRange | { readonly kind: 'read'; readonly bytes: number } | { readonly kind: 'unindexed' }

/** Reading through a gap of fewer full blocks costs less than locating the next batch in the file. */
const GAP_BLOCKS_MIN = 16
const EMPTY_BATCH_OFFSETS_MAX = 0x10000
/** Bounds the time of one step. */
const SEARCHES_PER_SKIP = 1024

export class SkipIndex {
  /** The asynchronous reads that are about to be indexed, by offset. */
  readonly loads = new Map<number, Promise<unknown>>()
  readonly #field: SkipField
  readonly #pool: SkipIndexPool
  /** In ascending order, without overlaps. */
  #spans: SkipSpan[] = []
  #isDropped = false

  constructor(field: SkipField, pool: SkipIndexPool) {
    this.#field = field
    this.#pool = pool
  }

  /** Decides what a reader at `from` gets next. It never skips an offset at or above `upTo`. */
  plan(hashes: readonly number[], from: number, upTo: number, nowMs: number): SkipStep {
    const at = this.#firstEndingAfter(from)
    const span = this.#spans.at(at)
    if (span === undefined || span.from > from) return { kind: 'unindexed' }
    const { hashMask, blockBytes } = this.#pool.builder
    const wanted = [UNSKIPPABLE, ...hashes.map((hash) => (hash & hashMask) >>> 0)]
    const block = span.blockAt(from)
    const base = span.offsetOf(block)
    const until = this.#findSkipEnd(wanted, at, block, Math.min(upTo, base + EMPTY_BATCH_OFFSETS_MAX), nowMs)
    if (until > from)
      return { kind: 'skip', from: base, until, epoch: span.epoch, appendedAt: span.appendedAtOf(block) }
    for (let end = block + 1; ;) {
      const next = span.nextCandidate(wanted, end)
      if (next === span.blockCount || span.bytesBetween(end, next) >= GAP_BLOCKS_MIN * blockBytes)
        return { kind: 'read', bytes: span.bytesBetween(block, end) }
      end = next + 1
    }
  }

  /**
   * Indexes the leading batches of a read at `from`, and returns their span or null. The batches must be committed,
   * verified and as they are stored.
   */
  add(from: number, batches: Uint8Array, segmentEnd: number, nowMs: number): SkipSpan | null {
    const limit = this.#spans.at(this.#firstEndingAfter(from))?.from ?? segmentEnd
    if (this.#isDropped || limit <= from) return null
    const span = this.#pool.builder.build(this.#field, batches, limit)
    if (span === null || !this.#pool.tryTake(this, span.memoryBytes, nowMs)) return null
    span.usedAtMs = nowMs
    // Search again, because the pool may have evicted spans of this index.
    this.#spans.splice(this.#firstEndingAfter(from), 0, span)
    return span
  }

  evictUsedBefore(ms: number): void {
    const kept: SkipSpan[] = []
    for (const span of this.#spans) {
      if (span.usedAtMs < ms) this.#pool.release(this, span.memoryBytes)
      else kept.push(span)
    }
    this.#spans = kept
  }

  /** Empties the index for good, so that reads in flight add nothing. */
  drop(): void {
    this.#isDropped = true
    this.evictUsedBefore(Infinity)
  }

  /** Returns the end of the blocks that can be skipped from a block of the span at `first` on. */
  #findSkipEnd(wanted: readonly number[], first: number, block: number, limit: number, nowMs: number): number {
    for (let at = first; ; at++) {
      const span = this.#spans[at]
      span.usedAtMs = nowMs
      const until = span.offsetOf(Math.min(span.nextCandidate(wanted, at === first ? block : 0), span.blockAt(limit)))
      const next = this.#spans.at(at + 1)
      // A reader on another broker takes the epoch of its cursor from the batch.
      if (next?.from !== until || next.epoch !== span.epoch) return until
      if ((at - first) * wanted.length >= SEARCHES_PER_SKIP) return until
    }
  }

  #firstEndingAfter(offset: number): number {
    let low = 0
    for (let high = this.#spans.length; low < high;) {
      const middle = (low + high) >>> 1
      if (this.#spans[middle].until <= offset) low = middle + 1
      else high = middle
    }
    return low
  }
}
