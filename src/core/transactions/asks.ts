// What the edge can ask of transactions, and what it is told.

import type { TransactionId } from '../base/index.ts'
import type { OffsetCommit, GroupsRefusal } from '../groups/index.ts'
import type { EndTransaction, JoinedPartition, RequestDigest } from './machine/commands.ts'
import type { Runner, TransactionChanged } from './machine/records.ts'
import type { TransactionHandle } from '../contracts/index.ts'

/** A group has refused the offsets, as it would refuse a commit of them. */
export interface OffsetsRefusal {
  readonly kind: 'offsets-refused'
  readonly refusal: GroupsRefusal
}

export interface BeginAsk {
  readonly name: string | null
  /** Who begins it, where callers are told apart: a name is of its principal. */
  readonly owner?: string | undefined
  /** Of a transaction that this broker runs from its beginning to its end. */
  readonly runner?: Runner | undefined
  readonly timeoutMs: number
  /** How long to wait for the end of an earlier transaction of the same name or key. */
  readonly waitMs: number
  readonly partitions: readonly JoinedPartition[]
  readonly request: RequestDigest | null
}

export type Begun =
  | { readonly kind: 'begun'; readonly handle: TransactionHandle; readonly expiresAt: number }
  /** It was done by an earlier request with the same key, and this was its result. */
  | { readonly kind: 'request-kept'; readonly result: string }

/** `isVisible`: every partition and group knows of the end, so that readers see it. */
export interface Ended {
  readonly kind: 'ended'
  readonly isCommitted: boolean
  readonly isVisible: boolean
}

export interface JoinAsk {
  readonly id: TransactionId
  readonly partitions: readonly JoinedPartition[]
  readonly groups: readonly string[]
}

export interface EndAsk {
  readonly id: EndTransaction['id']
  readonly by: EndTransaction['by']
  readonly isCommitted: boolean
  /** What a repeat of a one-shot transaction is answered with. */
  readonly result: string | null
  readonly waitMs: number
}

export interface OffsetsAsk {
  readonly group: string
  readonly member: string | null
  readonly generation: number | null
  /** Who asks, where callers are told apart: a member answers to the principal that joined it. */
  readonly by?: string
  readonly offsets: readonly OffsetCommit[]
}

/** A transaction as operators see it. */
export interface DescribedTransaction extends Pick<
  TransactionChanged,
  ('producerId' | 'producerEpoch' | 'name' | 'state' | 'by') | ('partitions' | 'groups' | 'startedAt' | 'timeoutMs')
> {
  readonly coordinator: number
}
