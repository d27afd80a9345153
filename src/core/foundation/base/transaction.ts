// Transaction types shared by the transaction state machine and the data paths. They are in `base` because a state
// machine may not import `contracts`.

/** The credentials that a producer presents for a transaction. Each transaction has its own credentials. */
export interface TransactionId {
  readonly producerId: number
  readonly producerEpoch: number
  /** 64 random bits in hex. */
  readonly token: string
}

/**
 * The cause of a transaction's end:
 * - `holder`: its own producer ended it.
 * - `successor`: another client took over its name or the partitions that it consumed.
 * - `time-out`: its timeout expired.
 * - `operator`: an operator ended it.
 * - `broker-gone`: the broker that ran it was lost.
 */
export type TransactionEndCause = 'holder' | 'successor' | 'time-out' | 'operator' | 'broker-gone'

export type TransactionRefusal =
  | { readonly kind: 'unknown-transaction' }
  /** A newer transaction has begun with the same name. */
  | { readonly kind: 'transaction-fenced'; readonly currentEpoch: number }
  | { readonly kind: 'transaction-ended'; readonly isCommitted: boolean; readonly by: TransactionEndCause | null }
  /** The transaction ended so long ago that its outcome is no longer retained. */
  | { readonly kind: 'transaction-expired' }
  | { readonly kind: 'too-many-transactions'; readonly transactionsMax: number }
  | { readonly kind: 'transaction-too-large'; readonly what: 'partitions' | 'groups'; readonly max: number }
  /** The Idempotency-Key was already used with different records. */
  | { readonly kind: 'request-conflict' }
  /** The request with this Idempotency-Key committed, but the data loss at `lossEpoch` may have discarded its records. */
  | { readonly kind: 'request-lost'; readonly lossEpoch: number }
