// Transaction types shared by the transaction state machine and the data paths. They are in `base` because a state
// machine may not import `contracts`.

/** What its holder shows: no transaction before or after it has the same. */
export interface TransactionId {
  readonly producerId: number
  readonly producerEpoch: number
  /** 64 unpredictable bits in hex. */
  readonly token: string
}

/**
 * Who ended it: its holder, whoever took over its name or the partitions that it had consumed, the time it had, an operator, or the end
 * of the broker that ran it.
 */
export type Ending = 'holder' | 'successor' | 'time-out' | 'operator' | 'broker-gone'

export type TransactionRefusal =
  | { readonly kind: 'unknown-transaction' }
  /** Another transaction has begun under its name. */
  | { readonly kind: 'transaction-fenced'; readonly currentEpoch: number }
  | { readonly kind: 'transaction-ended'; readonly isCommitted: boolean; readonly by: Ending | null }
  /** It ended so long ago that it is not known any more how. */
  | { readonly kind: 'transaction-expired' }
  | { readonly kind: 'too-many-transactions'; readonly transactionsMax: number }
  | { readonly kind: 'transaction-too-large'; readonly what: 'partitions' | 'groups'; readonly max: number }
  /** The same Idempotency-Key came with other records. */
  | { readonly kind: 'request-conflict' }
