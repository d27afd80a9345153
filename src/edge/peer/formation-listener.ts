// Accepts peer handshakes while this broker has an empty data directory and no cluster. Other empty brokers learn that
// this one is empty too. Members of an existing cluster that connect are recorded, so that this broker does not form a
// second cluster.

import { type DialWorld, nonceOf } from './dial.ts'
import { PendingSockets } from './pending-sockets.ts'
import { CloseCode, type Refused } from './refused.ts'
import { PeerSocket, type RawSocket, type SocketOwner } from './socket.ts'
import { Accepting } from './trust/handshake.ts'
import { isLoopback, type PeerIdentity } from './trust/hello.ts'

const CALLERS_MAX = 64
const SOCKET_LIFETIME_MS = 2_000
const STARTING: Refused = { code: CloseCode.restart, reason: 'the broker is starting' }

export class FormationListener implements SocketOwner {
  readonly #world: DialWorld
  readonly #self: PeerIdentity
  readonly #pending = new PendingSockets<PeerSocket>()
  /** The open sockets, each with the function that cancels its timeout. */
  readonly #sockets = new Map<PeerSocket, () => void>()
  readonly #callers = new Set<string>()
  #isClosed = false

  constructor(world: DialWorld, self: PeerIdentity) {
    this.#world = world
    this.#self = self
  }

  /** The advertised addresses of the cluster members that connected and proved the secret. */
  get callers(): readonly string[] {
    return [...this.#callers]
  }

  /** Starts the handshake on an incoming socket. Returns null if the socket was rejected and closed. */
  accept(raw: RawSocket): PeerSocket | null {
    const { clock, random, tls } = this.#world
    if (this.#isClosed) {
      raw.close(STARTING.code, STARTING.reason)
      return null
    }
    const accepting = new Accepting(
      {
        self: this.#self,
        secrets: this.#world.secretsNow(),
        isExposed: tls === null && !isLoopback(raw.remoteAddress),
        speaksOld: () => false,
        refusalOf: () => null,
        peers: () => [],
        onProven: ({ clusterId, address }) => {
          if (clusterId !== null && this.#callers.size < CALLERS_MAX) this.#callers.add(address)
        },
      },
      nonceOf(random),
    )
    const nowMs = clock.monotonic()
    const socket = new PeerSocket(raw, accepting, this, nowMs)
    const expire = (): void => socket.close({ code: CloseCode.late, reason: 'the handshake timed out' })
    this.#sockets.set(socket, clock.wakeAt(nowMs + SOCKET_LIFETIME_MS, expire))
    const evicted = this.#pending.put(socket, raw.remoteAddress, () => false)
    evicted?.close({ code: CloseCode.busy, reason: 'too many handshakes are in progress' })
    return evicted === socket ? null : socket
  }

  /** Stops reporting this broker as empty, including in the handshakes that are in progress. */
  close(): void {
    this.#isClosed = true
    for (const socket of [...this.#sockets.keys()]) socket.close(STARTING)
  }

  /** Does nothing, because only introductions complete a handshake here and the dialer closes them. */
  onEstablished(): void {}

  onMessage(): void {}

  onClosed(socket: PeerSocket): void {
    this.#sockets.get(socket)?.()
    this.#sockets.delete(socket)
    this.#pending.delete(socket)
  }
}
