// Sizes the batches of `transact` so that their transactions fit the limit of a proxy or the broker on request bodies.

import { NaruError } from '../naru-error.ts'

/** The limit doubles after this many commits, because a few large records may have lowered it. */
const GROWTH_COMMITS = 100

export class TransactionSizer {
  recordsMax = Infinity
  #commitCount = 0

  committed(): void {
    if (++this.#commitCount % GROWTH_COMMITS === 0) this.recordsMax *= 2
  }

  /** Returns true if a smaller batch may avoid the error. The following batches are then smaller. */
  shrinkAfter(error: unknown, recordCount: number): boolean {
    if (!(error instanceof NaruError) || error.code !== 'body-too-large' || recordCount < 2) return false
    this.recordsMax = Math.ceil(recordCount / 2)
    this.#commitCount = 0
    return true
  }
}
