// Takes wanted records out of stored batches, part by part: a batch is read through once, however many receivers share its records. Each
// part has batches with the wanted records alone, at their offsets and with their times and tags, so what a receiver gets is written as any
// other answer is.

import type { Codec } from '../ports/index.ts'
import {
  BATCH_HEADER_BYTES,
  batchBytesOf,
  BatchSieve,
  findMeta,
  hashOfKey,
  inflateRecordsLater,
  isControl,
  isInflatedLater,
  lastOffsetOf,
  metaBytesOf,
  MetaType,
  type TagMask,
  TagReader,
} from '../record/index.ts'

export interface Wanted {
  /** Not counting those whose time is over. */
  readonly recordsMax: number
  /** Of keys, values and headers; one record always goes. */
  readonly bytesMax: number
  /** Records with one of these; null: all. */
  readonly tags: ReadonlySet<string> | null
  /** Only these offsets; null: all. */
  readonly offsets: ReadonlySet<number> | null
  /** Whether keys matter. */
  readonly isKeyed: boolean
  /** Whether records are taken whose time is over; otherwise they are passed over. */
  readonly takesExpired: boolean
}

/** Whether readers do not get the batch at `at` any more. */
export type IsExpired = (batches: Uint8Array, at: number) => boolean

/** Records that were taken together. */
export interface CutPart {
  readonly offsets: number[]
  /** Of the key of each, null where it has none; empty where keys do not matter. */
  readonly keyHashes: (number | null)[]
  readonly batches: Uint8Array[]
  /** Those of `offsets` whose time is over. */
  readonly expired: number[]
  /** Of the records. */
  bytes: number
}

export class RecordCut {
  /** Behind what was taken or passed over. */
  nextOffset: number
  /** The batch at `nextOffset` cannot be read, and ends before this offset; -1: all is well. */
  damagedUntil = -1
  /** When the batches were read; monotonic, and set by who reads them. */
  readAtMs = 0
  readonly #codec: Codec
  readonly #isExpired: IsExpired
  readonly #batches: Uint8Array
  /** The present batch, and whether the sieve is in the midst of it. */
  #at = 0
  #isOpen = false
  readonly #sieve = new BatchSieve()

  /** `batches`: whole ones in order, as a read of a partition gives them. They are the cut's from now on. */
  constructor(batches: Uint8Array, fromOffset: number, codec: Codec, isExpired: IsExpired) {
    this.#isExpired = isExpired
    this.#batches = batches
    this.nextOffset = fromOffset
    this.#codec = codec
  }

  get sizeBytes(): number {
    return this.#batches.length
  }

  /** Whether nothing is left. */
  get isThrough(): boolean {
    return this.#at >= this.#batches.length || this.damagedUntil >= 0
  }

  /** At once, unless a batch is too large to be inflated on the event loop. */
  take(wanted: Wanted): CutPart | Promise<CutPart> {
    const part: CutPart = { offsets: [], keyHashes: [], batches: [], expired: [], bytes: 0 }
    return this.#takeInto(part, wanted) === 'large' ? this.#takeLater(part, wanted) : part
  }

  async #takeLater(part: CutPart, wanted: Wanted): Promise<CutPart> {
    do {
      const records = await inflateRecordsLater(this.#batches, this.#at, this.#codec)
      this.#open(records instanceof Uint8Array ? records : null)
    } while (this.#takeInto(part, wanted) === 'large')
    return part
  }

  #takeInto(part: CutPart, wanted: Wanted): 'taken' | 'large' {
    const { recordsMax, tags, offsets, takesExpired } = wanted
    const offsetsMax = offsets?.size ?? Infinity
    for (;;) {
      const countMax = Math.min(offsetsMax, recordsMax + part.expired.length)
      if (this.isThrough || part.offsets.length >= countMax) break
      const batches = this.#batches
      const at = this.#at
      const tagged = tags === null ? null : tagsOf(batches, at, tags)
      const isExpired = this.#isExpired(batches, at)
      const isPassed =
        lastOffsetOf(batches, at) < this.nextOffset || isControl(batches, at) || (isExpired && !takesExpired)
      if (isPassed || (tags !== null && tagged === null)) {
        this.#leaveBatch()
        continue
      }
      if (!this.#isOpen && isInflatedLater(batches, at)) return 'large'
      if (!this.#isOpen) this.#open(null)
      const before = part.offsets.length
      const isRoom = this.damagedUntil < 0 && this.#takeBatch(part, wanted, isExpired ? offsetsMax : countMax, tagged)
      if (isExpired) part.expired.push(...part.offsets.slice(before))
      if (!isRoom) break
    }
    return 'taken'
  }

  #open(inflated: Uint8Array | null): void {
    const isReadable = inflated !== null || !isInflatedLater(this.#batches, this.#at)
    this.#isOpen = isReadable && this.#sieve.open(this.#batches, this.#at, this.#codec, inflated)
    if (!this.#isOpen) this.damagedUntil = lastOffsetOf(this.#batches, this.#at) + 1
  }

  #leaveBatch(): void {
    this.nextOffset = Math.max(this.nextOffset, lastOffsetOf(this.#batches, this.#at) + 1)
    this.#at += batchBytesOf(this.#batches, this.#at)
    this.#isOpen = false
  }

  /** False: the part is full. */
  #takeBatch(part: CutPart, wanted: Wanted, countMax: number, tagged: Tagged | null): boolean {
    const { bytesMax, offsets, isKeyed } = wanted
    const sieve = this.#sieve
    const before = part.offsets.length
    const from = this.nextOffset
    let isFull = false
    while (!isFull) {
      const record = sieve.next()
      if (record === null) break
      const { offset, payloadBytes, key, keyStart, keyEnd } = record
      const ordinal = sieve.keptCount + sieve.droppedCount - 1
      const isWanted =
        offset >= this.nextOffset &&
        (offsets === null || offsets.has(offset)) &&
        (tagged === null || tagged.reader.matches(ordinal, tagged.mask))
      if (!isWanted) {
        sieve.drop()
        continue
      }
      if (part.offsets.length > 0 && part.bytes + payloadBytes > bytesMax) {
        sieve.back()
        this.nextOffset = offset
        isFull = true
        break
      }
      part.offsets.push(offset)
      if (isKeyed) part.keyHashes.push(keyStart < 0 ? null : hashOfKey(key, keyStart, keyEnd))
      part.bytes += payloadBytes
      this.nextOffset = offset + 1
      isFull = part.offsets.length >= countMax
    }
    if (!isFull && !sieve.isThrough) {
      part.offsets.length = before
      this.nextOffset = from
      this.damagedUntil = lastOffsetOf(this.#batches, this.#at) + 1
      return true
    }
    if (sieve.keptCount > 0) part.batches.push(sieve.finish(null))
    if (sieve.isThrough) this.#leaveBatch()
    else sieve.goOn()
    return !isFull
  }
}

interface Tagged {
  readonly reader: TagReader
  readonly mask: TagMask
}

/** Null: no record of the batch has any of them. */
function tagsOf(batches: Uint8Array, at: number, wanted: ReadonlySet<string>): Tagged | null {
  const metaStart = at + BATCH_HEADER_BYTES
  const tags = findMeta(batches, metaStart, metaStart + metaBytesOf(batches, at), MetaType.tags)
  if (tags < 0) return null
  const reader = new TagReader(batches, tags)
  const mask = reader.maskOf(wanted)
  return mask.low === 0 && mask.high === 0 ? null : { reader, mask }
}
