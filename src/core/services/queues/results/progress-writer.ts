// Stores the progress that workers report, in the progress topics of their queues. A failure only loses the report.
//
// Invariant: a report never replaces that of a later delivery, even on a former coordinator. The writer reads the key,
// then confirms that it still coordinates the queue and that the lease holds the job, and writes only if the key is
// unchanged. What it has read therefore precedes every later delivery.
//
// In a merging queue, a report is also copied to the waiting jobs that its run will cover. Key order keeps those jobs from
// being delivered during the lease, so the invariant holds for the copies too.

import { InvariantViolationError, isBugInjected, limits } from '../../../foundation/base/index.ts'
import type { KeyCondition, ProduceRefusal } from '../../../data/contracts/index.ts'
import type { Timers } from '../../../foundation/timers/index.ts'
import { RecordAttribute, RecordFieldSpans } from '../../../storage/record/index.ts'
import type { RecordLocation } from '../requests.ts'
import { IF_ABSENT, ifUnchanged, type KeyService } from '../../keys/index.ts'
import type { DeliveryReceipt } from '../machine/commands.ts'
import type { QueueState } from '../machine/state/queue.ts'
import { isCancelledLease, type UnacknowledgedRecord } from '../machine/stored/unacknowledged-record.ts'
import type { QueueOperations } from '../queue-operations.ts'
import { type JobKey, type JobKeyContext, readJobKeys } from './job-keys.ts'
import { decodeJobResult, deliveryIdOf, encodeJobResult } from './job-result-record.ts'
import { type CoveredJob, findCoveredJobs, isUndelivered } from './covered-job-finder.ts'
import type { QueueTurns } from '../scheduling/queue-turns.ts'
import type { MergeMark } from '../scheduling/merge-marks.ts'
import { describeResultsRefusal } from './results-monitor.ts'

interface ProgressWriterContext extends JobKeyContext {
  readonly keys: Pick<KeyService, 'put' | 'read'>
  readonly timers: Timers
  readonly pendingProgressBytesMax: number
}

export interface ProgressReport extends DeliveryReceipt {
  /** The JSON text of the value. */
  readonly text: string
}

type AddressedReport = ProgressReport & Pick<PendingReport, 'covered'>

/** Says why a report was not stored. Null if it was stored, or if its delivery has ended. */
type Obstacle = string | null

interface ReportingQueueOperations extends QueueOperations {
  turnsOf(queue: QueueState): QueueTurns
}

interface PendingReport extends DeliveryReceipt {
  /** Present in a copy, which is stored for this job instead. */
  readonly covered?: CoveredJob
  /** A newer report of the same delivery replaces it until the write begins. */
  text: string
  readonly done: PromiseWithResolvers<Obstacle>
}

/** The reports of one queue. Only one round is written at a time, which keeps the reports of a job in order. */
interface Backlog {
  /** By `nameOf`, oldest first. */
  readonly reports: Map<string, PendingReport>
  round: Promise<unknown>
}

/** An extension waits for its reports only briefly, so that a slow topic cannot cost the worker its lease. */
const RESPONSE_WAIT_MS_MAX = 1_000
const RESPONSE_WAIT_LEASE_SHARE = 0.2
/** What a pending report is charged: the largest text in UTF-16, and its bookkeeping. */
export const REPORT_MEMORY_BYTES = 3 << 10
const REPORTS_PER_ROUND = 250
/** The outcome of a write whose key has changed since it was read. */
const CHANGED = Symbol('changed')
const encoder = new TextEncoder()

export class ProgressWriter {
  readonly #context: ProgressWriterContext
  readonly #backlogs = new Map<QueueState, Backlog>()
  /** The keys of the recent deliveries by `nameOf`, oldest first. A job reports often, and its batch can be large. */
  readonly #keys = new Map<string, JobKey>()
  /** The jobs that each run of a merging queue covers, from its first report on. */
  readonly #covered = new WeakMap<MergeMark, Promise<readonly CoveredJob[]>>()
  /** The latest search for covered jobs. One runs at a time, so that many reporting jobs cannot flood the log with reads. */
  #search: Promise<unknown> = Promise.resolve()
  readonly #pendingCountMax: number
  #pendingCount = 0

  constructor(context: ProgressWriterContext) {
    this.#context = context
    this.#pendingCountMax = Math.floor(context.pendingProgressBytesMax / REPORT_MEMORY_BYTES)
  }

  /** Stores the reports of jobs whose leases were just extended. */
  async store(
    coordinator: ReportingQueueOperations,
    queue: QueueState,
    reports: readonly ProgressReport[],
  ): Promise<Obstacle> {
    if ((queue.record?.settings.progress ?? null) === null) return 'the queue does not have the setting "progress"'
    const outcomes = this.#submit(coordinator, queue, reports)
    if (queue.record!.settings.merge) for (const report of reports) void this.#copy(coordinator, queue, report)
    const leaseMs = Math.min(
      ...reports.map((one) => queue.partitions.get(one.partition)?.at(one.offset)?.timerMs ?? Infinity),
    )
    const waitMs = Math.min(RESPONSE_WAIT_MS_MAX, leaseMs * RESPONSE_WAIT_LEASE_SHARE)
    const obstacles = await this.#context.timers.within(waitMs, outcomes)
    return obstacles === null
      ? 'the progress topic has not confirmed it in time'
      : (obstacles.find((one) => one !== null) ?? null)
  }

