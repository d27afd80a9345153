// A transactional consume-transform-produce worker. As a group member, it copies its records to another topic and
// commits the group's offsets in the same transaction. The test stops it abruptly and starts a replacement under the
// same name.
//
// It follows the documented client rules: retry a request whose response was lost, and never abort after requesting a
// commit.

import { RetryingHttpClient } from './retrying-client.ts'
import { startRetries } from '../../support/retry-deadline.ts'

export interface HttpCopyWorkerOptions {
  readonly member: string
  readonly group: string
  readonly input: string
  readonly output: string
  /** Returns the URL of any broker. */
  readonly url: () => string
  /** If true, each transaction is a single request. Otherwise it takes several. */
  readonly isOneShot: boolean
  readonly pollRecordsMax: number
}

export interface CopiedRecordValue {
  readonly n: number
  readonly key: string
  /** A unique id for the transaction that wrote this copy. `count` is the number of records in that transaction. */
  readonly of: string
  readonly count: number
}

interface PollResponse {
  readonly records: readonly { partition: number; offset: number; key: string; value: { n: number } }[]
  readonly cursor: string
  readonly generation: number
}

export const COPY_WORKER_SESSION_MS = 6_000
const JSON_TYPE = { 'content-type': 'application/json' }

/** The broker rejected a request with a non-retryable error, so the transaction's records will never be visible. */
class NonRetryableError extends Error {}

export class HttpCopyWorker {
  /** Number of records whose commit the broker has acknowledged. */
  committed = 0
  transactions = 0
  failure: Error | null = null
  readonly #orders: HttpCopyWorkerOptions
  readonly #attempts: RetryingHttpClient
  readonly #running: Promise<void>

  constructor(orders: HttpCopyWorkerOptions) {
    this.#orders = orders
    this.#attempts = new RetryingHttpClient(orders.url)
    this.#running = this.#run().catch((error: unknown) => {
      if (!this.#attempts.isOver) this.failure = error instanceof Error ? error : new Error(String(error))
    })
  }

  /** Stops the worker as `kill -9` would, leaving any open transaction unfinished. */
  async die(): Promise<void> {
    this.#attempts.end()
    await this.#running
  }

  async #run(): Promise<void> {
    while (!this.#attempts.isOver) {
      try {
        await this.#join()
        for (;;) await (this.#orders.isOneShot ? this.#copyInOne() : this.#copyInSteps())
      } catch (error) {
        // The membership may have been lost, so join the group again.
        if (!(error instanceof NonRetryableError)) throw error
      }
    }
  }

  get #member(): string {
    return `/v1/groups/${this.#orders.group}/members/${this.#orders.member}`
  }

  async #join(): Promise<void> {
    const { input } = this.#orders
    await this.#attempts.until(200, 'PUT', this.#member, { topics: [input], sessionMs: COPY_WORKER_SESSION_MS })
  }

  async #poll(query = ''): Promise<PollResponse> {
    const path = `${this.#member}/poll?wait=1s&limit=${this.#orders.pollRecordsMax}${query}`
    return (await this.#certain('POST', path, null)) as unknown as PollResponse
  }

  #copiesOf({ records }: PollResponse): CopiedRecordValue[] {
    const of = `${this.#orders.member}/${crypto.randomUUID()}`
    return records.map(({ key, value: { n } }) => ({ n, key, of, count: records.length }))
  }

  #copied(copies: readonly CopiedRecordValue[]): void {
    this.committed += copies.length
    this.transactions++
  }

  /**
   * Copies one poll in a single-request transaction. An earlier worker with the same name may have read the same
   * records, so the request includes the cursor, which records where the poll began.
   */
  async #copyInOne(): Promise<void> {
    const { member, group, output } = this.#orders
    const polled = await this.#poll()
    if (polled.records.length === 0) return
    const copies = this.#copiesOf(polled)
    const { cursor, generation } = polled
    const records = copies.map((copy) => ({ topic: output, key: copy.key, value: copy }))
    const body = { records, offsets: { group, member, generation, cursor } }
    await this.#certain('POST', '/v1/records', body, { 'idempotency-key': copies[0].of })
    this.#copied(copies)
  }

  /**
   * Copies one poll in a multi-request transaction. The transaction begins before the poll, which settles the outcome
   * of any earlier transaction with the same name.
   */
  async #copyInSteps(): Promise<void> {
    const { member, group, output } = this.#orders
    const begun = await this.#certain('POST', '/v1/transactions', { name: member, timeoutMs: 10_000 })
    const transaction = String(begun['transaction'])
    const polled = await this.#poll(`&transaction=${transaction}`)
    const copies = this.#copiesOf(polled)
    const half = Math.ceil(copies.length / 2)
    for (const [i, part] of [copies.slice(0, half), copies.slice(half)].entries()) {
      if (part.length === 0) continue
      const path = `/v1/topics/${output}/records?transaction=${transaction}`
      const records = part.map((copy) => ({ key: copy.key, value: copy }))
      await this.#certain('POST', path, { records }, { 'idempotency-key': String(i) })
    }
    if (copies.length > 0) {
      const offsets = { group, member, generation: polled.generation, cursor: polled.cursor }
      await this.#certain('POST', `/v1/transactions/${transaction}/offsets`, offsets)
    }
    await this.#certain('POST', `/v1/transactions/${transaction}/commit`, null)
    if (copies.length > 0) this.#copied(copies)
  }

  /** Retries the request until it succeeds. Throws `NonRetryableError` if the broker returns a non-retryable error. */
  async #certain(
    method: string,
    path: string,
    body: object | null,
    headers: Record<string, string> = {},
  ): Promise<Record<string, unknown>> {
    const backOff = startRetries(`${method} ${path}`)
    for (;;) {
      const { status, json } = await this.#attempts.answered(method, path, body, { ...JSON_TYPE, ...headers })
      if (status < 300) return json
      if (json['retryable'] !== true) throw new NonRetryableError(`${path}: ${JSON.stringify(json)}`)
      await backOff(20)
    }
  }
}
