// The broker's timers. They use one timing wheel and one clock alarm, which is set for the nearest deadline. Deadlines
// are monotonic milliseconds. Pending input is processed before due timers fire. After an event-loop stall, a request
// therefore does not time out if its response has already arrived.

import { TimingWheel, type TimingWheelHandle } from '../base/index.ts'
import type { Clock } from '../ports/index.ts'

export interface TimerListener {
  /** Called once when the deadline has passed, unless cancelled. */
  expire(): void
}

export type TimerHandle = TimingWheelHandle<TimerListener>

export class Timers {
  readonly #clock: Clock
  readonly #wheel: TimingWheel<TimerListener>
  #alarmAtMs = Number.POSITIVE_INFINITY
  #cancelAlarm: (() => void) | null = null
  #closed = false

  constructor(clock: Clock) {
    this.#clock = clock
    this.#wheel = new TimingWheel(clock.monotonic())
  }

  nowMs(): number {
    return this.#clock.monotonic()
  }

  /** Resolves after `ms`. Never resolves if the timers are closed first. */
  sleep(ms: number): Promise<void> {
    return this.sleepUntil(this.nowMs() + ms)
  }

  /** Resolves at the monotonic time `deadlineMs`. Never resolves if the timers are closed first. */
  sleepUntil(deadlineMs: number): Promise<void> {
    return new Promise((resolve) => this.at(deadlineMs, { expire: resolve }))
  }

  /** Resolves to the promise's value, or to null if it takes longer than `ms`. */
  within<Value>(ms: number, promise: Promise<Value>): Promise<Value | null> {
    return new Promise((resolve, reject) => {
      const timer = this.at(this.nowMs() + ms, { expire: () => resolve(null) })
      const settle = (value: Value): void => {
        this.cancel(timer)
        resolve(value)
      }
      promise.then(settle, reject)
    })
  }

  /** Schedules `timed` to expire at `deadlineMs`. No timer fires after `close`. */
  at(deadlineMs: number, timed: TimerListener): TimerHandle {
    const handle = this.#wheel.add(deadlineMs, timed)
    if (deadlineMs < this.#alarmAtMs && !this.#closed) this.#arm(deadlineMs)
    return handle
  }

  cancel(handle: TimerHandle): void {
    this.#wheel.cancel(handle)
  }

  close(): void {
    this.#closed = true
    this.#cancelAlarm?.()
  }

  #arm(deadlineMs: number): void {
    this.#cancelAlarm?.()
    this.#alarmAtMs = deadlineMs
    this.#cancelAlarm = this.#clock.wakeAt(deadlineMs, () => this.#clock.yieldToEventLoop(() => this.#fire()))
  }

  #fire(): void {
    if (this.#closed) return
    this.#alarmAtMs = Number.POSITIVE_INFINITY
    this.#cancelAlarm = null
    for (const timed of this.#wheel.advance(this.#clock.monotonic())) timed.expire()
    const next = this.#wheel.nextDeadline()
    if (next !== null && next < this.#alarmAtMs) this.#arm(next)
  }
}
