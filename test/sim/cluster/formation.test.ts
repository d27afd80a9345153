// Brokers with empty disks and the same seed list start in any order and crash at any moment. They must form exactly
// one cluster.

import { expect, test } from 'bun:test'
import { NEWEST_FEATURE_LEVEL } from '../../../src/core/cluster/metadata/index.ts'
import { CLUSTER_DISCOVERY_WAIT_MS } from '../../../src/core/cluster/membership/index.ts'
import { randomPowerLossPolicy } from '../disk.ts'
import { SimRandom } from '../random.ts'
import { ClusterSimulation } from './cluster.ts'
import { generateClusterSwarmConfig } from './swarm.ts'
import { TEST_TIMEOUT_MS } from '../../support/test-timeout.ts'

const SEEDS = 30
const SLOW_SYNC_MS = 100
const DOWNTIME_MS = 5_000

function emptyCluster(seed: number): ClusterSimulation {
  const cluster = new ClusterSimulation(generateClusterSwarmConfig(seed), {})
  for (const broker of cluster.brokers) broker.seeds = cluster.brokers.map(({ nodeId }) => nodeId)
  return cluster
}

function isComplete({ brokers }: ClusterSimulation): boolean {
  return brokers.every(({ life }) => [...(life?.broker?.image.liveBrokers() ?? [])].length === brokers.length)
}

test('brokers with the same seed list form exactly one cluster despite crashes and power losses during formation', () => {
  for (let seed = 1; seed <= SEEDS; seed++) {
    const cluster = emptyCluster(seed)
    const random = new SimRandom(seed, 'formation')
    const { brokers } = cluster
    for (const broker of random.shuffled(brokers)) {
      broker.start()
      cluster.pass(random.pick([0, 0, 400]))
    }
    for (let crashes = 0; crashes < 4; crashes++) {
      // The critical steps follow the decision within a few syncs, so most crashes are aimed there.
      const victim = crashes === 0 ? brokers[0] : random.pick(brokers)
      if (random.chance(0.8))
        cluster.until('the broker stores its identity', 30_000, () => victim.disk.exists('identity'))
      cluster.pass(random.exponential(3 * cluster.swarm.shape.syncMsMean))
      victim.end(random.chance(0.5) ? null : randomPowerLossPolicy(random))
      cluster.pass(random.pick([0, 300]))
      victim.start()
    }
    cluster.until(`exactly one cluster forms (seed ${seed})`, 60_000, () => isComplete(cluster))
    expect(new Set(brokers.map(({ life }) => life!.broker!.identity.clusterId)).size).toBe(1)
    expect([seed, brokers[0].life!.broker!.image.featureLevel]).toEqual([seed, NEWEST_FEATURE_LEVEL])
  }
})

test.each([
  ['no broker', () => []],
  ['the founder', (brokers) => brokers.slice(0, 1)],
  ['the other brokers', (brokers) => brokers.slice(1)],
  ['all brokers', (brokers) => brokers],
])(
  'a new cluster reaches the newest feature level, if a crash during its formation hits %s',
  (_, chooseVictims) => {
    const levels = Array.from({ length: SEEDS }, (_, i) => {
      const cluster = emptyCluster(i + 1)
      const { brokers } = cluster
      const [founder] = brokers
      for (const broker of brokers) {
        // Slow syncs make the registrations overlap.
        if (broker === founder || i % 2 === 0) broker.slowness = SLOW_SYNC_MS / cluster.swarm.shape.syncMsMean
        broker.start()
      }
      cluster.until('a broker is ready', 60_000, () => brokers.some(({ isReady }) => isReady))
      for (const victim of chooseVictims(brokers)) victim.end(null)
      for (const victim of chooseVictims(brokers)) {
        cluster.pass(DOWNTIME_MS)
        victim.start()
      }
      cluster.until('all brokers are ready', 60_000, () => brokers.every(({ isReady }) => isReady))
      return founder.life!.broker!.image.featureLevel
    })
    expect(levels).toEqual(levels.map(() => NEWEST_FEATURE_LEVEL))
  },
  TEST_TIMEOUT_MS,
)

test('a founding broker with a wiped disk does not form a new cluster if it cannot reach the other seed brokers', () => {
  const cluster = emptyCluster(1)
  const [founder, ...others] = cluster.brokers
  for (const broker of cluster.brokers) broker.start()
  cluster.until('the cluster forms', 60_000, () => isComplete(cluster))
  founder.wipe()
  for (const { nodeId } of others) cluster.links.cut(founder.nodeId, nodeId)
  founder.start()
  cluster.pass(40 * CLUSTER_DISCOVERY_WAIT_MS)
  expect(founder.disk.exists('identity')).toBe(false)
})
