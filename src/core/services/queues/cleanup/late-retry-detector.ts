// Detects retries that are due after retention may have deleted their jobs. Append times ascend with offsets, so the
// time of one earlier job usually proves a retry safe without a read.

import { isBugInjected } from '../../../foundation/base/index.ts'
import { jobRetentionMs } from '../../../cluster/metadata/index.ts'
import { appendedAtOffset, type FetchSessionDependencies } from '../../../data/fetch/index.ts'
import type { Timers } from '../../../foundation/timers/index.ts'
import type { QueuePartition } from '../machine/state/queue-partition.ts'
import type { QueueState } from '../machine/state/queue.ts'
import type { RecordLocation } from '../requests.ts'

/** A response does not wait longer than this for a partition's leader. */
const LOOKUP_TIMEOUT_MS = 1_000

export class LateRetryDetector {
  readonly #host: FetchSessionDependencies
  readonly #timers: Timers
  readonly #samples = new WeakMap<QueuePartition, { readonly offset: number; readonly appendedAt: number }>()

  constructor(host: FetchSessionDependencies, timers: Timers) {
    this.#host = host
    this.#timers = timers
  }

  async hasAny(queue: QueueState, jobs: readonly RecordLocation[]): Promise<boolean> {
    const { topicId } = queue.name
    const route = this.#host.route(topicId)
    const periodMs = route === null ? Infinity : jobRetentionMs(route.config)
    if (periodMs === Infinity || (NARU_INJECT_BUGS && isBugInjected('accept-late-retry'))) return false
    for (const { partition, offset } of jobs.toSorted((a, b) => a.offset - b.offset)) {
      const at = queue.partitions.get(partition)
      const { state, dueAt } = at?.at(offset) ?? {}
      if (at === undefined || state !== 'waiting' || dueAt === undefined) continue
      const sample = this.#samples.get(at)
      if (sample !== undefined && sample.offset <= offset && sample.appendedAt + periodMs > dueAt) continue
      const appendedAt = await this.#timers.within(
        LOOKUP_TIMEOUT_MS,
        appendedAtOffset(this.#host, { topicId, partition, nextOffset: offset }),
      )
      if (appendedAt === null) return this.#host.nowMs() + periodMs <= dueAt
      this.#samples.set(at, { offset, appendedAt })
      if (appendedAt + periodMs <= dueAt) return true
    }
    return false
  }
}
