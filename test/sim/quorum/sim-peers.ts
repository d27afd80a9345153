// Implements the peers port on a simulated network. Two running nodes connect after a delay and disconnect when either
// stops. Channels deliver in order, but drop messages at the configured loss rate and during partitions.

import { concatBytes } from '../../../src/core/foundation/base/index.ts'
import type {
  PeerChannelName,
  PeerListener,
  PeerNetwork,
  PeerMessageSubject,
} from '../../../src/core/foundation/ports/index.ts'
import { decodeRaftMessage, type RaftMessage } from '../../../src/core/cluster/raft/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import { SimPacketNetwork } from '../network.ts'
import { SimRandom } from '../random.ts'
import type { SimWorld } from '../world.ts'
import type { SimQuorumNode } from './sim-node.ts'
import type { QuorumSwarmConfig } from './swarm.ts'

interface Packet {
  readonly link: number
  readonly subject: PeerMessageSubject
  readonly bytes: Uint8Array
}

const CONNECT_MS_MEAN = 40

export class QuorumPeerNetwork {
  readonly lanes: Readonly<Record<PeerChannelName, SimPacketNetwork<Packet>>>
  readonly #world: SimWorld
  readonly #random: SimRandom
  readonly #onRaft: (message: RaftMessage) => void
  readonly #running = new Map<number, SimQuorumNode>()
  /** The id of the current connection between each pair of nodes. */
  readonly #links = new Map<string, number>()
  #linksMade = 0
  #cuts: { readonly from: number; readonly to: number }[] = []

  constructor(world: SimWorld, swarm: QuorumSwarmConfig, onRaft: (message: RaftMessage) => void) {
    this.#world = world
    this.#onRaft = onRaft
    this.#random = new SimRandom(swarm.seed, 'links')
    const lane = (name: PeerChannelName) =>
      new SimPacketNetwork<Packet>(world, new SimRandom(swarm.seed, name), { ...swarm.network }, (from, to, packet) =>
        this.#deliver(from, to, packet),
      )
    this.lanes = { control: lane('control'), bulk: lane('bulk') }
  }

  attach(node: SimQuorumNode): void {
    this.#running.set(node.nodeId, node)
    for (const other of this.#running.values()) if (other !== node) this.#connectLater(node, other)
  }

  detach(node: SimQuorumNode): void {
    this.#running.delete(node.nodeId)
    for (const other of this.#running.values()) this.#disconnect(node, other)
  }

  /** Breaks all connections of a node and schedules reconnects. */
  breakLinks(node: SimQuorumNode): void {
    for (const other of this.#running.values()) {
      if (other === node || !this.isUp(node.nodeId, other.nodeId)) continue
      this.#disconnect(node, other)
      this.#connectLater(node, other)
    }
  }

  isUp(a: number, b: number): boolean {
    return this.#links.has(nodePairKey(a, b))
  }

  upOf(nodeId: number): SimQuorumNode[] {
    return [...this.#running.values()].filter((other) => this.isUp(nodeId, other.nodeId))
  }

  send(from: number, to: number, lane: PeerChannelName, subject: PeerMessageSubject, bytes: Uint8Array): boolean {
    const link = this.#links.get(nodePairKey(from, to))
    if (link === undefined) return false
    if (subject === 'raft') this.#onRaft(decodeRaftMessage(bytes, bunCodec)!)
    this.lanes[lane].send(from, to, { link, subject, bytes })
    return true
  }

  /** Returns true if the node's messages to more than one peer are being dropped by a partition. */
  isCut(from: number): boolean {
    return this.#cuts.filter((cut) => cut.from === from).length > 1
  }

  cut(from: number, to: number): void {
    this.#cuts.push({ from, to })
    for (const network of Object.values(this.lanes)) network.cut(from, to)
  }

  heal(from: number, to: number): void {
    this.#cuts = this.#cuts.filter((cut) => cut.from !== from || cut.to !== to)
    for (const network of Object.values(this.lanes)) network.heal(from, to)
  }

  calm(): void {
    for (const network of Object.values(this.lanes)) {
      network.healAll()
      network.rates.loss = 0
      network.rates.capacity = 1_000
      network.rates.delayMsMean = Math.min(network.rates.delayMsMean, 5)
    }
  }

  #connectLater(a: SimQuorumNode, b: SimQuorumNode): void {
    const lives = [a.life, b.life]
    this.#world.after(this.#random.exponential(CONNECT_MS_MEAN), () => {
      if (lives[0] !== a.life || lives[1] !== b.life || this.isUp(a.nodeId, b.nodeId)) return
      this.#links.set(nodePairKey(a.nodeId, b.nodeId), ++this.#linksMade)
      a.peers!.told('onUp', b)
      b.peers!.told('onUp', a)
    })
  }

  #disconnect(a: SimQuorumNode, b: SimQuorumNode): void {
    if (!this.#links.delete(nodePairKey(a.nodeId, b.nodeId))) return
    for (const [node, other] of [[a, b] as const, [b, a] as const]) {
      const { life } = node
      this.#world.after(0, () => {
        if (node.isRunning && node.life === life) node.peers!.told('onDown', other)
      })
    }
  }

  #deliver(from: number, to: number, { link, subject, bytes }: Packet): void {
    const sender = this.#running.get(from)
    if (sender === undefined || this.#links.get(nodePairKey(from, to)) !== link) return
    this.#running.get(to)?.peers!.receive(sender, subject, bytes)
  }
}

export class QuorumSimPeers implements PeerNetwork {
  readonly #nodeId: number
  readonly #wires: QuorumPeerNetwork
  readonly #listeners = new Map<PeerMessageSubject, PeerListener>()

  constructor(nodeId: number, wires: QuorumPeerNetwork) {
    this.#nodeId = nodeId
    this.#wires = wires
  }

  send(to: number, lane: PeerChannelName, subject: PeerMessageSubject, parts: readonly Uint8Array[]): boolean {
    return this.#wires.send(this.#nodeId, to, lane, subject, concatBytes(parts))
  }

  listen(subject: PeerMessageSubject, listener: PeerListener): void {
    this.#listeners.set(subject, listener)
    for (const other of this.#wires.upOf(this.#nodeId)) listener.onUp?.(other.peer)
  }

  isCongested(): boolean {
    return false
  }

  msSinceBacklog(): number {
    return Infinity
  }

  async refusesConnections(): Promise<boolean> {
    return false
  }

  receive(from: SimQuorumNode, subject: PeerMessageSubject, bytes: Uint8Array): void {
    void this.#listeners.get(subject)?.onMessage(from.peer, bytes)
  }

  told(what: 'onUp' | 'onDown', other: SimQuorumNode): void {
    for (const listener of this.#listeners.values()) listener[what]?.(other.peer)
  }
}

function nodePairKey(a: number, b: number): string {
  return `${Math.min(a, b)} ${Math.max(a, b)}`
}
