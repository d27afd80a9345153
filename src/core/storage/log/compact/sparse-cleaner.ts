// Removes finished records from between unfinished ones, so that one old job does not keep everything after it. The
// remaining records keep their offsets. A segment is rewritten when half of its records are finished, or when any has
// been finished for `segmentMs`.
//
// A finished record stays finished, so the log is valid after each swap, and replicas need not agree on their progress.
// What is known about a segment is not stored. After a restart, each is assumed to have a record at every offset.

import type { RecordPredicate } from './compaction.ts'
import type { LogContext } from '../log-context.ts'
import type { SealedSegment } from '../segment-set.ts'
import type { Segment } from '../segment.ts'
import { CleanerCheckpoint, NO_DELETE_HORIZON } from './cleaner-checkpoint.ts'
import type { CompactableLog, CompactionOptions, Compactor } from './compactor.ts'
import { DiskError } from '../../../foundation/ports/index.ts'
import { limits } from '../../../foundation/base/index.ts'

/** The records in a range of offsets that a reader still needs. */
export interface UnfinishedRecords {
  /** Number of records that are known by their offset. */
  readonly offsetCount: number
  /** Whether further records are known only by their key or their tags. */
  readonly hasUncounted: boolean
  readonly has: RecordPredicate
}

export interface CleaningOptions extends CompactionOptions {
  /** Segments that end at or below this offset are left alone, because they are about to be deleted. */
  readonly from: number
  /** The segment that contains `upTo` is cleaned too, if it ends by this offset. Its records from `upTo` on stay. */
  readonly partialUpTo: number
  /** Whether retention still deletes unfinished records, so that a merge must not make them look younger. */
  readonly expiresByAge: boolean
  /** Resolves to null if the answer is unavailable, which ends the pass. */
  readonly findUnfinished: (from: number, until: number) => Promise<UnfinishedRecords | null>
}

type CleaningRange = Pick<CleaningOptions, 'from' | 'upTo' | 'partialUpTo'>

/** The counts of a segment when it was last cleaned. */
interface SegmentNotes {
  readonly offsetCount: number
  readonly recordCount: number
  readonly isCleaned: boolean
  /** The monotonic time at which the segment is cleaned, however little that removes. */
  dueAtMs: number
}

/** A segment that is larger than this joins a merge only if that doubles it, which bounds how often a record is copied. */
const SMALL_SEGMENT_BYTES = 1024 * 1024

export class SparseCleaner {
  readonly #log: CompactableLog
  readonly #compactor: Compactor
  readonly #context: LogContext
  readonly #checkpoint: CleanerCheckpoint
  readonly #notes = new WeakMap<Segment, SegmentNotes>()
  #nextPassAtMs = 0

  constructor(log: CompactableLog, compactor: Compactor, context: LogContext) {
    this.#log = log
    this.#compactor = compactor
    this.#context = context
    this.#checkpoint = new CleanerCheckpoint(context, log.folder, 'cleaned')
  }

  /** Offsets below this one may lack their record. 0 if the log has no such offsets. */
  get gapsEnd(): number {
    const { end } = this.#checkpoint.fields
    return end > this.#log.startOffset ? Math.min(end, this.#log.endOffset) : 0
  }

