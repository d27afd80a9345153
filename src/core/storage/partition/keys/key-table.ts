// A hash table from each key's fingerprint to the offset and expiry time of the key's newest record.
//
// The table uses extendible hashing: the leading bits of a fingerprint select a shard, and a shard that reaches its
// maximum size splits in two. Every resize is therefore short, and a small table has a single shard. A slot takes 24
// bytes, and every shard above the minimum size is at least half full, so a key takes at most 48 bytes.

import { KEY_GROUP_RECORDS_MAX, RecordAttribute, type RecordKeyGroup } from '../../record/index.ts'
import { type KeyHasher, WORDS_PER_FINGERPRINT } from './key-hasher.ts'
import { highWordOf, KeyShard, SHARD_SLOTS_MAX, SHARD_SLOTS_MIN, WORDS_PER_SLOT } from './key-shard.ts'

const LOAD_MAX = 0.8
const LOAD_MIN = 0.5
const SHRUNK_LOAD = 0.65
/**
 * The load of a shard after it has grown is between these values. If all shards had the same load, they would all grow
 * during the same few batches.
 */
const GROWN_LOAD_MIN = 0.52
const GROWN_LOAD_RANGE = 0.08
const HASH_RANGE = 2 ** 32
const WORDS_PER_CACHE_LINE = 16
const NO_WORDS = new Int32Array(0)

// The shard words and the two positions in them that `hashAndPrefetch` reads for each key.
const prefetchedWords = Array.from({ length: KEY_GROUP_RECORDS_MAX }, (): Int32Array => NO_WORDS)
const firstLines = new Int32Array(KEY_GROUP_RECORDS_MAX)
const secondLines = new Int32Array(KEY_GROUP_RECORDS_MAX)

export interface KeyEntry {
  readonly offset: number
  /** The append timestamp at which the record expires, or 0 if it has no TTL. */
  readonly expiresAt: number
}

export class KeyTable {
  count = 0
  /** The memory of the slots. */
  bytes = 0
  /** The shards by the leading `#depth` bits of a fingerprint. A shard with a lower depth has several entries. */
  #directory: KeyShard[] = []
  #depth = 0
  /** Keeps the compiler from removing the reads of `hashAndPrefetch`. */
  #touched = 0

