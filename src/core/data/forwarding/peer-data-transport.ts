// Sends and receives data items between brokers. Outgoing items are batched into messages in order. Incoming items go
// to the request handler or to the waiting requester.
//
// Items queued in one event-loop tick are sent together at its end. A message with an `append` is delayed until a tick
// adds no new `append`, for at most four ticks, because each such message costs a replication round and a sync on every
// replica regardless of its size.
//
// A message is sent at most once. If a connection fails, its pending requests receive `onLost` and its queue is
// dropped. A broker is also its own peer, so a partition whose leadership moves to this broker needs no special
// handling.

import {
  type TopicId,
  limits,
  MemoryPool,
  type MemoryReservation,
  assert,
  Deque,
  type Schema,
  type SchemasByKind,
  PendingRequests,
} from '../../foundation/base/index.ts'
import type { Timers } from '../../foundation/timers/index.ts'
import {
  type Clock,
  type Peer,
  type PeerListener,
  InvalidPeerMessageError,
  type PeerNetwork,
  type Random,
  RequestChannel,
} from '../../foundation/ports/index.ts'
import { peerDataCodec } from './message-codec.ts'
import {
  type PeerResponseItem,
  type PeerRequestItem,
  type PeerItemWithPayload,
  isRequestItem,
  type PeerDataItem,
} from './message.ts'
import { failureFor } from './withheld-items.ts'

/** A message accepts no more items once it reaches this size or the item limit below. */
const MESSAGE_BYTES = 512 * 1024
const MESSAGE_ITEMS = 500
/** From this size, it accepts no more fetched batches, because a paused fetch must copy those that share a message. */
const FETCH_MESSAGE_BYTES = 64 * 1024
/** Lists and texts are part of the header, which the receiver limits to 1 MiB. A character has up to three bytes. */
const MESSAGE_HEADER_CHARS = 256 * 1024
/** Maximum number of event-loop ticks during which batches are collected for one message. */
const BATCHING_TICKS_MAX = 4
/** Delay before retrying a send if the channel's buffer is full. */
const SEND_RETRY_INTERVAL_MS = 5
/** Maximum time that a non-urgent item waits to share a message with other items. */
const LOW_PRIORITY_DELAY_MS = 50

/** A connection's backlog is assumed to last for this long after its last sign. */
const BACKLOG_MS = 2_000

const NO_BYTES = new Uint8Array(0)

/** Receives the responses to one request. */
export interface PeerResponseListener {
  onResponse(item: PeerResponseItem, bytes: Uint8Array): void
  /** Called if the connection fails. No more responses will arrive. */
  onLost(): void
}

/** Handles the requests of other brokers. */
export interface PeerRequestServer {
  handleRequest(from: number, item: PeerRequestItem, bytes: Uint8Array): void
  /** Called if the connection to a broker fails, so that its requests can be cancelled. */
  onPeerLost(from: number): void
}

export interface PeerDataTransportContext {
  readonly nodeId: number
  readonly peers: PeerNetwork
  readonly clock: Clock
  readonly timers: Timers
  readonly random: Random
}

interface PendingRequest {
  readonly to: number
  readonly listener: PeerResponseListener
}

/** The send queue for one connection to a broker. */
class Outbox {
  readonly to: number
  readonly queue = new Deque<PeerItemWithPayload & { readonly memory?: MemoryReservation | undefined }>()
  /** The memory for the queued records that clients read. Appends and commands never wait for it. */
  readonly memory: MemoryPool
  /** True if a flush is scheduled. */
  isDue = false
  /** True if a timer will flush the queue within `LOW_PRIORITY_DELAY_MS`. */
  isTimed = false
  /** True if a batch was queued in the current tick. */
  hasNewBatch = false
  /** Whether the broker has responded to a request on this connection. */
  hasResponded = false

  constructor(to: number, clock: Clock) {
    this.to = to
    this.memory = new MemoryPool(limits.PLACE_SEND_BYTES_MAX, clock)
  }
}

export class PeerDataTransport implements PeerListener {
  readonly #context: PeerDataTransportContext
  /** The send queues of the connected brokers. */
  readonly #outboxes = new Map<number, Outbox>()
  readonly #pendingRequests: PendingRequests<PendingRequest>
  readonly #replies: Record<string, Schema> = {}
  readonly #channel: RequestChannel<readonly PeerItemWithPayload[]>
  /** Throws `InvalidPeerMessageError` for the payload of a malformed command. */
  decodeCommand: ((kind: string, bytes: Uint8Array) => unknown) | null = null
  #server: PeerRequestServer | null = null

