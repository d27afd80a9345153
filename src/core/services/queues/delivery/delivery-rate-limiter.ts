// A token bucket that enforces a queue's `ratePerS`. The rate is replicated with the queue's settings, but the tokens
// are soft state of the coordinator. A coordinator that loads a rate-limited queue starts with an empty bucket, so a
// failover or a restart never lets the queue exceed its rate.

import { isBugInjected } from '../../../foundation/base/index.ts'

/**
 * Determines the bucket's capacity, which is one token plus the tokens that accrue in this time. The extra capacity
 * prevents short delays from lowering the rate.
 */
const BURST_MS = 100

export class DeliveryRateLimiter {
  #tokens: number
  #refilledAtMs: number

  constructor(initially: 'empty' | 'full', nowMs: number) {
    this.#tokens = initially === 'empty' ? 0 : Infinity
    this.#refilledAtMs = nowMs
  }

  /** Returns the number of records that may be delivered at the monotonic time `nowMs`. */
  available(ratePerS: number, nowMs: number): number {
    if (NARU_INJECT_BUGS && isBugInjected('ignore-queue-rate')) return Infinity
    this.#tokens = Math.min(capacityAt(ratePerS), this.#tokens + (ratePerS * (nowMs - this.#refilledAtMs)) / 1_000)
    this.#refilledAtMs = nowMs
    return Math.max(0, Math.floor(this.#tokens))
  }

  isFull(ratePerS: number, nowMs: number): boolean {
    this.available(ratePerS, nowMs)
    return this.#tokens >= capacityAt(ratePerS)
  }

  /** Deducts delivered records from the token count that `available` last returned. */
  consume(count: number): void {
    this.#tokens -= count
  }

  /** Returns the monotonic time at which the next record may be delivered. */
  nextTokenAtMs(ratePerS: number): number {
    return this.#refilledAtMs + Math.max(1, Math.ceil(((1 - this.#tokens) * 1_000) / ratePerS))
  }
}

function capacityAt(ratePerS: number): number {
  return 1 + (ratePerS * BURST_MS) / 1_000
}
