// Reads the batches of archived objects, both checksums of each verified. What fails them is read once more from the storage, in case that
// it changed on its way; then it is damage, and reading goes on behind it.

import { type ArchivedName, objectName } from './machine/names.ts'
import type { ArchivedPart } from './machine/records.ts'
import { ObjectIndex } from './machine/archived-object.ts'
import type { ReadFailure } from '../log/index.ts'
import { ArchiveError, type Codec, type Events } from '../ports/index.ts'
import {
  appendedAtOf,
  baseOffsetOf,
  batchBytesOf,
  frameFault,
  isBodyGood,
  isLeaderHeaderGood,
  lastOffsetOf,
} from '../record/index.ts'
import type { BlockCache } from './block-cache.ts'

/** An index has a row every 64 KiB. */
const ROW_GAP_BYTES = 64 * 1024
/** Indexes that are kept: some ten KiB each. */
const INDEXES_MAX = 256

export type PartRead =
  | { readonly kind: 'batches'; readonly bytes: Uint8Array; readonly nextOffset: number }
  | Extract<ReadFailure, { kind: 'damaged' }>
  | { readonly kind: 'archive-unavailable' }

/** Where batches were found. 'below': all of them end below what is sought. */
type Cut = { readonly start: number; readonly end: number; readonly nextOffset: number } | 'below' | 'bad'

export class PartReader {
  readonly #cache: BlockCache
  readonly #codec: Codec
  readonly #events: Events
  readonly #isStillOurs: () => Promise<boolean>
  /** By object, the least recently used first. */
  readonly #indexes = new Map<string, ObjectIndex>()

  /** `isStillOurs`: see `Ownership`. */
  constructor(cache: BlockCache, codec: Codec, events: Events, isStillOurs: () => Promise<boolean>) {
    this.#cache = cache
    this.#codec = codec
    this.#events = events
    this.#isStillOurs = isStillOurs
  }

  /** Whole batches from the one that holds `from`, which the part has: of one block, so that they are lent and not copied. */
  async read(name: ArchivedName, part: ArchivedPart, from: number, bytesMax: number): Promise<PartRead> {
    return this.#twice(name, part, from, async (index, object) => {
      const { position } = index.placeOf(from)
      const { blocks } = index
      for (let number = blocks.findLastIndex((begin) => begin <= position); number < blocks.length - 1; number++) {
        const block = await this.#cache.read(object, blocks, number)
        const bytes = block.subarray(Math.max(0, position - blocks[number]))
        const cut = this.#cut(bytes, from, bytesMax)
        if (cut === 'bad') return null
        if (cut === 'below') continue
        return { kind: 'batches', bytes: bytes.subarray(cut.start, cut.end), nextOffset: cut.nextOffset }
      }
      return null
    })
  }

  /** Base offset of the part's first batch that was appended at or after `ms`, or of damage before it. Null: the storage is away. */
  async offsetAtTime(name: ArchivedName, part: ArchivedPart, ms: number): Promise<number | null> {
    let found = part.baseOffset
    const { kind } = await this.#twice(name, part, part.baseOffset, async (index) => {
      for (let { offset } = index.placeBefore(ms); offset < part.nextOffset;) {
        const read = await this.read(name, part, Math.max(offset, part.baseOffset), ROW_GAP_BYTES)
        if (read.kind !== 'batches') return read
        const { bytes } = read
        for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
          found = Math.max(baseOffsetOf(bytes, at), part.baseOffset)
          if (appendedAtOf(bytes, at) >= ms) return read
        }
        offset = found = read.nextOffset
      }
      return { kind: 'batches', bytes: new Uint8Array(0), nextOffset: found }
    })
    return kind === 'archive-unavailable' ? null : found
  }

  /** `run` resolves to null where it met something bad. */
  async #twice(
    name: ArchivedName,
    part: ArchivedPart,
    from: number,
    run: (index: ObjectIndex, object: string) => Promise<PartRead | null>,
  ): Promise<PartRead> {
    const object = objectName(name, part.baseOffset, part.attempt)
    let index: ObjectIndex | null = null
    let why = 'its bytes fail their checksum'
    try {
      for (let tries = 0; tries < 2; tries++) {
        if (tries > 0) this.#forget(object)
        index = await this.#indexOf(object, part)
        const read = index === null ? null : await run(index, object)
        if (read !== null) return read
      }
    } catch (error) {
      if (!(error instanceof ArchiveError)) throw error
      // Where everything is gone the disk may not be mounted: readers wait, and do not go on behind what is missing.
      if (error.code !== 'not-found' || !(await this.#hasStorage())) return { kind: 'archive-unavailable' }
      why = error.message
    }
    this.#events.error('archive-damaged', { object, offset: from, why })
    return { kind: 'damaged', offset: from, nextReadableOffset: index?.nextBehind(from) ?? part.nextOffset }
  }

  async #hasStorage(): Promise<boolean> {
    try {
      return await this.#isStillOurs()
    } catch (error) {
      if (error instanceof ArchiveError) return false
      throw error
    }
  }

  #forget(object: string): void {
    this.#indexes.delete(object)
    this.#cache.forget(object)
  }

  /** Null: it is not what was written. */
  async #indexOf(object: string, part: ArchivedPart): Promise<ObjectIndex | null> {
    const known = this.#indexes.get(object)
    this.#indexes.delete(object)
    const { batchesBytes: start, bytes: end } = part
    const bytes = known === undefined ? await this.#cache.read(object, [start, end], 0) : null
    const index = known ?? ObjectIndex.read(bytes!, part, this.#codec)
    if (index === null) return null
    this.#indexes.set(object, index)
    for (const [oldest] of this.#indexes) {
      if (this.#indexes.size <= INDEXES_MAX) break
      this.#indexes.delete(oldest)
    }
    return index
  }

  /** The batches of `bytes`, which are whole, from the one that holds `from`. */
  #cut(bytes: Uint8Array, from: number, bytesMax: number): Cut {
    let start = -1
    let at = 0
    let nextOffset = from
    while (at < bytes.length) {
      if (frameFault(bytes, at, bytes.length) !== null || !isLeaderHeaderGood(bytes, at)) break
      const size = batchBytesOf(bytes, at)
      if (start < 0 && lastOffsetOf(bytes, at) >= from) start = at
      if (start >= 0) {
        if (at > start && at + size - start > bytesMax) break
        if (!isBodyGood(bytes, at, this.#codec)) break
        nextOffset = lastOffsetOf(bytes, at) + 1
      }
      at += size
    }
    if (start < 0) return at < bytes.length ? 'bad' : 'below'
    return at === start ? 'bad' : { start, end: at, nextOffset }
  }
}
