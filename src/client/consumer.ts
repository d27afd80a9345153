// The consumer. It reads topics over a WebSocket, and falls back to server-sent events and then to long polling. After
// a disconnect, broker restart or system sleep, it resumes after the last record received, so each record is delivered
// once and in partition order.
//
//   for await (const record of new Consumer({ brokers, topics: 'orders' })) …   leaving the loop closes it
//   for await (const batch of consumer.batches()) …                             each batch has a cursor
//   await consumer.run(async (batch) => …)                                      the same, as a callback
//   await consumer.transact(producer, async (batch, transaction) => …)          exactly-once processing
//
// With `group`, consumers share the partitions and the broker stores their offsets. A record counts as processed, and
// is committed, when the application requests the next one.

import { Backoff, sleep } from './backoff.ts'
import { BrokerSelector, type ApiKeySource } from './brokers.ts'
import { runEventStreamTransport } from './feeds/feed-events.ts'
import { runHttpGroupTransport, isMemberRemoved, leaveGroup } from './feeds/feed-member.ts'
import { runLongPollTransport, pollOnce } from './feeds/feed-poll.ts'
import { runWebSocketTransport, hasWebSocket } from './feeds/feed-websocket.ts'
import { type ConsumerTransportLoop, type ConsumerTransportContext, RecordExceedsFrameSizeError } from './feeds/feed.ts'
import { NaruError } from './naru-error.ts'
import type { Producer } from './producer/producer.ts'
import type { Transaction } from './producer/transaction.ts'
import { checkSchemaOption, type StandardSchema } from './schema.ts'
import { type InvalidRecordCallback, validateBatch } from './consumer/batch-validation.ts'
import { PrefetchBuffer, type RecordBatch, type Reset } from './consumer/prefetch-buffer.ts'
import { type GroupOptions, Membership } from './consumer/membership.ts'
import type { ConsumedRecord } from './consumer/consumed-record.ts'
import { parseWithValueParser } from './consumer/value-parser.ts'

/** How a consumer receives records: over a WebSocket, as server-sent events, or by HTTP long polling. */
export type Transport = 'websocket' | 'events' | 'poll'

/** Options for {@link Consumer}. */
export interface ConsumerOptions<T = unknown> extends GroupOptions {
  /** One or more broker URLs. Any broker can serve any partition. The consumer fails over between them. */
  brokers: string | readonly string[]
  /**
   * API key or JWT, if the cluster requires authentication. You can also pass a function that returns it. The function
   * may be async and is called for each request and connection.
   */
  key?: ApiKeySource
  /** The topic or topics to read. */
  topics: string | readonly string[]
  /** Reads only this partition. Requires a single topic and cannot be used with `group`. Default: all partitions. */
  partition?: number
  /**
   * The start position: `earliest`, `latest`, `-N` for the last N records of each partition, `@time` such as `@-24h`,
   * or an offset (with `partition`). Default: `earliest`.
   *
   * With `group`, it applies only to partitions that have no committed offset, and must be `earliest`, `latest` or
   * `none`. With `none`, such a partition causes an error.
   */
  from?: string
  /** Resumes from a saved {@link Consumer.cursor}. Cannot be used with `from` or `group`. */
  cursor?: string
  /** Receives only records that have at least one of these tags. The broker applies the filter. */
  tags?: readonly string[]
  /**
   * Receives only records that have one of these record keys. The broker applies the filter. Cannot be used with
   * `group`.
   */
  recordKeys?: readonly string[]
  /** The isolation level. `uncommitted` also returns records of open and aborted transactions. Default: `committed`. */
  isolation?: 'committed' | 'uncommitted'
  /** Parses each JSON value. Default: `JSON.parse`, which rounds integers above 2^53. */
  parse?: (json: string) => unknown
  /**
   * A Standard Schema, such as a zod schema. The consumer validates each value and delivers the schema's output. It
   * skips records that do not match. A tombstone is validated as `undefined`. Default: no validation.
   */
  schema?: StandardSchema<unknown, T>
  /**
   * Called for each record that does not match `schema`, before the rest of its batch is delivered. If it throws, the
   * consumer stops with that error and does not commit the batch. Default: logs a warning to the console.
   */
  onInvalid?: InvalidRecordCallback
  /** The transports to try, in order. Group members never use `events`. Default: `['websocket', 'events', 'poll']`. */
  transports?: readonly Transport[]
  /**
   * Maximum number of records to prefetch. With `at-most-once` delivery, a crash can lose this many. Default: 1,000.
   */
  prefetchRecords?: number
  /** Maximum number of bytes to prefetch. A single batch that is larger is still received. Default: 1 MiB. */
  prefetchBytes?: number
  /** Called when the consumer skips records that no longer exist, for example because retention deleted them. */
  onReset?: (reset: Reset) => void | Promise<void>
  /**
   * Called when the connection fails, before the consumer reconnects. If it throws, the consumer stops with that error.
   */
  onInterrupted?: (error: unknown) => void | Promise<void>
}

