// One partition that this broker leads, as the data paths hold it: the open partition, the room where its readers park, and why it takes
// nothing any more once that is so. Requests may hold a replica beyond its end; they are told by `removal` and by every append.

import { isInternalName, isPlanted, type TopicId, type Uses } from '../base/index.ts'
import type { TopicImage } from '../cluster/index.ts'
import type {
  Appended,
  AppendRefusal,
  CommitFate,
  CommitWaiter,
  HeldKey,
  Partition,
  PartitionStatus,
} from '../partition/index.ts'
import { isControl, recordCountOf } from '../record/index.ts'
import type { DiskSpace } from '../volume/index.ts'
import type { AppendPlace, Lending, ProduceRefusal, ReplicaRefusal } from '../contracts/index.ts'
import type { TopicTraffic, Traffic } from './traffic.ts'
import { ReadReplica } from './read-replica.ts'
import type { ArchiveTier } from './archive-tier.ts'

export interface ReplicaContext {
  /** Of this broker. */
  readonly nodeId: number
  readonly traffic: Traffic
  readonly space: DiskSpace
  /** The high watermark has risen, appended batches were refused, or the replica has ended. */
  readonly onAdvance: (replica: ReadReplica) => void
  /**
   * Whether this broker may still answer as a leader. One that the controller has not heard for nearly a session may have been replaced
   * without knowing: what it appended then would be acknowledged (acks=1), and truncated later.
   */
  readonly hasLease: () => boolean
  /** Whether this broker leads the partition at this moment: the controller is asked. */
  readonly leadsNow: (topicId: TopicId, partition: number) => Promise<boolean>
}

export class Replica extends ReadReplica implements AppendPlace {
  /** Called when the high watermark has risen, appended batches were refused, or the replica takes no more of them. */
  onMove: (() => void) | null = null
  readonly #context: ReplicaContext
  /** It takes no new records. */
  isRetiring = false
  /** Null: nothing of the partition is archived, nor shall be. */
  archive: ArchiveTier | null = null
  readonly isInternal: boolean
  readonly #ofTopic: TopicTraffic

  constructor(topic: TopicImage, partition: number, live: Partition, context: ReplicaContext) {
    super(topic, partition, live, context.nodeId)
    this.isInternal = isInternalName(topic.name)
    this.#context = context
    this.#ofTopic = context.traffic.topic(topic.name)
    live.hasOlderArchived = () => this.archive?.mayAdjoin ?? false
  }

  append(batch: Uint8Array, expectOffset: number | null): Appended | AppendRefusal | ReplicaRefusal {
    if (this.ending !== null) return { kind: this.ending }
    if (!this.#context.hasLease()) return { kind: 'lead-ended' }
    // What ends a transaction is no new record.
    const isRetiring = this.isRetiring && !isControl(batch, 0)
    const offer = expectOffset === null ? { isRetiring } : { isRetiring, expectOffset }
    const appended = this.live.append(batch, offer)
    // A retry will succeed after the repair, or after another replica has taken over.
    if (appended.kind === 'damaged' && (this.repairing !== null || !this.isLastCopy)) return { kind: 'loading' }
    if (!this.isInternal) this.#count(appended, batch)
    return appended
  }

  #count({ kind }: Appended | AppendRefusal, batch: Uint8Array): void {
    const { traffic } = this.#context
    if (kind === 'duplicate') traffic.replayedBySequence++
    if (kind !== 'appended') return
    traffic.producedBatches++
    const records = recordCountOf(batch, 0)
    traffic.producedRecords += records
    traffic.producedBytes += batch.length
    this.#ofTopic.producedRecords += records
    this.#ofTopic.producedBytes += batch.length
  }

  /** The high watermark has risen, or appended batches were refused. */
  moved(): void {
    this.onMove?.()
    this.#context.onAdvance(this)
  }

  /** Nothing is appended from here on, and whoever waits for records looks again. */
  endTaking(end: ReplicaRefusal['kind']): void {
    this.ending ??= end
    this.archive?.end()
    this.moved()
  }

