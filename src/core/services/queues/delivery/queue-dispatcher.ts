// Delivers the records of one queue to its receivers in arrival order. In each round, the dispatcher reads records for
// the waiting receivers, proposes the leases to the state machine, and responds once they are committed. Receivers that
// arrive during a round are served together in the next round, with one commit. The dispatcher waits while no records
// are available, or while the queue is paused or at its rate or in-flight limit.

import { limits } from '../../../foundation/base/index.ts'
import type { Timers } from '../../../foundation/timers/index.ts'
import type { Clock, EventLogger, Random } from '../../../foundation/ports/index.ts'
import { buildLeaseId } from '../machine/lease-name.ts'
import { lowerBound } from '../machine/sorted-numbers.ts'
import type { QueueState } from '../machine/queue.ts'
import type { LeaseOptions, QueueId } from '../machine/commands.ts'
import { FetchWaitList } from '../../../data/contracts/index.ts'
import type { LeasedPartitionRecords, QueueDelivery, QueueServiceRefusal, QueueReceiveRequest } from '../requests.ts'
import { findResumePositions, readDeferredKeys } from './deferred-keys.ts'
import { generateLeaseId } from '../lease-name.ts'
import {
  type LeaseCandidates,
  QueueRecordPrefetcher,
  type QueueRecordPrefetcherContext,
} from './queue-record-prefetcher.ts'
import type { ResultsMonitor } from '../results/results-monitor.ts'
import type { RewindingQueueOperations } from './truncation-detector.ts'
import type { QueueTurns } from '../scheduling/queue-turns.ts'
import { ALL_KEYS_HASH } from '../machine/served-times.ts'
import { classLackingKeys, readKeys } from './late-keys.ts'
import type { SelectionOptions } from '../scheduling/scheduler.ts'
import { isTopicCompacted } from './absence.ts'

export interface QueueDispatcherContext extends QueueRecordPrefetcherContext {
  readonly timers: Timers
  readonly clock: Clock
  readonly events: EventLogger
  readonly random: Random
  readonly results: ResultsMonitor
  isUpToDate(): Promise<boolean>
}

export interface QueueOperationsForDispatcher extends RewindingQueueOperations {
  turnsOf(queue: QueueState): QueueTurns
}

/** The transport selects the options, because it is all that a broker of an earlier version forwards. */
const SQS_LEASE_OPTIONS: LeaseOptions = { keepsDeadline: true, takesReturned: true, fillsByKey: true }
/** A response of a fair queue has room for at least this many turns. */
const TURNS_PER_RESPONSE_MIN = 10

/** Maximum time for which a fair queue reads ahead before it serves its receivers. */
const READ_AHEAD_MS_MAX = 200
const RECEIVERS_PER_ROUND = 64
/** Retry interval for ready records that could not be read. */
const READ_RETRY_INTERVAL_MS = 1_000
/** Delay before the next round if records were skipped and the queue's new position could not be stored. */
const REOPEN_DELAY_MS = 100
const NO_PARTS: readonly LeasedPartitionRecords[] = []

/** A pending receive request. It first waits for records, and then waits until their leases are committed. */
interface Receiver {
  readonly ask: QueueReceiveRequest
  readonly respond: (respond: QueueDelivery | QueueServiceRefusal) => void
  /** Whether the request has been completed or its client has disconnected. */
  isFinished: boolean
}

export class QueueDispatcher {
  readonly #name: QueueId
  readonly #context: QueueDispatcherContext
  readonly #coordinator: QueueOperationsForDispatcher
  /** Whether a fair queue has more to read ahead, which it does even without receivers. */
  #isBehind = false
  #receivers: Receiver[] = []
  /** The receivers that the current round has taken from `#receivers`. */
  #serving: readonly Receiver[] = []
  readonly #waitList = new FetchWaitList()
  #source: QueueRecordPrefetcher | null = null
  /** The value of `queue.rewinds` at the start of the current round. */
  #roundRewinds = 0
  #isRunning = false
  #wakeCount = 0

  constructor(name: QueueId, coordinator: QueueOperationsForDispatcher, context: QueueDispatcherContext) {
    this.#name = name
    this.#coordinator = coordinator
    this.#context = context
  }

