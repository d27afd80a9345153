// Stores the results of jobs in their queue's results topic. A result is committed before its job is settled. The first
// success is final, so a job that runs again after a crash between the two steps keeps it. A failure gives way to any
// later outcome, and a redrive deletes it. Of the cancellation and the success of one job, the first that is stored wins.

import { formatJobId, isBugInjected, jobResultKey, RESULT_WRAPPERS } from '../../../foundation/base/index.ts'
import { hasFeature } from '../../../cluster/metadata/index.ts'
import type { ProduceRefusal } from '../../../data/contracts/index.ts'
import { IF_ABSENT, ifUnchanged, type KeyService } from '../../keys/index.ts'
import type { EventLogger } from '../../../foundation/ports/index.ts'
import { RecordAttribute, RecordFieldSpans } from '../../../storage/record/index.ts'
import { TopicRoutingTable } from '../../../data/replicas/index.ts'
import { cancellationMarkOf, formatMarks } from '../request-marks.ts'
import { type JobKey, type JobKeyContext, readJobKeys } from './job-keys.ts'
import {
  decodeJobResult,
  DELAYED_POSITION,
  encodeJobResult,
  type JobRun,
  type StoredJobResult,
} from './job-result-record.ts'
import type { QueueRefusal, SettleReceiptsCommand } from '../machine/commands.ts'
import type { DeadLetterRecordSet, QueueState } from '../machine/state/queue.ts'
import { isHeldUnder, wasDelivered } from '../machine/decisions/settling.ts'
import { isCancelledLease } from '../machine/stored/unacknowledged-record.ts'
import type { QueueCoordinatorReply, RecordLocation } from '../requests.ts'
import { describeResultsRefusal, type ResultsMonitor } from './results-monitor.ts'
import type { CoveringRun } from '../scheduling/merge-marks.ts'
import type { QueueOperations } from '../queue-operations.ts'

export interface JobResultWriterContext extends JobKeyContext {
  readonly keys: Pick<KeyService, 'put' | 'read' | 'routeOf'>
  readonly results: ResultsMonitor
  readonly events: EventLogger
}

interface JobResult extends JobKey {
  readonly status: 'completed' | 'failed'
  readonly value: Uint8Array
  readonly run: JobRun
  /** Set by `#storeOne` to the earlier result of the same job, if that stays. */
  prevailing?: StoredJobResult
}

/** The fields with which the result of a merged job names the result of its run. */
interface RunName {
  readonly mergedInto: string
  readonly mergedEtag?: string
}

/** Maximum number of concurrent requests to the results topic for one batch of jobs. */
const CONCURRENT_REQUESTS_MAX = 500
const encoder = new TextEncoder()
const decoder = new TextDecoder()
const EXPIRED_RESULT = encoder.encode(
  JSON.stringify({ status: 'completed', value: { [RESULT_WRAPPERS.notStored]: 'it has expired' } }),
)

export class JobResultWriter {
  readonly #coordinator: QueueOperations
  readonly #context: JobResultWriterContext

  constructor(coordinator: QueueOperations, context: JobResultWriterContext) {
    this.#coordinator = coordinator
    this.#context = context
  }

