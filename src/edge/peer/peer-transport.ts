// The port to the other brokers, over WebSockets: two a pair, `control` and `bulk`, on the port that serves clients.
//
// The broker with the smaller node id dials both lanes. The one with the larger id, or who knows only an address, asks to be
// introduced: then both know each other's address, and the smaller dials. Where brokers are comes from --join, from introductions,
// from the metadata, and from the runs before. While a broker that is known is not up it is tried again, ever less often.

import {
  type Events,
  type Lane,
  type Meter,
  type Peer,
  type PeerListener,
  PeerMessageRefused,
  type Peers,
  type PeerSubject,
} from '../../core/ports/index.ts'
import type { AddressBook } from './address-book.ts'
import { Attempts } from './attempts.ts'
import { dial, type DialWorld, introduce, isRefusedAt, nonceOf } from './dial.ts'
import { Accepting } from './trust/handshake.ts'
import { type Hello, isLoopback, isPeerAddress, type KnownPeer, type PeerIdentity } from './trust/hello.ts'
import { Link } from './link.ts'
import { PendingSockets } from './pending-sockets.ts'
import { Refusals } from './refusals.ts'
import { CloseCode, needsMend, needsReplacement, type Refused } from './refused.ts'
import { type Established, PeerSocket, type RawSocket, type SocketOwner } from './socket.ts'

export interface PeerTransportOptions extends DialWorld {
  readonly clusterId: string
  readonly nodeId: number
  readonly directoryId: string
  /** Where others reach this broker. */
  readonly address: string
  /** Of this start, and no other. */
  readonly processId: string
  readonly book: AddressBook
  /** Addresses of brokers whose ids are not known. */
  readonly seeds: readonly string[]
  readonly events: Events
  /** The folder that a node id belongs to, as the metadata has it. */
  directoryOf(nodeId: number): string | null
  /** Brokers of earlier versions may be there: they are spoken with as they speak. */
  speaksOld(): boolean
  readonly meter: Meter
}

const TWIN =
  'this data folder is in use by another process: stop the copy, or empty its folder and give it another --node-id'
const UNSURE = 'another process with this data folder was active a moment ago: checking whether it is still running'
const LANES: readonly Lane[] = ['control', 'bulk']
const LOOK_MS = 500
/** A wake-up that came later than this finds sockets silent that only were not read. */
const LATE_MS = 1_000

export class PeerTransport implements Peers, SocketOwner {
  readonly #options: PeerTransportOptions
  readonly #self: PeerIdentity
  readonly #links = new Map<number, Link>()
  readonly #listeners = new Map<PeerSubject, PeerListener>()
  /** Every socket, and whose lane it became. */
  readonly #sockets = new Map<PeerSocket, Link | null>()
  readonly #attempts: Attempts
  readonly #dialing = new Map<PeerSocket, number>()
  readonly #pending = new PendingSockets<PeerSocket>()
  readonly #refusals: Refusals
  /** Hosts from which a broker of this cluster has come. */
  readonly #provenHosts = new Set<string>()
  /** Where each socket that others opened came from, until its handshake is over. */
  readonly #accepted = new Map<PeerSocket, string>()
  /** What was last complained of, by whom it was about. */
  readonly #complaints = new Map<string, string>()
  /** Messages that were not what a correct broker sends, since the start. */
  #refusedMessages = 0
  #cancelLook: (() => void) | null = null
  #isClosed = false

  constructor(options: PeerTransportOptions) {
    const { clusterId, nodeId, directoryId, address, processId, clock, random } = options
    this.#options = options
    this.#self = { clusterId, nodeId, directoryId, address, processId }
    this.#attempts = new Attempts(clock, random)
    this.#refusals = new Refusals(clock, options.events, options.meter)
  }

