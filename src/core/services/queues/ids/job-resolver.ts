// Collects what the broker has under some ids, at the queue's coordinator.
// A job moves from the delayed records to its queue, and stores a result before it leaves that. The reads have this order.

import { ADDED_BY_HEADER, isValidResourceName } from '../../../foundation/base/index.ts'
import { hashRecordKey, type ProduceService } from '../../../data/produce/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import { isTransactional, leaderEpochOf, readRecordHeader } from '../../../storage/record/index.ts'
import type { ScheduleIdState } from '../../schedules/index.ts'
import { classifyJob, inferAttempts, recallEnding } from './job-ending.ts'
import type { QueueState } from '../machine/state/queue.ts'
import type { JobFindRequest, QualifiedQueueName, QueueServiceRefusal, RecordLocation } from '../requests.ts'
import { type BatchReceiptContext, recallBatchJobs } from './batch-receipts.ts'
import { askDelayedJobs, findDelayedJobs } from './delayed-jobs.ts'
import { type FailedAttemptContext, findFailedAttempt } from './failed-attempts.ts'
import { IdTables } from './id-tables.ts'
import { readDelayedOrigin } from '../job-identity.ts'
import { isFinished, type Job } from '../job.ts'
import {
  decideJob,
  type EndedJob,
  isResultOf,
  type JobFacts,
  type QueuedJob,
  recordOfJob,
  resultScopeOf,
} from './job-facts.ts'
import { JobFinder, type JobFinderContext, type LoadedQueue, positionOfId, readJobsAt } from './job-finder.ts'

export interface JobResolverContext extends JobFinderContext, BatchReceiptContext, FailedAttemptContext {
  readonly producePath: Pick<ProduceService, 'findRecordKeys'>
  /** The memory for the tables of ids. */
  readonly idBytesMax: number
}

/** `job` is null if the id is free. */
export type ResolvedJob = JobFacts & { readonly job: Job | null }

export interface ResolvedJobs {
  readonly jobs: readonly ResolvedJob[]
  /** For each partition, the offset below which the answer has considered every record. */
  readonly ends: ReadonlyMap<number, number>
}

/** A position at which a job may be. With `addedAt`, it is known to have been there, even if its record is gone. */
type Candidate = RecordLocation & { readonly id: string; readonly addedAt?: number }
type FoundJobs = Map<string, (QueuedJob | EndedJob)[]>

const CONCURRENT_READS_MAX = 32
const LOADING: QueueServiceRefusal = { kind: 'coordinator-loading' }
const UNREADABLE: QueueServiceRefusal = { kind: 'unreadable', refusal: { kind: 'loading' } }
const encoder = new TextEncoder()

/** Returns the idempotency key or schedule id of a job. The prefix keeps it apart from those that producers choose. */
export function recordNameOf(codec: Codec, id: string): string {
  const name = `job.${id}`
  return isValidResourceName(name) ? name : `job-${codec.sha256(encoder.encode(id)).toHex()}`
}

export class JobResolver {
  readonly tables: IdTables
  readonly #context: JobResolverContext

  constructor(context: JobResolverContext) {
    this.#context = context
    this.tables = new IdTables(context, context.idBytesMax)
  }

