// Times and places in as few bytes as they take: what a slot of the wheel holds. They come out in the order in which they went in.
//
//   pieces of { zigzag varint place − the place before, 0 at the start of a piece · u24 time − start of the slot }…
//
// Slots are at most 2^24 ms long, and neighbours in the log differ by little, so that an entry takes four to six bytes.

import { readVarint, unzigzag, varintEnd, writeVarint, zigzag } from '../../base/index.ts'

export type VisitTime = (dueMs: number, place: number) => void

/** Entries that can be read without any others. */
export interface TimesPiece {
  readonly count: number
  readonly bytes: Uint8Array
}

const ENTRY_BYTES_MAX = 11
const PIECE_BYTES_MIN = 64
/** Small, because a topic may have thousands of slots that are each filled in part. */
const PIECE_BYTES_MAX = 8 * 1024

export class PackedTimes {
  count = 0
  earliestMs = Number.POSITIVE_INFINITY
  readonly #startMs: number
  /** Some bytes may be left at the end of each. */
  readonly #full: TimesPiece[] = []
  #open = new Uint8Array(PIECE_BYTES_MIN)
  #openBytes = 0
  #openCount = 0
  #lastPlace = 0
  /** How far the first piece was taken out, and the place that was taken last. */
  #takenBytes = 0
  #takenCount = 0
  #takenPlace = 0

  constructor(startMs: number) {
    this.#startMs = startMs
  }

  /** `dueMs` lies in the slot. */
  add(dueMs: number, place: number): void {
    if (this.#openBytes + ENTRY_BYTES_MAX > this.#open.length) this.#makeRoom()
    const open = this.#open
    const at = writeVarint(open, this.#openBytes, zigzag(place - this.#lastPlace))
    const afterMs = dueMs - this.#startMs
    open[at] = afterMs
    open[at + 1] = afterMs >>> 8
    open[at + 2] = afterMs >>> 16
    this.#openBytes = at + 3
    this.#openCount++
    this.#lastPlace = place
    this.count++
    if (dueMs < this.earliestMs) this.earliestMs = dueMs
  }

  /** Adds what `pieces` of a slot with the same start gave. The bytes are its own from here on. */
  addPiece(piece: TimesPiece, earliestMs: number): void {
    if (this.#openCount > 0) this.#endPiece(PIECE_BYTES_MIN)
    this.#full.push(piece)
    this.count += piece.count
    this.earliestMs = Math.min(this.earliestMs, earliestMs)
  }

  /** Takes the first `countMax` out. */
  take(countMax: number, visit: VisitTime): void {
    for (let left = Math.min(countMax, this.count); left > 0; left--) {
      if (this.#takenCount === this.#full[0]?.count) {
        this.#full.shift()
        this.#takenBytes = this.#takenCount = this.#takenPlace = 0
      }
      const bytes = this.#full[0]?.bytes ?? this.#open
      this.#takenPlace += unzigzag(readVarint(bytes, this.#takenBytes, bytes.length))
      const at = varintEnd
      this.#takenBytes = at + 3
      this.#takenCount++
      this.count--
      visit(this.#startMs + bytes[at] + bytes[at + 1] * 2 ** 8 + bytes[at + 2] * 2 ** 16, this.#takenPlace)
    }
  }

  /** What is in it at this moment, to be taken out without effect here. Shares memory, which does not change. */
  copy(): PackedTimes {
    const copy = new PackedTimes(this.#startMs)
    copy.#full.push(...this.#full, { count: this.#openCount, bytes: this.#open.subarray(0, this.#openBytes) })
    copy.#takenBytes = this.#takenBytes
    copy.#takenCount = this.#takenCount
    copy.#takenPlace = this.#takenPlace
    copy.count = this.count
    copy.earliestMs = this.earliestMs
    return copy
  }

  /** All of a copy, which may not be used after this. */
  *pieces(): Iterable<TimesPiece> {
    const [first, ...others] = this.#full
    if (this.#takenCount > 0) {
      const rest = new PackedTimes(this.#startMs)
      this.take(first.count - this.#takenCount, (dueMs, place) => rest.add(dueMs, place))
      yield* rest.copy().pieces()
    } else if (first.count > 0) yield first
    for (const piece of others) if (piece.count > 0) yield piece
  }

  #makeRoom(): void {
    if (this.#open.length === PIECE_BYTES_MAX) {
      this.#endPiece(PIECE_BYTES_MAX)
      return
    }
    const wider = new Uint8Array(this.#open.length * 2)
    wider.set(this.#open)
    this.#open = wider
  }

  /** The piece keeps its memory: a copy of each would leave holes between them, a fifth of what a wheel takes. */
  #endPiece(nextBytes: number): void {
    this.#full.push({ count: this.#openCount, bytes: this.#open })
    this.#open = new Uint8Array(nextBytes)
    this.#openBytes = this.#openCount = this.#lastPlace = 0
  }
}
