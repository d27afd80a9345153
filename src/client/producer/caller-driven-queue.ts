// The send queue of one topic in a request-scoped host, where no background work outlives its request. The batches are
// plain data. A caller that waits for a batch sends it, and the batches before it, unless another caller is doing so. If
// that caller is cancelled, the next one sends the same batch again, and the idempotency keys make that harmless.
//
// Invariant: only the first batch is ever sent, and it leaves the queue only with an outcome. That keeps the call order.

import { NaruError } from '../naru-error.ts'
import { requestWithRetries } from '../request-retries.ts'
import { SharedTask } from '../shared-task.ts'
import { ANY_PARTITION, BATCH_RECORDS_MAX, sendJsonBatch } from './json-batch.ts'
import type { BatchAcknowledgement, BatchSummary } from './pending-batch.ts'
import type { ProducerRecord } from './record-encoder.ts'
import { formatDeduplicatedRecord } from './record-text.ts'
import { BATCH_AGE_SPREAD, UNKNOWN_POSITION } from './send-queue.ts'
import { describeTopic, type TopicProducerContext } from './topic-send-queues.ts'

const LINGER_STEP_MS = 25
/** Other hosts route records without idempotency keys themselves, and send binary batches. These are their error codes. */
const PLAIN_RECORD_CODES = new Map<NaruError['code'], NaruError['code']>([
  ['record-too-large', 'bad-batch'],
  ['unknown-partition', 'invalid-record'],
])

export interface DrivenBatch extends BatchSummary {
  readonly texts: string[]
  /** Whether the application has given any record an idempotency key. */
  hasOwnKeys: boolean
  /** The latest attempt to send the batch. Records are added only while it is null. */
  sending: SharedTask | null
  outcome: BatchAcknowledgement | NaruError | null
  /** The wait that began in the current microtask, and therefore in the current request. */
  currentWait: Promise<void> | null
  lastWaitAtMs: number
}

export class CallerDrivenQueue {
  readonly #topic: string
  readonly #context: TopicProducerContext
  readonly #batches: DrivenBatch[] = []
  #isTopicKnown = false

  constructor(topic: string, context: TopicProducerContext) {
    this.#topic = topic
    this.#context = context
  }

  /** Appends a record and returns its batch, in which it is the last. Throws if the record is invalid. */
  add(record: ProducerRecord): DrivenBatch {
    const text = formatDeduplicatedRecord(record, this.#context.encoder.encode(record))
    const batch = this.#openBatch(record.partition ?? ANY_PARTITION)
    batch.recordCount = batch.texts.push(text)
    batch.hasOwnKeys ||= Boolean(record.idempotencyKey)
    batch.costBytes += text.length
    this.#context.budget.usedBytes += text.length
    return batch
  }

  /** Resolves when the batch has an outcome. Never rejects. */
  wait(batch: DrivenBatch): Promise<void> {
    if (batch.currentWait === null) {
      void Promise.resolve().then(() => (batch.currentWait = null))
      batch.currentWait = this.#linger(batch).then(() => this.#sendThrough(batch))
      batch.lastWaitAtMs = Date.now()
    }
    return batch.currentWait
  }

  /** Sends the batch for as long as the current request lasts. A loop of calls starts one wait per millisecond. */
  sendInBackground(batch: DrivenBatch): void {
    if (batch.lastWaitAtMs !== Date.now()) void this.wait(batch)
  }

  /** Resolves when all current batches have an outcome. */
  async flush(): Promise<void> {
    if (this.#batches.length > 0) await this.#sendThrough(this.#batches[this.#batches.length - 1])
  }

  #openBatch(partition: number): DrivenBatch {
    const { deliveryTimeoutMs, lingerMs } = this.#context.settings
    const deadlineMs = Date.now() + deliveryTimeoutMs + lingerMs
    // A record can pass only those batches that cannot share its partition.
    const last = this.#batches.findLast(
      (one) => partition === ANY_PARTITION || [partition, ANY_PARTITION].includes(one.partition),
    )
    const hasRoom = last !== undefined && this.#hasRoom(last)
    if (hasRoom && last.partition === partition && deadlineMs - last.deadlineMs <= deliveryTimeoutMs * BATCH_AGE_SPREAD)
      return last
    const batch: DrivenBatch = {
      topic: this.#topic,
      partition,
      deadlineMs,
      texts: [],
      hasOwnKeys: false,
      recordCount: 0,
      duplicateCount: 0,
      costBytes: 0,
      bytes: new Uint8Array(0),
      isUncertain: false,
      hasUnawaitedRecords: false,
      sending: null,
      outcome: null,
      currentWait: null,
      lastWaitAtMs: -1,
    }
    this.#batches.push(batch)
    return batch
  }