  /** Resolves once the writes in flight have ended. No later write concerns a job that had already ended. */
  async whenWritten(queue: QueueState): Promise<void> {
    await this.#backlogs.get(queue)?.round
  }

  /** Deletes the reports of redriven jobs, which must not have been delivered again. Resolves to false if a retry may help. */
  async deleteReports(
    coordinator: QueueOperations,
    queue: QueueState,
    positions: readonly RecordLocation[],
  ): Promise<boolean> {
    const { keys, codec, routes } = this.#context
    const topic = queue.record?.settings.progress ?? null
    if (topic === null || routes.image.topicNamed(topic)?.config.keyIndex !== 'on') return true
    await this.whenWritten(queue)
    for (let at = 0; at < positions.length; at += REPORTS_PER_ROUND) {
      const some = positions.slice(at, at + REPORTS_PER_ROUND)
      const jobs = await readJobKeys(this.#context, queue, some)
      if (jobs === null) return false
      const reads = await Promise.all(jobs.map(async (job) => job && keys.read({ topic, key: job.key })))
      // Another coordinator may have delivered the jobs before these reads.
      if (!(await isCoordinating(coordinator, queue))) return false
      const deletions = reads.map(async (read, i) => {
        if (read?.kind !== 'found') return read === null || read.kind === 'absent'
        const { delivery, run, tags = [] } = decodeJobResult(read.batch, codec) ?? {}
        // The report can be that of another job with the same id.
        if (delivery === undefined || run?.partition !== some[i].partition || run.offset !== some[i].offset) return true
        const record = Object.assign(new RecordFieldSpans(), { attributes: RecordAttribute.tombstone, tags })
        const put = await keys.put({
          topic,
          key: jobs[i]!.key,
          record,
          condition: ifUnchanged(read.etag),
          isCopy: true,
        })
        return put.kind === 'written'
      })
      if ((await Promise.all(deletions)).includes(false)) return false
    }
    return true
  }

  #submit(coordinator: QueueOperations, queue: QueueState, reports: readonly AddressedReport[]): Promise<Obstacle[]> {
    const running = this.#backlogs.get(queue)
    const backlog = running ?? { reports: new Map<string, PendingReport>(), round: Promise.resolve() }
    const outcomes = Promise.all(reports.map((report) => this.#enqueue(backlog, report)))
    if (running === undefined) void this.#writeAll(coordinator, queue, backlog)
    return outcomes
  }

  /** Copies a report to the jobs that its run will cover. Copies leave half of the backlog to the reports themselves. */
  async #copy(coordinator: ReportingQueueOperations, queue: QueueState, report: ProgressReport): Promise<void> {
    const note = coordinator.turnsOf(queue).merges.noteOf(report)
    if (note === undefined) return
    const jobs = await this.#covered.getOrInsertComputed(note, () => {
      const searching = this.#search.then(async () => {
        if (findLeasedJob(queue, report) !== null) return findCoveredJobs(this.#context, queue, note)
        this.#covered.delete(note)
        return []
      })
      return (this.#search = searching.catch((error: unknown) => {
        if (error instanceof InvariantViolationError) throw error
        return []
      }))
    })
    if (jobs.length === 0 || this.#pendingCount + jobs.length > this.#pendingCountMax / 2) return
    await this.#submit(
      coordinator,
      queue,
      jobs.map((covered) => ({ ...report, covered })),
    )
  }

  #enqueue({ reports }: Backlog, report: AddressedReport): Promise<Obstacle> {
    const bytes = encoder.encode(report.text).length
    if (bytes > limits.PROGRESS_BYTES_MAX)
      return Promise.resolve(`a value has ${bytes} bytes, and the limit is ${limits.PROGRESS_BYTES_MAX}`)
    let pending = reports.get(nameOf(report))
    if (pending === undefined) {
      if (this.#pendingCount >= this.#pendingCountMax) return Promise.resolve('too many reports wait to be stored')
      this.#pendingCount++
      reports.set(nameOf(report), (pending = { ...report, done: Promise.withResolvers() }))
    }
    pending.text = report.text
    return pending.done.promise
  }

  async #writeAll(coordinator: QueueOperations, queue: QueueState, backlog: Backlog): Promise<void> {
    this.#backlogs.set(queue, backlog)
    while (backlog.reports.size > 0) {
      const reports = backlog.reports.values().take(REPORTS_PER_ROUND).toArray()
      for (const report of reports) backlog.reports.delete(nameOf(report))
      backlog.round = this.#write(coordinator, queue, reports).catch((error: unknown) => {
        if (error instanceof InvariantViolationError) throw error
        for (const { done } of reports) done.resolve('the jobs cannot be read')
      })
      await backlog.round
      this.#pendingCount -= reports.length
    }
    this.#backlogs.delete(queue)
  }

  /** Resolves every report. Those whose key has changed since it was read are written again. */
  async #write(coordinator: QueueOperations, queue: QueueState, all: readonly PendingReport[]): Promise<void> {
    const topic = queue.record?.settings.progress ?? null
    const jobs = await this.#readKeys(queue, all)
    for (let reports = all; reports.length > 0;) {
      const conditions = await Promise.all(reports.map((report) => this.#readCondition(topic, jobs.get(report))))
      const isCurrent = await isCoordinating(coordinator, queue)
      const outcomes = await Promise.all(
        reports.map(async (report, i) => {
          if (!isCurrent) return "the queue's coordinator has changed"
          const condition = conditions[i]
          return typeof condition === 'string'
            ? condition
            : this.#put(queue, topic!, report, jobs.get(report)!, condition)
        }),
      )
      for (const [i, outcome] of outcomes.entries()) if (outcome !== CHANGED) reports[i].done.resolve(outcome)
      reports = reports.filter((_, i) => outcomes[i] === CHANGED)
    }
  }

  /** Omits the jobs that cannot be read. */
  async #readKeys(queue: QueueState, reports: readonly PendingReport[]): Promise<Map<PendingReport, JobKey>> {
    const unknown = reports.filter((report) => report.covered === undefined && !this.#keys.has(nameOf(report)))
    const read = unknown.length === 0 ? [] : ((await readJobKeys(this.#context, queue, unknown)) ?? [])
    for (const [i, job] of read.entries()) if (job !== null) this.#keys.set(nameOf(unknown[i]), job)
    const jobs = new Map<PendingReport, JobKey>()
    for (const report of reports) {
      const job = report.covered?.job ?? this.#keys.get(nameOf(report))
      if (job !== undefined) jobs.set(report, job)
    }
    for (const name of this.#keys.keys().take(Math.max(0, this.#keys.size - this.#pendingCountMax)))
      this.#keys.delete(name)
    return jobs
  }

  /** Returns the condition that the job's key is unchanged, or else an obstacle. */
  async #readCondition(topic: string | null, job: JobKey | undefined): Promise<KeyCondition | string> {
    if (topic === null || job === undefined) return 'the job cannot be read'
    const read = await this.#context.keys.read({ topic, key: job.key })
    if (read.kind === 'absent') return IF_ABSENT
    if (read.kind !== 'found') return describeRefusal(read)
    const isReport = decodeJobResult(read.batch, this.#context.codec)?.delivery !== undefined
    return isReport ? ifUnchanged(read.etag) : "the job's key in the progress topic has a record that is not progress"
  }

  async #put(
    queue: QueueState,
    topic: string,
    report: PendingReport,
    { key, tags, lineage }: JobKey,
    condition: KeyCondition,
  ): Promise<Obstacle | typeof CHANGED> {
    const { keys, codec } = this.#context
    const { text, covered } = report
    const { partition, offset } = covered ?? report
    const job = findLeasedJob(queue, report)
    if (job === null || (covered !== undefined && !isUndelivered(queue, covered, covered.queueKeyHash))) return null
    const { attempts } = job
    const value = encoder.encode(`{"value":${text},"attempt":${attempts}}`)
    const record = encodeJobResult(value, tags, { partition, offset, attempts }, deliveryIdOf(codec, report), lineage)
    const put = await keys.put({ topic, key, record, condition, isCopy: true, sources: lineage?.sources })
    if (put.kind === 'precondition-failed') return CHANGED
    return put.kind === 'written' ? null : describeRefusal(put)
  }
}

async function isCoordinating(coordinator: QueueOperations, queue: QueueState): Promise<boolean> {
  const { kind } = await coordinator.submit({ kind: 'describe', ...queue.name })
  return kind === 'described' && coordinator.queue(queue.name) === queue
}

function findLeasedJob(queue: QueueState, { partition, offset, lease }: DeliveryReceipt): UnacknowledgedRecord | null {
  const job = queue.partitions.get(partition)?.at(offset)
  const isAnyLease = NARU_INJECT_BUGS && isBugInjected('store-stale-progress')
  return job?.state === 'leased' && (job.lease === lease || isAnyLease) && !isCancelledLease(job) ? job : null
}

function nameOf({ partition, offset, lease, covered }: DeliveryReceipt & Pick<PendingReport, 'covered'>): string {
  return `${partition}.${offset}.${lease}${covered === undefined ? '' : `>${covered.partition}.${covered.offset}`}`
}

function describeRefusal({ kind }: ProduceRefusal): string {
  return describeResultsRefusal(kind, 'progress')
}
