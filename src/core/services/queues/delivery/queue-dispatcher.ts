// Delivers the records of one queue to its receivers in arrival order. In each round, the dispatcher reads records for
// the waiting receivers, proposes the leases to the state machine, and responds once they are committed. Receivers that
// arrive during a round are served together in the next round, with one commit. The dispatcher waits while no records
// are available, or while the queue is paused or at its rate or in-flight limit.

import { limits } from '../../../foundation/base/index.ts'
import type { Timers } from '../../../foundation/timers/index.ts'
import type { Clock, Random } from '../../../foundation/ports/index.ts'
import { buildLeaseId } from '../machine/lease-name.ts'
import { lowerBound } from '../machine/sorted-numbers.ts'
import type { QueueState } from '../machine/queue.ts'
import type { QueueId } from '../machine/commands.ts'
import { FetchWaitList } from '../../../data/contracts/index.ts'
import type {
  LeasedPartitionRecords,
  QueueDelivery,
  QueueServiceRefusal,
  QueueReceiveRequest,
  RecordLocation,
  SkippedRecords,
} from '../requests.ts'
import { findResumePositions, readDeferredKeys } from './deferred-keys.ts'
import type { KeyRateLimiter } from './key-rate-limiter.ts'
import { ReadyRecordSelector } from './ready-record-selector.ts'
import type { DeliveryRateLimiter } from './delivery-rate-limiter.ts'
import { generateLeaseId } from '../lease-name.ts'
import {
  type LeaseCandidates,
  QueueRecordPrefetcher,
  type QueueRecordPrefetcherContext,
} from './queue-record-prefetcher.ts'
import type { ResultsMonitor } from '../results/results-monitor.ts'
import type { QueueOperations } from '../queue-operations.ts'

export interface QueueDispatcherContext extends QueueRecordPrefetcherContext {
  readonly timers: Timers
  readonly clock: Clock
  readonly random: Random
  readonly results: ResultsMonitor
  isUpToDate(): Promise<boolean>
}

