// Tests that the health report names a broker whose disk no longer completes any sync.

import { expect, test } from 'bun:test'
import { checkBlockedHealth } from './blocked-health.ts'
import { ClusterSimulation } from './cluster.ts'
import { generateClusterSwarmConfig } from './swarm.ts'

test('health names the broker whose hung disk blocks writes, if the minimum ISR size keeps it in sync', () => {
  const swarm = generateClusterSwarmConfig(1)
  const shape = { ...swarm.shape, isJournaled: false, isLazy: false, hasScrub: false }
  const cluster = new ClusterSimulation(
    { ...swarm, brokers: 3, racks: [], shape, faults: new Map(), hasKeys: false },
    {},
  )
  cluster.form()
  const broker = cluster.brokers[0].life!.broker!
  cluster.until('the quorum is complete', 30_000, () => broker.member.voters.length === 3)
  const config = { replicaLagMsMax: 3_600_000, minInSyncReplicas: 3 }
  cluster.finish(broker.submit({ kind: 'create-topic', name: 't', partitions: 3, replicationFactor: 3, config }))
  cluster.pass(2_000)
  expect(checkBlockedHealth(cluster, { topics: ['t'], culprits: [] })).toEqual({ blocked: [], findings: [] })

  const victim = cluster.brokers.find(({ nodeId }) => nodeId !== broker.member.controller)!
  victim.disk.sync = () => new Promise(() => {})
  const { blocked, findings } = checkBlockedHealth(cluster, { topics: ['t'], culprits: [victim.nodeId] })
  expect(cluster.image!.topicNamed('t')!.partitions.map(({ leader }) => leader)).not.toContain(victim.nodeId)
  expect(blocked).toHaveLength(3)
  const stalled = findings.filter(({ code }) => code === 'replica-stalled')
  expect(new Set(stalled.flatMap(({ subject }) => subject.partitions!))).toEqual(new Set([0, 1, 2]))
})
