// Wraps common WebSocket and EventSource clients in one interface. Each subscribes, and reconnects and resumes
// automatically if its connection breaks. Bun replaces `ws` and `undici` with its own WebSocket, so those packages are
// imported by path.

import { join } from 'node:path'
import { EventSource } from 'eventsource'

/** The members that all WebSocket implementations have in common. */
export interface WebSocketLike {
  onopen: ((event: never) => void) | null
  onmessage: ((event: never) => void) | null
  onclose: ((event: never) => void) | null
  onerror: ((event: never) => void) | null
  readonly protocol: string
  send(text: string): void
  close(): void
}

export type WebSocketFactory = (url: string, protocols: string[]) => WebSocketLike

export interface DeliveredRecord {
  partition: number
  offset: number
  value: unknown
}

const PACKAGES = join(import.meta.dir, '../../../node_modules')
const RECONNECT_DELAY_MS = 50

export async function loadWebSocketClients(): Promise<Record<string, WebSocketFactory>> {
  const ws = (await import(join(PACKAGES, 'ws/lib/websocket.js'))) as {
    default: new (...of: unknown[]) => WebSocketLike
  }
  const undici = (await import(join(PACKAGES, 'undici/index.js'))) as {
    WebSocket: new (...of: unknown[]) => WebSocketLike
  }
  return {
    "Bun's WebSocket": (url, protocols) => new WebSocket(url, protocols) as unknown as WebSocketLike,
    ws: (url, protocols) => new ws.default(url, protocols),
    undici: (url, protocols) => new undici.WebSocket(url, protocols),
  }
}

export interface ResumingSubscriber {
  readonly records: DeliveredRecord[]
  /** The type of each received message, other than `records` and `position`. */
  readonly told: string[]
  /** Number of connections opened so far. */
  readonly connections: number
  close(): void
}

export class WebSocketSubscriber implements ResumingSubscriber {
  readonly records: DeliveredRecord[] = []
  readonly told: string[] = []
  readonly closeCodes: number[] = []
  connections = 0
  readonly #open: WebSocketFactory
  readonly #url: string
  readonly #topics: string[]
  #cursor: string | null = null
  #socket: WebSocketLike | null = null
  #isOver = false

  constructor(open: WebSocketFactory, port: number, topics: string[]) {
    this.#open = open
    this.#url = `ws://127.0.0.1:${port}/v1/ws`
    this.#topics = topics
    this.#connect()
  }

  close(): void {
    this.#isOver = true
    this.#socket?.close()
  }

  #connect(): void {
    const socket = this.#open(this.#url, ['naru.v1.json'])
    this.#socket = socket
    socket.onopen = () => {
      this.connections++
      const place = this.#cursor === null ? {} : { cursor: this.#cursor }
      socket.send(JSON.stringify({ op: 'subscribe', id: 's', topics: this.#topics, ...place }))
    }
    socket.onmessage = ((event: { data: string }) => this.#take(JSON.parse(event.data))) as WebSocketLike['onmessage']
    socket.onerror = () => {}
    socket.onclose = ((event: { code: number }) => {
      this.closeCodes.push(event.code)
      if (!this.#isOver) setTimeout(() => this.#isOver || this.#connect(), RECONNECT_DELAY_MS)
    }) as WebSocketLike['onclose']
  }

  #take(message: { op: string; cursor?: string; records?: DeliveredRecord[] }): void {
    if (message.cursor !== undefined) this.#cursor = message.cursor
    if (message.op === 'records') this.records.push(...message.records!)
    else if (message.op !== 'position') this.told.push(message.op)
  }
}

/** An EventSource subscriber. It has no resume logic, because the standard client reconnects with `Last-Event-ID`. */
export class EventSourceSubscriber implements ResumingSubscriber {
  readonly records: DeliveredRecord[] = []
  readonly told: string[] = []
  connections = 0
  readonly #source: EventSource

  constructor(port: number, topics: string[]) {
    this.#source = new EventSource(`http://127.0.0.1:${port}/v1/records/stream?topics=${topics.join(',')}`)
    this.#source.addEventListener('open', () => this.connections++)
    this.#source.addEventListener('records', ({ data }) => {
      this.records.push(...(JSON.parse(data as string) as { records: DeliveredRecord[] }).records)
    })
    for (const name of ['reset', 'problem', 'drain']) this.#source.addEventListener(name, () => this.told.push(name))
  }

  close(): void {
    this.#source.close()
  }
}
