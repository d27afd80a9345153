// Caches recently encoded chunks by filter and start position. Subscriptions that reach the same position reuse the
// chunk, so a thousand reconnecting clients cost little more than copying it. The cache has a byte limit and evicts the
// oldest entries first. Chunks are not cached for a filter with only one subscription, because reusing the memory
// immediately is about 25% faster.

import type { Place } from '../../../core/contracts/index.ts'
import type { Unit } from './unit.ts'

const BYTES_MAX = 8 * 1024 * 1024
/** Maximum size of a cached chunk. A larger one would evict many others. */
const UNIT_BYTES_MAX = 1024 * 1024

/** The offset range by which a chunk advances one partition. `index` identifies the position in the fetch session. */
export interface Move {
  readonly index: number
  readonly place: Place
  readonly from: number
  readonly to: number
}

export interface MadeUnit {
  readonly unit: Unit
  readonly moves: readonly Move[]
}

export class UnitCache {
  readonly #made = new Map<string, MadeUnit>()
  readonly #readers = new Map<string, number>()
  #bytes = 0

  /** Registers a subscription that reads with this key. */
  join(key: string): void {
    this.#readers.set(key, (this.#readers.get(key) ?? 0) + 1)
  }

  leave(key: string): void {
    const left = (this.#readers.get(key) ?? 0) - 1
    if (left > 0) this.#readers.set(key, left)
    else this.#readers.delete(key)
  }

  /** Returns the cached chunk that starts at this position, if there is one. */
  get(place: string): MadeUnit | undefined {
    return this.#made.get(place)
  }

  /** Caches a chunk for other subscriptions that reach the same position. */
  put(key: string, place: string, made: MadeUnit): void {
    const { heldBytes } = made.unit
    const isAlone = (this.#readers.get(key) ?? 0) < 2
    if (isAlone || heldBytes > UNIT_BYTES_MAX || this.#made.has(place)) return
    this.#made.set(place, made)
    this.#bytes += heldBytes
    for (const [oldest, { unit }] of this.#made) {
      if (this.#bytes <= BYTES_MAX) break
      this.#made.delete(oldest)
      this.#bytes -= unit.heldBytes
    }
  }
}
