// One append-only log in a folder: its offsets, and what may be done to it. What was appended goes through `append/log-tail.ts` until
// it is durable, reading is `read/log-reader.ts`, opening `recover/recovery.ts`.
//
// A leader appends batches that carry its own header; a follower appends the leader's bytes as they are (`appendReplicated`), truncates to
// where both logs agree (`agreedEnd`, `truncateTo`) and takes over the leader's start (`startAt`). Truncation and reset are written into
// the durable mark first, so that a crash leaves them wholly done or not begun.

import { assert, Serial, type Uses } from '../base/index.ts'
import { DiskError, type DiskFile } from '../ports/index.ts'
import { baseOffsetOf } from '../record/index.ts'
import { LogTail } from './append/log-tail.ts'
import { appendReplicated, type ReplicatedAppend } from './append/replicated.ts'
import { type CompactableLog, Compactor } from './compact/compactor.ts'
import { retentionStart } from './compact/retention.ts'
import { swapSegments } from './compact/segment-swap.ts'
import { type Damage, Damages } from './damage.ts'
import type { DurableMark, MarkFields } from './durable-mark.ts'
import type { Epochs } from './epochs.ts'
import { LogClock } from './log-clock.ts'
import type { LogConfig } from './log-config.ts'
import { beginAnew, emptyPoint, type LogPoint, marked } from './log-point.ts'
import type { LogContext, LogListener } from './log-context.ts'
import { findGaps } from './read/gaps.ts'
import type { LogLending, LogRead, VisitBatch } from './read/log-read.ts'
import { LogReader } from './read/log-reader.ts'
import { pointBelow } from './read/point-below.ts'
import type { CutNote } from './recover/cut-note.ts'
import { finishTruncation } from './recover/truncation.ts'
import { offline } from './recover/offline.ts'
import { recover, type Recovered } from './recover/recovery.ts'
import { LogRepair, type RepairableLog } from './repair/log-repair.ts'
import type { SegmentSet } from './segment-set.ts'
import type { Segment } from './segment.ts'

export class Log implements CompactableLog, RepairableLog {
  readonly folder: string
  #config: LogConfig
  readonly compactor: Compactor
  readonly repairer: LogRepair
  readonly clock: LogClock
  readonly #context: LogContext
  readonly #mark: DurableMark
  readonly #epochs: Epochs
  readonly #reader: LogReader
  readonly #damages: Damages
  readonly #cutNote: CutNote
  readonly #tail: LogTail
  #startOffset: number
  /** A higher start is in the mark and not known to be synced. */
  #isRaising = false
  /** Truncation, reset, trim, retention and closing happen one after the other. */
  readonly #exclusive = new Serial()
  #isTruncating = false
  #isClosed = false
  #generation = 0
  readonly #scans = new Set<Promise<void>>()

