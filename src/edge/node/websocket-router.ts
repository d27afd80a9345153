// Routes each WebSocket to edge/frontends/subscriptions if it belongs to a client, or to edge/peer if it belongs to another broker. The
// port opens before those handlers exist, and no request is upgraded until its handler is registered.

import type { Clock } from '../../core/foundation/ports/index.ts'
import type { EventLoopMonitor } from '../metrics/index.ts'
import {
  type PeerAcceptor,
  type PeerSocketData,
  createPeerSocketHandler,
  type PeerUpgradeServer,
  upgradePeerRequest,
} from '../peer/index.ts'
import {
  type SubscriptionServer,
  type SubscriptionSocketData,
  createWebSocketSettings,
} from '../frontends/subscriptions/index.ts'
import { Problem } from '../wire/index.ts'

type RawSocket = Bun.ServerWebSocket<SubscriptionSocketData | PeerSocketData>
type Handler = Pick<Bun.WebSocketHandler<unknown>, 'open' | 'message' | 'drain' | 'ping' | 'pong' | 'close'>

export class WebSocketRouter {
  readonly websocket: Bun.WebSocketHandler<unknown>
  #subscriptions: Handler | null = null
  #peers: Handler | null = null

  constructor(idleS: number, loop: EventLoopMonitor) {
    const handlerFor = ({ data }: RawSocket): Handler => {
      const isPeer = 'peer' in data
      loop.beginTask(isPeer ? 'peer' : 'socket')
      return isPeer ? this.#peers! : this.#subscriptions!
    }
    const handler: Bun.WebSocketHandler<SubscriptionSocketData | PeerSocketData> = {
      ...createWebSocketSettings(idleS),
      open: (raw) => handlerFor(raw).open!(raw),
      message: (raw, message) => handlerFor(raw).message!(raw, message),
      drain: (raw) => handlerFor(raw).drain?.(raw),
      ping: (raw, data) => handlerFor(raw).ping?.(raw, data),
      pong: (raw, data) => handlerFor(raw).pong?.(raw, data),
      close: (raw, code, reason) => handlerFor(raw).close!(raw, code, reason),
    }
    this.websocket = handler as Bun.WebSocketHandler<unknown>
  }

  openToClients(subscriptions: SubscriptionServer): void {
    this.#subscriptions = subscriptions.websocket as Handler
  }

  openToPeers(acceptor: PeerAcceptor, clock: Clock): void {
    this.#peers = createPeerSocketHandler(acceptor, clock) as Handler
  }

  upgradePeer(request: Request, connection: PeerUpgradeServer): Problem | null {
    if (this.#peers === null) {
      return new Problem(
        'unsupported',
        'This broker does not accept connections from other brokers. To allow such connections, start this ' +
          'broker with --cluster-secret-file',
      )
    }
    if (upgradePeerRequest(request, connection)) return null
    return new Problem('malformed', 'This path accepts only WebSocket connections from other brokers')
  }
}
