// What is read of an open partition, whatever its role: its offsets, its committed records, and what it knows of producers and keys. The
// partition extends it with what changes all that.

import { isPlanted, type Uses } from '../base/index.ts'
import type {
  Damage,
  Log,
  LogContext,
  LogLending,
  LogRead,
  RepairListener,
  RepairSource,
  VerifyStep,
  VisitBatch,
} from '../log/index.ts'
import { isControl } from '../record/index.ts'
import type { EpochEnd, FetchPlace } from './following.ts'
import { HighWatermark } from './high-watermark.ts'
import type { PartitionConfig } from './housekeeping.ts'
import type { HeldKey } from './idempotency-keys.ts'
import { offsetOfLast } from './producers/last-records.ts'
import type { StateParts } from './producers/state-parts.ts'
import type { StateKeeper } from './state-keeper.ts'
import { type IsHidden, shownBatches } from './transactions/shown-batches.ts'
import type { OpenTransaction, Transactions } from './transactions/transactions.ts'

/** What a leader makes of the place that a follower names. */
export type FetchVerdict =
  | { readonly kind: 'good' }
  /** It begins anew, with what is known of producers and keys where the log begins. */
  | { readonly kind: 'below-start' }
  | { readonly kind: 'diverged'; readonly end: EpochEnd }

const GOOD: FetchVerdict = { kind: 'good' }
const NO_BYTES = new Uint8Array(0)
const NOTHING: LogLending = { kind: 'nothing' }

export abstract class PartitionReads {
  protected readonly context: LogContext
  protected readonly keeper: StateKeeper
  protected config: PartitionConfig
  protected log!: Log
  protected watermark = new HighWatermark(0)
  /** All below is in the archive. 0: nothing is, as far as is known here. */
  archivedEnd = 0
  /** Of a leader: whether readers may get records from the archive that the log has no more. */
  hasOlderArchived: () => boolean = () => false
  /** The log calls it: reads are what finds damage. */
  readonly onDamaged: () => void

  protected constructor(config: PartitionConfig, context: LogContext, keeper: StateKeeper, onDamaged: () => void) {
    this.config = config
    this.context = context
    this.keeper = keeper
    this.onDamaged = onDamaged
  }

  // --- offsets and values ----------------------------------------------------------------------------------------------

  get folder(): string {
    return this.log.folder
  }

  /** For so long after a key is deleted the log says so. */
  get deleteRetentionMs(): number {
    return this.config.deleteRetentionMs
  }

  get startOffset(): number {
    return this.log.startOffset
  }

  get endOffset(): number {
    return this.log.endOffset
  }

  get highWatermark(): number {
    return this.watermark.value
  }

  /** All below is committed, and so is what became of its transactions: how far readers see. */
  get lastStableOffset(): number {
    return Math.max(this.startOffset, this.keeper.transactions.stableEnd(this.highWatermark))
  }

  /** Behind the last record that readers see: markers and aborted records may follow it. */
  get visibleEnd(): number {
    return Math.max(this.startOffset, this.keeper.transactions.visibleEnd(this.lastStableOffset))
  }

  get openTransactions(): Iterable<OpenTransaction> {
    return this.keeper.transactions.open
  }

  get damage(): Damage | null {
    return this.log.damage
  }

  /** Another replica may have records that a start has cut away here; see `Log.isCutShort`. */
  get isCutShort(): boolean {
    return this.log.isCutShort
  }

  forgetCut(): void {
    this.log.forgetCut()
  }

  /** Bytes of the log on disk. */
  get bytes(): number {
    return this.log.bytes
  }

  /** When the last batch was appended, by the wall clock. Null: the log has never had one. */
  get lastAppendedAt(): number | null {
    const { appendedAtMax } = this.log
    return appendedAtMax > 0 ? this.wallMsOf(appendedAtMax) : null
  }

  get segmentCount(): number {
    return this.log.segments.list.length
  }

  /** All below is sealed, committed, and of transactions that have ended: it can be archived. */
  get archivableEnd(): number {
    return this.log.sealedEndBelow(this.lastStableOffset)
  }

