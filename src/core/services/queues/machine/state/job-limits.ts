// The attempts and backoffs that jobs have in their headers. The coordinator notes them before each delivery, so they
// need no replication. If they are forgotten, one failure gets the queue's backoff, and the next delivery applies a lower
// limit. A higher limit is read again when the queue is loaded.

import { isBugInjected, type JobOptions } from '../../../../foundation/base/index.ts'

export type OwnLimits = Pick<JobOptions, 'attemptsMax' | 'backoffMs'>

const ENTRIES_MAX = 100_000
const SWEEP_ENTRIES_MIN = 2_048

export class JobLimits {
  /** By `partition/offset`, oldest first. */
  readonly #entries = new Map<string, OwnLimits & { readonly partition: number; readonly offset: number }>()
  readonly #isLive: (partition: number, offset: number) => boolean
  #sweepAtSize = SWEEP_ENTRIES_MIN
  /** Set while the limits of the jobs that an earlier coordinator has leased are being read. */
  restoring: Promise<void> | null = null

  constructor(isLive: (partition: number, offset: number) => boolean) {
    this.#isLive = isLive
  }

  get isEmpty(): boolean {
    return this.#entries.size === 0
  }

  get(partition: number, offset: number): OwnLimits | undefined {
    return this.isEmpty ? undefined : this.#entries.get(`${partition}/${offset}`)
  }

  /** Null means that the job has none, unlike one that had its offset before a data loss. */
  note(partition: number, offset: number, own: OwnLimits | null): void {
    if (NARU_INJECT_BUGS && isBugInjected('ignore-own-attempts')) return
    if (!this.isEmpty) this.#entries.delete(`${partition}/${offset}`)
    if (own !== null) this.#entries.set(`${partition}/${offset}`, { ...own, partition, offset })
  }

  /** Drops the entries of finished jobs. Call it while no noted job awaits its lease. */
  sweep(): void {
    if (this.#entries.size < this.#sweepAtSize) return
    for (const [name, { partition, offset }] of this.#entries)
      if (this.#entries.size > ENTRIES_MAX || !this.#isLive(partition, offset)) this.#entries.delete(name)
    this.#sweepAtSize = SWEEP_ENTRIES_MIN + 1.5 * this.#entries.size
  }
}
