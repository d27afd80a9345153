// Turns the idempotency keys of deleted records back into batches without records. A backup stores them ahead of the
// log, so that a restore derives the keys from batches as every replica does, and then trims those batches.

import { writeU32 } from '../../foundation/base/index.ts'
import type { Codec } from '../../foundation/ports/index.ts'
import { createEmptyBatch, type IdempotencyEntry, withOnlyIdempotencyEntry } from '../record/index.ts'
import {
  countRangesBelowOffset,
  type IdempotencyRangeSnapshot,
  locateIdempotencyRangeInSnapshot,
} from './range-ring.ts'

/** Maximum number of offsets that a batch spans. */
const SPAN_MAX = 0x1_0000

interface KeyedRange {
  readonly baseOffset: number
  readonly count: number
  readonly appendedAt: number
  readonly entry: IdempotencyEntry
}

export class DeletedKeys {
  readonly #snapshot: IdempotencyRangeSnapshot
  readonly #epochAt: (offset: number) => number

  /** `snapshot` must not be empty. */
  constructor(snapshot: IdempotencyRangeSnapshot, epochAt: (offset: number) => number) {
    this.#snapshot = snapshot
    this.#epochAt = epochAt
  }

  get firstOffset(): number {
    return this.#rangeAt(0).baseOffset
  }

  /** Yields batches that cover the offsets from `from` up to `until`. */
  *batches(from: number, until: number, codec: Codec): Generator<Uint8Array> {
    let index = countRangesBelowOffset(this.#snapshot, from)
    let { appendedAt } = this.#rangeAt(Math.max(0, index - 1))
    for (let offset = from; offset < until;) {
      const range = index < this.#snapshot.count ? this.#rangeAt(index) : null
      const next = range !== null && range.baseOffset + range.count <= until ? range : null
      const isKeyed = next?.baseOffset === offset
      const count = isKeyed ? next.count : Math.min(SPAN_MAX, (next?.baseOffset ?? until) - offset)
      if (isKeyed) [appendedAt, index] = [next.appendedAt, index + 1]
      const batch = createEmptyBatch(
        offset,
        count - 1,
        appendedAt,
        Math.max(0, this.#epochAt(offset + count - 1)),
        codec,
      )
      yield isKeyed ? withOnlyIdempotencyEntry(batch, next.entry, codec) : batch
      offset += count
    }
  }

  /** Decodes a row of the ring (see range-ring.ts). */
  #rangeAt(index: number): KeyedRange {
    const { page, at } = locateIdempotencyRangeInSnapshot(this.#snapshot, index)
    const numberAt = (word: number): number => page[at + word] + (page[at + word + 1] | 0) * 2 ** 32
    const keyHash = new Uint8Array(16)
    for (let i = 0; i < 4; i++) writeU32(keyHash, 4 * i, page[at + i])
    const digest = BigInt(page[at + 8]) | (BigInt(page[at + 9]) << 32n)
    const entry = { keyHash, digest, firstOrdinal: page[at + 10], partitionCount: page[at + 11] >>> 16 }
    return { baseOffset: numberAt(4), appendedAt: numberAt(6), count: page[at + 11] & 0xffff, entry }
  }
}
