// Token buckets that enforce one rate limit of a queue. `ratePerKeyPerS` has a bucket for each recently served key, and
// `ratePerS` has one for `ALL_KEYS_HASH`. A bucket is represented by the monotonic time at which it was last empty.

import { isBugInjected, limits } from '../../../foundation/base/index.ts'
import { NO_KEY_HASH } from '../machine/key-index.ts'

/** A bucket holds one token plus the tokens that accrue in this time, so that short delays do not lower the rate. */
const BURST_MS = 100

export class RateLimiter {
  /** The buckets that may not be full, least recently used first. */
  readonly buckets = new Map<number, number>()
  readonly #ratePerS: () => number | null
  /** The bucket of every key without its own, until `#sharedUntilMs`. After that, such keys have a full bucket. */
  #sharedEmptyAtMs = -Infinity
  #sharedUntilMs = -Infinity

  constructor(ratePerS: () => number | null) {
    this.#ratePerS = ratePerS
  }

  /** The time in which one token accrues, or 0 if there is no limit. */
  get #intervalMs(): number {
    if (NARU_INJECT_BUGS && isBugInjected('ignore-queue-rate')) return 0
    return 1_000 / (this.#ratePerS() ?? Infinity)
  }

  /** Assumes that every key has just used up its rate. */
  emptyAll(nowMs: number): void {
    this.#sharedEmptyAtMs = nowMs
    this.#sharedUntilMs = nowMs + this.#intervalMs + BURST_MS
  }

  /** Returns the number of records of a key that may be delivered. Records without a key have no limit. */
  available(keyHash: number, nowMs: number): number {
    const intervalMs = this.#intervalMs
    if (intervalMs === 0 || keyHash === NO_KEY_HASH) return Infinity
    return Math.max(0, Math.floor((nowMs - this.#emptyAtMs(keyHash, nowMs)) / intervalMs))
  }

  nextTokenAtMs(keyHash: number, nowMs: number): number {
    return Math.max(nowMs + 1, Math.ceil(this.#emptyAtMs(keyHash, nowMs) + this.#intervalMs))
  }

  consume(keyHash: number, count: number, nowMs: number): void {
    const intervalMs = this.#intervalMs
    for (const [oldest, emptyAtMs] of this.buckets) {
      if (emptyAtMs + intervalMs + BURST_MS > nowMs) break
      this.buckets.delete(oldest)
    }
    if (intervalMs === 0 || keyHash === NO_KEY_HASH) return
    const emptyAtMs = Math.min(nowMs, this.#emptyAtMs(keyHash, nowMs) + count * intervalMs)
    this.buckets.delete(keyHash)
    this.buckets.set(keyHash, emptyAtMs)
  }

  #emptyAtMs(keyHash: number, nowMs: number): number {
    let atMs = this.buckets.get(keyHash)
    // At the limit, a further key waits until the oldest bucket is full and can be dropped.
    if (this.buckets.size >= limits.QUEUE_RATE_LIMITED_KEYS_MAX) atMs ??= this.buckets.values().next().value! + BURST_MS
    atMs ??= nowMs < this.#sharedUntilMs ? this.#sharedEmptyAtMs : -Infinity
    return Math.max(atMs, nowMs - this.#intervalMs - BURST_MS)
  }
}
