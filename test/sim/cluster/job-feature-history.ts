// What the clients of `job-feature-clients.ts` have done and seen, and the oracle that compares a queue with it:
//
//   F1  A job ends without a run only if a job with the same key bytes was first delivered after it was committed, and was
//       then acknowledged, or else if it was filtered, cancelled, purged, expired or dead. The lookup says which.
//   F2  The result of a merged job names such a job. No job of an aborted transaction or with other tags is delivered.
//   F3  Between redrives, a job runs at most as often as its own limit allows, or else the queue's. It dies no earlier.
//   F4  Two jobs of a key are never leased at the same time, whatever their levels.
//   F5  Each stored report was sent under a valid lease, and no report replaces a later one of its job.
//   F6  A confirmed report is stored, and a lookup never shows the report of an earlier delivery.
//
// Times are ticks of one counter, which a restored cluster continues.

import type { JobOptions } from '../../../src/core/foundation/base/index.ts'
import type { JobSearchResult } from '../../../src/core/services/queues/index.ts'
import type { ReceivedQueueRecord } from '../../core/services/queues/queue-rig.ts'
import type { DecodedTestRecord } from '../../support/broker-rig.ts'
import { assertGuarantee } from '../broker/ledger.ts'

export const ATTEMPTS_MAX = 3

export interface Job extends JobOptions {
  readonly id: string
  readonly key: string | null
  readonly isSelected: boolean
  readonly expires: boolean
  readonly sentAt: number
  /** The job is not readable before this time. It is infinity until the commit of its transaction is requested. */
  releasedAt: number
  cancelledAt?: number | undefined
  /** Whether the producer has received a confirmation. */
  isStored?: boolean
}

export interface Run {
  readonly job: Job
  readonly receipt: ReceivedQueueRecord
  /** The lease was granted between these two times. */
  readonly askedAt: number
  readonly receivedAt: number
  /** The time of an acknowledgement that the queue may have accepted. */
  ackedAt?: number | undefined
  /** Set if the run was released, or may be missing from a backup. */
  isUncounted?: true
}

interface Report {
  /** The time of the request, which is also the reported value. */
  readonly id: number
  readonly run: Run
  outcome: 'stored' | 'lost' | 'unsure'
}

/** An operation on many jobs. It can continue in the background if it has failed, so it then never ends. */
interface Operation {
  readonly startedAt: number
  endedAt: number
}

export class JobFeatureHistory {
  readonly jobs = new Map<string, Job>()
  readonly purges: Operation[] = []
  readonly redrives: Operation[] = []
  /** The jobs that wait for a backup, and have to run after its restore. */
  backlog: readonly Job[] | null = null
  /** The numbers of the checked jobs by ending, of the stored reports, and of the events that a run should have. */
  readonly counts = new Map<string, number>()
  readonly #runs: Run[] = []
  readonly #reports = new Map<number, Report>()
  #now = 0
  #restoredAt = 0

  tick(): number {
    return ++this.#now
  }

