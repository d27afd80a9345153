// The load generator: a closed loop of HTTP/1.1 requests over raw sockets, with one request in flight per connection.
// Requests are encoded in advance and responses are timed and discarded, so that the generator uses less CPU than any
// server it measures.

import { type ReplyParser, HttpReplyParser } from './reply-reader.ts'

/** An encoded request, or a function that encodes a new one each time. */
export type LoadRequest = Uint8Array | (() => Uint8Array)

export interface LoadOptions {
  port: number
  connections: number
  /**
   * Complete encoded requests, including headers and body. Each connection cycles through all of them from its own
   * starting index.
   */
  requests: readonly LoadRequest[]
}

export interface LoadSample {
  seconds: number
  requests: number
  /** Latencies in milliseconds, sorted. */
  latencies: Float64Array
  bytesIn: number
}

const CONNECT_MS_MAX = 10_000
const LATENCIES_MAX = 1 << 20

/** A set of connections that stay open between slices, so that a slice measures requests and not handshakes. */
export class LoadGenerator {
  readonly #lanes: LoadConnection[]
  readonly #slice: Slice

  private constructor(lanes: LoadConnection[], slice: Slice) {
    this.#lanes = lanes
    this.#slice = slice
  }

  static async open(load: LoadOptions): Promise<LoadGenerator> {
    const slice = new Slice()
    const lanes: LoadConnection[] = []
    for (let c = 0; c < load.connections; c++) {
      const first = Math.floor((c * load.requests.length) / load.connections)
      lanes.push(await LoadConnection.open(load, new HttpReplyParser(), first, slice))
    }
    return new LoadGenerator(lanes, slice)
  }

  async measure(seconds: number): Promise<LoadSample> {
    const slice = this.#slice
    slice.begin(this.#lanes.length)
    for (const lane of this.#lanes) lane.send()
    const stop = setTimeout(() => slice.stop(), seconds * 1000)
    try {
      await slice.finished
    } finally {
      clearTimeout(stop)
    }
    return slice.sample()
  }

  close(): void {
    for (const lane of this.#lanes) lane.close()
  }
}

/** Collects the counters and latencies of all connections during one measurement interval. */
class Slice {
  finished: Promise<void> = Promise.resolve()
  running = false
  requests = 0
  bytesIn = 0
  readonly #latencies = new Float64Array(LATENCIES_MAX)
  #startedAt = 0
  #stoppedAt = 0
  #lanesBusy = 0
  #resolve: () => void = () => {}
  #reject: (error: Error) => void = () => {}

  begin(lanes: number): void {
    this.finished = new Promise((resolve, reject) => {
      this.#resolve = resolve
      this.#reject = reject
    })
    this.running = true
    this.requests = 0
    this.bytesIn = 0
    this.#lanesBusy = lanes
    this.#startedAt = Bun.nanoseconds()
  }

  stop(): void {
    this.running = false
  }

  took(nanoseconds: number, bytes: number): void {
    this.#latencies[this.requests++ & (LATENCIES_MAX - 1)] = nanoseconds / 1e6
    this.bytesIn += bytes
  }

  laneDone(): void {
    if (--this.#lanesBusy > 0) return
    this.#stoppedAt = Bun.nanoseconds()
    this.#resolve()
  }

  fail(error: Error): void {
    this.running = false
    this.#reject(error)
  }

  sample(): LoadSample {
    return {
      seconds: (this.#stoppedAt - this.#startedAt) / 1e9,
      requests: this.requests,
      latencies: this.#latencies.slice(0, Math.min(this.requests, LATENCIES_MAX)).sort(),
      bytesIn: this.bytesIn,
    }
  }
}

/** One load generator connection, with at most one request in flight. */
class LoadConnection {
  readonly #requests: readonly LoadRequest[]
  readonly #slice: Slice
  readonly #reply: ReplyParser
  #socket: Bun.Socket<undefined> | null = null
  #next: number
  #pending: Uint8Array | null = null
  #sentAt = 0
  #bytes = 0
  #closing = false

  private constructor(requests: readonly LoadRequest[], reply: ReplyParser, first: number, slice: Slice) {
    this.#requests = requests
    this.#reply = reply
    this.#next = first
    this.#slice = slice
  }

  static async open(
    { port, requests }: LoadOptions,
    reply: ReplyParser,
    first: number,
    slice: Slice,
  ): Promise<LoadConnection> {
    const lane = new LoadConnection(requests, reply, first, slice)
    const connected = Bun.connect<undefined>({
      hostname: '127.0.0.1',
      port,
      socket: {
        binaryType: 'uint8array',
        open: (socket) => void socket.setNoDelay(true),
        data: (_, bytes) => lane.#onData(bytes),
        drain: () => lane.#flush(),
        close: () => lane.#onClose(),
        error: (_, error) => slice.fail(error),
      },
    })
    const late = new Promise<never>((_, reject) => {
      const timer = setTimeout(() => reject(new Error(`no connection to port ${port}`)), CONNECT_MS_MAX)
      void connected.finally(() => clearTimeout(timer)).catch(() => {})
    })
    lane.#socket = await Promise.race([connected, late])
    return lane
  }

  send(): void {
    const request = this.#requests[this.#next]
    this.#pending = typeof request === 'function' ? request() : request
    this.#next = (this.#next + 1) % this.#requests.length
    this.#bytes = 0
    this.#sentAt = Bun.nanoseconds()
    this.#flush()
  }

  close(): void {
    this.#closing = true
    this.#socket?.end()
  }

  #flush(): void {
    const pending = this.#pending
    if (pending === null) return
    const written = this.#socket!.write(pending)
    if (written < 0) return this.#slice.fail(new Error('the server closed a connection during a write'))
    this.#pending = written < pending.length ? pending.subarray(written) : null
  }

  #onData(bytes: Uint8Array): void {
    this.#bytes += bytes.length
    if (!this.#reply.take(bytes)) return
    if (this.#reply.status >= 300) {
      return this.#slice.fail(new Error(`status ${this.#reply.status}: ${new TextDecoder().decode(bytes)}`))
    }
    this.#slice.took(Bun.nanoseconds() - this.#sentAt, this.#bytes)
    if (this.#slice.running) this.send()
    else this.#slice.laneDone()
  }

  #onClose(): void {
    if (!this.#closing) this.#slice.fail(new Error('the server closed a connection'))
  }
}

export function encodeHttpRequest(
  method: 'GET' | 'POST' | 'PUT',
  path: string,
  body?: Uint8Array | string,
  headers: Readonly<Record<string, string>> = {},
): Uint8Array {
  const content = body === undefined ? null : Buffer.from(body)
  let head = `${method} ${path} HTTP/1.1\r\nhost: 127.0.0.1\r\n`
  for (const [name, value] of Object.entries(headers)) head += `${name}: ${value}\r\n`
  if (content !== null) head += `content-length: ${content.length}\r\n`
  return Buffer.concat([Buffer.from(`${head}\r\n`), content ?? Buffer.alloc(0)])
}
