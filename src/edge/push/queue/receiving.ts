// A queue receiver on a WebSocket. It receives records while it has fewer unacknowledged records than its credit.
// Settling a record, or the expiry of its lease, frees capacity for another.
//
// On unsubscribe, unacknowledged records are released and the delivery does not count as an attempt. If the connection
// is lost, it counts as a failed attempt, so that a record that crashes its receivers is eventually dead-lettered.

import { limits } from '../../../core/base/index.ts'
import type { Broker } from '../../../core/broker/index.ts'
import type { Delivery, Receipt, Settlement } from '../../../core/queues/index.ts'
import { ByteWriter, Problem, type Holder, type RecordsWriter } from '../../wire/index.ts'
import {
  deliveredOut,
  problemOfQueue,
  leaseText,
  readReceipts,
  receiptText,
  writeParts,
} from '../../api/queues/index.ts'
import type { ReceiveOp, SettleOp } from '../schemas/push-ops.ts'
import type { PushContext } from '../context.ts'
import type { Pushing } from '../subscription.ts'

/** The socket operations that a queue receiver uses. */
export interface DeliveryOutlet {
  readonly isWritable: boolean
  sendDelivery(to: Pushing, records: string, full: readonly number[]): void
  sendEnd(to: Pushing, problem: Problem): void
  failed(to: Pushing, error: unknown): void
}

/** A record that is leased to this receiver. */
interface InHand {
  readonly receipt: Receipt
  /** Expiry time of the lease, by the clock of this broker, which coordinates the queue. */
  leasedUntil: number
}

const WAIT_MS = 30_000
const RELEASE: Settlement = { kind: 'release' }
const LOST: Settlement = { kind: 'nack', delayMs: null, isDead: false, reason: 'the connection of the receiver ended' }
/**
 * Maximum stored bytes per delivery. A delivery must fit in one frame, and records can be larger as JSON than on disk.
 */
const BYTES_MAX = limits.SOCKET_FRAME_BYTES_MAX / 4
const decoder = new TextDecoder()

export class Receiving implements Pushing {
  readonly name: string
  readonly #op: ReceiveOp
  readonly #broker: Broker
  readonly #records: RecordsWriter
  readonly #outlet: DeliveryOutlet
  readonly #holder: Holder
  /** Unacknowledged records, keyed by receipt text. */
  readonly #inHand = new Map<string, InHand>()
  #credit: number
  /** Partitions whose window was full in the latest response from the queue, which is at most `RECEIVE_WAIT_MS` old. */
  #full: readonly number[] = []
  #isRunning = false
  #isClosed = false
  #endWait = (): void => {}

  constructor(op: ReceiveOp, { broker, drafts }: PushContext, outlet: DeliveryOutlet, holder: Holder) {
    this.name = op.id
    this.#op = op
    this.#broker = broker
    this.#records = drafts.records
    this.#outlet = outlet
    this.#holder = holder
    this.#credit = op.credit
  }

