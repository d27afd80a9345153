// A circuit breaker for the endpoint of one queue. The endpoint counts as down after several records in a row have
// failed with errors that indicate an outage. Failures then no longer use up delivery attempts. What the queue sends
// next depends on the last failure:
//
// - If the endpoint is unreachable or asks for less load, the queue sends one probe at a time, at growing intervals.
// - Otherwise the records may be the cause, which only sending the other records can show. The queue sweeps: it tries
//   every record once, and repeats a limited number of failed records at growing intervals.
//
// Only the start of an outage is replicated. A new coordinator sends as if the endpoint were up.

import { Backoff, limits } from '../../../foundation/base/index.ts'
import type { Clock, PushResult } from '../../../foundation/ports/index.ts'

/** Longest `Retry-After` that is obeyed. */
const RETRY_AFTER_MS_MAX = 86_400_000

/** The number of different records that must fail in a row before the endpoint is down. */
const FAILURES_UNTIL_DOWN = 5
const PROBE_INTERVAL_MS_MIN = 1_000
const PROBE_INTERVAL_MS_MAX = 60_000
const UNAVAILABLE_STATUSES: ReadonlySet<number> = new Set([429, 502, 503, 504])

/**
 * The classification of a push result:
 *
 * - `delivered`: status 2xx.
 * - `rejected`: the endpoint is running, but did not accept this record.
 * - `failed`: an error or timeout, which either the record or an outage may have caused.
 * - `unavailable`: the endpoint cannot accept any record at present.
 * - `denied`: the address policy denies the URL.
 */
export type PushOutcome = 'delivered' | 'rejected' | 'failed' | 'unavailable' | 'denied'

export function classifyPushResult(result: PushResult): PushOutcome {
  if (result.kind === 'denied') return 'denied'
  if (result.kind !== 'response') return result.kind === 'unreachable' ? 'unavailable' : 'failed'
  const { status } = result
  if (status >= 200 && status < 300) return 'delivered'
  if (UNAVAILABLE_STATUSES.has(status)) return 'unavailable'
  return status >= 500 || status === 408 ? 'failed' : 'rejected'
}

/** Whether a failure rules out sending more records now: nothing was sent, or the endpoint has asked for less load. */
export function callsForProbing(result: PushResult): boolean {
  if (result.kind !== 'response') return result.kind !== 'no-response'
  return result.status === 429 || result.status === 503
}

export function describePushFailure(result: PushResult): string {
  return (result.kind === 'response' ? `HTTP ${result.status}` : result.reason).slice(0, limits.QUEUE_REASON_CHARS_MAX)
}

/** Returns the delay that the endpoint requested with `Retry-After`, or 0 if there is none. */
export function requestedDelayMs(result: PushResult): number {
  return result.kind === 'response' ? Math.min(result.retryAfterMs ?? 0, RETRY_AFTER_MS_MAX) : 0
}

const RECENT_HALF_LIFE_MS = 30_000

/** The state of an endpoint as observed by the current coordinator. Times are in Unix milliseconds. */
export interface PushEndpointStatus {
  readonly lastSuccessAt: number | null
  readonly lastFailureAt: number | null
  readonly lastFailure: string | null
  /** The share of recent requests that failed, or 0 before the first request. */
  readonly failedShare: number
  /** Null while the endpoint is up. */
  readonly downSince: number | null
  /** The earliest time of the next request, or null if requests are not being delayed. */
  readonly nextProbeAt: number | null
  /** The time until which the endpoint has stopped the queue with `Retry-After`, or null if it has not. */
  readonly retryAfterUntil: number | null
}

export class PushEndpointMonitor {
  /** The monotonic time before which no request may start. */
  resumeAtMs = 0
  /** The monotonic time from which a sweep may repeat failed records. */
  repeatAtMs = 0
  /** Whether the last failure was a response, which a record may have caused. */
  hasResponded = false
  readonly #clock: Clock
  /** The records that have failed since the endpoint was last known to be running. */
  readonly #failedRecords = new Set<string>()
  readonly #probeBackoff = new Backoff(PROBE_INTERVAL_MS_MIN, PROBE_INTERVAL_MS_MAX)
  /** The monotonic time until which the endpoint has asked for a pause with `Retry-After`. */
  #pausedUntilMs = 0
  #isProbing = false
  #probeAtMs = 0
  /** The lowest attempt number among the failures of the current round of repeats. */
  #lowestAttempt = Infinity
  /** The highest attempt number that `chargesAttempt` accepts. */
  #chargedAttemptMax = 0
  #isDown = false
  /** The start of the outage, which an earlier coordinator may have observed. */
  downSince: number | undefined
  #lastSuccessAt: number | null = null
  #lastFailureAt: number | null = null
  #lastFailure: string | null = null
  /** Counts of requests, in which older ones weigh less. */
  readonly #recent = { all: 0, failed: 0, atMs: 0 }

