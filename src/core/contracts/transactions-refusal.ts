// Every reason for which a call about a transaction is refused, or a record that was to go into one.

import type { TransactionRefusal } from '../base/index.ts'
import type { CoordinatorRefusal } from './coordinator-refusal.ts'

export type TransactionsRefusal =
  | TransactionRefusal
  | CoordinatorRefusal
  /** The cluster has brokers that know no transactions, or has not been told that all do. */
  | { readonly kind: 'transactions-need-upgrade'; readonly featureLevel: number; readonly needed: number }
  /** The one before it of the same name or key has not ended in time. */
  | TransactionPending

interface TransactionPending {
  readonly kind: 'transaction-pending'
  /** Its coordinator does not say so itself: whoever has asked it does. */
  readonly coordinator?: number
  readonly producerId: number
  readonly producerEpoch: number
}
