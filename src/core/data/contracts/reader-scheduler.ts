// Schedules readers that have a backlog, so that they do not block the event loop. If a reader's data is in memory, its
// promises resolve immediately and it would never yield. Such readers are therefore queued, and each runs in its own
// event-loop tick.
//
// While producers are appending, all readers also pause after each time slice. An append needs several ticks to be
// synced and acknowledged, and running a reader in each of those ticks would delay it.

import type { Clock } from '../../foundation/ports/index.ts'
import type { GroupCommit } from '../../storage/volume/index.ts'

/** Controls how often and how long readers pause so that producers can run. */
export interface ReaderPacing {
  /**
   * How long readers may run between two pauses. All readers share this time, and the last reader may exceed it. If it
   * is 0, only one reader runs between two pauses, and only for one step.
   */
  readonly workMs: number
  readonly restMs: number
  /**
   * Producers count as active for this long after an append. During this time, paused readers wait for the next append
   * and resume directly after it.
   */
  readonly quietMs: number
}

/** Pacing for readers that have a large backlog and may need to keep up with producers. */
export const CATCH_UP_READER_PACING: ReaderPacing = { workMs: 1, restMs: 1, quietMs: 0 }
/**
 * Pacing for reads from the archive. These reads have a lower priority than reads at the end of the log, and may use
 * about a tenth of the event loop's time.
 */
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
   * Calls `run` directly after the next append is acknowledged, because a reader is then least likely to delay another
   * append. If no append arrives within `quietMs`, calls `run` at that time.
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