/** Returns the queue's rate limiters. Each is requested only while the queue has that limit. */
export interface QueueRateLimiters {
  total(): DeliveryRateLimiter
  perKey(queue: QueueState): KeyRateLimiter
}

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
  readonly #coordinator: QueueOperations
  readonly #rateLimiters: QueueRateLimiters
  #selector: ReadyRecordSelector | null = null
  /** Whether a fair queue has more to read ahead, which it does even without receivers. */
  #isBehind = false
  #receivers: Receiver[] = []
  readonly #waitList = new FetchWaitList()
  #source: QueueRecordPrefetcher | null = null
  /** The value of `queue.rewinds` at the start of the current round. */
  #roundRewinds = 0
  #isRunning = false
  #wakeCount = 0

  constructor(
    name: QueueId,
    coordinator: QueueOperations,
    context: QueueDispatcherContext,
    rateLimiters: QueueRateLimiters,
  ) {
    this.#rateLimiters = rateLimiters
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
      this.#rejectAll({ kind: 'undecidable', why: String(error) })
      this.close()
    }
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
    if (this.#selector?.queue !== queue) this.#selector = new ReadyRecordSelector(queue)
    if (source.findTruncation() !== null) return this.#truncate(source)
    const resumed = findResumePositions(queue).length > 0 ? await this.#resumeKeys(queue) : 'none'
    const refusal = this.#mayReadAhead(queue) ? await this.#readAhead(queue, source) : null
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
    if (this.#context.results.holdsDeliveries(queue))
      return this.#parkUntilAllowed(this.#context.timers.nowMs() + READ_RETRY_INTERVAL_MS)
    const { ratePerS } = settings
    const tokens =
      ratePerS === null ? Infinity : this.#rateLimiters.total().available(ratePerS, this.#context.timers.nowMs())
    let allowance = Math.min(queue.leasableCount, tokens)
    if (allowance === 0)
      return this.#parkUntilAllowed(
        ratePerS !== null && tokens === 0 ? this.#rateLimiters.total().nextTokenAtMs(ratePerS) : Infinity,
      )
    const receivers = this.#receivers.splice(0, RECEIVERS_PER_ROUND)
    const skipping = receivers.find(({ ask }) => ask.skipped !== undefined)?.ask.skipped
    const wakesBefore = this.#wakeCount
    source.syncWithQueue(queue, settings)
    source.setReady(this.#select(queue, receivers, allowance, skipping))
    const leasing: Promise<QueueServiceRefusal | null>[] = []
    for (const [i, receiver] of receivers.entries()) {
      const found = await this.#findFor(receiver, source, allowance)
      if (found.length === 0) {
        // No records are available for the later receivers either.
        this.#receivers.unshift(...receivers.slice(i))
        break
      }
      for (const { count, recordsMax: countMax } of found) allowance -= Math.min(count, countMax)
      leasing.push(this.#lease(receiver, queue, settings.leaseMs, found, ratePerS !== null))
    }
    if (leasing.length > 0) return (await Promise.all(leasing)).find((refusal) => refusal !== null) ?? null
    if (resumed === 'advanced' || (resumed === 'none' && findResumePositions(queue).length > 0)) return null
    if (source.findTruncation() !== null) return null
    // Store the offset that follows the skipped records as the queue's position, so that those records count as
    // processed.
    await Promise.all(source.takeSkipped().map((skipped) => this.#propose(queue, skipped)))
    // Records may have become ready since they were selected.
    if (this.#wakeCount !== wakesBefore) this.#expireReceivers(receivers)
    if (queue.rewinds !== this.#roundRewinds || this.#wakeCount !== wakesBefore) return null
    skipping?.onNoOthers()
    return this.#source === source
      ? this.#park(source, resumed === 'failed')
      : this.#parkUntilAllowed(this.#context.timers.nowMs() + REOPEN_DELAY_MS)
  }

  #select(
    queue: QueueState,
    receivers: readonly Receiver[],
    allowance: number,
    skipping: SkippedRecords | undefined,
  ): RecordLocation[] {
    const rate = queue.record!.settings.ratePerKeyPerS
    const limiter = rate === null ? undefined : this.#rateLimiters.perKey(queue)
    const nowMs = this.#context.timers.nowMs()
    limiter?.startRound(rate!, nowMs)
    return this.#selector!.select({
      limit: Math.min(
        allowance,
        receivers.reduce((sum, { ask }) => sum + ask.recordsMax, 0),
      ),
      perKeyMax: Math.max(1, ...receivers.map(({ ask }) => ask.perKeyMax ?? 1)),
      isSqs: receivers.every(({ ask }) => isSqs(ask)),
      isSkipped: skipping?.has,
      tokensOf: limiter && ((keyHash) => limiter.available(keyHash, rate!, nowMs)),
    })
  }

  /** Moves the queue back to where a crash has cut off the log, because new records reuse the offsets from there. */
  async #truncate(source: QueueRecordPrefetcher): Promise<QueueServiceRefusal | null> {
    const command = source.findTruncation()!
    this.close()
    // If the cause is an accepted data loss, the state machine must know it, or the queue would move back twice.
    if (!(await this.#context.isUpToDate())) return { kind: 'coordinator-loading' }
    const reply = await this.#coordinator.submit(command)
    return reply.kind === 'moved' ? null : reply
  }

  /** A fair queue must know its waiting keys, and SQS fills a batch from one key before the next. */
  #mayReadAhead(queue: QueueState): boolean {
    if (queue.record === null || queue.record.isPurging === true || queue.record.settings.paused) return false
    const { fair, order } = queue.record.settings
    if (fair || order !== 'key' || !this.#receivers.some(({ ask }) => isSqs(ask) && ask.recordsMax > 1)) return fair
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
    const selector = this.#selector!
    if (selector.prefersUnread) {
      const unread = source.readsAhead ? null : await source.findUnread(recordsMax, bytesMax)
      if (unread !== null) return unread
      selector.noteUnread(Infinity)
    }
    return (await source.findReady(recordsMax, bytesMax, isFirst)) ?? source.findUnread(recordsMax, bytesMax)
  }

  /** Commits the leases and sends the records to the receiver. Requeues the receiver if nothing was leased. */
  async #lease(
    receiver: Receiver,
    queue: QueueState,
    defaultLeaseMs: number,
    all: readonly LeaseCandidates[],
    isRateLimited: boolean,
  ): Promise<QueueServiceRefusal | null> {
    const ask = { ...receiver.ask, leaseMs: receiver.ask.leaseMs ?? defaultLeaseMs }
    const parts: LeasedPartitionRecords[] = []
    let refusal: QueueServiceRefusal | null = null
    for (const result of await Promise.all(all.map((found) => this.#propose(queue, found, ask)))) {
      if (result === null) continue
      if ('kind' in result) refusal ??= result
      else parts.push(result)
    }
    if (isRateLimited) for (const { attempts } of parts) this.#rateLimiters.total().consume(attempts.size)
    this.#source?.reportLeaseResult(parts.length > 0)
    if (receiver.isFinished) await this.#releaseLeases(parts)
    else if (parts.length === 0) this.#receivers.unshift(receiver)
    else {
      const isAlone = all.some((found) => found.isAlone)
      // A coordinator that has closed meanwhile no longer returns the queue, but the leases stay valid.
      this.#respond(receiver, this.#delivery(parts, isAlone, queue))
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
      perKeyMax,
      isSqs: isSqs(ask),
    })
    // The prefetcher's position no longer matches the state machine, so it must be reopened.
    if (reply.kind !== 'taken' || (next !== null && reply.nextOffset !== next.nextOffset)) this.close()
    if (reply.kind !== 'taken') return reply.kind === 'moved' ? null : reply
    if (reply.records.length === 0) return null
    if (next !== null) this.#selector!.noteUnread(reply.records.length)
    for (const { offset } of next === null ? reply.records : []) {
      const record = before[lowerBound(redeliveries, offset)]
      // A pusher gives its failed records their turns itself.
      if (record !== undefined && ask.skipped === undefined) this.#selector!.noteReady(partition, offset, record)
      const rate = queue.record?.settings.ratePerKeyPerS ?? null
      if (rate !== null && record?.keyHash !== undefined)
        this.#rateLimiters.perKey(queue).consume(record.keyHash, rate, this.#context.timers.nowMs())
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
    const { queue } = source
    const tokenAtMs =
      (queue.record?.settings.ratePerKeyPerS ?? null) === null
        ? Infinity
        : this.#rateLimiters.perKey(queue).nextTokenAtMs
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

function isSqs({ receiver }: Partial<QueueReceiveRequest>): boolean {
  return receiver?.transport === 'sqs'
}
