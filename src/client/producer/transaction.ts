// A client transaction. It atomically commits records for any topics together with the offsets that a group has
// consumed. The records and offsets are buffered and sent in one request. The request has an idempotency key, so it is
// retried until its outcome is known and is applied only once.

import { produce, produceTopics, type TopicsBody, type TransactionOffsets } from '../../../openapi/client/index.ts'
import { stringifyRequest } from '../../core/foundation/base/index.ts'
import type { RecordFieldSpans } from '../../core/storage/record/index.ts'
import { NaruError } from '../naru-error.ts'
import { generateRandomId } from '../random-name.ts'
import type { ProducedValueCheck } from '../schema.ts'
import { addCurrentTrace } from '../tracing.ts'
import type { IgnoredInputCheck } from './ignored-input.ts'
import type { ProducerRecord, RecordEncoder } from './record-encoder.ts'
import { formatRecordJsonFields } from './record-text.ts'
import { type RetriedRequestContext, sendWithRetries } from './retried-request.ts'

/**
 * Consumer group offsets to commit in a transaction, given as `offsets` or as the `cursor` of a poll response. If the
 * group has members, also set `member` and `generation`.
 */
export type ConsumedOffsets = TransactionOffsets

export interface TransactionContext extends RetriedRequestContext {
  readonly encoder: RecordEncoder
  /** Maximum size of the buffered records of one transaction. */
  readonly bytesMax: number
  readonly createsTopics: boolean
  readonly values: ProducedValueCheck
  readonly input: IgnoredInputCheck
}

const encoder = new TextEncoder()

/** Collects the records and offsets of one transaction. {@link Producer.transaction} passes it to your callback. */
export class Transaction<T = unknown> {
  readonly #context: TransactionContext
  /** The topics to which records have been added. */
  readonly topics = new Set<string>()
  #records: string[] = []
  #chars = 0
  /** The offsets as JSON. */
  #offsets: string | null = null
  #hasEnded = false

  constructor(context: TransactionContext) {
    this.#context = context
  }

  /** The number of records added so far. */
  get recordCount(): number {
    return this.#records.length
  }

  /**
   * Adds a record to the transaction. Nothing is sent until the callback returns.
   *
   * @throws {NaruError} `invalid-record` if the record is invalid, `body-too-large` if the transaction exceeds
   * `bufferBytes`, or `closed` if the callback has already returned.
   */
  add(topic: string, record: ProducerRecord<T>): void {
    this.#checkOpen()
    this.#context.input.checkWithoutKey(record, arguments)
    this.#context.values.check(record)
    record = addCurrentTrace(record, this.#context)
    const text = formatTransactionRecord(topic, record, this.#context.encoder.encode(record))
    this.#chars += text.length
    if (this.#chars > this.#context.bytesMax) {
      const message =
        `The transaction exceeds bufferBytes (${this.#context.bytesMax} bytes). Add fewer records or increase ` +
        'bufferBytes.'
      throw new NaruError('body-too-large', message, { outcome: 'none', retryable: false })
    }
    this.#records.push(text)
    this.topics.add(topic)
  }

  /**
   * Commits the offsets of one consumer group atomically with the records.
   *
   * @throws {TypeError} If it is called more than once.
   * @throws {NaruError} `closed` if the callback has already returned.
   */
  offsets(offsets: ConsumedOffsets): void {
    this.#checkOpen()
    if (this.#offsets !== null) throw new TypeError('offsets() can be called only once per transaction')
    this.#offsets = offsets === null ? null : stringifyRequest(offsets)
  }

  /**
   * Closes the transaction and returns its request body, or null if it is empty. The producer calls this; applications
   * should not.
   */
  end(): Uint8Array | null {
    this.#hasEnded = true
    if (this.#records.length === 0 && this.#offsets === null) return null
    const offsets = this.#offsets === null ? '' : `,"offsets":${this.#offsets}`
    return encoder.encode(`{"records":[${this.#records.join(',')}]${offsets}}`)
  }

  #checkOpen(): void {
    if (!this.#hasEnded) return
    const message = 'The transaction has ended. Add all records and offsets before the callback returns.'
    throw new NaruError('closed', message, { outcome: 'none', retryable: false })
  }
}

/**
 * Commits a transaction, and creates any of `topics` that do not exist. The promise rejects if the broker returns an
 * error for the commit, or if the outcome is still unknown when the delivery timeout expires. It resolves to true if an
 * earlier request with the key had committed the records.
 */
export async function commitClientTransaction(
  body: Uint8Array,
  topics: ReadonlySet<string>,
  context: TransactionContext,
  key = generateRandomId(),
): Promise<boolean> {
  const missing = new Set(context.createsTopics ? topics : [])
  for (;;) {
    try {
      return await commitWithKey(key, body, context)
    } catch (error) {
      const topic = missingTopicIn(error)
      if (topic === null || !missing.delete(topic)) throw error
      await autoCreateTopic(topic, context)
    }
  }
}

/** Resolves to true if the broker has replayed the response of an earlier request. */
export async function commitWithKey(
  key: string,
  body: Uint8Array,
  context: TransactionContext,
  query: { replay?: 'only' } = {},
): Promise<boolean> {
  let isReplayed = false
  await sendWithRetries({ ...context, bodyBytes: body.length }, 'transaction', async (request) => {
    const exchange = await produceTopics({
      ...request,
      query,
      headers: { 'Idempotency-Key': key },
      // The body is already serialized, so every retry sends the same bytes.
      body: body as unknown as TopicsBody,
      bodySerializer: null,
    })
    isReplayed = exchange.response?.headers.has('idempotency-replayed') === true
    return exchange
  })
  return isReplayed
}

/**
 * Returns the topic of an `unknown-topic` error, or null. The broker does not auto-create a topic for a record with an
 * explicit partition.
 */
function missingTopicIn(error: unknown): string | null {
  if (!(error instanceof NaruError) || error.code !== 'unknown-topic') return null
  const topic = error.problem?.['topic']
  return typeof topic === 'string' ? topic : null
}

/**
 * Creates a topic with an empty produce request. The broker decides whether auto-creation is allowed and which settings
 * apply.
 */
async function autoCreateTopic(topic: string, context: TransactionContext): Promise<void> {
  await sendWithRetries(context, 'topic creation', (request) =>
    produce({ ...request, path: { topic }, body: { records: [] } }),
  )
}

/** Serializes a record for the body of `POST /v1/records`. */
export function formatTransactionRecord(topic: string, record: ProducerRecord, spans: RecordFieldSpans): string {
  const { partition } = record
  const to = partition === undefined ? '' : `,"partition":${stringifyRequest(partition)}`
  return `{"topic":${JSON.stringify(topic)}${to}${formatRecordJsonFields(record, spans)}}`
}
