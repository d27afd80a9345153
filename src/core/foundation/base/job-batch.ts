// The header that makes a job the final job of a batch. Such a job waits until every job of the batch has a result, or
// until its deadline. The broker holds it where it may (final-job-holder.ts), and otherwise the workers postpone it.

import { isValidResourceName } from './ids.ts'
import { isValidJobId } from './job-result-key.ts'
import * as limits from './limits.ts'

/** Its value is a `JobBatch` as JSON. */
export const JOB_AFTER_HEADER = 'naru-job-after'

/**
 * In a queue with one name, this begins the id of every batch and of no other job. A batch is a transaction, whose
 * records have no idempotency keys, so only separate ids keep a single job from sharing a result with one of them.
 */
export const BATCH_ID_PREFIX = 'batch:'

export interface JobBatch {
  /** The topic and queue of the batch's jobs. */
  readonly topic: string
  readonly queue: string
  /** The results topic of that queue. */
  readonly results: string
  /** The id of the batch. Its jobs have the ids `ID.0` to `ID.N`. */
  readonly id: string
  readonly count: number
  /** How long after its `appendedAt` the final job runs even if results are missing. */
  readonly deadlineMs: number
  /** If true, the final job dies instead of running unless every job has completed. */
  readonly needsSuccess?: boolean | undefined
}

export function batchJobIdOf({ id }: Pick<JobBatch, 'id'>, index: number): string {
  return `${id}.${index}`
}

/** Returns the reason with which a final job dies. */
export function batchFailureOf(jobId: string, status: 'failed' | 'missing'): string {
  return `the job ${jobId} of its batch ${status === 'failed' ? 'has failed' : 'had no result at the deadline'}`
}

/** Returns null if the header is invalid. Unknown fields are ignored, so that later versions can add some. */
export function parseJobBatch(header: string): JobBatch | null {
  try {
    const { topic, queue, results, id, count, deadlineMs, needsSuccess } = JSON.parse(header) as JobBatch
    const isValid =
      [topic, queue, results].every((name) => typeof name === 'string' && isValidResourceName(name)) &&
      [count, deadlineMs].every((number) => Number.isSafeInteger(number) && number >= 0) &&
      count <= limits.JOB_BATCH_JOBS_MAX &&
      typeof id === 'string' &&
      isValidJobId(batchJobIdOf({ id }, count))
    return isValid
      ? { topic, queue, results, id, count, deadlineMs, ...(needsSuccess === true && { needsSuccess }) }
      : null
  } catch {
    return null
  }
}
