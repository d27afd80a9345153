// One partition that is open on this broker, as readers hold it, whatever its role: its offsets, its committed records, and the room where
// they park. Readers may hold it beyond its end, and are told by `removal`. There are two kinds: a `Replica` leads, and a `FollowedReplica`
// is for those that ask for the nearest.

import type { TopicId, Uses } from '../base/index.ts'
import type { TopicImage } from '../cluster/index.ts'
import type { Damage, LogRead, VisitBatch } from '../log/index.ts'
import type { Partition, PartitionStatus } from '../partition/index.ts'
import {
  WaitingRoom,
  type Lending,
  type Place,
  type FetchRefusal,
  type PlaceRefusal,
  type ReplicaRefusal,
} from '../contracts/index.ts'

export abstract class ReadReplica implements Place {
  readonly topicId: TopicId
  readonly partition: number
  /** This broker. */
  readonly servedBy: number
  readonly room = new WaitingRoom()
  protected readonly live: Partition
  /** No other replica has what this one has: see `HeldPartition.isLastCopy`. */
  isLastCopy = true
  /** Set while readers should wait for a repair. Resolves when the repair has ended or they should wait no longer. */
  repairing: Promise<void> | null = null
  /** Null: it can be read. */
  protected ending: ReplicaRefusal['kind'] | null = null

  protected constructor(topic: TopicImage, partition: number, live: Partition, nodeId: number) {
    this.topicId = topic.id
    this.partition = partition
    this.live = live
    this.servedBy = nodeId
  }

  /** What lies behind its end may be there at the leader. */
  abstract get mayBeBehind(): boolean

  /** How far it is committed is not known yet, so no place can be told from there. */
  abstract get isCommitUnknown(): boolean

  /** Whether this is a new leader whose high watermark is only a lower bound: records above it may be acknowledged. */
  get isEndUnknown(): boolean {
    return this.live.isCommitUnknown
  }

  /** Resolves to whether it is known where the partition begins. Null: it is, and `startOffset` says it. */
  get starting(): Promise<boolean> | null {
    return null
  }

  /** Resolves to whether this replica has the role at this moment in which it is read here, as the controller says. */
  abstract isConfirmed(): Promise<boolean>

  /** It has another role, or is not there any more, or the broker closes. */
  get hasEnded(): boolean {
    return this.ending !== null
  }

  /** Its removal, or the topic's, is committed, or it has another role. Requests that still hold the replica are told so. */
  get isRemoved(): boolean {
    return this.ending !== null && this.ending !== 'closing'
  }

  /** Its retirement has come to its end. */
  get isRetired(): boolean {
    return this.ending === 'partition-removed'
  }

  /** Null: it is there. */
  removal({ name: topic, partitions }: TopicImage): PlaceRefusal | null {
    if (!this.isRemoved) return null
    if (this.ending === 'topic-removed') return { kind: 'unknown-topic', topic, recentlyDeleted: true }
    if (this.ending === 'lead-ended') return { kind: 'not-leader', topic, leader: null }
    return { kind: 'unknown-partition', topic, partition: this.partition, partitionCount: partitions.length - 1 }
  }

  /** Of its files. */
  get folder(): string {
    return this.live.folder
  }

  // --- offsets and values ----------------------------------------------------------------------------------------------

  get startOffset(): number {
    return this.live.startOffset
  }

  /** For so long after a key is deleted the log says so. */
  get deleteRetentionMs(): number {
    return this.live.deleteRetentionMs
  }

  /** Behind the last record appended, which may not be committed yet. */
  get endOffset(): number {
    return this.live.endOffset
  }

  /** Every record below it is committed, and only these are read by clients. */
  get highWatermark(): number {
    return this.live.highWatermark
  }

  get visibleEnd(): number {
    return this.live.visibleEnd
  }

  readableEnd(isUncommitted: boolean): number {
    return this.live.readableEnd(isUncommitted)
  }

  get status(): PartitionStatus {
    return this.live.status
  }

  get lastAppendedAt(): number | null {
    return this.live.lastAppendedAt
  }

  /** Of the log on disk. */
  get bytes(): number {
    return this.live.bytes
  }

  get damage(): Damage | null {
    return this.live.damage
  }

  /** Of what is not committed here another leader may have something else. */
  epochAt(offset: number): number {
    return offset < this.highWatermark ? this.live.epochAt(offset) : -1
  }

  endOffsetOfEpoch(epoch: number): { epoch: number; endOffset: number } | null {
    return this.live.endOffsetOfEpoch(epoch)
  }

  get sealedEnd(): number {
    return 0
  }

  wallMsOf(appendedAt: number): number {
    return this.live.wallMsOf(appendedAt)
  }

  /** Null: only the archive knows, and it does not answer. */
  offsetAtTime(ms: number): number | Promise<number | null> {
    return this.live.offsetAtTime(ms)
  }

  offsetOfLast(count: number, isUncommitted: boolean): number | Promise<number> {
    return this.live.offsetOfLast(count, isUncommitted)
  }

  bytesBetween(from: number, to: number): number {
    return this.live.bytesBetween(from, to)
  }

  // --- reads -----------------------------------------------------------------------------------------------------------

  read(from: number, bytesMax: number): LogRead | Promise<LogRead> {
    return this.live.read(from, bytesMax)
  }

  /**
   * From here on readers wait. What is damaged on this disk is whole at another replica, where they are about to be sent: nobody is to pass
   * over it, nor over what lies behind. Where there is no other, they are told of the damage and read on behind it.
   */
  get #heldFrom(): number {
    return this.damage !== null && (!this.isLastCopy || this.repairing !== null) ? this.damage.offset : Infinity
  }

  lend(from: number, bytesMax: number, use: Uses<Uint8Array>, isUncommitted: boolean): Lending | Promise<Lending> {
    const lending = this.lendAny(from, bytesMax, use, isUncommitted)
    return lending instanceof Promise ? lending.then((late) => this.#orWait(late)) : this.#orWait(lending)
  }

  /** The files of a replica that has ended may be gone under a read. Its reader goes on elsewhere. */
  #orWait(lending: Lending): Lending {
    if (lending.kind !== 'damaged') return lending
    return this.ending !== null || lending.offset >= this.#heldFrom ? { kind: 'nothing' } : lending
  }

  protected lendAny(
    from: number,
    bytesMax: number,
    use: Uses<Uint8Array>,
    isUncommitted: boolean,
  ): Lending | Promise<Lending> {
    return this.live.lend(from, bytesMax, use, isUncommitted)
  }

  scan(from: number, upTo: number, visit: VisitBatch): Promise<void> {
    return this.live.scan(from, upTo, visit)
  }

  // --- as a place that is here: all of it is at hand, and it outlives the requests that use it ---------------------------

  get isPlaced(): boolean {
    return true
  }

  problemAt(): FetchRefusal | null {
    return null
  }

  late(): FetchRefusal {
    return { kind: 'loading' }
  }

  isAtHand(offset: number): boolean {
    return offset < this.#heldFrom
  }

  isPending(offset: number): boolean {
    return offset >= this.#heldFrom || (this.isEndUnknown && offset >= this.live.lastStableOffset)
  }

  fork(): this {
    return this
  }

  leave(): void {}
}
