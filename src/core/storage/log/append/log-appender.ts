// The tail of a log: batches that are appended but not yet durable. It moves them through the rounds of the group
// commit.
//
//   append → pending (memory) → write, once per tick → page cache → sync, in a round with other logs → acknowledged
//              endOffset                              writtenEnd                                       durableEnd
//
// A batch is acknowledged (`onDurable`) when its data and the directory entries on its path are synced, or when it is
// written if `flush` is `os`. If the disk is full, the file is truncated to its last complete batch. Once the
// truncation is durable, all unwritten batches are rejected (`onRefused`), so a rejected batch cannot reappear after a
// crash.

import { limits, totalByteLength } from '../../../foundation/base/index.ts'
import { DiskError, type DiskFile } from '../../../foundation/ports/index.ts'
import { appendedAtOf, lastOffsetOf, leaderEpochOf } from '../../record/index.ts'
import type { GroupCommitMember, GroupCommitRound } from '../../volume/index.ts'
import type { LeaderEpochCache } from '../epochs.ts'
import type { LogConfig } from '../log-config.ts'
import type { LogContext, LogListener } from '../log-context.ts'
import { moveLogEndToNewSegment, copyLogEndPosition, type LogEndPosition } from '../log-point.ts'
import type { LogReader } from '../read/log-reader.ts'
import type { RecoveredLogState } from '../recover/recovery.ts'
import type { SegmentSet } from '../segment-set.ts'
import { SegmentWriter } from './segment-writer.ts'
import { SyncWaiters } from './sync-waiters.ts'

/** Writing this much to the page cache holds the event loop for a few milliseconds. */
const TICK_BYTES = limits.BATCH_BYTES_MAX
/** A tick leaves at most this much unwritten, so that appends cannot outrun the writes. */
const DEFERRED_BYTES_MAX = limits.KAFKA_BATCH_BYTES_MAX

/** The log that owns this tail. */
interface TailOwner {
  readonly config: LogConfig
  /**
   * Writes the recovery checkpoint without syncing it. A stale checkpoint only makes the next recovery verify more
   * data.
   */
  writeCheckpoint(): void
  checkpointFile(): DiskFile
}

export class LogAppender implements GroupCommitMember {
  readonly writer: SegmentWriter
  readonly folder: string
  readonly #owner: TailOwner
  readonly #context: LogContext
  readonly #listener: LogListener
  readonly #epochs: LeaderEpochCache
  #pending: Uint8Array[] = []
  #endOffset: number
  #appendedAtMax: number
  readonly #syncing: LogEndPosition
  readonly #synced: LogEndPosition
  #durableEnd: number
  /**
   * After the disk fills up, the unwritten batches may be rejected only once the truncated segment file is synced. This
   * field tracks that sync: `due` means that it has not started, and `syncing` means that it is running.
   */
  #refusal: 'none' | 'due' | 'syncing' = 'none'
  #isCheckpointDue = false
  readonly #waiters = new SyncWaiters()

  constructor(
    owner: TailOwner,
    context: LogContext,
    listener: LogListener,
    recovered: RecoveredLogState,
    reader: LogReader,
  ) {
    const { folder, end } = recovered
    this.#owner = owner
    this.folder = folder
    this.#context = context
    this.#listener = listener
    this.#epochs = recovered.epochs
    this.#syncing = { ...end }
    this.#synced = { ...end }
    this.#endOffset = end.end
    this.#durableEnd = end.end
    this.#appendedAtMax = end.appendedAtMax
    this.writer = new SegmentWriter(folder, context, recovered, reader, () => listener.onRoll?.())
  }

  get endOffset(): number {
    return this.#endOffset
  }

  get durableEnd(): number {
    return this.#durableEnd
  }

  get appendedAtMax(): number {
    return this.#appendedAtMax
  }

  /** The log position that the last sync covered. */
  get synced(): Readonly<LogEndPosition> {
    return this.#synced
  }

  get isBusy(): boolean {
    return this.#pending.length > 0 || this.#syncing.end !== this.#synced.end
  }

