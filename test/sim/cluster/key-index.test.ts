// Runs the key workload through the two failovers in which a leader knows something that is no longer true. A quarter of
// the seeds of `scripts/sim --world cluster` run the workload under random faults.

import { expect, test } from 'bun:test'
import type { InjectedBug } from '../../../src/core/foundation/base/index.ts'
import { withInjectedBug } from '../injected-bugs.ts'
import { linksBetween } from '../nemesis.ts'
import { SimRandom } from '../random.ts'
import { ClusterSimulation } from './cluster.ts'
import { KeyIndexClients } from './key-index-clients.ts'
import { generateClusterSwarmConfig } from './swarm.ts'

const SEARCH_SEEDS = 20

/** `deposed`: the leader is cut off and replaced. `truncated`: it dies with records that its follower lacks. */
type Failover = 'deposed' | 'truncated'

function failureOf(seed: number, failover: Failover, bug?: InjectedBug): string | null {
  const drawn = generateClusterSwarmConfig(seed)
  const shape = { ...drawn.shape, isJournaled: false, isLazy: false, hasScrub: false, syncMsMean: 1, lagMsMax: 10_000 }
  const times = { delayMsMin: 0.05, delayMsMean: 1, connectMsMean: 5 }
  const swarm = { ...drawn, brokers: 3, racks: [], shape, times, faults: new Map(), hasKeys: false, thinkMsMean: 40 }
  const cluster = new ClusterSimulation(swarm, {})
  const replication = { replicationFactor: 2, minInSyncReplicas: 1 }
  const workload = new KeyIndexClients(cluster, new SimRandom(seed, 'key writers'), replication)
  workload.writesPairs = true
  const run = (): void => {
    cluster.form()
    cluster.until('three brokers vote', 30_000, () => cluster.brokers[0].life!.broker!.member.voters.length === 3)
    for (const client of workload.clients) void cluster.work(client)
    cluster.pass(1_000)
    const { controller } = cluster.brokers[0].life!.broker!.member
    const { partitions } = cluster.image!.topicNamed('keys-compacted')!
    // The leader must still reach the controller when it is cut off from its follower.
    const { leader, replicas } = partitions.find((one) => one.replicas[1] !== controller) ?? partitions[0]
    const others = (failover === 'deposed' ? [1, 2, 3] : replicas).filter((nodeId) => nodeId !== leader)
    const links = linksBetween([leader!], others)
    for (const [from, to] of links) cluster.links.cut(from, to)
    cluster.pass(failover === 'deposed' ? 7_000 : 1_000)
    if (failover === 'truncated') {
      cluster.brokerOf(leader!)!.end(null)
      cluster.pass(5_000)
      cluster.brokerOf(leader!)!.start()
    }
    for (const [from, to] of links) cluster.links.heal(from, to)
    cluster.isCalm = true
    cluster.pass(3_000)
    workload.check()
    expect(workload.completed).toBeGreaterThan(50)
  }
  try {
    withInjectedBug(bug, run)
    return null
  } catch (error) {
    return (error as Error).message
  }
}

test.each(['deposed', 'truncated'] as const)('key operations are linearizable when a leader is %s', (failover) => {
  expect(failureOf(1, failover)).toBeNull()
})

test.each([
  ['read-key-unconfirmed', 'K1', 'deposed'],
  ['read-key-uncommitted', 'K1', 'truncated'],
  ['check-condition-first', 'K2', 'truncated'],
] as const)('the simulation detects the injected bug %s as a violation of invariant %s', (bug, invariant, failover) => {
  const seeds = Array.from({ length: SEARCH_SEEDS }, (_, i) => i + 1)
  expect(seeds.some((seed) => failureOf(seed, failover, bug)?.includes(invariant))).toBe(true)
})
