// Two readers of a full topic through the public API. `LiveConsumer` resumes from its cursor after every crash, and
// `readAll` reads the topic once from the start.

import type { LogView } from './ledger.ts'
import { nameIn } from './record-value.ts'
import type { Brokers } from './site.ts'

interface FetchAnswer {
  records: { partition: number; offset: number; value: unknown }[]
  cursor: string
  caughtUp: boolean
  partitions: { partition: number; nextOffset: number; highWatermark: number; problem?: { retryable: boolean } }[]
  /** Present if the broker reset the cursor because its position no longer exists. */
  resets?: unknown[]
}

const ANSWER_MS_MAX = 20_000

async function fetchOnce(url: string, topic: string, cursor: string | null, wait: string): Promise<FetchAnswer> {
  const place = cursor === null ? 'from=earliest' : `cursor=${cursor}`
  const query = `${place}&limit=20000&maxBytes=4MiB${wait === '' ? '' : `&wait=${wait}`}`
  const response = await fetch(`${url}/v1/topics/${topic}/records?${query}`, {
    signal: AbortSignal.timeout(ANSWER_MS_MAX),
  })
  const text = await response.text()
  if (response.status === 503 || response.status === 504) throw new Unavailable(text)
  if (response.status !== 200) throw new WrongAnswer(`fetch at ${place}: ${response.status} ${text}`)
  return JSON.parse(text) as FetchAnswer
}

class Unavailable extends Error {}
/** The broker returned an incorrect response. Unlike a connection failure, this fails the run. */
class WrongAnswer extends Error {}

function take(view: LogView, answer: FetchAnswer): void {
  for (const { partition, offset, value } of answer.records) {
    const { producer, counter } = nameIn(value)
    view.add(partition, offset, producer, counter)
  }
  for (const { problem, partition } of answer.partitions) {
    if (problem?.retryable === false) throw new WrongAnswer(`partition ${partition}: ${JSON.stringify(problem)}`)
  }
  if (answer.resets !== undefined) throw new WrongAnswer(`a place was lost: ${JSON.stringify(answer.resets)}`)
}

/**
 * Reads all records below the high watermark into `view`. Retries on 503 and 504, because leadership may still be
 * moving.
 */
export async function readAll(url: string, topic: string, view: LogView): Promise<void> {
  const deadline = Date.now() + ANSWER_MS_MAX
  let cursor: string | null = null
  for (;;) {
    let answer: FetchAnswer
    try {
      answer = await fetchOnce(url, topic, cursor, '')
    } catch (error) {
      if (!(error instanceof Unavailable) || Date.now() > deadline) throw error
      await Bun.sleep(50)
      continue
    }
    take(view, answer)
    cursor = answer.cursor
    if (answer.caughtUp) return
  }
}

export class LiveConsumer {
  /** The error that stopped the consumer, or null if it has not failed. */
  failure: Error | null = null
  readonly #site: Brokers
  readonly #topic: string
  readonly #view: LogView
  #isStopped = false
  #done: Promise<void> = Promise.resolve()

  constructor(site: Brokers, topic: string, view: LogView) {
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
      let answer: FetchAnswer
      try {
        answer = await fetchOnce(url, this.#topic, cursor, '200ms')
      } catch (error) {
        if (error instanceof WrongAnswer) throw new WrongAnswer(`${url}: ${error.message}\nbefore that ${before}`)
        await Bun.sleep(5)
        continue
      }
      take(this.#view, answer)
      cursor = answer.cursor
      const records = answer.records.slice(0, 20).map(({ partition, offset }) => `${partition}/${offset}`)
      before = `${new Date().toISOString()} ${url}: ${records.join(' ')}, ${JSON.stringify(answer.partitions)}`
    }
  }
}