  get isSettled(): boolean {
    if (this.#pending.length > 0 || this.#refusal !== 'none' || !this.writer.isClean) return false
    return this.#synced.end === this.writer.written.end
  }

  /** Appends `batch`, which must start at `endOffset`. The log owns the buffer until it is written. */
  append(batch: Uint8Array): void {
    this.#context.commits.buffers.retain(batch)
    const epoch = leaderEpochOf(batch, 0)
    if (epoch !== this.#epochs.latest) this.#epochs.note(epoch, this.#endOffset)
    this.#endOffset = lastOffsetOf(batch, 0) + 1
    this.#appendedAtMax = Math.max(this.#appendedAtMax, appendedAtOf(batch, 0))
    if (this.#pending.push(batch) === 1) this.#context.commits.add(this)
  }

  /** Must be called before every read. Writes pending batches if the read needs offsets that are not in a file yet. */
  beforeRead(upTo: number): void {
    this.writer.noteRead()
    if (upTo > this.writer.written.end && this.#pending.length > 0) this.#context.commits.writeNow(this)
  }

  /**
   * Writes all pending batches. Returns false if the disk is full; the unwritten batches are then rejected before
   * `settled` resolves.
   */
  writeAll(): boolean {
    if (this.#pending.length > 0) this.#context.commits.writeNow(this)
    return this.#refusal === 'none'
  }

  /**
   * Resolves when all appended batches are synced. If `end` is given, resolves as soon as all offsets below it are
   * synced.
   */
  async settled(end = Number.POSITIVE_INFINITY): Promise<void> {
    const { commits } = this.#context
    if (commits.failure !== null) throw commits.failure.error
    if (this.isSettled || this.#synced.end >= end) return
    const settled = this.#waiters.wait(end)
    commits.add(this)
    await settled
  }

  /** Makes the next batch start a new segment. All existing segments must be synced and sealed. */
  startNewSegment(): void {
    for (const point of [this.writer.written, this.#syncing, this.#synced])
      moveLogEndToNewSegment(point, this.#endOffset)
  }

  /**
   * Resets the tail after a truncation, so that the log consists of `segments` and ends at `point`. No batch may be
   * pending.
   */
  restart(segments: SegmentSet, point: LogEndPosition): void {
    this.writer.restart(segments, point)
    copyLogEndPosition(this.#syncing, point)
    copyLogEndPosition(this.#synced, point)
    this.#endOffset = point.end
    this.#durableEnd = point.end
    this.#appendedAtMax = point.appendedAtMax
  }

  // --- Group commit callbacks ---

  write(gather: Uint8Array, mayDefer: boolean): void {
    if (this.#pending.length === 0 || this.#refusal !== 'none') return
    const batches = this.#pending
    this.#pending = mayDefer ? batches.splice(countForOneTick(batches)) : []
    const { config } = this.#owner
    try {
      this.writer.write(batches, gather, config)
    } catch (error) {
      if (!(error instanceof DiskError && error.code === 'no-space')) throw error
      this.#truncatePartialBatch()
    }
    this.#release(batches)
    if (this.#pending.length > 0) this.#context.commits.add(this)
    if (config.flush === 'os') this.#acknowledge(this.writer.written.end)
  }

  get opensFiles(): boolean {
    return this.#pending.length > 0 && this.writer.opensFiles(this.#pending[0], this.#owner.config)
  }

  get needsOwnSync(): boolean {
    return !this.#skipsSync && this.writer.needsOwnSync
  }

  get #skipsSync(): boolean {
    const isLazy = this.#owner.config.flush === 'os' && this.#refusal !== 'due' && this.#waiters.isEmpty
    return isLazy && !this.writer.hasUnsyncedSealed
  }

  beginSync(round: GroupCommitRound): boolean {
    const isTruncated = this.#refusal === 'due'
    if (this.#skipsSync) return false
    if (this.writer.isClean && !isTruncated) return false
    this.writer.addUnsynced(round)
    if (this.#owner.config.syncsCheckpoint === true) round.files.push(this.#owner.checkpointFile())
    if (isTruncated) this.#refusal = 'syncing'
    copyLogEndPosition(this.#syncing, this.writer.written)
    return true
  }

  onSynced(): void {
    copyLogEndPosition(this.#synced, this.#syncing)
    this.#isCheckpointDue = true
    this.#acknowledge(this.#synced.end)
    if (this.#refusal === 'syncing') this.#refuse()
  }

  settle(): void {
    if (this.#isCheckpointDue) this.#writeCheckpoint()
    if (this.#waiters.isEmpty) return
    this.#waiters.settle(this.isSettled ? Number.POSITIVE_INFINITY : this.#synced.end)
    if (!this.#waiters.isEmpty) this.#context.commits.add(this)
  }

  abandon(error: unknown): void {
    this.#waiters.abandon(error)
  }

  // --- Full disk handling ---

  /** Truncates the active segment to its last complete batch and suspends writes until the truncation is durable. */
  #truncatePartialBatch(): void {
    this.#context.events.warn('log-no-space', { folder: this.folder, endOffset: this.writer.written.end })
    this.#context.space?.noteNoSpace()
    this.#refusal = 'due'
    // Rewrite the recovery checkpoint before truncating. If it still had the state `closed` (clean shutdown), recovery
    // would not verify the modified file.
    this.#writeCheckpoint()
    this.writer.truncatePartialBatch()
  }

  #refuse(): void {
    const from = this.writer.written.end
    this.#refusal = 'none'
    this.#release(this.#pending)
    this.#pending = []
    this.#endOffset = from
    this.#appendedAtMax = this.writer.written.appendedAtMax
    this.#epochs.truncateFrom(from)
    this.#listener.onRefused(from)
  }

  #release(batches: readonly Uint8Array[]): void {
    for (const batch of batches) this.#context.commits.buffers.release(batch)
  }

  #acknowledge(end: number): void {
    if (end <= this.#durableEnd) return
    this.#durableEnd = end
    this.#listener.onDurable(end)
  }

  #writeCheckpoint(): void {
    this.#isCheckpointDue = false
    this.#owner.writeCheckpoint()
  }
}

/** Returns how many of the batches one tick writes, which is at least one. */
function countForOneTick(batches: readonly Uint8Array[]): number {
  const bytesMin = totalByteLength(batches) - DEFERRED_BYTES_MAX
  let count = 1
  for (let bytes = batches[0].length; count < batches.length; bytes += batches[count++].length)
    if (bytes >= bytesMin && bytes + batches[count].length > TICK_BYTES) break
  return count
}
