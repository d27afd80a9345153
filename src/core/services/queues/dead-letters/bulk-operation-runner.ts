// Runs the operations that change many records of a queue: redrive, discard and retry. An operation visits each offset
// once, in short steps. Its progress is stored with the queue, so it continues after its request or its coordinator ends.

import { limits } from '../../../foundation/base/index.ts'
import type { FetchSessionDependencies } from '../../../data/fetch/index.ts'
import { readRecordsFrom } from '../../redelivery/index.ts'
import type { Timers } from '../../../foundation/timers/index.ts'
import type { JobResultWriter } from '../results/job-result-writer.ts'
import { stateSelectedBy } from '../machine/decisions/bulk-steps.ts'
import type { BulkStepCommand, QueueId } from '../machine/commands.ts'
import { isAwaitingDeadLetterCopy, type QueueState } from '../machine/state/queue.ts'
import type { BulkOperation } from '../machine/stored/totals.ts'
import type { BulkResult, QueueServiceRefusal } from '../requests.ts'
import { type RedrivingQueueOperations, StaleFailureDeleter } from '../results/stale-failure-deleter.ts'
import { RecordReader } from '../../../storage/record/index.ts'
import { readAwaitedBatch } from '../job-identity.ts'
import { listStaleFailures } from '../machine/state/redrives.ts'
import type { EventLogger } from '../../../foundation/ports/index.ts'
import { matchesReason } from '../machine/stored/failure-reasons.ts'
import { fetchAbsence } from '../delivery/absence.ts'

/**
 * How long a request waits for an operation, or for dead records to be copied to the dead-letter topic. It must stay below
 * 15 s, because a forwarded request times out after that.
 */
export const BULK_WAIT_MS = 10_000
export const DEAD_LETTER_POLL_INTERVAL_MS = 20
const COPY_WAIT_MS = 200
const MEMORY_WAIT_MS = 200
const DELETION_WAIT_MS = 1_000
const RESUME_DELAY_MS = 1_000
const RECORDS_PER_STEP = 250
/** Maximum number of reads in one step of a redrive. */
const READS_PER_STEP = 16

type OffsetsByPartition = ReadonlyMap<number, ReadonlySet<number>>

export interface BulkOperationContext {
  readonly fetchPath: FetchSessionDependencies
  readonly timers: Timers
  readonly events: EventLogger
}

/**
 * The state of a running operation. A pass consists of steps, each of which may end in a wait for what `waitingFor` names.
 *
 *   stepping ─▶ stepping | copies | memory | topic | results | pass-ended
 *   copies | memory | topic | results | pass-ended ─▶ stepping
 */
type RunState = 'stepping' | NonNullable<BulkOperation['waitingFor']> | 'pass-ended'
type RunOutcome = BulkResult | QueueServiceRefusal

/**
 * The first pass skips the dead records that are not yet in the dead-letter topic, and further passes visit only those.
 * An operation that may outlast its request could not report them, so it waits for each copy instead.
 */
interface BulkRun {
  readonly queue: QueueState
  first: BulkOperation
  readonly mark: string | undefined
  /** The monotonic time at which the request ends. Only a stored operation waits beyond it. */
  readonly deadlineMs: number
  /** A redrive waits for memory, unless its request lists the records, which bounds their number. */
  readonly needsMemory: boolean
  waitsForCopies: boolean
  /** Number of dead records that a redrive has left dead, because their TTL has ended. */
  expiredCount: number
  /** What remains of the current pass. */
  operation: BulkOperation
  /** The records to which the current pass is limited, and those that it leaves to the next. */
  only: OffsetsByPartition | undefined
  skipped: Map<number, Set<number>>
}

const UNKNOWN_OUTCOME = { kind: 'unknown-outcome' } as const

