// Counts the jobs of a batch that have a result.

import type { JobBatch } from '../../../foundation/base/index.ts'
import { resultKeyOf } from '../delivery/final-job-holder.ts'
import type { JobFinderContext } from '../ids/job-finder.ts'

const CONCURRENT_READS_MAX = 64
const DURATION_MS_MAX = 2_000

/** Resolves to null if the results cannot be read in time. */
export async function countFinishedJobs(
  { keys, timers, fetchPath }: JobFinderContext,
  batch: JobBatch,
): Promise<number | null> {
  const deadlineMs = timers.nowMs() + DURATION_MS_MAX
  let count = 0
  for (let from = 0; from < batch.count; from += CONCURRENT_READS_MAX) {
    const reading = Array.from({ length: Math.min(CONCURRENT_READS_MAX, batch.count - from) }, (_, index) =>
      keys.read({ topic: batch.results, key: resultKeyOf(batch, from + index) }).then(({ kind }) => kind),
    )
    const kinds = await timers.within(Math.max(0, deadlineMs - timers.nowMs()), Promise.all(reading))
    if (kinds === null || kinds.some((kind) => kind !== 'found' && kind !== 'absent')) return null
    count += kinds.filter((kind) => kind === 'found').length
    await fetchPath.waiting.yieldToEventLoop()
  }
  return count
}
