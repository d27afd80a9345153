// Stored batches that a leader has sent and the session has not read yet, and the leader epochs of what was read: what a standing read
// needs to lend records and to write a cursor without asking anew.

import { Deque, type Uses } from '../base/index.ts'
import { BATCH_HEADER_BYTES, baseOffsetOf, batchBytesOf, lastOffsetOf, leaderEpochOf } from '../record/index.ts'

/** Where a topic's records are not known, they are taken to be so large. */
const RECORD_BYTES_GUESS = 100

interface Chunk {
  readonly bytes: Uint8Array
  readonly fromOffset: number
  readonly nextOffset: number
}

export class ArrivedBatches {
  readonly #chunks = new Deque<Chunk>()
  #bytes = 0
  /** Each from that offset on, rising. */
  #epochs: { readonly from: number; readonly epoch: number }[] = []

  /** Bytes that lie here. */
  get bytes(): number {
    return this.#bytes
  }

  get isEmpty(): boolean {
    return this.#chunks.count === 0
  }

  /** Where what lies here begins; null where nothing does. */
  get fromOffset(): number | null {
    return this.#chunks.first()?.fromOffset ?? null
  }

  /** False: these are no whole batches that end with `nextOffset`. Their checksums are the leader's and the reader's matter. */
  add(bytes: Uint8Array, fromOffset: number, nextOffset: number): boolean {
    const last = lastBatchOf(bytes)
    if (last < 0 || lastOffsetOf(bytes, last) + 1 !== nextOffset) return false
    for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
      this.#noteEpoch(baseOffsetOf(bytes, at), leaderEpochOf(bytes, at))
    }
    this.#chunks.push({ bytes, fromOffset, nextOffset })
    this.#bytes += bytes.length
    return true
  }

  /** Lets go of what lies before `offset`, and returns its bytes. */
  dropBelow(offset: number): number {
    let bytes = 0
    for (let first = this.#chunks.first(); first !== undefined; first = this.#chunks.first()) {
      if (first.nextOffset > offset) break
      this.#chunks.shift()
      bytes += first.bytes.length
    }
    this.#bytes -= bytes
    return bytes
  }

  clear(): void {
    while (this.#chunks.shift() !== undefined);
    this.#bytes = 0
  }

  /** Whether the first of what lies here holds the offset. */
  holds(offset: number): boolean {
    const first = this.#chunks.first()
    return first !== undefined && first.fromOffset <= offset && offset < first.nextOffset
  }

  /** Lends whole batches from the one that holds `from`, which lies here: up to `bytesMax`, or one larger one. */
  lend(from: number, bytesMax: number, use: Uses<Uint8Array>): void {
    const { bytes, nextOffset } = this.#chunks.first()!
    let at = 0
    while (lastOffsetOf(bytes, at) < from) at += batchBytesOf(bytes, at)
    let last = at
    let end = at + batchBytesOf(bytes, at)
    while (end < bytes.length && end + batchBytesOf(bytes, end) - at <= bytesMax) {
      last = end
      end += batchBytesOf(bytes, end)
    }
    const behind = end === bytes.length ? nextOffset : lastOffsetOf(bytes, last) + 1
    use(bytes.subarray(at, end) as Parameters<typeof use>[0], behind)
  }

  /** Stored bytes between two offsets: what lies here, and a guess at the rest. */
  bytesBetween(from: number, to: number): number {
    let bytes = 0
    let behind = from
    for (let i = 0; i < this.#chunks.count; i++) {
      const chunk = this.#chunks.at(i)
      if (chunk.nextOffset <= from || chunk.fromOffset >= to) continue
      bytes += chunk.bytes.length
      behind = chunk.nextOffset
    }
    return bytes + Math.max(0, to - behind) * RECORD_BYTES_GUESS
  }

  /** The record before `offset` is of this epoch; null: there is none, or it is not known. */
  beginAt(offset: number, epoch: number | null): void {
    this.#epochs = epoch === null ? [] : [{ from: offset - 1, epoch }]
  }

  /** Null: not known. */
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

/** Where the last of whole batches begins; below 0 where the bytes are something else. */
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
