// Counts the large chunks of forwarded responses. Each chunk costs a round trip, but this broker must hold it until the
// client has read it.
//
// A large chunk arrives on the credit of its link, which all requests share, so a waiting poll holds nothing. This broker
// returns the credit at once if the chunk fits in its pool of responses, and otherwise when it has been read. Nobody
// waits for credit. Without it, a response arrives in chunks that need no reservation.

import {
  limits,
  type MemoryPool,
  type MemoryReader,
  type MemoryReservation,
} from '../../../core/foundation/base/index.ts'

/** Holds a page of 1 MiB with its envelope. */
const WINDOW_BYTES = (1 << 20) + (64 << 10)
/** The shares of the pool for all chunks, and for those of one topic or group. */
const POOL_SHARE = 1 / 6
const OWNER_SHARE = POOL_SHARE / 2

/** A large chunk that its client has yet to read. */
interface UnreadChunk {
  /** Invariant: it covers the chunk unless `returnCredit` is set. */
  readonly memory: MemoryReservation
  readonly reader: MemoryReader
  readonly returnCredit: (() => void) | null
}

/** The unread chunks of one broker. */
export class ResponseWindows {
  readonly #pool: MemoryPool
  /** Oldest first. */
  readonly #chunks = new Set<UnreadChunk>()

  constructor(pool: MemoryPool) {
    this.#pool = pool
  }

  /** Whether a further chunk of `owner` stays within the shares. */
  hasRoom(owner: string, bytes: number): boolean {
    let [totalBytes, ownerBytes] = [bytes, bytes]
    for (const { memory } of this.#chunks) {
      totalBytes += memory.bytes
      if (memory.topic === owner) ownerBytes += memory.bytes
    }
    return totalBytes <= this.#pool.limitBytes * POOL_SHARE && ownerBytes <= this.#pool.limitBytes * OWNER_SHARE
  }

  add(owner: string, bytes: number, returnCredit: () => void, close: () => void): UnreadChunk {
    const memory = this.#pool.reserve(owner)
    const isReserved = this.hasRoom(owner, bytes) && memory.tryGrow(bytes)
    const chunk = { memory, reader: memory.lend(close), returnCredit: isReserved ? null : returnCredit }
    this.#chunks.add(chunk)
    if (isReserved) returnCredit()
    return chunk
  }

  delete(chunk: UnreadChunk): void {
    this.#chunks.delete(chunk)
    chunk.reader.end()
    chunk.returnCredit?.()
  }

  /** The pool closes stalled clients only for its waiters, so they could otherwise hold every window. */
  closeStalledClient(): void {
    const nowMs = this.#pool.clock.monotonic()
    this.#chunks
      .values()
      .find(({ reader }) => reader.dueAtMs <= nowMs)
      ?.reader.evict()
  }
}

/** The memory of one forwarded response, which holds one chunk at a time. */
export class ResponseWindow {
  readonly #windows: ResponseWindows
  readonly #owner: string
  readonly close: () => void
  #chunk: UnreadChunk | null = null
  #passedBytes = 0

  /** `owner` is the topic or group. `close` must drop the chunk and call `release`. */
  constructor(windows: ResponseWindows, owner: string, close: () => void) {
    this.#windows = windows
    this.#owner = owner
    this.close = close
  }

  /** Returns the size that the next chunk may have, or undefined if it must be small. */
  open(): number | undefined {
    const lacksWindow = this.#chunk === null && this.#passedBytes >= limits.TRANSFER_ALLOWANCE_BYTES
    if (lacksWindow) this.#windows.closeStalledClient()
    this.release()
    return this.#windows.hasRoom(this.#owner, WINDOW_BYTES) ? WINDOW_BYTES : undefined
  }

  fill(bytes: number, returnCredit: () => void): void {
    this.#chunk = this.#windows.add(this.#owner, bytes, returnCredit, this.close)
  }

  noteProgress(bytes: number): void {
    this.#passedBytes += bytes
    this.#chunk?.reader.noteProgress(bytes)
  }

  release(): void {
    if (this.#chunk !== null) this.#windows.delete(this.#chunk)
    this.#chunk = null
  }
}
