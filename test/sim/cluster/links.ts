// Simulates TCP connections between brokers. Each channel delivers messages in order, or the connection breaks and its
// in-flight messages are lost. Messages are buffered while a link is partitioned in one or both directions, and a
// connection that stays silent for too long is closed.
//
// A link that drops large packets stalls a channel at its first large message, as TCP does, but accepts new connections.
//
// A process that exits resets its connections. If its host fails too, peers see only silence, and new connections are
// not refused.

import { concatBytes } from '../../../src/core/foundation/base/index.ts'
import { decodeReplicaMessage, encodeReplicaMessage } from '../../../src/core/data/replication/fetch-codec.ts'
import {
  BACKLOG_MESSAGE_BYTES,
  InvalidPeerMessageError,
  type PeerChannelName,
  type Peer,
  type PeerListener,
  type PeerNetwork,
  type PeerMessageSubject,
  PEER_MESSAGE_SUBJECTS,
} from '../../../src/core/foundation/ports/index.ts'
import type { SimClock } from '../clock.ts'
import type { SimRandom } from '../random.ts'
import type { SimWorld } from '../world.ts'

/** The parts of a broker process that the network uses. Each restart creates a new object. */
export interface NetworkedProcess {
  readonly peer: Peer
  readonly clock: SimClock
  readonly peers: SimPeers
  fail(error: unknown): void
}

export interface LinkLatencies {
  /** Minimum one-way delay. An exponentially distributed delay with mean `delayMsMean` is added to it. */
  readonly delayMsMin: number
  readonly delayMsMean: number
  readonly connectMsMean: number
}

interface Message {
  readonly subject: PeerMessageSubject
  readonly bytes: Uint8Array
}

/** These times match those in `edge/peer`. */
const IDLE_TIMEOUT_MS = 8_000
const PROBE_TIMEOUT_MS = 500
const SLOW_MESSAGE_MS = 200
const CONGESTED_MS = 5_000
/** Size of the largest message that fits in one packet. */
const PACKET_BYTES_MAX = 1_400

/** One end of a connection. */
class ConnectionEndpoint {
  isUp = true
  congestedUntil = -Infinity
  backlogSeenAt = -Infinity
  /** Arrival time of the last message on each channel, which keeps delivery in order. */
  readonly lastAt = { control: 0, bulk: 0 }
  readonly held: { lane: PeerChannelName; message: Message }[] = []
  /** The channels that are stuck behind a dropped large packet. */
  readonly stalled = new Set<PeerChannelName>()
  readonly process: NetworkedProcess
  other!: ConnectionEndpoint

  constructor(process: NetworkedProcess) {
    this.process = process
  }

  noteMessage(lane: PeerChannelName, bytes: Uint8Array, now: number): void {
    if (lane === 'bulk' && bytes.length >= BACKLOG_MESSAGE_BYTES) this.backlogSeenAt = now
  }
}

export class SimPeerNetwork {
  times: LinkLatencies
  /** Number of upcoming replication responses in which one bit of a batch is flipped in transit, undetected by TCP. */
  flips = 0
  /** Extra delay of each message on the bulk channel, as on a saturated link. */
  extraBulkMs = 0
  /** The rate of each bulk channel, in each direction. */
  bulkBytesPerMs = Infinity
  /** The total size of the messages of each subject. */
  readonly sentBytes = new Map<PeerMessageSubject, number>()
  /** If true, a rejected message closes its connection, as in `edge/peer`, instead of failing the process. */
  closesOnRefusal = false
  readonly #world: SimWorld
  readonly #random: SimRandom
  readonly #running = new Map<number, NetworkedProcess>()
  /** Node ids of hosts without power, which neither accept nor refuse connections. */
  readonly #dark = new Set<number>()
  /** The connection endpoints of each process, keyed by the remote node id. */
  readonly #ends = new Map<NetworkedProcess, Map<number, ConnectionEndpoint>>()
  /** Number of active partitions of each link, keyed by `from to`. */
  readonly #cuts = new Map<string, number>()
  /** The links that drop large packets, keyed by `from to`. */
  readonly #narrow = new Set<string>()

  constructor(world: SimWorld, random: SimRandom, times: LinkLatencies) {
    this.#world = world
    this.#random = random
    this.times = times
  }

