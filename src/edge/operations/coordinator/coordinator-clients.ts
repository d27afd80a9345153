// The clients through which all front ends of a broker reach coordinators. They share one router.

import type { Clock, PeerNetwork } from '../../../core/foundation/ports/index.ts'
import type { Broker } from '../broker.ts'
import { CoordinatorRouter } from './coordinator-router.ts'
import { GroupCoordinatorClient } from './group-coordinator-client.ts'
import { HttpGroupClient } from './http-group-client.ts'
import { QueueCoordinatorClient } from './queue-coordinator-client.ts'

export interface CoordinatorClients {
  readonly router: CoordinatorRouter
  readonly queues: QueueCoordinatorClient
  readonly socketGroups: GroupCoordinatorClient
  readonly httpGroups: HttpGroupClient
}

/** Also starts to serve the calls of other brokers. `onFailure` is called if such a call throws. */
export function createCoordinatorClients(
  broker: Broker,
  peers: PeerNetwork,
  clock: Clock,
  onFailure: (error: unknown) => void,
): CoordinatorClients {
  const router = new CoordinatorRouter(broker, peers, clock, onFailure)
  return {
    router,
    queues: new QueueCoordinatorClient(broker, router),
    socketGroups: new GroupCoordinatorClient(broker, router),
    httpGroups: new HttpGroupClient(broker, router),
  }
}
