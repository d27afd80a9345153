// Caches the ranges of one segment that point reads have loaded off the event loop. Random reads never form a warm
// range, so each would otherwise need another thread. The bytes are not verified, and share the memory budget of the
// recent writes.

import type { CacheEntry, RecentWritesCache } from './recent-writes.ts'

export class PointReadCache {
  readonly #budget: RecentWritesCache
  /** The entries by their position in the segment. */
  readonly #entries = new Map<number, CacheEntry>()

  constructor(budget: RecentWritesCache) {
    this.#budget = budget
  }

  /** Returns the bytes of an earlier read that started at `position`, or null on a cache miss. */
  at(position: number): Uint8Array | null {
    return this.#entries.get(position)?.memory ?? null
  }

  add(bytes: Uint8Array, position: number): void {
    const replaced = this.#entries.get(position)
    if (replaced !== undefined) this.#budget.release(replaced)
    const entry: CacheEntry = { owner: this, position, memory: bytes, bytes: bytes.length }
    this.#entries.set(position, entry)
    this.#budget.add(entry)
  }

  clear(): void {
    for (const entry of this.#entries.values()) this.#budget.release(entry)
    this.#entries.clear()
  }

  onEvicted(entry: CacheEntry): void {
    if (this.#entries.get(entry.position) === entry) this.#entries.delete(entry.position)
  }
}