  /** `mustExist`: the log has been used, so its absence is a loss; rejects with `DiskError('not-found')`. */
  static async open(folder: string, config: LogConfig, context: LogContext, listener: LogListener, mustExist = false) {
    const recovered = await recover(folder, context, mustExist)
    const log = new Log(config, context, listener, recovered)
    if (recovered.isCountWrong) await findGaps(log.segments, log.#reader, (gap) => log.noteDamage(gap))
    return log
  }

  /** Stands for a log whose files cannot be opened, as if damaged and closed; the rest of the broker serves. */
  static offline(folder: string, config: LogConfig, context: LogContext, listener: LogListener, detail: string): Log {
    context.events.error('log-offline', { path: folder, detail })
    const log = new Log(config, context, listener, offline(folder, context, detail))
    log.#isClosed = true
    return log
  }

  private constructor(config: LogConfig, context: LogContext, listener: LogListener, recovered: Recovered) {
    const { folder, end } = recovered
    this.folder = folder
    this.#config = config
    this.#context = context
    this.#mark = recovered.mark
    this.#epochs = recovered.epochs
    this.#startOffset = recovered.startOffset
    this.#damages = new Damages(recovered.damages, context.events, () => listener.onDamaged?.())
    this.#cutNote = recovered.cutNote
    this.clock = new LogClock(context, folder, end.appendedAtMax)
    this.#reader = new LogReader(this, context)
    this.#tail = new LogTail(this, context, listener, recovered, this.#reader)
    this.compactor = new Compactor(this, context, this.#reader)
    this.repairer = new LogRepair(this, context)
  }

  get config(): LogConfig {
    return this.#config
  }

  get segments(): SegmentSet {
    return this.#tail.writer.segments
  }

  get startOffset(): number {
    return this.#startOffset
  }

  get endOffset(): number {
    return this.#tail.endOffset
  }

  get writtenEnd(): number {
    return this.#tail.writer.written.end
  }

  get durableEnd(): number {
    return this.#tail.durableEnd
  }

  /** -1: none yet. */
  get latestEpoch(): number {
    return this.#epochs.latest
  }

  get appendedAtMax(): number {
    return this.#tail.appendedAtMax
  }

  get bytes(): number {
    return this.segments.bytes
  }

  /** Behind the last sealed segment that ends at or below `limit`; where the log begins if there is none. */
  sealedEndBelow(limit: number): number {
    const { list } = this.segments
    const isGrowing = this.#tail.writer.active !== null
    let end = isGrowing ? (list.at(-1)?.base ?? this.writtenEnd) : this.writtenEnd
    for (let i = list.length - (isGrowing ? 2 : 1); i >= 0 && end > limit; i--) end = list[i].base
    return end > limit ? this.#startOffset : Math.max(end, this.#startOffset)
  }

  markFile(): DiskFile {
    return this.#mark.file()
  }

  /** The first damage known, by offset. */
  get damage(): Damage | null {
    return this.#damages.first
  }

  get damages(): readonly Damage[] {
    return this.#damages.all
  }

  /** Forgets damage after `repairer.repair` has reported it intact. */
  clearDamage(repaired: readonly Damage[]): void {
    this.#damages.keep((damage) => !repaired.includes(damage))
  }

  get isCompacted(): boolean {
    return this.#config.cleanup !== 'delete' || this.compactor.cleanEnd > 0
  }

  get generation(): number {
    return this.#isTruncating ? Number.NaN : this.#generation
  }

  exclusively(generation: number, job: () => Promise<boolean>): Promise<boolean> {
    return this.#exclusive.run(async () => !this.#isClosed && generation === this.#generation && job())
  }

  /** A start has cut whole batches away, which may have been synced: another replica may have what this log lacks. */
  get isCutShort(): boolean {
    return this.#cutNote.isThere
  }

  /** No replica has anything that this log lacks, or it has it again. */
  forgetCut(): void {
    this.#cutNote.remove()
  }

  configure(config: LogConfig): void {
    this.#config = config
  }

  /** Appends one batch with its leader-assigned header. Only a leader calls it, on a whole log, with a batch that it made itself. */
  append(batch: Uint8Array): void {
    assert(!this.#isClosed && !this.#isTruncating, 'append to a log that is being closed or truncated')
    assert(this.damage === null, 'append to a damaged log')
    assert(baseOffsetOf(batch, 0) === this.endOffset, 'a batch that does not begin at the end of the log')
    this.#tail.append(batch)
  }

  /**
   * Appends whole batches as the leader sent them, each of them checked. The bytes are the log's from here on. The first batch that does
   * not fit ends the append; those before it stay.
   */
  appendReplicated(bytes: Uint8Array): ReplicatedAppend {
    if (this.damage !== null) return { kind: 'unavailable', why: 'damaged' }
    if (this.#isClosed) return { kind: 'unavailable', why: 'closed' }
    if (this.#isTruncating) return { kind: 'unavailable', why: 'truncating' }
    return appendReplicated(this, bytes, this.#context.codec, (batch) => this.#tail.append(batch))
  }

  /** Null: all that was appended is written, and stays. Else there is no room for some of it; resolves once the log ends before that. */
  refusing(): Promise<void> | null {
    return this.#tail.writeAll() ? null : this.#tail.settled()
  }

  /** Resolves when all below `end` is on the disk, whatever `flush` says. */
  synced(end: number): Promise<void> {
    return this.#tail.settled(end)
  }

  read(from: number, upTo: number, bytesMax: number): LogRead | Promise<LogRead> {
    this.#tail.beforeRead(upTo)
    return this.#reader.read(from, upTo, bytesMax)
  }

  lend(from: number, upTo: number, bytesMax: number, use: Uses<Uint8Array>): LogLending | Promise<LogLending> {
    this.#tail.beforeRead(upTo)
    return this.#reader.lend(from, upTo, bytesMax, use)
  }

  scan(from: number, upTo: number, visit: VisitBatch): Promise<void> {
    this.#tail.beforeRead(upTo)
    const scan = this.#reader.scan(from, upTo, visit).finally(() => this.#scans.delete(scan))
    this.#scans.add(scan)
    return scan
  }

  /** A scan skips corrupt batches, and its caller checks `damage` afterwards. Resolves once current callers have done so. */
  async scansFinished(): Promise<void> {
    await Promise.allSettled(this.#scans)
    await new Promise<void>((resolve) => this.#context.clock.nextTurn(resolve))
  }

  offsetAtTime(ms: number): Promise<number> {
    this.#tail.beforeRead(this.endOffset)
    return this.#reader.offsetAtTime(ms)
  }

  /**
   * The greatest epoch known here that is not above `epoch`, and where it ends. Null when `epoch` is above that of the last batch: a leader
   * of a later epoch, which has not appended yet, then answers a follower with `latestEpoch` and `endOffset`.
   */
  endOffsetOfEpoch(epoch: number): { epoch: number; endOffset: number } | null {
    return this.#epochs.endOf(epoch, this.endOffset)
  }

  /** -1 below the first. */
  epochAt(offset: number): number {
    return this.#epochs.at(offset)
  }

  /**
   * What lies wholly below the start is no loss: a read that began at the front of the first segment came across it. Nor is what a read
   * misses once the log is closed: its files may have been removed since.
   */
  noteDamage(damage: Damage): void {
    if (!this.#isClosed && damage.nextReadableOffset > this.#startOffset) this.#damages.note(damage)
  }

  /**
   * Where this log and the leader's agree, as far as one answer tells: `leader` is the greatest epoch of the leader that is not above the
   * epoch asked for, and where it ends there. A follower truncates to it and asks again, until it is the follower's end.
   */
  agreedEnd(leader: { epoch: number; endOffset: number }): number {
    const own = this.endOffsetOfEpoch(leader.epoch)
    if (own === null) return Math.min(leader.endOffset, this.endOffset)
    return own.epoch < leader.epoch ? own.endOffset : Math.min(leader.endOffset, own.endOffset)
  }

  // ── truncating, trimming, keeping house ───────────────────────────────────────────────────────────────────────────

  /**
   * The log ends at `offset`, or at the base of the batch that contains it; where it ends before, nothing is done. Durable when resolved.
   * Nothing is appended meanwhile. `damaged`: it cannot be told where that is, and nothing was done.
   */
  truncateTo(offset: number): Promise<'truncated' | 'below-start' | 'closed' | 'damaged'> {
    return this.#truncating(async () => {
      if (offset < this.#startOffset) return 'below-start'
      await this.#tail.settled()
      if (offset >= this.endOffset && !this.#damages.isAnyFrom(this.endOffset)) return 'truncated'
      await this.compactor.forget()
      const end = Math.min(offset, this.endOffset)
      const point = await pointBelow(end, this, this.#reader, this.#epochs)
      if (point === null) return 'damaged'
      await this.#truncate(point, this.#startOffset)
      return 'truncated'
    })
  }

  /** The log is empty and begins at `offset`. Durable when resolved. Nothing is appended meanwhile. */
  async resetTo(offset: number): Promise<void> {
    await this.#truncating(async () => {
      await this.#reset(offset)
      return 'reset'
    })
  }

  /**
   * Takes over the start of the leader's log. Offsets below are gone; where the log ends before `offset`, it is empty and begins there.
   * Durable when resolved. Nothing is appended meanwhile.
   */
  startAt(offset: number): Promise<'started' | 'closed'> {
    return this.#truncating(async () => {
      await this.#tail.settled()
      if (offset > this.endOffset) await this.#reset(offset)
      else await this.#raiseStart(offset)
      return 'started'
    })
  }

  /** Offsets below `beforeOffset` are gone. Durable when resolved. */
  trim(beforeOffset: number): Promise<void> {
    return this.#exclusive.run(async () => {
      assert(beforeOffset <= this.durableEnd, 'trim of what is not durable yet')
      await this.#raiseStart(beforeOffset)
    })
  }

  /** Seals by age, removes below `mayGoBelow` what retention no longer keeps, gives back files and memory that were not used. */
  maintain(mayGoBelow = Number.POSITIVE_INFINITY): Promise<void> {
    return this.#exclusive.run(async () => {
      if (this.#isClosed) return
      const { writer } = this.#tail
      writer.sealAged(this.clock.stampMs(this.appendedAtMax), this.#config)
      if (this.#config.cleanup !== 'compact') {
        await this.#raiseStart(Math.min(await this.#retentionStart(), mayGoBelow))
      }
      // so that the last segment, once sealed, may be compacted too
      if (this.#config.cleanup !== 'delete' && this.#tail.isSettled && writer.active === null) this.#tail.beginAnew()
      const { isBusy } = this.#tail
      writer.rest(isBusy)
      if (isBusy || !writer.isClean) return
      this.#mark.closeFile()
      this.#epochs.closeFile()
    })
  }

  get swappableEnd(): number {
    return Math.min(this.#tail.synced.segmentBase, this.durableEnd)
  }

  /** Called by the compactor: `fresh`, written and synced, takes the place of neighbours that end before `end`. */
  swap(group: readonly Segment[], end: number, fresh: Segment): Promise<boolean> {
    return this.#exclusive.run(async () => {
      const isOurs = group.every((segment) => this.segments.list.includes(segment)) && end <= this.swappableEnd
      if (this.#isClosed || !isOurs) return false
      // an older mark, were it to come back in a crash, would speak of a place that the new segment has not
      await this.#context.commits.syncNow([this.#mark.writeTwice(this.#fields())], [])
      await swapSegments(this.folder, group, end, fresh, this.#context, () => {
        this.#tail.writer.replace(group, fresh)
        this.#reader.forgetPlaces()
      })
      this.writeMark()
      return true
    })
  }

  /** Writes and syncs everything and closes the files. After that a start has nothing to check. */
  async close(): Promise<void> {
    await this.compactor.stop()
    await this.#exclusive.run(async () => {
      if (this.#isClosed) return
      this.#isClosed = true
      this.#generation++
      await this.#tail.settled()
      for (const segment of this.segments.list) segment.index.persist()
      await this.#context.commits.syncNow([this.#mark.writeTwice({ ...this.#fields(), state: 'closed' })], [])
      this.#mark.closeFile()
      this.#epochs.closeFile()
      for (const segment of this.segments.list) segment.closeFile()
    })
  }

  #fields(): MarkFields {
    const { synced } = this.#tail
    const fields = marked(this.#startOffset, synced, this.segments.countWithin(this.#startOffset, synced.end))
    if (this.#isRaising) fields.state = 'unsettled'
    return fields
  }

  /** Called by the tail. Not synced, and left out on a full disk: the mark before it only makes the next start check more. */
  writeMark(): void {
    try {
      this.#mark.write(this.#fields())
    } catch (error) {
      if (!(error instanceof DiskError && error.code === 'no-space')) throw error
    }
  }

  // ── truncating ────────────────────────────────────────────────────────────────────────────────────────────────────

  #truncating<Result extends string>(job: () => Promise<Result>): Promise<Result | 'closed'> {
    return this.#exclusive.run(async () => {
      if (this.#isClosed) return 'closed'
      this.#isTruncating = true
      try {
        return await job()
      } finally {
        this.#isTruncating = false
        this.#generation++
      }
    })
  }

  async #reset(offset: number): Promise<void> {
    await this.#tail.settled()
    await this.compactor.forget()
    await this.#truncate(emptyPoint(offset), offset)
  }

  async #truncate(point: LogPoint, startOffset: number): Promise<void> {
    const { commits } = this.#context
    const segmentCount = this.segments.countWithin(startOffset, point.end)
    const fields: MarkFields = { ...marked(startOffset, point, segmentCount), state: 'truncating' }
    const rest = await finishTruncation(this.segments, this.#mark, fields, this.#epochs, this.folder, commits)
    beginAnew(point, point.end)
    this.#tail.restart(rest, point)
    this.#reader.forgetPlaces()
    this.#startOffset = startOffset
    this.#damages.keep((damage) => damage.offset < point.end && damage.offset >= startOffset)
  }

  async #raiseStart(offset: number): Promise<void> {
    if (offset <= this.#startOffset) return
    // with flush os the start could otherwise pass what is synced, and the mark would contradict itself
    await this.#tail.settled(offset)
    const isWhole = offset === this.endOffset && this.#tail.isSettled
    this.#startOffset = offset
    const gone = this.segments.below(offset, isWhole ? offset : Number.POSITIVE_INFINITY)
    if (isWhole) {
      this.#tail.writer.seal()
      this.#tail.beginAnew()
    }
    // first the mark, then the files: a missing file that the mark still counts would be damage
    this.#isRaising = true
    await this.#context.commits.syncNow([this.#mark.writeTwice(this.#fields())], [])
    this.#isRaising = false
    this.#tail.writer.forget(gone)
    this.#reader.forgetPlaces()
    this.#damages.keep((damage) => damage.nextReadableOffset > offset)
    for (const segment of gone) {
      segment.remove()
      if (gone.length > 1) await new Promise<void>((resolve) => this.#context.clock.nextTurn(resolve))
    }
  }

  #retentionStart(): Promise<number> {
    const { writer } = this.#tail
    const sealed = this.segments.sealed(writer.active, this.writtenEnd)
    const active = writer.active === null ? null : { segment: writer.active, end: this.writtenEnd }
    const lastAppendedAt = (segment: Segment): Promise<number> => this.#reader.lastAppendedAt(segment)
    return retentionStart(sealed, active, this, this.#tail.synced.end, lastAppendedAt)
  }
}
