// A wall clock that filters out jumps of the host clock. All stored timestamps and ages come from it, so a briefly
// wrong host clock is never persisted.
//
// A reading is accepted if it has advanced as much as the monotonic clock, within one second. Otherwise `clock-jumped`
// is logged once, and time is extrapolated from before the jump with the monotonic clock. If the wall clock keeps its
// new offset for 30 seconds, it is accepted again. This handles a suspended host and a clock that was set deliberately.
//
// The first reading of a process is always accepted. `AppendTimeClock` handles logs whose timestamps are in the future.

import type { Clock, EventLogger } from '../ports/index.ts'

/** Maximum difference between a wall-clock reading and the value expected from the monotonic clock. */
const JUMP_TOLERANCE_MS = 1_000
/** After the wall clock jumps, its new time is accepted once it has run for this long without another jump. */
const JUMP_ACCEPT_AFTER_MS = 30_000
/**
 * Interval for updating the accepted difference between the wall clock and the monotonic clock. The updates follow
 * gradual clock adjustments.
 */
const DRIFT_UPDATE_INTERVAL_MS = 10_000

export class JumpResistantClock implements Clock {
  readonly #clock: Clock
  readonly #events: EventLogger
  /** The last accepted difference between the wall clock and the monotonic clock. */
  #offsetMs: number
  #offsetAcceptedAtMs: number
  /**
   * The unconfirmed clock jump, or null if there is none. `course` is the new difference between the wall clock and the
   * monotonic clock. `sinceMs` is the time at which that difference was first observed.
   */
  #jump: { course: number; sinceMs: number } | null = null

  constructor(clock: Clock, events: EventLogger) {
    this.#clock = clock
    this.#events = events
    this.#offsetAcceptedAtMs = clock.monotonic()
    this.#offsetMs = clock.now() - this.#offsetAcceptedAtMs
  }

  now(): number {
    const wallMs = this.#clock.now()
    const monotonicMs = this.#clock.monotonic()
    const course = wallMs - monotonicMs
    if (Math.abs(course - this.#offsetMs) <= JUMP_TOLERANCE_MS) {
      this.#jump = null
      if (monotonicMs - this.#offsetAcceptedAtMs >= DRIFT_UPDATE_INTERVAL_MS) this.#acceptOffset(course, monotonicMs)
      return wallMs
    }
    if (this.#isJumpStable(course, monotonicMs)) {
      this.#acceptOffset(course, monotonicMs)
      return wallMs
    }
    return Math.floor(monotonicMs + this.#offsetMs)
  }

  monotonic(): number {
    return this.#clock.monotonic()
  }

  wakeAt(monotonicMs: number, wake: () => void): () => void {
    return this.#clock.wakeAt(monotonicMs, wake)
  }

  yieldToEventLoop(run: () => void): void {
    this.#clock.yieldToEventLoop(run)
  }

  #acceptOffset(course: number, monotonicMs: number): void {
    this.#offsetMs = course
    this.#offsetAcceptedAtMs = monotonicMs
    this.#jump = null
  }

  /** Records a jump of the wall clock. Returns true once the clock has run for long enough without another jump. */
  #isJumpStable(course: number, monotonicMs: number): boolean {
    const jump = this.#jump
    const byMs = Math.round(course - this.#offsetMs)
    if (jump === null || Math.abs(course - jump.course) > JUMP_TOLERANCE_MS) {
      this.#jump = { course, sinceMs: monotonicMs }
      this.#events.warn('clock-jumped', { byMs, believedInMs: JUMP_ACCEPT_AFTER_MS })
      return false
    }
    if (monotonicMs - jump.sinceMs < JUMP_ACCEPT_AFTER_MS) return false
    this.#events.info('clock-followed', { byMs })
    return true
  }
}
