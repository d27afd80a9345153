// Holds a consumer's ticket, and requests a new one shortly before it expires.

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

export class TicketCache {
  readonly #source: TicketSource
  #ticket: string | null = null
  #timer: ReturnType<typeof setTimeout> | undefined
  #isClosed = false
  /** Counts the discards, so that a ticket that was requested before one is not kept. */
  #generation = 0
  /** The error with which the application's function has ended the consumer. */
  stopError: StopConsumerError | null = null
  /** Called when the ticket is about to expire. Connections that use it must then get a new one. */
  onExpiring: (() => void) | null = null

  constructor(source: TicketSource) {
    this.#source = source
  }

  get canRenew(): boolean {
    return typeof this.#source === 'function'
  }

  /** Returns the current ticket, and calls the application's function if there is none. */
  async get(): Promise<string> {
    if (typeof this.#source === 'string') return this.#source
    if (this.#ticket !== null) return this.#ticket
    const generation = this.#generation
    let ticket: string
    try {
      ticket = await this.#source()
    } catch (error) {
      if (error instanceof StopConsumerError) this.stopError = error
      throw error
    }
    if (typeof ticket !== 'string') throw new TypeError(`it returned ${typeof ticket} instead of a string`)
    if (generation !== this.#generation) return ticket
    this.discard()
    this.#ticket = ticket
    const renewMs = Math.max((expiryOf(ticket) - Date.now()) * RENEW_AFTER_SHARE, RENEW_MS_MIN)
    if (!this.#isClosed && renewMs <= TIMER_MS_MAX) this.#timer = setTimeout(() => this.#expire(), renewMs)
    return ticket
  }

  /** Forgets the ticket, so that the next request gets a new one. */
  discard(): void {
    this.#ticket = null
    this.#generation++
    clearTimeout(this.#timer)
  }

  close(): void {
    this.#isClosed = true
    this.discard()
  }

  #expire(): void {
    this.discard()
    this.onExpiring?.()
  }
}

/** Reads the expiry time from a ticket. Returns `Infinity` for an unknown format, which is then used until it fails. */
function expiryOf(ticket: string): number {
  try {
    const payload = atob(ticket.split('.')[1].replaceAll('-', '+').replaceAll('_', '/'))
    const [, expiresAt] = JSON.parse(payload) as unknown[]
    return typeof expiresAt === 'number' ? expiresAt : Infinity
  } catch {
    return Infinity
  }
}
