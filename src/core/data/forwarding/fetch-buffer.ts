// Buffers the batches that a remote leader has sent until the session reads them. It also tracks their leader epochs,
// so that a cursor can be built without another request.

import { Deque, type BorrowedBytesCallback } from '../../foundation/base/index.ts'
import {
  BATCH_HEADER_BYTES,
  baseOffsetOf,
  batchBytesOf,
  lastOffsetOf,
  leaderEpochOf,
} from '../../storage/record/index.ts'

/** The assumed record size when estimating data that has not arrived yet. */
const RECORD_BYTES_GUESS = 100

interface Chunk {
  /** Complete batches, or only the header of a large one. */
  bytes: Uint8Array
  /** The size of the complete batches. */
  readonly size: number
  readonly batchBytesMax: number
  readonly bytesPerOffset: number
  fromOffset: number
  readonly nextOffset: number
}

export class RemoteFetchBuffer {
  readonly #chunks = new Deque<Chunk>()
  #bytes = 0
  #heldBytes = 0
  /** The leader epochs with their start offsets, in ascending order. */
  #epochs: { readonly from: number; readonly epoch: number }[] = []

  /** Total size of the buffered batches. */
  get bytes(): number {
    return this.#bytes
  }

  /** The memory in use, which is less than `bytes` if a large batch has only its header. */
  get heldBytes(): number {
    return this.#heldBytes
  }

  get isEmpty(): boolean {
    return this.#chunks.count === 0
  }

  /** The first buffered offset, or null if the buffer is empty. */
  get fromOffset(): number | null {
    return this.#chunks.first()?.fromOffset ?? null
  }

  /** The header of the first batch if the buffer lacks the rest of it, and otherwise null. */
  get largeBatchHeader(): Uint8Array | null {
    const first = this.#chunks.first()
    return first !== undefined && first.bytes.length < first.size ? first.bytes : null
  }

