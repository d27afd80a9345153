// Per-topic producer state: the writable partitions and a send queue for each. Records that arrive before the metadata
// is loaded, or while the buffer is full, wait here in order.
//
// When a partition closes, new records wait until every batch in flight has a definite outcome. The rejected records are
// then routed again ahead of them, which keeps each key in order.

import { getTopic, produce, type Topic } from '../../../openapi/client/index.ts'
import { Deque, isPartitioner, partitionOfPriority } from '../../core/foundation/base/index.ts'
import { HashSlotToPartitionTable, type RecordFieldSpans, readJobOption } from '../../core/storage/record/index.ts'
import { Backoff, sleep } from '../backoff.ts'
import { type Exchange, judgeResponse } from '../broker-response.ts'
import type { Send } from '../brokers.ts'
import { NaruError } from '../naru-error.ts'
import { costOf, type ProducerBufferBudget } from './budget.ts'
import { type ClientProducerIdentity, PartitionSendQueue, type SendQueueContext } from './send-queue.ts'
import { DeduplicatedSendQueue } from './deduplicated-send-queue.ts'
import { PendingBatch } from './pending-batch.ts'
import { moveRecords } from './rejected-batch.ts'
import type { DetachedRecord, ProducerRecord, RecordEncoder } from './record-encoder.ts'
import { requestWithRetries } from '../request-retries.ts'

/** State and callbacks shared by all topics of a producer. */
export interface TopicProducerContext extends SendQueueContext {
  readonly encoder: RecordEncoder
  readonly budget: ProducerBufferBudget
  readonly createsTopics: boolean
  warnOfMissingLevels(topic: string, levels: number): void
  /** How long the partition metadata of a topic is cached. */
  readonly metadataMs: number
  identity(): Promise<ClientProducerIdentity | null>
}

/** A record that is waiting for topic metadata or buffer space. */
export class UnbatchedRecord {
  readonly record: DetachedRecord
  readonly deadlineMs: number
  /** Resolves when the record has been added to a batch or rejected. */
  readonly settled: Promise<void>
  readonly #placed: (batch: PendingBatch) => void
  readonly #refused: (error: NaruError) => void
  #settle!: () => void

