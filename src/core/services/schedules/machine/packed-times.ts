// A compact FIFO list of due times and log positions, which stores one slot of the timing wheel.
//
//   chunks of { zigzag varint position − previous position (0 at the start of a chunk) · u24 time − slot start }…
//
// A slot spans at most 2^24 ms and consecutive positions are close, so an entry takes four to six bytes.

import { readVarint, unzigzag, varintEnd, writeVarint, zigzag } from '../../../foundation/base/index.ts'

export type DueEntryVisitor = (dueMs: number, position: number) => void

/** A chunk of packed entries that can be decoded independently. */
export interface PackedDueTimesChunk {
  readonly count: number
  readonly bytes: Uint8Array
}

const ENTRY_BYTES_MAX = 11
const PIECE_BYTES_MIN = 64
/** Maximum chunk size. It is small, because a topic may have thousands of partly filled slots. */
const PIECE_BYTES_MAX = 8 * 1024

export class PackedDueTimes {
  count = 0
  earliestMs = Number.POSITIVE_INFINITY
  readonly #startMs: number
  /** The completed chunks. Each may have unused bytes at its end. */
  readonly #full: PackedDueTimesChunk[] = []
  #open = new Uint8Array(PIECE_BYTES_MIN)
  #openBytes = 0
  #openCount = 0
  #lastPosition = 0
  /** The read cursor in the first chunk: bytes consumed, entries consumed and the last position read. */
  #takenBytes = 0
  #takenCount = 0
  #takenPosition = 0

  constructor(startMs: number) {
    this.#startMs = startMs
  }

  /** Appends an entry. `dueMs` must be within the slot. */
  add(dueMs: number, position: number): void {
    if (this.#openBytes + ENTRY_BYTES_MAX > this.#open.length) this.#grow()
    const open = this.#open
    const at = writeVarint(open, this.#openBytes, zigzag(position - this.#lastPosition))
    const afterMs = dueMs - this.#startMs
    open[at] = afterMs
    open[at + 1] = afterMs >>> 8
    open[at + 2] = afterMs >>> 16
    this.#openBytes = at + 3
    this.#openCount++
    this.#lastPosition = position
    this.count++
    if (dueMs < this.earliestMs) this.earliestMs = dueMs
  }

  /** Appends a chunk that `pieces` returned for a slot with the same start. Takes ownership of its bytes. */
  addPiece(piece: PackedDueTimesChunk, earliestMs: number): void {
    if (this.#openCount > 0) this.#endPiece(PIECE_BYTES_MIN)
    this.#full.push(piece)
    this.count += piece.count
    this.earliestMs = Math.min(this.earliestMs, earliestMs)
  }

  /** Removes and visits up to `countMax` entries from the front. */
  take(countMax: number, visit: DueEntryVisitor): void {
    for (let left = Math.min(countMax, this.count); left > 0; left--) {
      if (this.#takenCount === this.#full[0]?.count) {
        this.#full.shift()
        this.#takenBytes = this.#takenCount = this.#takenPosition = 0
      }
      const bytes = this.#full[0]?.bytes ?? this.#open
      this.#takenPosition += unzigzag(readVarint(bytes, this.#takenBytes, bytes.length))
      const at = varintEnd
      this.#takenBytes = at + 3
      this.#takenCount++
      this.count--
      visit(this.#startMs + bytes[at] + bytes[at + 1] * 2 ** 8 + bytes[at + 2] * 2 ** 16, this.#takenPosition)
    }
  }

  /** Returns a copy that can be consumed independently. It shares the underlying bytes, which never change. */
  copy(): PackedDueTimes {
    const copy = new PackedDueTimes(this.#startMs)
    copy.#full.push(...this.#full, { count: this.#openCount, bytes: this.#open.subarray(0, this.#openBytes) })
    copy.#takenBytes = this.#takenBytes
    copy.#takenCount = this.#takenCount
    copy.#takenPosition = this.#takenPosition
    copy.count = this.count
    copy.earliestMs = this.earliestMs
    return copy
  }

  /** Yields all remaining entries as chunks. Must be called on a copy, which is unusable afterwards. */
  *pieces(): Iterable<PackedDueTimesChunk> {
    const [first, ...others] = this.#full
    if (this.#takenCount > 0) {
      const rest = new PackedDueTimes(this.#startMs)
      this.take(first.count - this.#takenCount, (dueMs, position) => rest.add(dueMs, position))
      yield* rest.copy().pieces()
    } else if (first.count > 0) yield first
    for (const piece of others) if (piece.count > 0) yield piece
  }

  #grow(): void {
    if (this.#open.length === PIECE_BYTES_MAX) {
      this.#endPiece(PIECE_BYTES_MAX)
      return
    }
    const wider = new Uint8Array(this.#open.length * 2)
    wider.set(this.#open)
    this.#open = wider
  }

  /**
   * Completes the open chunk without shrinking its buffer. Shrinking would require a copy of each chunk, which would
   * fragment memory and waste about a fifth of the memory that the timing wheel uses.
   */
  #endPiece(nextBytes: number): void {
    this.#full.push({ count: this.#openCount, bytes: this.#open })
    this.#open = new Uint8Array(nextBytes)
    this.#openBytes = this.#openCount = this.#lastPosition = 0
  }
}