export class BulkOperationRunner {
  readonly #coordinator: RedrivingQueueOperations
  readonly #context: BulkOperationContext
  readonly #staleFailures: StaleFailureDeleter
  readonly #runningIds = new Set<string>()
  /** The requests in flight that have a mark, by queue and mark. */
  readonly #markedRequests = new Map<string, Promise<RunOutcome>>()
  /** The final jobs that each redrive holds back until it ends, because it may reach the jobs of their batches later. */
  readonly #heldFinals = new Map<BulkRun, Set<string>>()

  constructor(coordinator: RedrivingQueueOperations, context: BulkOperationContext, results: JobResultWriter) {
    this.#staleFailures = new StaleFailureDeleter(coordinator, context, results)
    this.#coordinator = coordinator
    this.#context = context
  }

  /**
   * Starts an operation, limited to `only` if that is given. A stored operation can outlast this call. A call with the
   * `mark` of one in flight shares its outcome, because that mark may not be stored yet.
   */
  async start(
    queue: QueueState,
    operation: BulkOperation,
    only?: OffsetsByPartition,
    mark?: string,
  ): Promise<RunOutcome> {
    if (mark === undefined) return this.#start(queue, operation, only)
    const key = `${queue.name.topicId}/${queue.name.queue}/${mark}`
    const shared = this.#markedRequests.get(key)
    if (shared !== undefined) return shared.then((done) => ('kind' in done ? done : { ...done, isRepeat: true }))
    const started = this.#start(queue, operation, only, mark).finally(() => this.#markedRequests.delete(key))
    this.#markedRequests.set(key, started)
    return started
  }

