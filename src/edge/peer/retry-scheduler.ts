// Schedules connection retries per peer, with exponential backoff starting at 100 ms. Random jitter prevents brokers
// that were disconnected at the same time from retrying in lockstep.

import type { Clock, Random } from '../../core/foundation/ports/index.ts'

const INITIAL_RETRY_DELAY_MS = 100
/**
 * Maximum delay between connection attempts. A broker that restarts with an empty disk waits
 * `CLUSTER_DISCOVERY_WAIT_MS` before it forms a new cluster. This delay must be much shorter, so that the brokers of
 * the old cluster reach the restarted broker within that time.
 */
export const PEER_RECONNECT_INTERVAL_MS_MAX = 300

export class PeerRetryScheduler {
  readonly #clock: Clock
  readonly #random: Random
  readonly #delays = new Map<string, number>()
  readonly #pending = new Map<string, () => void>()
  #isClosed = false

  constructor(clock: Clock, random: Random) {
    this.#clock = clock
    this.#random = random
  }

  isPending(key: string): boolean {
    return this.#pending.has(key)
  }

  /** Schedules `run` after the key's current backoff delay. Does nothing if a retry is already pending for the key. */
  schedule(key: string, run: () => void): void {
    if (this.#isClosed || this.#pending.has(key)) return
    const delay = this.#delays.get(key) ?? INITIAL_RETRY_DELAY_MS
    this.#delays.set(key, Math.min(delay * 2, PEER_RECONNECT_INTERVAL_MS_MAX))
    const jittered = (delay * (1 + (this.#random.u32() % 1_000) / 1_000)) / 2
    const cancel = this.#clock.wakeAt(this.#clock.monotonic() + jittered, () => {
      this.#pending.delete(key)
      run()
    })
    this.#pending.set(key, cancel)
  }

  /**
   * Cancels the pending retry and resets the backoff, for example after a successful connection or an address change.
   */
  reset(key: string): void {
    this.#delays.delete(key)
    this.#pending.get(key)?.()
    this.#pending.delete(key)
  }

  close(): void {
    this.#isClosed = true
    for (const cancel of this.#pending.values()) cancel()
    this.#pending.clear()
  }
}
