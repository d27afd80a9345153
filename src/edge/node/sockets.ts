// Routes each WebSocket to edge/push if it belongs to a client, or to edge/peer if it belongs to another broker. The
// port opens before those handlers exist, and no request is upgraded until its handler is registered.

import type { Clock } from '../../core/ports/index.ts'
import type { LoopWatch } from '../metrics/index.ts'
import { type PeerAcceptor, type PeerSocketData, peerSockets, type PeerUpgrading, upgradePeer } from '../peer/index.ts'
import { type Push, type SocketData, socketSettings } from '../push/index.ts'
import { Problem } from '../wire/index.ts'

type Raw = Bun.ServerWebSocket<SocketData | PeerSocketData>
type Handler = Pick<Bun.WebSocketHandler<unknown>, 'open' | 'message' | 'drain' | 'close'>

export class Sockets {
  readonly websocket: Bun.WebSocketHandler<unknown>
  #push: Handler | null = null
  #peers: Handler | null = null

  constructor(idleS: number, loop: LoopWatch) {
    const of = ({ data }: Raw): Handler => {
      const isPeer = 'peer' in data
      loop.begin(isPeer ? 'peer' : 'socket')
      return isPeer ? this.#peers! : this.#push!
    }
    const handler: Bun.WebSocketHandler<SocketData | PeerSocketData> = {
      ...socketSettings(idleS),
      open: (raw) => of(raw).open!(raw),
      message: (raw, message) => of(raw).message!(raw, message),
      drain: (raw) => of(raw).drain?.(raw),
      close: (raw, code, reason) => of(raw).close!(raw, code, reason),
    }
    this.websocket = handler as Bun.WebSocketHandler<unknown>
  }

  openToClients(push: Push): void {
    this.#push = push.websocket as Handler
  }

  openToPeers(acceptor: PeerAcceptor, clock: Clock): void {
    this.#peers = peerSockets(acceptor, clock) as Handler
  }

  upgradePeer(request: Request, connection: PeerUpgrading): Problem | null {
    if (this.#peers === null) {
      return new Problem(
        'unsupported',
        'This broker does not accept other brokers: start it with --cluster-secret-file',
      )
    }
    if (upgradePeer(request, connection)) return null
    return new Problem('malformed', 'This path accepts only WebSocket connections from other brokers')
  }
}
