// The receives and settlements of HTTP clients, routed to the queue's coordinator. Each runs once, and the client retries it.

import type { Broker } from '../../../core/broker/index.ts'
import { hasFeature } from '../../../core/cluster/metadata/index.ts'
import type { QueueDelivery, QueueReceiveRequest } from '../../../core/services/queues/index.ts'
import type { RoutedQueueCalls } from '../../http/index.ts'
import type { QueueAddress, QueueSettleRequest } from './call-codec.ts'
import type { CoordinatorRouter } from './coordinator-router.ts'

/** How long a stopping broker waits for the reply to a cancelled receive. */
const SHUTDOWN_GRACE_MS = 1_000

export class HttpQueueClient implements RoutedQueueCalls {
  readonly #broker: Broker
  readonly #router: CoordinatorRouter
  /** Each of these ends a receive that waits at another broker. */
  readonly #waits = new Set<() => void>()
  #isStopping = false

  constructor(broker: Broker, router: CoordinatorRouter) {
    this.#broker = broker
    this.#router = router
  }

  isRemote(address: QueueAddress): boolean {
    const { isStandalone, image, queues } = this.#broker
    return !isStandalone && hasFeature(image, 'httpQueueCalls') && queues.remoteCoordinator(address) !== null
  }

  settle(request: QueueSettleRequest): ReturnType<RoutedQueueCalls['settle']> {
    if (!this.isRemote(request)) return this.#broker.queues.settle(request)
    return this.#router.call<{ readonly lost: readonly number[] }>({ kind: 'settle', request })
  }

  receive(
    address: QueueAddress,
    request: QueueReceiveRequest,
    settle?: QueueSettleRequest,
  ): ReturnType<RoutedQueueCalls['receive']> {
    if (settle === undefined && !this.isRemote(address)) return this.#broker.queues.receive(address, request)
    return this.#isStopping ? Promise.resolve({ kind: 'closing' }) : this.#call(address, request, settle)
  }

  /** Ends the receives that wait at other brokers, so that they do not delay the shutdown. */
  stop(): void {
    this.#isStopping = true
    for (const end of this.#waits) end()
  }

  #call(
    address: QueueAddress,
    { deadlineMs, onPark, ...request }: QueueReceiveRequest,
    settle?: QueueSettleRequest,
  ): ReturnType<RoutedQueueCalls['receive']> {
    const waitMs = Math.max(0, Math.ceil(deadlineMs - this.#broker.monotonicMs()))
    let endWait = (): void => {}
    const { promise, resolve, reject } = Promise.withResolvers<Awaited<ReturnType<RoutedQueueCalls['receive']>>>()
    const end = (): void => {
      endWait()
      void this.#router.pause(SHUTDOWN_GRACE_MS).then(() => resolve({ kind: 'unknown-outcome' }))
    }
    this.#waits.add(end)
    this.#router
      .call<QueueDelivery>({ kind: 'receive', address, request, waitMs, settle }, (cancel) =>
        onPark((endWait = cancel)),
      )
      .then(resolve, reject)
    return promise.finally(() => this.#waits.delete(end))
  }
}
