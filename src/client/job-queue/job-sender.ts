// Sends jobs to `POST /v1/queues/NAME/jobs`, which has the rules for ids and knows whether the queue exists. One request
// is in flight at a time, and takes the jobs that have been added meanwhile, so they are stored in the order of the calls.
// A key function can return another key for each call, so calls share a request only if their keys are equal.

import { limits } from '../../core/foundation/base/index.ts'
import type { ApiKeySource } from '../brokers.ts'
import { isRequestScopedHost } from '../host.ts'
import { NaruError } from '../naru-error.ts'
import type { JobStatus } from './job-views.ts'

/** The result of {@link JobQueue.add}. */
export interface AddedJob extends Pick<JobStatus, 'id' | 'state' | 'attempts' | 'reason' | 'deliverAt' | 'wasRunning'> {
  /** True if the queue already had a job with the `id` that you gave. A delayed job that replaces another is no duplicate. */
  readonly duplicate: boolean
}

/** The jobs of one request have the same kind of id. */
export type IdKind = 'random' | 'own' | 'reused'

export interface EncodedJob {
  /** The record as JSON, with the id in its headers. */
  readonly text: string
  readonly idKind: IdKind
}

export interface JobOutcome extends Omit<AddedJob, 'attempts'> {
  readonly attempts?: number
  readonly conflict?: string
  readonly finished?: boolean
}

/** All calls have the same caller, unless the key is a function. */
interface Caller {
  /** What the key function has returned to this call. Unset if it has failed or is still running. */
  key?: string
}

interface PendingJob extends EncodedJob {
  readonly caller: Caller
  resolve(added: AddedJob): void
  reject(error: unknown): void
}

type PostJobs = (records: readonly string[], idKind: IdKind) => Promise<readonly JobOutcome[]>

/** Stays below the default body limit of nginx, even for text of three bytes per character. */
const REQUEST_CHARS_MAX = 256 * 1024
/** The errors that a single job can cause for its whole request. */
const JOB_FAULTS = ['invalid', 'malformed', 'unsupported', 'record-too-large', 'body-too-large', 'key-required']
const ONLY_CALLER: Caller = {}

export class JobSender {
  readonly #key: ApiKeySource | undefined
  readonly #post: PostJobs
  readonly #pending: PendingJob[] = []
  /** Ends after all earlier ones. */
  #lastDrain: Promise<void> | undefined

  constructor(key: ApiKeySource | undefined, post: PostJobs) {
    this.#key = key
    this.#post = post
  }

  send(jobs: readonly EncodedJob[]): Promise<AddedJob>[] {
    // In such a host, a call must not wait for the request of another.
    const isShared = !isRequestScopedHost()
    const pending = isShared ? this.#pending : []
    const caller = isShared && typeof this.#key === 'function' ? identifyCaller(this.#key) : ONLY_CALLER
    const hasDrain = pending.at(-1)?.caller === caller
    const added = jobs.map(
      (job) => new Promise<AddedJob>((resolve, reject) => pending.push({ ...job, caller, resolve, reject })),
    )
    if (hasDrain) return added
    if (isShared) this.#lastDrain = this.#drain(pending, caller, this.#lastDrain)
    else void this.#drain(pending, caller)
    return added
  }

  async whenIdle(): Promise<void> {
    while (this.#pending.length > 0) await this.#lastDrain
  }

  /**
   * Sends the requests that begin with a job of `caller`. It runs in that caller's async context, on which the key
   * function may depend. A job stays in `pending` until its request has ended.
   */
  async #drain(pending: PendingJob[], caller: Caller, earlier?: Promise<void>): Promise<void> {
    // Even without an earlier drain, this lets the other calls of this tick join the first request.
    await earlier
    while (pending[0]?.caller === caller) {
      const count = countSendable(pending)
      const outage = await this.#store(pending.slice(0, count))
      pending.splice(0, count)
      // Otherwise, each further request would wait for its own timeout.
      if (outage === null) continue
      const unsent = new NaruError(outage.code, outage.message, { outcome: 'none', retryable: true, cause: outage })
      // The failure of a key function says nothing about the callers that have a key.
      const isOwnFailure = caller !== ONLY_CALLER && caller.key === undefined
      const keyed = isOwnFailure ? pending.findIndex((job) => job.caller.key !== undefined) : -1
      for (const job of pending.splice(0, keyed < 0 ? Infinity : keyed)) job.reject(unsent)
    }
  }

  /** Settles the jobs. Resolves to the error if the brokers have been unavailable until the timeout. */
  async #store(jobs: readonly PendingJob[]): Promise<NaruError | null> {
    let outcomes: readonly JobOutcome[]
    try {
      outcomes = await this.#post(
        jobs.map(({ text }) => text),
        jobs[0].idKind,
      )
    } catch (error) {
      const { code, retryable } = error as NaruError
      if (jobs.length > 1 && JOB_FAULTS.includes(code)) return this.#storeInHalves(jobs)
      for (const job of jobs) job.reject(error)
      return retryable ? (error as NaruError) : null
    }
    for (const [index, { duplicate, conflict, finished: _, ...added }] of outcomes.entries()) {
      const job = jobs[index]
      // Only a retry of this call can have stored a random id.
      if (conflict === undefined)
        job.resolve({ attempts: 0, ...added, duplicate: duplicate && job.idKind !== 'random' })
      else job.reject(new NaruError('key-conflict', conflict, { outcome: 'none', retryable: false }))
    }
    return null
  }

  async #storeInHalves(jobs: readonly PendingJob[]): Promise<NaruError | null> {
    const half = Math.ceil(jobs.length / 2)
    const first = await this.#store(jobs.slice(0, half))
    return (await this.#store(jobs.slice(half))) ?? first
  }
}

function identifyCaller(readKey: () => string | Promise<string>): Caller {
  const caller: Caller = {}
  const identify = async (): Promise<unknown> => (caller.key = await readKey())
  // The call's own request calls the function again, and retries or reports its failure.
  identify().catch(() => {})
  return caller
}

function haveEqualKeys(one: Caller, other: Caller): boolean {
  return one === other || (one.key !== undefined && one.key === other.key)
}

/** Returns how many of the first jobs fit in one request. */
function countSendable(jobs: readonly PendingJob[]): number {
  let [count, chars] = [1, jobs[0].text.length]
  for (; count < Math.min(jobs.length, limits.JOBS_PER_ADD_MAX); count++) {
    chars += jobs[count].text.length
    if (chars > REQUEST_CHARS_MAX || jobs[count].idKind !== jobs[0].idKind) break
    if (!haveEqualKeys(jobs[0].caller, jobs[count].caller)) break
  }
  return count
}
