// A hash index from an idempotency key to the entry (range) that describes the latest batch stored under that key.
//
// It uses open addressing in 256 small tables that grow independently, so a resize is always short. A slot stores the
// entry's number (mod 2^32 − 1, plus 1), or 0 if it is empty. The key hash is stored with the entry, in the ring buffer
// of range-ring.ts.

import type { IdempotencyRangeRingBuffer } from './range-ring.ts'

const SHARDS = 256
const SLOTS_MIN = 8
const NUMBERS = 0xffff_ffff
const NONE = -1

class Shard {
  slots = new Uint32Array(SLOTS_MIN)
  /** One byte of each slot's key hash, or 0 if it is empty. A search for a new key then rarely reads the ring. */
  tags = new Uint8Array(SLOTS_MIN)
  count = 0
}

const tagOf = (b: number): number => b >>> 24 || 1

export class IdempotencyKeyIndex {
  readonly #ring: IdempotencyRangeRingBuffer
  /** Allocated on first use, because most partitions have no keys. */
  #shards: (Shard | undefined)[] | null = null

  constructor(ring: IdempotencyRangeRingBuffer) {
    this.#ring = ring
  }

  /**
   * Returns the entry of the latest batch stored under a key, or -1. The arguments are the four words of the key's
   * hash.
   */
  find(a: number, b: number, c: number, d: number): number {
    const shard = this.#shards?.[a >>> 24]
    if (shard === undefined) return NONE
    const slot = this.#slotOf(shard, a, b, c, d)
    return shard.tags[slot] === 0 ? NONE : this.#rangeAt(shard, slot)
  }

  /** Records that the entry numbered `range` is the latest one for its idempotency key. */
  set(range: number): void {
    const a = this.#ring.word(range, 0)
    this.#shards ??= new Array<Shard | undefined>(SHARDS).fill(undefined)
    const shard = (this.#shards[a >>> 24] ??= new Shard())
    if (shard.count >= shard.slots.length - (shard.slots.length >>> 2)) this.#grow(shard)
    const slot = this.#slotOfRange(shard, range, a)
    if (shard.slots[slot] === 0) shard.count++
    shard.slots[slot] = (range % NUMBERS) + 1
    shard.tags[slot] = tagOf(this.#ring.word(range, 1))
  }

  /**
   * Removes an entry's idempotency key from the index, unless the key has a later entry. `range` is the entry's number.
   * Call this before the entry is evicted.
   */
  forget(range: number): void {
    const a = this.#ring.word(range, 0)
    const shard = this.#shards![a >>> 24]!
    const slot = this.#slotOfRange(shard, range, a)
    if (this.#rangeAt(shard, slot) !== range) return
    shard.count--
    this.#deleteSlot(shard, slot)
  }

  #slotOfRange(shard: Shard, range: number, a: number): number {
    const ring = this.#ring
    return this.#slotOf(shard, a, ring.word(range, 1), ring.word(range, 2), ring.word(range, 3))
  }

  /** Returns the key's slot, or the empty slot at which it would be inserted. */
  #slotOf(shard: Shard, a: number, b: number, c: number, d: number): number {
    const { tags } = shard
    const mask = tags.length - 1
    const tag = tagOf(b)
    for (let slot = b & mask; ; slot = (slot + 1) & mask) {
      if (tags[slot] === 0) return slot
      if (tags[slot] !== tag) continue
      const range = this.#rangeAt(shard, slot)
      const ring = this.#ring
      if (ring.word(range, 1) !== b || ring.word(range, 0) !== a) continue
      if (ring.word(range, 2) === c && ring.word(range, 3) === d) return slot
    }
  }

  #rangeAt(shard: Shard, slot: number): number {
    const { first } = this.#ring
    const number = shard.slots[slot] - 1
    if (this.#ring.next < NUMBERS) return number
    return first + ((number - (first % NUMBERS) + NUMBERS) % NUMBERS)
  }

  /** Empties a slot and shifts later entries back, so that linear probing still finds them. */
  #deleteSlot(shard: Shard, hole: number): void {
    const { slots } = shard
    const mask = slots.length - 1
    for (let slot = (hole + 1) & mask; slots[slot] !== 0; slot = (slot + 1) & mask) {
      const home = this.#ring.word(this.#rangeAt(shard, slot), 1) & mask
      if (((slot - home) & mask) < ((slot - hole) & mask)) continue
      slots[hole] = slots[slot]
      shard.tags[hole] = shard.tags[slot]
      hole = slot
    }
    shard.tags[hole] = 0
    slots[hole] = 0
  }

  #grow(shard: Shard): void {
    const old = shard.slots
    shard.slots = new Uint32Array(old.length * 2)
    shard.tags = new Uint8Array(old.length * 2)
    const mask = shard.slots.length - 1
    const { first } = this.#ring
    for (const value of old) {
      if (value === 0) continue
      const range = first + ((value - 1 - (first % NUMBERS) + NUMBERS) % NUMBERS)
      let slot = this.#ring.word(range, 1) & mask
      while (shard.slots[slot] !== 0) slot = (slot + 1) & mask
      shard.slots[slot] = value
      shard.tags[slot] = tagOf(this.#ring.word(range, 1))
    }
  }
}
