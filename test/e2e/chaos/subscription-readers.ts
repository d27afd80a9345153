// Readers that receive records over a WebSocket or as server-sent events. If a connection closes or is idle for too
// long, the reader reconnects to a random broker and resumes from its cursor.

import type { LogView } from '../soak/ledger.ts'
import { parseSoakRecordId } from '../soak/record-value.ts'
import type { BrokerUrlProvider } from '../soak/restartable-broker.ts'

interface SubscriptionMessage {
  op?: string
  type?: string
  cursor?: string
  records?: { partition: number; offset: number; value: unknown }[]
  problem?: { retryable: boolean }
}

/** Idle time after which a reader reconnects. It exceeds the heartbeat interval of a subscription. */
const IDLE_TIMEOUT_MS = 20_000
const RECONNECT_DELAY_MS = 50

abstract class SubscriptionReader {
  failure: Error | null = null
  protected cursor: string | null = null
  protected readonly topic: string
  readonly #site: BrokerUrlProvider
  readonly #view: LogView
  #ending = new AbortController()
  #isOver = false
  #done: Promise<void> = Promise.resolve()

  constructor(site: BrokerUrlProvider, topic: string, view: LogView) {
    this.#site = site
    this.topic = topic
    this.#view = view
  }

  start(): void {
    this.#done = this.#run()
  }

  async stop(): Promise<void> {
    this.#isOver = true
    this.#ending.abort()
    await this.#done
    if (this.failure !== null) throw this.failure
  }

  /** Passes each received message to `onMessage` until the connection closes or `signal` is aborted. */
  protected abstract follow(
    url: string,
    signal: AbortSignal,
    onMessage: (message: SubscriptionMessage) => void,
  ): Promise<void>

  async #run(): Promise<void> {
    while (!this.#isOver && this.failure === null) {
      const ending = new AbortController()
      this.#ending = ending
      const silent = (): void => ending.abort()
      let timer = setTimeout(silent, IDLE_TIMEOUT_MS)
      await this.follow(await this.#site.urlToRead(), ending.signal, (message) => {
        if (ending.signal.aborted) return
        clearTimeout(timer)
        timer = setTimeout(silent, IDLE_TIMEOUT_MS)
        try {
          this.#take(message)
        } catch (error) {
          this.failure = error as Error
          ending.abort()
        }
      }).catch(() => {})
      clearTimeout(timer)
      await Bun.sleep(RECONNECT_DELAY_MS)
    }
  }

  #take(message: SubscriptionMessage): void {
    const { op, type, cursor, records, problem } = message
    if (op === 'reset' || type === 'reset' || problem?.retryable === false) {
      throw new Error(`a reader received an unexpected data loss notice: ${JSON.stringify(message)}`)
    }
    for (const { partition, offset, value } of records ?? []) {
      const { producer, counter } = parseSoakRecordId(value)
      this.#view.add(partition, offset, producer, counter)
    }
    if (cursor !== undefined) this.cursor = cursor
  }
}

export class WebSocketSubscriptionReader extends SubscriptionReader {
  protected override follow(
    url: string,
    signal: AbortSignal,
    onMessage: (message: SubscriptionMessage) => void,
  ): Promise<void> {
    const socket = new WebSocket(`${url.replace('http', 'ws')}/v1/ws`, 'naru.v1.json')
    const place = this.cursor === null ? { from: 'earliest' } : { cursor: this.cursor }
    return new Promise((resolve) => {
      signal.addEventListener('abort', () => {
        socket.close()
        resolve()
      })
      socket.onopen = () => socket.send(JSON.stringify({ op: 'subscribe', id: 's', topics: [this.topic], ...place }))
      socket.onmessage = ({ data }) => onMessage(JSON.parse(data as string) as SubscriptionMessage)
      socket.onclose = () => resolve()
      socket.onerror = () => resolve()
    })
  }
}

export class SseSubscriptionReader extends SubscriptionReader {
  protected override async follow(
    url: string,
    signal: AbortSignal,
    onMessage: (message: SubscriptionMessage) => void,
  ): Promise<void> {
    const headers = this.cursor === null ? {} : { 'last-event-id': this.cursor }
    const response = await fetch(`${url}/v1/topics/${this.topic}/records/stream?from=earliest`, { headers, signal })
    if (response.status !== 200) return
    const decoder = new TextDecoder()
    let rest = ''
    for await (const chunk of response.body!) {
      const events = (rest + decoder.decode(chunk, { stream: true })).split('\n\n')
      rest = events.pop()!
      for (const event of events) {
        const data = /^data: ?(.*)$/m.exec(event)?.[1]
        const id = /^id: ?(.*)$/m.exec(event)?.[1]
        if (data !== undefined)
          onMessage({ ...(JSON.parse(data) as SubscriptionMessage), ...(id === undefined ? null : { cursor: id }) })
      }
    }
  }
}
