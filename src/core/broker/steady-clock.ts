// A wall clock that filters out jumps of the host clock. All stored timestamps and ages come from it, so a briefly
// wrong host clock is never persisted.
//
// A reading is accepted if it has advanced as much as the monotonic clock, within one second. Otherwise `clock-jumped`
// is logged once, and time is extrapolated from before the jump with the monotonic clock. If the wall clock keeps its
// new offset for 30 seconds, it is accepted again. This handles a suspended host and a clock that was set deliberately.
//
// The first reading of a process is always accepted. `LogClock` handles logs whose timestamps are in the future.

import type { Clock, Events } from '../ports/index.ts'

/** Maximum deviation of a reading from its expected value. */
const TOLERANCE_MS = 1_000
/** After a jump, the wall clock is accepted once its new offset has been stable for this long. */
const STABLE_MS = 30_000
/** How often the accepted offset is updated to track gradual clock adjustments. */
const FOLLOW_MS = 10_000

export class SteadyClock implements Clock {
  readonly #clock: Clock
  readonly #events: Events
  /** The last accepted offset of wall time from monotonic time. The next field is the time of acceptance. */
  #course: number
  #courseAtMs: number
  /** The offset after a clock jump, and when it was first seen. Null if the wall clock is currently accepted. */
  #jump: { course: number; sinceMs: number } | null = null

  constructor(clock: Clock, events: Events) {
    this.#clock = clock
    this.#events = events
    this.#courseAtMs = clock.monotonic()
    this.#course = clock.now() - this.#courseAtMs
  }

  now(): number {
    const wallMs = this.#clock.now()
    const monotonicMs = this.#clock.monotonic()
    const course = wallMs - monotonicMs
    if (Math.abs(course - this.#course) <= TOLERANCE_MS) {
      this.#jump = null
      if (monotonicMs - this.#courseAtMs >= FOLLOW_MS) this.#follow(course, monotonicMs)
      return wallMs
    }
    if (this.#isFollowed(course, monotonicMs)) {
      this.#follow(course, monotonicMs)
      return wallMs
    }
    return Math.floor(monotonicMs + this.#course)
  }

  monotonic(): number {
    return this.#clock.monotonic()
  }

  wakeAt(monotonicMs: number, wake: () => void): () => void {
    return this.#clock.wakeAt(monotonicMs, wake)
  }

  nextTurn(run: () => void): void {
    this.#clock.nextTurn(run)
  }

  #follow(course: number, monotonicMs: number): void {
    this.#course = course
    this.#courseAtMs = monotonicMs
    this.#jump = null
  }

  /** Records a clock jump, and returns true once the new offset has been stable for long enough. */
  #isFollowed(course: number, monotonicMs: number): boolean {
    const jump = this.#jump
    const byMs = Math.round(course - this.#course)
    if (jump === null || Math.abs(course - jump.course) > TOLERANCE_MS) {
      this.#jump = { course, sinceMs: monotonicMs }
      this.#events.warn('clock-jumped', { byMs, believedInMs: STABLE_MS })
      return false
    }
    if (monotonicMs - jump.sinceMs < STABLE_MS) return false
    this.#events.info('clock-followed', { byMs })
    return true
  }
}
