// Counts the final jobs that a purge of a queue would drop.

import type { FetchSessionDependencies } from '../../../data/fetch/index.ts'
import { fetchOffsetBounds } from '../../groups/index.ts'
import { readAwaitedBatch } from '../job-identity.ts'
import type { QueueState } from '../machine/state/queue.ts'
import type { FinalJobs } from '../scheduling/final-jobs.ts'
import { scanUnfinishedJobs } from '../unfinished-job-scanner.ts'

/** A purge waits for this count, so all partitions together get only about this many reads. */
const READS_MAX = 32

export interface FinalJobCount {
  readonly count: number
  /** False if there may be more, because the backlog is too long or cannot be read. */
  readonly isComplete: boolean
}

export async function countFinalJobs(
  host: FetchSessionDependencies,
  queue: QueueState,
  delivered: FinalJobs,
): Promise<FinalJobCount> {
  const { topicId } = queue.name
  const partitions = host.route(topicId)?.topic.partitions ?? []
  const names = new Set(delivered.listUnfinished())
  const readsMax = Math.ceil(READS_MAX / partitions.length)
  const scans = partitions.slice(0, READS_MAX).map(async ({ partition }) => {
    const bounds = await fetchOffsetBounds(host, topicId, partition)
    if ('kind' in bounds) return false
    const { firstHeld, nextOffset = 0 } = queue.partitions.get(partition)?.view ?? {}
    const from = Math.max(bounds.logStartOffset, firstHeld ?? nextOffset)
    return scanUnfinishedJobs(host, queue, { partition, from, until: bounds.visibleEnd, readsMax }, (record) => {
      if (readAwaitedBatch(record) !== null) names.add(`${partition}/${record.offset}`)
    })
  })
  const isComplete = !(await Promise.all(scans)).includes(false) && partitions.length <= READS_MAX
  return { count: names.size, isComplete }
}
