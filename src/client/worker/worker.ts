// The queue worker. It processes up to `concurrency` jobs at a time.
//
//   await new Worker({ brokers, topic: 'mail', queue: 'send' }).run(async ({ value }) => …)
//
// A job is acknowledged if the handler returns. If the handler throws, the job is rejected with the error message as
// the reason, retried later, and dead-lettered after the queue's maximum attempts. Leases are extended while the
// handler runs. If the worker crashes, its jobs are redelivered to other workers.

import { type ConsumedRecord, toConsumedRecord } from '../consumer/consumed-record.ts'
import { UnreadableValue } from '../consumer/value-parser.ts'
import { StopController } from '../stop.ts'
import { errorMessageOf } from '../brokers.ts'
import { WorkerLease } from './lease.ts'
import { QueueApiClient, type QueueApiClientOptions, RECEIPTS_PER_REQUEST_MAX } from './queue-calls.ts'

/** Options for {@link Worker}. */
export interface WorkerOptions extends QueueApiClientOptions {
  /** Maximum number of jobs to process concurrently, from 1 to 1,000. Default: 1. */
  concurrency?: number
  /**
   * The lease duration. The worker extends leases automatically while jobs run. If the worker crashes, its jobs are
   * redelivered after this time. Default: 30 seconds.
   */
  leaseMs?: number
  /**
   * Called when the handler throws, or when a completed job could not be acknowledged and may be redelivered. If this
   * callback throws, the worker stops and `run` rejects with that error.
   */
  onFailed?: (error: unknown, record: Job) => unknown
}

/** A record delivered from a queue. */
export interface Job extends ConsumedRecord {
  /** The delivery attempt, starting at 1. */
  readonly attempt: number
}

/**
 * A job handler. If it returns, the job is acknowledged. If it throws, the job is retried according to the settings of
 * the queue. `signal` aborts if the lease is lost, after which another worker may receive the job.
 */
export type Work = (record: Job, signal: AbortSignal) => unknown

/** Maximum length of the failure reason sent with a nack. */
const REASON_CHARS_MAX = 200

/** A pending acknowledgement and the callbacks that report its result. */
interface PendingAck {
  readonly receipt: string
  readonly settled: (isLost: boolean) => void
  readonly failed: (error: unknown) => void
}

interface Thrown {
  readonly error: unknown
}

/**
 * Processes jobs from a queue with at-least-once delivery. A failed job is retried after the backoff of the queue, and
 * is dead-lettered after `attemptsMax` attempts.
 *
 * @example
 * const worker = new Worker({ brokers, topic: 'mail', queue: 'send', concurrency: 10 })
 * await worker.run(async ({ value }, signal) => sendMail(value, { signal }))
 */
export class Worker {
  readonly #options: WorkerOptions
  readonly #calls: QueueApiClient
  readonly #concurrency: number
  readonly #leaseMs: number
  /** Stops the receive loop. Jobs in progress continue. */
  readonly #closing = new StopController()
  /** The leases of the jobs in progress, by receipt. */
  readonly #leases = new Map<string, WorkerLease>()
  readonly #working = new Set<Promise<void>>()
  readonly #acks: PendingAck[] = []
  #isAcking = false
  /** The first error thrown by `onFailed`. */
  #thrown: Thrown | null = null
  #running: Promise<void> | null = null

  /** @throws {TypeError} If `brokers` or `concurrency` is invalid. */
  constructor(options: WorkerOptions) {
    const { concurrency = 1, leaseMs = 30_000 } = options
    if (!Number.isInteger(concurrency) || concurrency < 1 || concurrency > RECEIPTS_PER_REQUEST_MAX) {
      throw new TypeError(
        `concurrency must be an integer between 1 and ${RECEIPTS_PER_REQUEST_MAX}, got ${concurrency}`,
      )
    }
    this.#options = options
    this.#calls = new QueueApiClient(options)
    this.#concurrency = concurrency
    this.#leaseMs = leaseMs
  }

