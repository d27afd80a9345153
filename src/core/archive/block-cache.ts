// Blocks of archived objects in memory, the least recently used dropped first. Who reads on from block to block finds the next ones on
// their way. Readers of one place share what is read for it. What is on its way counts as what is there, and all of it together stays
// within the limit: where many read at once they wait their turn, and nothing is read ahead.

import { Budget } from '../base/index.ts'
import type { Timers } from '../timers/index.ts'
import { ArchiveError, type Counter, type Meter } from '../ports/index.ts'
import type { Turns } from '../contracts/index.ts'
import type { ArchiveStore } from './archive-store.ts'

/** How far ahead of a reader is read. */
const BLOCKS_AHEAD = 4
/** Readers hold memory for their answers, which all others need too. So a block that takes longer is refused to them, until it has come. */
const LATE_MS = 10_000

interface Block {
  bytes: Promise<Uint8Array>
  /** 0 until it is loaded. */
  size: number
}

export class BlockCache {
  readonly limitBytes: number
  readonly #store: ArchiveStore
  readonly #turns: Turns
  readonly #timers: Timers
  /** By object and where they begin, the least recently used first. */
  readonly #blocks = new Map<string, Block>()
  /** Of blocks on their way: half of the limit, so that those that have come stay until they are read. */
  readonly #loading: Budget
  #loadedBytes = 0
  readonly #hits: Counter
  readonly #misses: Counter

  constructor(store: ArchiveStore, turns: Turns, timers: Timers, limitBytes: number, meter: Meter) {
    this.#store = store
    this.#turns = turns
    this.#timers = timers
    this.limitBytes = limitBytes
    this.#loading = new Budget('blocks of the archive on their way', limitBytes / 2)
    this.#hits = meter.counter('naru_archive_cache_hits_total')
    this.#misses = meter.counter('naru_archive_cache_misses_total')
  }

  /** What is on its way counts too. */
  get usedBytes(): number {
    return this.#loadedBytes + this.#loading.used
  }

  /**
   * One block of an object, not to be changed. `blocks`: where the blocks begin in which it is read, and where the last one ends. Rejects
   * with `ArchiveError`, also where the object is shorter.
   */
  async read(object: string, blocks: readonly number[], number: number): Promise<Uint8Array> {
    const readsOn = number === 0 || this.#blocks.has(keyOf(object, blocks[number - 1]))
    const loading = this.#block(object, blocks, number)
    const ahead = Math.min(number + BLOCKS_AHEAD, blocks.length - 2)
    for (let next = number + 1; readsOn && next <= ahead; next++) this.#readAhead(object, blocks, next)
    const bytes = await loading
    await this.#turns.next()
    return bytes
  }

  /** What is read of the object next comes from the storage again. */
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

  /** `taken`: resolves when its bytes are taken of `#loading`. */
  #load(object: string, start: number, end: number, taken: Promise<unknown>): Promise<Uint8Array> {
    const key = keyOf(object, start)
    const reading = taken.then(() => this.#store.readAll(object, start, end))
    const late = Promise.withResolvers<never>()
    const expire = (): void => late.reject(new ArchiveError('unavailable', `${object} is late`))
    const timer = this.#timers.at(this.#timers.nowMs() + LATE_MS, { expire })
    const block: Block = { bytes: Promise.race([reading, late.promise]), size: 0 }
    this.#misses.add(1)
    this.#blocks.set(key, block)
    const settle = (size: number): void => {
      this.#timers.cancel(timer)
      block.bytes = reading
      // It may have been forgotten meanwhile.
      if (this.#blocks.get(key) === block) block.size = size
      this.#loadedBytes += block.size
      if (size === 0) this.#drop(key, block)
      this.#loading.release(end - start)
      this.#makeRoom()
    }
    reading.then(
      () => settle(end - start),
      () => settle(0),
    )
    this.#makeRoom()
    return block.bytes
  }

  /** What is on its way stays: somebody waits for it. */
  #makeRoom(): void {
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
