// Extracts selected records from stored batches, one slice at a time. Each batch is scanned only once, even if its
// records go to several receivers. A slice consists of batches that contain only the selected records, with their
// original offsets, timestamps and tags. It can therefore be encoded like any other fetch response.

import type { Codec } from '../../foundation/ports/index.ts'
import {
  appendedAtOf,
  BATCH_HEADER_BYTES,
  baseOffsetOf,
  batchBytesOf,
  recordCountOf,
  isHiddenBatch,
  BatchRecordFilter,
  findMetaEntry,
  hashOfKey,
  inflateRecordsAsync,
  isControlBatch,
  needsAsyncInflate,
  lastOffsetOf,
  leaderEpochOf,
  metaBytesOf,
  MetaEntryType,
  type RecordFieldSpans,
  type TagBitmask,
  TagReader,
} from '../../storage/record/index.ts'

export interface RecordSliceOptions {
  /** Maximum number of records, not counting expired ones. */
  readonly recordsMax: number
  /** Maximum total size of keys, values and headers. The first record is always included. */
  readonly bytesMax: number
  /** Selects records with any of these tags, or all records if null. */
  readonly tags: ReadonlySet<string> | null
  /** Selects only these offsets, or all records if null. */
  readonly offsets: ReadonlySet<number> | null
  /** Whether to compute key hashes. */
  readonly isKeyed: boolean
  /** Whether expired records are included instead of skipped. */
  readonly takesExpired: boolean
  /** Tests for records that are skipped and reported as gaps. */
  readonly isCancelled?: (record: RecordFieldSpans, batches: Uint8Array, at: number) => boolean
}

/** Checks whether the TTL of the batch at byte position `at` has expired. */
export type BatchExpiryCheck = (batches: Uint8Array, at: number) => boolean

/** The records extracted by one call to `take`. */
export interface RecordSlice {
  readonly offsets: number[]
  /** The key hash of each record, or null for a record without a key. Empty unless `isKeyed` was set. */
  readonly keyHashes: (number | null)[]
  readonly batches: Uint8Array[]
  /** The subset of `offsets` whose TTL has expired. */
  readonly expired: number[]
  /** Total payload size of the records. */
  bytes: number
}

/** Offsets that a slicer has passed because their records have expired, are cancelled or were removed. */
export interface RecordGap {
  readonly from: number
  until: number
  readonly isExpired: boolean
  readonly isCancelled?: true
}

export class RecordSlicer {
  /** If the caller sets a list, the gaps are added to it. */
  gaps: RecordGap[] | null = null
  /** The skipped batches that lack some of their records, if `gaps` is set. Their gaps may lie at any offset. */
  readonly sparseBatches: RecordGap[] = []
  /** Whether the reader has left out the records that it does not want. Their offsets are no gaps. */
  isFiltered = false
  /** The offset after the last record or gap that was seen. */
  #seenEnd: number
  readonly fromOffset: number
  /** The offset after the last record that was taken or skipped. */
  nextOffset: number
  /** If the batch at `nextOffset` is corrupt, the offset after that batch. Otherwise -1. */
  corruptUntilOffset = -1
  /** Monotonic time at which the batches were read. Set by the caller. */
  readAtMs = 0
  readonly #codec: Codec
  readonly #isExpired: BatchExpiryCheck
  readonly #batches: Uint8Array
  /** Byte position of the current batch. `#isOpen` is true while only some of that batch's records have been read. */
  #at = 0
  #isOpen = false
  readonly #sieve = new BatchRecordFilter()

  /** Takes ownership of `batches`, which must be complete and in order, as a partition read returns them. */
  constructor(batches: Uint8Array, fromOffset: number, codec: Codec, isExpired: BatchExpiryCheck) {
    this.#isExpired = isExpired
    this.#batches = batches
    this.nextOffset = fromOffset
    this.#seenEnd = fromOffset
    this.fromOffset = fromOffset
    this.#codec = codec
  }

  get sizeBytes(): number {
    return this.#batches.length
  }

