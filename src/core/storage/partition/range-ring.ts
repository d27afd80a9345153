// A FIFO of the batches stored under idempotency keys. Each entry (range) is a row of 32-bit words instead of an
// object, because there may be a million. Ranges have ever-increasing numbers. Written words never change, so captured
// pages stay valid as the ring advances.
//
//   0–3 key hash · 4,5 base offset · 6,7 appendedAt · 8,9 digest · 10 first ordinal
//   11 count, partition count (16 bits each) · 12 distance to the same key's previous range, or 0

import { assert, Deque } from '../../foundation/base/index.ts'

const RANGE_WORDS = 13
/**
 * Number of 32-bit words that a snapshot stores for each entry. The entry's last word is omitted and is recomputed on
 * restore.
 */
export const SNAPSHOT_WORDS_PER_IDEMPOTENCY_RANGE = 12
const RANGES_PER_PAGE = 256
const TWO_32 = 0x1_0000_0000

export class IdempotencyRangeRingBuffer {
  readonly #pages = new Deque<Uint32Array>()
  /**
   * Entries of this FIFO are numbered in the order in which they are added. `first` is the number of the oldest entry,
   * and `next` is the number that the next entry will receive.
   */
  first = 0
  next = 0

  get count(): number {
    return this.next - this.first
  }

  /** Adds an entry for one batch and returns the entry's number. The caller must fill in the entry's 32-bit words. */
  push(): number {
    if (this.next % RANGES_PER_PAGE === 0) this.#pages.push(new Uint32Array(RANGES_PER_PAGE * RANGE_WORDS))
    return this.next++
  }

  /** Removes the oldest range. */
  shift(): void {
    assert(this.count > 0, 'a range to forget')
    this.first++
    if (this.first % RANGES_PER_PAGE === 0) this.#pages.shift()
  }

  word(range: number, word: number): number {
    return this.#pageOf(range)[(range % RANGES_PER_PAGE) * RANGE_WORDS + word]
  }

  set(range: number, word: number, value: number): void {
    this.#pageOf(range)[(range % RANGES_PER_PAGE) * RANGE_WORDS + word] = value
  }

  /** Reads two words as one integer. The value is either a non-negative integer below 2^53 or a negative timestamp. */
  number(range: number, word: number): number {
    return this.word(range, word) + (this.word(range, word + 1) | 0) * TWO_32
  }

  setNumber(range: number, word: number, value: number): void {
    const low = value >>> 0
    this.set(range, word, low)
    this.set(range, word + 1, (value - low) / TWO_32)
  }

  /** Returns a snapshot of the current entries. Later changes to the ring buffer do not affect the snapshot. */
  capture(): IdempotencyRangeSnapshot {
    const pages: Uint32Array[] = []
    for (let i = 0; i < this.#pages.count; i++) pages.push(this.#pages.at(i))
    return { pages, firstAt: this.first % RANGES_PER_PAGE, count: this.count }
  }

  #pageOf(range: number): Uint32Array {
    return this.#pages.at(Math.floor(range / RANGES_PER_PAGE) - Math.floor(this.first / RANGES_PER_PAGE))
  }
}

export interface IdempotencyRangeSnapshot {
  pages: readonly Uint32Array[]
  /** The index of the snapshot's first entry within the first page. */
  firstAt: number
  count: number
}

/** Counts the entries in the snapshot whose base offset is below `offset`, using binary search. */
export function countRangesBelowOffset(capture: IdempotencyRangeSnapshot, offset: number): number {
  let low = 0
  let high = capture.count
  while (low < high) {
    const middle = (low + high) >>> 1
    const { page, at } = locateIdempotencyRangeInSnapshot(capture, middle)
    if (page[at + 4] + page[at + 5] * TWO_32 < offset) low = middle + 1
    else high = middle
  }
  return low
}

/** Returns the page that contains the snapshot entry at `index`, and the entry's position in that page. */
export function locateIdempotencyRangeInSnapshot(
  capture: IdempotencyRangeSnapshot,
  index: number,
): { page: Uint32Array; at: number } {
  const from = capture.firstAt + index
  return { page: capture.pages[Math.floor(from / RANGES_PER_PAGE)], at: (from % RANGES_PER_PAGE) * RANGE_WORDS }
}
