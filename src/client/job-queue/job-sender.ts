// Sends jobs to `POST /v1/queues/NAME/jobs`, which has the rules for ids and knows whether the queue exists. One request
// is in flight at a time, and takes the jobs that have been added meanwhile, so they are stored in the order of the calls.

import { limits } from '../../core/foundation/base/index.ts'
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

export interface JobOutcome extends AddedJob {
  readonly conflict?: string
  readonly finished?: boolean
}

interface PendingJob extends EncodedJob {
  resolve(added: AddedJob): void
  reject(error: unknown): void
}

type PostJobs = (records: readonly string[], idKind: IdKind) => Promise<readonly JobOutcome[]>

/** Stays below the default body limit of nginx, even for text of three bytes per character. */
const REQUEST_CHARS_MAX = 256 * 1024
/** The errors that a single job can cause for its whole request. */
const JOB_FAULTS = ['invalid', 'malformed', 'unsupported', 'record-too-large', 'body-too-large', 'key-required']

export class JobSender {
  readonly #post: PostJobs
  readonly #pending: PendingJob[] = []
  readonly #draining = new Set<Promise<void>>()

  constructor(post: PostJobs) {
    this.#post = post
  }

  send(jobs: readonly EncodedJob[]): Promise<AddedJob>[] {
    // In such a host, a call must not wait for the request of another.
    const isShared = !isRequestScopedHost()
    const pending = isShared ? this.#pending : []
    const isIdle = pending.length === 0
    const added = jobs.map(
      (job) => new Promise<AddedJob>((resolve, reject) => pending.push({ ...job, resolve, reject })),
    )
    if (!isIdle) return added
    const draining = this.#drain(pending).finally(() => this.#draining.delete(draining))
    if (isShared) this.#draining.add(draining)
    return added
  }

  async whenIdle(): Promise<void> {
    while (this.#draining.size > 0) await Promise.all(this.#draining)
  }

  /** A job stays in `pending` until its request has ended. */
  async #drain(pending: PendingJob[]): Promise<void> {
    // The other calls of this tick join the first request.
    await Promise.resolve()
    while (pending.length > 0) {
      const count = countSendable(pending)
      const outage = await this.#store(pending.slice(0, count))
      pending.splice(0, count)
      // Otherwise, each further request would wait for its own timeout.
      if (outage === null) continue
      const unsent = new NaruError(outage.code, outage.message, { outcome: 'none', retryable: true, cause: outage })
      for (const job of pending.splice(0)) job.reject(unsent)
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
      if (conflict === undefined) job.resolve({ ...added, duplicate: duplicate && job.idKind !== 'random' })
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

/** Returns how many of the first jobs fit in one request. */
function countSendable(jobs: readonly EncodedJob[]): number {
  let [count, chars] = [1, jobs[0].text.length]
  for (; count < Math.min(jobs.length, limits.JOBS_PER_ADD_MAX); count++) {
    chars += jobs[count].text.length
    if (chars > REQUEST_CHARS_MAX || jobs[count].idKind !== jobs[0].idKind) break
  }
  return count
}
