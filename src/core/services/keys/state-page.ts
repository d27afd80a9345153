// Reads a page of a partition's state on its leader: the records that are the newest of their keys, in offset order.
//
// The leader keeps nothing between pages. A key that changes after its record was returned moves to a higher offset, so
// a later page returns it again. A key that is deleted leaves the index, so pages also return the tombstones that were
// appended since the first page. Applying all pages in order therefore gives the state at the end of the last one.

import { concatBytes, firstReusedOffset } from '../../foundation/base/index.ts'
import { findPartition } from '../../cluster/metadata/index.ts'
import type { KeyStatePage, KeyStateRange, ProduceRefusal, StateBasis } from '../../data/contracts/index.ts'
import { indexWorkOf, KeyIndex, readRecordBatches } from '../../storage/partition/index.ts'
import {
  BATCH_HEADER_BYTES,
  findMetaEntry,
  isControlBatch,
  lastOffsetOf,
  metaBytesOf,
  MetaEntryType,
  RecordAttribute,
  type RecordFieldSpans,
  RecordKeySet,
  recordsBytesOf,
  type TagBitmask,
  TagReader,
} from '../../storage/record/index.ts'
import type { KeyRequestContext } from './key-request-context.ts'

const READ_BYTES = 128 * 1024
/** With a tag filter, most batches are skipped without being decoded. */
const TAGGED_READ_BYTES = 1024 * 1024
/** A page ends after this many bytes of the log have been read, even if it is empty. */
const SCANNED_BYTES_MAX = 32 * 1024 * 1024
/** The number of records to copy in one event-loop tick. */
const COPIES_PER_TICK = 1_000
/** Searching the index costs about as much as reading one record for this many of its keys. */
const KEYS_PER_SKIPPED_RECORD = 16
const SKIPPED_RECORDS_MIN = 1_000

export async function readStatePage(
  context: KeyRequestContext,
  range: KeyStateRange,
): Promise<KeyStatePage | ProduceRefusal> {
  for (;;) {
    const index = context.index()
    if (index instanceof KeyIndex) {
      const unreadFrom = range.since === null ? Infinity : Math.max(range.from, range.since.offset)
      const isStale =
        unreadFrom < index.log.compactor.cleanEnd && unreadFrom < (await findExpiredTombstonesEnd(context, index))
      if (context.index() !== index) continue
      return new StatePageReader(context, index, range, isStale).read()
    }
    const refusal = index ?? (await context.waitForIndex())
    if (refusal !== null) return refusal
  }
}

/** Returns the offset below which tombstones are old enough for compaction to remove them. */
async function findExpiredTombstonesEnd(context: KeyRequestContext, index: KeyIndex): Promise<number> {
  try {
    return await index.log.offsetAtTime(index.nowStamp - context.route.config.deleteRetentionMs + 1)
  } catch (error) {
    // The files are gone if the replica was removed during the lookup.
    if (context.index() === index) throw error
    return 0
  }
}

/** Whether a recovery or a restore has removed records that were committed when the previous page was read. */
function hasLostBasis({ deps, replica }: KeyRequestContext, { endOffset, epoch }: StateBasis): boolean {
  if (epoch === null) return false
  const { losses } = findPartition(deps.routes.image.topicById(replica.topicId), replica.partition) ?? {}
  const epochEnd = replica.endOffsetOfEpoch(epoch)?.endOffset ?? replica.endOffset
  return Math.min(epochEnd, firstReusedOffset(losses, epoch)) < endOffset
}

/** Returns the mask of the wanted tags in a batch, without decompressing it. */
function tagMaskOf(bytes: Uint8Array, at: number, wanted: ReadonlySet<string>): TagBitmask {
  const metaAt = at + BATCH_HEADER_BYTES
  const tagsAt = findMetaEntry(bytes, metaAt, metaAt + metaBytesOf(bytes, at), MetaEntryType.tags)
  return tagsAt < 0 ? { low: 0, high: 0 } : new TagReader(bytes, tagsAt).maskOf(wanted)
}

class StatePageReader {
  readonly #context: KeyRequestContext
  readonly #index: KeyIndex
  readonly #range: KeyStateRange
  readonly #filter: RecordKeySet | null
  readonly #tags: ReadonlySet<string> | null
  readonly #since: number
  readonly #isRestarted: boolean
  readonly #batches: Uint8Array[] = []
  #bytes = 0
  #scannedBytes = 0
  /** The number of records that have been skipped since the last one in the page. */
  #skippedCount = 0
  #pauseAtCount = 0
  /** False if the last batch had none of the tags. */
  #wasDecoded = false
  #nextOffset: number

  constructor(context: KeyRequestContext, index: KeyIndex, range: KeyStateRange, isStale: boolean) {
    this.#context = context
    this.#index = index
    this.#range = range
    this.#filter = range.keys === null ? null : new RecordKeySet(range.keys)
    this.#tags = range.tags === undefined ? null : new Set(range.tags)
    this.#isRestarted = isStale || (range.since !== null && hasLostBasis(context, range.since))
    this.#since = range.since === null || this.#isRestarted ? index.log.endOffset : range.since.offset
    this.#nextOffset = this.#isRestarted ? 0 : range.from
  }

