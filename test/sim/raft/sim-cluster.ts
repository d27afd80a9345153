// The replicas of one Raft simulation and the network between them, with the cluster-wide queries that fault injection
// and the liveness check use.

import { majorityQuorumSize, nodeIdOf, type ReplicaId, replicaIdOf } from '../../../src/core/cluster/raft/index.ts'
import { SimPacketNetwork } from '../network.ts'
import { SimRandom } from '../random.ts'
import { SimWorld } from '../world.ts'
import { RaftInvariantChecker } from './checker.ts'
import { formatRaftMessage } from './format-message.ts'
import { type RaftPacket, SimRaftReplica, type RaftReplicaEnvironment } from './sim-replica.ts'
import type { RaftSwarmConfig } from './swarm.ts'

export class SimRaftCluster {
  readonly world = new SimWorld()
  readonly swarm: RaftSwarmConfig
  readonly checker: RaftInvariantChecker
  readonly network: SimPacketNetwork<RaftPacket>
  /** The current replica of each node. A wipe replaces it. */
  readonly replicas = new Map<number, SimRaftReplica>()
  /** A hash of all events so far. Identical histories have identical fingerprints. */
  fingerprint = 0
  /**
   * Prints a trace line with fixed columns: time, replica, role, term, commit index, applied index, last index, event.
   */
  readonly #print: ((line: string) => void) | null
  readonly #around: RaftReplicaEnvironment
  readonly #wipes = new Map<number, number>()

  constructor(swarm: RaftSwarmConfig, print: ((line: string) => void) | null) {
    this.swarm = swarm
    this.#print = print
    const { seed, voters, nodes } = swarm
    const genesis = Array.from({ length: voters }, (_, i) => replicaIdOf(i + 1, 'a'))
    this.checker = new RaftInvariantChecker(genesis, (id) => this.byId(id))
    this.network = new SimPacketNetwork(
      this.world,
      new SimRandom(seed, 'network'),
      { ...swarm.network },
      (_, to, packet) => this.replicas.get(to)?.deliver(packet),
    )
    this.#around = {
      world: this.world,
      swarm,
      checker: this.checker,
      diskRandom: new SimRandom(seed, 'disk'),
      send: (from, packet) => this.#send(from, packet),
      contacts: () => [...this.replicas.values()].map(({ id }) => id),
      trace: (replica, event) => this.#trace(replica, event),
    }
    for (let node = 1; node <= nodes; node++) this.replicas.set(node, new SimRaftReplica(node, 'a', this.#around))
    for (let node = 1; node <= voters; node++) this.replicas.get(node)!.format(genesis)
    for (const replica of this.replicas.values()) replica.start()
  }

  byId(id: ReplicaId): SimRaftReplica | undefined {
    const replica = this.replicas.get(nodeIdOf(id))
    return replica?.id === id ? replica : undefined
  }

  get running(): SimRaftReplica[] {
    return [...this.replicas.values()].filter((replica) => replica.up && !replica.paused)
  }

  get leaders(): SimRaftReplica[] {
    return this.running.filter(({ raft }) => raft!.role === 'leader')
  }

  /** Kills the replica and restarts its node with an empty folder, under a new replica id. */
  wipe(replica: SimRaftReplica): void {
    const { node } = replica
    this.checker.ghost(replica.id, replica.disk.durable)
    if (replica.up) replica.kill()
    const times = (this.#wipes.get(node) ?? 0) + 1
    this.#wipes.set(node, times)
    const fresh = new SimRaftReplica(node, `a${times}`, this.#around)
    this.replicas.set(node, fresh)
    fresh.start()
    for (const other of this.running) if (other !== fresh) other.raft!.contact([fresh.id])
  }

  /** Returns every voter set that may be in effect: the committed set and the latest set in each log. */
  voterSets(): (readonly ReplicaId[])[] {
    const sets = [this.checker.committedVoters]
    for (const { votersSeen } of this.replicas.values()) if (votersSeen.length > 0) sets.push(votersSeen)
    return sets
  }

  /** Returns true if the replica still has its folder and every entry that it has acknowledged. */
  isIntact(id: ReplicaId): boolean {
    const replica = this.byId(id)
    return replica !== undefined && replica.disk.abstainUntil === null && !replica.disk.isRolledBack
  }

  /** Returns true if every voter set has a majority of intact voters for which `remain` returns true. */
  keepsMajority(remain: (id: ReplicaId) => boolean): boolean {
    return this.voterSets().every((set) => {
      const good = set.filter((id) => this.isIntact(id) && remain(id)).length
      return good >= majorityQuorumSize(set.length)
    })
  }

  note(event: string): void {
    this.#mix(event.length)
    this.#print?.(`${formatTime(this.world.now)} ${'·'.padEnd(5)} ${''.padEnd(39)} ${event}`)
  }

  #send(from: ReplicaId, packet: RaftPacket): void {
    const { message } = packet
    this.network.send(nodeIdOf(from), nodeIdOf(message.to), packet)
    this.#mix(message.kind.length * 64 + nodeIdOf(message.to))
    this.#print?.(`${formatTime(this.world.now)} ${from.padEnd(5)} ${''.padEnd(39)} → ${formatRaftMessage(message)}`)
  }

  #trace(replica: SimRaftReplica, event: string): void {
    const { raft } = replica
    this.#mix(replica.node)
    this.#mix(this.world.now * 1000)
    this.#mix(event.length)
    if (raft !== null) {
      this.#mix(raft.term)
      this.#mix(raft.commitIndex)
      this.#mix(raft.lastIndex)
    }
    if (this.#print === null) return
    const state =
      raft === null
        ? ''.padEnd(39)
        : `${raft.role.padEnd(13)} T${pad(raft.term)} c${pad(raft.commitIndex)} a${pad(raft.appliedIndex)} l${pad(raft.lastIndex)}`
    this.#print(`${formatTime(this.world.now)} ${replica.id.padEnd(5)} ${state.padEnd(39)} ${event}`)
  }

  #mix(value: number): void {
    const hash = Math.imul(this.fingerprint ^ (value | 0), 0x9e3779b1)
    this.fingerprint = (hash ^ (hash >>> 15)) >>> 0
  }
}

function formatTime(ms: number): string {
  return ms.toFixed(3).padStart(12)
}

function pad(value: number): string {
  return String(value).padEnd(5)
}
