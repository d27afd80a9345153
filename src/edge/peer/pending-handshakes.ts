// Tracks incoming sockets that have not completed their handshake. They are unauthenticated, so their number is limited
// both in total and per remote address. If a client opens many idle sockets, only that client's sockets are evicted. It
// cannot displace a broker that connects from a known address.

/** Maximum number of pending handshakes across all addresses. */
const PENDING_HANDSHAKES_MAX = 256
const PENDING_PER_ADDRESS_MAX = 8

export class PendingHandshakes<Socket> {
  /** Remote address of each pending socket, in order of arrival. */
  readonly #addresses = new Map<Socket, string>()

  /**
   * Adds a socket. Returns null if there was free capacity. If another socket was evicted, returns that socket, and the
   * caller must close it. Returns `socket` itself if it was rejected.
   */
  put(socket: Socket, address: string, isKnown: (address: string) => boolean): Socket | null {
    const fromSameAddress = [...this.#addresses].filter(([, other]) => other === address)
    let evicted: Socket | null = null
    if (fromSameAddress.length >= PENDING_PER_ADDRESS_MAX) evicted = fromSameAddress[0][0]
    else if (this.#addresses.size >= PENDING_HANDSHAKES_MAX) {
      if (!isKnown(address)) return socket
      evicted = [...this.#addresses].find(([, other]) => !isKnown(other))?.[0] ?? null
      if (evicted === null) return socket
    }
    if (evicted !== null) this.#addresses.delete(evicted)
    this.#addresses.set(socket, address)
    return evicted
  }

  delete(socket: Socket): void {
    this.#addresses.delete(socket)
  }

  has(socket: Socket): boolean {
    return this.#addresses.has(socket)
  }
}
