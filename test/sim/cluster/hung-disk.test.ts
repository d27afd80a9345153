// Tests that the health report names a broker whose disk no longer completes any sync, or that a move does not reach.

import { expect, spyOn, test } from 'bun:test'
import type { ProduceSession } from '../../../src/core/data/produce/index.ts'
import { CatchUpThrottle } from '../../../src/core/data/replication/catch-up-throttle.ts'
import { CATCH_UP_STALLED_MS, StalledCatchUpDetector } from '../../../src/core/health/stalled-replicas.ts'
import { addRecordsToSession, buildProduceRequest } from '../../support/broker-rig.ts'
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

test('health names a broker to which a move has copied nothing for two minutes', () => {
  const swarm = generateClusterSwarmConfig(1)
  const shape = { ...swarm.shape, isJournaled: false, isLazy: false, hasScrub: false }
  const cluster = new ClusterSimulation(
    { ...swarm, brokers: 2, racks: [], shape, faults: new Map(), hasKeys: false },
    {},
  )
  cluster.form()
  const first = cluster.brokers[0].life!.broker!
  cluster.finish(first.submit({ kind: 'create-topic', name: 't', partitions: 1, replicationFactor: 1 }))
  cluster.pass(2_000)
  const leader = cluster.brokerOf(cluster.image!.topicNamed('t')!.partitions[0].leader!)!.life!.broker!
  const session = cluster.finish(Promise.resolve(leader.openProduce(buildProduceRequest('t')))) as ProduceSession
  addRecordsToSession(session, [{ value: 'a' }])
  cluster.finish(session.finish())
  const detector = new StalledCatchUpDetector(leader)
  const findAfter = (ms: number): string[] => {
    cluster.pass(ms)
    return cluster.finish(detector.check()).map(({ what }) => what)
  }
  const stall = spyOn(CatchUpThrottle.prototype, 'waitMs').mockReturnValue(1_000)
  try {
    cluster.finish(first.submit({ kind: 'alter-topic', name: 't', config: {}, replicationFactor: 2 }))
    expect(findAfter(5_000)).toEqual([])
    expect(findAfter(CATCH_UP_STALLED_MS + 10_000)).toEqual([expect.stringContaining('has copied nothing')])
  } finally {
    stall.mockRestore()
  }
  expect(findAfter(5_000)).toEqual([])
})
