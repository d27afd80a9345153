// Holds a consumer's ticket, and requests a new one shortly before it expires. The old ticket stays in use until
// the new one has arrived.

import { Backoff } from './backoff.ts'
import { TIMER_MS_MAX } from './option-rules.ts'

/** A ticket, or a function that returns a new one, either directly or as a promise. */
export type TicketSource = string | (() => string | Promise<string>)

/** Throw it from a consumer's `ticket` function, for example after a sign-out. The consumer ends, and its loop throws it. */
export class StopConsumerError extends Error {
  override readonly name: string = 'StopConsumerError'
}

/** The share of a ticket's remaining lifetime after which it is replaced. */
const RENEW_AFTER_SHARE = 0.8
/** The shortest time for which a ticket is used. It limits renewals if the local clock is ahead of the broker's. */
const RENEW_MS_MIN = 5_000
const RETRY_FIRST_MS = 100
const RETRY_LONGEST_MS = 5_000
/** The time after which a renewal that has not finished is repeated. */
const RENEWAL_TIMEOUT_MS = 30_000

export class TicketCache {
  readonly #source: TicketSource
  #ticket: string | null = null
  #timer: ReturnType<typeof setTimeout> | undefined
  #isClosed = false
  /** Counts the discards, so that a ticket that was requested before one is not kept. */
  #generation = 0
  /** The error with which the application's function has ended the consumer. */
  stopError: StopConsumerError | null = null
  /** True while the current ticket waits for its replacement. */
  isRenewing = false
  /** Called when connections that use an earlier ticket must call `get` again. */
  onRenewed: (() => void) | null = null

  constructor(source: TicketSource) {
    this.#source = source
  }

  get canRenew(): boolean {
    return typeof this.#source === 'function'
  }

  /** Returns the current ticket, and calls the application's function if there is none. */
  async get(): Promise<string> {
    if (typeof this.#source === 'string') return this.#source.trim()
    if (this.stopError !== null) throw this.stopError
    if (this.#ticket !== null) return this.#ticket
    const generation = this.#generation
    const ticket = await this.#request()
    if (generation === this.#generation) this.#keep(ticket)
    return ticket
  }

  /** Replaces the ticket with one that is requested after this call. */
  renew(): void {
    if (this.#ticket !== null) return void this.#renewInBackground(new Backoff(RETRY_FIRST_MS, RETRY_LONGEST_MS))
    this.discard()
    this.onRenewed?.()
  }

  /** Forgets the ticket, so that the next request gets a new one. */
  discard(): void {
    this.#ticket = null
    this.isRenewing = false
    this.#generation++
    clearTimeout(this.#timer)
  }

  close(): void {
    this.#isClosed = true
    this.discard()
  }

  /** Repeats the request until it succeeds, or until a broker refuses the old ticket, which discards it. */
  async #renewInBackground(backoff: Backoff): Promise<void> {
    const generation = ++this.#generation
    const retry = (): void => void this.#renewInBackground(backoff)
    this.isRenewing = true
    this.#setTimer(retry, RENEWAL_TIMEOUT_MS)
    const ticket = await this.#request().catch(() => null)
    if (this.stopError !== null) this.discard()
    else if (generation !== this.#generation) return
    else if (ticket === null) return this.#setTimer(retry, backoff.next())
    else this.#keep(ticket)
    this.onRenewed?.()
  }

  async #request(): Promise<string> {
    try {
      const ticket: unknown = await (typeof this.#source === 'string' ? this.#source : this.#source())
      if (typeof ticket !== 'string') throw new TypeError(`it returned ${typeof ticket} instead of a string`)
      return ticket.trim()
    } catch (error) {
      if (error instanceof StopConsumerError) this.stopError = error
      throw error
    }
  }

  #keep(ticket: string): void {
    this.discard()
    this.#ticket = ticket
    const leftMs = readTicket(ticket).expiresAt - Date.now()
    this.#setTimer(() => this.renew(), Math.max(leftMs * RENEW_AFTER_SHARE, RENEW_MS_MIN))
  }

  #setTimer(run: () => void, afterMs: number): void {
    clearTimeout(this.#timer)
    if (!this.#isClosed && afterMs <= TIMER_MS_MAX) this.#timer = setTimeout(run, afterMs)
  }
}

interface TicketContents {
  readonly expiresAt: number
  readonly keys: readonly string[] | null
  readonly tags: readonly string[] | null
}

/** Reads the expiry time and the filter of a ticket. One of an unknown format has neither, and is used until it fails. */
export function readTicket(ticket: string): TicketContents {
  try {
    const payload = atob(ticket.split('.')[1].replaceAll('-', '+').replaceAll('_', '/'))
    // The third item of a plain ticket is the name of a topic, which has no such fields.
    const [, expiresAt, { keys = null, tags = null } = {}] = JSON.parse(payload) as [
      unknown,
      unknown,
      Partial<TicketContents>?,
    ]
    return { expiresAt: typeof expiresAt === 'number' ? expiresAt : Infinity, keys, tags }
  } catch {
    return { expiresAt: Infinity, keys: null, tags: null }
  }
}
