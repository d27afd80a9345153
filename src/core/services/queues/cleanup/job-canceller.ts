// Cancels a job: finds its record, stores its result if the queue has a results topic, and removes it from the queue.
// A delayed job stays scheduled for the topic's other readers, and arrives with a header that makes this queue skip it.

import { jobResultKey } from '../../../foundation/base/index.ts'
import type { TopicRoutingTable } from '../../../data/replicas/index.ts'
import { fetchOffsetBounds } from '../../groups/index.ts'
import { readRecordsFrom } from '../../redelivery/index.ts'
import { type DelayedJob } from '../../schedules/index.ts'
import { withdrawalTest } from '../erasure-tombstones.ts'
import { hashJobId, recallDeletedJob } from '../cancelled-ids.ts'
import { hasRun, JobFinder, type JobFinderContext, type JobRecord } from '../inspection/job-finder.ts'
import { checkCancellable } from '../machine/decisions/cancelling.ts'
import type { CancelJobCommand, QueueId } from '../machine/commands.ts'
import { jobStateOf } from '../machine/state/job-state.ts'
import type { QueueState } from '../machine/state/queue.ts'
import type { QueueSettings } from '../machine/stored/settings.ts'
import type { RewindingQueueOperations } from '../delivery/truncation-detector.ts'
import { leaderEpochOf } from '../../../storage/record/index.ts'
import type {
  JobCancelRequest,
  JobCancelResult,
  JobFindRequest,
  QueueServiceRefusal,
  RecordLocation,
} from '../requests.ts'
import type { JobResultWriter } from '../results/job-result-writer.ts'
import { candidateOf, chooseJob, outranksAllDelayed, type SentJob } from '../inspection/job-choice.ts'

type FoundJob = RecordLocation & Pick<JobRecord, 'keyHash'> & Partial<Pick<JobRecord, 'batch' | 'isCancelled'>>
/** `moved` means that the job has changed its place since it was found, so the request must start again. */
type Outcome = JobCancelResult | QueueServiceRefusal | typeof MOVED
type Candidate = SentJob & FoundJob & Pick<JobRecord, 'appendedAt'>
type DelayedLookup = Promise<readonly DelayedJob[] | null>

/** The queue as it was before a search. */
interface Target {
  readonly route: TopicRoutingTable
  readonly state: QueueState
  readonly rewinds: number
}

type Search = Target &
  JobFindRequest & { readonly settings: QueueSettings; readonly before?: readonly RecordLocation[] | undefined }

const MOVED = { kind: 'moved' } as const
/** How long a request is repeated after its job has first moved. */
const MOVING_WAIT_MS = 5_000
const MOVING_RETRY_MS = 50
/** How long the cancellation of a job in the topic waits for the coordinator of the delayed jobs. */
const DELAYED_WAIT_MS = 200
/** How long it waits if the choice depends on them. That is longer than a failover, and shorter than a forwarded request. */
const DELAYED_WAIT_MS_MAX = 12_000
const DELAYED_RETRY_MS = 1_000
const NOT_FOUND: JobCancelResult = { job: null, isCancelled: false }
const HIDDEN: QueueServiceRefusal = { kind: 'job-hidden' }
const UNREADABLE: QueueServiceRefusal = { kind: 'unreadable', refusal: { kind: 'loading' } }

export class JobCanceller {
  readonly #coordinator: RewindingQueueOperations
  readonly #context: JobFinderContext
  readonly #results: JobResultWriter

  constructor(coordinator: RewindingQueueOperations, context: JobFinderContext, results: JobResultWriter) {
    this.#coordinator = coordinator
    this.#context = context
    this.#results = results
  }

