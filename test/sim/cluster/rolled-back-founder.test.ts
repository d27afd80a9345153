// Restores the founding broker from a block-level snapshot that was taken while it was the only voter. The snapshot
// preserves file ids, so the broker detects the rollback only when another voter contacts it.

import { expect, test } from 'bun:test'
import { ClusterSimulation } from './cluster.ts'
import { generateClusterSwarmConfig } from './swarm.ts'

/** Slow enough for the other voters to connect before the founder has committed its first entry. */
const SLOW_SYNC_MS = 1_000

test('a founding broker restored from a snapshot in which it was the only voter becomes ready and learns all three voters', () => {
  const swarm = generateClusterSwarmConfig(1)
  const cluster = new ClusterSimulation({ ...swarm, brokers: 3, racks: [] }, {})
  const { brokers } = cluster
  const [founder] = brokers
  cluster.form()
  expect(founder.life!.broker!.member.voters).toEqual([1])
  const snapshot = founder.disk.snapshot(founder.disk.clock)
  cluster.until('all brokers are voters', 30_000, () =>
    brokers.every(({ life }) => life!.broker!.member.voters.length === 3),
  )
  cluster.pass(1_000)
  founder.end(null)
  cluster.pass(5_000)

  founder.disk = snapshot.snapshot(founder.disk.clock)
  founder.wasRolledBack = true
  founder.slowness = SLOW_SYNC_MS / swarm.shape.syncMsMean
  founder.start()
  cluster.until('the founding broker is ready', 120_000, () => founder.isReady)
  expect(founder.life!.parts!.metadata.wasRestored).toBe(true)
  expect(founder.life!.broker!.member.voters).toEqual([1, 2, 3])
})