  /**
   * Calls `work` for each job, and resolves after the worker is closed. Rejects with a `NaruError` on a non-retryable
   * error, for example if the queue does not exist.
   *
   * @throws {TypeError} If it is called more than once.
   */
  run(work: Work): Promise<void> {
    if (this.#running !== null) throw new TypeError('run() can be called only once per Worker')
    return (this.#running = this.#run(work))
  }

  /** Stops receiving jobs, and resolves when the jobs in progress have finished. */
  async close(): Promise<void> {
    this.#stopReceiving()
    await this.#running?.catch(() => {})
  }

  async #run(work: Work): Promise<void> {
    const extending = setInterval(() => void this.#extend(), this.#leaseMs / 3)
    try {
      while (!this.#closing.aborted) {
        const free = this.#concurrency - this.#working.size
        if (free === 0) {
          await Promise.race(this.#working)
          // Jobs that one response acknowledges finish at the same time. Yield to the event loop until all have
          // finished, so that one receive request can fetch new jobs for all the free slots.
          await new Promise((resolve) => setTimeout(resolve))
          continue
        }
        for (const record of await this.#calls.receive(free, this.#leaseMs, this.#closing)) {
          const working = this.#processJob(record.receipt!, toConsumedRecord(record, this.#options.topic) as Job, work)
          this.#working.add(working)
          void working.finally(() => this.#working.delete(working))
        }
      }
    } finally {
      this.#stopReceiving()
      await Promise.all(this.#working)
      clearInterval(extending)
    }
    if (this.#thrown !== null) throw this.#thrown.error
  }

  #stopReceiving(): void {
    this.#closing.abort(new Error('the worker was closed'))
  }

  /** Runs one job and settles it. Never rejects: a failure is reported to `onFailed` and the record is redelivered. */
  async #processJob(receipt: string, record: Job, work: Work): Promise<void> {
    const lease = new WorkerLease(this.#leaseMs)
    this.#leases.set(receipt, lease)
    const failure = await runHandler(work, record, lease.signal)
    if (failure === null) await this.#finish(receipt, record)
    else await Promise.all([this.#reportFailure(failure.error, record), this.#nack(receipt, failure.error)])
    lease.end()
    this.#leases.delete(receipt)
  }

  /** Acknowledges a completed job. If the acknowledgement fails, the error is reported but no nack is sent. */
  async #finish(receipt: string, record: Job): Promise<void> {
    try {
      if (await this.#ack(receipt))
        throw new Error('the lease expired before the job was acknowledged, so the job may be redelivered')
    } catch (error) {
      await this.#reportFailure(error, record)
    }
  }

  async #reportFailure(error: unknown, record: Job): Promise<void> {
    try {
      await this.#options.onFailed?.(error, record)
    } catch (thrown) {
      this.#thrown ??= { error: thrown }
      this.#stopReceiving()
    }
  }

  async #nack(receipt: string, error: unknown): Promise<void> {
    const reason = errorMessageOf(error).slice(0, REASON_CHARS_MAX)
    // Remove unpaired UTF-16 surrogates from the reason. They can come from the original error message or from
    // truncating it.
    const body = { receipts: [receipt], reason: reason.replace(/\p{Surrogate}/gu, '') }
    await this.#calls.settle('nack', body, this.#giveUpPredicate()).catch(() => {})
  }

  /**
   * Returns a predicate for abandoning retries. It is true once the worker is closed and one lease duration has passed
   * since this call.
   */
  #giveUpPredicate(): () => boolean {
    const untilMs = Date.now() + this.#leaseMs
    return () => this.#closing.aborted && Date.now() >= untilMs
  }

  /**
   * Acknowledges a record and resolves to whether its lease was lost. Acknowledgements made while a request is in
   * flight are batched into the next one.
   */
  #ack(receipt: string): Promise<boolean> {
    return new Promise((settled, failed) => {
      this.#acks.push({ receipt, settled, failed })
      if (!this.#isAcking) void this.#sendAcks()
    })
  }

  async #sendAcks(): Promise<void> {
    this.#isAcking = true
    while (this.#acks.length > 0) {
      const acks = this.#acks.splice(0, RECEIPTS_PER_REQUEST_MAX)
      try {
        const receipts = acks.map(({ receipt }) => receipt)
        const lost = new Set(await this.#calls.settle('ack', { receipts }, this.#giveUpPredicate()))
        for (const { receipt, settled } of acks) settled(lost.has(receipt))
      } catch (error) {
        for (const { failed } of acks) failed(error)
      }
    }
    this.#isAcking = false
  }

  async #extend(): Promise<void> {
    const receipts = [...this.#leases.keys()]
    if (receipts.length === 0) return
    const body = { receipts, leaseMs: this.#leaseMs }
    const untilMs = Date.now() + this.#leaseMs
    const lost = await this.#calls.settle('extend', body, () => Date.now() >= untilMs).catch(() => null)
    // No broker responded to the lease extension. Each lease will be marked as lost when its local timer expires.
    if (lost === null) return
    for (const receipt of receipts) {
      const lease = this.#leases.get(receipt)
      if (lost.includes(receipt)) lease?.lose()
      else lease?.extend(this.#leaseMs)
    }
  }
}

/** Runs the job handler. Returns the thrown error, or null on success. */
async function runHandler(work: Work, record: Job, signal: AbortSignal): Promise<Thrown | null> {
  try {
    if (record.value instanceof UnreadableValue) throw record.value.error
    await work(record, signal)
    return null
  } catch (error) {
    return { error }
  }
}
