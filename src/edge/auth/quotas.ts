// Per-principal quotas: request and byte rates, and the number of concurrent long-lived requests. Each broker counts
// independently, so a client of three brokers gets three times the quota. Short requests over the quota are rejected,
// and streams are throttled. Broker flags set the defaults, which a key can override.
//
// Each token bucket holds two seconds of quota to allow bursts. Usage is known only afterwards, so a bucket can go
// negative. Nothing is admitted until it is positive again.

import type { Quota } from '../../core/foundation/access/index.ts'
import { ADMIN_PRINCIPAL, ANONYMOUS_PRINCIPAL } from '../../core/cluster/metadata/index.ts'
import { Problem } from '../wire/index.ts'

export type QuotaDimension = 'requests' | 'socketOperations' | 'produceBytes' | 'fetchBytes'

/** Quota limits. A value of 0 means unlimited. */
export type QuotaLimits = Readonly<Required<Quota> & { socketOperationsPerS?: number }>

const BURST_S = 2
/**
 * Maximum number of clients whose usage is tracked. An unauthenticated client cannot create new principals, but it can
 * connect from many addresses.
 */
const ALLOWANCES_MAX = 10_000
/** How often a throttled response checks whether its client has disconnected. */
const THROTTLE_CHECK_INTERVAL_MS = 1_000
/**
 * The Retry-After delay for a request that exceeds the concurrency quota. It is a constant, because the broker cannot
 * predict when a long-lived request will end.
 */
const CONCURRENCY_RETRY_AFTER_MS = 1_000

interface Bucket {
  perS: number
  left: number
  atMs: number
}

export class PrincipalQuota {
  /** The principal, followed by the address of an anonymous client. Empty for a webhook and for `tickets`. */
  readonly owner: string
  readonly #defaults: QuotaLimits
  readonly #buckets: Readonly<Record<QuotaDimension, Bucket>>
  readonly #nowMs: () => number
  #rates: QuotaLimits
  /** The key's own quota overrides, from which `#rates` was computed. */
  #keyQuota: Quota | undefined
  #waitingCount = 0
  #tickets: PrincipalQuota | null = null
  /** The quota of the principal whose `tickets` this is, or null. */
  #issuer: PrincipalQuota | null = null

