// How a transaction is named outside of its coordinator.

import type { TransactionId } from '../base/index.ts'

/** A transaction as its holder names it: with the partition of `__transactions` that coordinates it. */
export interface TransactionHandle extends TransactionId {
  readonly coordinator: number
}
