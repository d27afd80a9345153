// Cancels a job: finds its record, stores its result if the queue has a results topic, and removes it from the queue.

import type { TopicRoutingTable } from '../../../data/replicas/index.ts'
import { fetchOffsetBounds } from '../../groups/index.ts'
import { readRecordsFrom } from '../../redelivery/index.ts'
import { JobFinder, type JobFinderContext } from '../inspection/job-finder.ts'
import { checkCancellable } from '../machine/cancelling.ts'
import type { QueueId } from '../machine/commands.ts'
import { jobStateOf } from '../machine/job-state.ts'
import type { QueueState } from '../machine/queue.ts'
import type { RewindingQueueOperations } from '../delivery/truncation-detector.ts'
import { leaderEpochOf } from '../../../storage/record/index.ts'
import type { JobCancelRequest, JobCancelResult, QueueServiceRefusal, RecordLocation } from '../requests.ts'
import type { JobResultWriter } from '../results/job-result-writer.ts'

type FoundJob = RecordLocation & { readonly keyHash: number | null; readonly batch?: Uint8Array }

const NOT_FOUND: JobCancelResult = { job: null, isCancelled: false }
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
    const queue = this.#coordinator.queue(name)
    if (queue === null) return { kind: 'coordinator-loading' }
    const { rewinds } = queue
    const found = await this.#find(route, queue, request)
    if (!('keyHash' in found)) return found
    const log = await this.#coordinator.rewindIfTruncated(queue, found.partition)
    if (log !== 'intact') return log === 'rewound' ? this.cancel(route, name, request) : UNREADABLE
    if (this.#coordinator.queue(name) !== queue || queue.rewinds !== rewinds) return { kind: 'coordinator-loading' }
    const { partition, offset, keyHash, batch } = found
    const command = {
      kind: 'cancel',
      ...queue.name,
      partition,
      offset,
      keyHash,
      epoch: batch && leaderEpochOf(batch, 0),
    } as const
    const { results } = queue.record!.settings
    const storesResult = results !== null && jobStateOf(queue, found, keyHash) !== 'finished'
    if (storesResult) {
      const stored = checkCancellable(queue, command) ?? (await this.#results.storeCancellation(queue, results, found))
      if (stored !== true) return stored || { job: { partition, offset, state: 'finished' }, isCancelled: false }
    }
    const reply = await this.#coordinator.submit(command)
    if (reply.kind === 'moved') return this.cancel(route, name, request)
    if (reply.kind !== 'cancelled')
      return storesResult && reply.kind !== 'uncopied' ? { kind: 'unknown-outcome' } : reply
    return { job: { partition, offset, state: reply.state }, isCancelled: reply.isCancelled }
  }

  async #find(
    route: TopicRoutingTable,
    queue: QueueState,
    { job, ...address }: JobCancelRequest,
  ): Promise<FoundJob | JobCancelResult | QueueServiceRefusal> {
    if (!('id' in job)) return this.#findAt(route, queue, job)
    const finder = new JobFinder(this.#context, route, queue.record!.settings, { ...address, id: job.id })
    const record = await finder.findRecord(null, queue.view.places, job.before)
    if (record !== null) return record
    return finder.isComplete
      ? NOT_FOUND
      : { ...NOT_FOUND, before: Array.from(finder.unsearched, ([partition, offset]) => ({ partition, offset })) }
  }

  async #findAt(
    route: TopicRoutingTable,
    queue: QueueState,
    { partition, offset }: RecordLocation,
  ): Promise<FoundJob | JobCancelResult | QueueServiceRefusal> {
    const { fetchPath } = this.#context
    const known = queue.partitions.get(partition)
    if (known?.at(offset) || known?.evicted.has(offset) || known?.cancelled.has(offset))
      return { partition, offset, keyHash: null }
    if (!route.has(partition)) return NOT_FOUND
    const { tags } = queue.record!.settings
    const bounds = await fetchOffsetBounds(fetchPath, route.topic.id, partition)
    if ('kind' in bounds) return { kind: 'unreadable', refusal: bounds }
    if (offset >= bounds.visibleEnd) return NOT_FOUND
    const wanted = {
      recordsMax: 1,
      bytesMax: 1,
      tags: tags.length === 0 ? null : new Set(tags),
      offsets: new Set([offset]),
      isKeyed: true,
      takesExpired: true,
    }
    const slice = await readRecordsFrom(fetchPath, route, partition, offset, wanted, offset)
    if (slice === null) return UNREADABLE
    return slice.offsets.length === 0
      ? NOT_FOUND
      : { partition, offset, keyHash: slice.keyHashes[0], batch: slice.batches[0] }
  }
}