  /** Returns another slicer of the same read that starts at an offset, or null unless the first batch covers it. */
  restartAt(offset: number): RecordSlicer | null {
    const isCovered = baseOffsetOf(this.#batches, 0) <= offset && offset <= lastOffsetOf(this.#batches, 0)
    return isCovered ? new RecordSlicer(this.#batches, offset, this.#codec, this.#isExpired) : null
  }

  /** Whether the first batch was appended with exactly these offsets, whichever of its records are left. */
  hasFirstSpan(firstOffset: number, lastOffset: number): boolean {
    return baseOffsetOf(this.#batches, 0) === firstOffset && lastOffsetOf(this.#batches, 0) === lastOffset
  }

  get firstAppendedAt(): number {
    return appendedAtOf(this.#batches, 0)
  }

  /** Returns the leader epoch of an offset that the batches cover. */
  epochAt(offset: number): number {
    let at = 0
    while (lastOffsetOf(this.#batches, at) < offset) at += batchBytesOf(this.#batches, at)
    return leaderEpochOf(this.#batches, at)
  }

  /** Returns the first offset in the batches that has a higher leader epoch, or infinity. */
  endOfEpoch(epoch: number): number {
    for (let at = 0; at < this.#batches.length; at += batchBytesOf(this.#batches, at))
      if (leaderEpochOf(this.#batches, at) > epoch) return baseOffsetOf(this.#batches, at)
    return Infinity
  }

  /** Whether all batches are consumed or corruption prevents further progress. */
  get isExhausted(): boolean {
    return this.#at >= this.#batches.length || this.corruptUntilOffset >= 0
  }

  /** Extracts the next slice. Returns a promise only if a batch is too large to decompress on the event loop. */
  take(wanted: RecordSliceOptions): RecordSlice | Promise<RecordSlice> {
    const part: RecordSlice = { offsets: [], keyHashes: [], batches: [], expired: [], bytes: 0 }
    return this.#takeInto(part, wanted) === 'large' ? this.#takeAsync(part, wanted) : part
  }

  async #takeAsync(part: RecordSlice, wanted: RecordSliceOptions): Promise<RecordSlice> {
    do {
      const records = await inflateRecordsAsync(this.#batches, this.#at, this.#codec)
      this.#open(records instanceof Uint8Array ? records : null)
    } while (this.#takeInto(part, wanted) === 'large')
    return part
  }

  #takeInto(part: RecordSlice, wanted: RecordSliceOptions): 'taken' | 'large' {
    const { recordsMax, tags, offsets, takesExpired } = wanted
    const offsetsMax = offsets?.size ?? Infinity
    for (;;) {
      const countMax = Math.min(offsetsMax, recordsMax + part.expired.length)
      if (this.isExhausted || part.offsets.length >= countMax) break
      const batches = this.#batches
      const at = this.#at
      const tagged = tags === null ? null : tagsOf(batches, at, tags)
      const isExpired = this.#isExpired(batches, at)
      const isSkipped =
        lastOffsetOf(batches, at) < this.nextOffset || isControlBatch(batches, at) || (isExpired && !takesExpired)
      if (isSkipped || (tags !== null && tagged === null)) {
        // The records of a skipped batch are not decoded, so its missing offsets are taken to be the last ones.
        const recordsEnd = baseOffsetOf(batches, at) + recordCountOf(batches, at)
        const isSparse = recordCountOf(batches, at) > 0 && recordsEnd <= lastOffsetOf(batches, at)
        if (this.gaps !== null && isSparse && (isExpired || !this.isFiltered))
          this.sparseBatches.push({
            from: this.nextOffset,
            until: lastOffsetOf(batches, at) + 1,
            isExpired: isExpired && !takesExpired,
          })
        if (isExpired && (tags === null || tagged !== null)) this.#noteGap(recordsEnd, true)
        this.#seenEnd = Math.max(this.#seenEnd, recordsEnd)
        this.#leaveBatch()
        continue
      }
      if (!this.#isOpen && needsAsyncInflate(batches, at)) return 'large'
      if (!this.#isOpen) this.#open(null)
      const before = part.offsets.length
      const hasCapacity =
        this.corruptUntilOffset < 0 && this.#takeBatch(part, wanted, isExpired ? offsetsMax : countMax, tagged)
      if (isExpired) part.expired.push(...part.offsets.slice(before))
      if (!hasCapacity) break
    }
    return 'taken'
  }

  #open(inflated: Uint8Array | null): void {
    const isReadable = inflated !== null || !needsAsyncInflate(this.#batches, this.#at)
    this.#isOpen = isReadable && this.#sieve.open(this.#batches, this.#at, this.#codec, inflated)
    if (!this.#isOpen) this.corruptUntilOffset = lastOffsetOf(this.#batches, this.#at) + 1
  }

  #noteGap(until: number, isExpired: boolean): void {
    if (until <= this.#seenEnd) return
    const from = this.#seenEnd
    this.#seenEnd = until
    if (!isExpired && (this.isFiltered || isHiddenBatch(this.#batches, this.#at))) return
    const last = this.gaps?.at(-1)
    if (last?.until === from && last.isExpired === isExpired && !last.isCancelled) last.until = until
    else this.gaps?.push({ from, until, isExpired })
  }

  #leaveBatch(): void {
    this.#noteGap(lastOffsetOf(this.#batches, this.#at) + 1, false)
    this.nextOffset = Math.max(this.nextOffset, lastOffsetOf(this.#batches, this.#at) + 1)
    this.#at += batchBytesOf(this.#batches, this.#at)
    this.#isOpen = false
  }

  /** Extracts records from the current batch. Returns false if the slice is full. */
  #takeBatch(part: RecordSlice, wanted: RecordSliceOptions, countMax: number, tagged: Tagged | null): boolean {
    const { bytesMax, offsets, isKeyed } = wanted
    const sieve = this.#sieve
    const before = part.offsets.length
    const from = this.nextOffset
    let isFull = false
    while (!isFull) {
      const record = sieve.next()
      if (record === null) break
      const { offset, payloadBytes, key, keyStart, keyEnd } = record
      this.#noteGap(offset, false)
      // The record is seen again if it does not fit.
      const seenBefore = this.#seenEnd
      this.#seenEnd = Math.max(seenBefore, offset + 1)
      const ordinal = sieve.retainedCount + sieve.droppedCount - 1
      const isWanted =
        offset >= this.nextOffset &&
        (offsets === null || offsets.has(offset)) &&
        (tagged === null || tagged.reader.matches(ordinal, tagged.mask))
      if (!isWanted || wanted.isCancelled?.(record, this.#batches, this.#at) === true) {
        if (isWanted) this.gaps?.push({ from: offset, until: offset + 1, isExpired: false, isCancelled: true })
        sieve.drop()
        continue
      }
      if (part.offsets.length > 0 && part.bytes + payloadBytes > bytesMax) {
        sieve.back()
        this.#seenEnd = seenBefore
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
    if (!isFull && !sieve.isExhausted) {
      part.offsets.length = before
      this.nextOffset = from
      this.corruptUntilOffset = lastOffsetOf(this.#batches, this.#at) + 1
      return true
    }
    if (sieve.retainedCount > 0) part.batches.push(sieve.finish(null))
    if (sieve.isExhausted) this.#leaveBatch()
    else sieve.startNextPart()
    return !isFull
  }
}

interface Tagged {
  readonly reader: TagReader
  readonly mask: TagBitmask
}

/** Returns the tag reader and mask for a batch, or null if none of its records has a wanted tag. */
export function tagsOf(batches: Uint8Array, at: number, wanted: ReadonlySet<string>): Tagged | null {
  const metaStart = at + BATCH_HEADER_BYTES
  const tags = findMetaEntry(batches, metaStart, metaStart + metaBytesOf(batches, at), MetaEntryType.tags)
  if (tags < 0) return null
  const reader = new TagReader(batches, tags)
  const mask = reader.maskOf(wanted)
  return mask.low === 0 && mask.high === 0 ? null : { reader, mask }
}