  async #start(
    queue: QueueState,
    operation: BulkOperation,
    only?: OffsetsByPartition,
    mark?: string,
  ): Promise<RunOutcome> {
    const running = this.#run(queue, operation, only, mark)
    const result = await this.#context.timers.within(BULK_WAIT_MS, running)
    const stored = queue.totals?.operations?.find(({ id, ranges }) => id === operation.id && ranges.length > 0)
    return result ?? (stored === undefined ? running : { count: stored.count, isMore: true, operation: operation.id })
  }

  /** Returns a test for the redriven jobs that must not be delivered yet, or undefined if there are none. */
  withheldTest(queue: QueueState): ((partition: number, offset: number) => boolean) | undefined {
    if (queue.totals?.staleFailures === undefined && this.#heldFinals.size === 0) return undefined
    const sets = [new Set(listStaleFailures(queue).map(({ partition, offset }) => `${partition}/${offset}`))]
    for (const [run, finals] of this.#heldFinals) if (run.queue === queue) sets.push(finals)
    return (partition, offset) => sets.some((names) => names.has(`${partition}/${offset}`))
  }

  /** Continues the stored operations of a queue that are not running. */
  resume(name: QueueId): void {
    const queue = this.#coordinator.queue(name)
    if (queue !== null) void this.#staleFailures.deleteAll(queue)
    for (const operation of queue?.totals?.operations ?? [])
      if (operation.ranges.length > 0 && !this.#runningIds.has(operation.id)) void this.#run(queue!, operation)
  }

  async #run(
    queue: QueueState,
    operation: BulkOperation,
    only?: OffsetsByPartition,
    mark?: string,
  ): Promise<BulkResult | QueueServiceRefusal> {
    this.#runningIds.add(operation.id)
    let result: RunState | RunOutcome = 'stepping'
    const run = createRun(queue, operation, only, mark, this.#context.timers.nowMs() + BULK_WAIT_MS)
    try {
      while (typeof result === 'string') result = await this.#advance(run, result)
    } catch (error) {
      this.#context.events.error('queue-task-failed', {
        queue: queue.name.queue,
        task: operation.action,
        why: String(error),
      })
      result = { kind: 'undecidable', why: String(error) }
    }
    this.#runningIds.delete(operation.id)
    if (this.#heldFinals.has(run)) void this.#staleFailures.deleteAll(queue).then(() => this.#releaseFinals(run))
    if (!('kind' in result)) return result
    void this.#context.timers.sleep(RESUME_DELAY_MS).then(() => this.resume(queue.name))
    return result.kind === 'unknown-outcome' && queue.record !== null && isResumable(run)
      ? { count: run.operation.count, isMore: true, operation: operation.id }
      : result
  }

  #releaseFinals(run: BulkRun): void {
    if (this.#heldFinals.delete(run)) this.#coordinator.wakeDispatcher(run.queue.name)
  }

  /** Does the work of one state. Resolves to the next state, or to the outcome of the operation. */
  async #advance(run: BulkRun, state: RunState): Promise<RunState | RunOutcome> {
    if (state === 'stepping') return this.#step(run)
    if (state === 'pass-ended') return this.#endPass(run)
    const { timers } = this.#context
    const { queue, operation } = run
    const deadlineMs = isStored(queue, operation) ? Infinity : run.deadlineMs
    if (timers.nowMs() >= deadlineMs) return UNKNOWN_OUTCOME
    switch (state) {
      case 'copies':
      case 'topic':
        await timers.sleep(state === 'copies' ? COPY_WAIT_MS : RESUME_DELAY_MS)
        return 'stepping'
      case 'results':
        await this.#waitForDeletions(queue, deadlineMs)
        return 'stepping'
      case 'memory':
        // The held jobs may take the memory for which the redrive waits.
        this.#releaseFinals(run)
        if (this.#coordinator.queue(queue.name) !== queue || queue.roomForRedrive(operation.ranges[0].partition) > 0)
          return 'stepping'
        await timers.sleep(MEMORY_WAIT_MS)
        return 'memory'
    }
  }

  async #step(run: BulkRun): Promise<RunState | RunOutcome> {
    const { timers, fetchPath } = this.#context
    const { queue, operation } = run
    if (operation.ranges.length === 0 || operation.count >= (operation.limit ?? Infinity)) return 'pass-ended'
    const { partition } = operation.ranges[0]
    let step = await this.#prepareStep(queue, operation, run.only)
    const blockedAt = run.waitsForCopies ? step.offsets.findIndex((offset) => isUncopied(queue, partition, offset)) : -1
    if (blockedAt >= 0) step = endStepAt(step, blockedAt, 'copies')
    const fullAt = run.needsMemory ? findFirstWithoutRoom(queue, partition, step.offsets) : -1
    if (fullAt >= 0) step = endStepAt(step, fullAt, 'memory')
    for (const offset of step.finals ?? [])
      this.#heldFinals.getOrInsertComputed(run, () => new Set()).add(`${partition}/${offset}`)
    step = { ...step, mark: run.mark, hasSkipped: run.skipped.size > 0 }
    const isLoaded = this.#coordinator.queue(queue.name) === queue
    const reply = isLoaded ? await this.#coordinator.submit(step) : ({ kind: 'coordinator-loading' } as const)
    // Other errors would tell the caller that nothing was changed.
    if (reply.kind !== 'bulk-stepped') return operation === run.first ? reply : UNKNOWN_OUTCOME
    run.expiredCount += reply.expired
    if (reply.isRepeat) {
      const { id, ranges } = reply.operation
      return { ...resultOf(run, reply.operation), isRepeat: true, ...(ranges.length > 0 && { operation: id }) }
    }
    run.operation = reply.operation
    if (reply.isContinuation) {
      run.first = reply.operation
      return 'stepping'
    }
    run.waitsForCopies &&= isStored(queue, operation)
    for (const offset of reply.uncopied) run.skipped.getOrInsertComputed(partition, () => new Set()).add(offset)
    if (operation.action === 'redrive') await this.#waitForDeletions(queue, timers.nowMs() + DELETION_WAIT_MS)
    if (run.operation.ranges.length > 0) await fetchPath.waiting.yieldToEventLoop()
    return run.operation.waitingFor ?? 'stepping'
  }

  async #endPass(run: BulkRun): Promise<RunState | RunOutcome> {
    const { timers } = this.#context
    const { queue, deadlineMs, skipped } = run
    const { action, count, limit = Infinity } = run.operation
    if (action === 'redrive' && !(await this.#waitForDeletions(queue, deadlineMs))) return UNKNOWN_OUTCOME
    const uncopied = skipped.values().reduce((sum, { size }) => sum + size, 0)
    if (uncopied === 0 || count >= limit) return resultOf(run, run.operation)
    if (timers.nowMs() >= deadlineMs) return { kind: 'uncopied', queue: queue.name.queue, uncopied, count }
    await timers.sleep(DEAD_LETTER_POLL_INTERVAL_MS)
    run.operation = { ...run.first, count }
    run.only = skipped
    run.skipped = new Map()
    return 'stepping'
  }

  /** Waits until the stale failures are deleted or the deadline passes. Returns false if the queue is unloaded first. */
  async #waitForDeletions(queue: QueueState, deadlineMs: number): Promise<boolean> {
    if (queue.totals?.staleFailures === undefined) return true
    const { timers } = this.#context
    const deleting = this.#staleFailures.deleteAll(queue)
    if (deadlineMs === Infinity) return deleting
    return (await timers.within(Math.max(0, deadlineMs - timers.nowMs()), deleting)) ?? true
  }

  /** A redrive leaves out the records whose TTL has ended, which no worker would get. */
  async #prepareStep(
    queue: QueueState,
    operation: BulkOperation,
    only: OffsetsByPartition | undefined,
  ): Promise<BulkStepCommand> {
    const { action, reason } = operation
    const { partition, from, until } = operation.ranges[0]
    const state = stateSelectedBy(action)
    const known = queue.partitions.get(partition)
    let end = Math.min(until, known?.stepEnd(state, from) ?? Infinity)
    const offsets =
      known?.offsetsIn(state, RECORDS_PER_STEP + 1, {
        from,
        until: end,
        isWanted: (offset, record) =>
          (only === undefined || only.get(partition)?.has(offset) === true) && matchesReason(record.reason, reason),
      }) ?? []
    if (state === 'dead' && reason === undefined && known !== undefined && known.evicted.count > 0) {
      const evicted =
        only === undefined
          ? known.evicted.lowest(RECORDS_PER_STEP + 1, from, end)
          : [...(only.get(partition) ?? [])].filter(
              (offset) => offset >= from && offset < end && known.evicted.has(offset),
            )
      offsets.push(...evicted)
      offsets.sort((a, b) => a - b)
    }
    if (offsets.length > RECORDS_PER_STEP) end = offsets.splice(RECORDS_PER_STEP)[0]
    const keyHashes = new Map<number, number | null>()
    const gone = new Set<number>()
    const expired = new Set<number>()
    const finals = new Set<number>()
    if (action === 'redrive')
      end = Math.min(end, await this.#readRecords(queue, partition, offsets, { gone, expired, keyHashes, finals }))
    return {
      kind: 'bulk-step',
      ...queue.name,
      operation,
      isStored: only === undefined,
      offsets: offsets.filter((offset) => offset < end && !expired.has(offset)),
      end,
      gone,
      expired: [...expired],
      absence: gone.size > 0 ? await fetchAbsence(this.#context.fetchPath, queue.name.topicId, partition) : undefined,
      keyHashes,
      finals,
    }
  }

  /**
   * Adds deleted records to `gone`, and the others to `keyHashes`. Those go to `expired` or `finals` too if that applies.
   * Returns the first offset that is left for the next step.
   */
  async #readRecords(
    queue: QueueState,
    partition: number,
    offsets: readonly number[],
    {
      gone,
      expired,
      keyHashes,
      finals,
    }: Record<'gone' | 'expired' | 'finals', Set<number>> & { keyHashes: Map<number, number | null> },
  ): Promise<number> {
    const { fetchPath } = this.#context
    const route = fetchPath.route(queue.name.topicId)
    const bounds = {
      recordsMax: offsets.length,
      bytesMax: limits.BATCH_BYTES_MAX,
      takesExpired: true,
      omitsSlicer: true,
    }
    const reader = new RecordReader()
    let left = offsets
    for (let reads = 0; reads < READS_PER_STEP && left.length > 0; reads++) {
      if (reads > 0) await fetchPath.waiting.yieldToEventLoop()
      const wanted = { ...bounds, tags: null, offsets: new Set(left), isKeyed: true }
      const slice =
        route?.has(partition) === true
          ? await readRecordsFrom(fetchPath, route, partition, left[0], wanted, left.at(-1))
          : null
      if (slice === null) return Infinity
      for (const [i, offset] of slice.offsets.entries()) keyHashes.set(offset, slice.keyHashes[i])
      for (const offset of slice.expired) expired.add(offset)
      for (const batch of slice.batches) {
        if (!reader.open(batch, 0, fetchPath.codec)) continue
        for (let record = reader.next(); record !== null; record = reader.next())
          if (keyHashes.has(record.offset) && readAwaitedBatch(record) !== null) finals.add(record.offset)
      }
      for (const offset of left) if (offset < slice.nextOffset && !keyHashes.has(offset)) gone.add(offset)
      left = left.filter((offset) => offset >= slice.nextOffset)
    }
    return left.at(0) ?? Infinity
  }
}

