// Tracks which records this partition has stored for each Idempotency-Key, and at which offsets. The state is derived
// from the appended batches. A key expires `idempotencyMs` after the `appendedAt` of its last batch. If the size limits
// are exceeded, the oldest entries are evicted earlier. An expired or evicted key is treated as new.

import { limits, readU32 } from '../../foundation/base/index.ts'
import { type IdempotencyEntry, KEY_HASH_BYTES, type RecordKeysEntry } from '../record/index.ts'
import type { RepeatedRecord } from './append-outcome.ts'
import { IdempotencyKeyIndex } from './idempotency-key-index.ts'
import { IdempotencyKeyPool } from './idempotency-key-pool.ts'
import {
  type IdempotencyRangeSnapshot,
  IdempotencyRangeRingBuffer,
  SNAPSHOT_WORDS_PER_IDEMPOTENCY_RANGE,
} from './range-ring.ts'

export interface IdempotencyKeyRange {
  firstOrdinal: number
  count: number
  baseOffset: number
  lastOffset: number
  appendedAt: number
  /**
   * A cumulative digest of the records that the request has written to this partition, up to and including the last
   * record of this batch.
   */
  digest: bigint
}

export interface IdempotencyKeyState {
  /** The topic's partition count when the key was first seen. */
  partitionCount: number
  nextOrdinal: number
  /**
   * The batches stored under the key, in order and without gaps. The entries of the earliest batches may have expired.
   */
  ranges: readonly IdempotencyKeyRange[]
}

export type IdempotencyCheckResult =
  { kind: 'next' } | { kind: 'duplicate'; range: IdempotencyKeyRange } | { kind: 'key-conflict'; nextOrdinal: number }

/** The pool from which a partition takes its entries, and the topic that they count toward. */
export class IdempotencyKeyBudget {
  constructor(
    readonly pool = new IdempotencyKeyPool(),
    readonly topicId = '',
  ) {}
}

const NEXT: IdempotencyCheckResult = { kind: 'next' }

export class IdempotencyKeys {
  readonly #ring = new IdempotencyRangeRingBuffer()
  readonly #index = new IdempotencyKeyIndex(this.#ring)
  readonly #budget: IdempotencyKeyBudget
  readonly #rangesMax: number
  /** The `appendedAt` of the latest entry that was evicted before it expired. */
  #evictedAt: number | null = null

  constructor(budget = new IdempotencyKeyBudget(), rangesMax: number = limits.IDEMPOTENCY_RANGES_PER_PARTITION_MAX) {
    this.#budget = budget
    this.#rangesMax = rangesMax
  }

  get count(): number {
    return this.#ring.count
  }

  /** The append timestamp up to which a size limit may have evicted entries, or null if none is known to have. */
  get evictedUpTo(): number | null {
    return this.count >= this.#rangesMax ? this.#ring.number(this.#ring.first, 6) : this.#evictedAt
  }

  /** Removes the oldest entry before it has expired. */
  evictEarly(): void {
    this.#evictedAt = this.#ring.number(this.#ring.first, 6)
    this.#evictOldest()
  }

  /** Classifies a batch as new, a duplicate or a conflict, without changing the state. */
  check(entry: IdempotencyEntry, count: number): IdempotencyCheckResult {
    const latest = this.#find(entry.keyHash)
    // If the key is unknown, accept the batch even if it is not the first of its request. This lets a long upload
    // continue after the entries for its earlier batches have expired.
    if (latest < 0) return NEXT
    const ring = this.#ring
    const nextOrdinal = ring.word(latest, 10) + (ring.word(latest, 11) & 0xffff)
    if (ring.word(latest, 11) >>> 16 === entry.partitionCount) {
      if (nextOrdinal === entry.firstOrdinal) return NEXT
      for (let range = latest; range >= 0; range = this.#previousRange(range)) {
        if (ring.word(range, 10) !== entry.firstOrdinal) continue
        const lookup = this.#rangeOf(range)
        if (lookup.count === count && lookup.digest === entry.digest) return { kind: 'duplicate', range: lookup }
      }
    }
    return { kind: 'key-conflict', nextOrdinal }
  }

  /** Records a batch that has been appended to the log. */
  apply(entry: IdempotencyEntry, count: number, baseOffset: number, appendedAt: number, expiryMs: number): void {
    this.expire(appendedAt - expiryMs)
    const ring = this.#ring
    const range = ring.push()
    for (let i = 0; i < 4; i++) ring.set(range, i, readU32(entry.keyHash, i * 4))
    ring.setNumber(range, 4, baseOffset)
    ring.setNumber(range, 6, appendedAt)
    ring.set(range, 8, Number(entry.digest & 0xffff_ffffn))
    ring.set(range, 9, Number(entry.digest >> 32n))
    ring.set(range, 10, entry.firstOrdinal)
    ring.set(range, 11, count | (entry.partitionCount << 16))
    this.#link(range)
    this.#evictOverLimit()
  }

