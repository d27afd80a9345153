// Tracks whether another seed has answered since the start. The sole voter of a copied data folder waits for that,
// because its cluster may have grown since the copy.

import type { EventLogger } from '../../core/foundation/ports/index.ts'

const REMEDY =
  'Start another broker that is listed in --seeds, even with an empty data directory. If those brokers no longer ' +
  'exist, remove them from --seeds and restart this broker.'

export class SeedWait {
  /** The seeds that may be other brokers. The set is emptied when any broker answers. */
  readonly #silent: Set<string>
  readonly #events: EventLogger
  readonly #explain: (explanation: string | null) => void
  #isReported = false

  /** `explain` sets the reason that clients are given while the broker waits, and null clears it. */
  constructor(seeds: readonly string[], events: EventLogger, explain: (explanation: string | null) => void) {
    this.#silent = new Set(seeds)
    this.#events = events
    this.#explain = explain
  }

  /** Returns whether the broker must still wait, and reports the wait when it begins. */
  check(): boolean {
    if (this.#silent.size === 0 || this.#isReported) return this.#silent.size > 0
    this.#isReported = true
    const seeds = Array.from(this.#silent, (seed) => new URL(seed).host).join()
    this.#events.warn('copy-waiting', { seeds, remedy: REMEDY })
    this.#explain(`The data directory was copied or moved, so the broker waits for another seed to answer. ${REMEDY}`)
    return true
  }

  /** Ignores a seed that is another name for this broker. */
  noteSelf(seed: string): void {
    this.#silent.delete(seed)
    if (this.#silent.size === 0) this.noteAnswer()
  }

  noteAnswer(): void {
    this.#silent.clear()
    if (this.#isReported) this.#explain(null)
    this.#isReported = false
  }
}
