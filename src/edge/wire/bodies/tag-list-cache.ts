// Parses and caches record tags. The records in a body usually repeat a few tag lists. The raw bytes of a `tags` field
// are therefore compared with the most recent lists first, and then looked up as text in the cache. They are parsed
// only if neither step finds a match.

import { limits } from '../../../core/foundation/base/index.ts'
import { validateRecordTag } from '../../../core/storage/record/index.ts'
import { decodeUtf8Span } from '../json/json-text.ts'
import { createBodyError, type BodyValidationError } from '../problems/body-error.ts'

/**
 * Maximum size of the JSON text to parse. It allows eight bytes for each stored byte: six for a JSON escape and two for
 * whitespace.
 */
const JSON_BYTES_MAX = 8 * limits.BATCH_TAGS_MAX * limits.TAG_BYTES_MAX
const CACHE_ENTRIES_MAX = 256
/** The number of recent tag lists with which the raw bytes of a `tags` field are compared. */
const RECENT_MAX = 8

interface Recent {
  readonly source: Uint8Array
  readonly tags: readonly string[]
}

export class TagListCache {
  readonly #cache = new Map<string, readonly string[]>()
  readonly #recent: Recent[] = []
  #oldest = 0

  /** Parses and validates a `tags` field from syntax-checked JSON. */
  read(bytes: Uint8Array, start: number, end: number): readonly string[] | BodyValidationError {
    for (let i = 0; i < this.#recent.length; i++) {
      const { source, tags } = this.#recent[i]
      if (source.length === end - start && matchesAt(source, bytes, start)) return tags
    }
    if (end - start > JSON_BYTES_MAX) {
      const limit = `${limits.BATCH_TAGS_MAX} tags of ${limits.TAG_BYTES_MAX} bytes each`
      return createBodyError('too-large', '/tags', `a record can have at most ${limit}`)
    }
    const text = decodeUtf8Span(bytes, start, end)
    let tags = this.#cache.get(text)
    if (tags === undefined) {
      const parsed: unknown = JSON.parse(text)
      const error = validateTags(parsed)
      if (error !== null) return error
      tags = this.#addToCache(text, parsed as string[])
    }
    this.#recent[this.#oldest] = { source: bytes.slice(start, end), tags }
    this.#oldest = (this.#oldest + 1) % RECENT_MAX
    return tags
  }

  /** Returns a list that contains the single tag, or an error message if the tag is invalid. */
  of(tag: string): readonly string[] | string {
    return this.#cache.get(tag) ?? validateRecordTag(tag) ?? this.#addToCache(tag, [tag])
  }

  #addToCache(text: string, tags: readonly string[]): readonly string[] {
    if (this.#cache.size === CACHE_ENTRIES_MAX) this.#cache.clear()
    this.#cache.set(text, tags)
    return tags
  }
}

function matchesAt(source: Uint8Array, bytes: Uint8Array, start: number): boolean {
  for (let i = 0; i < source.length; i++) if (source[i] !== bytes[start + i]) return false
  return true
}

function validateTags(tags: unknown): BodyValidationError | null {
  if (!Array.isArray(tags)) return createBodyError('invalid', '/tags', 'must be an array of strings')
  if (tags.length > limits.BATCH_TAGS_MAX) {
    return createBodyError('too-large', '/tags', `a record can have at most ${limits.BATCH_TAGS_MAX} tags`)
  }
  for (const [i, tag] of tags.entries()) {
    const error = typeof tag === 'string' ? validateRecordTag(tag) : 'a tag must be a string'
    if (error !== null) return createBodyError('invalid', `/tags/${i}`, error)
  }
  return null
}
