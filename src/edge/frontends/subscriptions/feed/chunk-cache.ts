// Caches recently encoded chunks of records by filter and start position. Subscriptions that reach the same position
// reuse the chunk, so serving a thousand reconnecting clients costs little more than copying the chunk for each. The
// cache has a byte limit and evicts the oldest entries first. Chunks are not cached for a filter with only one
// subscription, because reusing the memory immediately is about 25% faster.

import { limits } from '../../../../core/foundation/base/index.ts'
import type { PartitionReader } from '../../../../core/data/contracts/index.ts'
import type { RecordChunk } from './chunk.ts'

/** Maximum size of a cached chunk. A larger one would evict many others. */
const CACHED_CHUNK_BYTES_MAX = 1024 * 1024
const RANGE_BYTES = 64

/**
 * The offset range that a cached chunk of records covers in one partition. `index` is the partition's index in the
 * fetch session's list of positions.
 */
export interface ChunkOffsetRange {
  readonly index: number
  readonly place: PartitionReader
  readonly from: number
  readonly to: number
}

export interface CachedChunk {
  readonly chunk: RecordChunk
  readonly moves: readonly ChunkOffsetRange[]
}

export class ChunkCache {
  readonly #chunks = new Map<string, CachedChunk>()
  readonly #readerCounts = new Map<string, number>()
  #bytes = 0

  /** Registers a subscription that reads under this cache key. */
  join(key: string): void {
    this.#readerCounts.set(key, (this.#readerCounts.get(key) ?? 0) + 1)
  }

  leave(key: string): void {
    const left = (this.#readerCounts.get(key) ?? 0) - 1
    if (left > 0) this.#readerCounts.set(key, left)
    else this.#readerCounts.delete(key)
  }

  /** Whether several subscriptions read under this cache key. */
  isShared(key: string): boolean {
    return (this.#readerCounts.get(key) ?? 0) > 1
  }

  /** Returns the cached chunk that starts at this position, if there is one. */
  get(positionKey: string): CachedChunk | undefined {
    return this.#chunks.get(positionKey)
  }

  /** Caches a chunk for other subscriptions that reach the same position. */
  put(key: string, positionKey: string, cached: CachedChunk): void {
    const memoryBytes = entryBytes(positionKey, cached)
    if (!this.isShared(key) || memoryBytes > CACHED_CHUNK_BYTES_MAX || this.#chunks.has(positionKey)) return
    cached.chunk.isCached = true
    this.#chunks.set(positionKey, cached)
    this.#bytes += memoryBytes
    for (const [oldest, entry] of this.#chunks) {
      if (this.#bytes <= limits.CHUNK_CACHE_BYTES_MAX) break
      this.#chunks.delete(oldest)
      this.#bytes -= entryBytes(oldest, entry)
    }
  }
}

/** Estimates the memory of an entry. Its key contains a filter and a cursor, which can be larger than the records. */
function entryBytes(positionKey: string, { chunk, moves }: CachedChunk): number {
  return positionKey.length + chunk.memoryBytes + RANGE_BYTES * moves.length
}
