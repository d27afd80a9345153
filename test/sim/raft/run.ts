// Simulates one seed: a safety phase under faults, followed by a liveness phase. The liveness phase kills all replicas
// except a random core that is a majority of every voter set that may be in effect. The healed core must elect a
// leader, commit and serve reads. The other replicas then restart, and all must converge to the same state.

import { InvariantViolationError } from '../../../src/core/foundation/base/index.ts'
import { withInjectedBug } from '../injected-bugs.ts'
import { SimRandom } from '../random.ts'
import { RaftInvariantError } from './checker.ts'
import { RaftSimClients } from './clients.ts'
import { RaftNemesis } from './nemesis.ts'
import { SimRaftCluster } from './sim-cluster.ts'
import type { SimRaftReplica } from './sim-replica.ts'
import { generateRaftSwarmConfig, type RaftSimInjectedBug } from './swarm.ts'

export interface RaftSimResult {
  readonly seed: number
  /** The failure message, or null if the run passed. */
  readonly failure: string | null
  readonly events: number
  readonly virtualMs: number
  readonly fingerprint: number
  readonly faults: ReadonlyMap<string, number>
  readonly committed: number
  readonly written: number
  readonly reads: number
  readonly unknown: number
  readonly elections: number
}

class LivenessError extends Error {}

const EVENTS_MAX = 400_000

export function runRaftSim(
  seed: number,
  o: { bug?: RaftSimInjectedBug; print?: (line: string) => void; safetyMs?: number } = {},
): RaftSimResult {
  const swarm = generateRaftSwarmConfig(seed, o.bug)
  return withInjectedBug(o.bug, () => simulate(seed, new SimRaftCluster(swarm, o.print ?? null), o.safetyMs))
}

function simulate(seed: number, cluster: SimRaftCluster, safetyMs = cluster.swarm.safetyMs): RaftSimResult {
  const clients = new RaftSimClients(cluster)
  const nemesis = new RaftNemesis(cluster)
  let failure: string | null = null
  try {
    cluster.world.runUntil(safetyMs, () => cluster.world.events > EVENTS_MAX)
    clients.stop()
    nemesis.stop()
    assertRaftLiveness(cluster)
  } catch (error) {
    const expected =
      error instanceof RaftInvariantError || error instanceof InvariantViolationError || error instanceof LivenessError
    failure = expected ? error.message : `crash: ${String(error)}`
    cluster.note(`FAILED: ${failure}`)
  }
  const { world, network } = cluster
  return {
    seed,
    failure,
    events: world.events,
    virtualMs: world.now,
    fingerprint: cluster.fingerprint,
    faults: new Map<string, number>([...nemesis.counts, ['lost', network.lost], ['repeated', network.repeated]]),
    committed: cluster.checker.committed,
    written: clients.written,
    reads: clients.readCount,
    unknown: clients.unknown,
    elections: cluster.checker.elections,
  }
}

/** Checks liveness, first with only a core majority and then with all replicas. Throws if they do not converge. */
export function assertRaftLiveness(cluster: SimRaftCluster): void {
  const core = chooseCore(cluster)
  cluster.note(`the minimal majority is ${core.map(({ id }) => id).join(' ')}`)
  for (const replica of cluster.replicas.values()) if (!core.includes(replica) && replica.up) replica.kill()
  heal(cluster)
  for (const replica of core) resumeOrStart(replica)
  runUntilSettled(cluster, 'the minimal majority', () => hasConverged(cluster, core))
  for (const replica of cluster.replicas.values()) resumeOrStart(replica)
  runUntilSettled(cluster, 'all replicas', () => hasConverged(cluster, [...cluster.replicas.values()]))
}

/** Picks a random minimal set of replicas that contains a majority of every voter set. */
function chooseCore(cluster: SimRaftCluster): SimRaftReplica[] {
  const random = new SimRandom(cluster.swarm.seed, 'core')
  for (const replica of cluster.replicas.values()) if (!replica.up) replica.start() // Starting a replica loads its voter set.
  let core = [...cluster.replicas.values()].filter(({ id }) => cluster.isIntact(id))
  for (const candidate of random.shuffled(core)) {
    const rest = core.filter((replica) => replica !== candidate)
    if (cluster.keepsMajority((id) => rest.some((replica) => replica.id === id))) core = rest
  }
  return core
}

/**
 * Removes message loss and slowness. Raft guarantees liveness only if an election takes much less than the election
 * timeout.
 */
function heal(cluster: SimRaftCluster): void {
  const { network, replicas, swarm } = cluster
  const swiftMs = 0.02 * swarm.options.electionTicks * swarm.tickMs
  network.healAll()
  const { rates } = network
  rates.loss = rates.repeat = 0
  rates.delayMsMean = Math.min(rates.delayMsMean, swiftMs)
  rates.capacity = 1000
  for (const replica of replicas.values()) replica.slowness = Math.min(1, swiftMs / swarm.syncMsMean)
}

function resumeOrStart(replica: SimRaftReplica): void {
  replica.resume()
  if (!replica.up) replica.start()
}

function runUntilSettled(cluster: SimRaftCluster, who: string, settled: () => boolean): void {
  const { world, swarm } = cluster
  const patienceMs = 40 * swarm.options.electionTicks * swarm.tickMs + 5_000
  let end = world.now + patienceMs
  let reached = 0
  while (world.now < end) {
    world.runUntil(world.now + 4 * swarm.tickMs)
    if (settled()) return
    const durable = [...cluster.replicas.values()].reduce((sum, { raft }) => sum + (raft?.durableIndex ?? 0), 0)
    if (durable !== reached) end = world.now + patienceMs
    reached = durable
  }
  throw new LivenessError(`liveness violated: ${who} did not converge and made no progress for ${patienceMs} ms`)
}

/**
 * Returns true if the members have an established leader and identical applied state, and a new write and read succeed.
 */
function hasConverged(cluster: SimRaftCluster, members: readonly SimRaftReplica[]): boolean {
  const leader = members.find(({ raft }) => raft?.established)
  if (leader === undefined) return false
  const { appliedIndex, appliedChain } = leader
  const behind = members.some((it) => it.appliedIndex !== appliedIndex || it.appliedChain !== appliedChain)
  if (behind || leader.raft!.lastIndex > appliedIndex || members.some(({ raft }) => raft?.abstaining)) return false
  let committed = false
  let answered = false
  leader.propose(new Uint8Array(4), 1, (outcome) => (committed = outcome === 'committed'))
  leader.read((ok) => (answered = ok))
  cluster.world.runUntil(
    cluster.world.now + 4 * cluster.swarm.tickMs + 40 * cluster.swarm.syncMsMean,
    () => committed && answered,
  )
  return committed && answered
}
