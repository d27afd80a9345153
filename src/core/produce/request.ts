// What a produce request asks, what it answers, and what a session needs of the broker around it.

import type { TopicId } from '../base/index.ts'
import type { TopicImage } from '../cluster/index.ts'
import type { Codec } from '../ports/index.ts'
import type { Wake, PartitionResult, ProduceRefusal, AppendPlace, TransactionHandle } from '../contracts/index.ts'
import type { TopicRoute } from '../replicas/index.ts'
import type { Builders } from './builders.ts'

export interface ProduceRequest {
  topic: string
  /** From the URL; null: by key, or sticky. */
  partition: number | null
  acks: 'all' | '1' | '0'
  /** How long to wait for the acknowledgement; null: until it is known. */
  timeoutMs: number | null
  /** Append batches as they fill, rather than all at the end. */
  streaming: boolean
  /** Compare-and-append: the offset the first record must get. Needs `partition`. */
  expectOffset: number | null
  /** Needs `partition`. */
  producer: { id: number; epoch: number; sequence: number } | null
  idempotency: RequestKey | null
  /** How long readers get those records that do not say it themselves; absent: as long as they are there. */
  ttlMs?: number | undefined
  /** Of all its records, as `sharedHeaders` makes them. Stored batches are not changed. */
  headers?: Uint8Array | undefined
  /** The records are those of a transaction, and readable once it has committed. Needs `acks` of all. */
  transaction?: TransactionHandle | null
  /** Of records that a topic has taken, made by the broker: its headers may make them larger than the topic takes from others. */
  readonly isCopy?: boolean
  /** Whether whoever asks may create the topic, where it is not there and a produce creates topics. */
  mayCreate(): boolean
  /** Why whoever asks may not write under this producer id with this epoch. Absent: nobody does. */
  producerRefusal?: (producerId: number, producerEpoch: number) => 'producer-unknown' | 'foreign-producer' | null
  /** The topic has been created for this request already, by the broker that passed it on. */
  isTopicNew?: boolean
}

export interface RequestKey {
  /** 16 bytes over topic, principal and key. */
  keyHash: Uint8Array
  /** Start of each lane's digest: of the whole body where that is known, else 0. */
  bodySeed: bigint
}

export interface ProduceOutcome {
  topic: TopicImage
  created: boolean
  /** Every record had been kept by an earlier request with the same key. */
  replayed: boolean
  /** Records kept: by this request, or by an earlier one with its key. */
  count: number
  partitions: PartitionResult[]
  refusal: ProduceRefusal | null
  /** Ordinal within the request of the first record that was not kept, when refused. */
  firstUnaccepted: number | null
}

export interface AppendedBatch extends PartitionResult {
  /** Ordinal within the request of the batch's first record. */
  firstRecord: number
}

/** What a session needs of the broker around it. */
export interface ProduceHost {
  readonly codec: Codec
  nowMs(): number
  /** Of the cluster. */
  readonly featureLevel: number
  readonly builders: Builders
  /** The topic as it is now; null: it is gone. */
  route(topicId: TopicId): TopicRoute | null
  /** Turns once for each sticky batch, so that keyless load spreads. */
  nextSticky(): number
  /** A partition that another broker leads, for the batches of one request. Null: the topic has no such partition. */
  placeThere(route: TopicRoute, partition: number, request: ProduceRequest): AppendPlace | null
  /** Resolves to null once the partition is certain to hear how the transaction ends, so that records of it may go there. */
  joinTransaction(transaction: TransactionHandle, topicId: TopicId, partition: number): Promise<ProduceRefusal | null>
  /** What may refuse an append here before it is tried. */
  appendRefusal(place: AppendPlace): ProduceRefusal | null
  /** Resolves when the high watermark of the partition rises, at the deadline, or when the broker closes. */
  advanced(place: AppendPlace, deadlineMs: number): Promise<Wake>
  monotonicMs(): number
  expired(promise: Promise<unknown>, timeoutMs: number): Promise<boolean>
}
