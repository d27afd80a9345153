// The client's error type. `code` identifies the failure, and `outcome` reports whether the request was applied.

import type { Problem } from '../../openapi/client/index.ts'
import { isPrerenderBailout } from './host-fetch.ts'

/**
 * The effect of a failed request. `none`: nothing was applied, so it is safe to retry. `partial`: only part of the
 * request was applied. `unknown`: the request may or may not have been applied.
 */
export type Outcome = 'none' | 'partial' | 'unknown'

/**
 * Error codes raised by the client itself. All other codes come from the broker.
 *
 * - `buffer-full`: too many records are waiting for space in the producer's buffer.
 * - `callback-failed`: `onCompleted` or `onFailed` has thrown. This code is used only for warnings.
 * - `close-incomplete`: a closing consumer has not finished its current record, or the process is exiting with unsent
 *   records. This code is used only for warnings.
 * - `closed`: the producer, consumer or transaction is closed.
 * - `commit-failed`: a group member could not commit processed records, so they will be delivered again.
 * - `delay-shortened`: a handler asked for a longer delay than the broker allows. This code is used only for warnings.
 * - `delivery-timeout`: the broker did not acknowledge the write within `deliveryTimeoutMs`.
 * - `search-truncated`: `from: 'last:N'` may have missed older matches.
 * - `ignored-option`: an option has no effect. This code is used only for warnings.
 * - `invalid-push`: a push request has no valid signature, or is too old.
 * - `invalid-record`: the record failed validation, so it was not sent or not passed to the application.
 * - `job-at-risk`: retention may delete a job before its next attempt, an aborted job was acknowledged, a job's
 *   download outlasted its lease, `onDead` has failed, final jobs share a rate limit with their batches, or a `JobQueue`
 *   call may not have done what you intended.
 *   This code is used only for warnings.
 * - `job-expired`: a dead job was not retried, because its TTL has ended.
 * - `job-failed`: an attempt has failed in a worker without `onFailed`. This code is used only for warnings.
 * - `missing-polyfill`: the runtime lacks a web standard that the client needs.
 * - `progress-unavailable`: the progress of a job cannot be stored or read. This code is used only for warnings.
 * - `result-not-stored`: a job has completed, but its result was too large or could not be serialized.
 * - `unreachable`: no broker responded.
 * - `value-incomplete`: an object such as a `Map` was stored as `{}`. This code is used only for warnings.
 */
export type ClientCode =
  | 'buffer-full'
  | 'callback-failed'
  | 'close-incomplete'
  | 'closed'
  | 'commit-failed'
  | 'delay-shortened'
  | 'delivery-timeout'
  | 'ignored-option'
  | 'search-truncated'
  | 'invalid-push'
  | 'invalid-record'
  | 'job-at-risk'
  | 'job-expired'
  | 'job-failed'
  | 'missing-polyfill'
  | 'progress-unavailable'
  | 'result-not-stored'
  | 'unreachable'
  | 'value-incomplete'

/**
 * The error type for failed operations. Switch on `code`, and check `retryable` and `outcome` before you retry.
 * Invalid options throw a `TypeError` instead.
 */
export class NaruError extends Error {
  override readonly name = 'NaruError'
  /** Stable, machine-readable error code, such as `unknown-topic`. */
  readonly code: ClientCode | Problem['code']
  /** Whether the failed request had any effect. */
  readonly outcome: Outcome
  /** Whether the same request may succeed if it is retried. */
  readonly retryable: boolean
  /** The error response from the broker (RFC 9457), including its extra fields. Null if there was none. */
  readonly problem: Problem | null

  constructor(
    code: ClientCode | Problem['code'],
    message: string,
    about: { outcome: Outcome; retryable: boolean; problem?: Problem | null; cause?: unknown },
  ) {
    super(message, about.cause === undefined ? undefined : { cause: about.cause })
    this.code = code
    this.outcome = about.outcome
    this.retryable = about.retryable
    this.problem = about.problem ?? null
    // Next.js fails its build unless it recognizes its own error by this field.
    if (isPrerenderBailout(about.cause)) Object.assign(this, { digest: about.cause.digest })
  }

  /** Creates an error from the error response of a broker. */
  static of(problem: Problem, outcome: Outcome = problem.outcome): NaruError {
    const { code, retryable, title, detail } = problem
    return new NaruError(code, `${title}: ${detail} (${code})`, { outcome, retryable, problem })
  }
}

/** Returns the error itself if it has this outcome, and otherwise a copy that has. */
export function withOutcome(error: NaruError, outcome: Outcome): NaruError {
  const { code, message, retryable, problem, cause } = error
  return error.outcome === outcome ? error : new NaruError(code, message, { outcome, retryable, problem, cause })
}
