// The named timers of one state machine, backed by a timing wheel and a single alarm. While the state machine loads,
// timer changes are only recorded. The timers start when it becomes active.

import { TimingWheel, type TimingWheelHandle } from '../base/index.ts'
import type { Clock } from '../ports/index.ts'
import type { TimerChange } from './machine.ts'

interface SetTimer<Command> {
  timer: string
  afterMs: number
  dueAt?: number | undefined
  command: Command
}

export class MachineTimers<Command> {
  readonly #clock: Clock
  readonly #onDue: (timer: string, command: Command) => void
  readonly #wheel: TimingWheel<SetTimer<Command>>
  readonly #handles = new Map<string, TimingWheelHandle<SetTimer<Command>>>()
  #deferred: Map<string, SetTimer<Command>> | null = new Map()
  #alarmAtMs = Number.POSITIVE_INFINITY
  #cancelAlarm: (() => void) | null = null

  constructor(clock: Clock, onDue: (timer: string, command: Command) => void) {
    this.#clock = clock
    this.#onDue = onDue
    this.#wheel = new TimingWheel(clock.monotonic())
  }

  change(changes: readonly TimerChange<Command>[]): void {
    for (const change of changes) {
      this.clear(change.timer)
      if (change.afterMs !== null) this.set(change)
    }
  }

  set(timer: SetTimer<Command>): void {
    if (this.#deferred !== null) {
      this.#deferred.set(timer.timer, timer)
      return
    }
    const leftMs = timer.dueAt === undefined ? Infinity : Math.max(0, timer.dueAt - this.#clock.now())
    const deadlineMs = this.#clock.monotonic() + Math.min(timer.afterMs, leftMs)
    this.#handles.set(timer.timer, this.#wheel.add(deadlineMs, timer))
    if (deadlineMs < this.#alarmAtMs) this.#setAlarm(deadlineMs)
  }

  clear(timer: string): void {
    this.#deferred?.delete(timer)
    const handle = this.#handles.get(timer)
    if (handle === undefined) return
    this.#wheel.cancel(handle)
    this.#handles.delete(timer)
  }

  /** Returns the monotonic time at which the timer fires, or null if it is not set or timers have not started. */
  dueMs(timer: string): number | null {
    return this.#handles.get(timer)?.deadlineMs ?? null
  }

  /** Starts the recorded timers. Call this once the state machine is loaded. */
  start(): void {
    const noted = this.#deferred
    this.#deferred = null
    if (noted !== null) for (const timer of noted.values()) this.set(timer)
  }

  close(): void {
    this.#cancelAlarm?.()
    this.#deferred = new Map()
  }

  #setAlarm(atMs: number): void {
    this.#cancelAlarm?.()
    this.#alarmAtMs = atMs
    // Process pending input first. After a late wake-up, that input may clear a timer that appears due.
    this.#cancelAlarm = this.#clock.wakeAt(atMs, () => this.#clock.yieldToEventLoop(() => this.#fire()))
  }

  #fire(): void {
    if (this.#deferred !== null) return
    this.#alarmAtMs = Number.POSITIVE_INFINITY
    this.#cancelAlarm = null
    for (const due of this.#wheel.advance(this.#clock.monotonic())) {
      // An earlier timer in this loop may have cleared or reset this one.
      if (this.#handles.get(due.timer)?.item !== due) continue
      this.#handles.delete(due.timer)
      this.#onDue(due.timer, due.command)
    }
    const nextMs = this.#wheel.nextDeadline()
    if (nextMs !== null && nextMs < this.#alarmAtMs) this.#setAlarm(nextMs)
  }
}