  /** Returns the history of a restored cluster, whose backup was cut between two times. */
  restore(cutFrom: number, cutUntil: number): JobFeatureHistory {
    const copy = new JobFeatureHistory()
    const { jobs, runs, reports, backlog, purges, redrives } = structuredClone({
      jobs: this.jobs,
      runs: this.#runs,
      reports: this.#reports,
      backlog: this.backlog,
      purges: this.purges,
      redrives: this.redrives,
    })
    const inCut = (at: number | undefined): number | undefined => ((at ?? Infinity) < cutUntil ? at : undefined)
    copy.#now = copy.#restoredAt = this.tick()
    for (const [id, job] of jobs) copy.jobs.set(id, Object.assign(job, { cancelledAt: inCut(job.cancelledAt) }))
    for (const run of runs.filter(({ askedAt }) => askedAt < cutUntil))
      copy.#runs.push(
        Object.assign(run, { ackedAt: inCut(run.ackedAt) }, run.receivedAt > cutFrom && { isUncounted: true }),
      )
    for (const [id, report] of reports)
      copy.#reports.set(id, report.outcome === 'stored' ? { ...report, outcome: 'unsure' } : report)
    for (const [from, to] of [
      [purges, copy.purges],
      [redrives, copy.redrives],
    ])
      for (const { startedAt, endedAt } of from)
        if (startedAt < cutUntil) to.push({ startedAt, endedAt: endedAt < cutFrom ? endedAt : Infinity })
    copy.backlog = backlog?.every(({ sentAt }) => sentAt < cutFrom) === true ? backlog : null
    return copy
  }

  send(draft: Omit<Job, 'id' | 'sentAt' | 'releasedAt'>, isInTransaction: boolean): Job {
    const sentAt = this.tick()
    const job = { ...draft, id: `job-${sentAt}`, sentAt, releasedAt: isInTransaction ? Infinity : sentAt }
    this.jobs.set(job.id, job)
    return job
  }

  /** Returns the ids of the stored jobs with a TTL. A backup may lack those that were sent before a restore. */
  listExpiring(): string[] {
    const jobs = [...this.jobs.values()]
    return jobs.flatMap(({ id, expires, isStored, sentAt }) =>
      expires && isStored && sentAt > this.#restoredAt ? id : [],
    )
  }

  async during(operations: Operation[], request: () => Promise<object>): Promise<void> {
    const operation = { startedAt: this.tick(), endedAt: Infinity }
    operations.push(operation)
    if (!('kind' in (await request()))) operation.endedAt = this.tick()
  }

  deliver(receipt: ReceivedQueueRecord, askedAt: number, isLastAttempt: boolean): Run {
    const job = this.jobs.get(receipt.value)!
    const run = { job, receipt, askedAt, receivedAt: this.tick() }
    this.#runs.push(run)
    assertGuarantee(job.isSelected && job.releasedAt < run.receivedAt, `F2: ${job.id} is filtered or uncommitted`)
    const [limit, { attempt }] = [limitOf(job), receipt]
    assertGuarantee(
      attempt <= limit && isLastAttempt === (attempt === limit),
      `F3: ${job.id} has attempt ${attempt} of ${limit}`,
    )
    return run
  }

  report(run: Run): Report {
    const report: Report = { id: this.tick(), run, outcome: 'unsure' }
    this.#reports.set(report.id, report)
    return report
  }

  /** An extension that has succeeded proves that the lease has lasted until its request. */
  noteExtension(report: Report, outcome: Report['outcome']): void {
    report.outcome = outcome
    const { run, id } = report
    if (outcome === 'lost' || run.job.key === null) return
    const rival = this.#runs.find(
      ({ job, askedAt, receivedAt }) => job.key === run.job.key && askedAt > run.receivedAt && receivedAt < id,
    )
    assertGuarantee(rival === undefined, `F4: ${rival?.job.id} was delivered while ${run.job.id} held its key`)
  }

  /** Checks the progress that a lookup has shown, which began at `askedAt`, after the delivery of `run`. */
  checkShown(run: Run, askedAt: number, text: string): void {
    const shown = this.#reports.get(JSON.parse(text).value)!.run
    const isCurrent = shown.job === run.job && !precedes(shown, run)
    assertGuarantee(isCurrent, `F6: the lookup of ${run.job.id} at ${askedAt} shows the earlier report ${text}`)
  }

  checkFate(job: Job, { job: found, result }: JobSearchResult): void {
    if (!job.isSelected) return this.count('filtered')
    if (job.releasedAt > job.sentAt) this.count('in a transaction')
    const runs = this.#runs.filter((run) => run.job === job)
    const covers = this.#runs.filter((run) => this.#covers(run, job))
    const mayHave = {
      completed: runs.some(({ ackedAt }) => ackedAt !== undefined),
      merged: covers.length > 0,
      cancelled: job.cancelledAt !== undefined,
      purged: this.purges.some(({ endedAt }) => endedAt > job.sentAt),
      expired: job.expires,
      dead: (found?.attempts ?? 0) >= limitOf(job),
    }
    const fate = found?.ending?.cause ?? found?.state ?? 'missing'
    const isExplained =
      fate === 'unknown' ? Object.values(mayHave).includes(true) : mayHave[fate as keyof typeof mayHave]
    assertGuarantee(
      isExplained,
      `${fate === 'dead' ? 'F3' : 'F1'}: ${job.id} of key ${job.key} is ${fate} without a cause`,
    )
    this.count(fate)
    const { mergedInto } = JSON.parse(result?.text ?? '{}') as { mergedInto?: string }
    // A backup can have a result that is newer than its queue.
    const namesCover = covers.some((run) => run.job.id === mergedInto) || this.#restoredAt > job.sentAt
    assertGuarantee(mergedInto === undefined || namesCover, `F2: ${job.id} names the wrong run, ${mergedInto}`)
    assertGuarantee(fate !== 'merged' || result !== null, `F2: ${job.id} is merged, but has no result`)
    const lives = 1 + this.redrives.filter(({ endedAt }) => endedAt > job.sentAt).length
    const counted = runs.filter(({ isUncounted }) => isUncounted === undefined).length
    assertGuarantee(counted <= lives * limitOf(job), `F3: ${job.id} has run ${counted} times`)
  }

  /** Whether a run may be the success that covers a job. A restored queue may deliver a job for the first time again. */
  #covers(run: Run, { key, releasedAt, id }: Job): boolean {
    if (key === null || run.job.key !== key || run.job.id === id || run.ackedAt === undefined) return false
    const since = run.receivedAt > this.#restoredAt ? this.#restoredAt : 0
    return this.#runs.find(({ job, receivedAt }) => job === run.job && receivedAt > since)!.receivedAt > releasedAt
  }

  /** `records` has the records of each key in their order. */
  checkStoredReports(records: readonly DecodedTestRecord[]): void {
    const latest = new Map<string | null, Report>()
    const stored = new Set<Report>()
    // A redrive deletes a report.
    for (const { key, value: text } of records.filter(({ value }) => value !== '')) {
      const { value, attempt } = JSON.parse(text) as { value: number; attempt: number }
      const report = this.#reports.get(value)!
      const { run } = report
      const job = this.jobs.get(key!.slice(key!.lastIndexOf(':') + 1))!
      const isCopy = job !== run.job && job.key !== null && job.key === run.job.key && job.releasedAt < run.receivedAt
      const isOwn = (job === run.job || isCopy) && attempt === run.receipt.attempt
      assertGuarantee(isOwn && report.outcome !== 'lost', `F5: ${key} has ${text}, which no valid lease has sent`)
      const before = latest.get(key)
      const isStale = before !== undefined && (before.run === run ? before.id > report.id : precedes(run, before.run))
      assertGuarantee(!isStale, `F5: report ${report.id} of ${key} has replaced ${before?.id}`)
      latest.set(key, report)
      if (!isCopy) stored.add(report)
      this.count('report')
    }
    // A report is dropped if its lease ends before it is written, which a later extension rules out.
    for (const reports of Map.groupBy(this.#reports.values(), ({ run }) => run).values())
      for (const report of reports.filter(({ outcome }) => outcome === 'stored').slice(0, -1))
        assertGuarantee(stored.has(report), `F6: the confirmed report ${report.id} is missing`)
  }

  count(name: string): void {
    this.counts.set(name, (this.counts.get(name) ?? 0) + 1)
  }
}

function limitOf({ attemptsMax = ATTEMPTS_MAX }: Job): number {
  return attemptsMax
}

/** Whether the lease of `a` was certainly granted before that of `b`. */
function precedes(a: Run, b: Run): boolean {
  return a.receivedAt < b.askedAt
}
