// Sends one API request with failover and retries.

import type { Client } from '../../openapi/client/client/index.ts'
import { Backoff, sleep } from './backoff.ts'
import type { BrokerSelector } from './brokers.ts'
import { NaruError } from './naru-error.ts'
import type { StopSignal } from './stop.ts'

/** The arguments that every generated call receives. */
interface RequestArguments {
  readonly client: Client
  readonly signal: AbortSignal
}

export type Send<Data> = (
  request: RequestArguments,
) => Promise<{ data?: Data | undefined; error?: unknown; response?: Response }>

/** A request that may have taken effect is retried only if it is idempotent. `owner` names the caller in errors. */
export async function requestWithRetries<Data>(
  brokers: BrokerSelector,
  stopping: StopSignal,
  send: Send<Data>,
  { isIdempotent, deadlineMs, owner }: { isIdempotent: boolean; deadlineMs: number; owner: string },
): Promise<Data> {
  const backoff = new Backoff(50, 2_000)
  let isUncertain = false
  while (!stopping.aborted) {
    const { url } = brokers
    const response = await brokers.request(deadlineMs - Date.now(), stopping, (client, signal) =>
      send({ client, signal }),
    )
    if (response.kind === 'done') return response.data
    // A rejected retry does not prove that an earlier attempt was not applied.
    const error: NaruError =
      response.kind === 'lost'
        ? brokers.unreachableError(response.error)
        : NaruError.of(response.problem, isUncertain ? 'unknown' : response.problem.outcome)
    isUncertain ||= error.outcome !== 'none'
    if (stopping.aborted) break
    const waitMs = backoff.next(response.kind === 'refused' ? response.retryAfterMs : 0)
    if (!error.retryable || (isUncertain && !isIdempotent) || Date.now() + waitMs >= deadlineMs) throw error
    if (response.kind === 'refused') brokers.markFailed(url)
    await sleep(waitMs, stopping)
  }
  throw new NaruError('closed', `The ${owner} is closed`, {
    outcome: isUncertain ? 'unknown' : 'none',
    retryable: false,
  })
}
