// One replica of one partition: a log, the state of its producers and keys, the high watermark, and a role that changes in place.
//
//   leader     append: validate (repeat? next in sequence? expected offset?) → leader-assigned header → log → state
//              the high watermark is the lowest synced end of the replicas in sync, and requests that wait for it are told
//   follower   appends what its leader sends, byte for byte, and drops what that leader does not have (following.ts)
//   neither    opened, and no role given yet: it takes nothing
//
// Offsets are given at once, acknowledgements when committed. When the disk has no space the log ends before the batch again, its request
// is told, and the state is read anew from snapshot and log. A change of role closes no file and reads no state again.

import { assert, isPlanted, Serial } from '../base/index.ts'
import { Log, type LogListener } from '../log/index.ts'
import { DiskError } from '../ports/index.ts'
import { assignLeaderHeader, batchBytesOf, lastOffsetDeltaOf, recordCountOf } from '../record/index.ts'
import type { Appended, AppendRefusal } from './append-outcome.ts'
import { Following, type LeaderEnds } from './following.ts'
import { type CommitFate, type CommitWaiter, HighWatermark } from './high-watermark.ts'
import { Housekeeping, type PartitionConfig, type TrimOutcome } from './housekeeping.ts'
import { KeyBudget } from './idempotency-keys.ts'
import { type Assignment, type FollowerEnds, InSyncSet } from './in-sync-set.ts'
import { judge } from './leader.ts'
import type {
  CommitPoint,
  PartitionChange,
  PartitionOffer,
  PartitionOptions,
  PartitionStatus,
} from './partition-options.ts'
import { PartitionReads } from './partition-reads.ts'
import { setAside } from './set-aside.ts'
import { StateKeeper } from './state-keeper.ts'

type Role =
  { readonly kind: 'leader'; readonly inSync: InSyncSet } | { readonly kind: 'follower'; readonly of: Following }

export class Partition extends PartitionReads implements LogListener {
  readonly #nodeId: number
  readonly #onChange: (change: PartitionChange) => void
  #housekeeping!: Housekeeping
  #role: Role | null = null
  #leaderEpoch = -1
  /** Requests that wait for this replica's own disk only. */
  #synced = new HighWatermark(0)
  /** Trims that wait for the other replicas in sync. */
  readonly #starts = new HighWatermark(0)
  /** Cuts of the log, which a change of role waits for. */
  readonly #cuts = new Serial()
  /** The start of the log is being raised to the leader's. */
  #isRaising = false
  #isClosed = false
  /** The files could not be opened: the partition answers as a damaged one, and holds nothing open. */
  #isOffline = false
  #isOfOtherHistory = false

  private constructor(options: PartitionOptions) {
    const { folder, config, context, keyBudget = new KeyBudget() } = options
    super(config, context, new StateKeeper(context, folder, keyBudget), () => options.onChange('damaged'))
    this.#nodeId = options.nodeId
    this.#onChange = options.onChange
  }

  /** Opens the files. The partition has no role until it is given one. */
  static async open(options: PartitionOptions): Promise<Partition> {
    const partition = new Partition(options)
    await partition.#open(options)
    return partition
  }

  /** A partition whose files cannot be read or made is offline, and the others are served. Rejects only when there is no space. */
  async #open(options: PartitionOptions): Promise<void> {
    try {
      await this.#openLog(options)
    } catch (error) {
      if (!(error instanceof DiskError) || error.code === 'no-space') throw error
      this.#isOffline = true
      this.#isClosed = true
      this.log = Log.offline(options.folder, options.config, options.context, this, error.message)
      this.keeper.openOffline(this.log)
    }
    this.watermark = new HighWatermark(this.#restoredWatermark(options.committed))
    this.#housekeeping = new Housekeeping(this.log, this.keeper, options.context, (last) => this.whenCommitted(last))
  }

