// Distinguishes a hung broker from one that is legitimately slow, as in a long poll. After two seconds of silence, it
// sends a health check. A hung broker keeps its connections open, so the hang would otherwise go unnoticed until the
// request timeout.

import { probeBroker } from './host-fetch.ts'

const TICK_INTERVAL_MS = 1_000
/**
 * The number of timer ticks without broker activity after which a health check is sent. After `HUNG_AFTER_TICKS` such
 * ticks, the broker counts as hung.
 */
const PROBE_AFTER_TICKS = 2
const HUNG_AFTER_TICKS = 5

/**
 * Detects a hung broker. It counts timer ticks instead of elapsed time. After a long event-loop stall, timers run
 * before pending responses are handled, so elapsed time would make a healthy broker appear hung.
 */
export class BrokerHangDetector {
  readonly #url: string
  readonly #timer: ReturnType<typeof setInterval>
  readonly #ended = new AbortController()
  #silentTicks = 0

  /** Starts monitoring the broker at `url`. Calls `onHang` at most once. */
  constructor(url: string, onHang: () => void) {
    this.#url = url
    this.#timer = setInterval(() => {
      this.#silentTicks++
      if (this.#silentTicks === PROBE_AFTER_TICKS) this.#probe().catch(() => {})
      if (this.#silentTicks < HUNG_AFTER_TICKS) return
      this.end()
      onHang()
    }, TICK_INTERVAL_MS)
  }

  /** Records activity from the broker, which resets the silence counter. */
  recordActivity(): void {
    this.#silentTicks = 0
  }

  end(): void {
    clearInterval(this.#timer)
    this.#ended.abort()
  }

  async #probe(): Promise<void> {
    await probeBroker(this.#url, this.#ended.signal)
    this.recordActivity()
  }
}
