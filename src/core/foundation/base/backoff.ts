/**
 * Exponential backoff without jitter. The first delay is `minMs`, and each consecutive failure doubles it, up to
 * `maxMs`.
 */
export class Backoff {
  readonly #minMs: number
  readonly #maxMs: number
  #failures = 0

  constructor(minMs: number, maxMs = Infinity) {
    this.#minMs = minMs
    this.#maxMs = maxMs
  }

  /** The number of failures since the last reset. */
  get failures(): number {
    return this.#failures
  }

  /** Counts a failure and returns the delay before the next attempt. */
  nextDelayMs(): number {
    return Math.min(this.#minMs * 2 ** this.#failures++, this.#maxMs)
  }

  reset(): void {
    this.#failures = 0
  }
}