  /**
   * Buffers complete batches, or the header of one. Returns false if the bytes are anything else or do not end at
   * `nextOffset`. The leader and the reader verify checksums.
   */
  add(bytes: Uint8Array, fromOffset: number, nextOffset: number, isHeaderOnly: boolean): boolean {
    if (isHeaderOnly && (bytes.length !== BATCH_HEADER_BYTES || batchBytesOf(bytes, 0) <= bytes.length)) return false
    const last = isHeaderOnly ? 0 : lastBatchOf(bytes)
    if (last < 0 || lastOffsetOf(bytes, last) + 1 !== nextOffset) return false
    let batchBytesMax = 0
    for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
      batchBytesMax = Math.max(batchBytesMax, batchBytesOf(bytes, at))
      this.#noteEpoch(baseOffsetOf(bytes, at), leaderEpochOf(bytes, at))
    }
    const size = isHeaderOnly ? batchBytesOf(bytes, 0) : bytes.length
    const bytesPerOffset = size / (nextOffset - fromOffset)
    this.#chunks.push({ bytes, size, batchBytesMax, bytesPerOffset, fromOffset, nextOffset })
    this.#bytes += size
    this.#heldBytes += bytes.length
    return true
  }

  /** Discards the chunks that end at or before `offset`, and returns the number of bytes freed. */
  dropBelow(offset: number): number {
    let bytes = 0
    for (let first = this.#chunks.first(); first !== undefined; first = this.#chunks.first()) {
      if (first.nextOffset > offset) break
      this.#chunks.shift()
      bytes += first.size
      this.#heldBytes -= first.bytes.length
    }
    this.#bytes -= bytes
    return bytes
  }

  clear(): void {
    while (this.#chunks.shift() !== undefined);
    this.#bytes = 0
    this.#heldBytes = 0
  }

  /** Moves all batches to the empty buffer `other`, which then starts at `offset`, in the first chunk. */
  moveTo(other: RemoteFetchBuffer, offset: number): void {
    if (this.isEmpty) return
    this.#chunks.first()!.fromOffset = offset
    for (const [i, { from, epoch }] of this.#epochs.entries())
      if ((this.#epochs[i + 1]?.from ?? Infinity) > offset) other.#noteEpoch(Math.max(from, offset), epoch)
    for (let i = 0; i < this.#chunks.count; i++) other.#chunks.push(this.#chunks.at(i))
    other.#bytes = this.#bytes
    other.#heldBytes = this.#heldBytes
    this.clear()
  }

  /** Copies the batches that are views of a much larger message, which they would keep in memory uncounted. */
  releaseMessages(): void {
    for (let i = 0; i < this.#chunks.count; i++) {
      const chunk = this.#chunks.at(i)
      if (chunk.bytes.length < 0.875 * chunk.bytes.buffer.byteLength) chunk.bytes = new Uint8Array(chunk.bytes)
    }
  }

  /** Whether the first buffered chunk contains the offset. */
  includesOffset(offset: number): boolean {
    const first = this.#chunks.first()
    return first !== undefined && first.fromOffset <= offset && offset < first.nextOffset
  }

  /**
   * Passes complete batches to `use`, starting with the one that contains `from`, which must be buffered. Passes at
   * most `bytesMax` bytes, or a single larger batch.
   */
  readBorrowed(from: number, bytesMax: number, use: BorrowedBytesCallback<Uint8Array>): void {
    const { bytes, nextOffset } = this.#chunks.first()!
    let at = 0
    while (lastOffsetOf(bytes, at) < from) at += batchBytesOf(bytes, at)
    let last = at
    let end = at + batchBytesOf(bytes, at)
    while (end < bytes.length && end + batchBytesOf(bytes, end) - at <= bytesMax) {
      last = end
      end += batchBytesOf(bytes, end)
    }
    const endOffset = end === bytes.length ? nextOffset : lastOffsetOf(bytes, last) + 1
    use(bytes.subarray(at, end) as Parameters<typeof use>[0], endOffset)
  }

  /** Estimates the stored bytes between two offsets from the buffered bytes plus a guess for the rest. */
  bytesBetween(from: number, to: number): number {
    let bytes = 0
    let endOffset = from
    for (let i = 0; i < this.#chunks.count; i++) {
      const chunk = this.#chunks.at(i)
      if (chunk.nextOffset <= from || chunk.fromOffset >= to) continue
      const count = Math.min(to, chunk.nextOffset) - Math.max(from, chunk.fromOffset)
      bytes += Math.max(chunk.batchBytesMax, Math.round(count * chunk.bytesPerOffset))
      endOffset = chunk.nextOffset
    }
    return bytes + Math.max(0, to - endOffset) * RECORD_BYTES_GUESS
  }

  /**
   * Resets the epoch history. `epoch` is that of the record before `offset`, or null if there is none or it is unknown.
   */
  beginAt(offset: number, epoch: number | null): void {
    this.#epochs = epoch === null ? [] : [{ from: offset - 1, epoch }]
  }

  /** Returns the leader epoch of the record at `offset`, or null if it is unknown. */
  epochAt(offset: number): number | null {
    for (let i = this.#epochs.length - 1; i >= 0; i--) {
      if (this.#epochs[i].from <= offset) return this.#epochs[i].epoch
    }
    return null
  }

  #noteEpoch(from: number, epoch: number): void {
    if (this.#epochs.at(-1)?.epoch !== epoch) this.#epochs.push({ from, epoch })
  }
}

/** Returns the byte position of the last batch, or -1 if the bytes are not a sequence of complete batches. */
function lastBatchOf(bytes: Uint8Array): number {
  let last = -1
  let at = 0
  while (at < bytes.length) {
    if (at + BATCH_HEADER_BYTES > bytes.length || batchBytesOf(bytes, at) < BATCH_HEADER_BYTES) return -1
    last = at
    at += batchBytesOf(bytes, at)
  }
  return at === bytes.length ? last : -1
}
