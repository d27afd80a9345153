// Catches up with the controller's metadata before a request is rejected as unauthorized. A key or grant created
// through another broker is therefore valid here as soon as its creation is acknowledged. Any client can trigger a
// catch-up by sending an invalid key, so concurrent catch-ups share one controller request, and controller requests are
// rate-limited.

import type { Clock } from '../../core/ports/index.ts'

const REFRESH_INTERVAL_MS = 20
/** If the controller does not respond within this time, the request is authorized against the local metadata. */
const REFRESH_TIMEOUT_MS = 1_000

export class AccessMetadataRefresher {
  readonly #clock: Clock
  readonly #catchUp: () => Promise<unknown>
  #requestedAtMs = -Infinity
  /** The next request to the controller. It has not been sent yet, so further callers can still share it. */
  #next: Promise<void> | null = null

  constructor(clock: Clock, catchUp: () => Promise<unknown>) {
    this.#clock = clock
    this.#catchUp = catchUp
  }

  /** Resolves when this broker has applied all metadata changes acknowledged before the call, or after a timeout. */
  refresh(): Promise<void> {
    this.#next ??= this.#requestCatchUp()
    return this.#next
  }

  async #requestCatchUp(): Promise<void> {
    await this.#wait(this.#requestedAtMs + REFRESH_INTERVAL_MS - this.#clock.monotonic()).over
    // Callers that arrive from now on must not share this request, because its response may predate metadata changes
    // that they depend on.
    this.#next = null
    this.#requestedAtMs = this.#clock.monotonic()
    const timeout = this.#wait(REFRESH_TIMEOUT_MS)
    await Promise.race([this.#catchUp(), timeout.over])
    timeout.cancel()
  }

  #wait(ms: number): { readonly over: Promise<void>; cancel(): void } {
    if (ms <= 0) return { over: Promise.resolve(), cancel: () => {} }
    let cancel = (): void => {}
    const over = new Promise<void>((resolve) => {
      cancel = this.#clock.wakeAt(this.#clock.monotonic() + ms, resolve)
    })
    return { over, cancel }
  }
}