  /** Returns the records of a batch whose own keys are already stored. */
  findRepeats({ keyHashes }: RecordKeysEntry): RepeatedRecord[] {
    const repeats: RepeatedRecord[] = []
    for (let at = 0; at < keyHashes.length; at += KEY_HASH_BYTES) {
      const range = this.#find(keyHashes, at)
      if (range < 0) continue
      const { baseOffset, appendedAt } = this.#rangeOf(range)
      repeats.push({ ordinal: at / KEY_HASH_BYTES, offset: baseOffset, appendedAt })
    }
    return repeats
  }

  /** Records an appended batch whose records have their own keys. */
  applyRecordKeys(
    { keyHashes, partitionCount, digest }: RecordKeysEntry,
    baseOffset: number,
    appendedAt: number,
  ): void {
    const ring = this.#ring
    const [digestLow, digestHigh] = [Number(digest & 0xffff_ffffn), Number(digest >> 32n)]
    for (let at = 0; at < keyHashes.length; at += KEY_HASH_BYTES) {
      const range = ring.push()
      for (let i = 0; i < 4; i++) ring.set(range, i, readU32(keyHashes, at + i * 4))
      ring.setNumber(range, 4, baseOffset + at / KEY_HASH_BYTES)
      ring.setNumber(range, 6, appendedAt)
      ring.set(range, 8, digestLow)
      ring.set(range, 9, digestHigh)
      ring.set(range, 10, 0)
      ring.set(range, 11, 1 | (partitionCount << 16))
      this.#link(range)
      this.#evictOverLimit()
    }
  }

  lookup(keyHash: Uint8Array): IdempotencyKeyState | null {
    const latest = this.#find(keyHash)
    if (latest < 0) return null
    const ranges: IdempotencyKeyRange[] = []
    for (let range = latest; range >= 0; range = this.#previousRange(range)) ranges.push(this.#rangeOf(range))
    ranges.reverse()
    const last = ranges.at(-1)!
    return { partitionCount: this.#ring.word(latest, 11) >>> 16, nextOrdinal: last.firstOrdinal + last.count, ranges }
  }

  /** Removes the entries of batches that were appended before `beforeMs`. */
  expire(beforeMs: number): void {
    while (this.#ring.count > 0 && this.#ring.number(this.#ring.first, 6) < beforeMs) this.#evictOldest()
  }

  /** Releases this partition's share of the budget. The object must not be used afterwards. */
  close(): void {
    this.#budget.pool.release(this)
  }

  capture(): IdempotencyRangeSnapshot {
    return this.#ring.capture()
  }

  /**
   * Restores the entry of one batch from a snapshot. Entries must be restored in the order in which `capture` returned
   * them.
   */
  restore(words: ArrayLike<number>): void {
    const range = this.#ring.push()
    for (let i = 0; i < SNAPSHOT_WORDS_PER_IDEMPOTENCY_RANGE; i++) this.#ring.set(range, i, words[i])
    this.#link(range)
    this.#evictOverLimit()
  }

  #find(bytes: Uint8Array, at = 0): number {
    return this.#index.find(readU32(bytes, at), readU32(bytes, at + 4), readU32(bytes, at + 8), readU32(bytes, at + 12))
  }

  /** Returns the entry of the previous batch with the same idempotency key, or -1 if there is none. */
  #previousRange(range: number): number {
    const distance = this.#ring.word(range, 12)
    return distance === 0 || range - distance < this.#ring.first ? -1 : range - distance
  }

  /** Adds a fully written range to the index and links it to the key's previous range. */
  #link(range: number): void {
    const ring = this.#ring
    const before = this.#index.find(ring.word(range, 0), ring.word(range, 1), ring.word(range, 2), ring.word(range, 3))
    // A first batch has no predecessor. The key of a job whose id is reused would otherwise have a long chain.
    const isFirst = before < 0 || ring.word(range, 10) === 0
    ring.set(range, SNAPSHOT_WORDS_PER_IDEMPOTENCY_RANGE, isFirst ? 0 : range - before)
    this.#index.set(range)
    this.#budget.pool.resized(this, this.#budget.topicId, 1)
  }

  #evictOverLimit(): void {
    while (this.#ring.count > this.#rangesMax) this.evictEarly()
    this.#budget.pool.evictExcess()
  }

  #evictOldest(): void {
    this.#index.forget(this.#ring.first)
    this.#ring.shift()
    this.#budget.pool.resized(this, this.#budget.topicId, -1)
  }

  #rangeOf(range: number): IdempotencyKeyRange {
    const ring = this.#ring
    const baseOffset = ring.number(range, 4)
    const count = ring.word(range, 11) & 0xffff
    return {
      firstOrdinal: ring.word(range, 10),
      count,
      baseOffset,
      lastOffset: baseOffset + count - 1,
      appendedAt: ring.number(range, 6),
      digest: BigInt(ring.word(range, 8)) | (BigInt(ring.word(range, 9)) << 32n),
    }
  }
}
