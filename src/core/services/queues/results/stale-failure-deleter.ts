// Deletes the failed results and the progress of redriven jobs, so that callers wait for the new outcome. A redrive stores
// the offsets of these jobs with the queue, so the deletion continues after a failover or an outage of the results topic.
//
// Invariant: a redriven job is not delivered before its failure is deleted.

import type { Timers } from '../../../foundation/timers/index.ts'
import type { JobResultWriter } from './job-result-writer.ts'
import type { QueueState } from '../machine/state/queue.ts'
import type { QueueId } from '../machine/commands.ts'
import { listStaleFailures } from '../machine/state/redrives.ts'
import type { ProgressWriter } from './progress-writer.ts'
import type { QueueOperations } from '../queue-operations.ts'
import type { RecordLocation } from '../requests.ts'
import type { EventLogger } from '../../../foundation/ports/index.ts'

const RETRY_INTERVAL_MS = 200
/** Progress is best effort, so an outage of its topic holds back redriven jobs only for this long. */
const PROGRESS_WAIT_MS = 5_000

export interface RedrivingQueueOperations extends QueueOperations {
  readonly progressWriter: ProgressWriter
  wakeDispatcher(name: QueueId): unknown
}

export class StaleFailureDeleter {
  readonly #coordinator: RedrivingQueueOperations
  readonly #timers: Timers
  readonly #events: EventLogger
  readonly #results: JobResultWriter
  readonly #running = new WeakMap<QueueState, Promise<void>>()

  constructor(
    coordinator: RedrivingQueueOperations,
    { timers, events }: { timers: Timers; events: EventLogger },
    results: JobResultWriter,
  ) {
    this.#coordinator = coordinator
    this.#timers = timers
    this.#events = events
    this.#results = results
  }

  /** Resolves to true once the queue has no stale failures, or to false if it is unloaded first. */
  async deleteAll(queue: QueueState): Promise<boolean> {
    while (queue.totals?.staleFailures !== undefined) {
      if (this.#coordinator.queue(queue.name) !== queue) return false
      await this.#running.getOrInsertComputed(queue, () =>
        this.#attempt(queue).finally(() => this.#running.delete(queue)),
      )
    }
    return true
  }

  /** Deletes the failures that are stale now, and pauses if that fails. */
  async #attempt(queue: QueueState): Promise<void> {
    const stale = queue.totals!.staleFailures!
    const positions = listStaleFailures(queue)
    const deleting = Promise.all([
      this.#results.deleteFailures(queue, positions),
      this.#deleteProgress(queue, positions),
    ])
    const [isDeleted] = await deleting.catch((error: unknown) => {
      this.#events.error('queue-task-failed', { queue: queue.name.queue, task: 'results', why: String(error) })
      return [false]
    })
    if (isDeleted && this.#coordinator.queue(queue.name) === queue) {
      const reply = await this.#coordinator.submit({ kind: 'failures-deleted', ...queue.name, count: stale.length })
      this.#coordinator.wakeDispatcher(queue.name)
      if (reply.kind === 'failures-forgotten') return
    }
    await this.#timers.sleep(RETRY_INTERVAL_MS)
  }

  async #deleteProgress(queue: QueueState, positions: readonly RecordLocation[]): Promise<void> {
    const coordinator = this.#coordinator
    const untilMs = this.#timers.nowMs() + PROGRESS_WAIT_MS
    while (!(await coordinator.progressWriter.deleteReports(coordinator, queue, positions))) {
      if (this.#timers.nowMs() >= untilMs || coordinator.queue(queue.name) !== queue) return
      await this.#timers.sleep(RETRY_INTERVAL_MS)
    }
  }
}
