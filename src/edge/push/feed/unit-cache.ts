// Recent units, by their filter and the position they begin at. A subscription that comes to the same position takes the finished unit,
// so a thousand clients that return after a broken connection cost little more than copies. The cache is bounded in bytes and drops the
// oldest first. Nothing is kept for a filter that only one subscription uses: reusing the memory at once is a quarter faster.

import type { Place } from '../../../core/contracts/index.ts'
import type { Unit } from './unit.ts'

const BYTES_MAX = 8 * 1024 * 1024
/** Larger units are not cached: one would take the room of many. */
const UNIT_BYTES_MAX = 1024 * 1024

/** How a unit moves one position of a session, which is named by its index. */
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

  /** Counts a subscription that reads through this filter. */
  join(key: string): void {
    this.#readers.set(key, (this.#readers.get(key) ?? 0) + 1)
  }

  leave(key: string): void {
    const left = (this.#readers.get(key) ?? 0) - 1
    if (left > 0) this.#readers.set(key, left)
    else this.#readers.delete(key)
  }

  /** The unit that begins at this place, if it was made lately. */
  get(place: string): MadeUnit | undefined {
    return this.#made.get(place)
  }

  /** Keeps a unit for others that come to the same place. */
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
