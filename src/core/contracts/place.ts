// A place: one partition as the data paths use it, wherever its leader is. `here` it is a replica of this broker that leads; `there` it is
// a standing read, or a pipe of batches, at the broker that leads (places/). Fetch sessions and produce requests hold one for each
// partition they have to do with, and call both alike.

import type { TopicId, Uses } from '../base/index.ts'
import type { TopicImage } from '../cluster/index.ts'
import type { LogLending } from '../log/index.ts'
import type { Appended, AppendRefusal, CommitFate, CommitWaiter } from '../partition/index.ts'
import type { WaitingRoom } from './waiting.ts'
import type { FetchRefusal, PlaceRefusal, ProduceRefusal, ReplicaRefusal } from './refusal.ts'

/** What came of a read. `archive-unavailable`: the records are archived, and the storage does not give them at present. */
export type Lending = LogLending | { readonly kind: 'archive-unavailable' }

/** A partition as it is read. */
export interface Place {
  readonly topicId: TopicId
  readonly partition: number
  /** The broker whose replica is read; null: none has been found yet. */
  readonly servedBy: number | null
  /** Where readers park. Woken when there is more to be read, or the place ends. */
  readonly room: WaitingRoom
  readonly startOffset: number
  /** Every record below it is committed. */
  readonly highWatermark: number
  /** Behind the last record that readers see: only aborted records and markers lie between it and `readableEnd`. */
  readonly visibleEnd: number
  /** Every record below it is archived, and does not change any more. 0: none is, as far as is known here. */
  readonly sealedEnd: number
  /** Where the read stands is known. There it is not before its leader has answered. */
  readonly isPlaced: boolean
  /** The partition or its topic is gone, or is led by another broker than before. */
  readonly isRemoved: boolean
  /** The retirement of the partition has come to its end. */
  readonly isRetired: boolean
  /**
   * How far it is read: below it is also known what became of the transactions, unless their records are read all the same
   * (`isUncommitted`). Where it is below the high watermark, a transaction holds readers back.
   */
  readableEnd(isUncommitted: boolean): number
  /** Why nothing can be read any more. Null: it can. */
  removal(topic: TopicImage): PlaceRefusal | null
  /** Why it cannot be read on at this offset, where the leader has said so. */
  problemAt(offset: number): FetchRefusal | null
  /** What a request is told that has waited too long for what is on its way. */
  late(): FetchRefusal
  /** Whether `lend` can give what is at this offset. Of what is led elsewhere: whether it has arrived. */
  isAtHand(offset: number): boolean
  /** Whether something may be on its way, so that a reader at this offset is not known to be at the end. */
  isPending(offset: number): boolean
  /** The epoch of the leader that appended the record at `offset`; below 0 where that is not known. */
  epochAt(offset: number): number
  /** Stored bytes between two offsets, roughly. */
  bytesBetween(from: number, to: number): number
  /** When a batch with this stamp was appended, by the wall clock. */
  wallMsOf(appendedAt: number): number
  /** Lends whole batches from the one that holds `from`, at once or in a later turn. Empty ones stand for what readers do not see. */
  lend(from: number, bytesMax: number, use: Uses<Uint8Array>, isUncommitted: boolean): Lending | Promise<Lending>
  /** The same partition, to be read from `offset` on by another session. */
  fork(topic: TopicImage, offset: number): Place
  /** The session is over. */
  leave(): void
}

/** What a batch comes to. `kept`: appended, and committed where that was asked for; `appended` waits for its commit. */
export type Offered =
  | Appended
  | AppendRefusal
  | ReplicaRefusal
  | { kind: 'kept'; baseOffset: number; lastOffset: number; count: number; appendedAt: number }
  | { kind: 'refused'; refusal: ProduceRefusal }

/** A partition as one produce request appends to it. */
export interface AppendPlace {
  readonly partition: number
  /** It is a replica of this broker: its disk is what may be full. */
  readonly isHere: boolean
  /** Where a batch waits for the one before it in its producer's numbering. There the leader waits. */
  readonly room: WaitingRoom
  /** There it is a promise; several may be under way, and are taken in order. */
  append(batch: Uint8Array, expectOffset: number | null): Offered | Promise<Offered>
  /** Whether an appended batch is kept as safely as `acks` asks. */
  isAcknowledged(lastOffset: number, acks: 'all' | '1' | '0'): boolean
  /** Tells `waiter`, of a batch that is not as safe yet as `acks` asks, what becomes of it. */
  tellAcknowledged(waiter: CommitWaiter, acks: 'all' | '1' | '0'): void
  forget(waiter: CommitWaiter, acks: 'all' | '1' | '0'): void
  /** Resolves when all that has been appended so far is committed, or was refused. */
  settled(): Promise<void>
  /** What is told of a batch that was appended and is not committed. */
  refusalOf(fate: Exclude<CommitFate, 'committed'>): ProduceRefusal
  /** The request is over. */
  end(): void
}
