// Sizes the batches of a group member so that its handler finishes each one before the group removes the member.

/** How much a batch may exceed those measured so far, because a few fast records say little about the next ones. */
const GROWTH_MAX = 4

export class BatchPacer {
  readonly #pollMs: number
  readonly #rebalanceMs: number
  /** The duration of the latest batch of one record. Smaller batches cannot save this time. */
  #singleRecordMs = 0
  /** The shortest duration since that batch. */
  #fastestBatchMs = Infinity
  /** The size of the latest batch of several records that exceeded `pollMs`. */
  #timedOutRecords = Infinity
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
    if (elapsedMs >= this.#pollMs) {
      this.hasTimedOut = true
      if (records > 1) this.#timedOutRecords = records
    } else if (records === 1) {
      this.#singleRecordMs = this.#fastestBatchMs = elapsedMs
    }
    this.#fastestBatchMs = Math.min(this.#fastestBatchMs, elapsedMs)
    // A handler that is too slow for a rebalance with any batch must still be able to catch up.
    const rebalanceTargetMs = Math.max(this.#rebalanceMs / 2, 2 * this.#fastestBatchMs)
    const targetMs = Math.min((this.#pollMs + this.#singleRecordMs) / 2, rebalanceTargetMs)
    const fitting = Math.floor((records * targetMs) / Math.max(elapsedMs, 1))
    // Only a larger batch shows whether the handler's time depends on the size.
    const triesLarger = elapsedMs < targetMs && records + 1 !== this.#timedOutRecords
    const wanted = Math.max(fitting, triesLarger ? records + 1 : 1)
    this.recordsMax = Math.min(wanted, Math.max(this.recordsMax, GROWTH_MAX * records))
  }
}
