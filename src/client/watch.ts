// Distinguishes a hung broker from one that is legitimately slow, as in a long poll. After two seconds of silence, it
// sends a health check. A hung broker keeps its connections open, so the hang would otherwise go unnoticed until the
// request timeout.

const LOOK_MS = 1_000
/** Number of silent ticks after which a health check is sent, and after which the broker is considered hung. */
const ASKED_AT = 2
const HANGS_AT = 5

/**
 * Detects a hung broker. It counts timer ticks instead of elapsed time, because after a long event-loop stall, timers
 * run before pending responses are handled.
 */
export class Watch {
  readonly #url: string
  readonly #timer: ReturnType<typeof setInterval>
  readonly #ended = new AbortController()
  #looks = 0

  /** Starts monitoring the broker at `url`. Calls `onHang` at most once. */
  constructor(url: string, onHang: () => void) {
    this.#url = url
    this.#timer = setInterval(() => {
      this.#looks++
      if (this.#looks === ASKED_AT) this.#ask().catch(() => {})
      if (this.#looks < HANGS_AT) return
      this.end()
      onHang()
    }, LOOK_MS)
  }

  /** Records activity from the broker, which resets the silence counter. */
  heard(): void {
    this.#looks = 0
  }

  end(): void {
    clearInterval(this.#timer)
    this.#ended.abort()
  }

  /** Sends a health check. Any response counts, including an opaque one that a browser page cannot read. */
  async #ask(): Promise<void> {
    const answer = await fetch(`${this.#url}/healthz`, { mode: 'no-cors', signal: this.#ended.signal })
    await answer.text()
    this.heard()
  }
}
