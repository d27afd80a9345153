// The queue operations of the SQS API, routed to the queue's coordinator. Each runs once, and the caller retries it.

import type { QueueDelivery, QueueReceiveRequest, QueueServiceRefusal } from '../../../core/services/queues/index.ts'
import type { Broker } from '../broker.ts'
import type { QueueAddress, QueueSettleRequest } from './call-codec.ts'
import type { CoordinatorRouter } from './coordinator-router.ts'
import type { ConfigureQueueRequest, QueueCallResult, QueueCountResult } from './sqs-queue-calls.ts'

export class SqsCoordinatorClient {
  readonly #broker: Broker
  readonly #router: CoordinatorRouter

  constructor(broker: Broker, router: CoordinatorRouter) {
    this.#broker = broker
    this.#router = router
  }

  receive(
    address: QueueAddress,
    { deadlineMs, onPark, ...request }: QueueReceiveRequest,
  ): Promise<QueueDelivery | QueueServiceRefusal> {
    const waitMs = Math.max(0, Math.ceil(deadlineMs - this.#broker.monotonicMs()))
    return this.#router.call<QueueDelivery>({ kind: 'receive', address, request, waitMs }, onPark)
  }

  settle(request: QueueSettleRequest): Promise<{ readonly lost: readonly number[] } | QueueServiceRefusal> {
    return this.#router.call<{ readonly lost: readonly number[] }>({ kind: 'settle', request })
  }

  async configure(request: ConfigureQueueRequest): Promise<QueueCallResult> {
    // The coordinator is not known until the internal topic exists.
    return (
      (await this.#broker.queues.ensureTopic()) ?? this.#router.call<QueueCallResult>({ kind: 'configure', request })
    )
  }

  purge(address: QueueAddress): Promise<QueueCallResult> {
    return this.#router.call<QueueCallResult>({ kind: 'purge', address })
  }

  retryNow(address: QueueAddress): Promise<QueueCallResult> {
    return this.#router.call<QueueCallResult>({ kind: 'retry-now', address })
  }

  count(address: QueueAddress): Promise<QueueCountResult> {
    return this.#router.call<QueueCountResult>({ kind: 'count', address })
  }
}
