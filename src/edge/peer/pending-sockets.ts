// Tracks incoming sockets that have not completed their handshake. They are unauthenticated, so their number is limited
// both in total and per remote address. A client that opens many idle sockets evicts only its own, and cannot displace
// a broker that connects from a known address.

/** Maximum number of pending handshakes across all addresses. */
const SLOTS = 256
const SLOTS_OF_ADDRESS = 8

export class PendingSockets<Socket> {
  /** Remote address of each pending socket, in order of arrival. */
  readonly #addresses = new Map<Socket, string>()

  /**
   * Adds a socket and returns the socket that was evicted for it, which the caller must close. Returns `socket` itself
   * if it was rejected, or null if there was free capacity.
   */
  put(socket: Socket, address: string, isKnown: (address: string) => boolean): Socket | null {
    const ofAddress = [...this.#addresses].filter(([, other]) => other === address)
    let out: Socket | null = null
    if (ofAddress.length >= SLOTS_OF_ADDRESS) out = ofAddress[0][0]
    else if (this.#addresses.size >= SLOTS) {
      if (!isKnown(address)) return socket
      out = [...this.#addresses].find(([, other]) => !isKnown(other))?.[0] ?? null
      if (out === null) return socket
    }
    if (out !== null) this.#addresses.delete(out)
    this.#addresses.set(socket, address)
    return out
  }

  delete(socket: Socket): void {
    this.#addresses.delete(socket)
  }

  has(socket: Socket): boolean {
    return this.#addresses.has(socket)
  }
}