/** A batch that the consumer loop has taken from the prefetch buffer. */
interface BatchDelivery<T> {
  /** The records that match the schema. The list is empty if none do. */
  readonly batch: RecordBatch<T>
  /** The batch as received, before schema validation. The consumer commits the offsets of this batch. */
  readonly received: RecordBatch
  readonly stamp: number
}

const FEEDS: Readonly<Record<Transport, ConsumerTransportLoop>> = {
  websocket: runWebSocketTransport,
  events: runEventStreamTransport,
  poll: (context, signal) =>
    (context.membership === null ? runLongPollTransport : runHttpGroupTransport)(context, signal),
}
/** The error codes for a transaction that was aborted, or whose input partitions were reassigned to another member. */
const TRANSACTION_INVALIDATED_CODES: ReadonlySet<string> = new Set(['fenced', 'not-held', 'transaction-ended'])
const DELETED_INPUT_CODES: ReadonlySet<string> = new Set(['unknown-topic', 'unknown-partition'])
const REQUEST_TIMEOUT_MS = 30_000
const RETRY_FIRST_MS = 100
const RETRY_LONGEST_MS = 5_000
/** Number of failed connection attempts on one transport before falling back to the next. */
const ATTEMPTS_PER_TRANSPORT = 2

/**
 * Reads records from one or more topics, in offset order within each partition. It connects on first use, reconnects
 * automatically and resumes after the last record that it received.
 *
 * A record counts as processed when you request the next one. In a consumer group, its offset is then committed.
 * Leaving the loop closes the consumer. The loop throws a {@link NaruError} on a non-retryable error, such as
 * `unknown-topic` or `fenced`.
 *
 * `T` is the type of the record values. It is checked at run time only if you set the `schema` option.
 *
 * @example
 * for await (const record of new Consumer({ brokers, topics: 'orders' })) console.log(record.value)
 */
export class Consumer<T = unknown> implements AsyncIterable<ConsumedRecord<T>> {
  readonly #options: ConsumerOptions
  readonly #context: ConsumerTransportContext
  readonly #inbox: PrefetchBuffer
  #transports: readonly Transport[]
  readonly #closing = new AbortController()
  #transportIndex = 0
  #isOpen = false
  #cursor: string | null
  #connections = 0
  #openedAtMs = 0
  readonly #membership: Membership | null
  #running: Promise<void> | null = null
  #isIterating = false
  #resolveStopped!: () => void
  #resolveOpened!: () => void
  #rejectOpened!: (error: unknown) => void
  /**
   * Resolves when the consumer first connects. With `from: 'latest'`, it receives every record produced after that.
   * Rejects if the consumer is closed or fails first.
   */
  readonly opened: Promise<void> = new Promise((resolve, reject) => {
    this.#resolveOpened = resolve
    this.#rejectOpened = reject
  })