  #restoredWatermark(point: CommitPoint | undefined): number {
    const { log } = this
    if (point === undefined || log.damage !== null) return log.startOffset
    const isInLog = point.offset > log.startOffset && point.offset <= log.durableEnd
    return isInLog && log.epochAt(point.offset - 1) === point.epoch ? point.offset : log.startOffset
  }

  /** The value to checkpoint. Null if the log holds no record that is known to be committed. */
  get commitPoint(): CommitPoint | null {
    const offset = this.highWatermark
    return offset > this.log.startOffset ? { offset, epoch: this.log.epochAt(offset - 1) } : null
  }

  async #openLog({ folder, config, context, leaderEpoch, mustExist, beginOffset }: PartitionOptions): Promise<void> {
    this.log = await Log.open(folder, config, context, this, mustExist)
    if (this.log.endOffset === 0 && beginOffset !== undefined) await this.log.resetTo(beginOffset)
    const { latestEpoch } = this.log
    if (leaderEpoch < latestEpoch) {
      // The metadata is older than the log, as after a restore of one of them: going on would give an epoch two meanings.
      this.#isOfOtherHistory = true
      await this.log.close()
      throw new DiskError(
        'io',
        `${folder}: the log has leader epoch ${latestEpoch}, which is newer than the current leader epoch ` +
          `${leaderEpoch}`,
      )
    }
    await this.keeper.open(this.log, config.idempotencyMs)
  }

  // --- role ------------------------------------------------------------------------------------------------------------

  /** It is offline as its log is newer than the metadata, which was restored or lost. It may be the only one that has what it has. */
  get isOfOtherHistory(): boolean {
    return this.#isOfOtherHistory
  }

  get isLeading(): boolean {
    return this.#role?.kind === 'leader'
  }

  /** Of the leader that this replica is or follows; -1 before its first role. */
  get leaderEpoch(): number {
    return this.#leaderEpoch
  }

  /** Null: this replica does not lead. */
  get inSync(): InSyncSet | null {
    return this.#role?.kind === 'leader' ? this.#role.inSync : null
  }

  /** Null: this replica does not follow. */
  get following(): Following | null {
    return this.#role?.kind === 'follower' ? this.#role.of : null
  }

  /**
   * This replica leads under an epoch that no leader has had before, or goes on under the one it has with another assignment. Requests
   * that wait for commits go on waiting where it led before. `stale-epoch`: nothing was changed.
   */
  async becomeLeader(assignment: Assignment): Promise<'leads' | 'stale-epoch'> {
    const { inSync } = this
    if (inSync !== null && assignment.leaderEpoch === this.#leaderEpoch) {
      inSync.assign(assignment, this.context.clock.monotonic())
      if (inSync.isBelowMin) this.watermark.endAll('too-few-in-sync')
      this.#advance()
      return 'leads'
    }
    if (!this.#isNewEpoch(assignment.leaderEpoch)) return this.#staleEpoch(assignment.leaderEpoch)
    this.#leaderEpoch = assignment.leaderEpoch
    if (inSync === null) this.#role = null
    await this.#cuts.idle()
    // What this replica has no room for is refused before it says where it leads from: followers may have it, and would be counted on.
    for (let refusing = this.log.refusing(); refusing !== null; refusing = this.log.refusing()) await refusing
    // Another change may have come while a cut was waited for.
    if (assignment.leaderEpoch !== this.#leaderEpoch) return 'stale-epoch'
    const { endOffset, durableEnd } = this.log
    if (inSync === null) this.#synced = new HighWatermark(durableEnd)
    const set = new InSyncSet(this.#nodeId, assignment, endOffset, this.context.clock.monotonic())
    this.#role = { kind: 'leader', inSync: set }
    if (set.isBelowMin) this.watermark.endAll('too-few-in-sync')
    this.#advance()
    return 'leads'
  }

  /**
   * Follows the leader of that epoch. Requests that wait for a commit end with an unknown outcome. Committed records from
   * before `lossAcceptedEpoch` are set aside if the leader lacks them.
   */
  becomeFollower(leaderEpoch: number, lossAcceptedEpoch = -1): 'follows' | 'stale-epoch' {
    if (leaderEpoch === this.#leaderEpoch && this.following !== null) return 'follows'
    if (leaderEpoch < Math.max(this.#leaderEpoch, this.log.latestEpoch)) return 'stale-epoch'
    this.#leaderEpoch = leaderEpoch
    const of = new Following(leaderEpoch, {
      log: this.log,
      keeper: this.keeper,
      events: this.context.events,
      cuts: this.#cuts,
      highWatermark: () => this.highWatermark,
      lossAcceptedEpoch,
      setAside: (from) => setAside(this.context, this.log, from, leaderEpoch),
      onBegun: () => this.#onBegun(),
      onCommittedLost: () => this.#onCommittedLost(),
      onCut: () => this.#onCut(),
    })
    this.#role = { kind: 'follower', of }
    this.endWaiting()
    return 'follows'
  }

  #isNewEpoch(leaderEpoch: number): boolean {
    return leaderEpoch > this.#leaderEpoch && (this.#isOffline || leaderEpoch > this.log.latestEpoch)
  }

  /** An epoch that was used before comes from metadata that is older than this log, as when its newest records were lost. */
  #staleEpoch(leaderEpoch: number): 'stale-epoch' {
    const { folder, latestEpoch } = this.log
    this.context.events.error('partition-stale-epoch', { folder, leaderEpoch, latestEpoch })
    return 'stale-epoch'
  }

  /** Requests that wait for commits are told that they may or may not come. */
  endWaiting(): void {
    this.watermark.endAll('lead-ended')
    this.#synced.endAll('lead-ended')
    this.#starts.endAll('lead-ended')
  }

  // --- as a leader of followers ----------------------------------------------------------------------------------------

  /** A follower fetches from `syncedEnd` on, so it has synced all below. */
  noteFollower(nodeId: number, ends: FollowerEnds, brokerEpoch: number): void {
    const { inSync } = this
    if (inSync === null) return
    inSync.note(nodeId, brokerEpoch, ends, this.log.endOffset, this.context.clock.monotonic())
    this.#advance()
  }

  /** Tombstones below may go in time: all assigned replicas have synced them, and the archive has nothing that they delete. */
  get stableEnd(): number {
    if (this.isLeading && this.hasOlderArchived()) return 0
    return this.following?.stableEnd ?? this.inSync?.stableEnd(this.log.durableEnd) ?? 0
  }

  /** What is told to followers with every answer. */
  get leaderEnds(): LeaderEnds {
    return { highWatermark: this.highWatermark, startOffset: this.startOffset, stableEnd: this.stableEnd }
  }

  /** Tells `waiter` once the log begins above its offset on every replica in sync. */
  tellTrimmed(waiter: CommitWaiter): void {
    if (waiter.lastOffset < this.#starts.value) return waiter.settle('committed')
    this.#starts.add(waiter)
    this.#noteStarts()
  }

  /** A waiter that `tellTrimmed` was given, and that is not told yet, is not told any more. */
  forgetTrimmed(waiter: CommitWaiter): void {
    this.#starts.forget(waiter)
  }

  #noteStarts(): void {
    const start = this.inSync?.lowestStart(this.log.startOffset) ?? -1
    if (start > this.#starts.value) this.#starts.advance(start)
  }

  // --- as a follower ---------------------------------------------------------------------------------------------------

  /** Takes what a fetch of `following.place` gave. Returns what is wrong with it, and then nothing of it was taken. */
  takeFromLeader(bytes: Uint8Array, ends: LeaderEnds): string | null {
    const { following } = this
    if (following === null) return 'this replica is not a follower'
    following.note(ends)
    const fault = following.append(bytes)
    if (NARU_PLANTS && isPlanted('count-unsynced')) this.#onChange('synced')
    this.#advance()
    return fault
  }

  /** What is gone from the leader's log goes here too, once it is known to be committed; and from a leader's what is gone at a follower. */
  async #raiseStart(startOffset: number): Promise<void> {
    this.#isRaising = true
    const outcome = await this.#housekeeping.trim(startOffset).catch((error: unknown) => {
      // A sync has failed, which ends the process.
      if (!(error instanceof DiskError)) throw error
    })
    this.#isRaising = false
    if (outcome === 'trimmed') this.#onChange(this.isLeading ? 'appended' : 'synced')
    // A higher start may have been told meanwhile, and nobody tells it again.
    if (outcome === 'trimmed') this.#advance()
  }

  /** Nothing is left of what this replica had, its high watermark neither: what somebody waits for never comes. */
  #onBegun(): void {
    this.watermark.endAll('lead-ended')
    this.watermark = new HighWatermark(this.log.startOffset)
  }

  /** The log was truncated below the high watermark, which falls to the new end. */
  #onCommittedLost(): void {
    this.watermark.endAll('lead-ended')
    this.watermark = new HighWatermark(Math.min(this.watermark.value, this.log.endOffset))
  }

  /** The log begins or ends elsewhere: what somebody waits for may be gone. */
  #onCut(): void {
    this.watermark.endAll('lead-ended')
    this.#advance()
    this.#onChange('cut')
  }

  get status(): PartitionStatus {
    const { leaderEpoch, startOffset, highWatermark, lastStableOffset, endOffset, damage, bytes } = this
    const behind = this.followerLags.filter((lag) => lag.bytes > 0).map(({ nodeId, bytes: left }) => ({ nodeId, left }))
    const ends = { leaderEpoch, startOffset, highWatermark, lastStableOffset, endOffset }
    return { ...ends, epochStart: this.inSync?.epochStart ?? endOffset, isDamaged: damage !== null, bytes, behind }
  }

  /** What each follower lacks of this leader's log, in stored bytes, and for how long; none where this replica does not lead. */
  get followerLags(): { nodeId: number; bytes: number; ms: number }[] {
    const { inSync, endOffset, startOffset } = this
    if (inSync === null) return []
    return Array.from(inSync.lags(endOffset, this.context.clock.monotonic()), ({ nodeId, syncedEnd, ms }) => {
      return { nodeId, bytes: this.bytesBetween(Math.max(syncedEnd, startOffset), endOffset), ms }
    })
  }

  /** A new leader does not know yet how far its predecessors had committed: it has not committed anything of its own. */
  get isCommitUnknown(): boolean {
    const { inSync } = this
    if (NARU_PLANTS && isPlanted('report-unknown-end')) return false
    return inSync !== null && this.highWatermark < inSync.epochStart
  }

  /** The epoch of the leader that appended this offset; from the end on, that of the present one. */
  epochAt(offset: number): number {
    return offset >= this.log.endOffset ? this.#leaderEpoch : this.log.epochAt(offset)
  }

  configure(config: PartitionConfig): void {
    this.config = config
    this.log.configure(config)
    this.keeper.configure(config.idempotencyMs)
  }

  // --- append and commit -----------------------------------------------------------------------------------------------

  /** Appends one whole batch that is admitted and has no leader-assigned header yet. The log owns its bytes unless it is refused. */
  append(batch: Uint8Array, offer: PartitionOffer): Appended | AppendRefusal {
    assert(
      (!this.#isClosed || this.#isOffline) && batch.length === batchBytesOf(batch, 0),
      'one whole batch for an open partition',
    )
    const log = this.log
    if (log.damage !== null) {
      return { kind: 'damaged', offset: log.damage.offset, nextReadableOffset: log.damage.nextReadableOffset }
    }
    const { state } = this.keeper
    const role = this.#role
    if (state === null || role?.kind !== 'leader') return { kind: 'loading' }
    const baseOffset = log.endOffset
    const appendedAt = log.clock.stampMs(log.appendedAtMax)
    const expiryMs = this.config.idempotencyMs
    const verdict = judge(state, batch, { baseOffset, appendedAt, expectOffset: offer.expectOffset ?? null, expiryMs })
    if (verdict !== null) return verdict
    if (offer.isRetiring === true) return { kind: 'retiring' }
    assignLeaderHeader(batch, 0, baseOffset, appendedAt, this.#leaderEpoch)
    log.append(batch)
    this.keeper.apply(batch, 0, batch.length)
    if (role.inSync.hasFollowers) this.#onChange('appended')
    const lastOffset = baseOffset + lastOffsetDeltaOf(batch, 0)
    return { kind: 'appended', baseOffset, lastOffset, count: recordCountOf(batch, 0), appendedAt }
  }

  /** Settles when the batch that ends with this offset is committed, or will not be while this replica leads. */
  whenCommitted(lastOffset: number): 'committed' | Promise<CommitFate> {
    if (lastOffset >= this.highWatermark && this.#isClosed && !this.#isAlone) return Promise.resolve('lead-ended')
    if (lastOffset >= this.highWatermark && this.#isFrozen) return Promise.resolve('too-few-in-sync')
    return this.watermark.wait(lastOffset)
  }

  /** Tells `waiter`, of a batch above the high watermark, what became of it: a promise a batch would cost more than its append. */
  tellCommitted(waiter: CommitWaiter): void {
    if (this.#isFrozen) waiter.settle('too-few-in-sync')
    else this.watermark.add(waiter)
  }

  /** No other replica has a say in what is committed. */
  get #isAlone(): boolean {
    return this.inSync !== null && !this.inSync.hasFollowers
  }

  /** Nothing is committed at present: fewer replicas are in sync than must be. */
  get #isFrozen(): boolean {
    return this.inSync?.isBelowMin ?? false
  }

  /** As `tellCommitted`, of a batch above `syncedEnd`, once it is on this replica's own disk. */
  tellSynced(waiter: CommitWaiter): void {
    this.#synced.add(waiter)
  }

  /** A waiter that `tellSynced` was given, and that is not told yet, is not told any more. */
  forgetSynced(waiter: CommitWaiter): void {
    this.#synced.forget(waiter)
  }

  /** A waiter that `tellCommitted` was given, and that is not told yet, is not told any more. */
  forget(waiter: CommitWaiter): void {
    this.watermark.forget(waiter)
  }

  /** Requests that wait for a commit. */
  get waiterCount(): number {
    return this.watermark.waiterCount + this.#synced.waiterCount
  }

  // --- housekeeping ----------------------------------------------------------------------------------------------------

  /** Seals by age, applies retention where this replica leads, and expires producers and keys. */
  async maintain(): Promise<void> {
    await this.#housekeeping.maintain(this.config, this.retainedEnd, this.isLeading)
  }

  get isCompactionDue(): boolean {
    return !this.#isClosed && this.log.compactor.isDue(this.lastStableOffset, this.stableEnd)
  }

  /** Runs beside appends and reads, and ends when the partition is closed. */
  async compact(): Promise<void> {
    const { lastStableOffset: upTo, stableEnd, config, keeper } = this
    const { isAborted } = keeper.transactions
    const options = { upTo, stableEnd, markersEnd: keeper.savedStart, identityMs: config.idempotencyMs, isAborted }
    if (this.isCompactionDue) await this.log.compactor.run(options)
  }

  /**
   * Durable here when resolved to `trimmed`; `tellTrimmed` tells of the other replicas. The caller has checked
   * that it is not above the high watermark.
   */
  async trim(beforeOffset: number): Promise<TrimOutcome> {
    assert(beforeOffset <= this.highWatermark, 'only what is committed is trimmed')
    const outcome = await this.#housekeeping.trim(beforeOffset)
    if (outcome === 'trimmed' && (this.inSync?.hasFollowers ?? false)) this.#onChange('appended')
    return outcome
  }

  /**
   * Writes and syncs what was appended, and a snapshot, so that the next start reads little. Housekeeping under way is
   * finished first and none begins any more: the folder may be gone once this resolves.
   */
  async close(): Promise<void> {
    if (this.#isClosed) return this.#housekeeping.idle()
    this.#isClosed = true
    // Of a replica with others what is not committed by now may never be; alone, closing commits it.
    if (!this.#isAlone) this.endWaiting()
    await this.#housekeeping.close(async () => {
      await this.#cuts.idle()
      await this.keeper.loaded()
      await this.log.close()
      await this.keeper.close(this.highWatermark)
      this.endWaiting()
    })
  }

  // --- what the log tells ----------------------------------------------------------------------------------------------

  onDurable(end: number): void {
    if (this.isLeading) this.#synced.advance(end)
    this.#advance()
    if (this.following !== null) this.#onChange('synced')
  }

  onRefused(from: number): void {
    // A follower that begins within its leader's first batch takes all of that batch: its high watermark lies above the base of it.
    const isEmptied = !this.isLeading && from === this.log.startOffset
    this.watermark.refuse(isEmptied ? Math.max(from, this.watermark.value) : from)
    if (this.isLeading) this.#synced.refuse(from)
    this.keeper.drop(from)
    if (!this.#isClosed) void this.keeper.reload().then(() => this.#onChange('refused'))
    this.#onChange('committed')
  }

  onRoll(end: number): void {
    this.#housekeeping.rolled(end)
    this.keeper.rolled()
    this.keeper.saveCommitted(this.highWatermark)
  }

  /** Raises the high watermark as far as the role allows. */
  #advance(): void {
    const end = Math.max(this.#committedEnd(), this.log.startOffset)
    const isRisen = end > this.watermark.value
    if (isRisen) this.watermark.advance(end)
    const start = this.following?.startToReach ?? Math.min(this.inSync?.highestStart ?? 0, this.highWatermark)
    if (start > this.log.startOffset && !this.#isRaising) void this.#raiseStart(start)
    if (this.#starts.waiterCount > 0) this.#noteStarts()
    if (!isRisen) return
    this.keeper.saveCommitted(end)
    this.#onChange('committed')
  }

  #committedEnd(): number {
    return this.following?.committedEnd ?? this.inSync?.committedEnd(this.log.durableEnd) ?? -1
  }
}