  /**
   * An error that names the queue's coordinator if that is another broker, or null if it is this one. Receivers must
   * connect to the coordinator.
   */
  get elsewhere(): Problem | null {
    const other = this.#broker.queues.elsewhere(this.#op)
    return other === null ? null : problemOfQueue(other, this.#op.topic)
  }

  resume(): void {
    if (!this.#isRunning) this.#run().catch((error: unknown) => this.#outlet.failed(this, error))
  }

  grant(records: number): boolean {
    if (this.#credit + records > limits.QUEUE_RECORDS_MAX) return false
    this.#credit += records
    this.resume()
    return true
  }

  /** Sends an empty delivery as a heartbeat, and frees the credit of expired leases. */
  beat(): void {
    this.#outlet.sendDelivery(this, '[]', this.#full)
    const nowMs = this.#broker.nowMs()
    for (const [text, { leasedUntil }] of this.#inHand) if (leasedUntil < nowMs) this.#inHand.delete(text)
    this.resume()
  }

  close(isLost: boolean): void {
    this.#isClosed = true
    this.#endWait()
    this.#letGo(isLost ? LOST : RELEASE)
  }

  #letGo(settlement: Settlement): void {
    const receipts = Array.from(this.#inHand.values(), ({ receipt }) => receipt)
    this.#inHand.clear()
    if (receipts.length > 0) void this.#settled(receipts, settlement)
  }

  /** Applies an ack, nack or lease extension. Resolves to null on success, or to the error. */
  async settle(op: SettleOp): Promise<Problem | null> {
    const receipts = readReceipts(op.receipts, this.#holder)
    if (receipts instanceof Problem) return receipts
    const done = await this.#settled(receipts, settlementOf(op))
    if ('kind' in done) return problemOfQueue(done, this.#op.topic)
    const lost = done.lost.map((i) => op.receipts[i])
    for (const text of op.op === 'extend' ? lost : op.receipts) this.#inHand.delete(text)
    if (op.op === 'extend') this.#extended(op.receipts, this.#broker.nowMs() + op.leaseMs)
    this.resume()
    if (lost.length === 0) return null
    const count = op.receipts.length - lost.length
    const detail = `${lost.length} receipts are no longer valid: their leases expired or the records were already settled`
    return new Problem('lease-lost', detail, { lost, count }, count === 0 ? 'none' : 'partial')
  }

  #extended(receipts: readonly string[], leasedUntil: number): void {
    for (const text of receipts) {
      const held = this.#inHand.get(text)
      if (held !== undefined) held.leasedUntil = leasedUntil
    }
  }

  #settled(receipts: readonly Receipt[], settlement: Settlement): ReturnType<Broker['queues']['settle']> {
    const { topic, queue } = this.#op
    return this.#broker.queues.settle({ topic, queue, receipts, settlement })
  }

  async #run(): Promise<void> {
    this.#isRunning = true
    const { topic, queue, leaseMs } = this.#op
    while (!this.#isClosed && this.#outlet.isWritable && this.#inHand.size < this.#credit) {
      const delivery = await this.#broker.queues.receive(
        { topic, queue },
        {
          recordsMax: this.#credit - this.#inHand.size,
          bytesMax: BYTES_MAX,
          isDone: false,
          deadlineMs: this.#broker.monotonicMs() + WAIT_MS,
          onPark: (end) => (this.#endWait = end),
          ...(leaseMs === undefined ? null : { leaseMs }),
        },
      )
      if (delivery.kind !== 'delivery') {
        if (!this.#isClosed) this.#outlet.sendEnd(this, problemOfQueue(delivery, topic))
        break
      }
      this.#take(delivery)
    }
    this.#isRunning = false
  }

  #take({ parts, full }: Delivery): void {
    this.#full = full
    const out = new ByteWriter()
    const count = writeParts(
      this.#records,
      out,
      parts.map((part) => deliveredOut(part, false, this.#holder)),
      'records',
    )
    for (const { partition, lease, leasedUntil, attempts } of parts) {
      const shown = leaseText(lease, this.#holder)
      for (const offset of attempts.keys()) {
        const text = receiptText({ partition, offset, lease: shown })
        this.#inHand.set(text, { receipt: { partition, offset, lease }, leasedUntil })
      }
    }
    // The receiver closed before these records were sent, so release them without counting an attempt.
    if (this.#isClosed) return this.#letGo(RELEASE)
    if (count > 0) this.#outlet.sendDelivery(this, `[${decoder.decode(out.view())}]`, full)
  }
}

function settlementOf(op: SettleOp): Settlement {
  switch (op.op) {
    case 'ack':
      return { kind: 'ack' }
    case 'nack':
      return { kind: 'nack', delayMs: op.delayMs ?? null, isDead: op.dead ?? false, reason: op.reason ?? null }
    case 'extend':
      return { kind: 'extend', leaseMs: op.leaseMs }
  }
}
