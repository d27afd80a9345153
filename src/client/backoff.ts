// Exponential backoff with jitter. The delay doubles with each attempt and is randomized, so that clients do not all
// retry at once.

import type { StopSignal } from './stop.ts'

export class Backoff {
  readonly #firstMs: number
  readonly #longestMs: number
  #failures = 0

  constructor(firstMs = 50, longestMs = 2_000) {
    this.#firstMs = firstMs
    this.#longestMs = longestMs
  }

  reset(): void {
    this.#failures = 0
  }

  /**
   * Returns a random delay between half and all of the current backoff, but at least `atLeastMs` (the broker's
   * Retry-After).
   */
  next(atLeastMs = 0): number {
    const longest = Math.min(this.#firstMs * 2 ** Math.min(this.#failures++, 20), this.#longestMs)
    return Math.max(atLeastMs, longest / 2 + Math.random() * (longest / 2))
  }
}

/** Resolves after `ms`, or early when `signal` aborts. `onSleep` receives a function that also ends the wait. */
export function sleep(ms: number, signal: StopSignal, onSleep?: (wake: () => void) => void): Promise<void> {
  return new Promise((resolve) => {
    if (signal.aborted) return resolve()
    const wake = (): void => {
      clearTimeout(timer)
      signal.removeEventListener('abort', wake)
      resolve()
    }
    const timer = ms === Infinity ? undefined : setTimeout(wake, ms)
    onSleep?.(wake)
    signal.addEventListener('abort', wake)
  })
}
