// Makes background work alternate between short slices and rests, so that requests are served in between.

import type { Clock } from '../../../foundation/ports/index.ts'

const SLICE_MS = 2
/** Compaction gets half of the event loop's time, because it must keep up with the writes. */
export const COMPACTION_REST_MS = 2
/** An erasure gets an eighth. */
export const ERASURE_REST_MS = 14

export class Throttle {
  readonly #clock: Clock
  readonly #restMs: () => number
  #endMs: number

  constructor(clock: Clock, restMs: number | (() => number)) {
    this.#clock = clock
    this.#restMs = typeof restMs === 'number' ? () => restMs : restMs
    this.#endMs = clock.monotonic() + SLICE_MS
  }

  get isOver(): boolean {
    return this.#clock.monotonic() >= this.#endMs
  }

  /** Rests if the slice is over. */
  pause(): Promise<void> | undefined {
    return this.isOver ? this.rest() : undefined
  }

  async rest(): Promise<void> {
    await new Promise<void>((resolve) => this.#clock.wakeAt(this.#clock.monotonic() + this.#restMs(), resolve))
    this.#endMs = this.#clock.monotonic() + SLICE_MS
  }
}
