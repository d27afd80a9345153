// Load generators for push: raw-socket subscribers that only count, and a producer that limits the number of
// undelivered records. Only one subscriber parses its input. The others must receive the same number of bytes, because
// identical subscriptions get identical frames.

import { encodeHttpRequest } from './load.ts'

const CONNECT_CONCURRENCY = 100
const OFFSET = Buffer.from('"offset":')
/**
 * Allowed difference in bytes received between subscribers, whose heartbeats arrive at different times. It is smaller
 * than one frame.
 */
const DRIFT_BYTES = 280
const DELIVER_MS_MAX = 30_000

type Socket = Bun.Socket<undefined>

export interface SubscriberOptions {
  port: number
  path: string
  /** The first message that each subscriber sends. */
  hello: object
  count: number
  /** If true, the last subscriber counts records. Counting takes longer than receiving. */
  countsRecords?: boolean
}

/** Encodes a client WebSocket frame with a mask of zero. */
export function encodeClientFrame(message: object): Buffer {
  const payload = Buffer.from(JSON.stringify(message))
  const head =
    payload.length < 126 ? [0x81, 0x80 | payload.length] : [0x81, 0xfe, payload.length >> 8, payload.length & 255]
  return Buffer.concat([Buffer.from([...head, 0, 0, 0, 0]), payload])
}

export class CountingSubscribers {
  readonly bytes: Float64Array
  /** Number of records that the last subscriber has received. */
  records = 0
  onRecords: (() => void) | null = null
  /** Called with the last subscriber's input if records are not counted. */
  onBytes: ((bytes: number, chunk: Buffer) => void) | null = null
  readonly #sockets: Socket[] = []
  #tail: Buffer = Buffer.alloc(0)

  private constructor(count: number) {
    this.bytes = new Float64Array(count)
  }

  static async open(subscribed: SubscriberOptions): Promise<CountingSubscribers> {
    const { count } = subscribed
    const all = new CountingSubscribers(count)
    for (let opened = 0; opened < count; opened += CONNECT_CONCURRENCY) {
      const wave = Array.from({ length: Math.min(CONNECT_CONCURRENCY, count - opened) }, (_, i) =>
        all.#open(subscribed, opened + i),
      )
      await Promise.all(wave)
    }
    return all
  }

  /** Resolves when the last subscriber has received `records` records and all others have received as many bytes. */
  async waitForDelivery(records: number): Promise<void> {
    const deadline = Date.now() + DELIVER_MS_MAX
    const last = this.bytes.length - 1
    while (this.records < records || this.bytes.some((bytes) => this.bytes[last] - bytes > DRIFT_BYTES)) {
      if (Date.now() > deadline)
        throw new Error(
          `received ${this.records} of ${records} records, or the subscribers received different byte counts`,
        )
      await Bun.sleep(2)
    }
  }

  close(): void {
    for (const socket of this.#sockets) socket.end()
  }

  #open({ port, path, hello, count, countsRecords = true }: SubscriberOptions, index: number): Promise<void> {
    const { bytes } = this
    const isLast = index === count - 1
    const isLookedAt = isLast && countsRecords
    let isOpen = false
    return new Promise((resolve, reject) => {
      void Bun.connect({
        hostname: '127.0.0.1',
        port,
        socket: {
          open: (socket) => {
            this.#sockets.push(socket)
            socket.write(upgradeRequest(port, path))
          },
          data: (socket, chunk) => {
            if (isOpen) {
              bytes[index] += chunk.length
              if (isLookedAt) this.#look(chunk)
              else if (isLast) this.onBytes?.(bytes[index], chunk)
              return
            }
            const text = chunk.toString('latin1')
            if (text.includes('"error"')) reject(new Error(text))
            if (text.includes('HTTP/1.1 101 ')) socket.write(encodeClientFrame(hello))
            if (!text.includes('subscribed')) return
            isOpen = true
            resolve()
          },
          error: (_, error) => reject(error),
        },
      })
    })
  }

  #look(chunk: Buffer): void {
    const bytes = this.#tail.length === 0 ? chunk : Buffer.concat([this.#tail, chunk])
    let at = bytes.indexOf(OFFSET)
    let end = 0
    while (at >= 0) {
      this.records++
      end = at + OFFSET.length
      at = bytes.indexOf(OFFSET, end)
    }
    this.#tail = bytes.subarray(Math.max(end, bytes.length - OFFSET.length + 1))
    this.onRecords?.()
  }
}

/** Builds the HTTP request that upgrades a raw socket to a WebSocket. */
export function upgradeRequest(port: number, path: string): string {
  return (
    `GET ${path} HTTP/1.1\r\nHost: 127.0.0.1:${port}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n` +
    'Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n'
  )
}

/** Sends produce requests on a few connections while the number of undelivered records is below a limit. */
export class ThrottledProducer {
  sent = 0
  readonly #sockets: Socket[] = []
  readonly #idle: Socket[] = []
  readonly #body: Buffer
  readonly #records: number
  readonly #onWayMax: number
  readonly #subscribers: CountingSubscribers
  #isRunning = false

  private constructor(post: Buffer, records: number, onWayMax: number, subscribers: CountingSubscribers) {
    this.#body = post
    this.#records = records
    this.#onWayMax = onWayMax
    this.#subscribers = subscribers
    subscribers.onRecords = () => this.#pour()
  }

  static async open(
    port: number,
    path: string,
    body: string,
    records: number,
    messagesOnWay: number,
    subscribers: CountingSubscribers,
  ): Promise<ThrottledProducer> {
    const post = Buffer.from(encodeHttpRequest('POST', path, Buffer.from(body), { 'content-type': 'application/json' }))
    const producer = new ThrottledProducer(post, records, records * messagesOnWay, subscribers)
    for (let i = 0; i < messagesOnWay; i++) {
      const socket = await Bun.connect({
        hostname: '127.0.0.1',
        port,
        socket: {
          data: (self, reply) => {
            if (!reply.includes(' 200 ')) throw new Error(reply.toString())
            producer.#idle.push(self)
            producer.#pour()
          },
        },
      })
      producer.#sockets.push(socket)
      producer.#idle.push(socket)
    }
    return producer
  }

  /** Produces for `seconds` and returns the number of records delivered to each subscriber and the elapsed time. */
  async run(seconds: number): Promise<{ records: number; seconds: number }> {
    const startedAt = performance.now()
    const before = this.#subscribers.records
    this.#isRunning = true
    this.#pour()
    await Bun.sleep(seconds * 1_000)
    this.#isRunning = false
    await this.#subscribers.waitForDelivery(this.sent)
    return { records: this.#subscribers.records - before, seconds: (performance.now() - startedAt) / 1_000 }
  }

  close(): void {
    for (const socket of this.#sockets) socket.end()
  }

  #pour(): void {
    while (this.#isRunning && this.#idle.length > 0) {
      if (this.sent - this.#subscribers.records >= this.#onWayMax) return
      this.sent += this.#records
      this.#idle.pop()!.write(this.#body)
    }
  }
}
