// Counts the large chunks of forwarded responses. Each chunk costs a round trip, but this broker must hold it until the
// client has read it.
//
// A large chunk arrives on the credit of its link, which all requests share, so a waiting poll holds nothing. This broker
// returns the credit at once if the chunk fits in its pool of responses, and otherwise when it has been read. Nobody
// waits for credit. Without it, a response arrives in chunks that need no reservation.
//
// A window saves a slow reader no time. All readers that have not shown their speed therefore count as one owner, and
// use only half of the credit, so that no number of them takes the windows of fast readers.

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
/** The owner of the chunks of slow and new readers. No topic or group has this name. */
const SHARED_OWNER = '*'
/** A reader is fast if a response waits for it no longer than this for each window. */
const FAST_READ_MS_MAX = 1_000
/** A connection takes this much even from a client that reads nothing. */
const UNREAD_BYTES_MAX = 128 << 10
const FAST_READERS_MAX = 4_096

/** A large chunk that its client has yet to read. */
interface UnreadChunk {
  /** Invariant: it covers the chunk unless `returnCredit` is set. */
  readonly memory: MemoryReservation
  readonly reader: MemoryReader
  readonly returnCredit: (() => void) | null
}

/** The unread chunks of one broker. */
export class ResponseWindows {
  readonly clock: MemoryPool['clock']
  readonly #pool: MemoryPool
  /** Oldest first. */
  readonly #chunks = new Set<UnreadChunk>()
  /** The request paths whose readers are fast, least recent first. A poll's path names its member. */
  readonly #fastPaths = new Set<string>()

  constructor(pool: MemoryPool) {
    this.clock = pool.clock
    this.#pool = pool
  }

  isFast(path: string): boolean {
    return this.#fastPaths.has(path)
  }

  /** Records that a response has waited for `unreadMs` while its client took `bytes`. */
  noteSpeed(path: string, bytes: number, unreadMs: number): void {
    const isSlow = unreadMs > FAST_READ_MS_MAX * Math.ceil(bytes / WINDOW_BYTES)
    // Buffers hide much of a short response, so a result between the two limits changes nothing.
    const isFast = bytes > UNREAD_BYTES_MAX && unreadMs <= (FAST_READ_MS_MAX * bytes) / WINDOW_BYTES
    if (isSlow || isFast) this.#fastPaths.delete(path)
    if (isFast) this.#fastPaths.add(path)
    if (this.#fastPaths.size > FAST_READERS_MAX) this.#fastPaths.delete(this.#fastPaths.values().next().value!)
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
    const nowMs = this.clock.monotonic()
    this.#chunks
      .values()
      .find(({ reader }) => reader.dueAtMs <= nowMs)
      ?.reader.evict()
  }
}

/** The memory of one forwarded response, which holds one chunk at a time. */
export class ResponseWindow {
  readonly #windows: ResponseWindows
  readonly #path: string
  readonly #owner: string
  readonly close: () => void
  #chunk: UnreadChunk | null = null
  #passedBytes = 0
  /** How long the earlier chunks have waited for the client, and since when the current one has. */
  #unreadMs = 0
  #unreadSinceMs: number | null = null

  /** `owner` is the topic or group in the request's `path`. `close` must drop the chunk and call `end`. */
  constructor(windows: ResponseWindows, path: string, owner: string, close: () => void) {
    this.#windows = windows
    this.#path = path
    this.#owner = windows.isFast(path) ? owner : SHARED_OWNER
    this.close = close
  }

  /** Returns the limits of the next chunk, or undefined if it must be small. */
  open(): { bytes: number; creditBytes: number } | undefined {
    const lacksWindow = this.#chunk === null && this.#passedBytes >= limits.TRANSFER_ALLOWANCE_BYTES
    if (lacksWindow) this.#windows.closeStalledClient()
    this.#release()
    if (!this.#windows.hasRoom(this.#owner, WINDOW_BYTES)) return undefined
    const creditShare = this.#owner === SHARED_OWNER ? 1 / 2 : 1
    return { bytes: WINDOW_BYTES, creditBytes: limits.FORWARDED_CREDIT_BYTES_MAX * creditShare }
  }

  fill(bytes: number, returnCredit: () => void): void {
    this.#chunk = this.#windows.add(this.#owner, bytes, returnCredit, this.close)
  }

  noteProgress(bytes: number): void {
    this.#unreadSinceMs ??= this.#windows.clock.monotonic()
    this.#passedBytes += bytes
    this.#chunk?.reader.noteProgress(bytes)
  }

  end(): void {
    this.#release()
    this.#windows.noteSpeed(this.#path, this.#passedBytes, this.#unreadMs)
  }

  #release(): void {
    if (this.#unreadSinceMs !== null) this.#unreadMs += this.#windows.clock.monotonic() - this.#unreadSinceMs
    if (this.#chunk !== null) this.#windows.delete(this.#chunk)
    this.#unreadSinceMs = null
    this.#chunk = null
  }
}
