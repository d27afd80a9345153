// Schedules lagging readers on the event loop. If their data is in memory, their promises resolve immediately and they
// would block the loop. They are therefore queued, and each runs in its own tick. While producers are appending, all
// readers also pause after a time slice, because an append needs several ticks to be synced and acknowledged and should
// not wait for a reader in each one.

import type { Clock } from '../ports/index.ts'
import type { GroupCommit } from '../volume/index.ts'

/** Controls how much time readers yield to producers. */
export interface ReaderPacing {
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
export const CATCH_UP_READER_PACING: ReaderPacing = { workMs: 1, restMs: 1, quietMs: 0 }
/** Pacing for archive readers, which have a lower priority than tail readers and get about a tenth of the time. */
export const ARCHIVE_READER_PACING: ReaderPacing = { workMs: 0, restMs: 4, quietMs: 20 }

export class ReaderScheduler {
  readonly #clock: Pick<Clock, 'monotonic' | 'yieldToEventLoop' | 'wakeAt'>
  readonly #commits: Pick<GroupCommit, 'quietSinceMs' | 'afterRound'>
  readonly #pace: ReaderPacing
  /** The waiting readers, in FIFO order. */
  readonly #queue: (() => void)[] = []
  #isScheduled = false
  /** The monotonic time at which the current time slice ends. */
  #sliceEndMs = 0

  constructor(
    clock: Pick<Clock, 'monotonic' | 'yieldToEventLoop' | 'wakeAt'>,
    commits: Pick<GroupCommit, 'quietSinceMs' | 'afterRound'>,
    pace: ReaderPacing,
  ) {
    this.#clock = clock
    this.#commits = commits
    this.#pace = pace
  }

  /** Resolves when the calling reader may run. */
  next(): Promise<void> {
    return new Promise((resolve) => {
      this.#queue.push(resolve)
      if (!this.#isScheduled) this.#scheduleNext()
    })
  }

  /** Schedules the next reader in a new tick, so that the previous reader finishes its step first. */
  #scheduleNext(): void {
    this.#isScheduled = this.#queue.length > 0
    if (this.#isScheduled) this.#clock.yieldToEventLoop(() => this.#runOrPause())
  }

  #runOrPause(): void {
    const { workMs, restMs, quietMs } = this.#pace
    const nowMs = this.#clock.monotonic()
    if (nowMs < this.#sliceEndMs || nowMs >= this.#commits.quietSinceMs + quietMs) return this.#runNext()
    this.#clock.wakeAt(nowMs + restMs, () => {
      this.#afterAppend(quietMs, () => {
        this.#sliceEndMs = this.#clock.monotonic() + workMs
        this.#runNext()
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
      this.#clock.yieldToEventLoop(run)
    }
    const sinceMs = Math.min(this.#commits.quietSinceMs, this.#clock.monotonic())
    const cancelWake = this.#clock.wakeAt(sinceMs + quietMs, end)
    const leave = this.#commits.afterRound(end)
  }

  #runNext(): void {
    this.#queue.shift()!()
    this.#scheduleNext()
  }
}