  async cancel(
    route: TopicRoutingTable,
    name: QueueId,
    request: JobCancelRequest,
  ): Promise<JobCancelResult | QueueServiceRefusal> {
    const { timers } = this.#context
    const { job, topic } = request
    let deadlineMs = Infinity
    while (timers.nowMs() < deadlineMs) {
      const queue = this.#coordinator.queue(name)
      if (queue === null) return { kind: 'coordinator-loading' }
      const target = { route, state: queue, rewinds: queue.rewinds }
      let outcome: Outcome
      if (!('id' in job)) outcome = await this.#cancelAt(target, job, request.isErased)
      else {
        const search = { ...target, ...job, topic, queue: name.queue, settings: queue.record!.settings }
        outcome = await (job.all === true ? this.#cancelAll(search) : this.#cancelNewest(search))
      }
      if (!('kind' in outcome) || outcome.kind !== 'moved') return outcome
      deadlineMs = Math.min(deadlineMs, timers.nowMs() + MOVING_WAIT_MS)
      await timers.sleep(MOVING_RETRY_MS)
    }
    return UNREADABLE
  }

  async #cancelAt(target: Target, job: RecordLocation, isErased?: true): Promise<Outcome> {
    const found = await this.#findAt(target.route, target.state, job)
    return 'keyHash' in found ? this.#cancelRecord(target, found, { isErased }) : found
  }

