// The queue operations of a WebSocket receiver, routed to the queue's coordinator.

import { hasFeature } from '../../../core/cluster/metadata/index.ts'
import type { NotCoordinatorRefusal } from '../../../core/data/contracts/index.ts'
import {
  needsSettlementDetails,
  type QueueDelivery,
  type QueueReceiveRequest,
  type QueueService,
  type QueueServiceRefusal,
} from '../../../core/services/queues/index.ts'
import type { Broker } from '../broker.ts'
import type { QueueAddress, QueueSettleRequest } from './call-codec.ts'
import type { CoordinatorRouter } from './coordinator-router.ts'

type ReceiveResult = QueueDelivery | QueueServiceRefusal
type SettleResult = Awaited<ReturnType<QueueService['settle']>>

export class QueueCoordinatorClient {
  readonly #broker: Broker
  readonly #router: CoordinatorRouter

  constructor(broker: Broker, router: CoordinatorRouter) {
    this.#broker = broker
    this.#router = router
  }

  /** Returns an error if the queue's coordinator is another broker and the feature level does not allow calling it. */
  unreachableCoordinator(address: QueueAddress): NotCoordinatorRefusal | null {
    return this.#router.isEnabled ? null : this.#broker.queues.remoteCoordinator(address)
  }

  /**
   * Leases records. During a failover, waits for the next coordinator until the caller cancels. If a reply is lost, its
   * records are redelivered when their leases expire.
   */
  async receive(
    address: QueueAddress,
    { deadlineMs, onPark, ...request }: QueueReceiveRequest,
  ): Promise<ReceiveResult> {
    const router = this.#router
    const wait = { isCancelled: false, end: (): void => {} }
    onPark(() => {
      wait.isCancelled = true
      wait.end()
    })
    // The topic may have just been created through another broker.
    if (!this.#broker.isStandalone && this.#broker.image.topicNamed(address.topic) === null)
      await this.#broker.member.catchUp()
    for (;;) {
      const waitMs = Math.max(0, Math.ceil(deadlineMs - this.#broker.monotonicMs()))
      const result = await router.call<ReceiveResult>({ kind: 'receive', address, request, waitMs }, (end) => {
        wait.end = end
        if (wait.isCancelled) end()
      })
      const isTransient = router.isFailover(result) || (router.isEnabled && result.kind === 'unknown-outcome')
      if (!isTransient) return result
      await router.pause()
      if (wait.isCancelled) return result
    }
  }

  settle(request: QueueSettleRequest): Promise<SettleResult> {
    if (!hasFeature(this.#broker.image, 'settlementDetails')) {
      const { settlement } = request
      // An older coordinator cannot decode these settlements, so let the local service reject them.
      if (needsSettlementDetails(settlement)) return this.#broker.queues.settle(request)
      if (settlement.kind === 'nack') request = { ...request, settlement: { ...settlement, detail: undefined } }
    }
    return this.#router.callWithRetries<SettleResult>({ kind: 'settle', request })
  }
}
