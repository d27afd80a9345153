// Caches the most recent segment writes, so that tailing readers need neither disk I/O nor checksum verification. The
// cached bytes have stayed in memory since they were built or verified.
//
// All logs on an event loop share one memory budget (`RecentWritesCache`), and the oldest write of any log is evicted
// first. The writer adds to each segment's `SegmentTailCache`, and readers check it before they read the file.

import { BufferOwners, Deque } from '../../foundation/base/index.ts'
import { batchBytesOf } from '../record/index.ts'
import type { ReadBuffer } from '../volume/index.ts'

/** Bytes that are contiguous in the file and in memory. In a `SegmentTailCache`, they are complete batches. */
export interface CacheEntry {
  readonly owner: { onEvicted(entry: CacheEntry): void }
  /** Byte position in the segment file. */
  readonly position: number
  /** The cached bytes. Empty after the entry is released. */
  memory: Uint8Array
  /** Number of bytes used in `memory`. Small writes are appended until it is full. */
  bytes: number
}

/**
 * Small writes share one buffer. A segment's first buffer is small, because many logs are written only occasionally.
 */
const SHARED_BYTES_MIN = 4 * 1024
const SHARED_BYTES_MAX = 64 * 1024
const NO_BYTES = new Uint8Array(0)

export class RecentWritesCache {
  readonly limitBytes: number
  readonly #buffers: BufferOwners
  readonly #pieces = new Deque<CacheEntry>()
  #usedBytes = 0

  constructor(limitBytes: number, buffers = new BufferOwners()) {
    this.#buffers = buffers
    this.limitBytes = limitBytes
  }

  get usedBytes(): number {
    return this.#usedBytes
  }

  /** Registers an entry and evicts the oldest ones if the budget is exceeded. */
  add(piece: CacheEntry): void {
    this.#buffers.retain(piece.memory)
    this.#pieces.push(piece)
    this.#usedBytes += piece.memory.length
    // Released entries stay in the queue with empty buffers, so the number of entries needs a limit too.
    while (this.#usedBytes > this.limitBytes || this.#pieces.count > this.limitBytes / SHARED_BYTES_MIN) {
      const first = this.#pieces.shift()!
      first.owner.onEvicted(first)
      this.release(first)
    }
  }

  /** Frees the memory of an entry. Its owner calls this when it is cleared. */
  release(piece: CacheEntry): void {
    this.#usedBytes -= piece.memory.length
    this.#buffers.release(piece.memory)
    piece.memory = NO_BYTES
  }
}

/** The cached tail of one segment. */
export class SegmentTailCache {
  /** Cache entries in file order, without gaps. */
  #pieces: CacheEntry[] = []
  #writes: RecentWritesCache | null = null

  /**
   * Caches complete batches that were just written at `position`, which must follow all cached data. If `isOwned` is
   * true, the log owns the buffer and will not change it, so it does not need to be copied.
   */
  add(writes: RecentWritesCache, bytes: Uint8Array, position: number, isOwned: boolean): void {
    this.#writes = writes
    const last = this.#pieces.at(-1)
    if (last !== undefined && last.bytes + bytes.length <= last.memory.length) {
      last.memory.set(bytes, last.bytes)
      last.bytes += bytes.length
      return
    }
    const piece: CacheEntry = { owner: this, position, memory: memoryFor(bytes, isOwned, last), bytes: bytes.length }
    this.#pieces.push(piece)
    writes.add(piece)
  }

  /**
   * Returns the cached bytes from the batch at `position` to approximately `end`, or null on a cache miss. If the range
   * is within one cache entry, the bytes are returned without copying, and are valid until the entry is evicted. If it
   * spans several entries, they are joined in `buffer`. If `buffer` is null, only the first entry is returned.
   */
  from(position: number, end: number, buffer: ReadBuffer | null): Uint8Array | null {
    const first = this.#indexOf(position)
    if (first < 0) return null
    let next = first + 1
    while (next < this.#pieces.length && isWithin(this.#pieces[next], end)) next++
    if (buffer === null || next === first + 1) {
      const { memory, bytes, position: start } = this.#pieces[first]
      return memory.subarray(position - start, bytes)
    }
    const last = this.#pieces[next - 1]
    const length = Math.min(last.position + last.bytes, end) - position
    const joined = buffer.take(length)
    for (let i = first; i < next; i++) {
      const piece = this.#pieces[i]
      const from = Math.max(position - piece.position, 0)
      const to = Math.min(piece.bytes, end - piece.position)
      joined.set(piece.memory.subarray(from, to), piece.position + from - position)
    }
    return joined
  }

  clear(): void {
    for (const piece of this.#pieces) this.#writes!.release(piece)
    this.#pieces = []
  }

  /**
   * Removes an entry that `RecentWritesCache` has evicted. Eviction is oldest first, so the entry is either this
   * segment's first entry or has already been removed.
   */
  onEvicted(piece: CacheEntry): void {
    if (this.#pieces[0] === piece) this.#pieces.shift()
  }

  /** Returns the index of the entry that contains `position`, or -1. */
  #indexOf(position: number): number {
    let low = 0
    let high = this.#pieces.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#pieces[middle].position <= position) low = middle + 1
      else high = middle
    }
    const found = this.#pieces[low - 1]
    return found !== undefined && position < found.position + found.bytes ? low - 1 : -1
  }
}

/** Returns true if the entry's first batch ends at or before file position `end`. */
function isWithin({ position, memory }: CacheEntry, end: number): boolean {
  return position + batchBytesOf(memory, 0) <= end
}

/**
 * Returns a buffer for caching `bytes`. A small slice of a large buffer is copied, so that it does not pin that buffer.
 */
function memoryFor(bytes: Uint8Array, isOwned: boolean, last: CacheEntry | undefined): Uint8Array {
  if (isOwned && bytes.buffer.byteLength <= 2 * bytes.length) return bytes
  const before = last?.memory.length ?? 0
  const shared = new Uint8Array(
    Math.max(bytes.length, Math.min(Math.max(2 * before, SHARED_BYTES_MIN), SHARED_BYTES_MAX)),
  )
  shared.set(bytes)
  return shared
}
