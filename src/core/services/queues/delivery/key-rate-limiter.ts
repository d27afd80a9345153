// Enforces a queue's `ratePerKeyPerS` with a token bucket for each recently served key. A bucket is dropped only when it
// is full again. After a load, all keys start with an empty bucket, so a failover never lets a key exceed its rate.

import { limits } from '../../../foundation/base/index.ts'
import { DeliveryRateLimiter } from './delivery-rate-limiter.ts'
import { NO_KEY_HASH } from '../machine/key-index.ts'

export class KeyRateLimiter {
  /** The buckets by key hash, least recently used first. */
  readonly #buckets = new Map<number, DeliveryRateLimiter>()
  readonly #initially: 'empty' | 'full'
  readonly #startedAtMs: number
  /** Stands for every key without a bucket. */
  readonly #unused: DeliveryRateLimiter
  /** The earliest monotonic time at which a key that was denied since `startRound` may be served. */
  nextTokenAtMs = Infinity

  constructor(initially: 'empty' | 'full', nowMs: number) {
    this.#initially = initially
    this.#startedAtMs = nowMs
    this.#unused = new DeliveryRateLimiter(initially, nowMs)
  }

  get bucketCount(): number {
    return this.#buckets.size
  }

  startRound(ratePerS: number, nowMs: number): void {
    this.nextTokenAtMs = Infinity
    for (const [keyHash, bucket] of this.#buckets) {
      if (!bucket.isFull(ratePerS, nowMs)) break
      this.#buckets.delete(keyHash)
    }
  }

  /** Returns the number of records of a key that may be delivered. */
  available(keyHash: number, ratePerS: number, nowMs: number): number {
    const own = this.#buckets.get(keyHash)
    const mustWait = own === undefined && this.#buckets.size >= limits.QUEUE_RATE_LIMITED_KEYS_MAX
    const bucket = mustWait ? this.#buckets.values().next().value! : (own ?? this.#unused)
    const tokens = mustWait ? 0 : bucket.available(ratePerS, nowMs)
    if (tokens === 0) this.nextTokenAtMs = Math.min(this.nextTokenAtMs, bucket.nextTokenAtMs(ratePerS))
    return tokens
  }

  consume(keyHash: number, ratePerS: number, nowMs: number): void {
    // Records without a key have no limit. Their bucket would be overdrawn, and keep all later ones from being dropped.
    if (keyHash === NO_KEY_HASH) return
    const bucket = this.#buckets.get(keyHash) ?? new DeliveryRateLimiter(this.#initially, this.#startedAtMs)
    bucket.available(ratePerS, nowMs)
    bucket.consume(1)
    this.#buckets.delete(keyHash)
    this.#buckets.set(keyHash, bucket)
  }
}