  /** Adds a process to the network and connects it to all other processes. */
  attach(process: NetworkedProcess): void {
    const { nodeId } = process.peer
    this.#dark.delete(nodeId)
    this.#running.set(nodeId, process)
    this.#ends.set(process, new Map())
    for (const other of this.#running.values()) if (other !== process) this.#connectLater(process, other)
  }

  /** Removes a process that has ended. If `isDark` is true, peers notice only after the idle timeout. */
  detach(process: NetworkedProcess, isDark: boolean): void {
    const { nodeId } = process.peer
    if (this.#running.get(nodeId) !== process) return
    this.#running.delete(nodeId)
    if (isDark) this.#dark.add(nodeId)
    const ends = this.#ends.get(process)!
    this.#ends.delete(process)
    for (const end of ends.values()) {
      end.isUp = false
      const isHeard = !isDark && !this.isCut(nodeId, end.other.process.peer.nodeId)
      this.#world.after(isHeard ? this.#delay() : IDLE_TIMEOUT_MS, () => this.#lower(end.other))
    }
  }

  /** Resets the connection between two brokers and schedules a reconnect. */
  break(a: number, b: number): void {
    const end = this.#endOf(a, b)
    if (end !== null) this.#breakBoth(end)
  }

  isCut(from: number, to: number): boolean {
    return (this.#cuts.get(`${from} ${to}`) ?? 0) > 0
  }

  cut(from: number, to: number): void {
    const way = `${from} ${to}`
    this.#cuts.set(way, (this.#cuts.get(way) ?? 0) + 1)
    const end = this.#endOf(from, to)
    if (end === null) return
    this.#world.after(IDLE_TIMEOUT_MS, () => {
      if (end.isUp && this.isCut(from, to)) this.#breakBoth(end)
    })
  }

  heal(from: number, to: number): void {
    const way = `${from} ${to}`
    const left = (this.#cuts.get(way) ?? 1) - 1
    this.#cuts.set(way, left)
    const end = left === 0 ? this.#endOf(from, to) : null
    for (const { lane, message } of end?.held.splice(0) ?? []) this.#carry(end!, lane, message)
  }

  /** Delays the control messages to a broker, so that its metadata becomes stale while it still replicates records. */
  delayControl(to: number, ms: number): void {
    for (const ends of this.#ends.values()) {
      const lastAt = ends.get(to)?.lastAt
      if (lastAt !== undefined) lastAt.control = Math.max(lastAt.control, this.#world.now + ms)
    }
  }

  /** Drops the large packets that `from` sends to `to`, until `passLargePackets` is called. */
  dropLargePackets(from: number, to: number): void {
    this.#narrow.add(`${from} ${to}`)
  }

  /** Ends all `dropLargePackets` faults. A stalled channel recovers when its connection times out. */
  passLargePackets(): void {
    this.#narrow.clear()
  }

  send(from: NetworkedProcess, to: number, lane: PeerChannelName, message: Message): boolean {
    const end = this.#ends.get(from)?.get(to)
    if (end === undefined || !end.isUp) return false
    end.noteMessage(lane, message.bytes, this.#world.now)
    if (end.stalled.has(lane)) return true
    if (message.bytes.length > PACKET_BYTES_MAX && this.#narrow.has(`${from.peer.nodeId} ${to}`)) {
      end.stalled.add(lane)
      this.#world.after(IDLE_TIMEOUT_MS, () => {
        if (end.isUp) this.#breakBoth(end)
      })
    } else if (this.isCut(from.peer.nodeId, to)) end.held.push({ lane, message })
    else this.#carry(end, lane, message)
    return true
  }

  isCongested(process: NetworkedProcess, to: number): boolean {
    const end = this.#ends.get(process)?.get(to)
    return end?.isUp === true && this.#world.now < Math.max(end.congestedUntil, end.other.congestedUntil)
  }

  msSinceBacklog(process: NetworkedProcess, to: number): number {
    const end = this.#ends.get(process)?.get(to)
    return end?.isUp === true ? this.#world.now - end.backlogSeenAt : Infinity
  }

  upOf(process: NetworkedProcess): Peer[] {
    return [...(this.#ends.get(process)?.values() ?? [])]
      .filter(({ isUp }) => isUp)
      .map(({ other }) => other.process.peer)
  }

  /** Probes node `to`. Resolves to true if its host is reachable and refuses the connection. */
  isRefused(from: NetworkedProcess, to: number): Promise<boolean> {
    const isWayOpen = (): boolean => !this.isCut(from.peer.nodeId, to) && !this.isCut(to, from.peer.nodeId)
    return new Promise((resolve) => {
      const delayMs = this.#dark.has(to) || !isWayOpen() ? PROBE_TIMEOUT_MS : 2 * this.#delay()
      from.clock.after(delayMs, () => resolve(!this.#running.has(to) && !this.#dark.has(to) && isWayOpen()))
    })
  }

  #endOf(from: number, to: number): ConnectionEndpoint | null {
    const process = this.#running.get(from)
    return (process && this.#ends.get(process)?.get(to)) ?? null
  }

  #delay(): number {
    return this.times.delayMsMin + this.#random.exponential(this.times.delayMsMean)
  }

  #carry(end: ConnectionEndpoint, lane: PeerChannelName, { subject, bytes }: Message): void {
    const arriving = this.flips > 0 && subject === 'replication' ? this.#flipped(bytes) : bytes
    // Probes draw no random delay, so that their number does not change the rest of a seed's history.
    const delayMs =
      subject === 'probe' || subject === 'heartbeat'
        ? this.times.delayMsMin
        : this.#delay() + (lane === 'bulk' ? this.extraBulkMs : 0)
    const transferMs = lane === 'bulk' ? bytes.length / this.bulkBytesPerMs : 0
    const at = Math.max(this.#world.now + delayMs, end.lastAt[lane]) + transferMs
    if (transferMs >= SLOW_MESSAGE_MS) end.congestedUntil = at + CONGESTED_MS
    this.sentBytes.set(subject, (this.sentBytes.get(subject) ?? 0) + bytes.length)
    end.lastAt[lane] = at
    const { other } = end
    this.#world.after(at - this.#world.now, () => {
      other.process.clock.turn(() => {
        other.noteMessage(lane, bytes, this.#world.now)
        if (other.isUp) other.process.peers.receive(end.process.peer, subject, arriving)
      })
    })
  }

  #flipped(bytes: Uint8Array): Uint8Array {
    const message = decodeReplicaMessage(bytes)
    if (message.kind !== 'answer') return bytes
    for (const entry of message.entries) {
      if (entry.kind !== 'batches' || entry.pieces[0].length === 0) continue
      const [batches] = entry.pieces
      this.flips--
      batches[this.#random.int(0, batches.length - 1)] ^= 1 << this.#random.int(0, 7)
      return concatBytes(encodeReplicaMessage(message))
    }
    return bytes
  }

  #connectLater(a: NetworkedProcess, b: NetworkedProcess): void {
    this.#world.after(this.#random.exponential(this.times.connectMsMean), () => {
      const [from, to] = [a.peer.nodeId, b.peer.nodeId]
      if (this.#running.get(from) !== a || this.#running.get(to) !== b || this.#ends.get(a)!.get(to)?.isUp === true)
        return
      if (this.isCut(from, to) || this.isCut(to, from) || a.clock.isStalled || b.clock.isStalled) {
        this.#connectLater(a, b)
        return
      }
      const [end, other] = [new ConnectionEndpoint(a), new ConnectionEndpoint(b)]
      end.other = other
      other.other = end
      for (const one of [end, other]) {
        const { process } = one
        const there = one.other.process.peer
        const before = this.#ends.get(process)!.get(there.nodeId)
        if (before !== undefined) this.#lower(before)
        this.#ends.get(process)!.set(there.nodeId, one)
        process.clock.turn(() => process.peers.told('onUp', there))
      }
    })
  }

  #breakBoth(end: ConnectionEndpoint): void {
    this.#lower(end)
    this.#lower(end.other)
    this.#connectLater(end.process, end.other.process)
  }

  #lower(end: ConnectionEndpoint): void {
    if (!end.isUp) return
    end.isUp = false
    const { process, other } = end
    process.clock.turn(() => process.peers.told('onDown', other.process.peer))
  }
}