  constructor(clock: Clock, downSince?: number) {
    this.downSince = downSince
    this.#clock = clock
  }

  get isDown(): boolean {
    return this.#isDown
  }

  /** Whether the endpoint is down and receives one request at a time. */
  get isProbing(): boolean {
    return this.#isProbing
  }

  get isSweeping(): boolean {
    return this.isDown && !this.#isProbing
  }

  get status(): PushEndpointStatus {
    const toFutureTime = (atMs: number): number | null => {
      const waitMs = Math.ceil(atMs - this.#clock.monotonic())
      return waitMs > 0 ? this.#clock.now() + waitMs : null
    }
    return {
      lastSuccessAt: this.#lastSuccessAt,
      lastFailureAt: this.#lastFailureAt,
      lastFailure: this.#lastFailure,
      failedShare: this.#recent.failed / Math.max(this.#recent.all, 1),
      // An outage that an earlier coordinator has observed may have ended.
      downSince: this.#lastFailure === null ? null : (this.downSince ?? null),
      nextProbeAt: toFutureTime(Math.max(this.resumeAtMs, this.isSweeping ? this.repeatAtMs : 0)),
      retryAfterUntil: toFutureTime(this.#pausedUntilMs),
    }
  }

  /** Ends every wait, including one that the endpoint has requested. */
  resume(): void {
    this.resumeAtMs = this.repeatAtMs = this.#probeAtMs = this.#pausedUntilMs = 0
    this.#probeBackoff.reset()
  }

  /** Starts a round in which a sweep repeats failed records. */
  startRound(): void {
    this.repeatAtMs = this.#clock.monotonic() + this.#probeBackoff.nextDelayMs()
    this.#chargedAttemptMax = this.#lowestAttempt
    this.#lowestAttempt = Infinity
  }

  /**
   * Decides whether a failure during a sweep counts as an attempt. One failure per round does, of a record with the
   * fewest attempts. Otherwise records that always fail would block their keys for ever if no other record arrives.
   */
  chargesAttempt(attempt: number): boolean {
    this.#lowestAttempt = Math.min(this.#lowestAttempt, attempt)
    if (attempt > this.#chargedAttemptMax) return false
    this.#chargedAttemptMax = 0
    return true
  }

  /** Updates the state with the result of a request. A failure that `isCausedByRecord` is no sign of an outage. */
  observe(result: PushResult, messageId: string, attempt: number, isCausedByRecord: boolean): void {
    const outcome = classifyPushResult(result)
    this.#count(outcome !== 'delivered')
    if (outcome === 'delivered') this.#lastSuccessAt = this.#clock.now()
    else {
      this.#lastFailureAt = this.#clock.now()
      this.#lastFailure = describePushFailure(result)
    }
    if (outcome === 'delivered' || outcome === 'rejected') return this.#markUp()
    const nowMs = this.#clock.monotonic()
    if (outcome === 'unavailable') this.#pausedUntilMs = Math.max(this.#pausedUntilMs, nowMs + requestedDelayMs(result))
    this.resumeAtMs = Math.max(this.resumeAtMs, this.#pausedUntilMs)
    if (isCausedByRecord) return
    this.hasResponded = result.kind === 'response'
    const wasDown = this.isDown
    if (!wasDown) {
      // Repeated failures of one record count as one failure. If the endpoint was unreachable, however, each attempt
      // counts separately.
      this.#failedRecords.add(result.kind === 'unreachable' ? `${messageId}/${attempt}` : messageId)
      if (outcome !== 'denied' && this.#failedRecords.size < FAILURES_UNTIL_DOWN) return
      this.#isDown = true
      this.downSince ??= Math.floor(this.#clock.now())
    }
    this.#isProbing = callsForProbing(result)
    // Requests that were in flight together extend the interval only once.
    if (this.#isProbing && nowMs >= this.#probeAtMs) {
      this.#probeAtMs = nowMs + this.#probeBackoff.nextDelayMs()
      this.resumeAtMs = Math.max(this.resumeAtMs, this.#probeAtMs)
    } else if (!wasDown) this.repeatAtMs = nowMs + this.#probeBackoff.nextDelayMs()
  }

  #count(hasFailed: boolean): void {
    const recent = this.#recent
    const nowMs = this.#clock.monotonic()
    const weight = 0.5 ** ((nowMs - recent.atMs) / RECENT_HALF_LIFE_MS)
    recent.all = recent.all * weight + 1
    recent.failed = recent.failed * weight + Number(hasFailed)
    recent.atMs = nowMs
  }

  #markUp(): void {
    this.downSince = undefined
    if (this.#failedRecords.size === 0) return
    this.#failedRecords.clear()
    this.#isDown = false
    this.#isProbing = false
    this.#probeAtMs = this.#chargedAttemptMax = 0
    this.#probeBackoff.reset()
    this.resumeAtMs = this.#pausedUntilMs
  }
}
