// Periodically removes a queue's state for records that no longer exist or have expired. Records cease to exist through
// trimming or compaction, and can then no longer be delivered. Without the sweep, these records would stay in the
// queue's counts, block later records with the same key and count toward the limit of unacknowledged records. The sweep
// also moves the queue's position and deferred keys to the log start offset if retention has passed them. The state
// machine counts trimmed records as lost. Under `keep`, a queue without receivers moves past the records that are not
// its jobs, so that it does not hold them. It also moves past the jobs that compaction has deleted, which counts them.
// With `deadLetterExpired`, it marks the expired jobs of a queue without receivers as dead.

import { isCompacted } from '../../../cluster/metadata/index.ts'
import { assert } from '../../../foundation/base/index.ts'
import type { TimerListener, TimerHandle, Timers } from '../../../foundation/timers/index.ts'
import { type QueueId, type QueueView, type NextDeliverableRecords } from '../machine/commands.ts'
import type { QueuePartition } from '../machine/state/queue-partition.ts'
import type { QueueState } from '../machine/state/queue.ts'
import { fetchOffsetBounds } from '../../groups/index.ts'
import { readRecordsAtOffsets, readRecordsFrom } from '../../redelivery/index.ts'
import type { TopicRoutingTable } from '../../../data/replicas/index.ts'
import { findReusedOffset, type RewindingQueueOperations } from '../delivery/truncation-detector.ts'
import { listMissed } from '../delivery/absence.ts'
import { GapClassifier, type StatusSource } from '../delivery/gap-classifier.ts'
import { findStart, listUnknownStarts } from '../delivery/unknown-starts.ts'
import { withdrawalTest } from '../erasure-tombstones.ts'
import type { Random } from '../../../foundation/ports/index.ts'
import { generateLeaseId } from '../lease-name.ts'
import { guaranteedRecords } from '../machine/state/capacity.ts'
import type { ReceiverTracker } from '../receiver-tracker.ts'
import { mayReadPartition } from '../machine/state/set-order.ts'
import { listTrimmedPages } from '../machine/decisions/paging.ts'

export interface TrimmedRecordSweeperContext {
  readonly fetchPath: StatusSource
  readonly timers: Timers
  readonly random: Random
}

interface QueueOperationsForSweeper extends RewindingQueueOperations {
  /** Wakes the dispatcher of a queue. Returns false if no receiver is waiting. */
  wakeDispatcher(name: QueueId): boolean
  receiversOf(name: QueueId): ReceiverTracker | null
}

type Skippable = NextDeliverableRecords & { readonly expired?: readonly number[] }

/** Time for a woken dispatcher to store its position. */
const POSITION_WAIT_MS = 10
const SWEEP_INTERVAL_MS = 10_000
/** A queue counts as unserved after this time without a receiver. */
const UNSERVED_AFTER_MS = 20_000
/**
 * One in this many sweeps is a full sweep. A full sweep also checks partitions in which a queue has no ready, waiting
 * or dead records.
 */
const SWEEPS_PER_FULL_SWEEP = 3
/**
 * Maximum number of full reads in one search for compacted and expired records. A sweep runs one search per partition and
 * record state.
 */
const READS_MAX = 4
/** Maximum number of offsets in one search. */
const OFFSETS_MAX = 10_000
const OFFSETS_PER_READ = 1_000
/** The states to sweep. Leased records are left for their receiver to settle. */
const SWEPT_STATES = ['ready', 'waiting', 'dead'] as const
/** The fields of a `take` command that leases nothing. */
const NO_LEASE = { lease: '', leaseMs: 0, isDone: false, recordsMax: 0 }

export class TrimmedRecordSweeper implements TimerListener {
  readonly #coordinator: QueueOperationsForSweeper
  readonly #context: TrimmedRecordSweeperContext
  readonly #views: () => readonly QueueView[]
  #timer: TimerHandle | null = null
  #isClosed = false
  #isSweeping = false
  #sweepCount = 0
  /** The offset at which the search for expired jobs continues. */
  readonly #expirySearches = new WeakMap<QueuePartition, number>()

  /** `views` returns the views of the coordinator's queues. */
  constructor(
    coordinator: QueueOperationsForSweeper,
    context: TrimmedRecordSweeperContext,
    views: () => readonly QueueView[],
  ) {
    this.#coordinator = coordinator
    this.#context = context
    this.#views = views
  }