  get mayBeBehind(): boolean {
    return false
  }

  isConfirmed(): Promise<boolean> {
    return this.#context.leadsNow(this.topicId, this.partition)
  }

  get leaderEpoch(): number {
    return this.live.leaderEpoch
  }

  // --- reads, also of what is archived ---------------------------------------------------------------------------------

  override get startOffset(): number {
    return this.archive?.startOffset ?? this.live.startOffset
  }

  override get starting(): Promise<boolean> | null {
    return this.archive === null || this.archive.isKnown ? null : this.archive.known()
  }

  override get status(): PartitionStatus {
    const { status } = this.live
    return this.archive === null
      ? status
      : { ...status, startOffset: this.startOffset, localStartOffset: status.startOffset }
  }

  protected override lendAny(
    from: number,
    bytesMax: number,
    use: Uses<Uint8Array>,
    isUncommitted: boolean,
  ): Lending | Promise<Lending> {
    const { archive } = this
    if (archive === null) return super.lendAny(from, bytesMax, use, isUncommitted)
    if (from < this.live.startOffset) return archive.lend(from, bytesMax, use)
    const lending = this.live.lend(from, bytesMax, use, isUncommitted)
    // Retention may have gone past while the disk was read.
    const lent = (one: Lending): Lending | Promise<Lending> =>
      one.kind === 'below-start' ? archive.lend(from, bytesMax, use) : one
    return lending instanceof Promise ? lending.then(lent) : lent(lending)
  }

  override offsetAtTime(ms: number): number | Promise<number | null> {
    const local = this.live.offsetAtTime(ms)
    return this.archive === null ? local : this.#archivedAtTime(this.archive, ms, local)
  }

