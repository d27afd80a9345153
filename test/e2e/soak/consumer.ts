// Two readers of a full topic through the public API. `LiveConsumer` resumes from its cursor after every crash, and
// `readTopicIntoView` reads the topic once from the start.

import type { LogView } from './ledger.ts'
import { parseSoakRecordId } from './record-value.ts'
import type { BrokerUrlProvider } from './restartable-broker.ts'

interface FetchResponse {
  records: { partition: number; offset: number; value: unknown }[]
  cursor: string
  caughtUp: boolean
  partitions: { partition: number; nextOffset: number; highWatermark: number; problem?: { retryable: boolean } }[]
  /** Present if the broker reset the cursor because its position no longer exists. */
  resets?: unknown[]
}

const RESPONSE_TIMEOUT_MS = 20_000

async function fetchOnce(url: string, topic: string, cursor: string | null, wait: string): Promise<FetchResponse> {
  const place = cursor === null ? 'from=earliest' : `cursor=${cursor}`
  const query = `${place}&limit=20000&maxBytes=4MiB${wait === '' ? '' : `&wait=${wait}`}`
  const response = await fetch(`${url}/v1/topics/${topic}/records?${query}`, {
    signal: AbortSignal.timeout(RESPONSE_TIMEOUT_MS),
  })
  const text = await response.text()
  if (response.status === 503 || response.status === 504) throw new BrokerUnavailableError(text)
  if (response.status !== 200) throw new UnexpectedResponseError(`fetch at ${place}: ${response.status} ${text}`)
  return JSON.parse(text) as FetchResponse
}

class BrokerUnavailableError extends Error {}
/** The broker returned an incorrect response. Unlike a connection failure, this fails the run. */
class UnexpectedResponseError extends Error {}

function addResponseToView(view: LogView, answer: FetchResponse): void {
  for (const { partition, offset, value } of answer.records) {
    const { producer, counter } = parseSoakRecordId(value)
    view.add(partition, offset, producer, counter)
  }
  for (const { problem, partition } of answer.partitions) {
    if (problem?.retryable === false)
      throw new UnexpectedResponseError(`partition ${partition}: ${JSON.stringify(problem)}`)
  }
  if (answer.resets !== undefined)
    throw new UnexpectedResponseError(`the consumer position was lost: ${JSON.stringify(answer.resets)}`)
}

/**
 * Reads all records below the high watermark into `view`. Retries on 503 and 504, because leadership may still be
 * moving.
 */
export async function readTopicIntoView(url: string, topic: string, view: LogView): Promise<void> {
  const deadline = Date.now() + RESPONSE_TIMEOUT_MS
  let cursor: string | null = null
  for (;;) {
    let answer: FetchResponse
    try {
      answer = await fetchOnce(url, topic, cursor, '')
    } catch (error) {
      if (!(error instanceof BrokerUnavailableError) || Date.now() > deadline) throw error
      await Bun.sleep(50)
      continue
    }
    addResponseToView(view, answer)
    cursor = answer.cursor
    if (answer.caughtUp) return
  }
}

export class LiveConsumer {
  /** The error that stopped the consumer, or null if it has not failed. */
  failure: Error | null = null
  readonly #site: BrokerUrlProvider
  readonly #topic: string
  readonly #view: LogView
  #isStopped = false
  #done: Promise<void> = Promise.resolve()

  constructor(site: BrokerUrlProvider, topic: string, view: LogView) {
    this.#site = site
    this.#topic = topic
    this.#view = view
  }

  start(): void {
    this.#done = this.#run().catch((error: unknown) => {
      this.failure = error as Error
    })
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await this.#done
    if (this.failure !== null) throw this.failure
  }

  async #run(): Promise<void> {
    let cursor: string | null = null
    /** Describes the previous response, for diagnosing a failure. */
    let before = ''
    while (!this.#isStopped) {
      const url = await this.#site.urlToRead()
      let answer: FetchResponse
      try {
        answer = await fetchOnce(url, this.#topic, cursor, '200ms')
      } catch (error) {
        if (error instanceof UnexpectedResponseError)
          throw new UnexpectedResponseError(`${url}: ${error.message}\nprevious fetch: ${before}`)
        await Bun.sleep(5)
        continue
      }
      addResponseToView(this.#view, answer)
      cursor = answer.cursor
      const records = answer.records.slice(0, 20).map(({ partition, offset }) => `${partition}/${offset}`)
      before = `${new Date().toISOString()} ${url}: ${records.join(' ')}, ${JSON.stringify(answer.partitions)}`
    }
  }
}
