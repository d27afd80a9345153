// How fast this broker sends data to replicas that are not in sync: new ones, those that move, and those that were away. All followers
// share it. Replicas in sync are never held back by it, for requests wait for them.

const BYTES_MIN = 64 << 10

export class CatchUpPace {
  /** 0: as fast as it goes. */
  readonly #bytesPerS: number
  #freeAtMs = 0

  constructor(bytesPerS: number) {
    this.#bytesPerS = bytesPerS
  }

  /** At once: a tenth of a second's, but not so little that it does not pay. */
  get bytesMax(): number {
    return this.#bytesPerS === 0 ? Number.POSITIVE_INFINITY : Math.max(BYTES_MIN, this.#bytesPerS / 10)
  }

  /** How long to wait before more is sent; 0: not at all. */
  waitMs(nowMs: number): number {
    return Math.max(0, this.#freeAtMs - nowMs)
  }

  /** So much was sent. It is paid for afterwards, so that one large batch goes at any pace. */
  note(bytes: number, nowMs: number): void {
    if (this.#bytesPerS > 0) this.#freeAtMs = Math.max(this.#freeAtMs, nowMs) + (bytes * 1_000) / this.#bytesPerS
  }
}
