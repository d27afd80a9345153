// The maps of the large batches of one segment. They are valid until the segment's stored batches change.

import { baseOffsetOf } from '../../record/index.ts'
import type { BatchMap, BatchToMap } from './batch-map.ts'
import type { BatchMapPool } from './pool.ts'

export class SegmentBatchMaps {
  readonly pool: BatchMapPool
  /** In offset order. */
  readonly #maps: BatchMap[] = []
  #isDropped = false

  constructor(pool: BatchMapPool) {
    this.pool = pool
  }

  /** Whether the segment has changed, so that the bytes of a read in flight can be outdated. */
  get isDropped(): boolean {
    return this.#isDropped
  }

  /** Returns the map of the batch that contains `offset`, or null. */
  find(offset: number): BatchMap | null {
    const map = this.#maps.at(this.#countBefore(offset))
    return map !== undefined && map.baseOffset <= offset ? map : null
  }

  add(batch: BatchToMap): void {
    const offset = baseOffsetOf(batch.bytes, 0)
    if (this.#isDropped || this.find(offset) !== null) return
    const map = this.pool.tryMap(batch, this)
    if (map !== null) this.#maps.splice(this.#countBefore(offset), 0, map)
  }

  onEvicted(map: BatchMap): void {
    this.#maps.splice(this.#countBefore(map.baseOffset), 1)
  }

  drop(): void {
    this.#isDropped = true
    for (const map of this.#maps.splice(0)) this.pool.release(map)
  }

  /** Counts the maps whose batches end before `offset`. */
  #countBefore(offset: number): number {
    let low = 0
    let high = this.#maps.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#maps[middle].lastOffset < offset) low = middle + 1
      else high = middle
    }
    return low
  }
}