  async #archivedAtTime(archive: ArchiveTier, ms: number, local: number | Promise<number>): Promise<number | null> {
    return archive.offsetAtTime(this.live.stampOf(ms), await local)
  }

  override offsetOfLast(count: number, isUncommitted: boolean): number | Promise<number> {
    const local = this.live.offsetOfLast(count, isUncommitted)
    return this.archive === null ? local : this.#archivedLast(this.archive, count, local, isUncommitted)
  }

  /** What the log on disk lacks of them lies in the archive. Where records have been left out, it has fewer than offsets. */
  async #archivedLast(
    archive: ArchiveTier,
    count: number,
    late: number | Promise<number>,
    isUncommitted: boolean,
  ): Promise<number> {
    const local = await late
    const { startOffset } = this.live
    const missing = count - (this.live.readableEnd(isUncommitted) - local)
    const isHere = local > startOffset || missing <= 0
    return isHere || !(await archive.known()) ? local : archive.offsetOfLast(missing)
  }

  override bytesBetween(from: number, to: number): number {
    const local = this.live.bytesBetween(from, to)
    const { startOffset } = this.live
    return this.archive === null || from >= startOffset
      ? local
      : local + this.archive.bytesBetween(from, Math.min(to, startOffset))
  }

  // --- as a source of the archive --------------------------------------------------------------------------------------

  get localStartOffset(): number {
    return this.live.startOffset
  }

  override get sealedEnd(): number {
    return this.archive?.endOffset ?? 0
  }

  get archivableEnd(): number {
    return this.live.archivableEnd
  }

  localBytesBetween(from: number, to: number): number {
    return this.live.bytesBetween(from, to)
  }

  /** As readers see them, from the disk of this broker. */
  lendLocal(from: number, bytesMax: number, use: Uses<Uint8Array>): Lending | Promise<Lending> {
    return this.live.lend(from, bytesMax, use)
  }

  /** All below is in the archive: retention may take it from here. */
  archivedTo(endOffset: number): void {
    this.live.archivedEnd = endOffset
  }

  // --- as a place to append to -----------------------------------------------------------------------------------------

  get isHere(): boolean {
    return true
  }

  end(): void {}

  // --- producers and commits -------------------------------------------------------------------------------------------

  /** True while the state of producers and keys is read again. */
  get isLoading(): boolean {
    return this.live.isLoading
  }

  keyHeld(keyHash: Uint8Array): HeldKey | null {
    return this.live.keyHeld(keyHash)
  }

  /** Until it has heard that another one leads. */
  get isLeading(): boolean {
    return this.live.isLeading
  }

  /** This broker leads, and others are assigned replicas of the partition too. */
  get isReplicated(): boolean {
    return this.live.inSync?.hasFollowers ?? false
  }

  /** Replicas in sync, this one among them. */
  get inSyncCount(): number {
    return this.live.inSync?.isr.length ?? 1
  }

  /** With fewer replicas in sync nothing is committed. */
  get minInSync(): number {
    return this.live.inSync?.assignment.minInSync ?? 1
  }

  /**
   * This leader does not know how far the partition is committed: it is new and has not committed anything of its own yet, or it may have
   * been replaced without knowing.
   */
  get isCommitUnknown(): boolean {
    return this.live.isCommitUnknown || !this.#context.hasLease()
  }

  whenCommitted(lastOffset: number): 'committed' | Promise<CommitFate> {
    return this.live.whenCommitted(lastOffset)
  }

  /** Whether a batch is kept as safely as `acks` asks: on this broker's disk, or committed. */
  isAcknowledged(lastOffset: number, acks: 'all' | '1' | '0'): boolean {
    return lastOffset < (isForAll(acks) ? this.live.highWatermark : this.live.syncedEnd)
  }

  /** Tells `waiter`, of a batch that is not as safe yet as `acks` asks, what becomes of it. */
  tellAcknowledged(waiter: CommitWaiter, acks: 'all' | '1' | '0'): void {
    if (isForAll(acks)) this.live.tellCommitted(waiter)
    else this.live.tellSynced(waiter)
  }

  forget(waiter: CommitWaiter, acks: 'all' | '1' | '0'): void {
    if (isForAll(acks)) this.live.forget(waiter)
    else this.live.forgetSynced(waiter)
  }

  /** Requests that wait for a commit. */
  get waiterCount(): number {
    return this.live.waiterCount
  }

  /** Resolves when all that has been appended so far is committed, or was refused by the disk; at once where this replica leads no more. */
  async settled(): Promise<void> {
    const { endOffset } = this.live
    if (endOffset > 0 && this.ending === null) await this.live.whenCommitted(endOffset - 1)
  }

  /** Why a batch that was appended is not answered for. */
  refusalOf(fate: Exclude<CommitFate, 'committed'>): ProduceRefusal {
    if (fate === 'disk-full') return this.diskLow()
    return { kind: 'commit-unknown', reason: fate === 'lead-ended' ? fate : 'not-enough-replicas' }
  }

  diskLow(): ProduceRefusal {
    return {
      kind: 'disk-low',
      freeBytes: this.#context.space.freeBytes,
      freeBytesMin: this.#context.space.freeBytesMin,
    }
  }

  /** What is archived goes first: its start is what every later leader begins with. */
  async trim(beforeOffset: number): ReturnType<Partition['trim']> {
    if (this.archive !== null && !(await this.archive.raiseStart(beforeOffset))) return 'uncommitted'
    return this.live.trim(beforeOffset)
  }

  /** Tells `waiter` once every replica in sync has stored a start above its offset, or this one leads no more. */
  tellTrimmed(waiter: CommitWaiter): void {
    this.live.tellTrimmed(waiter)
  }

  forgetTrimmed(waiter: CommitWaiter): void {
    this.live.forgetTrimmed(waiter)
  }

  /** A round of housekeeping, as `Maintenance` does them in turn. */
  maintain(): Promise<void> {
    return this.live.maintain()
  }
}

/** Whether an answer waits for all replicas in sync, and not for this broker's disk alone. */
function isForAll(acks: 'all' | '1' | '0'): boolean {
  return acks === 'all' && !(NARU_PLANTS && isPlanted('answer-before-watermark'))
}