  constructor(
    record: DetachedRecord,
    deadlineMs: number,
    placed: (batch: PendingBatch) => void,
    refused: (error: NaruError) => void,
  ) {
    this.record = record
    this.deadlineMs = deadlineMs
    this.#placed = placed
    this.#refused = refused
    this.settled = new Promise((resolve) => (this.#settle = resolve))
  }

  placed(batch: PendingBatch): void {
    this.#placed(batch)
    this.#settle()
  }

  refuse(error: NaruError): void {
    this.#refused(error)
    this.#settle()
  }
}

/** The cached partition metadata of a topic. */
interface TopicMetadata {
  readonly partitions: readonly number[]
  /** The partitions for keyless records: those that have a leader, or all if none has. */
  readonly keylessPartitions: readonly number[]
  /** The leader URL of each partition. Null if the broker is standalone. */
  readonly leaderUrls: ReadonlyMap<number, string | null>
  readonly slots: HashSlotToPartitionTable
  /** True if this client lacks the topic's partitioner. Records then take the route on which the broker places them. */
  readonly isPlacedByBroker: boolean
  /** The number of priority levels, or 1 if the topic has none. */
  readonly levels: number
  readonly identity: ClientProducerIdentity | null
  readonly loadedAtMs: number
}

const LEVEL_CHECK_INTERVAL_MS = 1_000
/** A larger burst does not wait for the check, because too many waiting records are an error. */
const LEVEL_CHECK_RECORDS_MAX = 1_000

function lacksLevel({ levels }: TopicMetadata, priority: number | undefined): boolean {
  return Number.isInteger(priority) && (levels === 1 || priority! > levels)
}

/** Routes the records of one topic to per-partition send queues, which are created on demand. */
export class TopicSendQueues {
  readonly name: string
  readonly #context: TopicProducerContext
  readonly #budget: ProducerBufferBudget
  readonly #encoder: RecordEncoder
  readonly #queues = new Map<number, PartitionSendQueue>()
  /** Send queues of deleted partitions that still have unsettled batches. */
  #retiredQueues: readonly PartitionSendQueue[] = []
  readonly #deduplicated: DeduplicatedSendQueue
  readonly #waiting = new Deque<UnbatchedRecord>()
  #expiry: ReturnType<typeof setTimeout> | null = null
  #route: TopicMetadata | null = null
  /** The partitioner with which the queued records were placed. */
  #partitioner: string | null = null
  #isLoading = false
  /** From this time, a priority that the topic lacks reloads the metadata. */
  #levelCheckAtMs = 0
  /** Whether new records wait for that reload. */
  #awaitsLevels = false
  /** Why the latest metadata request failed. Null if it succeeded or has not ended. */
  #metadataFailure: NaruError | null = null
  /** True once a send queue was discarded. A new queue for its partition must not reuse its sequence numbers. */
  #needsNewIdentity = false
  /** Paces rerouting while a broker's metadata still lists a closed partition as active. */
  readonly #staleBackoff = new Backoff(20, 1_000)
  /** The send queue that receives keyless records until its batch is due. */
  #sticky: PartitionSendQueue | null = null

  constructor(name: string, context: TopicProducerContext) {
    this.name = name
    this.#context = context
    this.#budget = context.budget
    this.#encoder = context.encoder
    this.#deduplicated = new DeduplicatedSendQueue(context, name, () => {
      for (const queue of this.#queues.values()) queue.endLinger()
      return Promise.all(this.#partitionBatches.map(({ settled }) => settled))
    })
  }

  /** All batches whose outcome is not yet known. */
  get batches(): readonly PendingBatch[] {
    return [...this.#partitionBatches, ...this.#deduplicated.batches]
  }

  get #partitionBatches(): readonly PendingBatch[] {
    return [...this.#queues.values(), ...this.#retiredQueues].flatMap((queue) => queue.batches)
  }

  get waitingCount(): number {
    return this.#waiting.count
  }

  /** The newest waiting record. */
  get lastWaiting(): UnbatchedRecord | undefined {
    return this.#waiting.last()
  }

  /** Adds a record to a batch and returns the batch. Returns null if the record must wait. Throws if it is invalid. */
  take(record: ProducerRecord): PendingBatch | null {
    // The record is not validated yet, so it can even be null.
    const priority = (record as ProducerRecord | null)?.priority
    // The topic may have gained levels since it was loaded.
    if (this.#route !== null && lacksLevel(this.#route, priority) && Date.now() >= this.#levelCheckAtMs) {
      this.#levelCheckAtMs = Date.now() + LEVEL_CHECK_INTERVAL_MS
      this.#awaitsLevels = true
      void this.#load()
    }
    if (this.#awaitsLevels && this.#waiting.count >= LEVEL_CHECK_RECORDS_MAX) {
      this.#awaitsLevels = false
      this.resume()
    }
    if (this.#route === null || this.#awaitsLevels || this.#waiting.count > 0 || !this.#mayAdd(record)) return null
    return this.#addToBatch(record, this.#encoder.encode(record), this.#route)
  }

  /** Whether the buffer has space, and the record cannot overtake earlier ones that have an idempotency key. */
  #mayAdd(record: ProducerRecord): boolean {
    if (!this.#budget.hasCapacity) return false
    return this.#deduplicated.isEmpty || this.#deduplicated.accepts(record) || this.#route?.isPlacedByBroker === true
  }

  /** Queues a record until metadata and buffer space are available, or until its deadline passes. */
  wait(waiting: UnbatchedRecord): void {
    this.#waiting.push(waiting)
    this.#expiry ??= setTimeout(() => this.#expire(), Math.max(waiting.deadlineMs - Date.now(), 0))
    if (this.#route === null) void this.#load()
  }

  /** Moves waiting records into batches while the buffer has space. */
  resume(): void {
    if (this.#awaitsLevels && this.#waiting.count > 0) return
    while (this.#route !== null && this.#waiting.count > 0 && this.#mayAdd(this.#waiting.first()!.record.fields)) {
      const waiting = this.#waiting.shift()!
      const { fields, spans } = waiting.record
      try {
        waiting.placed(this.#addToBatch(fields, spans, this.#route, waiting.deadlineMs))
      } catch (error) {
        if (!(error instanceof NaruError)) throw error
        waiting.refuse(error)
      }
    }
    if (this.#waiting.count === 0 && this.#expiry !== null) {
      clearTimeout(this.#expiry)
      this.#expiry = null
    }
  }

  /** Makes the open batches of all partitions due, for a flush. */
  endLinger(): void {
    this.#deduplicated.endLinger()
    for (const queue of this.#queues.values()) queue.endLinger()
  }

  /** Holds new records until the partition metadata has been reloaded. */
  refreshMetadata(): void {
    this.#route = null
    void this.#load()
  }

  /** Discards all state after the topic was deleted. A new topic with the same name is treated as a different topic. */
  forget(): void {
    this.endLinger()
    this.#route = null
    this.#needsNewIdentity = true
    this.#retiredQueues = [...this.#queues.values(), ...this.#retiredQueues].filter((queue) => queue.batches.length > 0)
    this.#queues.clear()
    this.#sticky = null
  }

  refuseAll(error: NaruError): void {
    for (let waiting = this.#waiting.shift(); waiting !== undefined; waiting = this.#waiting.shift())
      waiting.refuse(error)
    this.resume()
  }

  /** Selects a partition and adds the record to its open batch. Throws if the record is invalid. */
  #addToBatch(
    record: ProducerRecord,
    spans: RecordFieldSpans,
    route: TopicMetadata,
    deadlineMs?: number,
  ): PendingBatch {
    const nowMs = Date.now()
    const { partition } = record
    if (partition !== undefined && !route.partitions.includes(partition))
      throw unknownPartitionError(this.name, partition, route)
    if (lacksLevel(route, record.priority ?? readJobOption(spans, 'priority')))
      this.#context.warnOfMissingLevels(this.name, route.levels)
    deadlineMs ??= nowMs + this.#context.settings.deliveryTimeoutMs
    const batch =
      spans.idempotencyKey === null && this.#deduplicated.isEmpty && !route.isPlacedByBroker
        ? this.#selectQueue(spans, partition, route).add(spans, nowMs, deadlineMs)
        : this.#deduplicated.add(record, spans, route.slots, deadlineMs)
    if (partition !== undefined) (batch.pinned ??= []).push(batch.recordCount - 1)
    this.#charge(batch, spans)
    if (nowMs - route.loadedAtMs > this.#context.metadataMs && !this.#isLoading) void this.#load()
    return batch
  }

  #charge(batch: PendingBatch, spans: RecordFieldSpans): void {
    const costBytes = costOf(spans)
    batch.costBytes += costBytes
    this.#budget.usedBytes += costBytes
  }

  #selectQueue(spans: RecordFieldSpans, partition: number | undefined, route: TopicMetadata): PartitionSendQueue {
    const { key, keyStart, keyEnd } = spans
    if (route.levels > 1) partition ??= partitionOfPriority(route.levels, readJobOption(spans, 'priority'))
    if (partition === undefined && keyStart < 0) return this.#stickyQueue(route)
    return this.#queueFor(partition ?? route.slots.partitionOfKey(key, keyStart, keyEnd), route)
  }

  #queueFor(partition: number, { identity, leaderUrls }: TopicMetadata): PartitionSendQueue {
    let queue = this.#queues.get(partition)
    if (queue === undefined) {
      queue = new PartitionSendQueue(
        this.#context,
        this.name,
        partition,
        identity,
        leaderUrls.get(partition) ?? null,
        () => this.refreshMetadata(),
      )
      this.#queues.set(partition, queue)
    }
    return queue
  }

  /**
   * Sticky partitioning: keyless records go to one partition until its batch is due, and then to the next, so that
   * batches fill up.
   */
  #stickyQueue(route: TopicMetadata): PartitionSendQueue {
    const partitions = route.keylessPartitions
    const isActive = this.#sticky !== null && partitions.includes(this.#sticky.partition)
    if (this.#sticky !== null && isActive && this.#sticky.isLingering) return this.#sticky
    const at =
      this.#sticky === null
        ? Math.floor(Math.random() * partitions.length)
        : partitions.indexOf(this.#sticky.partition) + 1
    this.#sticky = this.#queueFor(partitions[at % partitions.length], route)
    return this.#sticky
  }

  /** Loads the partitions and their leaders. Existing send queues keep running in the meantime. */
  async #load(): Promise<void> {
    if (this.#isLoading) return
    this.#isLoading = true
    let failure: NaruError | null = null
    try {
      await this.#updateRoute()
    } catch (error) {
      if (!(error instanceof NaruError)) throw error
      // Whatever became of the metadata request, no record was sent.
      const { code, message, retryable, problem } = error
      failure = new NaruError(code, message, { outcome: 'none', retryable, problem, cause: error })
      // Existing send queues continue with the cached metadata. Only waiting and rejected records fail.
      if (this.#route === null) this.refuseAll(failure)
      else this.#route = { ...this.#route, loadedAtMs: Date.now() }
      if (this.#closedQueues.length > 0) await this.#drain()
    } finally {
      this.#isLoading = this.#awaitsLevels = false
    }
    if (failure !== null) this.#failRejected(failure)
    this.resume()
    if (this.#closedQueues.length > 0 || (this.#route === null && this.#waiting.count > 0)) this.refreshMetadata()
  }

  async #updateRoute(): Promise<void> {
    const { brokers, stopping } = this.#context
    const topic = await this.#fetchMetadata()
    const partitions = topic.partitions.filter(({ state }) => state === 'active').map(({ partition }) => partition)
    const offline = new Set(topic.partitions.filter(({ leader }) => leader === null).map(({ partition }) => partition))
    const online = partitions.filter((partition) => !offline.has(partition))
    const leaderUrls = new Map(
      topic.partitions.map(({ partition, leaderUrl }) => [partition, brokers.usableLeaderUrl(leaderUrl)] as const),
    )
    for (const queue of this.#queues.values()) queue.setLeaderUrl(leaderUrls.get(queue.partition) ?? null)
    let identity =
      this.#route?.identity ??
      (await (this.#needsNewIdentity ? this.#context.freshIdentity() : this.#context.identity()))
    const { partitioner = 'naru' } = topic
    if (partitioner !== (this.#partitioner ?? partitioner)) {
      this.#route = null
      await this.#drain()
    }
    this.#partitioner = partitioner
    const isObsolete = (queue: PartitionSendQueue): boolean =>
      queue.closure !== null || !partitions.includes(queue.partition)
    if (this.#closedQueues.length > 0 || [...this.#queues.values()].some(isObsolete)) {
      this.#route = null
      await this.#drain()
      if (this.#closedQueues.some(({ partition }) => partitions.includes(partition)))
        await sleep(this.#staleBackoff.next(), stopping)
      else this.#staleBackoff.reset()
      identity = await this.#context.freshIdentity()
    }
    const route = {
      partitions,
      keylessPartitions: online.length > 0 ? online : partitions,
      leaderUrls,
      slots: new HashSlotToPartitionTable(partitions, isPartitioner(partitioner) ? partitioner : 'naru'),
      isPlacedByBroker: !isPartitioner(partitioner),
      levels: Number(topic.config.priorities?.value ?? 1),
      identity,
      loadedAtMs: Date.now(),
    }
    const rejected = this.#discardQueues(isObsolete)
    const failures = rejected.map(([batch, error]) => [this.#reroute(batch, route), error] as const)
    if (rejected.length > 0) this.endLinger()
    // Failing calls the application, whose new records must follow all rerouted ones.
    for (const [batch, error] of failures) if (batch.recordCount > 0) this.#fail(batch, error)
    this.#route = route
  }

  get #closedQueues(): PartitionSendQueue[] {
    return [...this.#queues.values(), ...this.#retiredQueues].filter(({ closure }) => closure !== null)
  }

  #drain(): Promise<unknown> {
    return Promise.all([...this.#queues.values(), ...this.#retiredQueues].map((queue) => queue.drain()))
  }

  /** Discards drained send queues, and returns the batches that closed partitions have rejected. */
  #discardQueues(isObsolete: (queue: PartitionSendQueue) => boolean): [PendingBatch, NaruError][] {
    const closed = this.#closedQueues
    this.#retiredQueues = this.#retiredQueues.filter(({ closure }) => closure === null)
    for (const queue of [...this.#queues.values()].filter(isObsolete)) {
      this.#queues.delete(queue.partition)
      this.#needsNewIdentity = true
      this.#sticky = null
    }
    return closed.flatMap((queue) =>
      queue.takeUnstored().map((batch): [PendingBatch, NaruError] => [batch, queue.closure!]),
    )
  }

  /**
   * Moves the records of a rejected batch to active partitions. Returns a batch that stands for the records that cannot
   * move, because the application chose the closed partition.
   */
  #reroute(rejected: PendingBatch, route: TopicMetadata): PendingBatch {
    const { partition, deadlineMs } = rejected
    const unmovable = new PendingBatch(this.name, partition, deadlineMs, false)
    this.#budget.usedBytes -= rejected.costBytes
    moveRecords(rejected, (record, _, isPinned) => {
      let batch = unmovable
      if (isPinned && !route.partitions.includes(partition)) batch.recordCount++
      else
        batch = this.#selectQueue(record, isPinned ? partition : undefined, route).add(
          record,
          0,
          deadlineMs - this.#context.settings.lingerMs,
        )
      this.#charge(batch, record)
      return batch
    })
    return unmovable
  }

  /** Fails the rejected batches, because the metadata that they need is unavailable. */
  #failRejected(error: NaruError): void {
    for (const [batch] of this.#discardQueues(({ closure }) => closure !== null)) this.#fail(batch, error)
  }

  #fail(batch: PendingBatch, error: NaruError): void {
    batch.fail(error)
    this.#context.settled(batch.summary, error)
  }

  /**
   * Fetches the topic metadata. Retries on other brokers until the request succeeds or no records are waiting any more.
   */
  async #fetchMetadata(): Promise<Topic> {
    const { brokers, settings, stopping } = this.#context
    const shouldGiveUp = (error: NaruError): boolean => {
      this.#metadataFailure = error
      const deadlines = this.#closedQueues.flatMap(({ batches }) => batches.map(({ deadlineMs }) => deadlineMs))
      const isNeeded = deadlines.length > 0 ? deadlines.some((ms) => ms > Date.now()) : this.#waiting.count > 0
      return !isNeeded && this.#route === null
    }
    const policy = {
      stopping,
      timeoutMs: settings.requestTimeoutMs,
      shouldGiveUp,
      hedgeAllowanceMs: 0,
      isReadOnly: true,
    }
    const topic = await requestWithRetries<Topic>(
      brokers,
      policy,
      describeTopic(this.name, this.#context.createsTopics),
    )
    this.#metadataFailure = null
    return topic
  }

  #expire(): void {
    this.#expiry = null
    const nowMs = Date.now()
    for (let first = this.#waiting.first(); first !== undefined; first = this.#waiting.first()) {
      if (first.deadlineMs > nowMs) {
        this.#expiry = setTimeout(() => this.#expire(), first.deadlineMs - nowMs)
        return
      }
      this.#waiting.shift()
      first.refuse(waitTimeoutError(this.name, this.#route === null, this.#metadataFailure))
    }
  }
}

/** Returns the request for the metadata of a topic, which first creates a missing topic if `creates` is set. */
export function describeTopic(topic: string, creates: boolean): Send<Topic> {
  return async ({ client, signal }) => {
    const request = { client, signal, path: { topic } }
    const described = await getTopic(request)
    if (described.error?.code !== 'unknown-topic' || !creates) return described
    // The broker decides whether a produce request creates the topic, and which settings the topic gets.
    const created = await produce({ ...request, body: { records: [] } })
    const isCreated = judgeResponse(created, client.getConfig().baseUrl!).kind === 'success'
    return isCreated ? getTopic(request) : (created as Exchange<Topic>)
  }
}

function waitTimeoutError(topic: string, isUnknown: boolean, cause: NaruError | null): NaruError {
  const advice = cause?.message ?? 'Check that a broker is running and that the URL is correct.'
  const why = isUnknown
    ? `could not fetch the metadata of topic "${topic}". ${advice}`
    : 'timed out waiting for buffer space. Produce more slowly or increase bufferBytes.'
  return new NaruError(isUnknown ? 'unreachable' : 'buffer-full', `The record was not sent: ${why}`, {
    outcome: 'none',
    retryable: true,
    cause: cause ?? undefined,
  })
}

function unknownPartitionError(topic: string, partition: number, { partitions }: TopicMetadata): NaruError {
  const message =
    `Invalid record: topic "${topic}" has no active partition ${partition} (active partitions: ` +
    `${partitions.join(', ')})`
  return new NaruError('invalid-record', message, { outcome: 'none', retryable: false })
}
