// Unblocks consumers that are waiting for the pending offsets of a transaction. The group does not decide the
// transaction's outcome, but makes sure that the transaction ends. Used only by the group service.

import type { GroupTransaction } from './machine/commands.ts'

export interface TransactionResolver {
  /** Aborts a transaction. Does nothing if its outcome is already decided. */
  abortTransaction: (transaction: GroupTransaction) => void
  /** Checks whether the transaction has ended and all participants have received its outcome. */
  isTransactionOver: (transaction: GroupTransaction) => Promise<boolean>
}

export class PendingOffsetResolver {
  readonly #ends: TransactionResolver
  /** Discards the offsets that the transaction has pending in the group. */
  readonly #drop: (group: string, transaction: GroupTransaction) => Promise<unknown>
  readonly #inProgress = new Set<string>()

  constructor(ends: TransactionResolver, drop: (group: string, transaction: GroupTransaction) => Promise<unknown>) {
    this.#ends = ends
    this.#drop = drop
  }

  /**
   * Resolves a transaction whose pending offsets block a member. If the transaction belongs to the partition's previous
   * owner (`isOwn` is false), it is aborted, because that owner is unlikely to end it soon.
   *
   * If the transaction has already completed, its pending offsets are discarded. Such offsets arrived late, at a group
   * that was created or deleted in the meantime, and would otherwise stay pending forever.
   */
  async forceResolution(group: string, transaction: GroupTransaction, isOwn: boolean): Promise<void> {
    const name = `${group}/${transaction.producerId}/${transaction.producerEpoch}/${isOwn}`
    if (this.#inProgress.has(name)) return
    this.#inProgress.add(name)
    try {
      if (!isOwn) this.#ends.abortTransaction(transaction)
      if (await this.#ends.isTransactionOver(transaction)) await this.#drop(group, transaction)
    } finally {
      this.#inProgress.delete(name)
    }
  }
}
