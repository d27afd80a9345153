// Repeats the requests of commands that must outlast a restart or an election.

import { type ApiClient, BrokerResponseError } from './api-client.ts'
import { parseJsonPreservingNumbers } from './exact-json.ts'

const RETRY_TIMEOUT_MS = 30_000
const RETRY_DELAY_MS = 200

/** Sends an idempotent request, and repeats it while the broker reports a temporary error. */
export async function callWithRetries<Result>(
  api: ApiClient,
  method: string,
  path: string,
  body?: object,
): Promise<Result> {
  const deadline = performance.now() + RETRY_TIMEOUT_MS
  for (;;) {
    try {
      return await api.call<Result>(method, path, body, parseJsonPreservingNumbers)
    } catch (error) {
      if (!(error instanceof BrokerResponseError && error.isRetryable) || performance.now() > deadline) throw error
      await Bun.sleep(RETRY_DELAY_MS)
    }
  }
}