  /** Retention takes nothing above. */
  protected get retainedEnd(): number {
    const { archive, cleanup } = this.config
    const isArchived = archive === 'copy' && cleanup === 'delete'
    return isArchived ? Math.min(this.archivedEnd, this.highWatermark) : this.highWatermark
  }

  /** Everything below is on this replica's disk. */
  get syncedEnd(): number {
    return this.log.durableEnd
  }

  /** True while the state of producers and keys is read again: then it is not known what is held under a key. */
  get isLoading(): boolean {
    return this.keeper.state === null
  }

  get producerCount(): number {
    return this.keeper.state?.producers.count ?? 0
  }

  get keyRangeCount(): number {
    return this.keeper.state?.keys.count ?? 0
  }

  /** Batches under Idempotency-Keys forgotten before their time, since the start. */
  get keyRangesForgottenEarly(): number {
    return this.keeper.state?.keys.forgottenEarly ?? 0
  }

  /** Checksum of what is known of producers and keys: equal wherever the same batches are. Null while it is read again. */
  stateSum(): number | null {
    return this.keeper.sum()
  }

  // --- verification and repair -----------------------------------------------------------------------------------------

  get damages(): readonly Damage[] {
    return this.log.damages
  }

  /** Verifies a few MiB of the log on disk, starting at `from`. */
  verify(from: number): Promise<VerifyStep> {
    return this.log.repairer.verify(from)
  }

  /** Repairs the known corruption from `sources`. Resolves to the ranges that are now intact, for `clearDamage`. */
  async repair(sources: readonly RepairSource[], onRepaired: RepairListener): Promise<Damage[]> {
    const intact: Damage[] = []
    for (const damage of this.log.damages) {
      if (await this.log.repairer.repair(damage, sources, onRepaired)) intact.push(damage)
    }
    if (intact.length > 0) await this.log.scansFinished()
    return intact
  }

  /** Reloads the producer and transaction state first, because it may have been loaded without the corrupt batches. */
  async clearDamage(repaired: readonly Damage[]): Promise<void> {
    await this.keeper.cut(this.log.endOffset, () => Promise.resolve())
    this.log.clearDamage(repaired)
  }

  // --- reads -----------------------------------------------------------------------------------------------------------

  /** How far a reader sees. `isUncommitted`: also records of transactions that are open, or were aborted. */
  readableEnd(isUncommitted: boolean): number {
    if (NARU_PLANTS && isPlanted('serve-above-watermark')) return this.log.endOffset
    return isUncommitted ? this.highWatermark : this.lastStableOffset
  }

  /** Batches from the one that holds `from`, as readers see them: see `shownBatches`. */
  read(from: number, bytesMax: number, isUncommitted = false): LogRead | Promise<LogRead> {
    const end = this.readableEnd(isUncommitted)
    if (from > this.log.endOffset) return { kind: 'beyond-end', endOffset: end }
    if (from >= end && from >= this.log.startOffset) return { kind: 'batches', bytes: NO_BYTES, nextOffset: from }
    const read = this.log.read(from, end, bytesMax)
    const show = this.#shownFrom(from, isUncommitted, (bytes) => new Uint8Array(bytes))
    if (show === null) return read
    const shown = (one: LogRead): LogRead => (one.kind === 'batches' ? { ...one, bytes: show(one.bytes) } : one)
    return read instanceof Promise ? read.then(shown) : shown(read)
  }

  /** As `read`; the bytes are lent to `use`, which is not called where there are none. */
  lend(from: number, bytesMax: number, use: Uses<Uint8Array>, isUncommitted = false): LogLending | Promise<LogLending> {
    const end = this.readableEnd(isUncommitted)
    if (from > this.log.endOffset) return { kind: 'beyond-end', endOffset: end }
    if (from >= end && from >= this.log.startOffset) return NOTHING
    const show = this.#shownFrom(from, isUncommitted, (bytes) => this.context.commits.shownBuffer.take(bytes))
    if (show === null) return this.log.lend(from, end, bytesMax, use)
    return this.log.lend(from, end, bytesMax, (bytes, next): undefined => use(show(bytes) as typeof bytes, next))
  }

