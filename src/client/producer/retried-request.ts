// Retries a request until its outcome is known. The request carries a unique id, so the broker applies it only once.

import { Backoff, sleep } from '../backoff.ts'
import { type BrokerResponse, toBrokerResponse, type BrokerSelector, errorMessageOf } from '../brokers.ts'
import { NaruError } from '../naru-error.ts'
import type { StopSignal } from '../stop.ts'
import { withRequestTimeout } from '../request-timeout.ts'

export interface RetriedRequestContext {
  readonly brokers: BrokerSelector
  readonly settings: { readonly deliveryTimeoutMs: number; readonly requestTimeoutMs: number }
  readonly stopping: StopSignal
  /** When the retries end. Default: after `deliveryTimeoutMs`. */
  readonly deadlineMs?: number
  requested(isRetry: boolean): void
}

const RETRY_FIRST_MS = 50
const RETRY_LONGEST_MS = 2_000
/** Aborting a request makes its outcome unknown, so one that starts just before the deadline still gets this long. */
const ATTEMPT_TIMEOUT_MS_MIN = 2_000

/** Returns the timeout of a request that starts now and must be delivered by `deadlineMs`. */
export function attemptTimeoutMs(requestTimeoutMs: number, deadlineMs: number): number {
  return Math.min(requestTimeoutMs, Math.max(deadlineMs - Date.now(), ATTEMPT_TIMEOUT_MS_MIN))
}

/**
 * Sends an idempotent request with retries. Rejects on a non-retryable error or after `deliveryTimeoutMs`. `operation`
 * describes the request in error messages.
 */
export async function sendWithRetries<Data>(
  context: RetriedRequestContext,
  operation: string,
  send: (signal: AbortSignal) => Parameters<typeof toBrokerResponse<Data>>[0],
): Promise<Data> {
  const { brokers, settings, stopping } = context
  const deadlineMs = context.deadlineMs ?? Date.now() + settings.deliveryTimeoutMs
  const backoff = new Backoff(RETRY_FIRST_MS, RETRY_LONGEST_MS)
  let isUncertain = false
  for (let isRetry = false; ; isRetry = true) {
    context.requested(isRetry)
    const { url } = brokers
    // A retry gets the full timeout, because the network may just be slow.
    const watched = isUncertain ? null : brokers.urlToMonitor(url)
    const response = await withRequestTimeout(
      attemptTimeoutMs(settings.requestTimeoutMs, deadlineMs),
      stopping,
      (signal) => toBrokerResponse(send(signal)),
      watched,
    )
    if (!stopping.aborted) brokers.observe(response)
    if (response.kind === 'done') return response.data
    if (response.kind === 'lost') {
      isUncertain = true
      brokers.markFailed(url)
    } else {
      if (response.problem.outcome !== 'none') isUncertain = true
      // The broker may reject a retry before it checks for a duplicate request id. An earlier attempt may therefore
      // have been applied, even though this one was rejected.
      if (!response.problem.retryable) throw NaruError.of(response.problem, isUncertain ? 'unknown' : 'none')
    }
    const waitMs = backoff.next(
      response.kind === 'refused' && response.problem.code !== 'topic-resizing' ? response.retryAfterMs : 0,
    )
    const isInTime = Date.now() + waitMs < deadlineMs
    if (isInTime) await sleep(waitMs, stopping)
    if (!isInTime || stopping.aborted) throw deliveryTimeoutError(response, isUncertain, context, operation)
  }
}

function deliveryTimeoutError(
  response: Exclude<BrokerResponse<unknown>, { kind: 'done' }>,
  isUncertain: boolean,
  { settings, stopping, brokers }: RetriedRequestContext,
  operation: string,
): NaruError {
  const reason = response.kind === 'refused' ? NaruError.of(response.problem) : brokers.unreachableError(response.error)
  const why = stopping.aborted
    ? `The producer was closed before the ${operation} completed`
    : `The ${operation} timed out after ${settings.deliveryTimeoutMs} ms`
  const lastError = errorMessageOf(reason)
  const advice = isUncertain
    ? `The request may have been applied, so check whether it took effect before you retry. Last error: ${lastError}`
    : `The request was not applied, so it is safe to retry. Last error: ${lastError}`
  return new NaruError(stopping.aborted ? 'closed' : 'delivery-timeout', `${why}. ${advice}`, {
    outcome: isUncertain ? 'unknown' : 'none',
    retryable: true,
    problem: reason.problem,
    cause: reason,
  })
}
