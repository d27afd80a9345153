// The header that makes a job the final job of a batch. Such a job waits until every job of the batch has a result, or
// until its deadline. The broker holds it where it may (final-job-holder.ts), and otherwise the workers postpone it.

import { isValidResourceName } from './ids.ts'
import { isValidJobId } from './job-result-key.ts'
import * as limits from './limits.ts'

/** Its value is a `JobBatch` as JSON. */
export const JOB_AFTER_HEADER = 'naru-job-after'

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
  /** In a restored copy, the earlier topics in which jobs had ended, each with a 1 at the index of every such job. */
  readonly endedIn?: Readonly<Record<string, string>> | undefined
}

/** Returns the topic that is part of the key of a job's result. */
export function batchJobTopicOf({ topic, endedIn = {} }: JobBatch, index: number): string {
  return Object.keys(endedIn).find((earlier) => endedIn[earlier]?.[index] === '1') ?? topic
}

export function batchJobIdOf({ id }: Pick<JobBatch, 'id'>, index: number): string {
  return `${id}.${index}`
}

/** Returns the batch to which a job with this id would belong, and its index there. */
export function parseBatchJobId(jobId: string): { id: string; index: number } | null {
  const parts = /^(.+)\.(0|[1-9]\d{0,3})$/s.exec(jobId)
  return parts && { id: parts[1], index: Number(parts[2]) }
}

/** Returns the reason with which a final job dies. */
export function batchFailureOf(jobId: string, status: 'failed' | 'missing'): string {
  return `the job ${jobId} of its batch ${status === 'failed' ? 'has failed' : 'had no result at the deadline, or its result has expired'}`
}

/** Returns null if the header is invalid. Unknown fields are ignored, so that later versions can add some. */
export function parseJobBatch(header: string): JobBatch | null {
  try {
    const { topic, queue, results, id, count, deadlineMs, needsSuccess, endedIn } = JSON.parse(header) as JobBatch
    const isValid =
      [topic, queue, results].every((name) => typeof name === 'string' && isValidResourceName(name)) &&
      [count, deadlineMs].every((number) => Number.isSafeInteger(number) && number >= 0) &&
      count <= limits.JOB_BATCH_JOBS_MAX &&
      Object.keys(endedIn ?? {}).every(isValidResourceName) &&
      typeof id === 'string' &&
      isValidJobId(batchJobIdOf({ id }, count))
    return isValid
      ? {
          topic,
          queue,
          results,
          id,
          count,
          deadlineMs,
          ...(needsSuccess === true && { needsSuccess }),
          ...(endedIn && { endedIn }),
        }
      : null
  } catch {
    return null
  }
}