  /** Null: there has been no transaction from `from` on. What is known now is right for what is read later. */
  #shownFrom(
    from: number,
    isUncommitted: boolean,
    room: (bytes: number) => Uint8Array,
  ): ((bytes: Uint8Array) => Uint8Array) | null {
    const { transactions } = this.keeper
    if (transactions.end <= from) return null
    const isHidden = hiddenBy(transactions, isUncommitted)
    return (bytes) => shownBatches(bytes, isHidden, this.context.codec, room)
  }

  /** Batches from the one that holds `from`, also those that are not synced or committed yet: a follower syncs beside its leader. */
  readForFollower(from: number, bytesMax: number): LogRead | Promise<LogRead> {
    return this.log.read(from, this.log.endOffset, bytesMax)
  }

  /** What a leader makes of the place that a follower names: its records up to there may be another leader's. */
  judgeFetch({ offset, lastEpoch }: FetchPlace): FetchVerdict {
    const { log } = this
    const { startOffset, endOffset } = log
    if (offset < startOffset) return { kind: 'below-start' }
    if (NARU_PLANTS && isPlanted('skip-epoch-check') && offset <= endOffset) return GOOD
    // An empty log begins behind committed records only, and this leader has those: it may have been trimmed less far.
    if (lastEpoch < 0 && offset <= endOffset) return GOOD
    // This log has begun here, and never had the records before. What the follower has there may be of another history.
    if (offset === startOffset && log.epochAt(offset - 1) < 0) return { kind: 'below-start' }
    // Without any batch it knows no epochs, but where all of them end.
    const latestEpoch = log.latestEpoch < 0 ? lastEpoch : log.latestEpoch
    const end = log.endOffsetOfEpoch(lastEpoch) ?? { epoch: latestEpoch, endOffset }
    return end.epoch < lastEpoch || end.endOffset < offset ? { kind: 'diverged', end } : GOOD
  }

  /** What is known of producers and keys where the log begins, for a replica that begins there too. Null while it is read again. */
  stateAtStart(): StateParts | null {
    return this.keeper.partsAtStart()
  }

  /** Visits every batch, also those not committed yet, in slices. */
  scan(from: number, upTo: number, visit: VisitBatch): Promise<void> {
    return this.log.scan(from, upTo, visit)
  }

  /** What is held under a key; some of it may not be committed yet. */
  keyHeld(keyHash: Uint8Array): HeldKey | null {
    return this.keeper.state?.keys.held(keyHash) ?? null
  }

  /** Where the last `count` records begin that a reader sees. */
  offsetOfLast(count: number, isUncommitted = false): number | Promise<number> {
    const end = this.readableEnd(isUncommitted)
    const { transactions } = this.keeper
    const isDense = this.config.cleanup === 'delete' && transactions.end <= Math.max(0, end - count)
    if (isDense) return Math.max(this.startOffset, end - count)
    // Thousands of aborted transactions may lie behind the last record that readers see.
    const countedFrom = isUncommitted || count === 0 ? end : this.visibleEnd
    return offsetOfLast(this.log, countedFrom, count, hiddenBy(transactions, isUncommitted), this.context.codec)
  }

  /** The offset of the first batch appended at this wall time or later. */
  offsetAtTime(ms: number): number | Promise<number> {
    return this.log.offsetAtTime(this.log.clock.stampOf(ms))
  }

  /** The stamp that a batch had that was appended at this wall time. */
  stampOf(ms: number): number {
    return this.log.clock.stampOf(ms)
  }

  /** When a batch was appended, by the wall clock: its stamp, unless the log was stamped by a clock that was ahead. */
  wallMsOf(appendedAt: number): number {
    return this.log.clock.wallMsOf(appendedAt)
  }

  endOffsetOfEpoch(epoch: number): { epoch: number; endOffset: number } | null {
    return this.log.endOffsetOfEpoch(epoch)
  }

  /** Stored bytes between two offsets, roughly: by the average record. */
  bytesBetween(from: number, to: number): number {
    return this.log.segments.bytesBetween(from, to, this.log.writtenEnd)
  }
}

/** What readers do not see below the end that they may read to. */
function hiddenBy(transactions: Transactions, isUncommitted: boolean): IsHidden {
  return (bytes, at) => isControl(bytes, at) || (!isUncommitted && transactions.isAborted(bytes, at))
}