export class SimPeers implements PeerNetwork {
  readonly #links: SimPeerNetwork
  readonly #process: () => NetworkedProcess
  readonly #listeners = new Map<PeerMessageSubject, PeerListener>()

  constructor(links: SimPeerNetwork, process: () => NetworkedProcess) {
    this.#links = links
    this.#process = process
  }

  send(to: number, lane: PeerChannelName, subject: PeerMessageSubject, parts: readonly Uint8Array[]): boolean {
    return this.#links.send(this.#process(), to, lane, { subject, bytes: concatBytes(parts) })
  }

  reportWithheld(to: number, subject: PeerMessageSubject, why: string): void {
    this.#process().fail(new Error(`broker ${to} would refuse a message about ${subject}: ${why}`))
  }

  listen(subject: PeerMessageSubject, listener: PeerListener): void {
    this.#listeners.set(subject, listener)
    for (const peer of this.#links.upOf(this.#process())) listener.onUp?.(peer)
  }

  isCongested(nodeId: number): boolean {
    return this.#links.isCongested(this.#process(), nodeId)
  }

  msSinceBacklog(nodeId: number): number {
    return this.#links.msSinceBacklog(this.#process(), nodeId)
  }

  refusesConnections(nodeId: number): Promise<boolean> {
    return this.#links.isRefused(this.#process(), nodeId)
  }

  /**
   * Delivers a message to its listener. A rejected message fails the process, because all simulated senders are
   * correct.
   */
  receive(from: Peer, subject: PeerMessageSubject, bytes: Uint8Array): void {
    const process = this.#process()
    try {
      const received = this.#listeners.get(subject)?.onMessage(from, bytes)
      received?.catch((error: unknown) => process.fail(error))
    } catch (error) {
      if (error instanceof InvalidPeerMessageError && this.#links.closesOnRefusal)
        this.#links.break(process.peer.nodeId, from.nodeId)
      else process.fail(error)
    }
  }

  told(what: 'onUp' | 'onDown', peer: Peer): void {
    for (const subject of PEER_MESSAGE_SUBJECTS) this.#listeners.get(subject)?.[what]?.(peer)
  }
}
