// Work of one call for which other calls can wait. A request-scoped host cancels work without settling its promise, and
// forbids a wait for the promise of another request. There, a task has a heartbeat, which each waiter polls with its own
// timer.

import { isRequestScopedHost } from './host.ts'

const HEARTBEAT_INTERVAL_MS = 50
const POLL_INTERVAL_MS_MAX = 25
/** A task counts as cancelled after a waiter has slept this long without a heartbeat. A stall delays both timers. */
const CANCELLED_AFTER_MS = 500

export class SharedTask<Result = unknown> {
  /** Only the creator of the task may await it. */
  readonly result: Promise<Result>
  #earlier: readonly SharedTask[]
  #heartbeats = 0
  #isOver = false

  /** Calls `work` when the `earlier` tasks are over. */
  constructor(work: () => Promise<Result>, earlier: readonly SharedTask[] = []) {
    this.#earlier = earlier
    this.result = this.#run(work)
  }

  /** Whether the task has ended, or a waiter has found it to be cancelled. */
  get isOver(): boolean {
    return this.#isOver
  }

  /** Resolves when this task and its earlier ones have ended or have been cancelled. Never rejects. */
  async whenOver(): Promise<void> {
    if (!isRequestScopedHost()) {
      await this.result.catch(() => {})
      return
    }
    for (let silentMs = 0, waitMs = 2; !this.#isOver && silentMs < CANCELLED_AFTER_MS;) {
      const before = this.#heartbeats
      await new Promise((resolve) => setTimeout(resolve, waitMs))
      silentMs = this.#heartbeats === before ? silentMs + waitMs : 0
      waitMs = Math.min(waitMs * 2, POLL_INTERVAL_MS_MAX)
    }
    for (const task of this.#earlier) await task.whenOver()
    this.#isOver = true
  }

  async #run(work: () => Promise<Result>): Promise<Result> {
    const heartbeat = isRequestScopedHost() ? setInterval(() => this.#heartbeats++, HEARTBEAT_INTERVAL_MS) : null
    try {
      for (const task of this.#earlier) await task.whenOver()
      this.#earlier = []
      return await work()
    } finally {
      if (heartbeat !== null) clearInterval(heartbeat)
      this.#isOver = true
    }
  }
}
