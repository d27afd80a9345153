// Runs background work repeatedly, with a fixed delay between the end of one run and the start of the next.

import type { Timers } from './timers.ts'

export class PeriodicTask {
  readonly #timers: Timers
  readonly #intervalMs: number
  readonly #run: () => Promise<void> | void
  #running: Promise<void> = Promise.resolve()
  #isClosed = false

  /** `run` must handle the errors that it expects, because the task does not catch them. */
  constructor(timers: Timers, intervalMs: number, run: () => Promise<void> | void) {
    this.#timers = timers
    this.#intervalMs = intervalMs
    this.#run = run
  }

  /** Whether `close` has been called. A long run can check this to stop early. */
  get isClosed(): boolean {
    return this.#isClosed
  }

  /** Schedules the first run for one interval from now. Call this once. It does nothing after `close`. */
  start(): void {
    this.#scheduleRun()
  }

  /** Prevents further runs. Resolves when the run in progress, if any, has finished. */
  close(): Promise<void> {
    this.#isClosed = true
    return this.#running
  }

  #scheduleRun(): void {
    if (!this.#isClosed) this.#timers.at(this.#timers.nowMs() + this.#intervalMs, { expire: () => this.#runOnce() })
  }

  #runOnce(): void {
    if (this.#isClosed) return
    const running = this.#run()
    if (running instanceof Promise) this.#running = running.finally(() => this.#scheduleRun())
    else this.#scheduleRun()
  }
}
