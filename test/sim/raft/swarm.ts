// Derives the configuration of a Raft simulation from its seed (swarm testing): the enabled faults and their
// frequencies, the number of replicas, the tick rate and the limits. Each seed enables only some faults, because
// enabling all of them would hide bugs that need a quiet cluster.

import { defaultRaftOptions, type RaftOptions } from '../../../src/core/cluster/raft/index.ts'
import { type BugDetectedBy, bugsDetectedBy } from '../injected-bugs.ts'
import type { PacketNetworkRates } from '../network.ts'
import { SimRandom } from '../random.ts'

export const RAFT_FAULT_KINDS = [
  'kill',
  'power-loss',
  'power-loss-all',
  'sync-failure',
  'pause',
  'isolate',
  'split',
  'one-way',
  'slow-disk',
  'wipe',
  'damage',
  'state-file-rot',
  'unreachable',
  'campaign',
  'transfer',
  'add-voter',
  'remove-voter',
  'roll-back',
] as const

export type RaftFaultKind = (typeof RAFT_FAULT_KINDS)[number]

/** Bugs that can be injected into the driver instead of the Raft state machine. */
export type RaftDriverInjectedBug = 'ack-before-sync' | 'skip-vote-sync' | 'reply-before-commit'
const DRIVER_INJECTED_BUGS: readonly RaftDriverInjectedBug[] = [
  'ack-before-sync',
  'skip-vote-sync',
  'reply-before-commit',
]

export type RaftSimInjectedBug = BugDetectedBy<'raft'> | RaftDriverInjectedBug
export const RAFT_INJECTED_BUGS: readonly RaftSimInjectedBug[] = [...bugsDetectedBy('raft'), ...DRIVER_INJECTED_BUGS]

export interface RaftSwarmConfig {
  readonly seed: number
  readonly voters: number
  readonly observers: number
  readonly nodes: number
  readonly tickMs: number
  /** Maximum fraction by which a node's clock runs fast or slow. */
  readonly drift: number
  readonly options: RaftOptions
  readonly network: PacketNetworkRates
  readonly syncMsMean: number
  readonly clients: number
  readonly thinkMsMean: number
  readonly proposalBytesMax: number
  readonly snapshotEvery: number
  readonly entriesKept: number
  /** The enabled faults and their weights. */
  readonly faults: ReadonlyMap<RaftFaultKind, number>
  readonly faultMsMean: number
  /** Mean time until a fault is healed. */
  readonly healMsMean: number
  readonly safetyMs: number
  readonly driverBug: RaftDriverInjectedBug | null
}

export function generateRaftSwarmConfig(seed: number, bug: RaftSimInjectedBug | null = null): RaftSwarmConfig {
  const random = new SimRandom(seed, 'swarm')
  const electionTicks = random.int(3, 15)
  const voters = random.pick([1, 2, 3, 3, 3, 3, 4, 5, 5])
  const observers = random.int(0, 2)
  const driverBug = DRIVER_INJECTED_BUGS.find((known) => known === bug) ?? null
  // One seed in five changes leaders so often that they lose leadership before their first entry is replicated.
  const churn = random.chance(0.2)
  const faults: readonly RaftFaultKind[] = churn
    ? ['kill', 'power-loss', 'isolate', 'one-way', 'campaign', 'transfer']
    : RAFT_FAULT_KINDS.filter((fault) => fault !== 'roll-back')
  // Use a separate random stream, so that the histories of seeds without rollbacks do not change.
  const rollbacks: [RaftFaultKind, number][] = new SimRandom(seed, 'rollback').chance(0.3) ? [['roll-back', 1]] : []
  const tickMs = random.pick([20, 50, 100])
  const election = electionTicks * tickMs
  // These draws are discarded. They only advance the random stream to the position that the pinned seeds depend on.
  const discarded = faults.filter(() => random.chance(churn ? 0.8 : 0.4)).length
  for (let i = 0; i < discarded; i++) random.between(0, 1)
  if (random.chance(0.4)) for (let i = 0; i < 2; i++) random.between(0, 1)
  return {
    seed,
    voters,
    observers,
    nodes: voters + observers + random.int(0, 2),
    tickMs,
    drift: random.pick([0, 0.05, 0.3]),
    options: {
      ...defaultRaftOptions,
      electionTicks,
      heartbeatTicks: random.int(1, Math.min(3, electionTicks - 1)),
      quorumTicks: random.int(electionTicks, 3 * electionTicks),
      observerTicks: 10 * electionTicks,
      snapshotTicks: 5 * electionTicks,
      appendBytesMax: churn ? 1 : random.pick([1, 300, 65_536]),
      inflightMax: random.pick([1, 2, 8, 64]),
      inflightBytesMax: random.pick([200, 65_536]),
      uncommittedBytesMax: random.pick([400, 65_536]),
      applyBytesMax: random.pick([1, 300, 65_536]),
    },
    network: {
      loss: random.pick([0, 0, 0.01, 0.1, 0.3]),
      repeat: random.pick([0, 0, 0.01, 0.2]),
      delayMsMin: random.pick([0.2, 1, 0.01 * election]),
      delayMsMean: random.pick([0.001, 0.01, 0.05, 0.15]) * election,
      reorder: random.chance(0.5),
      capacity: random.pick([4, 64, 1000]),
    },
    syncMsMean: random.pick([0.001, 0.01, 0.05, 0.2]) * election,
    clients: random.int(1, 3),
    thinkMsMean: random.pick([0.05, 0.2, 0.6]) * election,
    proposalBytesMax: random.pick([4, 60]),
    snapshotEvery: random.pick([4, 15, 60, Infinity]),
    entriesKept: random.pick([0, 3, 20]),
    faults: new Map([
      ...faults
        .filter(() => random.chance(churn ? 0.8 : 0.4))
        .map((fault): [RaftFaultKind, number] => [fault, random.between(0.2, 1)]),
      ...rollbacks,
    ]),
    faultMsMean: random.pick(churn ? [0.2, 0.4] : [0.3, 0.8, 2]) * election,
    healMsMean: random.pick(churn ? [0.4, 1] : [0.5, 1.5, 4]) * election,
    safetyMs: 30 * election,
    driverBug,
  }
}
