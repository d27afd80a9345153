// Identifies a transaction outside its coordinator.

import type { TransactionId } from '../../foundation/base/index.ts'

/** A transaction id together with the `__transactions` partition that coordinates the transaction. */
export interface TransactionHandle extends TransactionId {
  readonly coordinator: number
}
