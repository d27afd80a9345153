// Encodes the `,"tags":[…]` field of records, and caches it for each distinct tag set in a batch. A record's tags are a
// bit mask over the batch's dictionary, so equal masks produce equal text.

import type { TagReader } from '../../../core/record/index.ts'

const encoder = new TextEncoder()
const KNOWN_MAX = 1024

export class TagMembers {
  #reader: TagReader | null = null
  readonly #members = new Map<number, Uint8Array>()
  #lastBits = 0
  #last: Uint8Array | null = null

  /**
   * Returns a record's encoded `tags` field, or null if it has no tags. Sets that use tags beyond the first 32 of the
   * dictionary are rare and not cached.
   */
  of(reader: TagReader, ordinal: number): Uint8Array | null {
    if (reader.highBits(ordinal) !== 0) return memberOf(reader, ordinal)
    const bits = reader.lowBits(ordinal)
    if (reader === this.#reader && bits === this.#lastBits) return this.#last
    if (reader !== this.#reader || this.#members.size === KNOWN_MAX) this.#members.clear()
    let member: Uint8Array | null = null
    if (bits !== 0) {
      member = this.#members.get(bits) ?? memberOf(reader, ordinal)
      this.#members.set(bits, member)
    }
    this.#reader = reader
    this.#lastBits = bits
    this.#last = member
    return member
  }
}

function memberOf(reader: TagReader, ordinal: number): Uint8Array {
  return encoder.encode(`,"tags":${JSON.stringify(reader.tagsOf(ordinal))}`)
}
