// Turns of the event loop for readers that are far behind. What they read may all be in memory, and then they would follow each other by
// resolved promises alone, as one long step of the loop. So they stand in line, and each goes on in a turn of the loop of its own. While
// others append, all of them rest after a bounded time: an append needs several turns until it is synced and those who wait for it are
// answered, and is not to wait behind a reader in each of them.

import type { Clock } from '../ports/index.ts'
import type { GroupCommit } from '../volume/index.ts'

/** How readers give way to those who append. */
export interface Pace {
  /** For all readers together, until they rest; the last of them may take longer. 0: one step of one reader. */
  readonly workMs: number
  readonly restMs: number
  /** They also rest for so long after an append, since most who append soon do it again, and go on right behind that. */
  readonly quietMs: number
}

/** Of readers that have much to read, and may have to keep up with what is appended. */
export const BEHIND: Pace = { workMs: 1, restMs: 1, quietMs: 0 }
/** Of readers of the archive, who are in less of a hurry than those at the tail: they have about a tenth of the time. */
export const HISTORY: Pace = { workMs: 0, restMs: 4, quietMs: 20 }

export class Turns {
  readonly #clock: Pick<Clock, 'monotonic' | 'nextTurn' | 'wakeAt'>
  readonly #commits: Pick<GroupCommit, 'quietSinceMs' | 'afterRound'>
  readonly #pace: Pace
  /** In the order in which they came. */
  readonly #line: (() => void)[] = []
  #isPlanned = false
  /** When they rest next. */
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

  /** Resolves when it is this reader's turn. */
  next(): Promise<void> {
    return new Promise((resolve) => {
      this.#line.push(resolve)
      if (!this.#isPlanned) this.#plan()
    })
  }

  /** What the last reader does comes to its end before the next one is called. */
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

  /** Right after an append has been answered the next one is farthest. Where none comes, until it has been quiet for `quietMs`. */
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
