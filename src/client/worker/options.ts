// The public types of the queue worker, and the validation of its options.

import { limits } from '../../core/base/index.ts'
import type { ApiKeySource } from '../brokers.ts'
import type { ConsumedRecord } from '../consumer/consumed-record.ts'
import type { RecordValueParser } from '../consumer/value-parser.ts'
import { checkSchemaOption, type StandardSchema } from '../schema.ts'

/** A record delivered from a queue. `T` is the type of its value. */
export interface Job<T = unknown> extends ConsumedRecord<T> {
  /** The delivery attempt, starting at 1. */
  readonly attempt: number
  /** The queue that delivered the job. A `Worker` always sets it. */
  readonly queue?: string
}

/**
 * A job handler. If it returns, the job is acknowledged. If it throws, the job is retried according to the settings of
 * the queue. `signal` aborts if the job exceeds `timeoutMs`, if the deadline of `close` passes, or if the lease is lost.
 * The handler should then stop, because another worker may receive the job.
 */
export type Work<T = unknown> = (record: Job<T>, signal: AbortSignal) => unknown

/** Identifies a queue. */
export interface QueueAddress {
  /** The topic that the queue belongs to. */
  readonly topic: string
  /** The name of the queue. The queue must already exist. */
  readonly queue: string
}

/** The options that do not depend on the number of queues. */
export interface CommonWorkerOptions<T = unknown> {
  /** One or more broker URLs. The worker fails over between them. */
  readonly brokers: string | readonly string[]
  /**
   * API key or JWT, if the cluster requires authentication. You can also pass a function that returns it. The function
   * may be async and is called for each request.
   */
  readonly key?: ApiKeySource
  /** Parses each JSON value. If it throws, the job fails. Default: `JSON.parse`, which rounds integers above 2^53. */
  readonly parse?: RecordValueParser
  /**
   * A Standard Schema, such as a zod schema. The handler receives its output. A job that does not match is marked as
   * dead without a retry. Default: no validation.
   */
  schema?: StandardSchema<unknown, T>
  /** Maximum number of jobs to process concurrently, from 1 to 1,000. Default: 1. */
  concurrency?: number
  /**
   * The lease duration. The worker extends leases automatically while jobs run. If the worker crashes, its jobs are
   * redelivered after this time. Default: the `leaseMs` setting of the queue.
   */
  leaseMs?: number
  /** Time limit for each job. When it passes, the handler's signal aborts and the attempt fails. Default: no limit. */
  timeoutMs?: number
  /**
   * Called after the broker has acknowledged a completed job, with the handler's return value. If this callback throws,
   * the worker stops and `run` rejects with that error.
   */
  onCompleted?: (result: unknown, record: Job<T>) => unknown
  /**
   * Called when an attempt fails, or when a completed job could not be acknowledged and may be redelivered. The value
   * of the record may not match `schema`. If this callback throws, the worker stops and `run` rejects with that error.
   */
  onFailed?: (error: unknown, record: Job) => unknown
}

/** Options for a {@link Worker} that processes one queue. */
export interface WorkerOptions<T = unknown> extends CommonWorkerOptions<T>, QueueAddress {}

/** Options for a {@link Worker} that processes several queues. */
export interface MultiQueueWorkerOptions<T = unknown> extends CommonWorkerOptions<T> {
  /** The queues, highest priority first. The worker takes jobs from a queue only if the earlier ones have none ready. */
  readonly queues: readonly QueueAddress[]
}

/** The longest delay that `setTimeout` supports. If the delay is longer, `setTimeout` runs the callback immediately. */
export const TIMER_MS_MAX = 2 ** 31 - 1

/**
 * Validates the options and returns the queues in priority order.
 *
 * @throws {TypeError} If an option is invalid.
 */
export function checkWorkerOptions<T>(options: WorkerOptions<T> | MultiQueueWorkerOptions<T>): readonly QueueAddress[] {
  const { concurrency = 1, timeoutMs = 1 } = options
  if (!Number.isInteger(concurrency) || concurrency < 1 || concurrency > limits.QUEUE_RECORDS_MAX) {
    throw new TypeError(`concurrency must be an integer between 1 and ${limits.QUEUE_RECORDS_MAX}, got ${concurrency}`)
  }
  if (!(timeoutMs > 0 && timeoutMs <= TIMER_MS_MAX)) {
    throw new TypeError(`timeoutMs must be between 1 and ${TIMER_MS_MAX}, got ${timeoutMs}`)
  }
  checkSchemaOption(options.schema)
  if ('queues' in options && 'queue' in options) {
    throw new TypeError('The "queue" and "queues" options cannot be used together')
  }
  const queues = 'queues' in options ? options.queues : [options]
  if (queues.length === 0) throw new TypeError('The "queues" option must contain at least one queue')
  if (queues.some(({ topic, queue }) => topic === undefined || queue === undefined)) {
    throw new TypeError('Set "topic" and "queue", or set "queues" to a list of { topic, queue } objects')
  }
  return queues
}
