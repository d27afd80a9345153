// Periodically removes the queue state of unacknowledged records that were trimmed from the topic. Such records can no
// longer be retried or redriven, and would otherwise block later records with the same key and count toward the limit
// of unacknowledged records.

import type { TimerListener, TimerHandle, Timers } from '../timers/index.ts'
import type { QueuePartitionPosition, QueueView } from './machine/commands.ts'
import type { FetchSessionDependencies } from '../fetch/index.ts'
import { fetchOffsetBounds } from '../groups/index.ts'
import type { QueueDispatcherCoordinator } from './queue-feed.ts'

export interface TrimmedRecordSweeperContext {
  readonly fetchPath: FetchSessionDependencies
  readonly timers: Timers
}

const SWEEP_INTERVAL_MS = 10_000
/** The states to sweep. Leased records are left for their receiver to settle. */
const SWEPT_STATES = ['ready', 'waiting', 'dead'] as const

export class TrimmedRecordSweeper implements TimerListener {
  readonly #coordinator: QueueDispatcherCoordinator
  readonly #context: TrimmedRecordSweeperContext
  readonly #views: () => readonly QueueView[]
  #timer: TimerHandle | null = null
  #isClosed = false

  /** `views` returns the views of the coordinator's queues. */
  constructor(
    coordinator: QueueDispatcherCoordinator,
    context: TrimmedRecordSweeperContext,
    views: () => readonly QueueView[],
  ) {
    this.#coordinator = coordinator
    this.#context = context
    this.#views = views
  }

  /** Schedules a sweep. Called whenever a queue may have unacknowledged records. */
  watch(): void {
    const { timers } = this.#context
    if (!this.#isClosed) this.#timer ??= timers.at(timers.nowMs() + SWEEP_INTERVAL_MS, this)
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
      if (this.#coordinator.queue(view) === null || view.places.every(({ held }) => !hasSweepableRecords(held)))
        continue
      await this.#forget(view)
      this.watch()
    }
  }

  async #forget({ topicId, queue, places }: QueueView): Promise<void> {
    const missingOffsets = new Map<number, ReadonlySet<number>>()
    for (const { partition, held } of places) {
      const end = !hasSweepableRecords(held)
        ? null
        : await fetchOffsetBounds(this.#context.fetchPath, topicId, partition)
      if (end === null || 'kind' in end) continue
      const at = this.#coordinator.queue({ topicId, queue })?.partitions.get(partition)
      const offsets = SWEPT_STATES.flatMap((state) => {
        return at?.offsetsIn(state, Infinity, (offset) => offset < end.logStartOffset) ?? []
      })
      if (offsets.length > 0) missingOffsets.set(partition, new Set(offsets))
    }
    if (missingOffsets.size === 0) return
    // With a limit of 0, this command redrives nothing and only removes the trimmed records.
    await this.#coordinator.submit({
      kind: 'redrive',
      topicId,
      queue,
      limit: 0,
      from: new Map(),
      until: null,
      gone: missingOffsets,
    })
  }
}

function hasSweepableRecords(counts: QueuePartitionPosition['held']): boolean {
  return SWEPT_STATES.some((state) => counts[state] > 0)
}