  /** Stores the results of an acknowledgement in `topic`, and then settles the jobs that have a result. */
  async acknowledge(command: SettleReceiptsCommand, topic: string): Promise<QueueCoordinatorReply<'settle'>> {
    const { receipts, settlement } = command
    const queue = this.#coordinator.queue(command)
    if (queue === null) return { kind: 'coordinator-loading' }
    const route = await this.#context.keys.routeOf(topic)
    if (!(route instanceof TopicRoutingTable)) return this.#refuse(queue, route)
    const jobs = await readJobKeys(this.#context, queue, receipts)
    if (jobs === null) return { kind: 'results-unavailable', queue: command.queue, why: 'the jobs cannot be read' }
    const values = settlement.kind === 'ack' ? settlement.values : undefined
    const { keep = 'recent' } = this.#context.routes.image.topicById(command.topicId)?.config ?? {}
    const deletesFinished = keep !== 'recent' || queue.record?.settings.deleteDone === true
    const results: JobResult[] = []
    const lost = new Set<number>()
    const repeated: number[] = []
    for (const [index, receipt] of receipts.entries()) {
      const job = jobs[index]
      const state = queue.partitions.get(receipt.partition)?.at(receipt.offset)
      if (isCancelledLease(state)) continue
      if (job !== null && isHeldUnder(queue, state, receipt, settlement)) {
        const value = encoder.encode(`{"status":"completed","value":${values?.[index] ?? 'null'}}`)
        const [bytes, bytesMax] = [job.key.length + value.length, route.config.recordBytesMax]
        if (bytes > bytesMax && (values?.[index] ?? 'null') !== 'null')
          return { kind: 'result-too-large', index, bytes, bytesMax }
        const run = { partition: receipt.partition, offset: receipt.offset, attempts: state!.attempts }
        if (settlement.kind === 'ack' && settlement.isMoved) results.push(this.#failureOf(job, run, 'moved'))
        else results.push({ ...job, status: 'completed', value, run })
      } else if (state !== undefined || !wasDelivered(queue, receipt)) lost.add(index)
      else if (job !== null) repeated.push(index)
      // `keep` and `deleteDone` delete a record after its acknowledgement, whose response may have been lost.
      else if (!deletesFinished) lost.add(index)
    }
    const refusal =
      (await this.#store(queue, topic, results)) ??
      // The queue also forgets a job that is purged, which must not look like an earlier acknowledgement.
      (await this.#forEach(queue, repeated, async (index) => {
        const read = await this.#context.keys.read({ topic, key: jobs[index]!.key })
        if (read.kind === 'absent') lost.add(index)
        return read.kind === 'absent' || read.kind === 'found' ? null : read
      }))
    if (refusal !== null) return refusal
    // The cancellation has not reached the queue yet, or was interrupted.
    for (const {
      run: { partition, offset },
    } of results.filter(({ prevailing }) => prevailing?.run?.isCancelled)) {
      const reply = await this.#coordinator.submit({ kind: 'cancel', ...queue.name, partition, offset, keyHash: null })
      if (reply.kind !== 'cancelled') return { kind: 'unknown-outcome' }
    }
    const indexes = [...receipts.keys()].filter((index) => !lost.has(index))
    for (let at = 0; at < indexes.length;) {
      const left = indexes.slice(at).map((index) => receipts[index])
      const reply = await this.#coordinator.submit({ ...command, receipts: left, areResultsStored: true })
      if (reply.kind !== 'settled') return reply
      for (const index of reply.lost) lost.add(indexes[at + index])
      at += reply.count
    }
    return { kind: 'settled', count: receipts.length, lost: [...lost].sort((a, b) => a - b) }
  }

  /** Stores the results of covered jobs. Resolves to those that have a result and were not cancelled first. */
  async storeMerged<Merged extends RecordLocation & { readonly into: CoveringRun }>(
    queue: QueueState,
    topic: string,
    merged: readonly Merged[],
  ): Promise<Merged[]> {
    const jobs = await readJobKeys(this.#context, queue, merged)
    const names = await this.#nameRuns(queue, topic, new Set(merged.map(({ into }) => into)))
    if (names === null) return []
    const results = new Map<Merged, JobResult>()
    for (const [index, one] of merged.entries()) {
      const { partition, offset, into } = one
      const job = jobs?.[index] ?? null
      if (job === null || queue.partitions.get(partition)?.at(offset)?.state !== 'ready') continue
      const value = encoder.encode(JSON.stringify({ status: 'completed', value: null, ...names.get(into) }))
      results.set(one, { ...job, status: 'completed', value, run: { partition, offset, attempts: 0 } })
    }
    if ((await this.#store(queue, topic, [...results.values()])) !== null) return []
    return merged.filter((one) => results.has(one) && results.get(one)!.prevailing?.run?.isCancelled !== true)
  }

  /**
   * Resolves to the name of each run, or to null if a result cannot be read. Callers follow the name to the run's value.
   * An id can be reused, so it comes with the ETag of the run's result. If the id no longer has that result, the run is
   * named by its position instead, which has no result.
   */
  async #nameRuns(queue: QueueState, topic: string, runs: Set<CoveringRun>): Promise<Map<CoveringRun, RunName> | null> {
    const { keys, codec, routes } = this.#context
    const source = routes.image.topicById(queue.name.topicId)?.name
    if (source === undefined) return null
    const names = new Map<CoveringRun, RunName>(runs.values().map((run) => [run, { mergedInto: formatJobId(run) }]))
    const refusal = await this.#forEach(queue, [...runs], async (run) => {
      if (run.id === undefined) return null
      const read = await keys.read({ topic, key: encoder.encode(jobResultKey(source, queue.name.queue, run.id)) })
      if (read.kind !== 'found') return read.kind === 'absent' ? null : read
      const stored = decodeJobResult(read.batch, codec)?.run
      if (stored?.partition === run.partition && stored.offset === run.offset)
        names.set(run, {
          mergedInto: run.id,
          ...(hasFeature(routes.image, 'mergedEtags') && { mergedEtag: read.etag }),
        })
      return null
    })
    return refusal === null ? names : null
  }

  /** Stores the result of a job that is about to be cancelled. Resolves to false if the job has completed first. */
  async storeCancellation(
    queue: QueueState,
    topic: string,
    { partition, offset }: RecordLocation,
    mark?: string,
  ): Promise<boolean | QueueRefusal> {
    const jobs = await readJobKeys(this.#context, queue, [{ partition, offset }], true)
    if (jobs === null) return { kind: 'results-unavailable', queue: queue.name.queue, why: 'the job cannot be read' }
    if (jobs[0] === null) return true
    const { attempts = 0, state } = queue.partitions.get(partition)?.at(offset) ?? {}
    const result = this.#failureOf(
      jobs[0],
      { partition, offset, attempts, wasRunning: state === 'leased' },
      'cancelled',
      mark,
    )
    return (await this.#store(queue, topic, [result])) ?? result.prevailing?.isFailure !== false
  }

  /** Stores the result of a delayed job whose cancellation is committed. */
  storeDelayedCancellation(
    queue: QueueState,
    topic: string,
    key: string,
    { tags, addedBy }: Pick<JobKey, 'tags' | 'addedBy'>,
    mark?: string,
  ): Promise<QueueRefusal | null> {
    return this.#store(queue, topic, [
      this.#failureOf(
        { key: encoder.encode(key), tags, addedBy },
        { ...DELAYED_POSITION, attempts: 0 },
        'cancelled',
        mark,
      ),
    ])
  }

  /** Stores a result without a value for jobs that have completed, and whose results have expired. */
  storeExpired(
    queue: QueueState,
    topic: string,
    jobs: readonly (RecordLocation & { readonly key: string })[],
  ): Promise<QueueRefusal | null> {
    const results = jobs.map(({ key, partition, offset }): JobResult => {
      const run = { partition, offset, attempts: 0 }
      return { key: encoder.encode(key), tags: [], status: 'completed', value: EXPIRED_RESULT, run }
    })
    return this.#store(queue, topic, results)
  }

  /** Builds the result of a job that leaves its queue without having run. */
  #failureOf(job: JobKey, run: JobRun, reason: 'cancelled' | 'moved', mark?: string): JobResult {
    const addedBy =
      mark && formatMarks(cancellationMarkOf(mark, run.wasRunning === true), job.addedBy?.split(' ') ?? [])
    const value = encoder.encode(JSON.stringify({ status: 'failed', reason, attempts: run.attempts }))
    const failedAt = Math.floor(this.#context.fetchPath.nowMs())
    return {
      ...job,
      addedBy: addedBy ?? job.addedBy,
      status: 'failed',
      value,
      run: { ...run, failedAt, isCancelled: reason === 'cancelled' },
    }
  }

  /** Stores the failures of jobs whose death is committed. Resolves to false if that must be retried. */
  async storeFailures(queue: QueueState, topic: string, deaths: readonly DeadLetterRecordSet[]): Promise<boolean> {
    for (const { partition, lease, records } of deaths) {
      const dead = Array.from(records, ([offset, state]) => ({ ...state, partition, offset, lease }))
      const jobs = await readJobKeys(this.#context, queue, dead)
      if (jobs === null) return false
      const results = dead.flatMap(({ offset, reason, attempts, dueAt }, index): JobResult[] => {
        const job = jobs[index]
        if (job === null || queue.partitions.get(partition)?.at(offset)?.lease !== lease) return []
        const value = encoder.encode(JSON.stringify({ status: 'failed', reason, attempts }))
        return [{ ...job, status: 'failed', value, run: { partition, offset, attempts, failedAt: dueAt } }]
      })
      if ((await this.#store(queue, topic, results)) !== null) return false
      const count = jobs.filter((job) => job === null).length
      const source = this.#context.routes.image.topicById(queue.name.topicId)?.name
      if (count > 0 && source !== undefined)
        this.#context.events.warn('job-results-gone', { topic: source, queue: queue.name.queue, partition, count })
    }
    return true
  }

  /** Deletes the failures of redriven jobs that have not ended again. Resolves to false if that must be retried. */
  async deleteFailures(queue: QueueState, positions: readonly RecordLocation[]): Promise<boolean> {
    const { keys, codec } = this.#context
    const topic = queue.record?.settings.results ?? null
    if (topic === null) return true
    const jobs = await readJobKeys(this.#context, queue, positions)
    if (jobs === null) return false
    const failures: (JobKey & { readonly etag: string })[] = []
    const readRefusal = await this.#forEach(queue, [...jobs.entries()], async ([index, job]) => {
      if (job === null) return null
      const read = await keys.read({ topic, key: job.key })
      if (read.kind !== 'found') return read.kind === 'absent' || read.kind === 'unknown-topic' ? null : read
      const stored = decodeJobResult(read.batch, codec)
      const record = queue.partitions.get(positions[index].partition)?.at(positions[index].offset)
      if (
        stored?.isFailure === true &&
        stored.run?.isCancelled !== true &&
        record !== undefined &&
        record.state !== 'dead'
      )
        failures.push({ key: job.key, tags: stored.tags, etag: read.etag })
      return null
    })
    if (readRefusal !== null) return false
    // The redrive may be uncommitted, or another coordinator may have stored a new failure.
    if ((await this.#coordinator.submit({ kind: 'describe', ...queue.name })).kind !== 'described') return false
    const refusal = await this.#forEach(queue, failures, async ({ key, tags, etag }) => {
      const record = Object.assign(new RecordFieldSpans(), { attributes: RecordAttribute.tombstone, tags })
      const put = await keys.put({ topic, key, record, condition: ifUnchanged(etag), isCopy: true })
      return put.kind === 'written' || put.kind === 'precondition-failed' ? null : put
    })
    if (refusal === null && failures.length > 0) this.#context.results.reportSuccess(queue)
    return refusal === null
  }

  async #store(queue: QueueState, topic: string, results: readonly JobResult[]): Promise<QueueRefusal | null> {
    const storing = this.#forEach(queue, results, (result) => this.#storeOne(topic, result))
    if (NARU_INJECT_BUGS && isBugInjected('settle-before-result')) return null
    const refusal = await storing
    if (refusal === null && results.length > 0) this.#context.results.reportSuccess(queue)
    return refusal
  }

  async #storeOne(topic: string, result: JobResult): Promise<ProduceRefusal | null> {
    const { key, tags, status, value, run, lineage, addedBy, fingerprint } = result
    const { keys, codec, results: monitor } = this.#context
    const isOverwriting = NARU_INJECT_BUGS && isBugInjected('overwrite-result')
    let condition = isOverwriting ? { ifMatch: null, ifNoneMatch: null } : IF_ABSENT
    for (;;) {
      // As for a dead letter, the size limit does not apply to what the broker itself has to store.
      const record = encodeJobResult(value, tags, run, null, lineage, addedBy, fingerprint)
      const put = await keys.put({ topic, key, record, condition, isCopy: true, sources: lineage?.sources })
      if (put.kind === 'written') monitor.countResult(status)
      if (put.kind !== 'precondition-failed') return put.kind === 'written' ? null : put
      const read = await keys.read({ topic, key })
      if (read.kind === 'absent') {
        condition = IF_ABSENT
        continue
      }
      if (read.kind !== 'found') return read
      const stored = decodeJobResult(read.batch, codec)
      // The queue has used this topic for progress before.
      if (stored?.delivery !== undefined) {
        condition = ifUnchanged(read.etag)
        continue
      }
      const isSameJob = stored?.run?.partition === run.partition && stored.run.offset === run.offset
      if (isSameJob && (!stored.isFailure || stored.run?.isCancelled === true)) {
        result.prevailing = stored
        break
      }
      if (stored?.run === null && stored.text === decoder.decode(value) && run.offset === DELAYED_POSITION.offset) break
      const isNewer =
        status === 'completed' || run.isCancelled === true || (run.failedAt ?? 0) > (stored?.run?.failedAt ?? 0)
      if (stored?.isFailure !== true || !isNewer) break
      condition = ifUnchanged(read.etag)
    }
    monitor.countResult('repeated')
    return null
  }

  /** Sends a request to the results topic for each item, and stops at the first error. */
  async #forEach<Item>(
    queue: QueueState,
    items: readonly Item[],
    request: (item: Item) => Promise<ProduceRefusal | null>,
  ): Promise<QueueRefusal | null> {
    for (let at = 0; at < items.length; at += CONCURRENT_REQUESTS_MAX) {
      if (at > 0) await this.#context.fetchPath.waiting.yieldToEventLoop()
      const refusals = await Promise.all(items.slice(at, at + CONCURRENT_REQUESTS_MAX).map(request))
      for (const refusal of refusals) if (refusal !== null) return this.#refuse(queue, refusal)
    }
    return null
  }

  #refuse(queue: QueueState, refusal: ProduceRefusal): QueueRefusal {
    const why = describeResultsRefusal(refusal.kind)
    this.#context.results.reportFailure(queue, why)
    return { kind: 'results-unavailable', queue: queue.name.queue, why }
  }
}
