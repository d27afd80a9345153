// Offsets that are pending in a transaction, while somebody waits for them. The group does not decide what becomes of them; it sees to it
// that somebody does. `Groups` is the only user.

import type { GroupTransaction } from './machine/commands.ts'

export interface TransactionEnds {
  /** Does nothing where it is decided already. */
  abortTransaction: (transaction: GroupTransaction) => void
  /** Whether everybody who has to do with it knows how it has ended. */
  isTransactionOver: (transaction: GroupTransaction) => Promise<boolean>
}

export class UndecidedOffsets {
  readonly #ends: TransactionEnds
  /** Drops what the transaction has pending in the group. */
  readonly #drop: (group: string, transaction: GroupTransaction) => Promise<unknown>
  readonly #pressed = new Set<string>()

  constructor(ends: TransactionEnds, drop: (group: string, transaction: GroupTransaction) => Promise<unknown>) {
    this.#ends = ends
    this.#drop = drop
  }

  /**
   * Unless the transaction is of who waits it is aborted: whoever had the partition before will not end it, or not soon. If it is over,
   * the offsets came after its end, to a group that was made or deleted meanwhile and did not know of it: nobody else would settle them.
   */
  async press(group: string, transaction: GroupTransaction, isOwn: boolean): Promise<void> {
    const name = `${group}/${transaction.producerId}/${transaction.producerEpoch}/${isOwn}`
    if (this.#pressed.has(name)) return
    this.#pressed.add(name)
    try {
      if (!isOwn) this.#ends.abortTransaction(transaction)
      if (await this.#ends.isTransactionOver(transaction)) await this.#drop(group, transaction)
    } finally {
      this.#pressed.delete(name)
    }
  }
}
