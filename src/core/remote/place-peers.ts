// The other brokers, as places use them: items go out in order, many in one message, and what comes in goes to the part that serves it or
// to whoever asked.
//
// The items of one turn of the loop go together at its end. A message with an `append` waits longer, with all else that is in it: until a
// turn brings no new `append`, and four turns at most. Each such message costs a round of replication and a sync on every replica, however
// few batches it has.
//
// A message is sent once. When the link to a broker breaks, what was asked of it is told so (`onLost`), and what was queued for it is
// dropped. A broker is also a peer of itself: what is led here after a lead has moved needs no path of its own.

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

/** A message ends with the item that reaches one of these. */
const MESSAGE_BYTES = 512 * 1024
const MESSAGE_ITEMS = 500
/** Batches gather for one message during at most so many turns of the event loop. */
const TURNS_MAX = 4
/** The lane is full of other traffic: it is tried again then. */
const AGAIN_MS = 5
/** How long an item that nobody waits for may wait for others to travel with. */
const UNHURRIED_MS = 50

const NO_BYTES = new Uint8Array(0)

/** Who waits for answers of a leader. */
export interface Asker {
  onAnswer(item: AnswerItem, bytes: Uint8Array): void
  /** The link broke: nothing is answered any more. */
  onLost(): void
}

/** Who serves what other brokers ask. */
export interface PlaceServer {
  take(from: number, item: AskItem, bytes: Uint8Array): void
  /** The link to it broke: nobody waits for answers any more. */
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

/** What waits to be sent to one broker, for as long as one link to it stands. */
class Outbox {
  readonly to: number
  readonly queue = new Deque<Carried>()
  /** A message is about to be sent. */
  isDue = false
  /** A timer is set that sends the queue within `UNHURRIED_MS`. */
  isTimed = false
  /** A batch was queued in this turn. */
  hasNewBatch = false

  constructor(to: number) {
    this.to = to
  }
}

export class PlacePeers implements PeerListener {
  readonly #context: PlacePeersContext
  /** Only brokers that are up have one. */
  readonly #outboxes = new Map<number, Outbox>()
  readonly #asked = new Map<number, Waiting>()
  readonly #replies: Record<string, Shape> = {}
  /**
   * Starts at a random id, so that late replies to an earlier process never match one of our requests. It starts below 2^30, since
   * the runtime looks up and writes out numbers from 2^31 on more slowly.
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

  /** What was asked and has no end yet. */
  get askedCount(): number {
    return this.#asked.size
  }

  /** The id under which `asker` hears of the broker `to`, until it is forgotten. */
  ask(to: number, asker: Asker): number {
    const id = this.#nextId++
    this.#asked.set(id, { to, asker })
    return id
  }

  forget(id: number): void {
    this.#asked.delete(id)
  }

  /** Asks for one answer. Null: none came in time, or the link broke. */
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

  /** Dropped where the link is not up: the asker hears `onLost`, or has never asked. */
  send(to: number, item: PlaceItem, bytes: Uint8Array = NO_BYTES): void {
    const outbox = this.#outboxes.get(to)
    if (outbox === undefined) return
    outbox.queue.push({ item, bytes })
    if (item.kind === 'append') outbox.hasNewBatch = true
    this.#flushSoon(outbox)
  }

  /** For an item that nobody waits for: it keeps its place in the order, and goes with the next message if there is one soon. */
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
    // The link has broken since, and whoever asked has been told that these are lost.
    if (this.#outboxes.get(to) !== outbox) return
    if (to === this.#context.nodeId) {
      // What these items lead to is queued behind them, and goes in another turn.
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
