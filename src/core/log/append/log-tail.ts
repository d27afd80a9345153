// The end of a log: what was appended and is not durable yet. It carries batches through the rounds of the group commit.
//
//   append → pending (memory) → write, once a turn → page cache → sync, in a round with other logs → acknowledged
//              endOffset                            writtenEnd                                       durableEnd
//
// A batch is acknowledged (`onDurable`) when it and every name on the way to it are synced; with flush `os` when it is written. When
// the disk has no space the file is truncated to its last whole batch, and once that is durable everything that was not written is
// refused (`onRefused`): a refused batch does not come back after a crash.

import { DiskError, type DiskFile } from '../../ports/index.ts'
import { appendedAtOf, lastOffsetOf, leaderEpochOf } from '../../record/index.ts'
import type { CommitMember, SyncRound } from '../../volume/index.ts'
import type { Epochs } from '../epochs.ts'
import type { LogConfig } from '../log-config.ts'
import type { LogContext, LogListener } from '../log-context.ts'
import { beginAnew, copyPoint, type LogPoint } from '../log-point.ts'
import type { LogReader } from '../read/log-reader.ts'
import type { Recovered } from '../recover/recovery.ts'
import type { SegmentSet } from '../segment-set.ts'
import { SegmentWriter } from './segment-writer.ts'
import { SyncWaiters } from './sync-waiters.ts'

/** The log that the tail belongs to. */
interface TailOwner {
  readonly config: LogConfig
  /** Writes the durable mark without a sync. A mark that is too low only makes the next start check more. */
  writeMark(): void
  markFile(): DiskFile
}

export class LogTail implements CommitMember {
  readonly writer: SegmentWriter
  readonly #owner: TailOwner
  readonly #folder: string
  readonly #context: LogContext
  readonly #listener: LogListener
  readonly #epochs: Epochs
  #pending: Uint8Array[] = []
  #endOffset: number
  #appendedAtMax: number
  readonly #syncing: LogPoint
  readonly #synced: LogPoint
  #durableEnd: number
  /** A refusal waits until the truncated file is synced: `due`, then `syncing`. */
  #refusal: 'none' | 'due' | 'syncing' = 'none'
  #isMarkDue = false
  readonly #waiters = new SyncWaiters()

