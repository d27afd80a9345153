// Token buckets that enforce one rate limit of a queue. `ratePerKeyPerS` has a bucket for each recently served key, and
// `ratePerS` has one for `ALL_KEYS_HASH`. A bucket is represented by the monotonic time at which it was last empty.

import { assert, isBugInjected, limits } from '../../../foundation/base/index.ts'
import { NO_KEY_HASH } from '../machine/state/key-index.ts'
import type { QueueState } from '../machine/state/queue.ts'
import { ALL_KEYS_HASH, isLowRate } from '../machine/decisions/served-times.ts'

/** A bucket holds one token plus the tokens that accrue in this time, so that short delays do not lower the rate. */
const BURST_MS = 100

export class RateLimiter {
  /** The buckets that may not be full, least recently used first. */
  readonly buckets = new Map<number, number>()
  readonly #queue: QueueState
  readonly #setting: 'ratePerS' | 'ratePerKeyPerS'
  /** The bucket of every key without its own, until `#sharedUntilMs`. After that, such keys have a full bucket. */
  #sharedEmptyAtMs = -Infinity
  #sharedUntilMs = -Infinity

  constructor(queue: QueueState, setting: 'ratePerS' | 'ratePerKeyPerS') {
    this.#queue = queue
    this.#setting = setting
  }

  /** The time in which one token accrues, or 0 if there is no limit. */
  get #intervalMs(): number {
    if (NARU_INJECT_BUGS && isBugInjected('ignore-queue-rate')) return 0
    return 1_000 / (this.#queue.record?.settings[this.#setting] ?? Infinity)
  }

  /** Accounts for the deliveries of the previous coordinator. `now` is the wall-clock time, and `nowMs` the monotonic one. */
  restore(now: number, nowMs: number): void {
    const { settings, ratesSince = now } = this.#queue.record!
    if (settings[this.#setting] === null) return
    const isStored = isLowRate(settings[this.#setting]) && !(NARU_INJECT_BUGS && isBugInjected('empty-rate-buckets'))
    // Every key may have used up its rate just before the stored times begin.
    this.#sharedEmptyAtMs = nowMs - (isStored ? Math.max(0, now - ratesSince) : 0)
    this.#sharedUntilMs = this.#sharedEmptyAtMs + this.#intervalMs + BURST_MS
    for (const [keyHash, at] of isStored ? this.#queue.servedAt : [])
      if ((keyHash === ALL_KEYS_HASH) === (this.#setting === 'ratePerS'))
        this.buckets.set(keyHash, nowMs - Math.max(0, now - at))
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
    assert(count > 0, 'only a delivery uses tokens')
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

  /** Gives tokens back. A bucket still holds no more than its size. */
  refund(keyHash: number, count: number): void {
    const emptyAtMs = this.buckets.get(keyHash)
    if (emptyAtMs !== undefined) this.buckets.set(keyHash, emptyAtMs - count * this.#intervalMs)
  }

  #emptyAtMs(keyHash: number, nowMs: number): number {
    let atMs = this.buckets.get(keyHash)
    // At the limit, a further key waits until the oldest bucket is full and can be dropped.
    if (this.buckets.size >= limits.QUEUE_RATE_LIMITED_KEYS_MAX) atMs ??= this.buckets.values().next().value! + BURST_MS
    atMs ??= nowMs < this.#sharedUntilMs ? this.#sharedEmptyAtMs : -Infinity
    return Math.max(atMs, nowMs - this.#intervalMs - BURST_MS)
  }
}
