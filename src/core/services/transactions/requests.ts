// Request and response types of the transaction service.

import { isKafkaProducerId, type TransactionId } from '../../foundation/base/index.ts'
import type { OffsetCommit, GroupServiceRefusal } from '../groups/index.ts'
import type { EndTransactionCommand, TransactionPartition, IdempotentRequestDigest } from './machine/commands.ts'
import type { TransactionOwnerBroker, TransactionStateRecord } from './machine/records.ts'
import type { TransactionHandle } from '../../data/contracts/index.ts'

/** Reports that a group rejected the offsets of a transaction, and contains the group's error. */
export interface TransactionOffsetsRefusal {
  readonly kind: 'offsets-refused'
  readonly refusal: GroupServiceRefusal
}

export interface BeginTransactionRequest {
  readonly name: string | null
  /**
   * The calling principal. Absent if the cluster does not distinguish between clients. Transaction names are scoped to
   * their principal.
   */
  readonly owner?: string | undefined
  /** Set if this broker runs the transaction from begin to end. */
  readonly runner?: TransactionOwnerBroker | undefined
  readonly timeoutMs: number
  /** How long to wait for an earlier transaction with the same name or idempotency key to end. */
  readonly waitMs: number
  readonly partitions: readonly TransactionPartition[]
  /** Groups to add immediately. */
  readonly groups?: readonly string[] | undefined
  readonly request: IdempotentRequestDigest | null
}

export type TransactionBeginResult =
  | { readonly kind: 'begun'; readonly handle: TransactionHandle; readonly expiresAt: number }
  /** An earlier request with the same idempotency key has already committed with this result. */
  | { readonly kind: 'request-kept'; readonly result: string }

/**
 * The result of ending a transaction. `isVisible` is true once every partition and group has received the outcome, so
 * that readers see it.
 */
export interface TransactionEndResult {
  readonly kind: 'ended'
  readonly isCommitted: boolean
  readonly isVisible: boolean
}

/** The open transaction of a Kafka producer's session. */
export interface SessionTransaction extends Pick<
  TransactionStateRecord,
  'producerId' | 'producerEpoch' | 'partitions' | 'groups'
> {
  readonly kind: 'session-transaction'
  readonly coordinator: number
  /** The `producerEpoch` of the session's first transaction. */
  readonly firstEpoch: number
}

export interface JoinTransactionRequest {
  readonly id: TransactionId
  readonly partitions: readonly TransactionPartition[]
  readonly groups: readonly string[]
}

export interface EndTransactionRequest {
  readonly id: EndTransactionCommand['id']
  readonly by: EndTransactionCommand['by']
  readonly isCommitted: boolean
  /** The result to return for retries of a one-shot transaction. */
  readonly result: string | null
  readonly waitMs: number
}

export interface TransactionOffsetsRequest {
  readonly group: string
  readonly member: string | null
  readonly generation: number | null
  /**
   * The calling principal. Absent if the cluster does not distinguish between clients. Only the principal that added a
   * member to the group may act for that member.
   */
  readonly by?: string
  readonly offsets: readonly OffsetCommit[]
}

/** The description of a transaction that is shown to operators. */
export interface DescribedTransaction extends Pick<
  TransactionStateRecord,
  ('producerId' | 'producerEpoch' | 'name' | 'state' | 'by') | ('partitions' | 'groups' | 'startedAt' | 'timeoutMs')
> {
  readonly coordinator: number
}

/**
 * Whether a Kafka transaction is open within its timeout. That is no hang: Flink keeps one open from checkpoint to
 * checkpoint, and loses its records if an operator aborts it.
 */
export function isOpenAsPlanned(
  { producerId, state, startedAt, timeoutMs }: DescribedTransaction,
  nowMs: number,
): boolean {
  return state === 'open' && isKafkaProducerId(producerId) && nowMs - startedAt < timeoutMs
}
