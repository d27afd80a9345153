// The receives and settlements of HTTP clients, routed to the queue's coordinator. Each runs once, and the client retries it.

import { hasFeature } from '../../../core/cluster/metadata/index.ts'
import type { QueueDelivery, QueueReceiveRequest } from '../../../core/services/queues/index.ts'
import type { Broker } from '../broker.ts'
import type { RoutedQueueCalls } from './routed-calls.ts'
import type { QueueAddress, QueueSettleRequest } from './call-codec.ts'
import type { StoppableCalls } from './stoppable-calls.ts'

export class HttpQueueClient implements RoutedQueueCalls {
  readonly #broker: Broker
  readonly #calls: StoppableCalls

  constructor(broker: Broker, calls: StoppableCalls) {
    this.#broker = broker
    this.#calls = calls
  }

  isRemote(address: QueueAddress): boolean {
    const { isStandalone, image, queues } = this.#broker
    return !isStandalone && hasFeature(image, 'httpCoordinatorCalls') && queues.remoteCoordinator(address) !== null
  }

  settle(request: QueueSettleRequest): ReturnType<RoutedQueueCalls['settle']> {
    if (!this.isRemote(request)) return this.#broker.queues.settle(request)
    return this.#calls.call<{ readonly lost: readonly number[] }>({ kind: 'settle', request })
  }

  receive(
    address: QueueAddress,
    request: QueueReceiveRequest,
    settle?: QueueSettleRequest,
  ): ReturnType<RoutedQueueCalls['receive']> {
    const { queues } = this.#broker
    if (!this.isRemote(address))
      return settle === undefined ? queues.receive(address, request) : queues.settleAndReceive(settle, request)
    const { deadlineMs, onPark, ...sent } = request
    const waitMs = Math.max(0, Math.ceil(deadlineMs - this.#broker.monotonicMs()))
    return this.#calls.call<QueueDelivery>({ kind: 'receive', address, request: sent, waitMs, settle }, onPark)
  }
}
