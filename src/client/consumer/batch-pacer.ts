// Sizes the batches of a group member so that its handler finishes each one before the group removes the member.

/** How much a batch may exceed those measured so far, because a few fast records say little about the next ones. */
const GROWTH_MAX = 4

export class BatchPacer {
  readonly #pollMs: number
  readonly #rebalanceMs: number
  #fastestBatchMs = Infinity
  /** The number of records that the handler is expected to process in time. At least 1. */
  recordsMax = 1
  /** Whether a batch has exceeded `pollMs`. Its records return as one batch, which must then be split. */
  hasTimedOut = false

  constructor(pollMs: number, rebalanceMs: number) {
    this.#pollMs = pollMs
    this.#rebalanceMs = rebalanceMs
  }

  recordBatch(records: number, elapsedMs: number): void {
    if (records === 0) return
    this.#fastestBatchMs = Math.min(this.#fastestBatchMs, elapsedMs)
    // A handler that is too slow for a rebalance with any batch must still be able to catch up.
    const targetMs = Math.min(this.#pollMs / 2, Math.max(this.#rebalanceMs / 2, 2 * this.#fastestBatchMs))
    const fitting = Math.ceil((records * targetMs) / Math.max(elapsedMs, 1))
    this.recordsMax = Math.min(fitting, Math.max(this.recordsMax, GROWTH_MAX * records))
    this.hasTimedOut ||= elapsedMs >= this.#pollMs
  }
}
