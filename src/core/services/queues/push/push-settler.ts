// Submits the acknowledgements, failures and releases of pushed records. Acknowledgements that arrive while a commit is
// in progress are submitted together in the next command.

import type { Random } from '../../../foundation/ports/index.ts'
import type { Timers } from '../../../foundation/timers/index.ts'
import { generateLeaseId } from '../lease-name.ts'
import type { DeliveryReceipt, QueueId } from '../machine/commands.ts'
import type { ForwardedSettlement } from '../peer-commands.ts'
import type { SettlementForwarder } from '../settlement-forwarder.ts'
import type { QueueOperations } from '../queue-operations.ts'

/**
 * How long acknowledgements are collected before they are committed together, because each commit costs a disk sync.
 * They are not delayed if other deliveries may be waiting for them.
 */
const ACK_LINGER_MS = 10
const RETRY_INTERVAL_MS = 250
/**
 * Maximum number of attempts to submit an acknowledgement, failure or release. After that, the leases expire and the
 * records are sent again.
 */
const SUBMIT_ATTEMPTS_MAX = 20

export interface PushSettlerContext {
  readonly timers: Timers
  readonly random: Random
  readonly forwarder: SettlementForwarder
}

export class PushSettler {
  readonly #name: QueueId
  readonly #coordinator: QueueOperations
  readonly #context: PushSettlerContext
  readonly #onIdle: () => void
  #acknowledged: DeliveryReceipt[] = []
  #isAcknowledging = false
  #runningCount = 0

  /** `onIdle` is called whenever the last running submission of an acknowledgement, failure or release ends. */
  constructor(name: QueueId, coordinator: QueueOperations, context: PushSettlerContext, onIdle: () => void) {
    this.#name = name
    this.#coordinator = coordinator
    this.#context = context
    this.#onIdle = onIdle
  }

  get isIdle(): boolean {
    return this.#runningCount === 0 && !this.#isAcknowledging
  }

  acknowledge(receipt: DeliveryReceipt): void {
    this.#acknowledged.push(receipt)
    if (!this.#isAcknowledging) void this.#flushAcknowledgements()
  }

  async #flushAcknowledgements(): Promise<void> {
    this.#isAcknowledging = true
    while (this.#acknowledged.length > 0) {
      const settings = this.#coordinator.queue(this.#name)?.record?.settings
      if (settings?.order === 'none' && settings.inFlightMax === null) await this.#context.timers.sleep(ACK_LINGER_MS)
      await this.settle(this.#acknowledged.splice(0), { kind: 'ack' })
    }
    this.#isAcknowledging = false
    if (this.isIdle) this.#onIdle()
  }

  /**
   * Acknowledges, fails or releases the records. Retries if the coordinator rejects the command temporarily, for
   * example because its disk is full. If the coordinator has ended, whatever it replied, the settlement goes to the
   * next one.
   */
  async settle(receipts: readonly DeliveryReceipt[], settlement: ForwardedSettlement): Promise<void> {
    const { random, timers, forwarder } = this.#context
    this.#runningCount++
    for (let left = receipts, failures = 0; left.length > 0;) {
      const timer = generateLeaseId(random)
      const reply = await this.#coordinator.submit({
        kind: 'settle',
        ...this.#name,
        timer,
        receipts: left,
        settlement,
        isInHistory: true,
      })
      if (reply.kind === 'settled') left = left.slice(reply.count)
      else if (reply.kind === 'not-coordinator' || this.#coordinator.queue(this.#name) === null) {
        await forwarder.forward(this.#name, left, settlement)
        break
      } else if (++failures === SUBMIT_ATTEMPTS_MAX) break
      else await timers.sleep(RETRY_INTERVAL_MS)
    }
    this.#runningCount--
    if (this.isIdle) this.#onIdle()
  }
}