  async #cancelNewest(search: Search): Promise<Outcome> {
    const found = await this.#findCandidates(search)
    if (!('record' in found)) return found
    const { record, delayed } = found
    const [newest, ...older] = delayed ?? []
    if (
      record !== null &&
      (newest === undefined || chooseJob(candidateOf(search.state, record), newest) === 'in-topic')
    ) {
      const seenUntil = delayed && (newest?.scheduledAt ?? 0)
      const [sentAt, appendedAt] = [record.sentAt, record.appendedAt].map((time) => Math.max(0, Math.floor(time)))
      const cancelled = { idHash: this.#hashId(search), sentAt, appendedAt }
      return withRemaining(await this.#cancelRecord(search, record, { seenUntil, cancelled }), delayed ?? [])
    }
    return (
      (await this.#passOver(search, record, newest)) ??
      withRemaining(await this.#cancelDelayed(search, [newest]), older)
    )
  }

  /** Resolves to at least one candidate, or else to the answer. `delayed` is undefined if their coordinator is down. */
  async #findCandidates(
    search: Search,
    known?: readonly DelayedJob[],
  ): Promise<{ record: Candidate | null; delayed: readonly DelayedJob[] | undefined } | Outcome> {
    const { route, state, settings, before } = search
    const { timers } = this.#context
    const finder = new JobFinder(this.#context, route, settings, search, state)
    const lookup = known === undefined ? finder.findDelayed() : Promise.resolve(known)
    const delayed = (await timers.within(DELAYED_WAIT_MS, lookup)) ?? undefined
    const newest = delayed?.at(0)
    const starts = new Map(state.view.places.map((place) => [place.partition, place.firstHeld ?? place.nextOffset]))
    const offsetOf = (partition: number): number =>
      Math.min(starts.get(partition) ?? 0, ...(state.partitions.get(partition)?.cancelled.lowest(1) ?? []))
    const found = await finder.findRecord(null, [], before, newest && { time: newest.scheduledAt, offsetOf })
    const mayMissJob = finder.unsearched.entries().some(([partition, end]) => end > (starts.get(partition) ?? 0))
    if (found === null && mayMissJob) return withContinuation(NOT_FOUND, finder)
    // If no other job has the id, a repeated request has nothing to spare.
    const hasRival = before === undefined && (found !== null || newest !== undefined)
    const record = (hasRival ? recallDeletedJob(state, this.#hashId(search), found) : null) ?? found
    if (newest !== undefined || (record !== null && outranksAllDelayed(candidateOf(state, record))))
      return { record, delayed }
    if (delayed === undefined) {
      // A job may become due before a late reply, so the topic is searched again.
      const late = await this.#awaitDelayed(finder, lookup)
      return late ? this.#findCandidates(search, late) : UNREADABLE
    }
    if ((record === null || hasRun(state, record)) && (await finder.isHidden())) return HIDDEN
    return record === null ? withContinuation(NOT_FOUND, finder) : { record, delayed }
  }

  /**
   * Resolves to the first successful lookup of the delayed jobs, or to null after a timeout. It starts further lookups
   * while it waits, because a coordinator that hangs never responds, whereas its successor does.
   */
  async #awaitDelayed(finder: JobFinder, first: DelayedLookup): DelayedLookup {
    const { timers } = this.#context
    const found = Promise.withResolvers<readonly DelayedJob[]>()
    const deadlineMs = timers.nowMs() + DELAYED_WAIT_MS_MAX
    for (let lookup = first; ; lookup = finder.findDelayed()) {
      lookup.then((jobs) => {
        if (jobs !== null) found.resolve(jobs)
      }, found.reject)
      const jobs = await timers.within(DELAYED_RETRY_MS, found.promise)
      if (jobs !== null || timers.nowMs() >= deadlineMs) return jobs
    }
  }

  /** Stores that a finished job precedes the cancellation of a delayed one, unless their times show that. */
  async #passOver({ state }: Search, record: Candidate | null, delayed: DelayedJob): Promise<Outcome | null> {
    if (record === null || chooseJob(candidateOf(state, record), { ...delayed, isCancelled: true }) === 'delayed')
      return null
    const { partition, offset, keyHash } = record
    const job = { ...state.name, partition, offset, keyHash, seenUntil: delayed.scheduledAt }
    const reply = await this.#coordinator.submit({ kind: 'cancel', ...job, isPassedOver: true })
    return reply.kind === 'cancelled' ? null : reply
  }

  #hashId({ id }: Search): number {
    return hashJobId(this.#context.fetchPath.codec, id)
  }

  async #cancelAll(search: Search): Promise<Outcome> {
    const finder = new JobFinder(this.#context, search.route, search.settings, search, search.state)
    let result = NOT_FOUND
    let count = 0
    for await (const outcome of this.#cancelEach(search, finder)) {
      // Other errors would tell the caller that nothing was changed.
      if ('kind' in outcome)
        return count === 0 || outcome.kind === 'moved' || outcome.kind === 'uncopied'
          ? outcome
          : { kind: 'unknown-outcome' }
      count += countCancelled(outcome)
      if (!result.isCancelled) result = outcome
    }
    return withContinuation({ ...result, count }, finder)
  }

  async *#cancelEach(search: Search, finder: JobFinder): AsyncGenerator<Outcome> {
    let jobs = search.before === undefined ? await this.#awaitDelayed(finder, finder.findDelayed()) : []
    for (; jobs?.length !== 0; jobs = await finder.findDelayed(jobs.at(-1)!.place)) {
      if (jobs === null) return yield UNREADABLE
      const outcome = await this.#cancelDelayed(search, jobs)
      yield 'kind' in outcome ? outcome : { ...outcome, count: jobs.filter(({ isCancelled }) => !isCancelled).length }
    }
    for await (const record of finder.findAll(search.before))
      yield record === null ? HIDDEN : this.#cancelRecord(search, record)
  }

  async #cancelDelayed({ state, settings, topic, queue, id }: Search, jobs: readonly DelayedJob[]): Promise<Outcome> {
    const places = jobs.map(({ place }) => place)
    const reply = await this.#context.schedules.serveJobs({ kind: 'cancel-delayed-jobs', ...state.name, places })
    if (reply.kind === 'too-many-scheduled') return { kind: 'too-many-cancelled', queue, isDelayed: true }
    if (reply.kind !== 'delayed-jobs-cancelled') return reply.kind === 'no-space' ? reply : { kind: 'unknown-outcome' }
    if (reply.places.length < places.length) return MOVED
    const [{ tags, deliverAt }] = jobs
    const refusal =
      settings.results === null
        ? null
        : await this.#results.storeDelayedCancellation(state, settings.results, jobResultKey(topic, queue, id), tags)
    return refusal === null ? { job: null, isCancelled: true, delayed: { deliverAt } } : { kind: 'unknown-outcome' }
  }

  async #cancelRecord(
    { state: queue, rewinds }: Target,
    found: FoundJob,
    order?: Pick<CancelJobCommand, 'seenUntil' | 'cancelled' | 'isErased'>,
  ): Promise<Outcome> {
    const { partition, offset, keyHash, batch } = found
    if (found.isCancelled === true) return { job: { partition, offset, state: 'finished' }, isCancelled: true }
    const log = await this.#coordinator.rewindIfTruncated(queue, partition)
    if (log !== 'intact') return log === 'rewound' ? MOVED : UNREADABLE
    if (this.#coordinator.queue(queue.name) !== queue || queue.rewinds !== rewinds)
      return { kind: 'coordinator-loading' }
    const command = {
      kind: 'cancel',
      ...queue.name,
      partition,
      offset,
      keyHash,
      ...order,
      epoch: batch && leaderEpochOf(batch, 0),
    } as const
    const { results } = queue.record!.settings
    const storesResult = results !== null && jobStateOf(queue, found, keyHash) !== 'finished'
    if (storesResult) {
      const stored = checkCancellable(queue, command) ?? (await this.#results.storeCancellation(queue, results, found))
      if (stored !== true) return stored || { job: { partition, offset, state: 'finished' }, isCancelled: false }
    }
    const reply = await this.#coordinator.submit(command)
    if (reply.kind === 'moved') return MOVED
    if (reply.kind !== 'cancelled')
      return storesResult && reply.kind !== 'uncopied' ? { kind: 'unknown-outcome' } : reply
    return { job: { partition, offset, state: reply.state }, isCancelled: reply.isCancelled }
  }

  async #findAt(
    route: TopicRoutingTable,
    queue: QueueState,
    { partition, offset }: RecordLocation,
  ): Promise<FoundJob | Outcome> {
    const { fetchPath } = this.#context
    const known = queue.partitions.get(partition)
    if (known?.at(offset) || known?.evicted.has(offset) || known?.cancelled.has(offset))
      return { partition, offset, keyHash: null }
    if (!route.has(partition)) return NOT_FOUND
    const { tags } = queue.record!.settings
    const bounds = await fetchOffsetBounds(fetchPath, route.topic.id, partition)
    if ('kind' in bounds) return { kind: 'unreadable', refusal: bounds }
    // The job may wait behind an open transaction.
    if (offset >= bounds.visibleEnd)
      return offset >= bounds.nextOffset && offset < bounds.highWatermark ? HIDDEN : NOT_FOUND
    const wanted = {
      recordsMax: 1,
      bytesMax: 1,
      tags: tags.length === 0 ? null : new Set(tags),
      offsets: new Set([offset]),
      isKeyed: true,
      takesExpired: true,
      isCancelled: withdrawalTest(queue.name),
    }
    const slice = await readRecordsFrom(fetchPath, route, partition, offset, wanted, offset)
    if (slice === null) return UNREADABLE
    if (slice.slicer?.gaps?.some(({ isCancelled }) => isCancelled))
      return { partition, offset, keyHash: null, isCancelled: true }
    return slice.offsets.length === 0
      ? NOT_FOUND
      : { partition, offset, keyHash: slice.keyHashes[0], batch: slice.batches[0] }
  }
}

export function countCancelled({ count, isCancelled, job }: JobCancelResult): number {
  return count ?? Number(isCancelled && job?.state !== 'finished')
}

function withRemaining(outcome: Outcome, others: readonly DelayedJob[]): Outcome {
  return 'kind' in outcome || others.every(({ isCancelled }) => isCancelled)
    ? outcome
    : { ...outcome, leavesDelayed: true }
}

function withContinuation(result: JobCancelResult, { unsearched }: JobFinder): JobCancelResult {
  return unsearched.size === 0
    ? result
    : { ...result, before: Array.from(unsearched, ([partition, offset]) => ({ partition, offset })) }
}
