// The TCP ports of the Kafka listener. Each is bound before the broker starts, so that a taken port fails the start early
// and the broker can register its address. A fixed port is then released until `open` is called, because some clients
// retry a refused connection, but fail on one that is accepted and closed.

import type { KafkaConnection } from './connection/connection.ts'
import { KafkaServer, type KafkaServerDeps } from './connection/server.ts'
import type { ClientSession } from './requests/call.ts'

export interface KafkaListenOptions {
  readonly host: string
  /** Returns the current certificate. Null without TLS. */
  readonly tls: (() => Bun.TLSOptions) | null
}

type SocketData = KafkaConnection | null | undefined
type AddressField = ClientSession['addressField']
/** Without an address for its port, a client is given the one to which it has connected. */
export type KafkaAddresses = Partial<Record<AddressField, string>>

export class KafkaListener {
  readonly ports = new Map<AddressField, number>()
  readonly #options: KafkaListenOptions
  readonly #sockets = new Map<AddressField, Bun.TCPSocketListener<SocketData>>()
  #server: KafkaServer | null = null
  #advertised: KafkaAddresses = {}

  constructor(options: KafkaListenOptions) {
    this.#options = options
  }

  get connectionCount(): number {
    return this.#server?.connectionCount ?? 0
  }

  /** Throws if the port cannot be bound. */
  bind(field: AddressField, port: number): void {
    if (this.ports.values().some((other) => other === port)) throw new Error('the two Kafka ports must differ')
    const socket = this.#listen(field, port)
    this.ports.set(field, socket.port)
    if (port === 0) this.#sockets.set(field, socket)
    else socket.stop(true)
  }

  /** Starts serving. */
  open(deps: KafkaServerDeps, advertised: KafkaAddresses): void {
    this.#server = new KafkaServer(deps)
    this.#advertised = advertised
    for (const [field, port] of this.ports) this.#sockets.getOrInsertComputed(field, () => this.#listen(field, port))
  }

  /** Serves new connections with the current certificate. Open connections continue. */
  renewTls(): void {
    for (const [field, socket] of this.#sockets) {
      socket.stop(false)
      this.#sockets.set(field, this.#listen(field, this.ports.get(field)!))
    }
  }

  /** Stops accepting connections. Each open one closes when its requests in flight are answered. */
  beginDrain(): void {
    for (const socket of this.#sockets.values()) socket.stop(false)
    this.#sockets.clear()
    this.#server?.beginDrain()
  }

  /** Closes the connections that have outlasted the drain. */
  close(): void {
    this.#server?.abortAll()
  }

  #listen(field: AddressField, port: number): Bun.TCPSocketListener<SocketData> {
    const tls = this.#options.tls?.()
    return Bun.listen<SocketData>({
      hostname: this.#options.host,
      port,
      ...(tls && { tls }),
      socket: {
        binaryType: 'uint8array',
        open: (socket) => this.#accept(field, socket),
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

  #accept(addressField: AddressField, socket: Bun.Socket<SocketData>): void {
    // A socket that the client has already reset has no addresses.
    const { remoteAddress = '', localAddress = '' } = socket as Partial<typeof socket>
    const brokerAddress =
      this.#advertised[addressField] ?? `${localAddress.replace(/^::ffff:/, '')}:${this.ports.get(addressField)}`
    socket.setNoDelay(true)
    socket.data = this.#server?.accept(socket, { remoteAddress, brokerAddress, addressField })
    if (!socket.data) socket.terminate()
  }
}
