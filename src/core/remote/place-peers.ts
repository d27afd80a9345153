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

import { Deque, assert } from '../base/index.ts'
import type { Timers } from '../timers/index.ts'
import {
  type Clock,
  type Peer,
  type PeerListener,
  PeerMessageRefused,
  type Peers,
  type Random,
} from '../ports/index.ts'
import { placeMessages } from './message-codec.ts'
import { type AnswerItem, type AskItem, type Carried, isAsk, type PlaceItem } from './message.ts'
import type { Kinds, Shape } from './message-checks.ts'

/** A message is closed when it reaches this size or the item limit below. */
const MESSAGE_BYTES = 512 * 1024
const MESSAGE_ITEMS = 500
/** Maximum number of event-loop ticks during which batches are collected for one message. */
const TURNS_MAX = 4
/** Delay before retrying a send if the channel's buffer is full. */
const AGAIN_MS = 5
/** Maximum time that a non-urgent item waits to share a message with other items. */
const UNHURRIED_MS = 50

const NO_BYTES = new Uint8Array(0)

/** Receives the responses to one request. */
export interface Asker {
  onAnswer(item: AnswerItem, bytes: Uint8Array): void
  /** Called if the connection fails. No more responses will arrive. */
  onLost(): void
}

/** Handles the requests of other brokers. */
export interface PlaceServer {
  take(from: number, item: AskItem, bytes: Uint8Array): void
  /** Called if the connection to a broker fails, so that its requests can be cancelled. */
  lost(from: number): void
}

export interface PlacePeersContext {
  readonly nodeId: number
  readonly peers: Peers
  readonly clock: Clock
  readonly timers: Timers
  readonly random: Random
}

interface Waiting {
  readonly to: number
  readonly asker: Asker
}

/** The send queue for one connection to a broker. */
class Outbox {
  readonly to: number
  readonly queue = new Deque<Carried>()
  /** True if a flush is scheduled. */
  isDue = false
  /** True if a timer will flush the queue within `LOW_PRIORITY_DELAY_MS`. */
  isTimed = false
  /** True if a batch was queued in the current tick. */
  hasNewBatch = false

  constructor(to: number) {
    this.to = to
  }
}

export class PlacePeers implements PeerListener {
  readonly #context: PlacePeersContext
  /** The send queues of the connected brokers. */
  readonly #outboxes = new Map<number, Outbox>()
  readonly #asked = new Map<number, Waiting>()
  readonly #replies: Record<string, Shape> = {}
  /**
   * The next request id. It starts at a random value, so that a late response to an earlier process does not match a
   * new request. The start is below 2^30, because the runtime handles numbers from 2^31 upwards more slowly.
   */
  #nextId: number
  #server: PlaceServer | null = null

  constructor(context: PlacePeersContext) {
    this.#context = context
    this.#nextId = context.random.u32() >>> 2
    this.#outboxes.set(context.nodeId, new Outbox(context.nodeId))
    context.peers.listen('place', this)
  }

  serveWith(server: PlaceServer): void {
    this.#server = server
  }

