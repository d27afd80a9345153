// The send queue for a topic's records that have an idempotency key. They are sent as JSON, and the broker chooses their
// partitions. One request is in flight at a time, which preserves their order, and the next batch fills meanwhile.

import { produce, type ProduceBody, produceToPartition } from '../../../openapi/client/index.ts'
import type { RecordFieldSpans } from '../../core/storage/record/index.ts'
import { NaruError } from '../naru-error.ts'
import { generateRandomId } from '../random-name.ts'
import { PendingBatch } from './pending-batch.ts'
import type { ProducerRecord } from './record-encoder.ts'
import { formatRecordJsonFields } from './record-text.ts'
import { sendWithRetries } from './retried-request.ts'
import { BATCH_AGE_SPREAD, deliveryTimeoutError, type SendQueueContext, UNKNOWN_POSITION } from './send-queue.ts'

const BATCH_RECORDS_MAX = 1_000
/** The partition of a batch whose records the broker routes. */
const ANY_PARTITION = -1
const encoder = new TextEncoder()

interface JsonBatch {
  readonly batch: PendingBatch
  readonly records: string[]
}

export class DeduplicatedSendQueue {
  readonly #context: SendQueueContext
  readonly #topic: string
  readonly #flushEarlier: () => Promise<unknown>
  readonly #queue: JsonBatch[] = []
  /** The batch that is being filled for each partition. `ANY_PARTITION` excludes all others, so that no record overtakes. */
  readonly #open = new Map<number, JsonBatch>()
  /** The batch of the latest record that has an idempotency key. */
  #lastKeyed: PendingBatch | null = null
  #linger: ReturnType<typeof setTimeout> | undefined
  #isSending = false

  /** `flushEarlier` resolves when the records in the topic's other send queues have an outcome. */
  constructor(context: SendQueueContext, topic: string, flushEarlier: () => Promise<unknown>) {
    this.#context = context
    this.#topic = topic
    this.#flushEarlier = flushEarlier
  }

  get batches(): readonly PendingBatch[] {
    return this.#queue.map(({ batch }) => batch)
  }

  get isEmpty(): boolean {
    return this.#queue.length === 0
  }

  /**
   * Whether the record can be added. One without an idempotency key is accepted only while the batch of the latest key is
   * open, so that a mix of records is still batched, and other records return to the binary format.
   */
  accepts(record: ProducerRecord): boolean {
    return typeof record?.idempotencyKey === 'string' || (this.#lastKeyed !== null && this.#isOpen(this.#lastKeyed))
  }

  #isOpen(batch: PendingBatch): boolean {
    return this.#open.get(batch.partition)?.batch === batch
  }

  /** Appends a record and returns its batch. The record is the last one in that batch. */
  add(record: ProducerRecord, spans: RecordFieldSpans, deadlineMs: number): PendingBatch {
    const { lingerMs, batchBytes, deliveryTimeoutMs } = this.#context.settings
    const { partition = ANY_PARTITION } = record
    const key = JSON.stringify(spans.idempotencyKey ?? generateRandomId())
    if (this.isEmpty) this.#linger = setTimeout(() => this.endLinger(), lingerMs)
    if (this.#open.has(ANY_PARTITION) !== (partition === ANY_PARTITION)) this.#open.clear()
    let open = this.#open.get(partition)
    if (open === undefined || deadlineMs - open.batch.deadlineMs > deliveryTimeoutMs * BATCH_AGE_SPREAD) {
      open = { batch: new PendingBatch(this.#topic, partition, deadlineMs + lingerMs, !this.isEmpty), records: [] }
      this.#open.set(partition, open)
      this.#queue.push(open)
    }
    const { batch, records } = open
    if (spans.idempotencyKey !== null) this.#lastKeyed = batch
    batch.recordCount = records.push(`{"idempotencyKey":${key}${formatRecordJsonFields(record, spans)}}`)
    if (batch.recordCount >= BATCH_RECORDS_MAX || batch.costBytes + spans.payloadBytes >= batchBytes) {
      this.#open.delete(partition)
      this.endLinger()
    }
    return batch
  }

  endLinger(): void {
    clearTimeout(this.#linger)
    if (!this.#isSending && !this.isEmpty) void this.#sendAll()
  }

  async #sendAll(): Promise<void> {
    this.#isSending = true
    while (!this.isEmpty) {
      await this.#flushEarlier()
      clearTimeout(this.#linger)
      const { batch, records } = this.#queue[0]
      if (this.#isOpen(batch)) this.#open.delete(batch.partition)
      if (this.#lastKeyed === batch) this.#lastKeyed = null
      batch.bytes = encoder.encode(`[${records.splice(0).join(',')}]`)
      let failure: NaruError | null = null
      try {
        await this.#send(batch)
      } catch (error) {
        failure = error instanceof NaruError ? error : this.#context.brokers.unreachableError(error)
        batch.fail(failure)
      }
      this.#queue.shift()
      this.#context.settled(batch, failure)
    }
    this.#isSending = false
  }

  async #send(batch: PendingBatch): Promise<void> {
    const { brokers, settings, stopping } = this.#context
    const { topic, partition, deadlineMs } = batch
    if (stopping.aborted || Date.now() > deadlineMs) throw deliveryTimeoutError(batch, null, this.#context)
    const context = {
      brokers,
      settings,
      stopping,
      deadlineMs,
      requested: (isRetry: boolean) => this.#context.sent(batch, isRetry),
    }
    const { records, duplicates = 0 } = await sendWithRetries(context, 'request', (signal) => {
      // The body is already serialized.
      const body = batch.bytes as unknown as ProduceBody
      const request = { client: brokers.client(), query: { acks: settings.acks }, body, bodySerializer: null, signal }
      return partition === ANY_PARTITION
        ? produce({ ...request, path: { topic } })
        : produceToPartition({ ...request, path: { topic, partition } })
    })
    batch.duplicateCount = duplicates
    batch.succeed({ ...UNKNOWN_POSITION, records })
  }
}
