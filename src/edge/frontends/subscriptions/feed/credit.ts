// The flow-control credit that a client has granted to a subscription. Chunks are sent as long as the record balance
// and the byte balance are both positive, regardless of the chunk size. A balance may therefore become negative, and a
// record larger than the credit does not block the subscription.

import { limits } from '../../../../core/foundation/base/index.ts'

export class SubscriptionCredit {
  #records: number
  #bytes: number

  constructor(records: number, bytes: number) {
    this.#records = records
    this.#bytes = bytes
  }

  /** True if another chunk may be sent. */
  get isAvailable(): boolean {
    return this.#records > 0 && this.#bytes > 0
  }

  /** Adds credit. Returns false and changes nothing if either balance would exceed `CREDIT_MAX`. */
  grant(records: number, bytes: number): boolean {
    if (this.#records + records > limits.CREDIT_MAX || this.#bytes + bytes > limits.CREDIT_MAX) return false
    this.#records += records
    this.#bytes += bytes
    return true
  }

  /** Deducts a sent chunk from the balances, which may become negative. */
  spend(records: number, bytes: number): void {
    this.#records -= records
    this.#bytes -= bytes
  }
}
