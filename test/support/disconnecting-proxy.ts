// A TCP proxy that can drop its connections on demand. It forwards to the broker's current port, so clients keep one
// address while the broker restarts.

import { connect, createServer, type Server, type Socket } from 'node:net'

export class DisconnectingProxy {
  /** The port to which new connections are forwarded. */
  target: number
  readonly #server: Server
  readonly #open = new Set<Socket>()

  private constructor(server: Server, target: number) {
    this.#server = server
    this.target = target
  }

  static async start(target: number): Promise<DisconnectingProxy> {
    const server = createServer()
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
    const proxy = new DisconnectingProxy(server, target)
    server.on('connection', (client) => proxy.#join(client))
    return proxy
  }

  get port(): number {
    return (this.#server.address() as { port: number }).port
  }

  /** Destroys all open connections. New connections are still accepted. */
  cutAll(): void {
    for (const socket of this.#open) socket.destroy()
    this.#open.clear()
  }

  /** Makes all open connections discard their data without closing, as after a change of network. */
  silenceAll(): void {
    for (const socket of this.#open) socket.unpipe().resume()
  }

  stop(): void {
    this.cutAll()
    this.#server.close()
  }

  #join(client: Socket): void {
    const broker = connect(this.target, '127.0.0.1')
    for (const [one, other] of [
      [client, broker],
      [broker, client],
    ] as const) {
      this.#open.add(one)
      one.on('error', () => {})
      one.on('close', () => {
        this.#open.delete(one)
        other.destroy()
      })
      one.pipe(other)
    }
  }
}
