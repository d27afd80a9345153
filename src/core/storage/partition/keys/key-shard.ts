// One shard of a key table: an open-addressing hash table with linear probing. A slot has six words:
//
//   0-2  the key's fingerprint; word 2 is 0 in an empty slot
//   3    bits 0-31 of the offset
//   4    bits 32-47 of the offset, then bits 32-47 of the expiry time
//   5    bits 0-31 of the expiry time, which is 0 for a record without a TTL

export const WORDS_PER_SLOT = 6
/** Keeps the product in `homeOf` below 2^31, and a resize well below a millisecond. */
export const SHARD_SLOTS_MAX = 16_383
export const SHARD_SLOTS_MIN = 8
const TWO_32 = 0x1_0000_0000

export function highWordOf(offset: number, expiresAt: number): number {
  return (offset / TWO_32) | ((expiresAt / TWO_32) << 16)
}

export class KeyShard {
  count = 0
  readonly slotCount: number

  /** `depth` is the number of leading fingerprint bits that all keys of the shard have in common. */
  constructor(
    readonly depth: number,
    readonly words: Int32Array,
  ) {
    this.slotCount = (words.length / WORDS_PER_SLOT) | 0
  }

  /** Returns the word index of the key's slot, or of the empty slot where it would be inserted. */
  find(a: number, b: number, c: number): number {
    const { words } = this
    for (let at = this.homeOf(b); ;) {
      const stored = words[at + 2]
      if (stored === 0 || (stored === c && words[at] === a && words[at + 1] === b)) return at
      at += WORDS_PER_SLOT
      if (at === words.length) at = 0
    }
  }

  isUsed(at: number): boolean {
    return this.words[at + 2] !== 0
  }

  offsetAt(at: number): number {
    return (this.words[at + 3] >>> 0) + (this.words[at + 4] & 0xffff) * TWO_32
  }

  expiryAt(at: number): number {
    return (this.words[at + 5] >>> 0) + (this.words[at + 4] >>> 16) * TWO_32
  }

  set(at: number, a: number, b: number, c: number, offset: number, expiresAt: number): void {
    const { words } = this
    if (words[at + 2] === 0) this.count++
    words[at] = a
    words[at + 1] = b
    words[at + 2] = c
    this.setPosition(at, offset, highWordOf(offset, expiresAt), expiresAt)
  }

  /** Sets the offset and expiry time of a slot from their low 32 bits and their `highWordOf`. */
  setPosition(at: number, offsetLow: number, highWord: number, expiryLow: number): void {
    const { words } = this
    words[at + 3] = offsetLow
    words[at + 4] = highWord
    words[at + 5] = expiryLow
  }

  /** Inserts the entries of another shard whose first word, masked with `mask`, equals `wanted`. */
  copyEntries({ words: source }: KeyShard, mask: number, wanted: number): void {
    const { words } = this
    let { count } = this
    for (let from = 0; from < source.length; from += WORDS_PER_SLOT) {
      if (source[from + 2] === 0 || (source[from] & mask) !== wanted) continue
      let at = this.homeOf(source[from + 1])
      while (words[at + 2] !== 0) at = at + WORDS_PER_SLOT === words.length ? 0 : at + WORDS_PER_SLOT
      words[at] = source[from]
      words[at + 1] = source[from + 1]
      words[at + 2] = source[from + 2]
      words[at + 3] = source[from + 3]
      words[at + 4] = source[from + 4]
      words[at + 5] = source[from + 5]
      count++
    }
    this.count = count
  }

  /** Empties a slot, and moves later entries back so that no probe sequence is interrupted. */
  remove(at: number): void {
    const { words } = this
    const { length } = words
    let hole = at
    for (let next = (at + WORDS_PER_SLOT) % length; words[next + 2] !== 0; next = (next + WORDS_PER_SLOT) % length) {
      if ((next - this.homeOf(words[next + 1]) + length) % length < (next - hole + length) % length) continue
      for (let i = 0; i < WORDS_PER_SLOT; i++) words[hole + i] = words[next + i]
      hole = next
    }
    words[hole + 2] = 0
    this.count--
  }

  /** Returns the word index at which the search for a key starts. */
  homeOf(b: number): number {
    return (Math.imul(b >>> 15, this.slotCount) >>> 17) * WORDS_PER_SLOT
  }
}
