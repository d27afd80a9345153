// Runs the operations that change many records of a queue: redrive, discard and retry. An operation visits each offset
// once, in short steps. Its progress is stored with the queue, so it continues after its request or its coordinator ends.

import { limits } from '../../../foundation/base/index.ts'
import type { FetchSessionDependencies } from '../../../data/fetch/index.ts'
import { readRecordsFrom } from '../../redelivery/index.ts'
import type { Timers } from '../../../foundation/timers/index.ts'
import type { JobResultWriter } from '../results/job-result-writer.ts'
import { stateSelectedBy } from '../machine/bulk-steps.ts'
import type { BulkStepCommand, QueueId } from '../machine/commands.ts'
import { isAwaitingDeadLetterCopy, type QueueState } from '../machine/queue.ts'
import type { BulkOperation } from '../machine/totals.ts'
import type { BulkResult, QueueServiceRefusal } from '../requests.ts'
import { StaleFailureDeleter } from '../results/stale-failure-deleter.ts'
import type { QueueOperations } from '../queue-operations.ts'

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
}

export class BulkOperationRunner {
  readonly #coordinator: QueueOperations
  readonly #context: BulkOperationContext
  readonly #staleFailures: StaleFailureDeleter
  readonly #runningIds = new Set<string>()

  constructor(coordinator: QueueOperations, context: BulkOperationContext, results: JobResultWriter) {
    this.#staleFailures = new StaleFailureDeleter(coordinator, context.timers, results)
    this.#coordinator = coordinator
    this.#context = context
  }

