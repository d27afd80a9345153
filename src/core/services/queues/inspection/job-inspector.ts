// Implements `broker.queues.jobs`: lists and finds the jobs of a queue without leasing them. This broker must be the
// queue's coordinator.

import type { TopicRoutingTable } from '../../../data/replicas/index.ts'
import { readRecordsAtOffsets } from '../../redelivery/index.ts'
import type { RewindingQueueOperations } from '../delivery/truncation-detector.ts'
import type { QueueId, QueueView } from '../machine/commands.ts'
import { jobStateOf, skipReasonOf } from '../machine/job-state.ts'
import type { UnacknowledgedRecord } from '../machine/records.ts'
import type { ReceiverTracker } from '../receiver-tracker.ts'
import type {
  JobFindRequest,
  JobListRequest,
  JobPage,
  JobSearchResult,
  JobStatus,
  QualifiedQueueName,
  QueuePeekRequest,
  QueueServiceRefusal,
  UnacknowledgedPartitionRecords,
  UnacknowledgedRecordStatus,
} from '../requests.ts'
import { countDeadReasons, type DeadReasonCounts } from './dead-reasons.ts'
import { JobFinder, type JobFinderContext } from './job-finder.ts'
import { JobLister } from './job-lister.ts'

/** A loaded queue whose earlier changes are committed. */
export interface LocatedQueue {
  readonly view: QueueView
  readonly route: TopicRoutingTable
  readonly coordinator: RewindingQueueOperations & {
    receiversOf(name: QueueId): ReceiverTracker | null
    timerExpiryLookup(name: QueueId): Promise<(timer: string | null) => number | null>
  }
}

interface JobInspectorContext extends JobFinderContext {
  locate(address: QualifiedQueueName): Promise<LocatedQueue | QueueServiceRefusal>
}

const UNREADABLE: QueueServiceRefusal = { kind: 'unreadable', refusal: { kind: 'loading' } }

export class JobInspector {
  readonly #context: JobInspectorContext

  constructor(context: JobInspectorContext) {
    this.#context = context
  }

  /** Returns one page of the jobs in one state. */
  async list(request: JobListRequest): Promise<JobPage | QueueServiceRefusal> {
    const located = await this.#context.locate(request)
    if ('kind' in located) return located
    const { coordinator, route, view } = located
    const queue = coordinator.queue(view)
    if (queue === null) return { kind: 'coordinator-loading' }
    const listed = await new JobLister(this.#context.fetchPath, route, queue, request).list()
    if ('kind' in listed) return listed
    const statusOf = await this.#jobStatusLookup(located)
    const parts = listed.parts.map(({ jobs, ...part }) => ({
      ...part,
      jobs: new Map(Array.from(jobs, ([offset, { id, tracked }]) => [offset, statusOf(id, tracked)])),
    }))
    return { parts, next: listed.next }
  }

  /** Finds a job and its result by the id of the job. */
  async find(request: JobFindRequest): Promise<JobSearchResult | QueueServiceRefusal> {
    const located = await this.#context.locate(request)
    if ('kind' in located) return located
    const { coordinator, route, view } = located
    const { settings } = view
    const finder = new JobFinder(this.#context, route, settings, request, coordinator.queue(view))
    const earlier = await finder.readResult()
    if (earlier !== null && 'kind' in earlier) return earlier
    const delayed = await finder.findDelayed()
    const pending = delayed?.at(0)
    const record = await finder.findRecord(earlier?.run ?? null, view.places)
    const known = coordinator.queue(view)
    if (record !== null && known !== null) await coordinator.rewindIfTruncated(known, record.partition)
    const statusOf = await this.#jobStatusLookup(located)
    const queue = coordinator.queue(view)
    if (queue === null) return { kind: 'coordinator-loading' }
    const tracked = record === null ? undefined : queue.partitions.get(record.partition)?.at(record.offset)
    const state = record === null || record.isCancelled ? 'finished' : jobStateOf(queue, record, record.keyHash)
    // The job may have finished during the search.
    const stored = earlier?.isFailure === false ? earlier : await finder.readResult()
    if (stored !== null && 'kind' in stored) return stored
    const isDropped = state === 'waiting' && record?.isExpired === true && !settings.deadLetterExpired
    const attempts = tracked?.attempts ?? (state === 'waiting' ? 0 : (stored?.run?.attempts ?? 0))
    const isCompleted =
      stored?.isFailure === false &&
      stored.run?.offset === record?.offset &&
      stored.run?.partition === record?.partition
    const ending =
      record !== null && state === 'finished'
        ? ((record.isCancelled ? 'cancelled' : skipReasonOf(queue, record)) ?? (isCompleted ? 'completed' : undefined))
        : undefined
    return {
      job: record && {
        ...record,
        ...statusOf(request.id, tracked),
        attempts,
        state: isDropped ? 'finished' : state,
        outcome: isDropped ? 'expired' : ending,
      },
      position: record ?? stored?.run ?? null,
      result: stored && { topic: settings.results!, text: stored.text },
      ...(pending && { delayed: { deliverAt: pending.deliverAt, isCancelled: pending.isCancelled } }),
      isComplete:
        (record ?? pending) !== undefined || (finder.isComplete && delayed !== null && finder.hidden.length === 0),
    }
  }

  async #jobStatusLookup({
    coordinator,
    view,
  }: LocatedQueue): Promise<(id: string, job: UnacknowledgedRecord | undefined) => JobStatus> {
    const endOf = await coordinator.timerExpiryLookup(view)
    const tracker = coordinator.receiversOf(view)
    return (id, job) => {
      const { attempts = 0, reason = null, timer = null, dueAt = null } = job ?? {}
      const receiver = job?.state === 'leased' ? (tracker?.holderOf(job.lease!) ?? null) : null
      return { id, attempts, reason, until: endOf(timer), failedAt: job?.state === 'dead' ? dueAt : null, receiver }
    }
  }

