// The HTTP requests that a worker sends to its queue. All are safe to retry: acknowledgements are idempotent, and
// records in a lost response are redelivered when their leases expire.

import type { Received } from '../../../openapi/client/index.ts'
import { Backoff, sleep } from '../backoff.ts'
import { type Answer, Brokers, type Key } from '../brokers.ts'
import { type ParseValue, parsedApart } from '../consumer/values-apart.ts'
import { NaruError } from '../naru-error.ts'
import { Stop, type StopSignal } from '../stop.ts'

const REQUEST_MS = 30_000
const WAIT_S = 20
/** Maximum number of receipts that the broker accepts in one request. */
export const RECEIPTS_MAX = 1_000

export interface QueueCallsOptions {
  /** One or more broker URLs. The worker fails over between them. */
  readonly brokers: string | readonly string[]
  /** API key or JWT, if the cluster requires authentication. A function is called for each request. */
  readonly key?: Key
  /** The topic that the queue belongs to. */
  readonly topic: string
  /** The name of the queue. The queue must already exist. */
  readonly queue: string
  /** Parses each JSON value. If it throws, the job fails. Default: `JSON.parse`, which rounds integers above 2^53. */
  readonly parse?: ParseValue
}

export class QueueCalls {
  readonly #brokers: Brokers
  readonly #path: string
  readonly #read: (text: string) => unknown

  constructor({ brokers, key, topic, queue, parse }: QueueCallsOptions) {
    this.#brokers = new Brokers(brokers, key)
    this.#path = `/v1/topics/${encodeURIComponent(topic)}/queues/${encodeURIComponent(queue)}`
    this.#read = parse === undefined ? JSON.parse : (text) => parsedApart(text, parse)
  }

  /** Long-polls for records. Returns an empty list if the poll times out or `stopping` aborts. */
  async receive(limit: number, leaseMs: number, stopping: StopSignal): Promise<Received['records']> {
    const query = { limit, lease: `${leaseMs}ms`, wait: `${WAIT_S}s` }
    const answer = await this.#ask('/receive', { query }, REQUEST_MS + WAIT_S * 1_000, stopping)
    return answer === null ? [] : (answer as Received).records
  }

  /**
   * Acknowledges, rejects or extends leases, and returns the receipts whose leases were lost. Retries across brokers
   * until one responds or `shouldGiveUp` returns true.
   */
  async settle(
    what: 'ack' | 'nack' | 'extend',
    body: { receipts: string[] },
    isOfNoUse: () => boolean,
  ): Promise<string[]> {
    const init = { body, headers: { 'content-type': 'application/json' } }
    try {
      await this.#ask(`/${what}`, init, REQUEST_MS, new Stop(), isOfNoUse)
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
  async #ask(
    path: string,
    init: object,
    timeoutMs: number,
    stopping: StopSignal,
    isOfNoUse = (): boolean => false,
  ): Promise<unknown> {
    const backoff = new Backoff(50, 2_000)
    while (!stopping.aborted) {
      const { url } = this.#brokers
      const answer = await this.#askOnce(path, init, timeoutMs, stopping)
      if (answer.kind === 'done') {
        this.#brokers.goTo(answer.leaderUrl)
        return this.#read(answer.data)
      }
      if (stopping.aborted) break
      const failure = answer.kind === 'lost' ? this.#brokers.lost(answer.error) : NaruError.of(answer.problem)
      if (!failure.retryable || isOfNoUse()) throw failure
      if (this.#brokers.follow(failure)) continue
      // Another broker may be able to serve the request.
      this.#brokers.failed(url)
      await sleep(backoff.next(answer.kind === 'refused' ? answer.retryAfterMs : 0), stopping)
    }
    return null
  }

  #askOnce(path: string, init: object, timeoutMs: number, stopping: StopSignal): Promise<Answer<string>> {
    return this.#brokers.ask(timeoutMs, stopping, (client, signal) =>
      client.post<{ 200: string }>({ url: this.#path + path, ...init, parseAs: 'text', signal }),
    )
  }
}
