// The HTTP requests that a worker sends to one queue. Requests that settle jobs, such as acknowledgements, are
// idempotent and are retried here. A receive request is not retried here, because the worker recalculates how many jobs
// it needs before each one.

import type { Queue, QueueNack, Received } from '../../../openapi/client/index.ts'
import { Backoff, sleep } from '../backoff.ts'
import { BrokerSelector } from '../brokers.ts'
import { parseWithValueParser } from '../consumer/value-parser.ts'
import { NaruError } from '../naru-error.ts'
import type { StopSignal } from '../stop.ts'
import { ClientWarnings } from '../warnings.ts'
import type { CommonWorkerOptions, QueueAddress } from './options.ts'
import { defaultWorkerName } from './worker-name.ts'

const REQUEST_TIMEOUT_MS = 30_000
const JSON_HEADERS = { 'content-type': 'application/json' }

export interface ReceiveRequest {
  readonly limit: number
  readonly leaseMs: number
  readonly waitMs: number
  /** The body of an acknowledgement to include in the request. */
  readonly ack?: string | { receipts: string[] }
}

/** A failed request, and the retry delay that the broker requested. */
export class FailedRequest {
  constructor(
    readonly error: NaruError,
    readonly retryAfterMs: number,
  ) {}
}

export class QueueApiClient {
  readonly #brokers: BrokerSelector
  readonly #path: string
  readonly #nameHeader: Readonly<Record<string, string>>
  readonly #readDelivery: (text: string) => unknown
  readonly #stopping: StopSignal
  /** Tracks the retryable errors of this queue. It is not shared, because a success in another queue would reset it. */
  readonly #refusals: ClientWarnings

  /** `stopping` aborts all requests. `outages` is told about requests that get no response. */
  constructor(
    { topic, queue }: QueueAddress,
    { brokers, key, parse, onWarning, name = defaultWorkerName() }: CommonWorkerOptions,
    stopping: StopSignal,
    outages: ClientWarnings,
  ) {
    this.#brokers = new BrokerSelector(brokers, key, outages)
    this.#refusals = new ClientWarnings({ onWarning })
    this.#path = `/v1/topics/${encodeURIComponent(topic)}/queues/${encodeURIComponent(queue)}`
    this.#nameHeader = { 'naru-receiver': name }
    this.#readDelivery = parse === undefined ? JSON.parse : (text) => parseWithValueParser(text, parse)
    this.#stopping = stopping
  }

  /** Returns the queue with its settings. */
  async fetchQueue(stopping: StopSignal): Promise<Queue | FailedRequest> {
    const response = await this.#request('get', '', {}, stopping)
    return response instanceof FailedRequest ? response : (JSON.parse(response) as Queue)
  }

  async receive({ limit, leaseMs, waitMs, ack }: ReceiveRequest): Promise<Received | FailedRequest> {
    const query = { limit, lease: `${leaseMs}ms`, wait: `${waitMs}ms` }
    const init =
      ack === undefined
        ? { query, headers: this.#nameHeader }
        : { query, ...bodyOf(ack), headers: { ...JSON_HEADERS, ...this.#nameHeader } }
    const response = await this.#request('post', '/receive', init, this.#stopping)
    return response instanceof FailedRequest ? response : (this.#readDelivery(response) as Received)
  }

  /**
   * Acknowledges, rejects, postpones or releases jobs, or extends their leases. Returns the receipts whose leases were
   * lost. Retries on the available brokers until one of them responds or `shouldGiveUp` returns true.
   */
  async settle(
    operation: 'ack' | 'nack' | 'postpone' | 'release' | 'extend',
    body: string | QueueNack | { receipts: string[]; leaseMs: number },
    shouldGiveUp: () => boolean,
  ): Promise<readonly string[]> {
    const backoff = createQueueBackoff()
    for (;;) {
      const response = await this.#request(
        'post',
        `/${operation}`,
        { ...bodyOf(body), headers: JSON_HEADERS },
        this.#stopping,
      )
      if (!(response instanceof FailedRequest)) return []
      const { error, retryAfterMs } = response
      if (error.code === 'lease-lost') return error.problem!['lost'] as string[]
      if (!error.retryable || this.#stopping.aborted || shouldGiveUp()) throw error
      await sleep(backoff.next(retryAfterMs), this.#stopping)
    }
  }

  /** Sends one request and returns the response body. After a retryable failure, selects the broker to try next. */
  async #request(
    method: 'get' | 'post',
    path: string,
    init: object,
    stopping: StopSignal,
  ): Promise<string | FailedRequest> {
    const { url } = this.#brokers
    const response = await this.#brokers.request(REQUEST_TIMEOUT_MS, stopping, (client, signal) =>
      client[method]<{ 200: string }>({ url: this.#path + path, ...init, parseAs: 'text', signal }),
    )
    if (response.kind === 'done') {
      this.#refusals.recovered()
      this.#brokers.switchToLeader(response.leaderUrl)
      return response.data
    }
    if (response.kind === 'lost') return new FailedRequest(this.#brokers.unreachableError(response.error), 0)
    const error = NaruError.of(response.problem)
    if (error.retryable) this.#refusals.failed(error)
    if (error.retryable && this.#brokers.followLeaderHint(error)) return new FailedRequest(error, 0)
    if (error.retryable) this.#brokers.markFailed(url)
    return new FailedRequest(error, response.retryAfterMs)
  }
}

/** A string is already JSON. */
function bodyOf(body: string | object): object {
  return typeof body === 'string' ? { body, bodySerializer: null } : { body }
}

/** Returns the backoff for retries of queue requests. */
export function createQueueBackoff(): Backoff {
  return new Backoff(50, 2_000)
}