  /** `shards` must cover the range of fingerprints in ascending order. */
  constructor(
    readonly hasher: KeyHasher,
    shards: readonly KeyShard[] = [createShard(0, 0, 1)],
  ) {
    for (const { depth } of shards) this.#depth = Math.max(this.#depth, depth)
    for (const shard of shards) {
      for (let left = 1 << (this.#depth - shard.depth); left > 0; left--) this.#directory.push(shard)
      this.count += shard.count
      this.bytes += shard.words.byteLength
    }
  }

  get(a: number, b: number, c: number): KeyEntry | null {
    const shard = this.#shardOf(a)
    const at = shard.find(a, b, c)
    return shard.isUsed(at) ? { offset: shard.offsetAt(at), expiresAt: shard.expiryAt(at) } : null
  }

  /**
   * Returns the fingerprints of `keys` and loads their slots into the processor's cache. In a large table, almost every
   * key misses the cache. The loops that read the slots do nothing else, so the processor waits for many misses at once.
   */
  hashAndPrefetch(keys: RecordKeyGroup): Int32Array {
    const words = this.hasher.hashGroup(keys)
    const { count } = keys
    for (let i = 0, at = 0; i < count; i++, at += WORDS_PER_FINGERPRINT) {
      const shard = this.#shardOf(words[at])
      const home = shard.homeOf(words[at + 1])
      prefetchedWords[i] = shard.words
      firstLines[i] = home
      secondLines[i] = Math.min(home + WORDS_PER_CACHE_LINE, shard.words.length - 1)
    }
    let touched = this.#touched
    for (let i = 0; i < count; i++) touched ^= prefetchedWords[i][firstLines[i]]
    for (let i = 0; i < count; i++) touched ^= prefetchedWords[i][secondLines[i]]
    prefetchedWords.fill(NO_WORDS, 0, count)
    this.#touched = touched
    return words
  }

  /**
   * Sets or deletes each key in order. `words` holds their fingerprints. Returns the offset after the last tombstone, or
   * 0 if there is none.
   */
  update(keys: RecordKeyGroup, words: Int32Array, baseOffset: number, expiresAt: number): number {
    const { count, attributes, offsetDeltas } = keys
    let deletionsEnd = 0
    // An existing key is updated with 32-bit arithmetic, unless the offsets differ in their higher bits.
    const highWord = highWordOf(baseOffset, expiresAt)
    const hasOneHighWord = count > 0 && highWord === highWordOf(baseOffset + offsetDeltas[count - 1], expiresAt)
    const baseLow = baseOffset | 0
    const expiryLow = expiresAt | 0
    for (let i = 0, at = 0; i < count; i++, at += WORDS_PER_FINGERPRINT) {
      const a = words[at]
      const b = words[at + 1]
      const c = words[at + 2]
      if ((attributes[i] & RecordAttribute.tombstone) !== 0) {
        this.delete(a, b, c)
        deletionsEnd = baseOffset + offsetDeltas[i] + 1
        continue
      }
      const shard = this.#shardOf(a)
      const slot = shard.find(a, b, c)
      if (hasOneHighWord && shard.isUsed(slot))
        shard.setPosition(slot, (baseLow + offsetDeltas[i]) | 0, highWord, expiryLow)
      else this.set(a, b, c, baseOffset + offsetDeltas[i], expiresAt)
    }
    return deletionsEnd
  }

  set(a: number, b: number, c: number, offset: number, expiresAt: number): void {
    const shard = this.#shardOf(a)
    const at = shard.find(a, b, c)
    const isNew = !shard.isUsed(at)
    shard.set(at, a, b, c, offset, expiresAt)
    if (!isNew) return
    this.count++
    if (shard.count > shard.slotCount * LOAD_MAX) this.#grow(shard, a, b)
  }

  delete(a: number, b: number, c: number): void {
    const shard = this.#shardOf(a)
    const at = shard.find(a, b, c)
    if (!shard.isUsed(at)) return
    shard.remove(at)
    this.count--
    this.#shrinkIfSparse(shard, a)
  }

  /**
   * Yields each shard with its lowest fingerprint. The table may change between two shards: shards never merge, so
   * every fingerprint is still covered once.
   */
  *shards(): Iterable<[shard: KeyShard, first: number]> {
    for (let first = 0; first < HASH_RANGE;) {
      const shard = this.#shardOf(first)
      yield [shard, first]
      first += HASH_RANGE / 2 ** shard.depth
    }
  }

  /** Removes the entries for which `isDead` returns true from a shard that `shards` has just yielded. */
  removeWhere(shard: KeyShard, first: number, isDead: (offset: number, expiresAt: number) => boolean): void {
    for (let at = 0; at < shard.words.length; at += WORDS_PER_SLOT) {
      // A removal can move another entry into the slot.
      while (shard.isUsed(at) && isDead(shard.offsetAt(at), shard.expiryAt(at))) {
        shard.remove(at)
        this.count--
      }
    }
    this.#shrinkIfSparse(shard, first)
  }

  #indexOf(a: number): number {
    return (a >>> 1) >>> (31 - this.#depth)
  }

  #shardOf(a: number): KeyShard {
    return this.#directory[this.#indexOf(a)]
  }

  #grow(shard: KeyShard, a: number, b: number): void {
    const load = GROWN_LOAD_MIN + (GROWN_LOAD_RANGE * (b & 0xff)) / 0xff
    if (shard.count / load <= SHARD_SLOTS_MAX) return this.#resize(shard, a, load)
    if (shard.depth === this.#depth) {
      this.#directory = this.#directory.flatMap((one) => [one, one])
      this.#depth++
    }
    const { words, depth } = shard
    const bit = 1 << (31 - depth)
    let highCount = 0
    for (let at = 0; at < words.length; at += WORDS_PER_SLOT) if (shard.isUsed(at) && words[at] & bit) highCount++
    const low = createShard(depth + 1, shard.count - highCount, load)
    const high = createShard(depth + 1, highCount, 2 * GROWN_LOAD_MIN + GROWN_LOAD_RANGE - load)
    low.copyEntries(shard, bit, 0)
    high.copyEntries(shard, bit, bit)
    this.bytes -= words.byteLength
    this.#install(low, a & ~bit)
    this.#install(high, a | bit)
  }

  #shrinkIfSparse(shard: KeyShard, a: number): void {
    if (shard.slotCount > SHARD_SLOTS_MIN && shard.count < shard.slotCount * LOAD_MIN)
      this.#resize(shard, a, SHRUNK_LOAD)
  }

  #resize(shard: KeyShard, a: number, load: number): void {
    const resized = createShard(shard.depth, shard.count, load)
    resized.copyEntries(shard, 0, 0)
    this.bytes -= shard.words.byteLength
    this.#install(resized, a)
  }

  /** Points all directory entries in the range of `shard`, which contains `a`, at that shard. */
  #install(shard: KeyShard, a: number): void {
    const span = 1 << (this.#depth - shard.depth)
    const first = this.#indexOf(a) & -span
    this.#directory.fill(shard, first, first + span)
    this.bytes += shard.words.byteLength
  }
}

function createShard(depth: number, count: number, load: number): KeyShard {
  const slotCount = Math.min(Math.max(Math.floor(count / load), SHARD_SLOTS_MIN), SHARD_SLOTS_MAX)
  return new KeyShard(depth, new Int32Array(slotCount * WORDS_PER_SLOT))
}
