// The options of a job, and their validation. An unknown option is an error, because the job would otherwise run at
// the wrong time, or more often than its sender intended.

import { isValidJobId, type JobOptions, limits } from '../../core/foundation/base/index.ts'
import { type Advice, describeUnknownField } from '../unknown-fields.ts'

/** The options of {@link JobQueue.add}. */
export interface AddOptions extends JobOptions {
  /**
   * Names the job. The id is taken while the job is unfinished, and afterwards while its result is kept. Another job with
   * it is then a duplicate, except that one with a time replaces a job that is still delayed. Default: a random id.
   */
  id?: string | undefined
  /** Takes the `id` even from a job that has completed, was cancelled or was removed, and deletes that job's result. */
  reuseId?: boolean | undefined
  /** Runs the job after this delay, which can be up to a year. */
  delayMs?: number | undefined
  /** Runs the job at this time. A time in the past means now. */
  deliverAt?: Date | number | undefined
  /** The key by which the queue orders, merges or shares out its jobs, if it is configured to. */
  key?: string | undefined
  tags?: readonly string[] | undefined
  /** Drops the job unless it has started within this time after it was due. Default: it never expires. */
  ttlMs?: number | undefined
}

const NAMES = ['id', 'reuseId', 'delayMs', 'deliverAt', 'key', 'priority', 'attemptsMax', 'backoffMs', 'tags', 'ttlMs']
/** What to do instead of using the options of other libraries. */
const ADVICE: Advice = {
  jobId: 'Use "id"',
  idempotencyKey: 'Use "id"',
  deduplication: 'Use "id" with "reuseId", or use "key" and configure({ merge: true })',
  delay: 'Use "delayMs"',
  startAfter: 'Use "deliverAt"',
  attempts: 'Use "attemptsMax"',
  retryLimit: 'Use "attemptsMax"',
  backoff: 'Use "backoffMs", a list of delays such as [1000, 5000]',
  repeat: 'Use schedule(name, { cron, value })',
  cron: 'Use schedule(name, { cron, value })',
  removeOnComplete: 'Omit it, because finished jobs are deleted after seven days',
  removeOnFail: 'Omit it. A dead job stays until you retry or cancel it',
  data: 'Use "value"',
  name: 'A job has no name, so put its kind in "value"',
}
export const ARGUMENT_ORDER = 'A job has no name: call add(value, options), and put the kind of job in its value.'

/** @throws {TypeError} If an option is unknown or invalid. `isValueText` is set if the value may be meant as a name. */
export function checkAddOptions(options: AddOptions, isValueText = false): void {
  if (typeof options !== 'object' || options === null || Array.isArray(options))
    throw new TypeError(`The options of a job must be an object. ${ARGUMENT_ORDER}`)
  for (const [name, value] of Object.entries(options)) {
    if (NAMES.includes(name) || value === undefined) continue
    throw new TypeError(describeUnknownField('option', name, NAMES, ADVICE) + (isValueText ? ` ${ARGUMENT_ORDER}` : ''))
  }
  const { id, key, delayMs, deliverAt, priority } = options
  if (id !== undefined) checkJobId(id, isValueText ? ` ${ARGUMENT_ORDER}` : '')
  if (options.reuseId !== undefined && typeof options.reuseId !== 'boolean')
    throw new TypeError('"reuseId" must be a boolean')
  if (options.reuseId === true && id === undefined) throw new TypeError('"reuseId" needs an "id"')
  if (key !== undefined && typeof key !== 'string') throw new TypeError('"key" must be a string')
  if (delayMs !== undefined && deliverAt !== undefined) throw new TypeError('Set "delayMs" or "deliverAt", not both')
  if (delayMs !== undefined && !Number.isFinite(delayMs)) throw new TypeError('"delayMs" must be a number')
  if (deliverAt !== undefined && !(typeof deliverAt !== 'string' && Number(deliverAt) > limits.SCHEDULE_MS_MAX))
    throw new TypeError('"deliverAt" must be a Date, or a time in Unix milliseconds. For a duration, use "delayMs".')
  if (priority !== undefined && !(priority >= 1)) throw new TypeError('"priority" starts at 1, the most urgent')
}

export function checkJobId(id: unknown, advice = ''): void {
  if (typeof id !== 'string' || !isValidJobId(id))
    throw new TypeError(`The id of a job must be a string of 1 to ${limits.JOB_ID_CHARS_MAX} characters.${advice}`)
}
