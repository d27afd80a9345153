// Handles WebSocket upgrades on /v1/peer, and routes the events of each accepted socket to its `PeerSocket`.

import type { Clock } from '../../core/foundation/ports/index.ts'
import { PEER_PROTOCOL } from './dial.ts'
import type { PeerSocket, RawPeerSocket } from './socket.ts'

/** The state that the server attaches to each peer WebSocket. */
export interface PeerSocketData {
  peer: PeerSocket | null
}

/** The part of the HTTP server that upgrades a request to a WebSocket. */
export interface PeerUpgradeServer {
  upgrade(request: Request, options: { data: PeerSocketData; headers: Record<string, string> }): boolean
}

/** Accepts the sockets that other brokers open. */
export interface PeerAcceptor {
  /** Starts the handshake on an incoming socket. Returns null if the socket was rejected and closed. */
  accept(raw: RawPeerSocket): PeerSocket | null
}

type Raw = Bun.ServerWebSocket<PeerSocketData>

/** Upgrades a request to a peer WebSocket. Returns false if it is not a valid upgrade request. */
export function upgradePeerRequest(request: Request, server: PeerUpgradeServer): boolean {
  return server.upgrade(request, { data: { peer: null }, headers: { 'sec-websocket-protocol': PEER_PROTOCOL } })
}

export function createPeerSocketHandler(acceptor: PeerAcceptor, clock: Clock): Bun.WebSocketHandler<PeerSocketData> {
  return {
    open(raw) {
      raw.binaryType = 'uint8array'
      raw.data.peer = acceptor.accept(adaptServerSocket(raw))
    },
    message({ data: { peer } }, message) {
      if (typeof message === 'string') peer?.onText(message, clock.monotonic())
      else peer?.onBinary(message, clock.monotonic())
    },
    close({ data: { peer } }, code, reason) {
      peer?.markClosed({ code, reason: reason === '' ? 'the connection was lost' : reason })
    },
  }
}

/**
 * A server socket whose `remoteAddress` may be missing. Despite its types, Bun omits it if the peer disconnected before
 * the socket opened.
 */
type OpenedSocket = Omit<Raw, 'remoteAddress'> & { readonly remoteAddress?: string }

function adaptServerSocket(raw: OpenedSocket): RawPeerSocket {
  const { remoteAddress = '' } = raw
  return {
    sendText: (text) => void raw.sendText(text),
    sendBytes: (bytes) => raw.sendBinary(bytes) !== 0,
    bufferedBytes: () => raw.getBufferedAmount(),
    close: (code, reason) => raw.close(code, reason),
    remoteAddress,
  }
}
