// A TCP proxy that injects network faults between brokers. Each broker has a proxy port that forwards to its current
// port. The proxy identifies the dialing broker from the first message on a channel, so that conditions can be set per
// pair of brokers and per direction. Client traffic bypasses the proxy.

import { createServer, type Server, type Socket } from 'node:net'
import { connect } from 'node:net'
import { ThrottledStream, type LinkConditions } from './throttled-stream.ts'

export const HEALTHY_LINK: LinkConditions = { isHeld: false, delayMs: 0, bytesPerMs: Infinity }

/**
 * Maximum number of initial bytes to search for the dialer's id. They contain the upgrade request and the hello
 * message.
 */
const HANDSHAKE_BYTES_MAX = 16_384

export class NetworkFaultProxy {
  readonly #doors = new Map<number, ProxyListener>()
  /** Link conditions, keyed by `from>to`. */
  readonly #weather = new Map<string, LinkConditions>()
  readonly #cut = new Set<string>()
  readonly #connections = new Set<Connection>()

  /** Opens a proxy port for broker `id` that forwards to the port returned by `target`. */
  async add(id: number, target: () => number, port = 0): Promise<void> {
    const door = new ProxyListener((dialer) => {
      this.#join(dialer, id, target())
    })
    door.port = port
    await door.open()
    this.#doors.set(id, door)
  }

  urlOf(id: number): string {
    return `http://127.0.0.1:${this.#doors.get(id)!.port}`
  }

  /** Closes the broker's proxy port, so that connections are refused as they are after a process exits. */
  shut(id: number): void {
    this.#doors.get(id)!.shut()
  }

  async open(id: number): Promise<void> {
    await this.#doors.get(id)!.open()
  }

  /** Sets the conditions of the link from `from` to `to`. They also apply to bytes that are in flight. */
  set(from: number, to: number, weather: LinkConditions): void {
    this.#weather.set(`${from}>${to}`, weather)
    for (const connection of this.#connections) connection.changed()
  }

  /** Closes all connections between the two brokers and rejects new ones until `clear` is called. */
  cut(one: number, other: number): void {
    this.#cut.add(brokerPairKey(one, other))
    for (const connection of this.#between(one, other)) connection.end()
  }

  /**
   * Makes the connections between the two brokers half-open: the accepting side sees a close, and the dialing side does
   * not.
   */
  halve(one: number, other: number): void {
    for (const connection of this.#between(one, other)) connection.halve()
  }

  /** Removes all network faults and closes half-open connections. */
  clear(): void {
    this.#cut.clear()
    this.#weather.clear()
    for (const connection of [...this.#connections]) connection.changed()
  }

  end(): void {
    for (const door of this.#doors.values()) door.shut()
    for (const connection of [...this.#connections]) connection.end()
  }

  weatherOf(from: number, to: number): LinkConditions {
    return this.#weather.get(`${from}>${to}`) ?? HEALTHY_LINK
  }

  isCut(one: number, other: number): boolean {
    return this.#cut.has(brokerPairKey(one, other))
  }

  #between(one: number, other: number): Connection[] {
    return [...this.#connections].filter(({ pair }) => pair === brokerPairKey(one, other))
  }

  #join(dialer: Socket, id: number, port: number): void {
    if (port === 0) {
      dialer.destroy()
      return
    }
    const connection = new Connection(this, dialer, id, port, () => this.#connections.delete(connection))
    this.#connections.add(connection)
  }
}

function brokerPairKey(one: number, other: number): string {
  return one < other ? `${one}-${other}` : `${other}-${one}`
}

/**
 * A proxied connection between two brokers, with one stream per direction. No faults apply until the dialer is
 * identified.
 */
class Connection {
  readonly #wires: NetworkFaultProxy
  readonly #dialer: Socket
  readonly #dialled: Socket
  readonly #to: number
  readonly #there: ThrottledStream
  readonly #back: ThrottledStream
  readonly #onEnd: () => void
  #from = 0
  #opening: Buffer | null = Buffer.alloc(0)
  #isHalf = false

  constructor(wires: NetworkFaultProxy, dialer: Socket, to: number, port: number, onEnd: () => void) {
    this.#wires = wires
    this.#dialer = dialer
    this.#to = to
    this.#onEnd = onEnd
    this.#dialled = connect(port, '127.0.0.1')
    this.#there = new ThrottledStream(dialer, this.#dialled, () => this.#weather(this.#from, to))
    this.#back = new ThrottledStream(this.#dialled, dialer, () => this.#weather(to, this.#from))
    dialer.on('data', (chunk: Buffer) => {
      this.#learn(chunk)
      this.#there.push(chunk)
    })
    this.#dialled.on('data', (chunk: Buffer) => this.#back.push(chunk))
    for (const socket of [dialer, this.#dialled]) {
      socket.on('error', () => {})
      socket.on('close', () => {
        if (!this.#isHalf || socket === dialer) this.end()
      })
    }
  }

  get pair(): string {
    return brokerPairKey(this.#from, this.#to)
  }

  changed(): void {
    if (this.#isHalf) return this.end()
    this.#there.changed()
    this.#back.changed()
  }

  halve(): void {
    this.#isHalf = true
    this.#dialled.destroy()
  }

  end(): void {
    this.#there.end()
    this.#back.end()
    this.#dialer.destroy()
    this.#dialled.destroy()
    this.#onEnd()
  }

  #weather(from: number, to: number): LinkConditions {
    return this.#wires.weatherOf(from, to)
  }

  #learn(chunk: Buffer): void {
    if (this.#opening === null) return
    this.#opening = Buffer.concat([this.#opening, chunk])
    this.#from = parseDialerId(this.#opening)
    if (this.#from === 0 && this.#opening.length < HANDSHAKE_BYTES_MAX) return
    this.#opening = null
    if (this.#wires.isCut(this.#from, this.#to)) this.end()
  }
}

/**
 * Parses the node id from the first WebSocket message, which the client masks. Returns 0 if the id has not arrived yet.
 */
function parseDialerId(opening: Buffer): number {
  const head = opening.indexOf('\r\n\r\n')
  if (head < 0 || opening.length < head + 8) return 0
  const frame = opening.subarray(head + 4)
  const isLong = (frame[1] & 127) === 126
  const maskAt = isLong ? 4 : 2
  if (frame.length < maskAt + 4) return 0
  const length = isLong ? frame.readUInt16BE(2) : frame[1] & 127
  const text = Buffer.from(frame.subarray(maskAt + 4, maskAt + 4 + length))
  for (let i = 0; i < text.length; i++) text[i] ^= frame[maskAt + (i & 3)]
  return Number(/"nodeId":(\d+)[,}]/.exec(text.toString())?.[1] ?? 0)
}

/** A TCP listener that keeps its port number when it is closed and reopened. */
class ProxyListener {
  port = 0
  readonly #onDialer: (socket: Socket) => void
  #server: Server | null = null

  constructor(onDialer: (socket: Socket) => void) {
    this.#onDialer = onDialer
  }

  async open(): Promise<void> {
    if (this.#server !== null) return
    const server = createServer({ noDelay: true }, this.#onDialer)
    await new Promise<void>((resolve, reject) => {
      server.once('error', reject)
      server.listen(this.port, '127.0.0.1', resolve)
    })
    this.port = (server.address() as { port: number }).port
    this.#server = server
  }

  shut(): void {
    this.#server?.close()
    this.#server = null
  }
}
