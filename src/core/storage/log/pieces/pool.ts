// The memory that the batch maps of a broker share. The oldest map is evicted first.

import type { Codec } from '../../../foundation/ports/index.ts'
import { recordCountOf, recordsBytesOf } from '../../record/index.ts'
import { BatchMap, type BatchToMap } from './batch-map.ts'

const PIECE_BYTES = 4 * 1024
/** A batch with fewer pieces is cheap enough to read whole. */
const PIECES_MIN = 4
/** Once the pool is full, only one of this many reads builds a map, because most maps would be evicted unused. */
const READS_PER_REPLACEMENT = 16

interface MapHolder {
  onEvicted(map: BatchMap): void
}

export class BatchMapPool {
  readonly limitBytes: number
  readonly #codec: Codec
  readonly #pieceBytes: number
  /** The holder of each map, oldest map first. */
  readonly #holders = new Map<BatchMap, MapHolder>()
  #usedBytes = 0
  #readsWhileFull = 0

  constructor(limitBytes: number, codec: Codec, pieceBytes: number = PIECE_BYTES) {
    this.limitBytes = limitBytes
    this.#codec = codec
    this.#pieceBytes = pieceBytes
  }

  get usedBytes(): number {
    return this.#usedBytes
  }

  isWorthMapping(batch: Uint8Array): boolean {
    return recordCountOf(batch, 0) > 1 && recordsBytesOf(batch, 0) >= PIECES_MIN * this.#pieceBytes
  }

  /** Maps a batch, and evicts other maps to make room. Returns null if the batch gets no room. */
  tryMap(batch: BatchToMap, holder: MapHolder): BatchMap | null {
    const othersBytesMax = this.limitBytes - BatchMap.memoryBytesOf(batch, this.#pieceBytes)
    if (othersBytesMax < 0) return null
    if (this.#usedBytes > othersBytesMax && ++this.#readsWhileFull % READS_PER_REPLACEMENT !== 0) return null
    for (const [oldest, itsHolder] of this.#holders) {
      if (this.#usedBytes <= othersBytesMax) break
      this.release(oldest)
      itsHolder.onEvicted(oldest)
    }
    const map = new BatchMap(batch, this.#pieceBytes, this.#codec)
    this.#holders.set(map, holder)
    this.#usedBytes += map.memoryBytes
    return map
  }

  release(map: BatchMap): void {
    this.#holders.delete(map)
    this.#usedBytes -= map.memoryBytes
  }
}