  /** Schedules a sweep. Called whenever a queue changes. */
  watch(): void {
    const { timers } = this.#context
    if (!this.#isClosed) this.#timer ??= timers.at(timers.nowMs() + SWEEP_INTERVAL_MS, this)
  }

  expire(): void {
    this.#timer = null
    if (!this.#isSweeping) void this.#sweepAll()
  }

  close(): void {
    this.#isClosed = true
    if (this.#timer !== null) this.#context.timers.cancel(this.#timer)
  }

  async #sweepAll(): Promise<void> {
    const { fetchPath } = this.#context
    const isFull = ++this.#sweepCount % SWEEPS_PER_FULL_SWEEP === 0
    const views = this.#views()
    this.#isSweeping = true
    try {
      for (const view of views) {
        const route = fetchPath.route(view.topicId)
        if (route === null) continue
        const unknownStarts = await this.#storeStarts(view, route)
        const { keep, cleanup } = route.config
        const mayHold = keep === 'queues' && this.#isUnserved(this.#coordinator.queue(view))
        const statuses = isFull && (cleanup !== 'delete' || mayHold) ? await fetchPath.statuses(route.topic) : null
        for (const { partition } of route.topic.partitions) {
          const state = this.#coordinator.queue(view)?.partitions.get(partition)
          const isDue = isFull || SWEPT_STATES.some((one) => (state?.unacknowledgedCounts[one] ?? 0) > 0)
          if (!isDue || unknownStarts.has(partition) || this.#isClosed) continue
          // Under the default, a queue skips nothing before it holds up a cleanup, because its tags may still change.
          const isInTheWay =
            keep === 'queues'
              ? isCompacted(route.config) || Boolean(statuses?.get(partition)?.heldWork)
              : keep !== 'recent'
          const staysPut = !isInTheWay && !view.settings.deadLetterExpired
          const skipEnd = staysPut ? (statuses?.get(partition)?.compactedEnd ?? 0) : Infinity
          while (await this.#sweep(view, route, partition, skipEnd)) await fetchPath.waiting.yieldToEventLoop()
          await fetchPath.waiting.yieldToEventLoop()
        }
      }
    } finally {
      this.#isSweeping = false
      if (views.length > 0) this.watch()
    }
  }

  /** Skips the jobs that were finished before the queue was created. Resolves to the partitions for which that failed. */
  async #storeStarts(name: QueueId, { topic }: TopicRoutingTable): Promise<Set<number>> {
    const queue = this.#coordinator.queue(name)
    const unknown = new Set(queue && listUnknownStarts(queue))
    if (queue === null || unknown.size === 0) return unknown
    const statuses = await this.#context.fetchPath.statuses(topic)
    for (const partition of unknown) {
      const nextOffset = findStart(statuses, partition)
      if (nextOffset === 0) unknown.delete(partition)
      else if (nextOffset !== undefined && this.#coordinator.queue(name) === queue) {
        const next = { from: 0, nextOffset, offsets: [], keyHashes: [], epoch: statuses.get(partition)!.leaderEpoch }
        const skip = { partition, redeliveries: [], expired: [], gone: [], next, logStartOffset: 0 }
        const { kind } = await this.#coordinator.submit({ kind: 'take', ...queue.name, ...NO_LEASE, ...skip })
        if (kind === 'taken') unknown.delete(partition)
      }
    }
    return unknown
  }

  /** Resolves to true if there may be more records to remove. It skips no offset from `skipEnd` on. */
  async #sweep(name: QueueId, route: TopicRoutingTable, partition: number, skipEnd: number): Promise<boolean> {
    const bounds = await fetchOffsetBounds(this.#context.fetchPath, name.topicId, partition)
    const queue = this.#coordinator.queue(name)
    if (queue === null || 'kind' in bounds) return false
    const { logStartOffset } = bounds
    // A queue with tags may have skipped the deleted records without storing its position yet.
    const mayLag =
      queue.record!.settings.tags.length > 0 && (queue.partitions.get(partition)?.nextOffset ?? 0) < logStartOffset
    if (mayLag && this.#coordinator.wakeDispatcher(name)) await this.#context.timers.sleep(POSITION_WAIT_MS)
    const deferred = queue.partitions.get(partition)?.deferred.find(({ offset }) => offset < logStartOffset)
    if (deferred !== undefined) {
      const skipped = { from: deferred.offset, nextOffset: logStartOffset, offsets: [], keyHashes: [] }
      await this.#coordinator.submit({ kind: 'resume-key', ...queue.name, partition, ...skipped, logStartOffset })
    }
    if (listTrimmedPages(queue.partitions.get(partition), logStartOffset).length > 0)
      await this.#coordinator.submit({ kind: 'trim-endings', ...queue.name, partition, logStartOffset })
    if (queue.partitions.get(partition)?.cancelledEpoch !== undefined)
      await this.#coordinator.rewindIfTruncated(queue, partition)
    if (queue.record === null) return false
    const state = queue.partitions.get(partition)
    if (state !== undefined) state.logStartHint = logStartOffset
    const gone = state === undefined ? [] : await this.#findGone(queue, state, route, logStartOffset)
    // A record that retention deleted during the reads would count as expired instead of lost, so start again.
    if (gone.some((offset) => offset >= logStartOffset)) {
      const latest = await fetchOffsetBounds(this.#context.fetchPath, name.topicId, partition)
      if ('kind' in latest) return false
      if (gone.some((offset) => offset >= logStartOffset && offset < latest.logStartOffset)) return true
    }
    const from = state?.nextOffset ?? 0
    const maySkip = from < Math.min(skipEnd, bounds.nextOffset)
    const redeliveries = await this.#findExpiredReady(queue, route, partition)
    let next: Skippable | null = null
    if (from < logStartOffset) next = { from, nextOffset: logStartOffset, offsets: [], keyHashes: [] }
    else if (maySkip && (queue.record?.settings.paused === true || !this.#coordinator.wakeDispatcher(name)))
      next = await this.#findSkippable(queue, route, partition, skipEnd)
    // The queue may have been deleted and created again during the reads.
    if ((gone.length + redeliveries.length === 0 && next === null) || this.#coordinator.queue(name) !== queue)
      return false
    const expired = [...redeliveries, ...(next?.expired ?? [])]
    const lease = expired.length === 0 ? '' : generateLeaseId(this.#context.random)
    const noLease = { ...NO_LEASE, lease, redeliveries, expired }
    const reply = await this.#coordinator.submit({
      kind: 'take',
      ...queue.name,
      partition,
      ...noLease,
      gone,
      next,
      logStartOffset,
      isCompacted: route.config.cleanup !== 'delete',
    })
    assert(reply.kind !== 'taken' || reply.records.length === 0, 'a sweep leases no job')
    const isRemoved = (offset: number): boolean =>
      state!.at(offset) === undefined && !state!.evicted.has(offset) && !state!.cancelled.has(offset)
    // A busy topic always has more to skip, and must not keep the sweep from the other queues.
    return (
      reply.kind === 'taken' &&
      (gone.some(isRemoved) ||
        redeliveries.some((offset) => state?.at(offset)?.state === 'dead') ||
        (maySkip &&
          next !== null &&
          reply.nextOffset > from &&
          bounds.nextOffset - next.nextOffset > next.nextOffset - from))
    )
  }

  /**
   * Returns how many jobs an unserved queue may mark as ready in order to pass them. Otherwise a single waiting job would
   * hold every later record, including those with other tags and the cancelled ones.
   */
  #countPassableJobs(queue: QueueState, route: TopicRoutingTable, partition: number): number {
    const { tags, deadLetterExpired } = queue.record!.settings
    const at = queue.partitions.get(partition)
    const isKept = route.config.keep !== 'recent'
    const hasCancelledAhead = isKept && (at?.knownEnd ?? 0) > (at?.nextOffset ?? 0)
    if (!hasCancelledAhead && !deadLetterExpired && !(isKept && tags.length > 0)) return 0
    if (!this.#isUnserved(queue) || !mayReadPartition(queue, partition)) return 0
    // A cancelled job can be erased only after the queue has passed it, which justifies more memory.
    const guaranteed = guaranteedRecords('read-ahead') - (at?.unacknowledgedCounts.ready ?? 0)
    const room = Math.min(hasCancelledAhead ? Infinity : guaranteed, queue.roomFor('read-ahead', partition))
    return Math.max(0, Math.min(OFFSETS_PER_READ, Math.floor(room)))
  }

  #isUnserved(queue: QueueState | null): boolean {
    if (!queue?.record) return false
    const silentMs = this.#coordinator.receiversOf(queue.name)?.silentMs(this.#context.timers.nowMs()) ?? 0
    return queue.record.settings.paused || silentMs >= UNSERVED_AFTER_MS
  }

  /** Returns the first ready jobs that a receiver would find expired, and would mark as dead. */
  async #findExpiredReady(queue: QueueState, route: TopicRoutingTable, partition: number): Promise<number[]> {
    if (queue.record?.settings.deadLetterExpired !== true || !this.#isUnserved(queue)) return []
    const { fetchPath } = this.#context
    const { rewinds } = queue
    const bounds = { recordsMax: OFFSETS_PER_READ, bytesMax: Infinity, takesExpired: true }
    const state = queue.partitions.get(partition)
    for (let reads = 0; reads < READS_MAX && state !== undefined; reads++) {
      const offsets = state.offsetsIn('ready', OFFSETS_PER_READ, { from: this.#expirySearches.get(state) ?? 0 })
      const slice =
        offsets.length === 0 ? null : await readRecordsAtOffsets(fetchPath, route, partition, offsets, bounds)
      this.#expirySearches.set(state, slice?.nextOffset ?? 0)
      if (slice === null || queue.rewinds !== rewinds) break
      if (slice.expired.length > 0) return slice.expired
      await fetchPath.waiting.yieldToEventLoop()
    }
    return []
  }

  /** Reads once from the queue's position, and returns the offsets that it may pass, or null if there are none. */
  async #findSkippable(
    queue: QueueState,
    route: TopicRoutingTable,
    partition: number,
    skipEnd: number,
  ): Promise<Skippable | null> {
    const { fetchPath } = this.#context
    const { record, rewinds } = queue
    const state = queue.partitions.get(partition)
    const from = state?.nextOffset ?? 0
    // Moving on would hide a truncation.
    if (record === null || (await this.#coordinator.rewindIfTruncated(queue, partition)) !== 'intact') return null
    if (queue.record !== record) return null
    const passable = this.#countPassableJobs(queue, route, partition)
    const { tags, deadLetterExpired: takesExpired } = record.settings
    const wanted = {
      bytesMax: Infinity,
      tags: tags.length === 0 ? null : new Set(tags),
      offsets: null,
      isKeyed: queue.needsKeys(partition),
      takesExpired,
      isCancelled: withdrawalTest(queue.name),
    }
    const slice = await readRecordsFrom(fetchPath, route, partition, from, {
      ...wanted,
      recordsMax: 1 + passable + (state?.cancelled.count ?? 0),
    })
    if (slice?.slicer === undefined || slice.slicer.fromOffset !== from) return null
    const nextJob =
      slice.offsets.filter((offset) => state?.cancelled.has(offset) !== true).at(passable) ?? slice.nextOffset
    const nextOffset = Math.min(nextJob, skipEnd, findReusedOffset(state, slice.slicer))
    const gaps = new GapClassifier(queue, fetchPath)
    await gaps.add(partition, slice.slicer.gaps ?? [])
    if (nextOffset === from || queue.record !== record || queue.rewinds !== rewinds) return null
    const offsets = passable === 0 ? [] : slice.offsets.filter((offset) => offset < nextOffset)
    return {
      from,
      nextOffset,
      offsets,
      keyHashes: slice.keyHashes.slice(0, offsets.length),
      expired: passable === 0 ? [] : slice.expired,
      gaps: gaps.take(partition),
      scan: { tags, missed: listMissed(slice.slicer) },
      epoch: slice.slicer.epochAt(nextOffset - 1),
    }
  }

  /** Returns the offsets of tracked records that can no longer be delivered. */
  async #findGone(
    queue: QueueState,
    state: QueuePartition,
    route: TopicRoutingTable,
    logStartOffset: number,
  ): Promise<number[]> {
    const { deadLetterExpired } = queue.record!.settings
    const gone = state.evicted.lowest(OFFSETS_MAX, 0, logStartOffset)
    // The count of unread losses needs the cancelled offsets until the queue has passed them.
    gone.push(...state.cancelled.lowest(OFFSETS_MAX, 0, Math.min(logStartOffset, state.nextOffset ?? 0)))
    for (const one of SWEPT_STATES) {
      const offsets = state.offsetsIn(one, OFFSETS_MAX)
      gone.push(...offsets.filter((offset) => offset < logStartOffset))
      // Keep an expired record if it is dead or will be marked as dead, so that users can inspect it.
      const takesExpired = one === 'dead' || deadLetterExpired
      if (takesExpired && route.config.cleanup === 'delete') continue
      const stored = offsets.filter((offset) => offset >= logStartOffset)
      gone.push(...(await this.#findMissing(route, state.partition, stored, takesExpired)))
    }
    return gone
  }

  /**
   * Returns the offsets at which the topic has no record. `offsets` must be ascending. The number of reads is limited,
   * so only the lowest offsets may be checked.
   */
  async #findMissing(
    route: TopicRoutingTable,
    partition: number,
    offsets: number[],
    takesExpired: boolean,
  ): Promise<number[]> {
    const { fetchPath } = this.#context
    const bounds = { recordsMax: OFFSETS_MAX, bytesMax: Infinity, takesExpired }
    const missing: number[] = []
    for (let reads = 0; reads < READS_MAX && offsets.length > 0;) {
      const some = offsets.slice(0, OFFSETS_PER_READ)
      const slice = await readRecordsAtOffsets(fetchPath, route, partition, some, bounds)
      if (slice === null) break
      const found = new Set(slice.offsets)
      const covered = offsets.splice(0, some.filter((offset) => offset < slice.nextOffset).length)
      if (covered.length < some.length) reads++
      missing.push(...covered.filter((offset) => !found.has(offset)))
      await fetchPath.waiting.yieldToEventLoop()
    }
    return missing
  }
}
