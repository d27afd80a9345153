// Decides when to compact a log and which segments to include: sealed segments that the recovery checkpoint does not
// point into. One compaction runs per log at a time, concurrently with appends, reads, trimming and retention. It locks
// the log only to swap segments.
//
// Compaction is due when the dirty segments are at least as large as the clean ones, or when tombstones can be removed.
// A low `dirtyRatioMin` and an accumulation of small segments add early compactions, at a limited rate. A failed
// compaction is retried with exponential backoff.

import { assert, Backoff, limits } from '../../../foundation/base/index.ts'
import type { LogCorruption } from '../corruption.ts'
import type { LogConfig } from '../log-config.ts'
import type { LogContext } from '../log-context.ts'
import type { LogReader } from '../read/log-reader.ts'
import type { SealedSegment, SegmentSet } from '../segment-set.ts'
import type { Segment } from '../segment.ts'
import { type CleanerCheckpointFields, CleanerCheckpoint, NO_DELETE_HORIZON } from './cleaner-checkpoint.ts'
import {
  type CompactionTarget,
  Compaction,
  type CompactionOutcome,
  type CompactionPlan,
  isDeleteHorizonTooFarInFuture,
} from './compaction.ts'

const RETRY_MS_MIN = 60_000
const RETRY_MS_MAX = 60 * 60_000
/** The pause before an early compaction. Each one reads the whole log, and makes the next backup copy it again. */
const EARLY_PAUSE_MS_PER_MIB = 10_000
/** A trickle of writes closes a small segment each `segmentMs`, and could take years to outweigh the clean ones. */
const SMALL_DIRTY_SEGMENTS_MAX = 30
const SMALL_SEGMENT_SHARE = 1 / 16

export interface CompactableLog {
  readonly folder: string
  readonly config: LogConfig
  readonly segments: SegmentSet
  readonly startOffset: number
  readonly endOffset: number
  readonly appendedAtMax: number
  readonly damage: LogCorruption | null
  /** Segments that end at or below this offset may be swapped, because no recovery checkpoint points into them. */
  readonly swappableEnd: number
  /** Replaces `group` with `fresh`. Returns false if the segments no longer belong to the log. */
  swap(group: readonly Segment[], end: number, fresh: Segment): Promise<boolean>
}

export interface CompactionOptions extends Pick<CompactionPlan, 'isUnfinished' | 'expiredEnd'> {
  /** All records below this offset are committed and will not be truncated. */
  readonly upTo: number
  /** Every replica has synced all records below this offset. Omit it if there are no other replicas. */
  readonly stableEnd?: number
  /**
   * Transaction markers at or above this offset are retained, because a producer state snapshot may still list their
   * transactions as open. Omit this field if there is no snapshot.
   */
  readonly markersEnd?: number
  /** How long producer ids and idempotency keys are retained. */
  readonly identityMs: number
  /** Returns true if a batch below `upTo` belongs to an aborted transaction. Omit it if the log has none. */
  readonly isAborted?: (bytes: Uint8Array, at: number) => boolean
  /** Limits the number of slots in the offset map. For tests. */
  readonly slotsMax?: number
}

export class Compactor implements CompactionTarget {
  readonly #log: CompactableLog
  readonly #context: LogContext
  readonly #reader: LogReader
  readonly #checkpoint: CleanerCheckpoint
  #running: { compaction: Compaction; end: Promise<CompactionOutcome> } | null = null
  #isStopped = false
  #begunEnd = 0
  readonly #backoff = new Backoff(RETRY_MS_MIN, RETRY_MS_MAX)
  #notBeforeMs = Number.NEGATIVE_INFINITY
  /** When the last run ended, or the log was opened. */
  #idleSinceMs: number

  constructor(log: CompactableLog, context: LogContext, reader: LogReader) {
    this.#log = log
    this.#context = context
    this.#reader = reader
    this.#idleSinceMs = context.clock.monotonic()
    this.#checkpoint = new CleanerCheckpoint(context, log.folder)
  }

  get startOffset(): number {
    return this.#log.startOffset
  }

  get folder(): string {
    return this.#log.folder
  }

  /** Below this offset, keys are unique, apart from spared jobs, and no batch is transactional. */
  get cleanEnd(): number {
    return this.#checkpoint.fields.end
  }

