// What each principal may take of this broker: so much in a second, and so many things that last at the same time. It is counted by each
// broker for itself: who spreads over three brokers may take three times as much. A short request beyond it is refused; what streams goes
// on more slowly. The flags of the broker say it for everybody, and a key may have other numbers.
//
// A bucket holds two seconds' worth, so bursts pass. What is taken is only known afterwards, so a bucket may owe; nothing is given until it
// does not any more.

import type { Quota } from '../../core/access/index.ts'
import { Problem } from '../wire/index.ts'

export type Metered = 'requests' | 'produceBytes' | 'fetchBytes'

/** 0 is without bound. */
export type Rates = Readonly<Required<Quota>>

const BURST_S = 2
/** Principals that are counted at once. A stranger makes up no principals, but may come from many addresses. */
const ALLOWANCES_MAX = 10_000
/** An answer that is held back looks again this often, so that it ends soon when its client has gone. */
const LOOK_MS = 1_000
/** Nobody knows when something that lasts will end. */
const WAITING_AGAIN_MS = 1_000

interface Bucket {
  perS: number
  left: number
  atMs: number
}

export class Allowance {
  readonly #buckets: Readonly<Record<Metered, Bucket>>
  readonly #nowMs: () => number
  #rates: Rates
  /** Of the key, and what `#rates` were made with. */
  #own: Quota | undefined
  #waitingCount = 0

  constructor(rates: Rates, own: Quota | undefined, nowMs: () => number) {
    const bucket = (perS: number): Bucket => ({ perS, left: perS * BURST_S, atMs: nowMs() })
    this.#rates = { ...rates, ...own }
    this.#own = own
    this.#nowMs = nowMs
    const { requestsPerS, produceBytesPerS, fetchBytesPerS } = this.#rates
    this.#buckets = {
      requests: bucket(requestsPerS),
      produceBytes: bucket(produceBytesPerS),
      fetchBytes: bucket(fetchBytesPerS),
    }
  }

  get rates(): Rates {
    return this.#rates
  }

  /** The key has another quota since. What is under way goes on under it. */
  renew(rates: Rates, own: Quota | undefined): void {
    if (own === this.#own) return
    this.#own = own
    this.#rates = { ...rates, ...own }
    this.#buckets.requests.perS = this.#rates.requestsPerS
    this.#buckets.produceBytes.perS = this.#rates.produceBytesPerS
    this.#buckets.fetchBytes.perS = this.#rates.fetchBytesPerS
  }

  /** Whether there is nothing to come back for: whoever comes later gets a full one all the same. */
  get isFull(): boolean {
    const buckets = Object.values(this.#buckets)
    const isRested = buckets.every((bucket) => bucket.perS === 0 || this.#leftOf(bucket) >= bucket.perS * BURST_S)
    return this.#waitingCount === 0 && isRested
  }

  /** Something that lasts has begun (1) or ended (-1): a socket, a stream, a request that waits. */
  waits(change: 1 | -1): void {
    this.#waitingCount += change
  }

  /** Null: one more may last. */
  waitingRefusal(): Problem | null {
    const { waiting } = this.#rates
    if (waiting === 0 || this.#waitingCount < waiting) return null
    const detail =
      `You have reached the quota of ${waiting} concurrent WebSockets, streams and long-polling requests on this ` +
      'broker. Close one and retry.'
    const numbers = { quota: 'waiting', limit: waiting, retryAfterMs: WAITING_AGAIN_MS }
    return new Problem('quota', detail, numbers, 'none', { 'retry-after': String(WAITING_AGAIN_MS / 1_000) })
  }

  /** Null: there is something left. */
  refusal(metered: Metered): Problem | null {
    const waitMs = this.waitMs(metered)
    if (waitMs === 0) return null
    const { perS } = this.#buckets[metered]
    const detail =
      `You have exceeded the quota of ${perS} ${WORDS[metered]} per second on this broker. The request had no ` +
      'effect. Retry after the time in Retry-After.'
    const numbers = { quota: metered, limitPerS: perS, retryAfterMs: waitMs }
    return new Problem('quota', detail, numbers, 'none', { 'retry-after': String(Math.ceil(waitMs / 1_000)) })
  }

  take(metered: Metered, amount: number): void {
    const bucket = this.#buckets[metered]
    if (bucket.perS > 0) bucket.left = this.#leftOf(bucket) - amount
  }

  /** How long until something is left. */
  waitMs(metered: Metered): number {
    const bucket = this.#buckets[metered]
    if (bucket.perS === 0) return 0
    const left = this.#leftOf(bucket)
    return left > 0 ? 0 : Math.ceil((-left * 1_000) / bucket.perS) + 1
  }

  /** Takes it, and resolves when something is left, or when `isOver` says that nobody waits any more. */
  async pace(metered: Metered, amount: number, isOver: () => boolean = () => false): Promise<void> {
    this.take(metered, amount)
    for (let waitMs = this.waitMs(metered); waitMs > 0 && !isOver(); waitMs = this.waitMs(metered)) {
      await Bun.sleep(Math.min(waitMs, LOOK_MS))
    }
  }

  #leftOf(bucket: Bucket): number {
    const nowMs = this.#nowMs()
    bucket.left = Math.min(bucket.perS * BURST_S, bucket.left + ((nowMs - bucket.atMs) * bucket.perS) / 1_000)
    bucket.atMs = nowMs
    return bucket.left
  }
}

const WORDS = { requests: 'requests', produceBytes: 'produced bytes', fetchBytes: 'fetched bytes' }

export class Quotas {
  readonly #rates: Rates
  readonly #boundsAll: boolean
  readonly #nowMs: () => number
  readonly #allowances = new Map<string, Allowance>()

  constructor(rates: Rates, nowMs: () => number) {
    const { waiting: _, ...perS } = rates
    this.#rates = rates
    this.#boundsAll = Object.values(perS).some((most) => most > 0)
    this.#nowMs = nowMs
  }

  /** Whether there is anything to count. `isFree`: access is open, where what lasts has the bounds of the broker alone. */
  counts(own: Quota | undefined, isFree: boolean): boolean {
    return !isFree || own !== undefined || this.#boundsAll
  }

  of(who: string, own?: Quota): Allowance {
    const known = this.#allowances.get(who)
    known?.renew(this.#rates, own)
    if (known !== undefined) return known
    if (this.#allowances.size >= ALLOWANCES_MAX) this.#forget()
    const allowance = new Allowance(this.#rates, own, this.#nowMs)
    this.#allowances.set(who, allowance)
    return allowance
  }

  /** Those who have been quiet; the oldest where there are none. */
  #forget(): void {
    for (const [who, allowance] of this.#allowances) if (allowance.isFull) this.#allowances.delete(who)
    const [oldest] = this.#allowances.keys()
    if (this.#allowances.size >= ALLOWANCES_MAX) this.#allowances.delete(oldest)
  }
}
