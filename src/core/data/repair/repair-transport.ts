// Sends repair requests to other brokers, pairs the responses with them, and passes incoming requests to a handler.

import { concatBytes, PendingRequests, GROWING_TIMEOUTS, GrowingTimeout, limits } from '../../foundation/base/index.ts'
import type { Timers } from '../../foundation/timers/index.ts'
import {
  type Peer,
  type PeerListener,
  InvalidPeerMessageError,
  type PeerNetwork,
  RequestChannel,
} from '../../foundation/ports/index.ts'
import { decodeRepairMessage, encodeRepairMessage, type RepairRequest, type RepairResponse } from './repair-codec.ts'

export interface RepairReply {
  readonly body: RepairResponse
  readonly payload: Uint8Array
}

type RepairMessage = Parameters<typeof encodeRepairMessage>[0]

const SEND_RETRY_INTERVAL_MS = 20

export const NO_PAYLOAD = new Uint8Array(0)
export const REPAIR_UNAVAILABLE_REPLY: RepairReply = { body: { kind: 'unavailable' }, payload: NO_PAYLOAD }

export class RepairTransport implements PeerListener {
  readonly #peers: PeerNetwork
  readonly #channel: RequestChannel<RepairMessage>
  readonly #timers: Timers
  readonly #handle: (request: RepairRequest) => Promise<RepairReply>
  readonly #pending: PendingRequests<{ readonly to: number; readonly resolve: (reply: RepairReply) => void }>
  readonly #timeout = new GrowingTimeout<number>(GROWING_TIMEOUTS.repairRead, () => this.#timers.nowMs())
  #isClosed = false

  /** `firstId` differs between restarts, so that a late response to the previous process matches no new request. */
  constructor(
    peers: PeerNetwork,
    timers: Timers,
    firstId: number,
    handle: (request: RepairRequest) => Promise<RepairReply>,
  ) {
    this.#peers = peers
    this.#channel = new RequestChannel(peers, {
      subject: 'repair',
      channel: 'bulk',
      encode: encodeRepairMessage,
      validate: (parts) => decodeOrThrow(concatBytes(parts)),
    })
    this.#timers = timers
    this.#pending = new PendingRequests(firstId)
    this.#handle = handle
  }

  start(): void {
    this.#peers.listen('repair', this)
  }

  close(): void {
    this.#isClosed = true
    for (const { resolve } of this.#pending.removeLost(() => true)) resolve(REPAIR_UNAVAILABLE_REPLY)
  }

  /** Sends a repair request. Resolves to `unavailable` if the broker is down or does not respond in time. */
  async request(nodeId: number, body: RepairRequest, timeoutMsMin = 0): Promise<RepairReply> {
    const timeoutMs = Math.max(timeoutMsMin, this.#timeout.ms(nodeId))
    const id = this.#pending.allocateId()
    if (this.#isClosed || this.#channel.send(nodeId, { id, body, payload: NO_PAYLOAD }) !== 'sent')
      return REPAIR_UNAVAILABLE_REPLY
    const response = new Promise<RepairReply>((resolve) => this.#pending.add(id, { to: nodeId, resolve }))
    const reply = await this.#timers.within(timeoutMs, response)
    this.#pending.remove(id)
    if (reply === null) this.#timeout.miss(nodeId, timeoutMs)
    return reply ?? REPAIR_UNAVAILABLE_REPLY
  }

  async onMessage({ nodeId }: Peer, bytes: Uint8Array): Promise<void> {
    const { id, body, payload } = decodeOrThrow(bytes)
    if ('topicId' in body && (body.kind === 'read' || body.kind === 'verify')) {
      const reply = await this.#handle(body)
      return this.#sendReply(nodeId, id, reply)
    }
    this.#pending.matchResponse(nodeId, id)?.resolve({ body: body as RepairResponse, payload })
  }

  /** The channel takes one large message at a time, so a large reply waits for up to the shortest request timeout. */
  async #sendReply(to: number, id: number, reply: RepairReply): Promise<void> {
    const waitMs = reply.payload.length > limits.BATCH_BYTES_MAX ? GROWING_TIMEOUTS.repairRead.minMs : 0
    const deadlineMs = this.#timers.nowMs() + waitMs
    while (!this.#isClosed) {
      const sent = this.#channel.send(to, { id, ...reply })
      if (sent === 'invalid') this.#channel.send(to, { id, ...REPAIR_UNAVAILABLE_REPLY })
      if (sent !== 'unsent' || this.#timers.nowMs() >= deadlineMs) return
      await this.#timers.sleep(SEND_RETRY_INTERVAL_MS)
    }
  }

  onDown({ nodeId }: Peer): void {
    for (const { resolve } of this.#pending.removeLost((to) => to === nodeId)) resolve(REPAIR_UNAVAILABLE_REPLY)
  }
}

function decodeOrThrow(bytes: Uint8Array): RepairMessage {
  const message = decodeRepairMessage(bytes)
  if (message === null) throw new InvalidPeerMessageError('malformed repair message')
  return message
}
