// An HTTP client for a cluster under fault injection. It retries a failed or timed-out request on any broker, until the
// client is closed.

import { startRetries } from '../../support/retry-deadline.ts'

export interface JsonHttpResponse {
  readonly status: number
  readonly json: Record<string, unknown>
}

const RESPONSE_TIMEOUT_MS = 20_000
const RETRY_DELAY_MS = 30

export class RetryingHttpClient {
  readonly #url: () => string
  readonly #over = new AbortController()

  constructor(url: () => string) {
    this.#url = url
  }

  get isOver(): boolean {
    return this.#over.signal.aborted
  }

  /** Aborts the requests in flight and makes every later call throw. */
  end(): void {
    this.#over.abort(new Error('the client has stopped'))
  }

  /** Retries the request until a JSON response arrives, and returns that response whatever its status. */
  async answered(
    method: string,
    path: string,
    body: object | null,
    headers: Record<string, string> = { 'content-type': 'application/json' },
  ): Promise<JsonHttpResponse> {
    const backOff = startRetries(`${method} ${path}`)
    for (;;) {
      this.#over.signal.throwIfAborted()
      try {
        const signal = AbortSignal.any([this.#over.signal, AbortSignal.timeout(RESPONSE_TIMEOUT_MS)])
        const sent = body === null ? {} : { body: JSON.stringify(body), headers }
        const response = await fetch(`${this.#url()}${path}`, { method, signal, ...sent })
        return { status: response.status, json: (await response.json()) as JsonHttpResponse['json'] }
      } catch {
        await backOff(RETRY_DELAY_MS)
      }
    }
  }

  /** Retries the request until the response has the given status. */
  async until(status: number, method: string, path: string, body: object): Promise<void> {
    const backOff = startRetries(`${method} ${path}`)
    while ((await this.answered(method, path, body)).status !== status) await backOff(RETRY_DELAY_MS)
  }
}
