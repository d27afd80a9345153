// The broker-wide limit on the tracked batches that have an Idempotency-Key. Above the limit, the largest partition of
// the largest topic evicts its oldest entries, so a busy topic does not shorten the window of a quiet one.

import { limits } from '../../foundation/base/index.ts'

/** Each partition may track this many batches, even if the pool is full. */
const GUARANTEED_RANGES = 1_000
/** The search for the largest table visits thousands, so its result is used for this many evictions. */
const EVICTIONS_PER_SEARCH = 256

interface PooledTable {
  readonly count: number
  /** Removes the oldest entry and reports that to `resized`. */
  evictEarly(): void
}

export class IdempotencyKeyPool {
  ranges = 0
  /** The topic of each table that has more than its guaranteed entries. */
  readonly #evictable = new Map<PooledTable, string>()
  #largest: PooledTable | null = null
  #evictions = 0

  constructor(readonly rangesMax: number = limits.IDEMPOTENCY_RANGES_MAX) {}

  /** Records that a table has gained or lost one entry. */
  resized(table: PooledTable, topicId: string, change: 1 | -1): void {
    this.ranges += change
    if (table.count === GUARANTEED_RANGES) this.#spare(table)
    else if (table.count === GUARANTEED_RANGES + 1) this.#evictable.set(table, topicId)
  }

  release(table: PooledTable): void {
    this.ranges -= table.count
    this.#spare(table)
  }

  evictExcess(): void {
    while (this.ranges > this.rangesMax && this.#evictable.size > 0) {
      if (this.#largest === null || ++this.#evictions % EVICTIONS_PER_SEARCH === 0) this.#largest = this.#findLargest()
      this.#largest.evictEarly()
    }
  }

  #spare(table: PooledTable): void {
    this.#evictable.delete(table)
    if (this.#largest === table) this.#largest = null
  }

  #findLargest(): PooledTable {
    const topics = new Map<string, { count: number; largest: PooledTable }>()
    for (const [table, topicId] of this.#evictable) {
      const topic = topics.getOrInsertComputed(topicId, () => ({ count: 0, largest: table }))
      topic.count += table.count
      if (table.count > topic.largest.count) topic.largest = table
    }
    return topics.values().reduce((a, b) => (b.count > a.count ? b : a)).largest
  }
}