  /** Like `cleanEnd`, but includes what a compaction has begun to remove. */
  get touchedEnd(): number {
    return Math.max(this.cleanEnd, this.#begunEnd)
  }

  /** Whether a run may start. */
  get isReady(): boolean {
    if (this.#log.damage !== null || this.#running !== null || this.#isStopped) return false
    return this.#context.clock.monotonic() >= this.#notBeforeMs
  }

  /**
   * Returns true if enough dirty data has accumulated below the committed offset `upTo`, if any of it is below
   * `overdueEnd`, or if fully replicated tombstones can be removed.
   */
  isDue(upTo: number, stableEnd = Number.POSITIVE_INFINITY, overdueEnd = 0): boolean {
    if (this.#log.config.cleanup === 'delete' || !this.isReady) return false
    const { end, nextHorizon, isFinalTombstone } = this.#checkpoint.fields
    let clean = 0
    let dirty = 0
    let smallCount = 0
    for (const { segment, end: segmentEnd } of this.sealedBelow(upTo)) {
      if (segmentEnd <= end) clean += segment.bytes
      else dirty += segment.bytes
      if (segmentEnd > end && segment.bytes < this.#log.config.segmentBytes * SMALL_SEGMENT_SHARE) smallCount++
    }
    if (dirty > 0 && (dirty >= clean || end < overdueEnd || this.#isDueEarly(dirty, clean + dirty, smallCount)))
      return true
    if (dirty > 0 && this.#log.config.defersTombstones === true) return false
    if (dirty === 0 && isFinalTombstone && this.#log.config.keepsFinalTombstone === true) return false
    return clean > 0 && end <= stableEnd && this.#isReached(nextHorizon)
  }

  #isDueEarly(dirtyBytes: number, totalBytes: number, smallCount: number): boolean {
    const { dirtyRatioMin = 1 } = this.#log.config
    const pauseMs = (totalBytes / 2 ** 20) * EARLY_PAUSE_MS_PER_MIB
    const isWorthwhile = dirtyBytes > dirtyRatioMin * totalBytes || smallCount >= SMALL_DIRTY_SEGMENTS_MAX
    return isWorthwhile && this.#context.clock.monotonic() >= this.#idleSinceMs + pauseMs
  }

  /**
   * Compacts the log, retaining the latest record of each key at its original offset. Returns null if no segment is
   * eligible, the log is corrupt or the compactor is stopped. `cleanSparsely` replaces the compaction by key.
   */
  async run(
    {
      upTo,
      identityMs,
      isAborted = () => false,
      slotsMax,
      isUnfinished,
      expiredEnd,
      stableEnd = Number.POSITIVE_INFINITY,
      markersEnd = Number.POSITIVE_INFINITY,
    }: CompactionOptions,
    cleanSparsely?: (compaction: Compaction) => Promise<void>,
  ): Promise<CompactionOutcome | null> {
    assert(this.#running === null, 'one compaction of a log at a time')
    const end = this.sealedBelow(upTo).at(-1)?.end
    if (this.#isStopped || end === undefined || this.#log.damage !== null) return null
    const { clock, events } = this.#context
    const startedMs = clock.monotonic()
    const before = this.#log.segments
    const { end: cleanEnd, sparedFrom } = this.#checkpoint.fields
    const compaction = new Compaction(this, this.#context, {
      from: cleanSparsely ? end : Math.min(Math.max(sparedFrom ?? cleanEnd, this.#log.startOffset), end),
      ...(sparedFrom !== undefined && { cleanEnd }),
      isUnfinished,
      expiredEnd,
      keepsOnlyValues: this.#log.config.keepsOnlyValues === true,
      segmentMs: this.#log.config.segmentMs,
      upTo: end,
      stableEnd,
      nowMs: clock.now(),
      deleteRetentionMs: this.#log.config.deleteRetentionMs,
      keepsFinalTombstone: this.#log.config.keepsFinalTombstone === true,
      identityFromMs: this.#log.appendedAtMax - identityMs,
      markersEnd,
      markersFromMs: this.#log.appendedAtMax - Math.max(identityMs, limits.TRANSACTION_MS_MAX),
      isAborted,
      ...(slotsMax === undefined ? null : { slotsMax }),
    })
    if (cleanSparsely === undefined) this.#begunEnd = end
    const running = { compaction, end: compaction.run(cleanSparsely && (() => cleanSparsely(compaction))) }
    this.#running = running
    try {
      const outcome = await running.end
      this.#updateBackoff(outcome)
      const fields = {
        folder: this.folder,
        end: outcome,
        upTo: end,
        bytesBefore: before.bytes,
        bytesAfter: this.#log.segments.bytes,
        ms: Math.round(clock.monotonic() - startedMs),
      }
      if (outcome === 'done' || outcome === 'stopped') events.info('log-compacted', fields)
      else events.warn('log-not-compacted', fields)
      return outcome
    } finally {
      this.#running = null
      this.#idleSinceMs = clock.monotonic()
    }
  }

  #updateBackoff(outcome: CompactionOutcome): void {
    if (outcome === 'done') this.#backoff.reset()
    if (outcome === 'done' || outcome === 'stopped') return
    this.#notBeforeMs = this.#context.clock.monotonic() + this.#backoff.nextDelayMs()
  }

  /** Stops the running compaction, if any, at its next step. */
  interrupt(): void {
    this.#running?.compaction.stop()
  }

  /** Prevents further compactions and resolves when the running one has stopped. */
  async stop(): Promise<void> {
    this.#isStopped = true
    this.#running?.compaction.stop()
    await this.#running?.end.catch(() => {})
  }

  /** Stops any running compaction and durably deletes the cleaner checkpoint. Call this before truncating the log. */
  async clearCheckpoint(): Promise<void> {
    this.#running?.compaction.stop()
    this.#begunEnd = 0
    await this.#checkpoint.forget(this.#context.commits)
  }

  // --- Operations used by a compaction run ---

  sealedBelow(upTo: number): SealedSegment[] {
    const limit = Math.min(upTo, this.#log.swappableEnd)
    return this.#log.segments.sealed(null, this.#log.endOffset).filter(({ end }) => end <= limit)
  }

  /**
   * Groups adjacent segments whose combined size fits `segmentBytes`. If time-based retention also applies, a group
   * spans at most `segmentMs`.
   */
  async groupForMerge(
    sealed: readonly SealedSegment[],
    expiresByAge = this.#log.config.cleanup === 'both',
  ): Promise<SealedSegment[][]> {
    const { config } = this.#log
    const isByAge = expiresByAge && config.retentionMs >= 0 && config.segmentMs >= 0
    const groups: SealedSegment[][] = []
    let bytes = 0
    let firstAppendedAt = 0
    for (const one of sealed) {
      bytes += one.segment.bytes
      const isYoung = !isByAge || (await this.#reader.lastAppendedAt(one.segment)) - firstAppendedAt <= config.segmentMs
      if (groups.length > 0 && bytes <= config.segmentBytes && isYoung) {
        groups.at(-1)!.push(one)
        continue
      }
      groups.push([one])
      bytes = one.segment.bytes
      if (isByAge) firstAppendedAt = this.#reader.firstAppendedAt(one.segment)
    }
    return groups
  }

  replace(group: readonly SealedSegment[], fresh: Segment): Promise<boolean> {
    const segments = group.map(({ segment }) => segment)
    return this.#log.swap(segments, group.at(-1)!.end, fresh)
  }

  compacted(fields: CleanerCheckpointFields): void {
    this.#checkpoint.write(fields)
  }

  /**
   * Reports that the batch at `offset` is unreadable. It does so by reading the batch through the log reader, which
   * detects and records the corruption.
   */
  async noteUnreadable(offset: number): Promise<void> {
    await this.#reader.read(offset, offset + 1, 1)
  }

  /**
   * Returns true if the tombstone delete horizon has passed. Also returns true if it is too far in the future, for
   * example because the clock was ahead, so that a compaction runs and corrects it.
   */
  #isReached(horizon: number): boolean {
    const nowMs = this.#context.clock.now()
    return (
      horizon <= nowMs ||
      (horizon < NO_DELETE_HORIZON && isDeleteHorizonTooFarInFuture(horizon, nowMs, this.#log.config.deleteRetentionMs))
    )
  }
}
