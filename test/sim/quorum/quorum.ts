// Simulates one seed of a metadata quorum that grows from one broker under faults, followed by a liveness check. After
// all faults are healed, the brokers must agree on one controller and one metadata image that contains every
// acknowledged change.

import { drainMicrotasks } from 'bun:jsc'
import { InvariantViolationError } from '../../../src/core/foundation/base/index.ts'
import { NEWEST_FEATURE_LEVEL } from '../../../src/core/cluster/metadata/index.ts'
import type { ReplicaId } from '../../../src/core/cluster/raft/index.ts'
import { withInjectedBug } from '../injected-bugs.ts'
import { SimWorld } from '../world.ts'
import { QuorumInvariantChecker, serializeClusterImage } from './checker.ts'
import { QuorumClientHistory } from './history.ts'
import { QuorumNemesis } from './nemesis.ts'
import { SimQuorumNode } from './sim-node.ts'
import { QuorumPeerNetwork } from './sim-peers.ts'
import { generateQuorumSwarmConfig, type QuorumSwarmConfig } from './swarm.ts'

/** Bugs that tests inject into Raft, the layer above it or the disk, to verify that the simulation detects them. */
export const QUORUM_INJECTED_BUGS = [
  'apply-before-commit',
  'vote-twice',
  'two-changes',
  'unconfirmed',
  'lying-disk',
] as const
export type QuorumInjectedBug = (typeof QUORUM_INJECTED_BUGS)[number]

export interface QuorumSimResult {
  readonly seed: number
  /** The failure message, or null if the run passed. */
  readonly failure: string | null
  readonly events: number
  readonly fingerprint: number
  readonly faults: ReadonlyMap<string, number>
  readonly acknowledged: number
  readonly unwritten: number
  readonly unknown: number
  readonly elections: number
  readonly committed: number
}

class QuorumInvariantError extends Error {}

const MEMBERSHIP_CHANGE_INTERVAL_MS = 150
const EVENTS_MAX = 400_000
const LIVENESS_TIMEOUT_MS = 20_000

export class QuorumSimulation {
  readonly world = new SimWorld()
  readonly swarm: QuorumSwarmConfig
  readonly wires: QuorumPeerNetwork
  readonly nodes: readonly SimQuorumNode[]
  /** Nodes that have lost their data folder. They always join on restart, even if they formed the cluster. */
  readonly wiped = new Set<number>()
  readonly checker = new QuorumInvariantChecker((why) => this.fail(why))
  readonly history: QuorumClientHistory
  fingerprint = 0
  readonly #print: ((line: string) => void) | null
  readonly #bug: QuorumInjectedBug | undefined
  readonly #votersSeen = new Map<ReplicaId, readonly ReplicaId[]>()
  #failure: string | null = null

  constructor(swarm: QuorumSwarmConfig, bug: QuorumInjectedBug | undefined, print: ((line: string) => void) | null) {
    this.swarm = swarm
    this.#bug = bug
    this.#print = print
    this.wires = new QuorumPeerNetwork(this.world, swarm, (message) => this.checker.onSend(message))
    const around = {
      world: this.world,
      swarm,
      wires: this.wires,
      isUnconfirmed: bug === 'unconfirmed',
      note: (node: SimQuorumNode, event: string) => this.note(node, event),
      fail: (why: string) => this.fail(why),
    }
    this.nodes = Array.from({ length: swarm.nodes }, (_, i) => new SimQuorumNode(i + 1, around))
    for (const node of this.nodes) this.start(node)
    this.history = new QuorumClientHistory({
      world: this.world,
      swarm,
      isWary: swarm.seed % 2 === 1,
      nodes: () => this.nodes,
      isCut: (nodeId) => this.wires.isCut(nodeId),
      fail: (why) => this.fail(why),
    })
    this.#operateLater()
  }

