// Finds the jobs of each queue that cleanup would delete first: the oldest in each partition, and the latest retry.
// Under `keep: queues`, it finds the oldest job that waits for a worker.

import { retentionPeriodMs, retentionSizeBytes, compactsJobs } from '../../../cluster/metadata/index.ts'
import { type FetchSessionDependencies, OldestUnreadTimestampCache, RecordCounter } from '../../../data/fetch/index.ts'
import type { StatusSource } from '../delivery/gap-classifier.ts'
import type { QueueId } from '../machine/commands.ts'
import type { QueuePartition } from '../machine/state/queue-partition.ts'
import type { QueueState } from '../machine/state/queue.ts'

interface JobPlace extends QueueId {
  readonly partition: number
  readonly nextOffset: number
  readonly dueAt?: number | undefined
  /** Set for the oldest job that waits for a worker under `keep: queues`. A backlog of them stops the producers. */
  readonly isBacklog?: true
}

export type ExposedJob = JobPlace & { readonly appendedAt: number }

/** One search returns about this many jobs at most, and examines this many ranges of retries in a partition. */
const JOBS_MAX = 2_000
const RETRIES_MAX = 2_000

export class ExposedJobFinder {
  readonly #host: StatusSource
  readonly #times: OldestUnreadTimestampCache

  constructor(host: StatusSource) {
    this.#host = host
    this.#times = new OldestUnreadTimestampCache(host)
  }

  async find(queues: readonly QueueState[]): Promise<ExposedJob[]> {
    const counter = new RecordCounter(this.#host)
    const jobs: JobPlace[] = []
    for (const [topicId, ofTopic] of Map.groupBy(queues, ({ name }) => name.topicId)) {
      const route = this.#host.route(topicId)
      if (route === null || !mayDeleteJobs(route) || jobs.length >= JOBS_MAX) continue
      const statuses = await this.#host.statuses(route.topic)
      for (const { name, partitions, record } of ofTopic) {
        for (const [partition, { startOffset, lastStableOffset: end }] of record === null ? [] : statuses) {
          const at = partitions.get(partition)
          const from = Math.max(startOffset, at?.nextOffset ?? 0)
          const hasUnread = (at?.countUncancelled(from, end) ?? end - from) > 0
          const unread = { topicId, partition, from, end, tags: record!.settings.tags }
          const findUnread = async (): Promise<number> => (hasUnread ? counter.skipUnreadable(unread) : end)
          if (route.config.keep === 'queues') {
            const waiting = at?.offsetsIn('ready', 1)[0] ?? at?.deferred[0]?.offset ?? (await findUnread())
            if (waiting < end) jobs.push({ ...name, partition, nextOffset: waiting, isBacklog: true })
            if (retentionSizeBytes(route.config) === Infinity) continue
          }
          const nextOffset = at?.view.firstHeld ?? (await findUnread())
          if (nextOffset < end) jobs.push({ ...name, partition, nextOffset })
          if (at?.has('waiting') === true) jobs.push({ ...name, partition, ...findLatestRetry(at) })
        }
        await this.#host.waiting.yieldToEventLoop()
      }
    }
    return this.#times.lookUp(jobs)
  }
}

function mayDeleteJobs({ config }: NonNullable<ReturnType<FetchSessionDependencies['route']>>): boolean {
  if (config.keep === 'queues') return true
  return Math.min(retentionPeriodMs(config), retentionSizeBytes(config)) < Infinity || compactsJobs(config)
}

function findLatestRetry(at: QueuePartition): Pick<JobPlace, 'nextOffset' | 'dueAt'> {
  const { offset, dueAt } = at
    .runsIn('waiting')
    .take(RETRIES_MAX)
    .reduce((a, b) => ((b.dueAt ?? 0) > (a.dueAt ?? 0) ? b : a))
  return { nextOffset: offset, dueAt }
}
