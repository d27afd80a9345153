// A queue remembers records that it has handed out and that are not done: some wait for another attempt, and dead ones can be redriven.
// Once their topic has trimmed them neither can be. They are forgotten soon after, so that they hold up neither the next record of their
// key nor, where as many are held as may be, new ones.

import type { Timed, TimerHandle, Timers } from '../timers/index.ts'
import type { QueuePlace, QueueView } from './machine/commands.ts'
import type { FetchHost } from '../fetch/index.ts'
import { endOf } from '../groups/index.ts'
import type { FeedCoordinator } from './queue-feed.ts'

export interface GoneRecordsContext {
  readonly fetchPath: FetchHost
  readonly timers: Timers
}

const LOOK_MS = 10_000
/** What is in hand is left to its receiver. */
const STATES = ['ready', 'waiting', 'dead'] as const

export class GoneRecords implements Timed {
  readonly #coordinator: FeedCoordinator
  readonly #context: GoneRecordsContext
  readonly #views: () => readonly QueueView[]
  #timer: TimerHandle | null = null
  #isClosed = false

  /** `views`: of the queues of the coordinator. */
  constructor(coordinator: FeedCoordinator, context: GoneRecordsContext, views: () => readonly QueueView[]) {
    this.#coordinator = coordinator
    this.#context = context
    this.#views = views
  }

  /** Records may be held. */
  watch(): void {
    const { timers } = this.#context
    if (!this.#isClosed) this.#timer ??= timers.at(timers.nowMs() + LOOK_MS, this)
  }

  expire(): void {
    this.#timer = null
    void this.#forgetAll()
  }

  close(): void {
    this.#isClosed = true
    if (this.#timer !== null) this.#context.timers.cancel(this.#timer)
  }

  async #forgetAll(): Promise<void> {
    for (const view of this.#views()) {
      if (this.#coordinator.queue(view) === null || view.places.every(({ held }) => !isAny(held))) continue
      await this.#forget(view)
      this.watch()
    }
  }

  async #forget({ topicId, queue, places }: QueueView): Promise<void> {
    const gone = new Map<number, ReadonlySet<number>>()
    for (const { partition, held } of places) {
      const end = !isAny(held) ? null : await endOf(this.#context.fetchPath, topicId, partition)
      if (end === null || 'kind' in end) continue
      const at = this.#coordinator.queue({ topicId, queue })?.partitions.get(partition)
      const offsets = STATES.flatMap((state) => {
        return at?.offsetsIn(state, Infinity, (offset) => offset < end.logStartOffset) ?? []
      })
      if (offsets.length > 0) gone.set(partition, new Set(offsets))
    }
    if (gone.size === 0) return
    // It redrives none, and drops what is gone.
    await this.#coordinator.submit({ kind: 'redrive', topicId, queue, limit: 0, from: new Map(), until: null, gone })
  }
}

function isAny(held: QueuePlace['held']): boolean {
  return STATES.some((state) => held[state] > 0)
}
