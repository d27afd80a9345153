// An LRU cache for blocks of archived objects, with read-ahead for sequential readers. Concurrent readers of a block
// share one storage request. In-flight blocks count toward the memory limit. If the budget is exhausted, readers queue
// and read-ahead is skipped.

import { WeightedSemaphore } from '../../foundation/base/index.ts'
import type { Timers } from '../../foundation/timers/index.ts'
import { ArchiveError, type Counter, type Meter } from '../../foundation/ports/index.ts'
import type { ReaderScheduler } from '../../data/contracts/index.ts'
import type { ArchiveStore } from './archive-store.ts'

/** Number of blocks to prefetch for a sequential reader. */
const READ_AHEAD_BLOCKS = 4
/**
 * If a block takes longer than this to load, reads of that block fail until it arrives. Each waiting reader reserves
 * memory for its response, so a long wait would leave too little memory for other requests.
 */
const BLOCK_LOAD_TIMEOUT_MS = 10_000

interface Block {
  bytes: Promise<Uint8Array>
  /** Size in bytes, or 0 until the block is loaded. */
  size: number
}

export class BlockCache {
  readonly limitBytes: number
  readonly #store: ArchiveStore
  readonly #readerScheduler: ReaderScheduler
  readonly #timers: Timers
  /** Cached blocks by object name and start position, least recently used first. */
  readonly #blocks = new Map<string, Block>()
  /**
   * Limits the total size of the blocks that are still loading to half of the cache. The other half is left for loaded
   * blocks, so that they are not evicted before they are read.
   */
  readonly #loading: WeightedSemaphore
  #loadedBytes = 0
  readonly #hits: Counter
  readonly #misses: Counter

  constructor(store: ArchiveStore, readerScheduler: ReaderScheduler, timers: Timers, limitBytes: number, meter: Meter) {
    this.#store = store
    this.#readerScheduler = readerScheduler
    this.#timers = timers
    this.limitBytes = limitBytes
    this.#loading = new WeightedSemaphore('blocks of the archive on their way', limitBytes / 2)
    this.#hits = meter.counter('naru_archive_cache_hits_total')
    this.#misses = meter.counter('naru_archive_cache_misses_total')
  }

  /** Total size of cached and in-flight blocks. */
  get usedBytes(): number {
    return this.#loadedBytes + this.#loading.used
  }

  /**
   * Returns one block of an object, which the caller must not modify. `blocks` lists the start position of each block,
   * followed by the end of the last one. Rejects with `ArchiveError` if the read fails or the object is too short.
   */
  async read(object: string, blocks: readonly number[], number: number): Promise<Uint8Array> {
    const isSequential = number === 0 || this.#blocks.has(keyOf(object, blocks[number - 1]))
    const loading = this.#block(object, blocks, number)
    const ahead = Math.min(number + READ_AHEAD_BLOCKS, blocks.length - 2)
    for (let next = number + 1; isSequential && next <= ahead; next++) this.#readAhead(object, blocks, next)
    const bytes = await loading
    await this.#readerScheduler.next()
    return bytes
  }

  /** Evicts all blocks of an object, so that the next read goes to the storage. */
  forget(object: string): void {
    for (const [key, block] of this.#blocks) if (key.startsWith(`${object} `)) this.#drop(key, block)
  }

  #block(object: string, blocks: readonly number[], number: number): Promise<Uint8Array> {
    const [start, end] = [blocks[number], blocks[number + 1]]
    const known = this.#touch(keyOf(object, start))
    if (known === null) return this.#load(object, start, end, this.#loading.wait(end - start).taken)
    this.#hits.add(1)
    return known.bytes
  }

  #readAhead(object: string, blocks: readonly number[], number: number): void {
    const [start, end] = [blocks[number], blocks[number + 1]]
    if (this.#touch(keyOf(object, start)) !== null || !this.#loading.tryTake(end - start)) return
    this.#load(object, start, end, Promise.resolve()).catch(() => {})
  }

  #touch(key: string): Block | null {
    const known = this.#blocks.get(key)
    if (known === undefined) return null
    this.#blocks.delete(key)
    this.#blocks.set(key, known)
    return known
  }

  /**
   * Loads a block from the storage. The load starts when the promise `taken` resolves, which signals that memory for
   * the block has been reserved.
   */
  #load(object: string, start: number, end: number, taken: Promise<unknown>): Promise<Uint8Array> {
    const key = keyOf(object, start)
    const reading = taken.then(() => this.#store.readAll(object, start, end))
    const late = Promise.withResolvers<never>()
    const expire = (): void => late.reject(new ArchiveError('unavailable', `${object} is late`))
    const timer = this.#timers.at(this.#timers.nowMs() + BLOCK_LOAD_TIMEOUT_MS, { expire })
    const block: Block = { bytes: Promise.race([reading, late.promise]), size: 0 }
    this.#misses.add(1)
    this.#blocks.set(key, block)
    const settle = (size: number): void => {
      this.#timers.cancel(timer)
      block.bytes = reading
      // The block may have been evicted while it was loading.
      if (this.#blocks.get(key) === block) block.size = size
      this.#loadedBytes += block.size
      if (size === 0) this.#drop(key, block)
      this.#loading.release(end - start)
      this.#evictToLimit()
    }
    reading.then(
      () => settle(end - start),
      () => settle(0),
    )
    this.#evictToLimit()
    return block.bytes
  }

  /** Evicts blocks until the cache is within its limit. In-flight blocks stay, because readers are waiting for them. */
  #evictToLimit(): void {
    for (const [key, block] of this.#blocks) {
      if (this.usedBytes <= this.limitBytes) return
      if (block.size > 0) this.#drop(key, block)
    }
  }

  #drop(key: string, block: Block): void {
    if (this.#blocks.get(key) !== block) return
    this.#blocks.delete(key)
    this.#loadedBytes -= block.size
  }
}

function keyOf(object: string, start: number): string {
  return `${object} ${start}`
}
