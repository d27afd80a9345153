// A TCP proxy that delays the bytes in each direction by half of a round-trip time.

import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'

/** The most bytes in transit in one direction. Like a TCP window, it passes backpressure on to the sender. */
const WINDOW_BYTES = 4 * 1024 * 1024

export class DelayingProxy {
  /** The port to which new connections are forwarded. While it is 0, they are closed. */
  target = 0
  /** Called with the bytes that pass in either direction. */
  onData: ((chunk: Buffer) => void) | null = null
  readonly port: number
  readonly #server: Server
  readonly #open = new Set<Socket>()

  /** `roundTripMs` is called for each chunk, with the source address of its connection. */
  constructor(roundTripMs: (source: string | undefined) => number) {
    const options = { noDelay: true, allowHalfOpen: true }
    this.#server = createServer(options, (client) => {
      if (this.target === 0) return void client.destroy()
      const broker = connect({ ...options, host: '127.0.0.1', port: this.target })
      const source = client.remoteAddress
      const delayMs = (): number => roundTripMs(source) / 2
      this.#forward(client, broker, delayMs)
      this.#forward(broker, client, delayMs)
    }).listen(0, '127.0.0.1')
    this.port = (this.#server.address() as AddressInfo).port
  }

  stop(): void {
    for (const socket of this.#open) socket.destroy()
    this.#server.close()
  }

  /** Listens on the same port again after `stop`. */
  resume(): void {
    this.#server.listen(this.port, '127.0.0.1')
  }

  #forward(from: Socket, to: Socket, delayMs: () => number): void {
    let previous: Promise<unknown> = Promise.resolve()
    let transitBytes = 0
    const later = (deliver: () => unknown): void => {
      const ms = delayMs()
      const due = ms > 0 ? Bun.sleep(ms) : null
      previous = previous.then(() => due).then(deliver)
    }
    this.#open.add(from)
    from.on('data', (chunk: Buffer) => {
      this.onData?.(chunk)
      transitBytes += chunk.length
      if (transitBytes >= WINDOW_BYTES) from.pause()
      later(() =>
        to.write(chunk, () => {
          transitBytes -= chunk.length
          if (transitBytes < WINDOW_BYTES) from.resume()
        }),
      )
    })
    from.on('error', () => {})
    from.on('end', () => later(() => to.end()))
    from.on('close', () => {
      this.#open.delete(from)
      later(() => to.destroySoon())
    })
  }
}
