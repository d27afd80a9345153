// Restores the founding broker from a block-level snapshot that was taken while it was the only voter. The snapshot
// preserves file ids, so the broker detects the rollback only when another voter contacts it.

import { expect, test } from 'bun:test'
import { ClusterSimulation } from './cluster.ts'
import { generateClusterSwarmConfig } from './swarm.ts'

/** Returns a cluster of three voters with the topic `later`. Its founder is down, and has been rolled back. */
function rollBackFounder(seed: number): ClusterSimulation {
  const cluster = new ClusterSimulation({ ...generateClusterSwarmConfig(seed), brokers: 3, racks: [] }, {})
  const { brokers } = cluster
  const [founder] = brokers
  cluster.form()
  expect(founder.life!.broker!.member.voters).toEqual([1])
  const snapshot = founder.disk.snapshot(founder.disk.clock)
  cluster.until('all brokers are voters', 30_000, () =>
    brokers.every(({ life }) => life!.broker!.member.voters.length === 3),
  )
  cluster.finish(founder.life!.broker!.submit({ kind: 'create-topic', name: 'later' }))
  cluster.pass(1_000)
  founder.end(null)
  cluster.pass(5_000)
  founder.disk = snapshot.snapshot(founder.disk.clock)
  founder.wasRolledBack = true
  return cluster
}

function expectFounderStartsWithLatestMetadata(cluster: ClusterSimulation): void {
  const [founder] = cluster.brokers
  founder.start()
  cluster.until('the founding broker is ready', 120_000, () => founder.isReady)
  expect(founder.life!.parts!.metadata.wasRestored).toBe(true)
  expect(founder.life!.broker!.member.voters).toEqual([1, 2, 3])
  expect(founder.life!.broker!.image.topicNamed('later')).not.toBeNull()
}

test.each([
  [1, 0],
  [4, 0],
  [6, 0],
  [1, 1_000],
])('a founder that is restored and started last does not elect itself (seed %d, %d ms per sync)', (seed, syncMs) => {
  const cluster = rollBackFounder(seed)
  cluster.brokers[0].extraSyncMs = syncMs
  expectFounderStartsWithLatestMetadata(cluster)
})

test('a restored founder that has elected itself while it was cut off rejoins after a restart', () => {
  const cluster = rollBackFounder(1)
  const { links, brokers } = cluster
  const [founder] = brokers
  links.closesOnRefusal = true
  for (const other of [2, 3]) links.cut(1, other)
  founder.start()
  cluster.until('the founding broker is ready', 30_000, () => founder.isReady)
  for (const other of [2, 3]) links.heal(1, other)
  cluster.pass(3_000)
  for (const { life } of brokers.slice(1)) expect(life!.broker!.image.topicNamed('later')).not.toBeNull()
  founder.end(null)
  expectFounderStartsWithLatestMetadata(cluster)
})