  constructor(context: PeerDataTransportContext) {
    this.#context = context
    // A command can have megabytes, and is offered again for as long as the link is full.
    const validCommands = new WeakSet<Uint8Array>()
    this.#channel = new RequestChannel(context.peers, {
      subject: 'place',
      channel: 'bulk',
      encode: (items) => peerDataCodec.encode(items),
      validate: (parts, items) => {
        peerDataCodec.validate(parts, this.#replies)
        for (const { item, bytes } of items) {
          if (item.kind !== 'command' || validCommands.has(bytes)) continue
          this.decodeCommand?.(item.command, bytes)
          validCommands.add(bytes)
        }
      },
    })
    // The first id is below 2^30, because the runtime handles numbers from 2^31 upwards more slowly.
    this.#pendingRequests = new PendingRequests(context.random.u32() >>> 2)
    this.#outboxes.set(context.nodeId, new Outbox(context.nodeId, context.clock))
    context.peers.listen('place', this)
  }

  serveWith(server: PeerRequestServer): void {
    this.#server = server
  }

  /**
   * Registers additional kinds of coordinator reply as valid. A peer that sends an unregistered kind is disconnected.
   */
  acceptReplies(replies: SchemasByKind): void {
    for (const [kind, schema] of Object.entries(replies)) {
      assert(!Object.hasOwn(this.#replies, kind), `the reply ${kind} is registered twice`)
      this.#replies[kind] = schema
    }
  }

  isUp(nodeId: number): boolean {
    return this.#outboxes.has(nodeId)
  }

  /**
   * Whether many records are moving to or from a broker, or have been since `sinceMs`, so that a late request or response
   * is probably behind them.
   */
  isBacklogged(nodeId: number, sinceMs = this.#context.timers.nowMs()): boolean {
    const { peers, timers } = this.#context
    return sinceMs < timers.nowMs() - peers.msSinceBacklog(nodeId) + BACKLOG_MS || peers.isCongested(nodeId)
  }

  /**
   * Whether a broker is known to have finished starting. Before that, it drops requests, so a backlog does not explain a
   * missing response. The caller must ask when it sends its request.
   */
  hasResponded(nodeId: number): boolean {
    return this.#outboxes.get(nodeId)?.hasResponded === true
  }

  /** The most memory that the reads through any one broker have reserved. */
  get sendBytes(): number {
    return Math.max(...this.#outboxes.values().map(({ memory }) => memory.usedBytes))
  }

  /** Number of requests that are in progress. */
  get pendingRequestCount(): number {
    return this.#pendingRequests.size
  }

  /**
   * Registers a listener for responses from broker `to`, and returns the request id. It stays registered until
   * `forget`. Pass `id` to replace the listener of a request.
   */
  registerRequest(to: number, listener: PeerResponseListener, id = this.newId()): number {
    this.#pendingRequests.add(id, { to, listener })
    return id
  }

  forget(id: number): void {
    this.#pendingRequests.remove(id)
  }

  /** Sends a request that has a single response. Resolves to null on timeout or if the connection fails. */
  request(
    to: number,
    withinMs: number,
    itemOf: (id: number) => PeerRequestItem,
    bytes: Uint8Array = NO_BYTES,
  ): Promise<PeerResponseItem | null> {
    const { timers } = this.#context
    return new Promise((resolve) => {
      const settle = (request: PeerResponseItem | null): void => {
        this.forget(id)
        timers.cancel(timer)
        resolve(request)
      }
      const id = this.registerRequest(to, { onResponse: settle, onLost: () => settle(null) })
      const timer = timers.at(timers.nowMs() + withinMs, { expire: () => settle(null) })
      this.send(to, itemOf(id), bytes)
    })
  }

  newId(): number {
    return this.#pendingRequests.allocateId()
  }

  /** Creates an empty reservation for the records that a client reads through a broker, which must be connected. */
  reserve(to: number, topic: TopicId): MemoryReservation {
    return this.#outboxes.get(to)!.memory.reserve(topic)
  }

  /**
   * Queues an item, and releases `memory` when the item has left. If the broker is not connected, the item is dropped. In
   * that case, `onLost` has already been called for earlier requests.
   */
  send(to: number, item: PeerDataItem, bytes: Uint8Array = NO_BYTES, memory?: MemoryReservation): void {
    const outbox = this.#outboxes.get(to)
    if (outbox === undefined) return
    outbox.queue.push({ item, bytes, memory })
    if (item.kind === 'append') outbox.hasNewBatch = true
    this.#flushSoon(outbox)
  }

  /** Queues a non-urgent item. The item is sent with the next message or after a short delay, and is not reordered. */
  sendLowPriority(to: number, item: PeerDataItem): void {
    const outbox = this.#outboxes.get(to)
    if (outbox === undefined) return
    outbox.queue.push({ item, bytes: NO_BYTES })
    if (outbox.isTimed) return
    outbox.isTimed = true
    const { timers } = this.#context
    const expire = (): void => {
      outbox.isTimed = false
      this.#flushSoon(outbox)
    }
    timers.at(timers.nowMs() + LOW_PRIORITY_DELAY_MS, { expire })
  }

  onUp({ nodeId }: Peer): void {
    if (!this.#outboxes.has(nodeId)) this.#outboxes.set(nodeId, new Outbox(nodeId, this.#context.clock))
  }

  onDown({ nodeId }: Peer): void {
    this.#outboxes.delete(nodeId)
    this.#server?.onPeerLost(nodeId)
    for (const { listener } of this.#pendingRequests.removeLost((to) => to === nodeId)) listener.onLost()
  }

  onMessage({ nodeId }: Peer, bytes: Uint8Array): void {
    const decoded = peerDataCodec.decode(bytes, this.#replies)
    if (decoded.kind === 'malformed') throw new InvalidPeerMessageError(decoded.why)
    for (const { item, bytes: payload } of decoded.items) this.#deliver(nodeId, item, payload)
  }

  #deliver(from: number, item: PeerDataItem, bytes: Uint8Array): void {
    if (isRequestItem(item)) return this.#server?.handleRequest(from, item, bytes)
    const outbox = this.#outboxes.get(from)
    if (outbox !== undefined) outbox.hasResponded = true
    this.#pendingRequests.matchResponse(from, item.id)?.listener.onResponse(item, bytes)
  }

  #flushSoon(outbox: Outbox): void {
    if (outbox.isDue) return
    outbox.isDue = true
    this.#gather(outbox, 1)
  }

  #gather(outbox: Outbox, turn: number): void {
    this.#context.clock.yieldToEventLoop(() => {
      const { hasNewBatch } = outbox
      outbox.hasNewBatch = false
      if (hasNewBatch && turn < BATCHING_TICKS_MAX) this.#gather(outbox, turn + 1)
      else this.#flush(outbox)
    })
  }

  #flush(outbox: Outbox): void {
    const { to, queue } = outbox
    outbox.isDue = false
    // The connection has failed in the meantime, and the requesters have already been notified.
    if (this.#outboxes.get(to) !== outbox) return
    if (to === this.#context.nodeId) {
      // Items queued by these deliveries are handled in a later tick.
      for (let left = queue.count; left > 0; left--) {
        const { item, bytes, memory } = queue.shift()!
        memory?.release()
        this.#deliver(to, item, bytes)
      }
      return
    }
    for (let itemsMax = MESSAGE_ITEMS; queue.count > 0;) {
      const items: PeerItemWithPayload[] = []
      let payloadBytes = 0
      let headerChars = 0
      while (items.length < queue.count && items.length < itemsMax && payloadBytes < MESSAGE_BYTES) {
        const carried = queue.at(items.length)
        if (items.length > 0 && payloadBytes + carried.bytes.length > 2 * MESSAGE_BYTES) break
        if (carried.item.kind === 'batches' && payloadBytes >= FETCH_MESSAGE_BYTES) break
        if (!isSmallItem(carried.item)) headerChars += JSON.stringify(carried.item).length
        if (items.length > 0 && headerChars > MESSAGE_HEADER_CHARS) break
        items.push(carried)
        payloadBytes += carried.bytes.length
      }
      const sent = this.#channel.send(to, items)
      if (sent === 'invalid' && items.length > 1) {
        // The items leave one by one, so that only the invalid one fails.
        itemsMax = 1
        continue
      }
      if (sent === 'unsent') {
        const { timers } = this.#context
        outbox.isDue = true
        timers.at(timers.nowMs() + SEND_RETRY_INTERVAL_MS, { expire: () => this.#flush(outbox) })
        return
      }
      for (let left = items.length; left > 0; left--) queue.shift()!.memory?.release()
      if (sent === 'invalid') this.#failRequestOf(to, items[0].item)
    }
  }

  #failRequestOf(to: number, item: PeerDataItem): void {
    const failure = failureFor(item)
    if (failure === null) return
    if (isRequestItem(item)) this.#deliver(to, failure, NO_BYTES)
    else if (this.#channel.accepts([{ item: failure, bytes: NO_BYTES }])) this.send(to, failure)
  }
}

/** Whether an item is one of the frequent ones without lists or texts, which need not be measured. */
function isSmallItem(item: PeerDataItem): boolean {
  if (item.kind === 'kept') return item.repeats === undefined
  return item.kind === 'append' || item.kind === 'end-pipe' || item.kind === 'batches' || item.kind === 'grant'
}
