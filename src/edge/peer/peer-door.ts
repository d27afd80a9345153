// Where sockets of other brokers come in: the HTTP server hands over an upgrade of /v1/peer, and what happens to that socket.

import type { Clock } from '../../core/ports/index.ts'
import { PEER_PROTOCOL } from './dial.ts'
import type { PeerSocket, RawSocket } from './socket.ts'

/** What the server keeps with a socket of a broker. */
export interface PeerSocketData {
  peer: PeerSocket | null
}

/** Of the server: what turns a request into a socket. */
export interface PeerUpgrading {
  upgrade(request: Request, options: { data: PeerSocketData; headers: Record<string, string> }): boolean
}

/** Takes the sockets that other brokers open. */
export interface PeerAcceptor {
  /** Returns null if the socket was closed at once. */
  accept(raw: RawSocket): PeerSocket | null
}

type Raw = Bun.ServerWebSocket<PeerSocketData>

/** Whether the request is a socket now. */
export function upgradePeer(request: Request, server: PeerUpgrading): boolean {
  return server.upgrade(request, { data: { peer: null }, headers: { 'sec-websocket-protocol': PEER_PROTOCOL } })
}

export function peerSockets(acceptor: PeerAcceptor, clock: Clock): Bun.WebSocketHandler<PeerSocketData> {
  return {
    open(raw) {
      raw.binaryType = 'uint8array'
      raw.data.peer = acceptor.accept(rawOf(raw))
    },
    message({ data: { peer } }, message) {
      if (typeof message === 'string') peer?.text(message, clock.monotonic())
      else peer?.bytes(message, clock.monotonic())
    },
    close({ data: { peer } }, code, reason) {
      peer?.closed({ code, reason: reason === '' ? 'the connection was lost' : reason })
    },
  }
}

/** Bun has no address, whatever its types say, where the other side is gone before the socket is opened. */
type Opened = Omit<Raw, 'remoteAddress'> & { readonly remoteAddress?: string }

function rawOf(raw: Opened): RawSocket {
  const { remoteAddress = '' } = raw
  return {
    sendText: (text) => void raw.sendText(text),
    sendBytes: (bytes) => raw.sendBinary(bytes) !== 0,
    bufferedBytes: () => raw.getBufferedAmount(),
    close: (code, reason) => raw.close(code, reason),
    remoteAddress,
  }
}