  /** Waits for `lingerMs`, or until the batch is full or a flush has sent it. */
  async #linger(batch: DrivenBatch): Promise<void> {
    let leftMs = this.#context.settings.lingerMs
    do await new Promise((resolve) => setTimeout(resolve, Math.min(leftMs, LINGER_STEP_MS)))
    while ((leftMs -= LINGER_STEP_MS) > 0 && this.#hasRoom(batch))
  }

  #hasRoom({ sending, recordCount, costBytes }: DrivenBatch): boolean {
    return sending === null && recordCount < BATCH_RECORDS_MAX && costBytes < this.#context.settings.batchBytes
  }

  async #sendThrough(batch: DrivenBatch): Promise<void> {
    while (batch.outcome === null) {
      const first = this.#batches[0]
      if (first.sending?.isOver === false) {
        await first.sending.whenOver()
        continue
      }
      first.isUncertain = first.sending !== null
      first.sending = new SharedTask(() => this.#deliver(first))
      await first.sending.result
    }
  }

  async #deliver(batch: DrivenBatch): Promise<void> {
    let failure: NaruError | null = null
    let records: BatchAcknowledgement['records']
    let isSent = false
    try {
      await this.#checkTopic(batch)
      isSent = true
      records = await this.#send(batch)
    } catch (cause) {
      const error = cause instanceof NaruError ? cause : this.#context.brokers.unreachableError(cause)
      const { message, retryable, problem } = error
      const code = (batch.hasOwnKeys ? undefined : PLAIN_RECORD_CODES.get(error.code)) ?? error.code
      const outcome = batch.isUncertain ? 'unknown' : isSent ? error.outcome : 'none'
      failure = new NaruError(code, message, { outcome, retryable, problem, cause })
    }
    // A caller that only seemed to be cancelled can finish beside its successor.
    if (batch.outcome !== null) return
    batch.outcome = failure ?? { ...UNKNOWN_POSITION, records }
    this.#isTopicKnown = failure === null
    this.#batches.shift()
    this.#context.settled(batch, failure)
  }

  /** Only an acknowledgement tells where the broker has routed each record, which `send` returns for any `acks`. */
  async #send(batch: DrivenBatch): Promise<BatchAcknowledgement['records']> {
    const context = this.#context
    if (context.settings.acks !== '0' || batch.partition !== ANY_PARTITION)
      return sendJsonBatch(batch, batch.texts, context)
    const records = await sendJsonBatch(batch, batch.texts, {
      ...context,
      settings: { ...context.settings, acks: '1' },
    })
    return records?.map((record) => ({ ...record, offset: -1, appendedAt: -1 }))
  }

  /** Applies `createTopics`. By itself, the broker creates a missing topic unless the request names a partition. */
  async #checkTopic({ partition, deadlineMs }: DrivenBatch): Promise<void> {
    const { brokers, createsTopics, settings, stopping } = this.#context
    if (createsTopics ? partition === ANY_PARTITION || this.#isTopicKnown : partition !== ANY_PARTITION) return
    await requestWithRetries(
      brokers,
      { stopping, deadlineMs, timeoutMs: settings.requestTimeoutMs },
      describeTopic(this.#topic, createsTopics),
    )
  }
}
