// What was written to segments lately, kept in memory, so that whoever follows a log gets it without a call to the disk, and without
// another look at its checksums: these bytes never left the memory in which they were made or checked.
//
// All logs of an event loop share one budget (`RecentWrites`). When it is used up, what was written first goes first, whichever log it is
// of. The writer adds to the `RecentBytes` of a segment, and readers look there before they ask the file.

import { Deque } from '../base/index.ts'
import { batchBytesOf } from '../record/index.ts'
import type { ReadBuffer } from '../volume/index.ts'

/** Whole batches that lie together in a file and in memory. */
interface Piece {
  readonly of: RecentBytes
  /** In the file. */
  readonly position: number
  /** Empty once it was let go of. */
  memory: Uint8Array
  /** Used of `memory`; small writes are added until it is full. */
  bytes: number
}

/** Small writes share a piece. The first of a segment is small, because many logs see a write only now and then. */
const SHARED_BYTES_MIN = 4 * 1024
const SHARED_BYTES_MAX = 64 * 1024
const NO_BYTES = new Uint8Array(0)

export class RecentWrites {
  readonly limitBytes: number
  readonly #pieces = new Deque<Piece>()
  #usedBytes = 0

  constructor(limitBytes: number) {
    this.limitBytes = limitBytes
  }

  get usedBytes(): number {
    return this.#usedBytes
  }

  /** Called by `RecentBytes`. */
  add(piece: Piece): void {
    this.#pieces.push(piece)
    this.#usedBytes += piece.memory.length
    // Pieces that were let go of stay in the queue as empty ones, so their number is bounded too.
    while (this.#usedBytes > this.limitBytes || this.#pieces.count > this.limitBytes / SHARED_BYTES_MIN) {
      const first = this.#pieces.shift()!
      first.of.dropFirst(first)
      this.release(first)
    }
  }

  /** Called by `RecentBytes` for what it lets go of by itself. */
  release(piece: Piece): void {
    this.#usedBytes -= piece.memory.length
    piece.memory = NO_BYTES
  }
}

/** The end of one segment as far as it is in memory. */
export class RecentBytes {
  /** Each begins where the one before it ends. */
  #pieces: Piece[] = []
  #writes: RecentWrites | null = null

  /**
   * Keeps whole batches that were just written at `position`, behind all that is here. `isOwned`: the memory is the log's and nobody
   * changes it any more, so that it need not be copied.
   */
  add(writes: RecentWrites, bytes: Uint8Array, position: number, isOwned: boolean): void {
    this.#writes = writes
    const last = this.#pieces.at(-1)
    if (last !== undefined && last.bytes + bytes.length <= last.memory.length) {
      last.memory.set(bytes, last.bytes)
      last.bytes += bytes.length
      return
    }
    const piece: Piece = { of: this, position, memory: memoryFor(bytes, isOwned, last), bytes: bytes.length }
    this.#pieces.push(piece)
    writes.add(piece)
  }

  /**
   * The file's bytes from `position`, where a batch begins, to about `end`. What lies in one piece is returned as it is: nothing changes
   * it any more. Several are put together in `buffer`; without one, only the first is returned. Null: not in memory.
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

  /** Called by `RecentWrites`: `piece` is the first here, or was let go of before. */
  dropFirst(piece: Piece): void {
    if (this.#pieces[0] === piece) this.#pieces.shift()
  }

  /** Of the piece that holds `position`; -1 when none does. */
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

/** Whether at least the first batch of a piece ends below `end` of the file. */
function isWithin({ position, memory }: Piece, end: number): boolean {
  return position + batchBytesOf(memory, 0) <= end
}

/** A batch that is a small part of a larger memory is copied, so that it does not keep all of that. */
function memoryFor(bytes: Uint8Array, isOwned: boolean, last: Piece | undefined): Uint8Array {
  if (isOwned && bytes.buffer.byteLength <= 2 * bytes.length) return bytes
  const before = last?.memory.length ?? 0
  const shared = new Uint8Array(
    Math.max(bytes.length, Math.min(Math.max(2 * before, SHARED_BYTES_MIN), SHARED_BYTES_MAX)),
  )
  shared.set(bytes)
  return shared
}
