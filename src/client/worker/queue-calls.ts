// The HTTP requests that a worker sends to its queue. All are safe to retry: acknowledgements are idempotent, and
// records in a lost response are redelivered when their leases expire.

import type { Received } from '../../../openapi/client/index.ts'
import { Backoff, sleep } from '../backoff.ts'
import { type BrokerResponse, BrokerSelector, type ApiKeySource } from '../brokers.ts'
import { type RecordValueParser, parseWithValueParser } from '../consumer/value-parser.ts'
import { NaruError } from '../naru-error.ts'
import { StopController, type StopSignal } from '../stop.ts'

const REQUEST_TIMEOUT_MS = 30_000
const WAIT_S = 20
/** Maximum number of receipts that the broker accepts in one request. */
export const RECEIPTS_PER_REQUEST_MAX = 1_000

export interface QueueApiClientOptions {
  /** One or more broker URLs. The worker fails over between them. */
  readonly brokers: string | readonly string[]
  /** API key or JWT, if the cluster requires authentication. A function is called for each request. */
  readonly key?: ApiKeySource
  /** The topic that the queue belongs to. */
  readonly topic: string
  /** The name of the queue. The queue must already exist. */
  readonly queue: string
  /** Parses each JSON value. If it throws, the job fails. Default: `JSON.parse`, which rounds integers above 2^53. */
  readonly parse?: RecordValueParser
}

export class QueueApiClient {
  readonly #brokers: BrokerSelector
  readonly #path: string
  readonly #read: (text: string) => unknown

  constructor({ brokers, key, topic, queue, parse }: QueueApiClientOptions) {
    this.#brokers = new BrokerSelector(brokers, key)
    this.#path = `/v1/topics/${encodeURIComponent(topic)}/queues/${encodeURIComponent(queue)}`
    this.#read = parse === undefined ? JSON.parse : (text) => parseWithValueParser(text, parse)
  }

  /** Long-polls for records. Returns an empty list if the poll times out or `stopping` aborts. */
  async receive(limit: number, leaseMs: number, stopping: StopSignal): Promise<Received['records']> {
    const query = { limit, lease: `${leaseMs}ms`, wait: `${WAIT_S}s` }
    const response = await this.#request('/receive', { query }, REQUEST_TIMEOUT_MS + WAIT_S * 1_000, stopping)
    return response === null ? [] : (response as Received).records
  }

  /**
   * Acknowledges, rejects or extends leases, and returns the receipts whose leases were lost. Retries across brokers
   * until one responds or `shouldGiveUp` returns true.
   */
  async settle(
    operation: 'ack' | 'nack' | 'extend',
    body: { receipts: string[] },
    shouldGiveUp: () => boolean,
  ): Promise<string[]> {
    const init = { body, headers: { 'content-type': 'application/json' } }
    try {
      await this.#request(`/${operation}`, init, REQUEST_TIMEOUT_MS, new StopController(), shouldGiveUp)
      return []
    } catch (error) {
      if (!(error instanceof NaruError) || error.code !== 'lease-lost') throw error
      return error.problem!['lost'] as string[]
    }
  }

  /**
   * Sends a request, and retries it until it succeeds or fails with a non-retryable error. Returns null if `stopping`
   * aborts.
   */
  async #request(
    path: string,
    init: object,
    timeoutMs: number,
    stopping: StopSignal,
    shouldGiveUp = (): boolean => false,
  ): Promise<unknown> {
    const backoff = new Backoff(50, 2_000)
    while (!stopping.aborted) {
      const { url } = this.#brokers
      const response = await this.#requestOnce(path, init, timeoutMs, stopping)
      if (response.kind === 'done') {
        this.#brokers.switchToLeader(response.leaderUrl)
        return this.#read(response.data)
      }
      if (stopping.aborted) break
      const failure =
        response.kind === 'lost' ? this.#brokers.unreachableError(response.error) : NaruError.of(response.problem)
      if (!failure.retryable || shouldGiveUp()) throw failure
      if (this.#brokers.followLeaderHint(failure)) continue
      // Another broker may be able to serve the request.
      this.#brokers.markFailed(url)
      await sleep(backoff.next(response.kind === 'refused' ? response.retryAfterMs : 0), stopping)
    }
    return null
  }

  #requestOnce(path: string, init: object, timeoutMs: number, stopping: StopSignal): Promise<BrokerResponse<string>> {
    return this.#brokers.request(timeoutMs, stopping, (client, signal) =>
      client.post<{ 200: string }>({ url: this.#path + path, ...init, parseAs: 'text', signal }),
    )
  }
}
