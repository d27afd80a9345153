// Implements the clock port on virtual time and runs promises against it. `run` executes due events one at a time and
// drains the microtask queue after each. No real time passes.

import { drainMicrotasks } from 'bun:jsc'
import type { Clock } from '../../src/core/foundation/ports/index.ts'
import { SimWorld } from './world.ts'

export const WALL_START_MS = Date.UTC(2026, 0, 1)

/** Thrown if a promise is still pending and no events remain, so that it can never settle. */
export class SimDeadlockError extends Error {}

export class SimClock implements Clock {
  readonly world: SimWorld
  /** Offset of the wall clock from the monotonic clock. */
  wallOffsetMs = WALL_START_MS
  /** Speed relative to simulated time: 1.01 runs one percent fast. Set it before the process starts. */
  rate = 1
  /** Number of callbacks that have run in this process. */
  turns = 0
  #isStopped = false
  /** Callbacks that became due during a stall, or null if the process is not stalled. */
  #stalled: (() => void)[] | null = null

  constructor(world: SimWorld = new SimWorld()) {
    this.world = world
  }

  now(): number {
    return Math.floor(this.wallOffsetMs + this.monotonic())
  }

  monotonic(): number {
    return this.world.now * this.rate
  }

  wakeAt(monotonicMs: number, wake: () => void): () => void {
    let isCancelled = false
    const delayMs = Math.max(monotonicMs / this.rate - this.world.now, 0)
    // If the rate is not 1, add a tiny delay so that rounding cannot fire the timer early.
    this.after(this.rate === 1 ? delayMs : delayMs + 1e-6, () => {
      if (!isCancelled) wake()
    })
    return () => {
      isCancelled = true
    }
  }

  yieldToEventLoop(run: () => void): void {
    this.after(0, run)
  }

  /**
   * Schedules a callback like `world.after`. The callback is dropped if the process has ended, and deferred if it is
   * stalled.
   */
  after(delayMs: number, run: () => void): void {
    this.world.after(delayMs, () => this.turn(run))
  }

  /**
   * Runs a callback in the process now, as an external event. Drops it if the process has ended and defers it during a
   * stall.
   */
  turn(run: () => void): void {
    if (this.#isStopped) return
    if (this.#stalled !== null) {
      this.#stalled.push(run)
      return
    }
    this.turns++
    run()
  }

  get isStalled(): boolean {
    return this.#stalled !== null
  }

  /** Suspends the process until it is resumed. Its clock keeps advancing. */
  stall(): void {
    this.#stalled ??= []
  }

  /** Resumes a stalled process. Deferred callbacks run in their original order, before any later event. */
  goOn(): void {
    const stalled = this.#stalled ?? []
    this.#stalled = null
    for (const run of stalled) this.after(0, run)
  }

  /** Ends the process. Its pending callbacks never run. */
  stop(): void {
    this.#isStopped = true
  }

  /** Creates the clock for the restarted process, with the same offset and rate. */
  successor(): SimClock {
    const next = new SimClock(this.world)
    next.wallOffsetMs = this.wallOffsetMs
    next.rate = this.rate
    return next
  }

  /**
   * Runs the simulation until `promise` settles, and returns its value or throws its error. Throws `SimDeadlockError` if it can
   * never settle.
   */
  run<T>(promise: Promise<T>): T {
    const end: { settled?: { value: T } | { error: unknown } } = {}
    promise.then(
      (value) => (end.settled = { value }),
      (error: unknown) => (end.settled = { error }),
    )
    drainMicrotasks()
    while (end.settled === undefined) {
      if (!this.world.step()) throw new SimDeadlockError('the promise has not settled and no events are pending')
      drainMicrotasks()
    }
    if ('error' in end.settled) throw end.settled.error
    return end.settled.value
  }

  /** Runs events, including newly scheduled ones, until none remain. */
  runAll(): void {
    do drainMicrotasks()
    while (this.world.step())
  }

  /** Advances virtual time by `ms` and runs all events that become due. */
  pass(ms: number): void {
    const end = this.world.now + ms
    drainMicrotasks()
    while (this.world.runUntil(end, () => true)) drainMicrotasks()
  }
}