  /**
   * Resolves one id. If it has no unfinished job, the history is searched for its newest one, unless the request declines that.
   * `isComplete` is false if that search has not covered the whole topic.
   */
  async resolveOne(
    located: LoadedQueue,
    request: JobFindRequest,
  ): Promise<(ResolvedJob & { readonly isComplete: boolean }) | QueueServiceRefusal> {
    let resolved = await this.resolve(located, request, [request.id])
    let isComplete = true
    if (!('kind' in resolved) && request.search !== 'none' && isOver(resolved.jobs[0])) {
      const finder = new JobFinder(this.#context, located.route, located.view.settings, request)
      const record = await finder.findRecord()
      if (record === null) isComplete = finder.isComplete || resolved.jobs[0].job !== null
      else resolved = await this.resolve(located, request, [request.id], record)
    }
    return 'kind' in resolved ? resolved : { ...resolved.jobs[0], isComplete }
  }

  /** `ids` must be distinct. `hint` is the position of a job that was found in the history. */
  async resolve(
    located: LoadedQueue,
    address: QualifiedQueueName,
    ids: readonly string[],
    hint: RecordLocation | null = null,
  ): Promise<ResolvedJobs | QueueServiceRefusal> {
    const { coordinator, route, view } = located
    const queue = coordinator.queue(view)
    if (queue === null) return LOADING
    const [delayed, recent] = await Promise.all([findDelayedJobs(this.#context, view, ids), this.#recall(located, ids)])
    if (delayed === null || recent === null) return UNREADABLE
    const table = this.tables.of(located, queue)
    const ends = await table.catchUp(located)
    if (coordinator.queue(view) !== queue) return LOADING
    if (typeof ends === 'string') return ends === 'full' ? { kind: 'too-many-ids', queue: view.queue } : UNREADABLE
    const candidates = ids.flatMap((id): Candidate[] =>
      [...table.find(id), positionOfId(id), hint].flatMap((position) =>
        position === null ? [] : { partition: position.partition, offset: position.offset, id },
      ),
    )
    const found = await this.#read(located, queue, [...recent.candidates, ...candidates])
    if ('kind' in found) return found

    const results: JobFacts['result'][] = []
    for (let at = 0; at < ids.length; at += CONCURRENT_READS_MAX) {
      const finders = ids
        .slice(at, at + CONCURRENT_READS_MAX)
        .map((id) => new JobFinder(this.#context, route, view.settings, { ...address, id }))
      for (const result of await Promise.all(finders.map((finder) => finder.readResult()))) {
        if (result !== null && 'kind' in result) return result
        results.push(result)
      }
    }
    const { createdAt } = route.topic
    const runs = results.flatMap((result, i): Candidate[] =>
      result?.run && !found.get(ids[i])?.some((job) => isResultOf(result, job, createdAt))
        ? [{ partition: result.run.partition, offset: result.run.offset, id: ids[i], addedAt: 0 }]
        : [],
    )
    const named = await this.#read(located, queue, runs)
    if ('kind' in named) return named

    // A job leaves its queue without a result only if the queue skips it, as in a purge.
    const unknown = queue.history?.skips.length ? ids.filter((id, i) => results[i] === null && !found.has(id)) : []
    const batched = await recallBatchJobs(this.#context, queue, unknown, ends)
    if (batched === null) return UNREADABLE
    for (const [id, job] of batched) found.set(id, [job])

    const jobs = ids.map((id, i): ResolvedJob => {
      const result = results[i]
      const all = [...(found.get(id) ?? []), ...(named.get(id) ?? [])].sort(newestFirst)
      const facts: JobFacts = {
        id,
        delayed: delayed.get(id) ?? [],
        queued: all.filter((job) => 'state' in job),
        result,
        ended: selectEnded(
          all.filter((job) => 'cause' in job),
          result,
          createdAt,
        ),
        scheduled: recent.states[i],
      }
      return { ...facts, job: decideJob(facts, resultScopeOf(route.topic, view.queue)) }
    })
    // Only an add has several ids, and it does not return a job that has ended without success.
    if (jobs.length === 1) jobs[0] = await this.#addAttempts(located, jobs[0])
    // The states may be uncommitted, and a failed write replaces the queue's state.
    const confirmed = await coordinator.submit({ kind: 'describe', ...queue.name })
    if (confirmed.kind !== 'described') return confirmed
    return coordinator.queue(view) === queue ? { jobs, ends } : LOADING
  }

  /** Adds the failed attempts of a job that has ended without a result. */
  async #addAttempts({ view }: LoadedQueue, resolved: ResolvedJob): Promise<ResolvedJob> {
    const { job, result } = resolved
    if (result !== null || (job?.state !== 'removed' && job?.state !== 'cancelled')) return resolved
    const record = recordOfJob(resolved, job)
    if (record === null) return resolved
    const failed = await findFailedAttempt(this.#context, view, record)
    return { ...resolved, job: { ...job, attempts: failed === 0 ? job.attempts : failed } }
  }

  /**
   * Finds the jobs that were added recently, by the idempotency key or the schedule id that each has. That keeps the id
   * of a job taken that leaves no result, so that a late retry cannot run it again. Null if they are unavailable.
   */
  async #recall(
    { route: { topic }, view: { queue } }: LoadedQueue,
    ids: readonly string[],
  ): Promise<{ candidates: Candidate[]; states: readonly (ScheduleIdState | null)[] } | null> {
    const { schedules, producePath, fetchPath } = this.#context
    const names = ids.map((id) => recordNameOf(fetchPath.codec, id))
    // A key that is not routed with the topic's partition count is only looked up, and not claimed.
    const keys = names.map((name) => ({
      keyHash: hashRecordKey(fetchPath.codec, topic.name, name),
      partition: 0,
      partitionCount: 0,
    }))
    const [scheduled, stored] = await Promise.all([
      askDelayedJobs(this.#context, topic.id, 'schedule-ids', () =>
        schedules.findIds({ kind: 'find-schedule-ids', topicId: topic.id, queue, ids: names }),
      ),
      producePath.findRecordKeys(topic, keys, null),
    ])
    if (scheduled === null || 'kind' in stored) return null
    const candidates = stored.map(({ key, partition, offset, appendedAt }): Candidate => {
      return { partition, offset, id: ids[key], addedAt: appendedAt }
    })
    for (const [i, state] of scheduled.states.entries()) {
      const { partition = null, offset = null } = state ?? {}
      if (partition !== null && offset !== null) candidates.push({ partition, offset, id: ids[i], addedAt: 0 })
    }
    return { candidates, states: scheduled.states }
  }

  /** Returns the candidates that have their ids, with their states. It reads each stored batch once. */
  async #read(
    { route }: LoadedQueue,
    queue: QueueState,
    candidates: readonly Candidate[],
  ): Promise<FoundJobs | QueueServiceRefusal> {
    const { fetchPath } = this.#context
    const found: FoundJobs = new Map()
    for (const [partition, group] of Map.groupBy(candidates, (one) => one.partition)) {
      const unread = Map.groupBy(group, ({ offset }) => offset)
      let isPending = false
      const end = await readJobsAt(
        fetchPath,
        route,
        queue.name,
        partition,
        [...unread.keys()],
        (job, record, isHidden) => {
          const { id, offset, keyHash, batch } = job
          const isWanted = unread.get(offset)?.some((one) => one.id === id) === true
          unread.delete(offset)
          if (!isWanted || queue.record === null) return
          isPending ||= isHidden && isTransactional(batch, 0)
          const origin = readDelayedOrigin(fetchPath.codec, record)
          const appendedAt = (job.isCancelled && origin?.scheduledAt) || job.appendedAt
          const addedBy = readRecordHeader(record, ADDED_BY_HEADER)
          const placed = { partition, offset, appendedAt, keyHash, epoch: leaderEpochOf(batch, 0), addedBy, origin }
          const { state, ending, outcome } = classifyJob(fetchPath.codec, queue, job, true)
          const { attempts = 0, reason } = queue.partitions.get(partition)?.at(offset) ?? {}
          const cause = ending?.cause === 'unknown' ? (outcome ?? 'unknown') : ending?.cause
          found.getOrInsert(id, []).push(
            state === 'finished'
              ? { ...placed, cause: cause!, attempts: inferAttempts(queue, job, cause!) }
              : {
                  ...placed,
                  state,
                  attempts,
                  reason: reason ?? undefined,
                  isHidden,
                  batchCount: job.terms.waitsFor?.count,
                },
          )
        },
      )
      if (end === null) return UNREADABLE
      if (isPending) return { kind: 'job-hidden' }
      for (const [offset, ones] of unread) {
        const { id, addedAt } = ones.find((one) => one.addedAt !== undefined) ?? ones[0]
        if (addedAt === undefined || offset >= end) continue
        const gone = { partition, offset, appendedAt: addedAt, keyHash: null, epoch: undefined, addedBy: null }
        found.getOrInsert(id, []).push({ ...gone, cause: recallEnding(queue, gone) })
      }
    }
    return found
  }
}

function isOver({ job, queued, delayed }: ResolvedJob): boolean {
  return job === null || (isFinished(job) && queued.length + delayed.length === 0)
}

function newestFirst(a: QueuedJob | EndedJob, b: QueuedJob | EndedJob): number {
  return b.appendedAt - a.appendedAt || b.offset - a.offset
}

/** Returns the newest finished job, unless it may be older than the one that the result names. */
function selectEnded(ended: readonly EndedJob[], result: JobFacts['result'], topicCreatedAt: number): EndedJob | null {
  const named = result === null ? undefined : ended.find((job) => isResultOf(result, job, topicCreatedAt))
  const isGone = named !== undefined && named.epoch === undefined
  return (isGone && ended[0].appendedAt <= result!.storedAt ? named : ended.at(0)) ?? null
}
