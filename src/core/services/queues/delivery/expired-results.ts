// Lets a redriven final job run although results of its batch have expired. It stores a result without a value for each
// job that the queue knows to have completed, so that the workers need no other source than the results topic.
//
// The records of those jobs are usually gone too, and the queue remembers endings only by position. The positions are
// known if the jobs followed their final job in one stored batch, which keeps its span of offsets when it loses records.

import { batchJobIdOf, type JobBatch, jobResultKey, limits } from '../../../foundation/base/index.ts'
import { readRecordsAtOffsets } from '../../redelivery/index.ts'
import { recallEnding } from '../ids/job-ending.ts'
import type { JobFinderContext, LoadedQueue } from '../ids/job-finder.ts'
import type { JobResolver } from '../ids/job-resolver.ts'
import { endingsOf } from '../machine/decisions/endings.ts'
import type { QueueState } from '../machine/state/queue.ts'
import type { RecordLocation } from '../requests.ts'
import type { JobResultWriter } from '../results/job-result-writer.ts'

/** Resolves to false if it must be retried. */
export async function replaceExpiredResults(
  { fetchPath, resolver }: JobFinderContext & { readonly resolver: JobResolver },
  coordinator: LoadedQueue['coordinator'],
  writer: JobResultWriter,
  queue: QueueState,
  { partition, offset, batch }: RecordLocation & { readonly batch: JobBatch },
): Promise<boolean> {
  const route = fetchPath.route(queue.name.topicId)
  if (route === null || queue.record === null) return false
  const { results, tags } = queue.record.settings
  const isOwn = batch.topic === route.topic.name && batch.queue === queue.name.queue && batch.results === results
  // A record that tags have excluded has no ending either.
  if (!isOwn || tags.length > 0 || offset < endingsOf(queue, partition).retaggedUntil) return true
  const bounds = { recordsMax: 1, bytesMax: limits.BATCH_BYTES_MAX, takesExpired: true }
  const read = await readRecordsAtOffsets(fetchPath, route, partition, [offset], bounds)
  if (read === null) return false
  if (read.slicer?.hasFirstSpan(offset, offset + batch.count) !== true) return true
  const ids = Array.from({ length: batch.count }, (_, index) => batchJobIdOf(batch, index))
  const resolved = await resolver.resolve({ coordinator, route, view: queue.view }, batch, ids)
  if ('kind' in resolved) return false
  const completed = resolved.jobs.flatMap(({ id, job, result }, index) => {
    const position = { partition, offset: offset + 1 + index }
    // Another job may have taken the id after the result had expired.
    const isFree = result === null && (job === null || job.state === 'completed')
    const hasCompleted = ['completed', 'merged'].includes(recallEnding(queue, position))
    return isFree && hasCompleted ? { ...position, key: jobResultKey(batch.topic, batch.queue, id) } : []
  })
  return (await writer.storeExpired(queue, batch.results, completed)) === null
}