  /** Adds kinds of coordinator replies to accept. A peer that sends any other reply is disconnected. */
  acceptReplies(replies: Kinds): void {
    for (const [kind, shape] of Object.entries(replies)) {
      assert(!Object.hasOwn(this.#replies, kind), `the reply ${kind} is registered twice`)
      this.#replies[kind] = shape
    }
  }

  isUp(nodeId: number): boolean {
    return this.#outboxes.has(nodeId)
  }

  /** Number of requests that are in progress. */
  get askedCount(): number {
    return this.#asked.size
  }

  /**
   * Registers a listener for responses from broker `to`, and returns the request id. It stays registered until
   * `forget`.
   */
  ask(to: number, asker: Asker): number {
    const id = this.#nextId++
    this.#asked.set(id, { to, asker })
    return id
  }

  forget(id: number): void {
    this.#asked.delete(id)
  }

  /** Sends a request that has a single response. Resolves to null on timeout or if the connection fails. */
  answer(
    to: number,
    withinMs: number,
    itemOf: (id: number) => AskItem,
    bytes: Uint8Array = NO_BYTES,
  ): Promise<AnswerItem | null> {
    const { timers } = this.#context
    return new Promise((resolve) => {
      const settle = (answer: AnswerItem | null): void => {
        this.forget(id)
        timers.cancel(timer)
        resolve(answer)
      }
      const id = this.ask(to, { onAnswer: settle, onLost: () => settle(null) })
      const timer = timers.at(timers.nowMs() + withinMs, { expire: () => settle(null) })
      this.send(to, itemOf(id), bytes)
    })
  }

  newId(): number {
    return this.#nextId++
  }

  /**
   * Queues an item. It is dropped if the broker is not connected, in which case earlier requests have received
   * `onLost`.
   */
  send(to: number, item: PlaceItem, bytes: Uint8Array = NO_BYTES): void {
    const outbox = this.#outboxes.get(to)
    if (outbox === undefined) return
    outbox.queue.push({ item, bytes })
    if (item.kind === 'append') outbox.hasNewBatch = true
    this.#flushSoon(outbox)
  }

  /** Queues a non-urgent item. It keeps its order, and is sent with the next message or after a short delay. */
  sendUnhurried(to: number, item: PlaceItem): void {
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
    timers.at(timers.nowMs() + UNHURRIED_MS, { expire })
  }

  onUp({ nodeId }: Peer): void {
    if (!this.#outboxes.has(nodeId)) this.#outboxes.set(nodeId, new Outbox(nodeId))
  }

  onDown({ nodeId }: Peer): void {
    this.#outboxes.delete(nodeId)
    this.#server?.lost(nodeId)
    const lost = [...this.#asked].filter(([, { to }]) => to === nodeId)
    for (const [id] of lost) this.#asked.delete(id)
    for (const [, { asker }] of lost) asker.onLost()
  }

  onMessage({ nodeId }: Peer, bytes: Uint8Array): void {
    const decoded = placeMessages.decode(bytes, this.#replies)
    if (decoded.kind === 'malformed') throw new PeerMessageRefused(decoded.why)
    for (const { item, bytes: payload } of decoded.items) this.#deliver(nodeId, item, payload)
  }

  #deliver(from: number, item: PlaceItem, bytes: Uint8Array): void {
    if (isAsk(item)) return this.#server?.take(from, item, bytes)
    const waiting = this.#asked.get(item.id)
    if (waiting?.to === from) waiting.asker.onAnswer(item, bytes)
  }

  #flushSoon(outbox: Outbox): void {
    if (outbox.isDue) return
    outbox.isDue = true
    this.#gather(outbox, 1)
  }

  #gather(outbox: Outbox, turn: number): void {
    this.#context.clock.nextTurn(() => {
      const { hasNewBatch } = outbox
      outbox.hasNewBatch = false
      if (hasNewBatch && turn < TURNS_MAX) this.#gather(outbox, turn + 1)
      else this.#flush(outbox)
    })
  }

  #flush(outbox: Outbox): void {
    const { to, queue } = outbox
    outbox.isDue = false
    // The connection has failed since, and the requesters have been notified.
    if (this.#outboxes.get(to) !== outbox) return
    if (to === this.#context.nodeId) {
      // Items queued by these deliveries are handled in a later tick.
      for (let left = queue.count; left > 0; left--) {
        const { item, bytes } = queue.shift()!
        this.#deliver(to, item, bytes)
      }
      return
    }
    while (queue.count > 0) {
      const items: Carried[] = []
      let held = 0
      while (items.length < queue.count && items.length < MESSAGE_ITEMS && held < MESSAGE_BYTES) {
        const carried = queue.at(items.length)
        if (items.length > 0 && held + carried.bytes.length > 2 * MESSAGE_BYTES) break
        items.push(carried)
        held += carried.bytes.length
      }
      if (!this.#context.peers.send(to, 'bulk', 'place', placeMessages.encode(items))) {
        const { timers } = this.#context
        outbox.isDue = true
        timers.at(timers.nowMs() + AGAIN_MS, { expire: () => this.#flush(outbox) })
        return
      }
      for (let left = items.length; left > 0; left--) queue.shift()
    }
  }
}
