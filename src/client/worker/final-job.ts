// Decides whether the final job of a batch may run. It stores nothing, so any worker can repeat the check after a crash.

import {
  batchFailureOf,
  batchJobIdOf,
  batchJobTopicOf,
  JOB_AFTER_HEADER,
  type JobBatch,
  limits,
  parseJobBatch,
} from '../../core/foundation/base/index.ts'
import { errorMessageOf } from '../brokers.ts'
import { UnreadableValue } from '../consumer/value-parser.ts'
import type { NaruError } from '../naru-error.ts'
import { decodeResultValue, requireResultValue } from '../result-value.ts'
import { followMerge, type ResultEntry } from '../stored-results.ts'
import { NonRetryableError, PostponeError } from './job-errors.ts'
import type { BatchResult, Job } from './options.ts'

const CHECK_INTERVAL_MS_MIN = 1_000
const CHECK_INTERVAL_MS_MAX = 60_000
/** A final job waits for this share of its age, so that it is never much later than its batch. */
const CHECK_INTERVAL_PER_AGE = 0.1
const CONCURRENT_READS_MAX = 16

export type ResultReader = (batch: JobBatch, id: string) => Promise<ResultEntry | null>

/**
 * A header that names no batch is an application's own. The dead-letter copy of a final job waits for nothing,
 * because its batch may be the reason why it has died.
 */
export function isFinalJob({ headers, topic }: Job): boolean {
  return namesBatch(headers?.[JOB_AFTER_HEADER]) && (headers?.['naru-dead-topic'] ?? topic) === topic
}

/** It is also true of a batch with a mistake, whose final job must not run at once. */
function namesBatch(header: string | undefined): boolean {
  if (header === undefined) return false
  try {
    const fields = JSON.parse(header) as object
    return 'results' in fields || 'deadlineMs' in fields
  } catch {
    return false
  }
}

/**
 * Returns the results of a final job's batch, once all exist or the deadline has passed.
 *
 * @throws {PostponeError} Until then, and while the results are unavailable. Any other error fails the attempt.
 */
export async function collectBatch(job: Job, read: ResultReader, nowMs = Date.now()): Promise<BatchResult[]> {
  const batch = parseJobBatch(job.headers![JOB_AFTER_HEADER])
  if (batch === null)
    throw new NonRetryableError(
      `the header ${JOB_AFTER_HEADER} is invalid. It needs topic, queue, results, id, deadlineMs ` +
        `and a count of at most ${limits.JOB_BATCH_JOBS_MAX}`,
    )
  const ageMs = nowMs - (job.redrivenAt ?? job.appendedAt)
  const isOverdue = ageMs >= batch.deadlineMs
  const results = await readResults(batch, read, isOverdue).catch((cause: NaruError) => {
    if (cause.retryable) return null
    throw new Error(`the results of the batch cannot be read: ${errorMessageOf(cause)}`, { cause })
  })
  for (const { id, status } of batch.needsSuccess === true ? (results ?? []) : [])
    if (status !== 'completed') throw new NonRetryableError(batchFailureOf(id, status))
  if (results !== null) return results
  if (isOverdue) throw new PostponeError(CHECK_INTERVAL_MS_MIN)
  const intervalMs = Math.max(ageMs * CHECK_INTERVAL_PER_AGE, CHECK_INTERVAL_MS_MIN)
  throw new PostponeError(Math.min(intervalMs, CHECK_INTERVAL_MS_MAX, batch.deadlineMs - ageMs))
}

/** Reads from the last job to the first, so that an unfinished batch usually costs one read. */
async function readResults(batch: JobBatch, read: ResultReader, allowsMissing: boolean): Promise<BatchResult[] | null> {
  const readOne = async (index: number): Promise<BatchResult> => {
    const id = batchJobIdOf(batch, index)
    const place = { ...batch, topic: batchJobTopicOf(batch, index) }
    const result = await followMerge((await read(place, id))?.value ?? null, (covering) => read(place, covering))
    if (result?.status !== 'completed') return { id, ...(result ?? { status: 'missing' }) }
    const { value: stored, ...fields } = result
    if (stored instanceof UnreadableValue) throw stored.error
    const decoded = { id, ...fields, ...decodeResultValue(stored) } as BatchResult
    // A final job must not take a missing value for an empty one.
    return 'value' in decoded
      ? decoded
      : Object.defineProperty(decoded, 'value', { get: () => requireResultValue(stored) })
  }
  const results: BatchResult[] = []
  while (results.length < batch.count) {
    const end = batch.count - results.length
    const length = Math.min(end, results.length === 0 ? 1 : CONCURRENT_READS_MAX)
    const some = await Promise.all(Array.from({ length }, (_, index) => readOne(end - length + index)))
    if (!allowsMissing && some.some(({ status }) => status === 'missing')) return null
    results.unshift(...some)
  }
  return results
}
