// The steps of an erasure that run at the coordinators of queues and delayed records.

import type { ErasureContext } from './context.ts'
import { jobStateOf } from '../queues/index.ts'
import type { ErasurePeerCommandOf, ErasurePeerReplies } from './peer-commands.ts'
import { ErasureSelector } from './selection.ts'

const LOADING = { kind: 'coordinator-loading' } as const
/** Each cancellation may read its record, which can have several megabytes. */
const CONCURRENT_CANCELLATIONS_MAX = 16

export async function listLocalQueues(
  { queues }: ErasureContext,
  { coordinator: partition, topicId }: ErasurePeerCommandOf<'erasure-queues'>,
): Promise<ErasurePeerReplies['erasure-queues']> {
  // The query confirms that the coordinator is loaded and current.
  const current = await queues.localMinRequiredOffsets({ by: 'queues', coordinator: partition, topicId })
  const coordinator = await queues.coordinators.at(partition)
  if (current.kind !== 'needed' || 'kind' in coordinator) return LOADING
  const own = coordinator.views().filter((view) => view.topicId === topicId)
  return {
    kind: 'erasure-queue-list',
    queues: own.map(({ queue, settings: { deadLetter, results, progress } }) => ({
      queue,
      deadLetter,
      results,
      progress,
    })),
  }
}

export async function cancelLocalJobs(
  { queues, attempts, image }: ErasureContext,
  { topicId, queue, jobs }: ErasurePeerCommandOf<'erasure-jobs'>,
): Promise<ErasurePeerReplies['erasure-jobs']> {
  const topic = image().topicById(topicId)?.name
  if (topic === undefined) return LOADING
  const record = await queues.recordOf({ topic, queue })
  const state = queues.localQueue({ topicId, queue })
  if (record.kind === 'unknown-queue') return { kind: 'erasure-count', count: 0 }
  if (record.kind !== 'queue' || state === null) return LOADING
  // The state of a job under a deferred key depends on that key, which only the cancellation reads.
  const left = jobs.filter(
    (job) =>
      jobStateOf(state, job, null) !== 'finished' || (state.partitions.get(job.partition)?.deferred.length ?? 0) > 0,
  )
  let count = 0
  for (let at = 0; at < left.length; at += CONCURRENT_CANCELLATIONS_MAX) {
    const some = left.slice(at, at + CONCURRENT_CANCELLATIONS_MAX)
    for (const result of await Promise.all(some.map((job) => queues.cancel({ topic, queue, job, isErased: true })))) {
      if (!('kind' in result)) count += Number(result.isCancelled && result.job?.state !== 'finished')
      // Such a job goes with its record. If it ran before that, its result would outlive the erasure.
      else if (result.kind !== 'too-many-cancelled' || (record.settings.results ?? record.settings.progress) !== null)
        return {
          kind: 'erasure-pending',
          obstacles: [`A job of topic "${topic}" cannot be cancelled yet (${result.kind}).`],
        }
    }
  }
  await queues.whenProgressWritten(state)
  if (!(await attempts.eraseTexts({ topicId, name: queue, createdAt: record.createdAt }, jobs)))
    return { kind: 'erasure-pending', obstacles: [`The attempt history of topic "${topic}" is unavailable.`] }
  return { kind: 'erasure-count', count }
}

export async function cancelLocalDelayed(
  { schedules, codec, isUpToDate }: ErasureContext,
  { topicId, selection, areCopies, isDryRun }: ErasurePeerCommandOf<'erasure-delayed'>,
): Promise<ErasurePeerReplies['erasure-delayed']> {
  // Without `__schedules` in its metadata, the broker would find no record.
  if (!(await isUpToDate())) return LOADING
  const selector = new ErasureSelector(codec, selection)
  const reply = await schedules.cancelSelected({
    topicId,
    isDryRun,
    selects: (record) => (areCopies ? selector.isDelayedCopy(record) : selector.hasKey(record)),
  })
  return reply.kind === 'scheduled-count' ? { kind: 'erasure-count', count: reply.count } : LOADING
}