  /** Begins to look for the others. */
  start(): void {
    for (const [nodeId] of this.#options.book.entries()) this.#attend(nodeId)
    for (const seed of this.#options.seeds) this.#attendSeed(seed)
    this.#lookLater()
  }

  isUp(nodeId: number): boolean {
    return this.#links.get(nodeId)?.isUp === true
  }

  /** The broker that takes requests there. Null: none is known. */
  nodeAt(origin: string): number | null {
    for (const [nodeId, address] of this.#options.book.entries()) if (new URL(address).origin === origin) return nodeId
    return null
  }

  get upCount(): number {
    return [...this.#links.values()].filter(({ isUp }) => isUp).length
  }

  send(to: number, lane: Lane, subject: PeerSubject, parts: readonly Uint8Array[]): boolean {
    const link = this.#links.get(to)
    if (link === undefined || !link.isUp) return false
    return link.lane(lane)!.send(subject, parts, this.#nowMs())
  }

  listen(subject: PeerSubject, listener: PeerListener): void {
    this.#listeners.set(subject, listener)
    for (const { isUp, peer } of this.#links.values()) if (isUp) listener.onUp?.(peer)
  }

  isRefused(nodeId: number): Promise<boolean> {
    const address = this.#options.book.addressOf(nodeId)
    return address === null || this.#isClosed ? Promise.resolve(false) : isRefusedAt(address)
  }

  /** A broker's address, from whoever can tell. */
  know(nodeId: number, address: string): void {
    if (nodeId === this.#self.nodeId || !isPeerAddress(address) || this.#isClosed) return
    if (this.#options.book.put(nodeId, address)) this.#attempts.forget(keyOf(nodeId))
    this.#attend(nodeId)
  }

  close(): void {
    this.#isClosed = true
    this.#cancelLook?.()
    this.#attempts.close()
    for (const socket of [...this.#sockets.keys()]) {
      socket.close({ code: CloseCode.restart, reason: 'the broker is stopping' })
    }
  }

  // --- sockets opened by others ----------------------------------------------------------------------------------------

  /** Null: it is closed again at once, as too many are not known yet. */
  accept(raw: RawSocket): PeerSocket | null {
    const { tls, random, book } = this.#options
    if (this.#isClosed) {
      raw.close(CloseCode.restart, 'the broker is stopping')
      return null
    }
    const accepting = new Accepting(
      {
        self: this.#self,
        secrets: this.#options.secretsNow(),
        isExposed: tls === null && !isLoopback(raw.remoteAddress),
        speaksOld: () => this.#options.speaksOld(),
        refusalOf: (hello) => this.#refusalOf(hello),
        peers: () => [...book.entries()].map(([nodeId, address]): KnownPeer => ({ nodeId, address })),
      },
      nonceOf(random),
    )
    const socket = new PeerSocket(raw, accepting, this, this.#nowMs())
    const out = this.#pending.put(socket, raw.remoteAddress, (address) => this.#isKnownHost(address))
    const busy: Refused = { code: CloseCode.busy, reason: 'too many handshakes are in progress' }
    if (out === socket) {
      this.#refusals.add(raw.remoteAddress, busy)
      raw.close(busy.code, busy.reason)
      return null
    }
    this.#sockets.set(socket, null)
    this.#accepted.set(socket, raw.remoteAddress)
    out?.close(busy)
    return socket
  }

  #isKnownHost(host: string): boolean {
    if (this.#provenHosts.has(host)) return true
    return [...this.#options.book.entries()].some(([, address]) => new URL(address).hostname === host)
  }

  #refusalOf(hello: Hello): Refused | null {
    const { nodeId, directoryId } = hello
    const refuse = (reason: string): Refused => ({ code: CloseCode.identity, reason })
    if (directoryId === this.#self.directoryId)
      return { code: CloseCode.self, reason: 'the broker connected to itself' }
    if (nodeId === this.#self.nodeId)
      return refuse(`the broker at this address already has node id ${nodeId}: use another --node-id`)
    const link = this.#links.get(nodeId)
    const second = this.#refusalOfSecond(hello)
    if (second !== null) return second
    const folder = this.#options.directoryOf(nodeId) ?? (link?.isUp === true ? link.peer.directoryId : null)
    if (folder === null || folder === directoryId) return null
    const taken = `node id ${nodeId} belongs to another data folder`
    if (link?.isAlive(this.#nowMs()) === true) return refuse(`${taken}, whose broker is running: use another --node-id`)
    return { code: CloseCode.absent, reason: `${taken}: if that folder is lost, run "naru cluster replace ${nodeId}"` }
  }

  /** Two processes on copies of one data folder would each undo the other's lanes, registration and votes. */
  #refusalOfSecond({ nodeId, directoryId, processId, address }: PeerIdentity): Refused | null {
    const link = this.#links.get(nodeId)
    const verdict = link?.peer.directoryId === directoryId ? link.judge(processId, this.#nowMs()) : 'heir'
    if (verdict === 'heir') return null
    if (verdict === 'unsure') return { code: CloseCode.busy, reason: UNSURE }
    const known = this.#options.book.addressOf(nodeId) ?? ''
    this.#complainOf('peer-twice', `node ${nodeId}`, `${TWIN}; one is at ${known}, the other at ${address}`)
    return { code: CloseCode.identity, reason: TWIN }
  }

  // --- every socket ----------------------------------------------------------------------------------------------------

  onEstablished(socket: PeerSocket, { lane, peer, text }: Established): void {
    const { nodeId, directoryId, address, clusterId, processId } = peer
    const isAccepted = text !== null
    const from = this.#accepted.get(socket)
    this.#pending.delete(socket)
    this.#accepted.delete(socket)
    if (from !== undefined) this.#provenHosts.add(from)
    if (lane === 'introduce') {
      // Who has not joined yet cannot be dialled. Who asks is there: no reason to wait.
      if (clusterId === null) return
      this.#attempts.forget(keyOf(nodeId))
      return this.know(nodeId, address)
    }
    const wanted = this.#dialing.get(socket)
    if (directoryId === null || (wanted !== undefined && wanted !== nodeId)) {
      return socket.close({
        code: CloseCode.identity,
        reason: `expected node ${wanted} at this address, but found node ${nodeId}`,
      })
    }
    const second = this.#refusalOfSecond(peer)
    if (second !== null) return socket.close(second)
    const standing = this.#links.get(nodeId)
    // A lane that stands is dialled no more: should the other be lost, that one is dialled again.
    this.#dialing.delete(socket)
    if (isAccepted) this.know(nodeId, address)
    // The other side has lost the lane before this one, and what was under way over both.
    if (standing?.isUp === true && standing.lane(lane) !== undefined)
      standing.close('the peer reconnected after losing a connection')
    const link = this.#linkTo({ nodeId, directoryId }, processId ?? null)
    const wasUp = link.isUp
    this.#sockets.set(socket, link)
    link.put(lane, socket)
    if (!wasUp && link.isUp) this.#onUp(link)
  }

  onMessage(socket: PeerSocket, subject: PeerSubject, bytes: Uint8Array): void {
    const link = this.#sockets.get(socket)
    if (link === null || link === undefined) return
    const refuse = (error: unknown): void => this.#refuseMessage(socket, link.peer, subject, error)
    try {
      this.#listeners.get(subject)?.onMessage(link.peer, bytes)?.catch(refuse)
    } catch (error) {
      refuse(error)
    }
  }

  /** What a peer sends can cost it its lane, and never more: the broker goes on. */
  #refuseMessage(socket: PeerSocket, { nodeId }: Peer, subject: PeerSubject, error: unknown): void {
    const refused = ++this.#refusedMessages
    const isRefusal = error instanceof PeerMessageRefused
    const why = isRefusal ? error.message : error instanceof Error ? (error.stack ?? error.message) : String(error)
    this.#options.events.error('peer-message-refused', { nodeId, subject, why, refused })
    socket.close({ code: CloseCode.malformed, reason: isRefusal ? error.message : 'a message could not be processed' })
  }

  onClosed(socket: PeerSocket, refused: Refused): void {
    const link = this.#sockets.get(socket)
    const wanted = this.#dialing.get(socket)
    this.#sockets.delete(socket)
    this.#dialing.delete(socket)
    const from = this.#accepted.get(socket)
    this.#pending.delete(socket)
    this.#accepted.delete(socket)
    // A broker that finds itself in its seed list is not a failed handshake.
    if (from !== undefined && !this.#isClosed && refused.code !== CloseCode.self) this.#refusals.add(from, refused)
    if (wanted !== undefined && link === null) this.#complain(`node ${wanted}`, refused)
    if (link !== null && link !== undefined) this.#onLaneClosed(link, socket, refused)
    if (wanted !== undefined) this.#attendLater(wanted)
  }

  #onLaneClosed(link: Link, socket: PeerSocket, { reason }: Refused): void {
    const wasUp = link.isUp
    if (!link.remove(socket)) return
    if (wasUp) {
      this.#onDown(link, reason)
      // What is still on its way over the other lane was given up by who sent it.
      link.close('the other connection to the peer was lost')
    }
    if (link.isEmpty && this.#links.get(link.peer.nodeId) === link) this.#links.delete(link.peer.nodeId)
    this.#attendLater(link.peer.nodeId)
  }

  /** A node with another folder, or another process, is another peer: what stood with the one before it goes. */
  #linkTo(peer: Peer, processId: string | null): Link {
    const known = this.#links.get(peer.nodeId)
    if (known?.peer.directoryId === peer.directoryId && known.processId === processId) return known
    const link = new Link(peer, processId)
    this.#links.set(peer.nodeId, link)
    known?.close('the peer restarted')
    return link
  }

  #onUp({ peer }: Link): void {
    this.#attempts.forget(keyOf(peer.nodeId))
    this.#complaints.delete(`node ${peer.nodeId}`)
    this.#options.events.info('peer-up', { nodeId: peer.nodeId })
    for (const listener of this.#listeners.values()) listener.onUp?.(peer)
  }

  #onDown({ peer }: Link, why: string): void {
    this.#options.events.info('peer-down', { nodeId: peer.nodeId, why })
    for (const listener of this.#listeners.values()) listener.onDown?.(peer)
  }

  // --- looking for the others ------------------------------------------------------------------------------------------

  /** Does what is missing to be up with a broker, unless it is under way. */
  #attend(nodeId: number): void {
    const address = this.#options.book.addressOf(nodeId)
    const link = this.#links.get(nodeId)
    if (this.#isClosed || address === null || link?.isUp === true || this.#attempts.isPending(keyOf(nodeId))) return
    if (nodeId < this.#self.nodeId) {
      this.#attendLater(nodeId)
      return this.#introduce(address, `node ${nodeId}`)
    }
    if ([...this.#dialing.values()].includes(nodeId)) return
    for (const lane of LANES) {
      if (link?.lane(lane) !== undefined) continue
      const socket = dial(this.#options, this.#self, address, lane, this)
      this.#sockets.set(socket, null)
      this.#dialing.set(socket, nodeId)
    }
  }

  #attendLater(nodeId: number): void {
    this.#attempts.later(keyOf(nodeId), () => this.#attend(nodeId))
  }

  /** Until somebody there has told who it is. */
  #attendSeed(seed: string): void {
    this.#introduce(seed, seed, () => this.#attempts.later(seed, () => this.#attendSeed(seed)))
  }

  #introduce(address: string, who: string, onRefused?: () => void): void {
    void introduce(this.#options, this.#self, address).then((introduction) => {
      if (this.#isClosed) return
      if (introduction.kind === 'refused') {
        // A list of all brokers, the same for each of them, is a fine --join.
        if (introduction.refused.code === CloseCode.self) return
        this.#complain(who, introduction.refused)
        return onRefused?.()
      }
      const { peer, peers } = introduction
      for (const { nodeId, address: at } of [...peers, peer]) this.know(nodeId, at)
    })
  }

  /** Once, until something else is wrong. */
  #complain(who: string, refused: Refused): void {
    const isRejected = needsMend(refused) || needsReplacement(refused)
    this.#complainOf(isRejected ? 'peer-refused' : 'peer-not-reached', who, refused.reason)
  }

  #complainOf(event: 'peer-refused' | 'peer-not-reached' | 'peer-twice', who: string, reason: string): void {
    if (this.#isClosed || this.#complaints.get(who) === reason) return
    this.#complaints.set(who, reason)
    const { events } = this.#options
    if (event === 'peer-not-reached') events.warn(event, { who, reason })
    else events.error(event, { who, reason })
  }

  #lookLater(): void {
    const { clock } = this.#options
    const dueMs = clock.monotonic() + LOOK_MS
    this.#cancelLook = clock.wakeAt(dueMs, () => this.#look(clock.monotonic() - dueMs > LATE_MS))
  }

  /** After a late wake-up, what has come in meanwhile is heard first: nobody is found silent before the next time. */
  #look(isLate: boolean): void {
    if (this.#isClosed) return
    if (!isLate) for (const socket of [...this.#sockets.keys()]) socket.look(this.#nowMs())
    this.#lookLater()
  }

  #nowMs(): number {
    return this.#options.clock.monotonic()
  }
}

function keyOf(nodeId: number): string {
  return `node ${nodeId}`
}
