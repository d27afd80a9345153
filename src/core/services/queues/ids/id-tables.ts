// Keeps the tables of ids of all queues on this broker within one memory budget. Any table can be dropped, because the
// next lookup rebuilds it.

import type { QueueState } from '../machine/state/queue.ts'
import type { JobFinderContext, LoadedQueue } from './job-finder.ts'
import { UnfinishedIds } from './unfinished-ids.ts'

/** A table that has not been used for this long gives way to others, and is dropped once its jobs have finished. */
const IDLE_MS = 60_000
const SWEEP_INTERVAL_MS = 5_000

interface Entry {
  readonly ids: UnfinishedIds
  /** False once the queue has been deleted, has moved or has been loaded again. */
  readonly isCurrent: () => boolean
  usedAtMs: number
}

export class IdTables {
  readonly #context: JobFinderContext
  readonly #bytesMax: number
  readonly #entries = new Map<QueueState, Entry>()
  #sweptAtMs = -Infinity
  #isTimerSet = false

  constructor(context: JobFinderContext, bytesMax: number) {
    this.#context = context
    this.#bytesMax = bytesMax
  }

  get bytes(): number {
    return this.#entries.values().reduce((sum, { ids }) => sum + ids.bytes, 0)
  }

  of({ coordinator }: LoadedQueue, queue: QueueState): UnfinishedIds {
    const entry = this.#entries.getOrInsertComputed(queue, () => ({
      ids: new UnfinishedIds(this.#context, queue, () => this.#makeRoom(queue)),
      isCurrent: () => coordinator.queue(queue.name) === queue,
      usedAtMs: 0,
    }))
    entry.usedAtMs = this.#context.timers.nowMs()
    this.#dropLater()
    return entry.ids
  }

  /** The queue with the largest table is refused first, so that one backlog does not stop the lookups of other queues. */
  async #makeRoom(queue: QueueState): Promise<boolean> {
    const own = this.#entries.get(queue)
    if (own === undefined) return false
    const nowMs = this.#context.timers.nowMs()
    own.usedAtMs = nowMs
    if (this.bytes < this.#bytesMax) return true
    this.#drop((entry) => this.#isIdle(entry))
    if (nowMs - this.#sweptAtMs >= SWEEP_INTERVAL_MS) {
      this.#sweptAtMs = nowMs
      for (const { ids } of [...this.#entries.values()]) await ids.sweep()
    }
    if (this.bytes < this.#bytesMax) return true
    const largest = this.#entries.values().reduce((a, b) => (b.ids.bytes > a.ids.bytes ? b : a), own)
    this.#drop((entry) => entry === largest && entry !== own)
    return largest !== own
  }

  #dropLater(): void {
    if (this.#isTimerSet || this.#entries.size === 0) return
    this.#isTimerSet = true
    const { timers } = this.#context
    const expire = (): void => {
      this.#isTimerSet = false
      this.#drop((entry) => this.#isIdle(entry) && entry.ids.isObsolete)
      this.#dropLater()
    }
    timers.at(timers.nowMs() + IDLE_MS, { expire })
  }

  #isIdle({ usedAtMs }: Entry): boolean {
    return this.#context.timers.nowMs() - usedAtMs >= IDLE_MS
  }

  #drop(isSelected: (entry: Entry) => boolean): void {
    for (const [queue, entry] of this.#entries) if (!entry.isCurrent() || isSelected(entry)) this.#entries.delete(queue)
  }
}