  /** Starts a node. Only node 1 forms a cluster, and only with its original data folder. */
  start(node: SimQuorumNode): void {
    node.start(node.nodeId !== 1 || this.wiped.has(1))
    if (this.#bug === 'lying-disk') node.disk.lies = 'sync'
  }

  /** Returns the last observed voter set of each replica, including replicas that are down. */
  voterSets(): (readonly ReplicaId[])[] {
    return this.nodes.map(({ replica }) => this.#votersSeen.get(replica) ?? []).filter((voters) => voters.length > 0)
  }

  fail(why: string): void {
    this.#failure ??= why
    this.say(`FAILED: ${why}`)
  }

  get failure(): string | null {
    return this.#failure
  }

  say(event: string): void {
    this.#trace(`${this.world.now.toFixed(3).padStart(11)}              ${event}`)
  }

  note(node: SimQuorumNode, event: string): void {
    const raft = node.metadata?.quorum.raft
    const place = raft ? `${raft.role} T${raft.term} ${raft.commitIndex}/${raft.lastIndex}` : '-'
    this.#trace(`${this.world.now.toFixed(3).padStart(11)} ${node.replica.padEnd(12)} ${place.padEnd(24)} ${event}`)
  }

  /** Runs until time `ms` or until `done` returns true. Throws if an invariant is violated. */
  runUntil(ms: number, done: () => boolean = () => false): boolean {
    const { world } = this
    drainMicrotasks()
    while (world.runUntil(ms, () => true)) {
      drainMicrotasks()
      for (const node of this.nodes) {
        this.checker.look(node)
        const voters = node.metadata?.quorum.raft?.voters
        if (voters !== undefined) this.#votersSeen.set(node.replica, voters)
      }
      if (this.#failure !== null) throw new QuorumInvariantError(this.#failure)
      if (world.events > EVENTS_MAX) throw new QuorumInvariantError('the simulation exceeded its event limit')
      if (done()) return true
    }
    return false
  }

  /**
   * Periodically asks the leader for one membership change, which adds a running node or removes a wiped voter. Like a
   * real cluster, the quorum first raises its feature level.
   */
  #operateLater(): void {
    this.world.after(MEMBERSHIP_CHANGE_INTERVAL_MS, () => {
      this.#operate()
      this.#operateLater()
    })
  }

  #operate(): void {
    const leader = this.nodes.find(({ metadata }) => metadata?.quorum.raft?.established === true)
    if (leader === undefined) return
    const { quorum, image } = leader.metadata!
    if (image.featureLevel < NEWEST_FEATURE_LEVEL)
      return void leader.metadata!.decide({ kind: 'raise-feature-level', level: NEWEST_FEATURE_LEVEL, able: [] })
    const { voters } = quorum.raft!
    const whole = voters.filter((voter) => this.nodes.some(({ replica }) => replica === voter))
    const gone = voters.find((voter) => !whole.includes(voter))
    const next = this.nodes.find(({ replica, isRunning }) => isRunning && !voters.includes(replica))
    if (next !== undefined && whole.length < this.swarm.votersWanted) {
      const taken = voters.find((voter) => voter.startsWith(`${next.nodeId}.`))
      if (taken === undefined) return this.#change(leader, 'add', next.replica)
    }
    if (gone !== undefined) this.#change(leader, 'remove', gone)
  }

  #change(leader: SimQuorumNode, kind: 'add' | 'remove', replica: ReplicaId): void {
    const changed = leader.metadata!.quorum.changeMembership({ kind, replica })
    if (changed.kind === 'proposed') this.note(leader, `${kind} ${replica}`)
  }

  #trace(line: string): void {
    for (let i = 0; i < line.length; i++)
      this.fingerprint = Math.imul(this.fingerprint ^ line.charCodeAt(i), 0x01000193)
    this.#print?.(line)
  }
}

export function runQuorumSim(
  seed: number,
  { bug, print }: { bug?: QuorumInjectedBug; print?: (line: string) => void } = {},
): QuorumSimResult {
  return withInjectedBug(bug, () =>
    simulate(seed, new QuorumSimulation(generateQuorumSwarmConfig(seed), bug, print ?? null)),
  )
}

function simulate(seed: number, quorum: QuorumSimulation): QuorumSimResult {
  const { world, swarm, history, checker } = quorum
  const nemesis = new QuorumNemesis(quorum)
  let failure: string | null = null
  try {
    quorum.runUntil(swarm.safetyMs)
    history.stop()
    nemesis.stop()
    assertLiveness(quorum)
  } catch (error) {
    if (!(error instanceof QuorumInvariantError || error instanceof InvariantViolationError)) throw error
    failure = error.message
  }
  const { acknowledged, unwritten, unknown } = history
  const { elections, committed } = checker
  const { events } = world
  const lost = quorum.wires.lanes.control.lost + quorum.wires.lanes.bulk.lost
  const faults = new Map<string, number>([...nemesis.counts, ['lost', lost]])
  const { fingerprint } = quorum
  return { seed, failure, events, fingerprint, faults, acknowledged, unwritten, unknown, elections, committed }
}

function assertLiveness(quorum: QuorumSimulation): void {
  const { world, nodes, wires, history } = quorum
  quorum.say('all faults healed')
  wires.calm()
  for (const node of nodes) {
    node.slowness = Math.min(1, 2 / quorum.swarm.syncMsMean)
    node.disk.totalBytes = Number.POSITIVE_INFINITY
    node.disk.syncsUntilFailure = 0
    if (!node.isRunning) quorum.start(node)
  }
  if (!quorum.runUntil(world.now + LIVENESS_TIMEOUT_MS, () => hasConverged(quorum))) {
    const where = nodes.map(({ replica, metadata }) => {
      const raft = metadata?.quorum.raft
      return `${replica}: ${raft ? `${raft.role} T${raft.term} ${raft.commitIndex}/${raft.lastIndex} of ${raft.voters.join()}` : 'down'}`
    })
    throw new QuorumInvariantError(`liveness violated: ${where.join('; ')}`)
  }
  const { image } = nodes[0].metadata!
  for (const id of history.idsGiven)
    if (!image.isProducerId(id))
      throw new QuorumInvariantError(`id ${id} was allocated but is missing from the metadata`)
}

/** Returns true if there is a controller with the desired voters and all nodes have the same metadata image. */
function hasConverged({ nodes, swarm }: QuorumSimulation): boolean {
  const leader = nodes.find(({ metadata }) => metadata?.isController === true)?.metadata ?? null
  if (leader === null || !leader.quorum.raft!.established) return false
  const { voters, lastIndex } = leader.quorum.raft!
  if (leader.image.featureLevel !== NEWEST_FEATURE_LEVEL) return false
  if (voters.length !== swarm.votersWanted || leader.quorum.committedEnd <= lastIndex) return false
  if (!voters.every((voter) => nodes.some(({ replica }) => replica === voter))) return false
  const { committedEnd } = leader.quorum
  if (nodes.some(({ metadata }) => metadata?.quorum.committedEnd !== committedEnd)) return false
  const picture = serializeClusterImage(leader.image)
  return nodes.every(({ metadata }) => serializeClusterImage(metadata!.image) === picture)
}
