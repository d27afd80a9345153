// Formats what is known about one job: its state, its ending and its attempts.

import type { JobSearch } from '../../../../openapi/client/types.gen.ts'
import { escapeControlChars } from '../../../core/foundation/base/index.ts'
import { formatAttempt } from './attempts.ts'

/** `exact` is the same response with its numbers as they were written. */
export function formatJob(
  { summary, job, delayed, result, history, historyUnavailable, hint, progress }: JobSearch,
  exact: JobSearch,
  omitted: readonly string[] = [],
): string {
  const formatTime = (ms: number | undefined): string | undefined =>
    ms === undefined ? undefined : new Date(ms).toISOString()
  const { cause, detail, at, waitMs, runMs, receiver } = job?.ending ?? {}
  const batch = job?.waitsFor
  // New lines go last, and version 0.8.0 knew the attempts of a job that had left its queue only from its result.
  const attempts = { attempts: job?.attempts }
  const areAttemptsNew =
    (cause === 'completed' || cause === 'discarded' || cause === 'dead-lettered') && result === null
  const facts = {
    state: summary?.state ?? job?.state ?? 'unknown, because its record was not found',
    record: job && `${job.partition}:${job.offset}`,
    added: formatTime(job?.appendedAt),
    ...(!areAttemptsNew && attempts),
    receiver: job?.receiver,
    until: formatTime(job?.until),
    failed: formatTime(job?.failedAt),
    reason: job === null && summary?.state === 'removed' ? summary.reason : job?.reason,
    value: exact.job && JSON.stringify(exact.job.value),
    result: result && JSON.stringify(exact.result),
    outcome: job?.outcome,
    delayed: delayed && `until ${formatTime(delayed.deliverAt)}${delayed.isCancelled ? ', cancelled' : ''}`,
    started: formatTime(job?.leasedAt),
    ending: cause && `${cause}. ${detail}`,
    ended: formatTime(at),
    ...(areAttemptsNew && attempts),
    waited: waitMs !== undefined && `${waitMs} ms`,
    ran: runMs !== undefined && `${runMs} ms`,
    worker: receiver,
    history: historyUnavailable && 'unavailable at the moment',
    hint,
    progress: exact.progress && JSON.stringify(exact.progress.value),
    reported: formatTime(progress?.at),
    priority: job?.priority,
    limit: job?.attemptsMax !== undefined && `${job.attemptsMax} attempt${job.attemptsMax === 1 ? '' : 's'}`,
    batch:
      batch &&
      `${batch.id}, with ${batch.count} job${batch.count === 1 ? '' : 's'} in queue ${batch.queue} of topic ${batch.topic}`,
    deadline: formatTime(batch?.until),
    finished: batch?.finishedCount !== undefined && `${batch.finishedCount} of the batch's ${batch.count}`,
  }
  const lines = Object.entries(facts).map(([name, fact]) =>
    fact && !omitted.includes(name) ? `${name.padEnd(10)}${escapeControlChars(String(fact))}\n` : '',
  )
  return [lines.join(''), ...history.map(formatAttempt)].join('\n')
}