  constructor(rates: QuotaLimits, own: Quota | undefined, nowMs: () => number, owner = '') {
    this.owner = owner
    this.#defaults = rates
    const bucket = (perS: number): Bucket => ({ perS, left: perS * BURST_S, atMs: nowMs() })
    this.#rates = { ...rates, ...own }
    this.#keyQuota = own
    this.#nowMs = nowMs
    const { requestsPerS, produceBytesPerS, fetchBytesPerS } = this.#rates
    this.#buckets = {
      requests: bucket(requestsPerS),
      socketOperations: bucket(rates.socketOperationsPerS ?? 0),
      produceBytes: bucket(produceBytesPerS),
      fetchBytes: bucket(fetchBytesPerS),
    }
  }

  get rates(): QuotaLimits {
    return this.#rates
  }

  /**
   * The quota of the principal's plain tickets. They share the broker's default limits with the principal. While its key
   * has a quota of its own, they have the default limits to themselves.
   */
  get tickets(): PrincipalQuota {
    if (this.#tickets === null) {
      this.#tickets = new PrincipalQuota(this.#defaults, undefined, this.#nowMs)
      this.#tickets.#issuer = this
    }
    return this.#tickets
  }

  /** The quota that this one's usage counts against at the moment. */
  get #charged(): PrincipalQuota {
    return this.#issuer !== null && this.#issuer.#keyQuota === undefined ? this.#issuer : this
  }

  /** The number of long-lived requests that count against this quota. */
  get #chargedWaitingCount(): number {
    const tickets = this.#tickets
    return this.#waitingCount + (tickets !== null && tickets.#charged === this ? tickets.#waitingCount : 0)
  }

  /** Applies a changed key quota, including to requests in progress. */
  renew(own: Quota | undefined): void {
    if (own === this.#keyQuota) return
    this.#keyQuota = own
    this.#rates = { ...this.#defaults, ...own }
    this.#buckets.requests.perS = this.#rates.requestsPerS
    this.#buckets.produceBytes.perS = this.#rates.produceBytesPerS
    this.#buckets.fetchBytes.perS = this.#rates.fetchBytesPerS
  }

  /**
   * Whether all token buckets are full and no long-lived request is open. If so, evicting this client's entry loses no
   * information.
   */
  get isFull(): boolean {
    const buckets = Object.values(this.#buckets)
    const isRested = buckets.every((bucket) => bucket.perS === 0 || this.#refill(bucket) >= bucket.perS * BURST_S)
    return this.#waitingCount === 0 && isRested && this.#tickets?.isFull !== false
  }

  /** Yields the use of the `waiting` quota, and that of the plain tickets if they have their own. */
  *waitingUses(): Iterable<{ readonly used: number; readonly max: number }> {
    const { waiting } = this.#rates
    if (this.#charged === this && waiting > 0) yield { used: this.#chargedWaitingCount, max: waiting }
    if (this.#tickets !== null) yield* this.#tickets.waitingUses()
  }

  /** Counts the start (1) or end (-1) of a socket, stream or long poll. */
  countLongLived(change: 1 | -1): void {
    this.#waitingCount += change
  }

  /** Returns a quota error if the concurrency limit is reached, or null if another long-lived request is allowed. */
  waitingRefusal(): Problem | null {
    const { waiting } = this.#rates
    if (waiting === 0 || this.#charged.#chargedWaitingCount < waiting) return null
    const detail =
      `You have reached the quota of ${waiting} concurrent WebSockets, streams and long-polling requests on this ` +
      'broker. Close one and retry.'
    const numbers = { quota: 'waiting', limit: waiting, retryAfterMs: CONCURRENCY_RETRY_AFTER_MS }
    return new Problem('quota', detail, numbers, 'none', { 'retry-after': String(CONCURRENCY_RETRY_AFTER_MS / 1_000) })
  }

  /** Returns a quota error if the bucket is empty, or null otherwise. */
  refusal(metered: QuotaDimension): Problem | null {
    const waitMs = this.waitMs(metered)
    if (waitMs === 0) return null
    const { perS } = this.#charged.#buckets[metered]
    const detail =
      `You have exceeded the quota of ${perS} ${UNIT_LABELS[metered]} per second on this broker. The request had no ` +
      'effect. Retry after the time in Retry-After.'
    const numbers = { quota: metered, limitPerS: perS, retryAfterMs: waitMs }
    return new Problem('quota', detail, numbers, 'none', { 'retry-after': String(Math.ceil(waitMs / 1_000)) })
  }

  take(metered: QuotaDimension, amount: number): void {
    const bucket = this.#charged.#buckets[metered]
    if (bucket.perS > 0) bucket.left = this.#refill(bucket) - amount
  }

  /** Returns the time until the bucket is positive again. */
  waitMs(metered: QuotaDimension): number {
    const bucket = this.#charged.#buckets[metered]
    if (bucket.perS === 0) return 0
    const left = this.#refill(bucket)
    return left > 0 ? 0 : Math.ceil((-left * 1_000) / bucket.perS) + 1
  }

  /** Charges `amount`, then waits until the bucket is positive or `isOver` returns true. */
  async throttle(metered: QuotaDimension, amount: number, isOver: () => boolean = () => false): Promise<void> {
    this.take(metered, amount)
    for (let waitMs = this.waitMs(metered); waitMs > 0 && !isOver(); waitMs = this.waitMs(metered)) {
      await Bun.sleep(Math.min(waitMs, THROTTLE_CHECK_INTERVAL_MS))
    }
  }

  #refill(bucket: Bucket): number {
    const nowMs = this.#nowMs()
    bucket.left = Math.min(bucket.perS * BURST_S, bucket.left + ((nowMs - bucket.atMs) * bucket.perS) / 1_000)
    bucket.atMs = nowMs
    return bucket.left
  }
}

const UNIT_LABELS = {
  requests: 'requests',
  socketOperations: 'WebSocket operations',
  produceBytes: 'produced bytes',
  fetchBytes: 'fetched bytes',
}

/** The part of an authenticated caller that selects its quota. */
interface MeteredCaller {
  readonly principal: string
  readonly isAnonymous: boolean
  readonly permissions: {
    readonly quota?: Quota | undefined
    readonly isQuotaWaived?: boolean
    readonly isFree: boolean
    readonly ended: Problem | null
  }
}

export class QuotaRegistry {
  readonly #rates: QuotaLimits
  readonly #hasDefaultRateLimit: boolean
  readonly #nowMs: () => number
  readonly #allowances = new Map<string, PrincipalQuota>()

  constructor(rates: QuotaLimits, nowMs: () => number) {
    const { waiting: _, ...perS } = rates
    this.#rates = rates
    this.#hasDefaultRateLimit = Object.values(perS).some((most) => most > 0)
    this.#nowMs = nowMs
  }

  /**
   * Returns whether the caller's usage must be tracked. If access is open (`isFree`), usage is tracked only if rate
   * limits are configured or the API key has its own quota. Without tracking, only the broker-wide limits apply to
   * long-lived requests.
   */
  needsTracking(own: Quota | undefined, isFree: boolean): boolean {
    return !isFree || own !== undefined || this.#hasDefaultRateLimit
  }

  /** Returns null if no quota applies. The admin key is exempt, so that an operator can always regain access. */
  ofCaller(caller: MeteredCaller, addressOf: () => string): PrincipalQuota | null {
    if (caller.principal === ADMIN_PRINCIPAL) return null
    const { quota, isQuotaWaived, isFree, ended } = caller.permissions
    // Check whether any quota applies before looking up the client address, because the lookup requires a system call.
    if (!this.needsTracking(quota, isFree)) return null
    if (caller.isAnonymous) return this.of(`${caller.principal} ${addressOf()}`)
    // A credential that has ended does not know the key's quota, which the key's other secrets still use.
    if (ended !== null) return this.#allowances.get(caller.principal) ?? null
    const allowance = this.of(caller.principal, quota)
    return isQuotaWaived === true ? allowance.tickets : allowance
  }

  /** Returns the usage of `who`, and applies `own` to all of its connections. */
  of(who: string, own?: Quota): PrincipalQuota {
    const known = this.#allowances.get(who)
    known?.renew(own)
    if (known !== undefined) return known
    if (this.#allowances.size >= ALLOWANCES_MAX) this.#evict()
    const allowance = new PrincipalQuota(this.#rates, own, this.#nowMs, who)
    this.#allowances.set(who, allowance)
    return allowance
  }

  /** Yields the use of each `waiting` quota. Anonymous clients are left out, because any stranger can fill their own. */
  *waitingUses(): Iterable<{ readonly used: number; readonly max: number; readonly principal: string }> {
    for (const [principal, allowance] of this.#allowances) {
      if (principal.startsWith(ANONYMOUS_PRINCIPAL)) continue
      for (const use of allowance.waitingUses()) if (use.used > 0) yield { ...use, principal }
    }
  }

  /** Evicts idle entries, or the oldest entry if none is idle. */
  #evict(): void {
    for (const [who, allowance] of this.#allowances) if (allowance.isFull) this.#allowances.delete(who)
    const [oldest] = this.#allowances.keys()
    if (this.#allowances.size >= ALLOWANCES_MAX) this.#allowances.delete(oldest)
  }
}
