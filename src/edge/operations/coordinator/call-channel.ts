// Carries calls from the broker that holds a WebSocket to the coordinator of its group or queue. A call may wait for a
// long time, can be cancelled, and may have a reply that is larger than one peer message.
//
// A message consists of its type (u8), the call id (u32, little-endian) and a body.
//
// Before a coordinator leases jobs, it asks the caller to reserve the memory for them. The body of that question is the
// size (u32), and the body of the answer is 1 or 0. A size of 0 withdraws the question and has no answer.

import { limits, readU32, writeU32 } from '../../../core/foundation/base/index.ts'
import {
  type Clock,
  InvalidPeerMessageError,
  type Peer,
  type PeerListener,
  type PeerNetwork,
  RequestChannel,
} from '../../../core/foundation/ports/index.ts'

const MessageType = { call: 0, cancel: 1, replyPart: 2, replyEnd: 3, reserve: 4, reserved: 5 } as const
const HEADER_BYTES = 5
const REPLY_PART_BYTES_MAX = 1 << 20
const EMPTY_BODY = new Uint8Array(0)
/** Interval between checks for calls that have timed out or whose coordinator has changed. */
const SWEEP_INTERVAL_MS = 250
const SEND_RETRY_INTERVAL_MS = 5
/** How long a queue's delivery waits for another broker to reserve memory. */
const RESERVE_TIMEOUT_MS = 2_000

/** Registers a function that cancels a waiting call, so that the call returns early. */
export type CancelCallbackRegistrar = (cancel: () => void) => void

/** See `QueueReceiveRequest.reserve`. */
export type MemoryReserver = (bytes: number) => boolean | Promise<boolean>

/** Handles a call from another broker and resolves to the reply. Throws `InvalidPeerMessageError` if it is malformed. */
export type CoordinatorCallHandler = (
  body: Uint8Array,
  onPark: CancelCallbackRegistrar,
  reserve: MemoryReserver,
) => Promise<Uint8Array>

export interface OutgoingCoordinatorCall {
  readonly to: number
  readonly body: Uint8Array
  /** Monotonic time at which the call is abandoned. */
  readonly deadlineMs: number
  /** Returns false if the target is no longer the coordinator. The call is then abandoned. */
  readonly isTargetCurrent: () => boolean
  readonly onPark?: CancelCallbackRegistrar | undefined
  readonly reserve?: MemoryReserver | undefined
}

/** The body of the reply, `unsent` or `invalid` if the call had no effect, or `lost` if its outcome is unknown. */
export type CoordinatorCallResult = Uint8Array | 'unsent' | 'invalid' | 'lost'

/** The decoders that the receivers of calls and of replies use. */
export interface CallDecoders {
  /** Throws `InvalidPeerMessageError` for a malformed call. */
  decodeCall(body: Uint8Array): unknown
  /** Returns null for a malformed reply. */
  decodeReply(body: Uint8Array): object | null
}

interface CallMessage {
  readonly type: number
  readonly id: number
  readonly body: Uint8Array
  /** The whole reply, if `body` is its first part. */
  readonly reply?: Uint8Array | undefined
}

interface PendingCall {
  readonly call: OutgoingCoordinatorCall
  readonly parts: Uint8Array[]
  readonly resolve: (result: CoordinatorCallResult) => void
}

interface ServedCall {
  isCancelled: boolean
  /** True if the link to the calling broker was lost. The reply must then not be sent. */
  isOrphaned: boolean
  endWait: () => void
  /** The memory that the calling broker has confirmed. */
  reservedBytes: number
  /** Receives the answer to the open question about memory, if there is one. */
  onReserved: ((isReserved: boolean) => void) | null
}

export class CoordinatorCallChannel implements PeerListener {
  readonly #channel: RequestChannel<CallMessage>
  readonly #clock: Clock
  readonly #handle: CoordinatorCallHandler
  readonly #pending = new Map<number, PendingCall>()
  /** The calls in progress on this broker, by the caller's node id and the call id. */
  readonly #served = new Map<number, Map<number, ServedCall>>()
  /** The brokers that have sent nothing since they failed to answer in time. Their calls must not delay further deliveries. */
  readonly #silent = new Set<number>()
  #nextId = 0
  #isSweeping = false

