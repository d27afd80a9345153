// The offset map for compaction: a fixed-size hash table from each key in a log range to its latest offset. When it is
// full, the range ends and the next pass continues from there.
//
// Keys of up to 15 bytes are stored verbatim and longer ones as 127 bits of their SHA-256, so distinct keys are never
// confused in practice. The table uses open addressing with four words per key. The seed prevents clients from choosing
// keys that all hash to one slot.

import { assert } from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'

/**
 * Number of 32-bit words per hash table slot. Four hold the key. Two hold the offset plus one, so that 0 marks an empty
 * slot. Key and offset are stored together for cache locality.
 */
const WORDS_PER_SLOT = 6
const TWO_32 = 0x1_0000_0000
const SHORT_KEY_BYTES_MAX = 15
const HASHED = 0x8000_0000
const SLOTS_MIN = 64
/** Maximum number of slots, which take 24 MiB. */
const SLOTS_MAX = 1 << 20

export class KeyOffsetMap {
  readonly #codec: Codec
  readonly #seed: number
  readonly #mask: number
  readonly #slots: Uint32Array
  #count = 0
  /** The four words of the key being looked up. */
  #a = 0
  #b = 0
  #c = 0
  #d = 0

  /** Creates a table with capacity for `keys` keys, up to `slotsMax` slots. */
  constructor(keys: number, seed: number, codec: Codec, slotsMax: number = SLOTS_MAX) {
    let slots = SLOTS_MIN
    while (slots < slotsMax && slots - (slots >>> 2) < keys) slots *= 2
    this.#codec = codec
    this.#seed = seed
    this.#mask = slots - 1
    this.#slots = new Uint32Array(slots * WORDS_PER_SLOT)
  }

  get count(): number {
    return this.#count
  }

  get hasCapacity(): boolean {
    return this.#count <= this.#mask - (this.#mask >>> 2)
  }

  /** Records the latest offset of a key. Offsets must be added in ascending order, and the table must not be full. */
  put(key: Uint8Array, start: number, end: number, offset: number): void {
    this.#loadKey(key, start, end)
    const at = this.#find()
    const slots = this.#slots
    if (isEmpty(slots, at)) {
      assert(this.hasCapacity, 'a table of keys is not filled up')
      this.#count++
      slots[at] = this.#a
      slots[at + 1] = this.#b
      slots[at + 2] = this.#c
      slots[at + 3] = this.#d
    }
    slots[at + 4] = offset + 1
    slots[at + 5] = (offset + 1) / TWO_32
  }

  /** Returns the latest offset of the key, or -1 if it is absent. */
  offsetOf(key: Uint8Array, start: number, end: number): number {
    this.#loadKey(key, start, end)
    const at = this.#find()
    return this.#slots[at + 4] + this.#slots[at + 5] * TWO_32 - 1
  }

  /** Returns the word index of the current key's slot, or of the empty slot where it would be inserted. */
  #find(): number {
    const slots = this.#slots
    const mask = this.#mask
    const a = this.#a
    const b = this.#b
    const c = this.#c
    const d = this.#d
    for (let slot = this.#hash() & mask; ; slot = (slot + 1) & mask) {
      const at = slot * WORDS_PER_SLOT
      const isSame = slots[at] === a && slots[at + 1] === b && slots[at + 2] === c && slots[at + 3] === d
      if (isSame || isEmpty(slots, at)) return at
    }
  }

  #loadKey(key: Uint8Array, start: number, end: number): void {
    const bytes = end - start
    if (bytes <= SHORT_KEY_BYTES_MAX) {
      this.#a = word(key, start, end)
      this.#b = word(key, start + 4, end)
      this.#c = word(key, start + 8, end)
      this.#d = (word(key, start + 12, end) | (bytes << 24)) >>> 0
      return
    }
    const digest = this.#codec.sha256(key.subarray(start, end))
    this.#a = word(digest, 0, 16)
    this.#b = word(digest, 4, 16)
    this.#c = word(digest, 8, 16)
    this.#d = (word(digest, 12, 16) | HASHED) >>> 0
  }

  #hash(): number {
    let hash = mixed(this.#seed ^ this.#a)
    hash = mixed(hash ^ this.#b)
    hash = mixed(hash ^ this.#c)
    return mixed(hash ^ this.#d)
  }
}

function isEmpty(slots: Uint32Array, at: number): boolean {
  return slots[at + 4] === 0 && slots[at + 5] === 0
}

/** Reads up to four bytes as a little-endian word. Bytes from `end` on count as zero. */
function word(bytes: Uint8Array, at: number, end: number): number {
  let value = 0
  if (at < end) value = bytes[at]
  if (at + 1 < end) value |= bytes[at + 1] << 8
  if (at + 2 < end) value |= bytes[at + 2] << 16
  if (at + 3 < end) value |= bytes[at + 3] << 24
  return value >>> 0
}

function mixed(hash: number): number {
  let value = Math.imul(hash ^ (hash >>> 16), 0x85eb_ca6b)
  value = Math.imul(value ^ (value >>> 13), 0xc2b2_ae35)
  return (value ^ (value >>> 16)) >>> 0
}