  async read(): Promise<KeyStatePage | ProduceRefusal> {
    const context = this.#context
    const index = this.#index
    const { log, generation } = index
    const { codec } = context.deps.extractor
    const isCurrent = (): boolean => context.index() === index && index.generation === generation
    while (!this.#isFull && this.#scannedBytes < SCANNED_BYTES_MAX) {
      const from = Math.max(await this.#nextCandidate(), log.startOffset)
      if (!isCurrent()) return { kind: 'loading' }
      this.#nextOffset = from
      if (from >= log.endOffset) break
      this.#pauseAtCount = this.#batches.length + COPIES_PER_TICK
      const scanBytes = this.#tags === null ? READ_BYTES : TAGGED_READ_BYTES
      const bytesMax = this.#filter !== null && from < this.#since ? 1 : scanBytes
      const read = await readRecordBatches(
        log,
        codec,
        { from, upTo: log.endOffset, bytesMax },
        (bytes, at, records) => isCurrent() && this.#visit(bytes, at, records),
        this.#tags === null ? undefined : (bytes, at) => (this.#wasDecoded ? indexWorkOf(bytes, at) : 1),
      )
      if (!isCurrent() || read.kind === 'nothing') return { kind: 'loading' }
      if (read.kind === 'damaged') return context.damaged(read)
      if (this.#nextOffset >= log.endOffset) break
      await context.deps.yieldToEventLoop()
    }
    if (!isCurrent()) return { kind: 'loading' }
    const { endOffset, startOffset } = log
    const nextOffset = Math.min(this.#nextOffset, endOffset)
    const refusal = await context.confirm(endOffset, startOffset)
    if (refusal !== null) return refusal
    const epochBefore = (offset: number): number | null => {
      const epoch = context.replica.epochAt(offset - 1)
      return epoch < 0 ? null : epoch
    }
    return {
      kind: 'state',
      batches: this.#batches.length === 1 ? this.#batches[0] : concatBytes(this.#batches),
      nextOffset,
      since: { offset: this.#since, endOffset, epoch: epochBefore(endOffset) },
      isRestarted: this.#isRestarted,
      epoch: epochBefore(nextOffset),
      isComplete: nextOffset === endOffset,
      misplacedRecords: index.misplacedRecords,
    }
  }

  get #isFull(): boolean {
    return this.#batches.length >= this.#range.recordsMax || this.#bytes >= this.#range.bytesMax
  }

  /** Returns the offset at which to continue. Uses the index to skip old records where that is faster than reading. */
  async #nextCandidate(): Promise<number> {
    const index = this.#index
    const from = Math.max(this.#nextOffset, index.log.startOffset)
    if (from >= this.#since) return from
    // A key that changes during the search moves to this offset or a later one.
    const limit = Math.min(this.#since, index.log.endOffset)
    if (this.#filter !== null) {
      const offsets = this.#filter.keys.map((key) => index.find(key)?.offset ?? -1)
      return Math.min(limit, ...offsets.filter((offset) => offset >= from))
    }
    if (this.#skippedCount < Math.max(SKIPPED_RECORDS_MIN, index.count / KEYS_PER_SKIPPED_RECORD)) return from
    this.#skippedCount = 0
    return Math.min(limit, await index.lowestOffsetFrom(from))
  }

  #visit(bytes: Uint8Array, at: number, records: Uint8Array | null): boolean {
    const { extractor } = this.#context.deps
    const { reader } = extractor
    const { nowStamp } = this.#index
    this.#scannedBytes += recordsBytesOf(bytes, at)
    const mask = this.#tags && tagMaskOf(bytes, at, this.#tags)
    this.#wasDecoded = mask === null || mask.low !== 0 || mask.high !== 0
    if (this.#wasDecoded && !isControlBatch(bytes, at) && !this.#context.replica.backupAccess.isAborted(bytes, at)) {
      reader.open(bytes, at, extractor.codec, records)
      reader.skipTo(this.#nextOffset)
      for (let record = reader.next(); record !== null; record = reader.next()) {
        if (mask !== null && !reader.tags!.matches(reader.ordinal, mask)) continue
        this.#skippedCount++
        if (!this.#isInState(record, nowStamp)) continue
        const batch = extractor.copy(bytes, at, record, this.#range.withValues)
        this.#batches.push(batch)
        this.#bytes += batch.length
        this.#skippedCount = 0
        this.#nextOffset = record.offset + 1
        if (this.#isFull || this.#batches.length >= this.#pauseAtCount) return false
      }
    }
    this.#nextOffset = Math.max(this.#nextOffset, lastOffsetOf(bytes, at) + 1)
    return true
  }

  #isInState(record: RecordFieldSpans, nowStamp: number): boolean {
    if (record.keyStart < 0 || this.#filter?.hasKeyOf(record) === false) return false
    if ((record.attributes & RecordAttribute.tombstone) !== 0)
      return record.offset >= this.#since && this.#index.owns(record)
    const entry = this.#index.find(record.key, record.keyStart, record.keyEnd)
    return entry?.offset === record.offset && (entry.expiresAt === 0 || entry.expiresAt > nowStamp)
  }
}