  /** Starts an operation, limited to `only` if that is given. A stored operation can outlast this call. */
  async start(
    queue: QueueState,
    operation: BulkOperation,
    only?: OffsetsByPartition,
  ): Promise<BulkResult | QueueServiceRefusal> {
    const running = this.#run(queue, operation, only)
    const result = await this.#context.timers.within(BULK_WAIT_MS, running)
    const stored = queue.totals?.operations?.find(({ id, ranges }) => id === operation.id && ranges.length > 0)
    return result ?? (stored === undefined ? running : { count: stored.count, isMore: true, operation: operation.id })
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
  ): Promise<BulkResult | QueueServiceRefusal> {
    this.#runningIds.add(operation.id)
    const result = await this.#runPasses(queue, operation, only).catch((error: unknown): QueueServiceRefusal => ({
      kind: 'undecidable',
      why: String(error),
    }))
    this.#runningIds.delete(operation.id)
    if ('kind' in result) void this.#context.timers.sleep(RESUME_DELAY_MS).then(() => this.resume(queue.name))
    return result
  }

  /**
   * The first pass skips the dead records that are not yet in the dead-letter topic, and further passes visit only those.
   * An operation that may outlast its request could not report them, so it waits for each copy instead. A redrive also
   * waits for memory, unless its request lists the records, which bounds their number.
   */
  async #runPasses(
    queue: QueueState,
    first: BulkOperation,
    selected?: OffsetsByPartition,
  ): Promise<BulkResult | QueueServiceRefusal> {
    const { timers, fetchPath } = this.#context
    const { limit = Infinity } = first
    const deadlineMs = timers.nowMs() + BULK_WAIT_MS
    let operation = first
    const isStored = (): boolean => queue.totals?.operations?.some(({ id }) => id === first.id) === true
    const isLarge = queue.partitions
      .values()
      .some(
        ({ unacknowledgedCounts, evicted }) => unacknowledgedCounts.dead + evicted.count > limits.QUEUE_HELD_MAX / 2,
      )
    const needsMemory = first.action === 'redrive' && selected === undefined
    const mayLackMemory =
      needsMemory &&
      queue.keys.all.size > 0 &&
      queue.partitions
        .values()
        .some(({ partition, unacknowledgedCounts }) => unacknowledgedCounts.dead > queue.roomForRedrive(partition))
    let waitsForCopies = selected === undefined && (isLarge || mayLackMemory || isStored())
    for (let only = selected; ; operation = { ...first, count: operation.count }) {
      const skipped = new Map<number, Set<number>>()
      let uncopied = 0
      while (operation.ranges.length > 0 && operation.count < limit) {
        const { partition } = operation.ranges[0]
        let step = await this.#prepareStep(queue, operation, only)
        const blockedAt = waitsForCopies ? step.offsets.findIndex((offset) => isUncopied(queue, partition, offset)) : -1
        if (blockedAt >= 0) step = endStepAt(step, blockedAt, 'copies')
        const fullAt = needsMemory ? findFirstWithoutRoom(queue, partition, step.offsets) : -1
        if (fullAt >= 0) step = endStepAt(step, fullAt, 'memory')
        const reply =
          this.#coordinator.queue(queue.name) === queue
            ? await this.#coordinator.submit(step)
            : ({ kind: 'coordinator-loading' } as const)
        // Other errors would tell the caller that nothing was changed.
        if (reply.kind !== 'bulk-stepped') return operation === first ? reply : { kind: 'unknown-outcome' }
        operation = reply.operation
        waitsForCopies &&= isStored()
        if (first.action === 'redrive') {
          const isBlocked = operation.waitingFor === 'results'
          if (isBlocked && !isStored() && timers.nowMs() >= deadlineMs) return { kind: 'unknown-outcome' }
          await this.#waitForDeletions(queue, isBlocked && isStored() ? Infinity : timers.nowMs() + DELETION_WAIT_MS)
        }
        if (waitsForCopies && blockedAt >= 0) await timers.sleep(COPY_WAIT_MS)
        if (operation.waitingFor === 'topic') {
          if (!isStored() && timers.nowMs() >= deadlineMs) return { kind: 'unknown-outcome' }
          await timers.sleep(RESUME_DELAY_MS)
        }
        uncopied += reply.uncopied.length
        for (const offset of reply.uncopied)
          skipped.set(partition, (skipped.get(partition) ?? new Set<number>()).add(offset))
        if (
          operation.waitingFor === 'memory' &&
          !(await this.#waitForMemory(queue, partition, isStored() ? Infinity : deadlineMs))
        )
          return { kind: 'unknown-outcome' }
        if (operation.ranges.length > 0) await fetchPath.waiting.yieldToEventLoop()
      }
      if (first.action === 'redrive' && !(await this.#waitForDeletions(queue, deadlineMs)))
        return { kind: 'unknown-outcome' }
      const { count, ranges } = operation
      if (uncopied === 0 || count >= limit) return { count, isMore: ranges.length > 0 }
      if (timers.nowMs() >= deadlineMs) return { kind: 'uncopied', queue: queue.name.queue, uncopied, count }
      await timers.sleep(DEAD_LETTER_POLL_INTERVAL_MS)
      only = skipped
    }
  }

  /** Waits until the stale failures are deleted or the deadline passes. Returns false if the queue is unloaded first. */
  async #waitForDeletions(queue: QueueState, deadlineMs: number): Promise<boolean> {
    if (queue.totals?.staleFailures === undefined) return true
    const { timers } = this.#context
    const deleting = this.#staleFailures.deleteAll(queue)
    if (deadlineMs === Infinity) return deleting
    return (await timers.within(Math.max(0, deadlineMs - timers.nowMs()), deleting)) ?? true
  }

  /** Waits until a redrive has room or the queue is unloaded. Returns false if the deadline passes first. */
  async #waitForMemory(queue: QueueState, partition: number, deadlineMs: number): Promise<boolean> {
    const { timers } = this.#context
    while (timers.nowMs() < deadlineMs) {
      if (this.#coordinator.queue(queue.name) !== queue || queue.roomForRedrive(partition) > 0) return true
      await timers.sleep(MEMORY_WAIT_MS)
    }
    return false
  }

  async #prepareStep(queue: QueueState, operation: BulkOperation, only?: OffsetsByPartition): Promise<BulkStepCommand> {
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
          (only === undefined || only.get(partition)?.has(offset) === true) &&
          (reason === undefined || reason === (record.reason ?? '')),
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
    if (action === 'redrive') end = Math.min(end, await this.#readRecords(queue, partition, offsets, gone, keyHashes))
    return {
      kind: 'bulk-step',
      ...queue.name,
      operation,
      isStored: only === undefined,
      offsets: offsets.filter((offset) => offset < end),
      end,
      gone,
      keyHashes,
    }
  }

  /**
   * Adds deleted and expired records to `gone`, and the others to `keyHashes`. Returns the first offset that is left for
   * the next step.
   */
  async #readRecords(
    queue: QueueState,
    partition: number,
    offsets: readonly number[],
    gone: Set<number>,
    keyHashes: Map<number, number | null>,
  ): Promise<number> {
    const { fetchPath } = this.#context
    const route = fetchPath.route(queue.name.topicId)
    const bounds = { recordsMax: offsets.length, bytesMax: limits.BATCH_BYTES_MAX, takesExpired: false }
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
      for (const offset of left) if (offset < slice.nextOffset && !keyHashes.has(offset)) gone.add(offset)
      left = left.filter((offset) => offset >= slice.nextOffset)
    }
    return left.at(0) ?? Infinity
  }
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
