// Encodes the `,"tags":[…]` field of records, and caches it for each distinct tag set in a batch. A record's tags are a
// bit mask over the batch's dictionary, so equal masks produce equal text.

import type { TagReader } from '../../../core/storage/record/index.ts'

const encoder = new TextEncoder()
const CACHE_ENTRIES_MAX = 1024

export class TagFieldEncoder {
  #reader: TagReader | null = null
  readonly #cache = new Map<number, Uint8Array>()
  #lastBits = 0
  #last: Uint8Array | null = null

  /**
   * Returns a record's encoded `tags` field, or null if it has no tags. Sets that use tags beyond the first 32 of the
   * dictionary are rare and not cached.
   */
  of(reader: TagReader, ordinal: number): Uint8Array | null {
    if (reader.highBits(ordinal) !== 0) return encodeTagsField(reader, ordinal)
    const bits = reader.lowBits(ordinal)
    if (reader === this.#reader && bits === this.#lastBits) return this.#last
    if (reader !== this.#reader || this.#cache.size === CACHE_ENTRIES_MAX) this.#cache.clear()
    let member: Uint8Array | null = null
    if (bits !== 0) {
      member = this.#cache.get(bits) ?? encodeTagsField(reader, ordinal)
      this.#cache.set(bits, member)
    }
    this.#reader = reader
    this.#lastBits = bits
    this.#last = member
    return member
  }
}

function encodeTagsField(reader: TagReader, ordinal: number): Uint8Array {
  return encoder.encode(`,"tags":${JSON.stringify(reader.tagsOf(ordinal))}`)
}