  constructor(owner: TailOwner, context: LogContext, listener: LogListener, recovered: Recovered, reader: LogReader) {
    const { folder, end } = recovered
    this.#owner = owner
    this.#folder = folder
    this.#context = context
    this.#listener = listener
    this.#epochs = recovered.epochs
    this.#syncing = { ...end }
    this.#synced = { ...end }
    this.#endOffset = end.end
    this.#durableEnd = end.end
    this.#appendedAtMax = end.appendedAtMax
    this.writer = new SegmentWriter(folder, context, recovered, reader, (sealedEnd) => listener.onRoll?.(sealedEnd))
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

  /** What the last sync has covered. */
  get synced(): Readonly<LogPoint> {
    return this.#synced
  }

  get isBusy(): boolean {
    return this.#pending.length > 0 || this.#syncing.end !== this.#synced.end
  }

  get isSettled(): boolean {
    if (this.#pending.length > 0 || this.#refusal !== 'none' || !this.writer.isClean) return false
    return this.#synced.end === this.writer.written.end
  }

  /** `batch` begins at `endOffset` and is the log's from here on. */
  append(batch: Uint8Array): void {
    const epoch = leaderEpochOf(batch, 0)
    if (epoch !== this.#epochs.latest) this.#epochs.note(epoch, this.#endOffset)
    this.#endOffset = lastOffsetOf(batch, 0) + 1
    this.#appendedAtMax = Math.max(this.#appendedAtMax, appendedAtOf(batch, 0))
    if (this.#pending.push(batch) === 1) this.#context.commits.add(this)
  }

  /** Called before every read: offsets that are not in a file yet are written first. */
  beforeRead(upTo: number): void {
    this.writer.noteRead()
    if (upTo > this.writer.written.end && this.#pending.length > 0) this.#context.commits.writeNow(this)
  }

  /** Writes what was appended. False: there is no room for some of it, which is refused by the time that `settled` resolves. */
  writeAll(): boolean {
    if (this.#pending.length > 0) this.#context.commits.writeNow(this)
    return this.#refusal === 'none'
  }

  /** Resolves when nothing that was appended waits for its sync, or when all below `end` is synced. */
  async settled(end = Number.POSITIVE_INFINITY): Promise<void> {
    const { commits } = this.#context
    if (commits.failure !== null) throw commits.failure.error
    if (this.isSettled || this.#synced.end >= end) return
    const settled = this.#waiters.wait(end)
    commits.add(this)
    await settled
  }

  /** All is synced and sealed: the next batch goes into a new segment. */
  beginAnew(): void {
    for (const point of [this.writer.written, this.#syncing, this.#synced]) beginAnew(point, this.#endOffset)
  }

  /** After a truncation the log ends at `point`, with `segments`. Nothing is pending. */
  restart(segments: SegmentSet, point: LogPoint): void {
    this.writer.restart(segments, point)
    copyPoint(this.#syncing, point)
    copyPoint(this.#synced, point)
    this.#endOffset = point.end
    this.#durableEnd = point.end
    this.#appendedAtMax = point.appendedAtMax
  }

  // ── called by the group commit ────────────────────────────────────────────────────────────────────────────────────

  write(gather: Uint8Array): void {
    if (this.#pending.length === 0 || this.#refusal !== 'none') return
    const batches = this.#pending
    this.#pending = []
    const { config } = this.#owner
    try {
      this.writer.write(batches, gather, config)
    } catch (error) {
      if (!(error instanceof DiskError && error.code === 'no-space')) throw error
      this.#truncateToWhole()
    }
    if (config.flush === 'os') this.#acknowledge(this.writer.written.end)
  }

  beginSync(round: SyncRound): boolean {
    const isTruncated = this.#refusal === 'due'
    const isLazy = this.#owner.config.flush === 'os' && !isTruncated && this.#waiters.isEmpty
    if (isLazy && !this.writer.hasUnsyncedSealed) return false
    if (this.writer.isClean && !isTruncated) return false
    this.writer.addUnsynced(round)
    if (this.#owner.config.syncsMark === true) round.files.push(this.#owner.markFile())
    if (isTruncated) this.#refusal = 'syncing'
    copyPoint(this.#syncing, this.writer.written)
    return true
  }

  onSynced(): void {
    copyPoint(this.#synced, this.#syncing)
    this.#isMarkDue = true
    this.#acknowledge(this.#synced.end)
    if (this.#refusal === 'syncing') this.#refuse()
  }

  settle(): void {
    if (this.#isMarkDue) this.#writeMark()
    if (this.#waiters.isEmpty) return
    this.#waiters.settle(this.isSettled ? Number.POSITIVE_INFINITY : this.#synced.end)
    if (!this.#waiters.isEmpty) this.#context.commits.add(this)
  }

  abandon(error: unknown): void {
    this.#waiters.abandon(error)
  }

  // ── no space ──────────────────────────────────────────────────────────────────────────────────────────────────────

  /** Only whole batches stay in the file, and nothing more is written until that is durable. */
  #truncateToWhole(): void {
    this.#context.events.warn('log-no-space', { folder: this.#folder, endOffset: this.writer.written.end })
    this.#context.space?.noteNoSpace()
    this.#refusal = 'due'
    // A mark that says `closed` would be believed although something was written and truncated since.
    this.#writeMark()
    this.writer.truncateToWhole()
  }

  #refuse(): void {
    const from = this.writer.written.end
    this.#refusal = 'none'
    this.#pending = []
    this.#endOffset = from
    this.#appendedAtMax = this.writer.written.appendedAtMax
    this.#epochs.truncateFrom(from)
    this.#listener.onRefused(from)
  }

  #acknowledge(end: number): void {
    if (end <= this.#durableEnd) return
    this.#durableEnd = end
    this.#listener.onDurable(end)
  }

  #writeMark(): void {
    this.#isMarkDue = false
    this.#owner.writeMark()
  }
}