  /** Whether the dispatcher has no receivers. */
  get isIdle(): boolean {
    return !this.#isRunning
  }

  receive(ask: QueueReceiveRequest): Promise<QueueDelivery | QueueServiceRefusal> {
    return new Promise((resolve) => {
      const receiver: Receiver = { ask, respond: resolve, isFinished: false }
      this.#receivers.push(receiver)
      ask.onPark(() => {
        this.#respond(receiver, this.#delivery(NO_PARTS))
        this.wake()
      })
      if (this.#isRunning) this.wake()
      else void this.#run()
    })
  }

  /** Wakes the dispatcher because records may have become ready or the queue was deleted. */
  wake(): void {
    this.#wakeCount++
    this.#context.fetchPath.waiting.wake(this.#waitList)
  }

  /** Releases the partition readers. The next round reopens them. */
  close(): void {
    this.#source?.close()
    this.#source = null
  }

  async #run(): Promise<void> {
    this.#isRunning = true
    try {
      for (;;) {
        this.#receivers = this.#receivers.filter(({ isFinished }) => !isFinished)
        if (this.#receivers.length === 0 && !this.#isBehind) break
        this.#isBehind = false
        const refusal = await this.#round()
        if (refusal !== null) this.#rejectAll(refusal)
        // Yield, because a round may read many records without finding any to deliver.
        if (this.#receivers.length > 0) await this.#context.fetchPath.waiting.yieldToEventLoop()
      }
    } catch (error) {
      this.#context.events.error('queue-task-failed', { queue: this.#name.queue, task: 'delivery', why: String(error) })
      this.#receivers.push(...this.#serving)
      this.#rejectAll({ kind: 'undecidable', why: String(error) })
      this.close()
    }
    this.#serving = []
    this.#isRunning = false
  }

  #respond(receiver: Receiver, response: QueueDelivery | QueueServiceRefusal): void {
    receiver.isFinished = true
    receiver.respond(response)
  }

  #rejectAll(refusal: QueueServiceRefusal): void {
    for (const receiver of this.#receivers.splice(0)) this.#respond(receiver, refusal)
  }

  #rejectAtMostOnce(refusal: QueueServiceRefusal): void {
    for (const receiver of this.#receivers) if (receiver.ask.isDone) this.#respond(receiver, refusal)
    this.#receivers = this.#receivers.filter(({ ask }) => !ask.isDone)
  }

  // --- delivery rounds -----------------------------------------------------------------------------------------------

  /** Runs one round. Resolves to an error if no receiver can be served, or otherwise to null. */
  async #round(): Promise<QueueServiceRefusal | null> {
    const queue = this.#coordinator.queue(this.#name)
    if (queue === null) {
      // `describe` waits for the coordinator to load. It then finds the queue, or reports that it is unknown or
      // coordinated by another broker.
      const known = await this.#coordinator.submit({ kind: 'describe', ...this.#name })
      return known.kind === 'described' ? null : known
    }
    // A recreated, reloaded or rewound queue may have different positions, so reopen the prefetcher.
    if (this.#source?.queue !== queue || this.#source.rewinds !== queue.rewinds) this.close()
    this.#roundRewinds = queue.rewinds
    const source = this.#source ?? (await QueueRecordPrefetcher.open(queue, this.#context, this.#waitList))
    if (!(source instanceof QueueRecordPrefetcher)) return { kind: 'unreadable', refusal: source }
    this.#source = source
    if (source.rewinds !== queue.rewinds) return null
    if (source.findTruncation() !== null) return this.#truncate(source)
    const resumed = findResumePositions(queue).length > 0 ? await this.#resumeKeys(queue) : 'none'
    const refusal = this.#mayReadAhead(queue) ? await this.#readAhead(queue, source) : null
    const keyed = queue.record?.settings.fair === true ? await this.#learnKeys(queue) : 'none'
    if (refusal !== null || this.#source !== source || this.#receivers.length === 0) return refusal
    if (queue.record === null || this.#coordinator.queue(this.#name) !== queue) return null
    const { settings } = queue.record
    if (settings.results !== null) this.#rejectAtMostOnce({ kind: 'results-need-ack', queue: this.#name.queue })
    if (settings.inFlightPerKeyMax !== null)
      this.#rejectAtMostOnce({
        kind: 'key-limit-conflict',
        queue: this.#name.queue,
        setting: 'inFlightPerKeyMax',
        conflict: 'ack-now',
      })
    // A lease whose key is unknown would not count toward the limit of that key.
    const hasUncountedLeases =
      keyed !== 'none' && queue.partitions.values().some((at) => classLackingKeys(queue, at) === 'leasedUnkeyed')
    if (hasUncountedLeases && keyed === 'advanced') return null
    if (hasUncountedLeases || this.#context.results.holdsDeliveries(queue))
      return this.#parkUntilAllowed(this.#context.timers.nowMs() + READ_RETRY_INTERVAL_MS)
    const turns = this.#coordinator.turnsOf(queue)
    const nowMs = this.#context.timers.nowMs()
    const tokens = turns.rate.available(ALL_KEYS_HASH, nowMs)
    let allowance = Math.min(queue.leasableCount, tokens)
    if (allowance === 0)
      return this.#parkUntilAllowed(tokens === 0 ? turns.rate.nextTokenAtMs(ALL_KEYS_HASH, nowMs) : Infinity)
    const receivers = (this.#serving = this.#receivers.splice(0, RECEIVERS_PER_ROUND))
    const skipping = receivers.find(({ ask }) => ask.skipped !== undefined)?.ask.skipped
    const wakesBefore = this.#wakeCount
    source.syncWithQueue(queue, settings)
    source.setReady(turns.select({ ...selectionOptionsOf(receivers, allowance), isSkipped: skipping?.has }, nowMs))
    const leasing: Promise<QueueServiceRefusal | null>[] = []
    for (const [i, receiver] of receivers.entries()) {
      const found = await this.#findFor(receiver, source, allowance)
      if (found.length === 0) {
        // No records are available for the later receivers either.
        this.#receivers.unshift(...receivers.slice(i))
        break
      }
      for (const { count, recordsMax: countMax } of found) allowance -= Math.min(count, countMax)
      leasing.push(this.#lease(receiver, queue, settings.leaseMs, found, nowMs))
    }
    if (leasing.length > 0) return (await Promise.all(leasing)).find((refusal) => refusal !== null) ?? null
    if (resumed === 'advanced' || (resumed === 'none' && findResumePositions(queue).length > 0)) return null
    if (keyed === 'advanced' || source.findTruncation() !== null) return null
    // Store the offset that follows the skipped records as the queue's position, so that those records count as
    // processed.
    await Promise.all(source.takeSkipped().map((skipped) => this.#propose(queue, skipped)))
    // Records may have become ready since they were selected.
    if (this.#wakeCount !== wakesBefore) this.#expireReceivers(receivers)
    if (queue.rewinds !== this.#roundRewinds || this.#wakeCount !== wakesBefore) return null
    skipping?.onNoOthers()
    return this.#source === source
      ? this.#park(source, resumed === 'failed' || keyed === 'failed')
      : this.#parkUntilAllowed(this.#context.timers.nowMs() + REOPEN_DELAY_MS)
  }

  /** Stores the keys of the next records that the queue read before it became fair. */
  async #learnKeys(queue: QueueState): Promise<'none' | 'advanced' | 'failed'> {
    let outcome: 'none' | 'advanced' | 'failed' = 'none'
    for (const at of queue.partitions.values()) {
      const kind = classLackingKeys(queue, at)
      if (kind === null) continue
      const command = await readKeys(
        this.#context.fetchPath,
        queue,
        at.partition,
        at.offsetsIn(kind, limits.QUEUE_RECORDS_MAX),
      )
      if (command !== null && (await this.#coordinator.submit(command)).kind === 'keys-set') outcome = 'advanced'
      else if (outcome === 'none') outcome = 'failed'
      await this.#context.fetchPath.waiting.yieldToEventLoop()
    }
    return outcome
  }

  /** Moves the queue back to where a crash has cut off the log, because new records reuse the offsets from there. */
  async #truncate(source: QueueRecordPrefetcher): Promise<QueueServiceRefusal | null> {
    const { partition, offset } = source.findTruncation()!
    this.close()
    const log = await this.#coordinator.rewindIfTruncated(source.queue, partition, offset)
    return log === 'unknown' ? { kind: 'coordinator-loading' } : null
  }

  /** A fair queue must know its waiting keys, and so must a response that is filled by key. */
  #mayReadAhead(queue: QueueState): boolean {
    if (queue.record === null || queue.record.isPurging === true || queue.record.settings.paused) return false
    const { fair, order } = queue.record.settings
    if (
      fair ||
      order !== 'key' ||
      !this.#receivers.some(({ ask }) => leaseOptionsOf(ask)?.fillsByKey && ask.recordsMax > 1)
    )
      return fair
    return queue.partitions
      .values()
      .every(({ unacknowledgedCounts }) => unacknowledgedCounts.ready < limits.QUEUE_RECORDS_MAX)
  }

  /** Makes the queue track the records that are unread now, as far as time and memory allow. */
  async #readAhead(queue: QueueState, source: QueueRecordPrefetcher): Promise<QueueServiceRefusal | null> {
    const { timers, fetchPath } = this.#context
    const { settings } = queue.record!
    source.syncWithQueue(queue, settings)
    if (settings.fair && !source.readsAhead) return null
    const deadlineMs = timers.nowMs() + READ_AHEAD_MS_MAX
    let left = Math.min(source.unreadCount, settings.fair ? Infinity : limits.QUEUE_RECORDS_MAX)
    while (left > 0 && this.#source === source && !this.#isBehind) {
      const found = await source.findAhead()
      if (found === null) break
      const result = await this.#propose(queue, found)
      if (result !== null && 'kind' in result) return result
      left -= found.next!.nextOffset - found.next!.from
      if (left > 0) await fetchPath.waiting.yieldToEventLoop()
      this.#isBehind = left > 0 && timers.nowMs() >= deadlineMs
    }
    return null
  }

  /** Reads the next records of each deferred key that can now be resumed, and marks those records as ready. */
  async #resumeKeys(queue: QueueState): Promise<'none' | 'advanced' | 'failed'> {
    let outcome: 'none' | 'advanced' | 'failed' = 'none'
    const readUntil = new Map<number, number>()
    for (const position of findResumePositions(queue)) {
      if (position.offset < (readUntil.get(position.partition) ?? 0)) continue
      const command = await readDeferredKeys(this.#context.fetchPath, queue, position)
      readUntil.set(position.partition, command?.nextOffset ?? position.offset + 1)
      const reply = command === null ? null : await this.#coordinator.submit(command)
      if (reply?.kind === 'taken') outcome = 'advanced'
      else if (outcome === 'none') outcome = 'failed'
      await this.#context.fetchPath.waiting.yieldToEventLoop()
    }
    return outcome
  }

  async #findFor(
    { ask }: Receiver,
    source: QueueRecordPrefetcher,
    allowance: number,
  ): Promise<readonly LeaseCandidates[]> {
    const all: LeaseCandidates[] = []
    const countMax = Math.min(ask.recordsMax, allowance)
    let recordsMax = countMax
    // Always allow at least one record.
    let bytesMax = Math.max(1, ask.bytesMax)
    while (recordsMax > 0 && bytesMax > 0) {
      const found = await this.#findMore(source, recordsMax, bytesMax, recordsMax === countMax)
      if (found === null) break
      all.push(found)
      // Submit expired records before reading more, because their number is unbounded.
      if (found.isAlone || found.recordsMax === 0 || (found.count === 0 && found.expired.length > 0)) break
      recordsMax -= found.count
      bytesMax -= found.bytes
    }
    return all
  }

  async #findMore(
    source: QueueRecordPrefetcher,
    recordsMax: number,
    bytesMax: number,
    isFirst: boolean,
  ): Promise<LeaseCandidates | null> {
    const turns = this.#coordinator.turnsOf(source.queue)
    if (turns.prefersUnread) {
      turns.prefersUnread = false
      await source.waitForRemoteRecords()
      const unread = await source.findUnread(recordsMax, bytesMax)
      turns.prefersUnread = unread !== null && !source.readsAhead
      if (unread !== null) return unread
    }
    return (await source.findReady(recordsMax, bytesMax, isFirst)) ?? source.findUnread(recordsMax, bytesMax)
  }

  /** Commits the leases and sends the records to the receiver. Requeues the receiver if nothing was leased. */
  async #lease(
    receiver: Receiver,
    queue: QueueState,
    defaultLeaseMs: number,
    all: readonly LeaseCandidates[],
    roundAtMs: number,
  ): Promise<QueueServiceRefusal | null> {
    const ask = { ...receiver.ask, leaseMs: receiver.ask.leaseMs ?? defaultLeaseMs }
    const parts: LeasedPartitionRecords[] = []
    let refusal: QueueServiceRefusal | null = null
    for (const result of await Promise.all(all.map((found) => this.#propose(queue, found, ask)))) {
      if (result === null) continue
      if ('kind' in result) refusal ??= result
      else parts.push(result)
    }
    for (const { attempts } of parts)
      this.#coordinator.turnsOf(queue).rate.consume(ALL_KEYS_HASH, attempts.size, roundAtMs)
    this.#source?.reportLeaseResult(parts.length > 0)
    if (receiver.isFinished) await this.#releaseLeases(parts)
    else if (parts.length === 0) this.#receivers.unshift(receiver)
    else {
      const isAlone = all.some((found) => found.isAlone)
      // A coordinator that has closed meanwhile no longer returns the queue, but the leases stay valid.
      this.#respond(receiver, this.#delivery(queue.rotatesKeys ? parts : inOffsetOrder(parts), isAlone, queue))
    }
    return refusal
  }

  /**
   * Proposes the candidate records of one partition to the state machine for leasing. Resolves to null if no record was
   * leased.
   */
  async #propose(
    queue: QueueState,
    { partition, recordsMax, redeliveries, gone, expired, next, logStartOffset, batches }: LeaseCandidates,
    ask: Partial<QueueReceiveRequest> = {},
  ): Promise<LeasedPartitionRecords | QueueServiceRefusal | null> {
    // The records were read before a rewind, so other records may have their offsets now.
    if (queue.rewinds !== this.#roundRewinds) return null
    const { leaseMs = 0, isDone = false, perKeyMax = 1 } = ask
    const before = redeliveries.map((offset) => queue.partitions.get(partition)?.at(offset))
    const lease = buildLeaseId(queue, partition, generateLeaseId(this.#context.random))
    const leasedUntil = this.#context.clock.now() + leaseMs
    const taking = { partition, lease, leaseMs, isDone, recordsMax, redeliveries, gone, expired, next, logStartOffset }
    const reply = await this.#coordinator.submit({
      kind: 'take',
      ...this.#name,
      ...taking,
      isCompacted: gone.length > 0 && isTopicCompacted(this.#context.fetchPath, this.#name.topicId),
      perKeyMax,
      ...leaseOptionsOf(ask),
    })
    // The prefetcher's position no longer matches the state machine, so it must be reopened.
    if (reply.kind !== 'taken' || (next !== null && reply.nextOffset !== next.nextOffset)) this.close()
    if (reply.kind !== 'taken') return reply.kind === 'moved' ? null : reply
    const turns = this.#coordinator.turnsOf(queue)
    if (next !== null && (reply.records.length > 0 || recordsMax === 0)) turns.noteUnread()
    if (reply.records.length === 0) return null
    const nowMs = this.#context.timers.nowMs()
    for (const { offset } of next === null ? reply.records : []) {
      const record = before[lowerBound(redeliveries, offset)]
      if (record !== undefined) turns.noteDelivered(partition, offset, record, nowMs)
    }
    const attempts = new Map<number, number>()
    for (const { offset, attempt } of reply.records) attempts.set(offset, attempt)
    return { partition, lease, leasedUntil, attempts, batches }
  }

  async #releaseLeases(parts: readonly LeasedPartitionRecords[]): Promise<void> {
    for (const { partition, lease, attempts } of parts) {
      const receipts = [...attempts.keys()].map((offset) => ({ partition, offset, lease }))
      const settling = { timer: lease, receipts, settlement: { kind: 'release' } } as const
      await this.#coordinator.submit({ kind: 'settle', ...this.#name, ...settling })
    }
  }

  /**
   * Waits until records may be available. Pass `mustRetry` if some records could not be read. The wait then ends in
   * time to retry the read.
   */
  async #park(source: QueueRecordPrefetcher, mustRetry: boolean): Promise<QueueServiceRefusal | null> {
    const { problem } = source
    if (problem !== null) {
      this.close()
      return { kind: 'unreadable', refusal: problem }
    }
    const tokenAtMs = this.#coordinator.turnsOf(source.queue).wakeAtMs
    // Nothing wakes a full queue when another queue frees memory.
    const retryAtMs =
      mustRetry || source.hasUnread || source.full.size > 0
        ? this.#context.timers.nowMs() + READ_RETRY_INTERVAL_MS
        : Infinity
    const deadlineMs = this.#expireReceivers()
    if (deadlineMs === null) return null
    return (await source.wait(Math.min(deadlineMs, retryAtMs, tokenAtMs))) === 'closing' ? { kind: 'closing' } : null
  }

  /** Waits until the queue's state changes or until `allowedAtMs`. New records do not end the wait. */
  async #parkUntilAllowed(allowedAtMs: number): Promise<QueueServiceRefusal | null> {
    const deadlineMs = this.#expireReceivers()
    if (deadlineMs === null) return null
    const { waiting } = this.#context.fetchPath
    const reason = await waiting.wait([this.#waitList], Math.min(deadlineMs, allowedAtMs), () => {})
    return reason === 'closing' ? { kind: 'closing' } : null
  }

  /**
   * Sends empty responses to receivers whose deadline has passed. Returns the earliest remaining deadline, or null if
   * no receiver is left.
   */
  #expireReceivers(receivers = this.#receivers): number | null {
    const nowMs = this.#context.timers.nowMs()
    let deadlineMs: number | null = null
    for (const receiver of receivers) {
      if (receiver.ask.deadlineMs <= nowMs) this.#respond(receiver, this.#delivery(NO_PARTS))
      else if (!receiver.isFinished) deadlineMs = Math.min(deadlineMs ?? Infinity, receiver.ask.deadlineMs)
    }
    return deadlineMs
  }

  #delivery(
    parts: readonly LeasedPartitionRecords[],
    isAlone = false,
    queue: QueueState | null = this.#coordinator.queue(this.#name),
  ): QueueDelivery {
    const source = this.#source
    let ready = queue === null || source === null ? 0 : source.backlogOf(queue)
    let waiting = 0
    for (const { unacknowledgedCounts } of queue?.partitions.values() ?? []) {
      ready += unacknowledgedCounts.ready
      waiting += unacknowledgedCounts.waiting
    }
    const storesResults = (queue?.record?.settings.results ?? null) !== null
    const full = [...(source?.full ?? [])]
    return { kind: 'delivery', parts, full, ready, waiting, isAlone, ...(storesResults && { storesResults }) }
  }
}

/** Turns decide which records a response contains. Within it, the records of a partition ascend. */
function inOffsetOrder(parts: readonly LeasedPartitionRecords[]): readonly LeasedPartitionRecords[] {
  if (parts.length < 2) return parts
  const firstOffset = ({ attempts }: LeasedPartitionRecords): number => attempts.keys().next().value!
  return [...Map.groupBy(parts, ({ partition }) => partition).values()].flatMap((ofPartition) =>
    ofPartition.toSorted((a, b) => firstOffset(a) - firstOffset(b)),
  )
}

function leaseOptionsOf({ receiver }: Partial<QueueReceiveRequest>): LeaseOptions | null {
  return receiver?.transport === 'sqs' ? SQS_LEASE_OPTIONS : null
}

/** Combines the requests of the receivers that share a round. A lease option applies only if all of them have it. */
function selectionOptionsOf(receivers: readonly Receiver[], allowance: number): SelectionOptions {
  const counts = receivers.map(({ ask }) => ask.recordsMax)
  const options = new Set(receivers.map(({ ask }) => leaseOptionsOf(ask)))
  return {
    limit: Math.min(
      allowance,
      counts.reduce((sum, count) => sum + count, 0),
    ),
    perKeyMax: Math.max(1, ...receivers.map(({ ask }) => ask.perKeyMax ?? 1)),
    turnLength: Math.ceil(Math.min(allowance, ...counts) / TURNS_PER_RESPONSE_MIN),
    ...(options.size === 1 && [...options][0]),
  }
}
