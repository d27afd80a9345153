// The commands of the transaction machine, and every reply there is. Refusals are values of the same closed union and mean that nothing was
// changed. All commands but `begin` may be repeated: the same again has no second effect.

import type { TopicId, Ending, TransactionId, TransactionRefusal } from '../../base/index.ts'
import type { Runner, TransactionChanged } from './records.ts'

/** Begins a transaction. One of the same name that is open is aborted first, since its holder was replaced. */
export interface Begin {
  readonly kind: 'begin'
  readonly name: string | null
  /** The principal that begins it, where callers are told apart. A name is its own: others use the same without meeting it. */
  readonly owner?: string | undefined
  /** Of a transaction that is one request. */
  readonly runner?: Runner | undefined
  readonly timeoutMs: number
  /** Taken where no known producer id can be used again. Null: `needs-producer-id` is answered then. */
  readonly fresh: FreshProducer | null
  /** Joined at once. */
  readonly partitions: readonly JoinedPartition[]
  /** Of a one-shot transaction that may be sent again; null: of any other. */
  readonly request: RequestDigest | null
}

/** A producer id that nobody has used, and what its tokens are made of: 128 unpredictable bits in hex. */
export interface FreshProducer {
  readonly producerId: number
  readonly secret: string
}

export interface JoinedPartition {
  readonly topicId: TopicId
  readonly partition: number
}

/** An Idempotency-Key with its principal, hashed, and a digest of what was sent under it; both in hex. */
export interface RequestDigest {
  readonly keyHash: string
  readonly digest: string
}

/** Partitions get records of the transaction, and groups offsets, only once this is committed: the end reaches every one that is named. */
export interface JoinTransaction {
  readonly kind: 'join'
  readonly id: TransactionId
  readonly partitions: readonly JoinedPartition[]
  readonly groups: readonly string[]
}

/** Decides the transaction. */
export interface EndTransaction {
  readonly kind: 'end'
  /** Only its holder needs the token. */
  readonly id: Omit<TransactionId, 'token'> & { readonly token: string | null }
  readonly by: Exclude<Ending, 'time-out' | 'broker-gone'>
  readonly isCommitted: boolean
  /** What a repeat of a one-shot transaction is answered with. */
  readonly result: string | null
}

export type TransactionCommand =
  | Begin
  | JoinTransaction
  | EndTransaction
  | { readonly kind: 'describe'; readonly id: EndTransaction['id'] }
  /** Every partition and group of the transaction has its end. */
  | { readonly kind: 'complete'; readonly producerId: number; readonly producerEpoch: number }
  /** The broker that ran it is gone. */
  | { readonly kind: 'orphaned'; readonly producerId: number; readonly producerEpoch: number }
  /** Its holder has not ended it in time. */
  | { readonly kind: 'time-out'; readonly producerId: number; readonly producerEpoch: number }
  /** Nobody has used the producer id for long. */
  | { readonly kind: 'forget'; readonly producerId: number; readonly producerEpoch: number }
  | { readonly kind: 'forget-request'; readonly keyHash: string }

export type TransactionReply =
  | { readonly kind: 'begun'; readonly id: TransactionId; readonly expiresAt: number }
  | { readonly kind: 'needs-producer-id' }
  /** The one before it of the same name or Idempotency-Key has to end first: it is being ended. */
  | { readonly kind: 'wait-for'; readonly producerId: number; readonly producerEpoch: number }
  /** The one-shot transaction of this key has committed. */
  | { readonly kind: 'request-kept'; readonly result: string }
  | { readonly kind: 'joined' }
  /** It is decided, now or by an earlier command; `isComplete`: every partition and group has its end. */
  | { readonly kind: 'ended'; readonly isCommitted: boolean; readonly isComplete: boolean }
  | { readonly kind: 'described'; readonly transaction: TransactionChanged }
  | { readonly kind: 'done' }
  | TransactionRefusal
