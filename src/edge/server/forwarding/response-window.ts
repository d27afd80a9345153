// Reserves memory for the chunks of forwarded responses. Each chunk costs a round trip, but this broker must hold it
// until the client has read it. A request therefore names a window: the size of the chunk for which it has memory.
//
// Nobody waits for a window. Without one, a response arrives in chunks that need no reservation.

import {
  limits,
  type MemoryPool,
  type MemoryReader,
  type MemoryReservation,
} from '../../../core/foundation/base/index.ts'

/** Holds a page of 1 MiB with its envelope. */
const WINDOW_BYTES = (1 << 20) + (64 << 10)
/** The share of the pool for windows whose responses may turn out to be small. */
const SPECULATIVE_SHARE_MAX = 1 / 4

/** The state that the windows of one broker share. */
export class ResponseWindows {
  readonly pool: MemoryPool
  /** The open windows that no large chunk has preceded. Invariant: they stay within `SPECULATIVE_SHARE_MAX`. */
  readonly speculative = new Set<ResponseWindow>()
  /** The clients that have yet to read a chunk. */
  readonly readers = new Set<MemoryReader>()

  constructor(pool: MemoryPool) {
    this.pool = pool
  }

  get maySpeculate(): boolean {
    return (this.speculative.size + 1) * WINDOW_BYTES <= this.pool.limitBytes * SPECULATIVE_SHARE_MAX
  }

  /** The pool closes stalled clients only for its waiters, so they could otherwise hold every window. */
  closeStalledClient(): void {
    const nowMs = this.pool.clock.monotonic()
    this.readers
      .values()
      .find(({ dueAtMs }) => dueAtMs <= nowMs)
      ?.evict()
  }
}

/** The memory of one forwarded response, which holds one chunk at a time. */
export class ResponseWindow {
  readonly #windows: ResponseWindows
  readonly #memory: MemoryReservation
  #reader: MemoryReader | null = null
  #wasChunkLarge = false

  /** `owner` is the topic or group, by which the pool shares its memory. */
  constructor(windows: ResponseWindows, owner: string) {
    this.#windows = windows
    this.#memory = windows.pool.reserve(owner)
  }

  /** Reserves memory for the next chunk, and returns its size. Returns undefined if memory is short. */
  open(): number | undefined {
    const windows = this.#windows
    this.release()
    if (!this.#wasChunkLarge && !windows.maySpeculate) return undefined
    if (this.#wasChunkLarge && this.#memory.roomBytes < WINDOW_BYTES) windows.closeStalledClient()
    // An empty pool grants any size, so that a record above its limit can pass.
    if (WINDOW_BYTES > windows.pool.limitBytes / 2 || !this.#memory.tryGrow(WINDOW_BYTES)) return undefined
    if (!this.#wasChunkLarge) windows.speculative.add(this)
    return WINDOW_BYTES
  }

  /** Keeps only the memory of the chunk that has arrived. `close` must drop the chunk and call `release`. */
  fill(bytes: number, close: () => void): void {
    this.#windows.speculative.delete(this)
    this.#wasChunkLarge = bytes >= limits.TRANSFER_ALLOWANCE_BYTES
    this.#memory.shrink(bytes)
    if (this.#memory.share === 'allowance') return
    this.#reader = this.#memory.lend(close)
    this.#windows.readers.add(this.#reader)
  }

  noteProgress(bytes: number): void {
    this.#reader?.noteProgress(bytes)
  }

  release(): void {
    this.#windows.speculative.delete(this)
    if (this.#reader !== null) this.#windows.readers.delete(this.#reader)
    this.#reader?.end()
    this.#reader = null
    this.#memory.release()
  }
}