  /** Below this offset, no record is aborted or depends on a transaction marker. */
  get settledEnd(): number {
    const { segments, endOffset } = this.#log
    return (
      segments.list.find((segment) => this.#notes.get(segment)?.isCleaned !== true)?.base ??
      Math.min(endOffset, this.gapsEnd)
    )
  }

  isDue(range: CleaningRange): boolean {
    const isTime = this.#context.clock.monotonic() >= this.#nextPassAtMs
    return this.#compactor.isReady && this.#candidates(range).some(({ segment }) => isTime || !this.#notes.has(segment))
  }

  async run(options: CleaningOptions): Promise<void> {
    try {
      for (const sealed of this.#candidates(options)) if (!(await this.#clean([sealed], options))) return
      for (const group of await this.#compactor.groupForMerge(
        this.#candidates({ ...options, partialUpTo: 0 }),
        options.expiresByAge,
      )) {
        while (group.length > 1 && outweighsRest(group)) group.shift()
        if (group.length > 1 && !(await this.#clean(group, options))) return
      }
    } catch (error) {
      // The log was trimmed or closed while the age of a segment was being read.
      if (!(error instanceof DiskError)) throw error
    } finally {
      this.#nextPassAtMs = this.#context.clock.monotonic() + limits.CLEANING_INTERVAL_MS
    }
  }

  #candidates({ from, upTo, partialUpTo }: CleaningRange): SealedSegment[] {
    return this.#compactor
      .sealedBelow(Math.max(upTo, partialUpTo))
      .filter(({ segment, end }) => end > from && segment.base < upTo)
  }

  /** Cleans one segment if it is due, or merges several. Resolves to false if the pass must end. */
  async #clean(group: readonly SealedSegment[], options: CleaningOptions): Promise<boolean> {
    const { base } = group[0].segment
    const { end } = group.at(-1)!
    const { upTo } = options
    const found = await options.findUnfinished(base, Math.min(end, upTo))
    if (found === null || !this.#compactor.isReady) return false
    const unfinished = end > upTo ? withTail(found, upTo, end) : found
    if (group.length === 1 && !this.#isWorthCleaning(group[0], unfinished, end > upTo)) return true
    if (end > this.#checkpoint.fields.end) this.#checkpoint.write({ end, nextHorizon: NO_DELETE_HORIZON })
    // The records of a marker's transaction may be in any earlier segment.
    const markersEnd = this.settledEnd >= base ? (options.markersEnd ?? Infinity) : 0
    const outcome = await this.#compactor.run({ ...options, upTo: end, markersEnd }, async (compaction) => {
      const { segment, recordCount, hasResidue } = await compaction.clean(group, unfinished.has)
      const waitMs = hasResidue ? Math.max(options.identityMs, this.#log.config.segmentMs) : Infinity
      const dueAtMs = this.#context.clock.monotonic() + waitMs
      this.#notes.set(segment, { recordCount, offsetCount: unfinished.offsetCount, isCleaned: true, dueAtMs })
    })
    return outcome === 'done'
  }

  #isWorthCleaning(
    { segment, end }: SealedSegment,
    { offsetCount, hasUncounted }: UnfinishedRecords,
    isPartial: boolean,
  ): boolean {
    const nowMs = this.#context.clock.monotonic()
    const dueAtMs = nowMs + this.#log.config.segmentMs
    const span = end - segment.base
    const notes = this.#notes.getOrInsert(segment, { recordCount: span, offsetCount: span, isCleaned: false, dueAtMs })
    const finishedCount = (hasUncounted || isPartial ? notes.offsetCount : notes.recordCount) - offsetCount
    if (finishedCount > 0 || hasUncounted) notes.dueAtMs = Math.min(notes.dueAtMs, dueAtMs)
    // Readers that are making progress soon leave the segment, so only erasure justifies a rewrite.
    if (isPartial) return nowMs >= notes.dueAtMs && (finishedCount > 0 || hasUncounted)
    return nowMs >= notes.dueAtMs || (finishedCount > 0 && 2 * finishedCount >= notes.recordCount)
  }
}

function withTail({ offsetCount, hasUncounted, has }: UnfinishedRecords, from: number, end: number): UnfinishedRecords {
  return {
    offsetCount: offsetCount + end - from,
    hasUncounted,
    has: (record, bytes, at, ordinal) => record.offset >= from || has(record, bytes, at, ordinal),
  }
}

function outweighsRest([first, ...rest]: readonly SealedSegment[]): boolean {
  const restBytes = rest.reduce((sum, { segment }) => sum + segment.bytes, 0)
  return first.segment.bytes > Math.max(SMALL_SEGMENT_BYTES, restBytes)
}
