// Keeps planned moves away from the requests that take several commits at a queue's coordinator, because such a request
// cannot be repeated after its first commit. Before a move, those in flight finish, and new ones wait.

import type { Timers } from '../../foundation/timers/index.ts'
import { PREPARATION_WAIT_MS, RENEWAL_INTERVAL_MS } from './handover.ts'

/** A pause is a lease, which the controller renews until the move is committed. */
const PAUSE_LEASE_MS = 2 * RENEWAL_INTERVAL_MS
/** Keeps a long series of moves from delaying a request until it times out. */
const DELAY_MS_MAX = PREPARATION_WAIT_MS + 2 * PAUSE_LEASE_MS

export class StepwiseRequests {
  readonly #timers: Timers
  readonly #inFlight = new Set<Promise<unknown>>()
  #pausedUntilMs = -Infinity

  constructor(timers: Timers) {
    this.#timers = timers
  }

  async run<Result>(handle: () => Result | Promise<Result>): Promise<Result> {
    const timers = this.#timers
    const latestMs = timers.nowMs() + DELAY_MS_MAX
    const delayMs = (): number => Math.min(this.#pausedUntilMs, latestMs) - timers.nowMs()
    while (delayMs() > 0) await timers.sleep(Math.ceil(delayMs()))
    const handling = Promise.resolve(handle())
    this.#inFlight.add(handling)
    return handling.finally(() => this.#inFlight.delete(handling))
  }

  /** Delays new requests, and resolves when those in flight have ended. */
  async pause(): Promise<void> {
    this.#pausedUntilMs = this.#timers.nowMs() + PAUSE_LEASE_MS
    await Promise.allSettled(this.#inFlight)
  }
}