  /** @throws {TypeError} If an option is invalid or conflicts with another option. */
  constructor(options: ConsumerOptions<T>) {
    const { topics, partition = null, from = 'earliest', cursor = null, tags, parse, prefetchRecords = 1_000 } = options
    this.#options = options
    this.#cursor = cursor
    if (options.from !== undefined && cursor !== null)
      throw new TypeError('The "from" and "cursor" options cannot be used together')
    this.#transports = usableTransports(options)
    checkPrefetch(options)
    checkSchemaOption(options.schema)
    this.#inbox = new PrefetchBuffer({ records: prefetchRecords, bytes: options.prefetchBytes ?? 1024 * 1024 }, cursor)
    const { group } = options
    this.#membership = group === undefined ? null : new Membership(group, options, this.#inbox)
    if (this.#membership !== null && (cursor !== null || partition !== null)) {
      throw new TypeError('The "group" option cannot be used with "cursor" or "partition"')
    }
    const { recordKeys } = options
    if (recordKeys !== undefined && (!Array.isArray(recordKeys) || recordKeys.length === 0))
      throw new TypeError('The "recordKeys" option must be an array of at least one key')
    if (recordKeys !== undefined && group !== undefined)
      throw new TypeError('The "group" option cannot be used with "recordKeys"')
    this.#context = {
      brokers: new BrokerSelector(options.brokers, options.key),
      inbox: this.#inbox,
      topics: typeof topics === 'string' ? [topics] : [...topics],
      partition,
      from,
      read: parse === undefined ? JSON.parse : (text) => parseWithValueParser(text, parse),
      acceptsBatches: parse === undefined,
      tags: tags === undefined ? null : [...tags],
      keys: recordKeys === undefined ? null : [...recordKeys],
      isolation: options.isolation === 'uncommitted' ? { isolation: 'uncommitted' } : {},
      membership: this.#membership,
      consumerStopped: new Promise((resolve) => (this.#resolveStopped = resolve)),
      requestTimeoutMs: REQUEST_TIMEOUT_MS,
      onConnected: (position) => this.#opened(position),
      onCursorAdvanced: (position) => this.#setResumeCursor(position),
    }
    // Most callers iterate and never use this promise, so its rejection must not count as unhandled.
    this.opened.catch(() => {})
    if (this.#context.topics.length === 0) throw new TypeError('The "topics" option must contain at least one topic')
    if (partition !== null && this.#context.topics.length > 1)
      throw new TypeError('The "partition" option requires exactly one topic')
  }

  /**
   * The position after the last processed batch. Save it and pass it as the `cursor` option to resume. Null until a
   * position is known.
   */
  get cursor(): string | null {
    return this.#cursor
  }

  /** The transport in use, or null while the consumer is disconnected. */
  get transport(): Transport | null {
    return this.#isOpen ? this.#transports[this.#transportIndex] : null
  }

  /** The number of connections established so far, including reconnections. */
  get connections(): number {
    return this.#connections
  }

  /** Connects immediately instead of on first use. Returns {@link Consumer.opened}. */
  open(): Promise<void> {
    this.#start()
    return this.opened
  }

  /** Iterates over individual records. A consumer can be iterated only once. */
  async *[Symbol.asyncIterator](): AsyncGenerator<ConsumedRecord<T>, void, undefined> {
    const membership = this.#membership
    for await (const { batch, stamp } of this.#consumeBatches()) {
      for (const record of batch.records) {
        if (this.#inbox.isInterrupted) await this.#inbox.runPendingCallbacks()
        if (this.#closing.signal.aborted) return
        if (membership?.shouldDeliver(record, stamp) === false) continue
        yield record
        membership?.markProcessed(record, stamp)
      }
    }
  }

  /**
   * Iterates over record batches. A batch counts as processed when you request the next one. A consumer can be
   * iterated only once.
   */
  async *batches(): AsyncGenerator<RecordBatch<T>, void, undefined> {
    for await (const { batch, received } of this.#consumeBatches()) {
      const isAllInvalid = batch.records.length === 0 && received.records.length > 0
      if (!isAllInvalid) yield batch
    }
  }

  async *#consumeBatches(): AsyncGenerator<BatchDelivery<T>, void, undefined> {
    this.#isIterating = true
    this.#start()
    try {
      for (;;) {
        const item = await this.#inbox.take()
        if (item === null || this.#closing.signal.aborted) return
        if (item.kind === 'interlude') {
          await item.run()
          continue
        }
        if (item.kind === 'reset') {
          await this.#options.onReset?.(item.reset)
          this.#advanceCursor(item.reset.cursor)
        } else {
          const { stamp } = item
          const received = this.#filterAssigned(item.batch, stamp)
          if (received !== null) {
            const { schema, onInvalid } = this.#options
            const batch = schema === undefined ? received : await validateBatch(received, schema, onInvalid)
            if (this.#closing.signal.aborted) return
            yield { batch: batch as RecordBatch<T>, received, stamp }
            this.#advanceCursor(received.cursor)
            this.#membership?.markBatchProcessed(received, stamp)
          }
        }
        // The buffer's cursor may be past the last record if later records were filtered out.
        if (this.#inbox.isEmpty) this.#cursor = this.#inbox.cursor
      }
    } finally {
      this.close()
      this.#resolveStopped()
      if (this.#membership !== null) await this.#running
    }
  }

  /**
   * Advances the cursor that marks the processed position. A partial response has an empty cursor, which leaves the
   * position unchanged.
   */
  #advanceCursor(cursor: string): void {
    if (cursor !== '') this.#cursor = cursor
  }

  /** Removes records of revoked partitions from a batch. Returns null if none remain. */
  #filterAssigned(batch: RecordBatch, stamp: number): RecordBatch | null {
    const membership = this.#membership
    if (membership === null || membership.stamp === stamp) return batch
    const records = batch.records.filter((record) => membership.shouldDeliver(record, stamp))
    if (records.length === batch.records.length) return batch
    return records.length === 0 ? null : { ...batch, records }
  }

  /**
   * Calls `handle` for each batch, one at a time. Resolves after the consumer is closed and, in a group, has committed
   * its offsets and left. Rejects if `handle` throws or the consumer fails with a non-retryable {@link NaruError}.
   */
  async run(handle: (batch: RecordBatch<T>) => void | Promise<void>): Promise<void> {
    for await (const batch of this.batches()) await handle(batch)
  }

  /**
   * Runs an exactly-once consume-transform-produce loop. For each batch, the records that `handle` adds to the
   * transaction and the offsets of the batch are committed atomically. Resolves and rejects like {@link Consumer.run}.
   *
   * If a transaction fails with a retryable error or the member is fenced, `handle` may be called again for the same
   * records, so side effects outside the transaction can repeat.
   *
   * @throws {TypeError} If the consumer has no `group`, is already open, uses `at-most-once` delivery or `uncommitted`
   * isolation, or excludes the `poll` transport.
   */
  async transact<Output = unknown>(
    producer: Producer<Output>,
    handle: (batch: RecordBatch<T>, transaction: Transaction<Output>) => void | Promise<void>,
  ): Promise<void> {
    const membership = this.#enterTransactionalMode()
    for await (const { batch, received } of this.#consumeBatches()) {
      const attempt = { isHandled: false }
      try {
        await producer.transaction(async (transaction) => {
          if (batch.records.length > 0) await handle(batch, transaction)
          transaction.offsets(membership.consumed(received))
          attempt.isHandled = true
        })
      } catch (error) {
        if (!attempt.isHandled || !shouldConsumeAgain(error, received)) throw error
        membership.discardReceived()
        this.#notifyInterrupted(error)
      }
    }
  }

  /**
   * Validates the options and switches the consumer to transactional mode. It uses polling, because each poll starts at
   * the group's committed offsets and is sent after the previous transaction has ended.
   */
  #enterTransactionalMode(): Membership {
    const { transports, isolation } = this.#options
    if (this.#membership === null) throw new TypeError('transact() requires the group option')
    if (this.#membership.isAtMostOnce) throw new TypeError("transact() cannot be used with delivery: 'at-most-once'")
    if (isolation === 'uncommitted') throw new TypeError("transact() cannot be used with isolation: 'uncommitted'")
    if (transports?.includes('poll') === false) throw new TypeError("transact() requires 'poll' in transports")
    if (this.#running !== null) throw new TypeError('transact() must be called before the consumer is opened')
    this.#transports = ['poll']
    this.#membership.isTransactional = true
    return this.#membership
  }

  /** Pauses delivery. The consumer continues to fetch until its prefetch buffer is full. */
  pause(): void {
    this.#inbox.isPaused = true
  }

  /** Resumes delivery after {@link Consumer.pause}. */
  resume(): void {
    this.#inbox.isPaused = false
  }

  /**
   * Closes the consumer. Processing of the current record or batch may finish first. If the consumer is in a group, it
   * then commits its offsets. Finally, the loop or `run` ends.
   */
  close(): void {
    this.#closing.abort()
    this.#end(null)
    this.resume()
    if (!this.#isIterating) this.#resolveStopped()
  }

  /** Closes the consumer at the end of an `await using` block, and waits until it has disconnected and left its group. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.close()
    await this.#running
  }

  #start(): void {
    this.#running ??= this.#run()
  }

  async #run(): Promise<void> {
    await this.#maintainConnection()
    // If the consumer is still a group member after losing its connection, leave the group explicitly. Otherwise the
    // other members would have to wait for `sessionMs`.
    if (this.#membership?.isJoined === true) await leaveGroup(this.#context, this.#membership)
  }

  #end(error: unknown): void {
    this.#inbox.end(error)
    this.#rejectOpened(
      error ?? new NaruError('closed', 'The consumer is closed', { outcome: 'none', retryable: false }),
    )
  }

  /** Connects and reconnects until the consumer is closed or fails with a non-retryable error. */
  async #maintainConnection(): Promise<void> {
    const { signal } = this.#closing
    const { brokers } = this.#context
    const backoff = new Backoff(RETRY_FIRST_MS, RETRY_LONGEST_MS)
    let failures = 0
    while (!signal.aborted) {
      const error = await this.#connect(signal)
      if (this.#membership !== null && isMemberRemoved(error)) this.#membership.isJoined = false
      if (signal.aborted) return
      if (error instanceof NaruError && !error.retryable && this.#membership?.mayRejoin(error) !== true) {
        return this.#end(error)
      }
      // Below feature level 6, a WebSocket member must connect to the group coordinator. HTTP requests need no
      // redirect.
      if (brokers.followLeaderHint(error)) {
        this.#isOpen = false
        await sleep(backoff.next(), signal)
        continue
      }
      this.#notifyInterrupted(error)
      if (this.#isOpen) {
        // Reset the backoff only after a stable connection, so that repeated immediate disconnects are retried less
        // often.
        if (Date.now() - this.#openedAtMs > RETRY_LONGEST_MS) backoff.reset()
        failures = 0
      } else if (error instanceof NaruError && error.problem !== null) {
        // The transport works but this broker rejected the request, so try another broker.
        brokers.markFailed(brokers.url)
      } else if (brokers.usesLeaderHint || ++failures >= ATTEMPTS_PER_TRANSPORT) {
        if (!brokers.usesLeaderHint) this.#transportIndex = (this.#transportIndex + 1) % this.#transports.length
        failures = 0
        brokers.markFailed(brokers.url)
      }
      this.#isOpen = false
      await sleep(backoff.next(), signal)
    }
  }

  /** Calls `onInterrupted`. If it throws, the consumer stops and the consumer loop rethrows the error. */
  #notifyInterrupted(error: unknown): void {
    if (this.#inbox.hasEnded) return
    const fail = (thrown: unknown): void => this.#end(thrown)
    try {
      const result = this.#options.onInterrupted?.(error)
      if (result !== undefined) Promise.resolve(result).catch(fail)
    } catch (thrown) {
      fail(thrown)
    }
  }

  /** Runs one connection and returns the error that ended it. */
  async #connect(signal: AbortSignal): Promise<unknown> {
    try {
      await FEEDS[this.#transports[this.#transportIndex]](this.#context, signal)
      return new Error('the connection was closed')
    } catch (error) {
      if (!(error instanceof RecordExceedsFrameSizeError)) return error
      if (this.#membership !== null) return this.#fallBack(error)
    }
    try {
      await pollOnce(this.#context, signal)
      return new Error(
        'a record was too large for a WebSocket frame, so the consumer fetched it over HTTP and is reconnecting',
      )
    } catch (error) {
      return error
    }
  }

  /** Switches to HTTP polling, because a record is too large for a WebSocket frame. */
  #fallBack(error: RecordExceedsFrameSizeError): Error {
    const pollAt = this.#transports.indexOf('poll')
    if (pollAt < 0) return new NaruError('record-too-large', error.message, { outcome: 'none', retryable: false })
    this.#transportIndex = pollAt
    return error
  }

  /**
   * Called when a connection to the broker opens. `cursor` is the position from which to resume if this connection ends
   * before any record arrives.
   */
  #opened(cursor: string | null): void {
    if (!this.#isOpen) {
      this.#connections++
      this.#openedAtMs = Date.now()
    }
    this.#isOpen = true
    if (cursor !== null) this.#setResumeCursor(cursor)
    this.#resolveOpened()
  }

  #setResumeCursor(cursor: string): void {
    if (!this.#inbox.hasEnded) this.#inbox.cursor = cursor
  }
}

/** Whether the input of a failed transaction should be consumed again, by this member or another. */
function shouldConsumeAgain(error: unknown, { records }: RecordBatch): boolean {
  if (!(error instanceof NaruError)) return false
  if (error.retryable || TRANSACTION_INVALIDATED_CODES.has(error.code)) return true
  // If an input topic or partition was deleted during processing, the group continues without it.
  return DELETED_INPUT_CODES.has(error.code) && records.some(({ topic }) => topic === error.problem?.['topic'])
}

/** Validates the prefetch limits. With a limit of zero, no record would ever be requested. */
function checkPrefetch({ prefetchRecords = 1, prefetchBytes = 1 }: ConsumerOptions): void {
  for (const [name, value] of Object.entries({ prefetchRecords, prefetchBytes })) {
    if (!(Number.isSafeInteger(value) && value >= 1))
      throw new TypeError(`${name} must be a positive integer, got ${value}`)
  }
}

/** Returns the transports that are usable with this runtime and these options, in the order to try them. */
function usableTransports({ transports, group }: ConsumerOptions): readonly Transport[] {
  const requested = transports ?? ['websocket', 'events', 'poll']
  const supported = requested.filter((transport) => transport !== 'websocket' || hasWebSocket())
  // Group members cannot use server-sent events, which provide no way to commit.
  const usable = group === undefined ? supported : supported.filter((transport) => transport !== 'events')
  if (usable.length === 0)
    throw new TypeError(
      `transports: none of [${requested.join(', ')}] is usable. The websocket transport requires a runtime ` +
        'with WebSocket support. The events transport cannot be used with the group option.',
    )
  return usable
}
