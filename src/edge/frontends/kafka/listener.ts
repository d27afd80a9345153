// The TCP port of the Kafka listener. It is bound before the broker starts, so that a taken port fails the start early
// and the broker can register its address. A fixed port is then released until `open` is called, because some clients
// retry a refused connection, but fail on one that is accepted and closed.

import type { KafkaConnection } from './connection/connection.ts'
import { KafkaServer, type KafkaServerDeps } from './connection/server.ts'

export interface KafkaListenOptions {
  readonly host: string
  readonly port: number
  /** Returns the current certificate. Null without TLS. */
  readonly tls: (() => Bun.TLSOptions) | null
}

type SocketData = KafkaConnection | null | undefined

export class KafkaListener {
  readonly port: number
  readonly #options: KafkaListenOptions
  #listener: Bun.TCPSocketListener<SocketData> | null
  #server: KafkaServer | null = null
  #advertised: string | null = null

  /** Throws if the port cannot be bound. */
  constructor(options: KafkaListenOptions) {
    this.#options = options
    this.#listener = this.#listen(options.port)
    this.port = this.#listener.port
    if (options.port === 0) return
    this.#listener.stop(true)
    this.#listener = null
  }

  /** Starts serving. If `advertised` is null, each client is given the address to which it has connected. */
  open(deps: KafkaServerDeps, advertised: string | null): void {
    this.#server = new KafkaServer(deps)
    this.#advertised = advertised
    this.#listener ??= this.#listen(this.port)
  }

  /** Serves new connections with the current certificate. Open connections continue. */
  renewTls(): void {
    if (this.#listener === null) return
    this.#listener.stop(false)
    this.#listener = this.#listen(this.port)
  }

  async stop(drainMs: number): Promise<void> {
    const listener = this.#listener
    this.#listener = null
    listener?.stop(false)
    await this.#server?.drain(drainMs)
    listener?.stop(true)
  }

  #listen(port: number): Bun.TCPSocketListener<SocketData> {
    const tls = this.#options.tls?.()
    return Bun.listen<SocketData>({
      hostname: this.#options.host,
      port,
      ...(tls && { tls }),
      socket: {
        binaryType: 'uint8array',
        open: (socket) => this.#accept(socket),
        // With this callback, `open` runs before the TLS handshake, so the limits on new connections cover that too.
        handshake(socket, isComplete, certificateError) {
          if (tls?.requestCert === true && (!isComplete || certificateError !== null)) socket.data?.abort()
        },
        data: (socket, chunk) => socket.data?.channel.receive(chunk),
        drain: (socket) => socket.data?.channel.flush(),
        close: (socket) => socket.data?.onClosed(),
        error: (socket) => socket.data?.abort(),
      },
    })
  }

  #accept(socket: Bun.Socket<SocketData>): void {
    // A socket that the client has already reset has no addresses.
    const { remoteAddress = '', localAddress = '' } = socket as Partial<typeof socket>
    const brokerAddress = this.#advertised ?? `${localAddress.replace(/^::ffff:/, '')}:${this.port}`
    socket.setNoDelay(true)
    socket.data = this.#server?.accept(socket, { remoteAddress, brokerAddress })
    if (!socket.data) socket.terminate()
  }
}
