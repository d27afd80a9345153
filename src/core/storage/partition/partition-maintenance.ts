// Runs the maintenance tasks of a partition sequentially: segment rolling by age, retention, trimming and closing.
// Producer state must remain after its source records are deleted, so a snapshot is synced before any deletion. Only
// `Partition` uses this class.

import type { CleanupConfig } from './cleanup-holds.ts'
import { isBugInjected, limits, SerialExecutor, ageLimitMs } from '../../foundation/base/index.ts'
import type { Log, LogContext, LogMaintenanceOptions } from '../log/index.ts'
import type { CommitOutcome } from './high-watermark.ts'
import type { ProducerStateManager } from './producer-state-manager.ts'

export interface PartitionConfig extends CleanupConfig {
  idempotencyMs: number
  /** The age below which compaction keeps every record. */
  compactionLagMs?: number
  /** The age at which an uncompacted record in a closed segment starts a compaction, or -1. */
  compactionLagMsMax?: number
  overdueBytesMax?: number
}

export type TrimOutcome = 'trimmed' | 'closed' | 'uncommitted'

type WhenCommitted = (lastOffset: number) => 'committed' | Promise<CommitOutcome>

/** Safety margin for predicting retention, because the log reads the clock slightly later than the partition does. */
const RETENTION_MARGIN_MS = 60_000
/**
 * Maximum time that maintenance waits for a commit. The wait is limited because it blocks the maintenance of other
 * partitions, and a follower may be disconnected from its leader for hours.
 */
const COMMIT_TIMEOUT_MS = 10_000

export class PartitionMaintenance {
  /** The records below this offset were overdue for compaction at the last maintenance. */
  compactionOverdueEnd = 0
  readonly #log: Log
  readonly #keeper: ProducerStateManager
  readonly #context: LogContext
  readonly #whenCommitted: WhenCommitted
  readonly #exclusive = new SerialExecutor()
  /** All aborted records below this offset had already been deleted at the previous maintenance run. */
  #settledEnd = 0
  #isClosed = false
  /** The records below `endOffset` were older than `lagMs` at the last maintenance. */
  #aged = { lagMs: 0, endOffset: 0 }

  constructor(log: Log, keeper: ProducerStateManager, context: LogContext, whenCommitted: WhenCommitted) {
    this.#log = log
    this.#keeper = keeper
    this.#context = context
    this.#whenCommitted = whenCommitted
  }

  /**
   * Runs retention and expires old producer state. Only offsets below `deletableBelow` may be deleted. Followers pass
   * `appliesRetention: false`, because they delete only up to the leader's log start offset.
   */
  async maintain(
    config: PartitionConfig,
    deletableBelow: number,
    appliesRetention: boolean,
    { overdueAgeMs = null, ...options }: LogMaintenanceOptions & { readonly overdueAgeMs?: number | null },
  ): Promise<void> {
    await this.#runExclusive(async () => {
      const { clock, appendedAtMax } = this.#log
      if (this.#keeper.state === null) await this.#keeper.reload()
      const allowedEnd = appliesRetention ? deletableBelow : 0
      // Retention may delete records only after the producer state derived from them has been saved in a snapshot. If
      // the log seals a further segment during this run, that segment waits for the snapshot of the next run.
      let savedEnd = this.#keeper.state?.isEmpty === true ? Infinity : this.#keeper.savedEnd
      if (savedEnd < this.#retentionLimit(config, allowedEnd)) {
        const end = Math.min(
          allowedEnd,
          this.#keeper.mayHaveGaps ? await this.#log.predictRetention(options) : Infinity,
        )
        savedEnd = (await this.#save(end)) ? end : this.#keeper.savedEnd
      }
      const overdueEnd =
        overdueAgeMs === null || config.cleanup === 'delete'
          ? 0
          : await this.#log.offsetAtTime(clock.stampMs(appendedAtMax) - overdueAgeMs)
      const rewrite = overdueEnd > (options.erasureEnd ?? 0) && { erasureEnd: overdueEnd }
      await this.#log.maintain(Math.min(allowedEnd, savedEnd), { ...options, ...rewrite })
      this.#keeper.expire(clock.stampMs(appendedAtMax) - config.idempotencyMs)
      await this.#saveAfterDeletion()
      if (this.#keeper.transactions.abortedCount > 0) this.#forgetAborted()
      const { cleanup, compactionLagMs: lagMs = 0, compactionLagMsMax: lagMsMax = -1 } = config
      if (cleanup === 'delete') return
      const nowMs = clock.stampMs(appendedAtMax)
      if (lagMs > 0)
        this.#aged = {
          lagMs,
          endOffset: await this.#log.offsetAtTime(nowMs - ageLimitMs(lagMs, nowMs, config.agePause)),
        }
      const laggingEnd = lagMsMax < 0 ? 0 : await this.#log.offsetAtTime(nowMs - lagMsMax)
      this.compactionOverdueEnd = Math.max(laggingEnd, overdueEnd)
    })
  }

  /** Returns the offset below which records are old enough to be compacted. */
  agedEnd({ compactionLagMs = 0 }: PartitionConfig): number {
    if (compactionLagMs === 0) return Infinity
    return this.#aged.lagMs === compactionLagMs ? this.#aged.endOffset : 0
  }

