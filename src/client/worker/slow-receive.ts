// Decides which jobs may still run after their download has taken much of their lease.

import type { Received } from '../../../openapi/client/index.ts'
import type { QueueApiClient } from './queue-api-client.ts'

type ReceivedJob = Received['records'][number]

export interface CheckedJobs {
  /** The number of jobs whose leases had expired. */
  readonly expiredCount: number
  /** The receipts of the jobs that must not run: they were redelivered, finished or cancelled, or their key has moved on. */
  readonly skipped: ReadonlySet<string>
  /** The receipts of the jobs that may run, but could not be leased again. They can be acknowledged until a redelivery. */
  readonly unleased: ReadonlySet<string>
}

/** Renews the leases of `jobs`. A job runs if the broker cannot tell what has happened to it. */
export async function checkSlowJobs(
  calls: QueueApiClient,
  jobs: readonly ReceivedJob[],
  leaseMs: number,
): Promise<CheckedJobs> {
  const untilMs = Date.now() + leaseMs
  const shouldGiveUp = (): boolean => Date.now() >= untilMs
  const receipts = jobs.map(({ receipt }) => receipt!)
  const { lost: expired = [] } = await calls.extend(receipts, leaseMs, shouldGiveUp).catch(() => ({ lost: [] }))
  const [skipped, unleased] = [new Set<string>(), new Set<string>()]
  if (expired.length === 0) return { expiredCount: 0, skipped, unleased }
  // A queue with key order or at a limit leases no expired job again.
  const renewing = calls.settle('visibility', { receipts: expired, leaseMs }, shouldGiveUp)
  const { lost = [] } = await renewing.catch(() => ({ lost: expired }))
  for (const job of jobs) {
    if (!lost.includes(job.receipt!)) continue
    if (await mayRun(calls, job).catch(() => true)) unleased.add(job.receipt!)
    else skipped.add(job.receipt!)
  }
  return { expiredCount: expired.length, skipped, unleased }
}

/** Looks in the order in which a job passes through the states, so that it cannot be missed. */
async function mayRun(calls: QueueApiClient, job: ReceivedJob): Promise<boolean> {
  for (const state of ['waiting', 'ready'] as const)
    if ((await calls.attemptsIn(state, job)) === job.attempt) return true
  if ((await calls.attemptsIn('dead', job)) !== job.attempt) return false
  // A dead job no longer holds its key.
  return (job.key ?? job.keyBase64) === undefined || !(await calls.hasKeyOrder())
}
