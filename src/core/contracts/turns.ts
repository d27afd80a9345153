// Schedules lagging readers on the event loop. If their data is in memory, their promises resolve immediately and they
// would block the loop. They are therefore queued, and each runs in its own tick. While producers are appending, all
// readers also pause after a time slice, because an append needs several ticks to be synced and acknowledged and should
// not wait for a reader in each one.

import type { Clock } from '../ports/index.ts'
import type { GroupCommit } from '../volume/index.ts'

/** Controls how much time readers yield to producers. */
export interface Pace {
  /**
   * The time slice that all readers share between pauses. The last reader may overrun it. 0 allows one step of one
   * reader.
   */
  readonly workMs: number
  readonly restMs: number
  /**
   * Readers also pause for this long after an append, because another append is likely. They resume directly after that
   * append.
   */
  readonly quietMs: number
}

/** Pacing for readers that have a large backlog and may need to keep up with producers. */
export const BEHIND: Pace = { workMs: 1, restMs: 1, quietMs: 0 }
/** Pacing for archive readers, which have a lower priority than tail readers and get about a tenth of the time. */
export const HISTORY: Pace = { workMs: 0, restMs: 4, quietMs: 20 }

export class Turns {
  readonly #clock: Pick<Clock, 'monotonic' | 'nextTurn' | 'wakeAt'>
  readonly #commits: Pick<GroupCommit, 'quietSinceMs' | 'afterRound'>
  readonly #pace: Pace
  /** The waiting readers, in FIFO order. */
  readonly #line: (() => void)[] = []
  #isPlanned = false
  /** The monotonic time at which the current time slice ends. */
  #endMs = 0

  constructor(
    clock: Pick<Clock, 'monotonic' | 'nextTurn' | 'wakeAt'>,
    commits: Pick<GroupCommit, 'quietSinceMs' | 'afterRound'>,
    pace: Pace,
  ) {
    this.#clock = clock
    this.#commits = commits
    this.#pace = pace
  }

  /** Resolves when the calling reader may run. */
  next(): Promise<void> {
    return new Promise((resolve) => {
      this.#line.push(resolve)
      if (!this.#isPlanned) this.#plan()
    })
  }

  /** Schedules the next reader in a new tick, so that the previous reader finishes its step first. */
  #plan(): void {
    this.#isPlanned = this.#line.length > 0
    if (this.#isPlanned) this.#clock.nextTurn(() => this.#goOn())
  }

  #goOn(): void {
    const { workMs, restMs, quietMs } = this.#pace
    const nowMs = this.#clock.monotonic()
    if (nowMs < this.#endMs || nowMs >= this.#commits.quietSinceMs + quietMs) return this.#call()
    this.#clock.wakeAt(nowMs + restMs, () => {
      this.#afterAppend(quietMs, () => {
        this.#endMs = this.#clock.monotonic() + workMs
        this.#call()
      })
    })
  }

  /**
   * Calls `run` directly after the next append is acknowledged, when the following one is furthest away, or after
   * `quietMs` without an append.
   */
  #afterAppend(quietMs: number, run: () => void): void {
    if (quietMs === 0) return run()
    const end = (): void => {
      cancelWake()
      leave()
      this.#clock.nextTurn(run)
    }
    const sinceMs = Math.min(this.#commits.quietSinceMs, this.#clock.monotonic())
    const cancelWake = this.#clock.wakeAt(sinceMs + quietMs, end)
    const leave = this.#commits.afterRound(end)
  }

  #call(): void {
    this.#line.shift()!()
    this.#plan()
  }
}