  /**
   * Durably deletes the records below `beforeOffset`. If necessary, it first saves a snapshot of the producer state,
   * which requires all appended batches to be committed. If they do not commit in time, or if the log is offline, it
   * deletes nothing and resolves to `uncommitted`. So it does if a hold has lowered `deletableEnd` during the wait.
   *
   * If the disk is too full for the snapshot, the records are the only source of their idempotency keys. They then
   * stay, with the same result, unless their removal makes room for the snapshot or a user has asked for it.
   */
  async trim(beforeOffset: number, deletableEnd: () => number, isRequested = false): Promise<TrimOutcome> {
    let outcome: TrimOutcome = 'trimmed'
    const wasOpen = await this.#runExclusive(async () => {
      if (beforeOffset <= this.#log.startOffset) return
      const freedBytes = isRequested ? Infinity : this.#bytesFreedBy(beforeOffset)
      const isSaved =
        !this.#log.isClosed && (beforeOffset <= this.#keeper.savedEnd || (await this.#save(beforeOffset, freedBytes)))
      if (!isSaved || beforeOffset > deletableEnd()) {
        outcome = 'uncommitted'
        return
      }
      await this.#log.trim(beforeOffset)
      await this.#saveAfterDeletion()
    })
    return wasOpen ? outcome : 'closed'
  }

  get hasManyKeys(): boolean {
    return (this.#keeper.state?.entryCount ?? Infinity) > limits.DEFERRED_CLEANUP_KEYS
  }

  /**
   * Returns how far a frequent deletion should go towards `end`. Passing the last snapshot rewrites the whole producer
   * state, so a large state is saved only once per closed segment, as it is for retention, or if the disk is low.
   */
  affordableEnd(end: number): number {
    const { savedEnd } = this.#keeper
    if (NARU_INJECT_BUGS && isBugInjected('snapshot-each-cleanup')) return end
    const savedFrom = Math.max(savedEnd, this.#log.startOffset)
    const hasClosedSegment = this.#log.sealedEndBelow(Infinity) > savedFrom
    return !this.hasManyKeys || hasClosedSegment || this.#context.space?.isSoftLow === true
      ? end
      : Math.min(end, savedEnd)
  }

  /** Runs `close` after the current job has finished, and prevents new jobs from starting. */
  async close(close: () => Promise<void>): Promise<void> {
    const closed = this.#exclusive.run(close)
    this.#isClosed = true
    await closed
  }

  idle(): Promise<void> {
    return this.#exclusive.idle()
  }

  /**
   * Removes the state of aborted transactions whose records had already been deleted at the previous maintenance run.
   * The delay lets reads in progress finish.
   */
  #forgetAborted(): void {
    this.#keeper.transactions.forgetAborted(this.#settledEnd)
    this.#settledEnd = Math.max(this.#log.startOffset, this.#log.compactor.cleanEnd, this.#log.cleaner.settledEnd)
  }

  /**
   * Saves a producer snapshot after records were deleted, because the disk may have been too full for a snapshot
   * before.
   */
  async #saveAfterDeletion(): Promise<void> {
    this.#keeper.forgetDeletedGaps()
    if (this.#log.startOffset > this.#keeper.savedEnd) await this.#save(this.#log.startOffset)
  }

  #save(deletionEnd: number, freedBytes = Infinity): Promise<boolean> {
    return this.#keeper.saveNow(deletionEnd, (lastOffset) => this.#waitForCommit(lastOffset), freedBytes)
  }

  /** Only whole segments free space. */
  #bytesFreedBy(beforeOffset: number): number {
    const { segments, endOffset } = this.#log
    return segments.below(beforeOffset, endOffset).reduce((sum, { bytes }) => sum + bytes, 0)
  }

  async #waitForCommit(lastOffset: number): Promise<boolean> {
    const { clock } = this.#context
    let cancel!: () => void
    const late = new Promise<null>((resolve) => {
      cancel = clock.wakeAt(clock.monotonic() + COMMIT_TIMEOUT_MS, () => resolve(null))
    })
    const outcome = await Promise.race([this.#whenCommitted(lastOffset), late])
    cancel()
    return outcome === 'committed'
  }

  /**
   * Predicts the offset below which retention may delete records. This is normally the end of the sealed segments. It
   * is `deletableBelow` if even the last record is about to expire.
   */
  #retentionLimit({ cleanup, retentionMs, retentionBytes }: PartitionConfig, deletableBelow: number): number {
    if (cleanup === 'compact') return 0
    const { clock, appendedAtMax } = this.#log
    const ageMs = this.#context.clock.now() - clock.wallMsOf(appendedAtMax)
    if (retentionMs >= 0 && ageMs >= retentionMs - RETENTION_MARGIN_MS) return deletableBelow
    if (retentionMs < 0 && retentionBytes < 0) return 0
    return Math.min(this.#log.sealedEndBelow(Infinity), deletableBelow)
  }

  /** Runs `job` exclusively. Resolves to false if the partition was closed before the job could start. */
  #runExclusive(job: () => Promise<void>): Promise<boolean> {
    return this.#exclusive.run(async () => {
      if (this.#isClosed) return false
      await job()
      return true
    })
  }
}