function createRun(
  queue: QueueState,
  first: BulkOperation,
  only: OffsetsByPartition | undefined,
  mark: string | undefined,
  deadlineMs: number,
): BulkRun {
  const needsMemory = first.action === 'redrive' && only === undefined
  const mayTakeLong = queue.partitions.values().some(({ partition, unacknowledgedCounts: { dead }, evicted }) => {
    const mayLackMemory = needsMemory && queue.keys.all.size > 0 && dead > queue.roomForRedrive(partition)
    return mayLackMemory || dead + evicted.count > limits.QUEUE_HELD_MAX / 2
  })
  const waitsForCopies = only === undefined && (mayTakeLong || isStored(queue, first))
  return {
    queue,
    first,
    mark,
    deadlineMs,
    needsMemory,
    waitsForCopies,
    expiredCount: 0,
    operation: first,
    only,
    skipped: new Map(),
  }
}

function resultOf({ expiredCount }: BulkRun, { count, ranges }: BulkOperation): BulkResult {
  return { count, isMore: ranges.length > 0, ...(expiredCount > 0 && { expired: expiredCount }) }
}

function isStored({ totals }: QueueState, operation: BulkOperation): boolean {
  return totals?.operations?.some(({ id }) => id === operation.id) === true
}

/** Whether a committed step has stored all that remains of an operation, so that this or the next coordinator finishes it. */
function isResumable({ queue, first, operation, only, skipped }: BulkRun): boolean {
  return operation !== first && only === undefined && skipped.size === 0 && isStored(queue, operation)
}

function endStepAt(step: BulkStepCommand, index: number, waitingFor: BulkOperation['waitingFor']): BulkStepCommand {
  return { ...step, offsets: step.offsets.slice(0, index), end: step.offsets[index], waitingFor }
}

/** Returns the index of the first dead record whose state or key does not fit in memory, or -1 if all fit. */
function findFirstWithoutRoom(queue: QueueState, partition: number, offsets: readonly number[]): number {
  let room = queue.roomForRedrive(partition)
  return offsets.findIndex((offset) => {
    if (queue.partitions.get(partition)?.evicted.has(offset) === true) return room-- <= 0
    const keyHash = queue.partitions.get(partition)?.at(offset)?.keyHash
    return keyHash !== undefined && !queue.keys.all.has(keyHash) && room-- <= 0
  })
}

function isUncopied({ partitions, record }: QueueState, partition: number, offset: number): boolean {
  const state = partitions.get(partition)?.at(offset)
  return state !== undefined && record !== null && isAwaitingDeadLetterCopy(state, record.settings)
}