  /**
   * Reads unacknowledged records without changing their state, lowest offsets first within each partition. Fails
   * if there are such records but none can be read now. Corrupt records are left out.
   */
  async peek(
    request: QueuePeekRequest,
  ): Promise<{ readonly parts: readonly UnacknowledgedPartitionRecords[] } | QueueServiceRefusal> {
    const located = await this.#context.locate(request)
    if ('kind' in located) return located
    const { coordinator, route, view } = located
    const { fetchPath } = this.#context
    let hasUnreadable = false
    const parts: UnacknowledgedPartitionRecords[] = []
    let { recordsMax } = request
    // Always allow at least one record.
    let bytesMax = Math.max(1, request.bytesMax)
    const endOf = await coordinator.timerExpiryLookup(view)
    for (const at of [...(coordinator.queue(view)?.partitions.values() ?? [])]) {
      const { partition } = at
      if ((request.partition ?? partition) !== partition) continue
      const offsets = at.offsetsIn(request.state, recordsMax, { from: request.firstOffset ?? 0 })
      while (offsets.length > 0 && recordsMax > 0 && bytesMax > 0) {
        const bounds = { recordsMax, bytesMax, takesExpired: true, skipsCorrupt: true }
        const slicer = await readRecordsAtOffsets(fetchPath, route, partition, offsets, bounds)
        hasUnreadable ||= slicer === null
        if (slicer === null) break
        recordsMax -= slicer.offsets.length
        bytesMax -= slicer.bytes
        const behind = offsets.findIndex((offset) => offset >= slicer.nextOffset)
        offsets.splice(0, behind < 0 ? offsets.length : behind)
        const unacknowledged = new Map<number, UnacknowledgedRecordStatus>()
        for (const offset of slicer.offsets) {
          const known = at.at(offset)
          if (known?.state === request.state) unacknowledged.set(offset, { ...known, until: endOf(known.timer) })
        }
        parts.push({ partition, held: unacknowledged, batches: slicer.batches })
      }
    }
    return hasUnreadable && recordsMax === request.recordsMax ? UNREADABLE : { parts }
  }

  /** Counts the dead records by reason, and returns the `limit` most frequent reasons. */
  async countDeadReasons(address: QualifiedQueueName, limit: number): Promise<DeadReasonCounts | QueueServiceRefusal> {
    const located = await this.#context.locate(address)
    if ('kind' in located) return located
    const queue = located.coordinator.queue(located.view)
    if (queue === null) return { kind: 'coordinator-loading' }
    return countDeadReasons(queue, limit, () => this.#context.fetchPath.waiting.yieldToEventLoop())
  }
}