  constructor(peers: PeerNetwork, clock: Clock, decoders: CallDecoders, handle: CoordinatorCallHandler) {
    this.#channel = new RequestChannel(peers, {
      subject: 'subscriber',
      channel: 'bulk',
      encode: encodeMessage,
      validate(_, { type, body, reply }) {
        if (type === MessageType.call) decoders.decodeCall(body)
        if (reply !== undefined && decoders.decodeReply(reply) === null)
          throw new InvalidPeerMessageError('the reply of a coordinator is malformed')
      },
    })
    this.#clock = clock
    this.#handle = handle
    peers.listen('subscriber', this)
  }

  /** Sends a call. A cancelled call still receives its reply, so that the caller can release leased records. */
  call(call: OutgoingCoordinatorCall): Promise<CoordinatorCallResult> {
    const id = (this.#nextId = (this.#nextId + 1) >>> 0)
    const sent = this.#channel.send(call.to, { type: MessageType.call, id, body: call.body })
    if (sent !== 'sent') return Promise.resolve(sent)
    return new Promise((resolve) => {
      this.#pending.set(id, { call, parts: [], resolve })
      call.onPark?.(() => this.#cancel(id))
      this.#scheduleSweep()
    })
  }

  onMessage({ nodeId }: Peer, message: Uint8Array): void | Promise<void> {
    if (message.length < HEADER_BYTES || message[0] > MessageType.reserved)
      throw new InvalidPeerMessageError('a message to or from a coordinator has an invalid header')
    const type = message[0]
    const id = readU32(message, 1)
    const body = message.subarray(HEADER_BYTES)
    this.#silent.delete(nodeId)
    if (type === MessageType.reserve) return this.#answerReserve(nodeId, id, body)
    if (type === MessageType.reserved)
      return this.#served
        .get(nodeId)
        ?.get(id)
        ?.onReserved?.(body[0] === 1)
    if (type === MessageType.call) return this.#serve(nodeId, id, body)
    if (type === MessageType.cancel) return cancelServedCall(this.#served.get(nodeId)?.get(id))
    const pending = this.#pending.get(id)
    if (pending?.call.to !== nodeId) return
    pending.parts.push(body)
    if (type === MessageType.replyEnd)
      this.#finish(id, pending.parts.length === 1 ? body : Buffer.concat(pending.parts))
  }

  onDown({ nodeId }: Peer): void {
    for (const [id, { call }] of this.#pending) if (call.to === nodeId) this.#finish(id, 'lost')
    for (const served of this.#served.get(nodeId)?.values() ?? []) {
      served.isOrphaned = true
      served.onReserved?.(false)
      cancelServedCall(served)
    }
    this.#served.delete(nodeId)
  }

  async #serve(from: number, id: number, body: Uint8Array): Promise<void> {
    const calls = this.#served.getOrInsertComputed(from, () => new Map())
    const served: ServedCall = {
      isCancelled: false,
      isOrphaned: false,
      endWait: () => {},
      reservedBytes: 0,
      onReserved: null,
    }
    calls.set(id, served)
    try {
      const onPark: CancelCallbackRegistrar = (endWait) => {
        served.endWait = endWait
        if (served.isCancelled) endWait()
      }
      const reply = await this.#handle(body, onPark, (bytes) => this.#askToReserve(from, id, served, bytes))
      for (let at = 0; at < reply.length && !served.isOrphaned;) {
        const end = at + REPLY_PART_BYTES_MAX
        const type = end >= reply.length ? MessageType.replyEnd : MessageType.replyPart
        const sent = this.#channel.send(from, {
          type,
          id,
          body: reply.length <= REPLY_PART_BYTES_MAX ? reply : reply.subarray(at, end),
          reply: at === 0 ? reply : undefined,
        })
        // The caller takes an empty reply for an unknown outcome.
        if (sent === 'invalid') return void this.#send(from, MessageType.replyEnd, id, EMPTY_BODY)
        if (sent === 'sent') at = end
        else await new Promise<void>((resolve) => this.#after(SEND_RETRY_INTERVAL_MS, resolve))
      }
    } finally {
      calls.delete(id)
    }
  }

  #askToReserve(to: number, id: number, served: ServedCall, bytes: number): boolean | Promise<boolean> {
    const body = new Uint8Array(4)
    writeU32(body, 0, bytes)
    if (bytes === 0 && served.reservedBytes > 0) {
      served.reservedBytes = 0
      this.#send(to, MessageType.reserve, id, body)
    }
    if (bytes <= Math.max(served.reservedBytes, limits.TRANSFER_ALLOWANCE_BYTES)) return true
    if (served.isOrphaned || this.#silent.has(to)) return false
    const { promise, resolve } = Promise.withResolvers<boolean>()
    const cancelTimeout = this.#clock.wakeAt(this.#clock.monotonic() + RESERVE_TIMEOUT_MS, () => {
      this.#silent.add(to)
      served.onReserved?.(false)
    })
    served.onReserved = (isReserved) => {
      cancelTimeout()
      served.onReserved = null
      if (isReserved) served.reservedBytes = bytes
      resolve(isReserved)
    }
    const send = (): void => {
      if (served.onReserved !== null && !this.#send(to, MessageType.reserve, id, body))
        this.#after(SEND_RETRY_INTERVAL_MS, send)
    }
    send()
    return promise
  }

  #answerReserve(to: number, id: number, body: Uint8Array): void {
    if (body.length !== 4) throw new InvalidPeerMessageError('a request for memory has an invalid size')
    const bytes = readU32(body, 0)
    const call = this.#pending.get(id)?.call
    const isReserved = call?.to === to && (call.reserve?.(bytes) ?? true) === true
    const send = (): void => {
      const isSent = this.#send(to, MessageType.reserved, id, Uint8Array.of(Number(isReserved)))
      if (!isSent && this.#pending.has(id)) this.#after(SEND_RETRY_INTERVAL_MS, send)
    }
    if (bytes > 0) send()
  }

  /**
   * Asks the coordinator to stop waiting and reply immediately. If this message cannot be sent, the call ends at its
   * deadline.
   */
  #cancel(id: number): void {
    const pending = this.#pending.get(id)
    if (pending !== undefined) this.#send(pending.call.to, MessageType.cancel, id, EMPTY_BODY)
  }

  #finish(id: number, result: CoordinatorCallResult): void {
    this.#pending.get(id)?.resolve(result)
    this.#pending.delete(id)
  }

  #scheduleSweep(): void {
    if (this.#isSweeping || this.#pending.size === 0) return
    this.#isSweeping = true
    this.#after(SWEEP_INTERVAL_MS, () => {
      this.#isSweeping = false
      const nowMs = this.#clock.monotonic()
      for (const [id, { call }] of this.#pending) {
        if (nowMs < call.deadlineMs && call.isTargetCurrent()) continue
        this.#cancel(id)
        this.#finish(id, 'lost')
      }
      this.#scheduleSweep()
    })
  }

  #after(ms: number, run: () => void): void {
    this.#clock.wakeAt(this.#clock.monotonic() + ms, run)
  }

  #send(to: number, type: number, id: number, body: Uint8Array): boolean {
    return this.#channel.send(to, { type, id, body }) === 'sent'
  }
}

function encodeMessage({ type, id, body }: CallMessage): Uint8Array[] {
  const header = new Uint8Array(HEADER_BYTES)
  header[0] = type
  writeU32(header, 1, id)
  return [header, body]
}

function cancelServedCall(served: ServedCall | undefined): void {
  if (served === undefined) return
  served.isCancelled = true
  served.endWait()
}
