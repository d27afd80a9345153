// Acts as web pages that hold tickets, and as the backend that creates them.

import { waitUntil } from './broker-process.ts'

type Json = ReturnType<typeof JSON.parse>

/** Sends JSON with an API key, or without a credential if `key` is null. */
export async function callAs(key: string | null, method: string, url: string, body?: unknown) {
  const headers = { 'content-type': 'application/json', ...(key !== null && { authorization: `Bearer ${key}` }) }
  const response = await fetch(url, { method, headers, body: JSON.stringify(body) ?? null })
  return { status: response.status, json: (await response.json()) as Json }
}

/** A page that keeps its socket open, whatever the broker says. */
export class PageSocket {
  readonly messages: Json[] = []
  closeCode: number | null = null
  readonly #socket: WebSocket
  #lastId = 0

  private constructor(url: string, ticket: string) {
    this.#socket = new WebSocket(`${url.replace('http', 'ws')}/v1/ws?ticket=${ticket}`, 'naru.v1.json')
    this.#socket.addEventListener('message', ({ data }) => this.messages.push(JSON.parse(String(data))))
    this.#socket.addEventListener('close', ({ code }) => (this.closeCode = code))
  }

  /** Connects, and subscribes to the new records of the topic. */
  static async open(url: string, ticket: string, topic: string): Promise<PageSocket> {
    const page = new PageSocket(url, ticket)
    await waitUntil(async () => page.messages.length > 0)
    const reply = await page.ask({ op: 'subscribe', topics: [topic], from: 'latest' })
    if (reply.op !== 'subscribed') throw new Error(JSON.stringify(reply))
    return page
  }

  get values(): unknown[] {
    return this.messages.flatMap(({ records = [] }) => records.map(({ value }: Json) => value))
  }

  /** Sends an operation and returns its response. */
  async ask(op: object): Promise<Json> {
    const [id, earlier] = [String(++this.#lastId), this.messages.length]
    this.#socket.send(JSON.stringify({ id, ...op }))
    const find = () => this.messages.slice(earlier).find((message) => message.id === id || message.op === 'welcome')
    await waitUntil(async () => find() !== undefined)
    return find()
  }

  [Symbol.dispose](): void {
    this.#socket.close()
  }
}
