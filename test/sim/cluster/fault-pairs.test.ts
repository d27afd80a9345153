// Tests that a second fault does not become an outage. NARU_PAIR_SEEDS=FIRST..LAST selects the random pairs, and
// NARU_TRACE=1 prints their events.

import { expect, test } from 'bun:test'
import type { ProduceSession } from '../../../src/core/data/produce/index.ts'
import { HealthMonitor } from '../../../src/core/health/index.ts'
import { addRecordsToSession, buildProduceRequest } from '../../support/broker-rig.ts'
import { keepAllUnsynced, loseAllUnsynced } from '../disk.ts'
import { HEALTHY_HOST } from './blocked-health.ts'
import type { ClusterSimulation } from './cluster.ts'
import { FaultPairScenario } from './fault-pairs.ts'
import { startHealthyCluster } from './healthy-cluster.ts'
import { PROBE_TOPIC } from './lasting-cuts.ts'
import { repetitions } from '../../support/repetitions.ts'

const [FIRST, LAST = FIRST] = (process.env['NARU_PAIR_SEEDS'] ?? '1..3').split('..').map(Number)
const SEEDS = Array.from({ length: LAST - FIRST + 1 }, (_, i) => FIRST + i)
const TRACE = process.env['NARU_TRACE'] === '1' ? { print: console.log } : {}

function findingsOf(cluster: ClusterSimulation, wanted: string) {
  const reports = cluster
    .ready()
    .map(({ life }) => cluster.finish(new HealthMonitor(life!.broker!, () => HEALTHY_HOST).evaluate()))
  return reports.flatMap((report) => Object.values(report).flat()).filter(({ code }) => code === wanted)
}

test.each(process.env['NARU_PAIR_SEEDS'] === undefined ? repetitions(SEEDS) : SEEDS)(
  'work resumes under the pair of seed %d',
  (seed) => {
    new FaultPairScenario(seed, TRACE).run()
  },
)

test('a rebuild that does not fit waits, is reported, and finishes when the volumes are enlarged', () => {
  const scenario = new FaultPairScenario(1, { brokers: 4 })
  const { cluster } = scenario
  scenario.inject('crowded-disks', cluster.brokers[0], 0.67)
  scenario.inject('killed', cluster.brokers[3])
  scenario.checkProgress()
  expect(findingsOf(cluster, 'move-blocked')[0].what).toMatch(/no room to copy partition.* of topic ballast/)
  expect(findingsOf(cluster, 'disk-low')).toEqual([])
  for (const { disk } of cluster.brokers) disk.totalBytes *= 1.5
  cluster.until('the rebuild has finished', 15_000, () => [...cluster.image!.partitionsOn(4)].length === 0)
  expect(findingsOf(cluster, 'move-blocked')).toEqual([])
  scenario.heal()
})

test('a rebuild goes to another broker if its first target has no room', () => {
  const scenario = new FaultPairScenario(1, { brokers: 5 })
  const { cluster } = scenario
  scenario.inject('crowded-disks', cluster.brokers[0], 1)
  for (const { disk } of cluster.brokers) disk.totalBytes *= 3
  const { disk } = cluster.brokers[3]
  disk.totalBytes = Math.ceil(disk.usedBytes / 0.88)
  cluster.pass(10_000)
  scenario.inject('killed', cluster.brokers[2])
  cluster.until('the rebuild has finished', 30_000, () => [...cluster.image!.partitionsOn(3)].length === 0)
  scenario.heal()
})

test('a controller whose disk hangs resigns, although the election needs the vote of a slow broker', () => {
  const scenario = new FaultPairScenario(1, { brokers: 3 })
  const { brokers } = scenario.cluster
  scenario.inject('slow-disk', brokers[2], 0.56)
  scenario.checkProgress()
  scenario.inject('hung-disk', brokers[brokers[0].life!.broker!.member.controller! - 1])
  scenario.checkProgress()
})

test('nothing moves if all brokers are paused together, although the controller resumes first', () => {
  const { cluster } = new FaultPairScenario(1, { brokers: 3 })
  const before = cluster.image!.topicNamed(PROBE_TOPIC)
  for (const pauseMs of [4_000, 2_900, 4_000, 6_000]) {
    for (const { disk } of cluster.brokers) disk.clock.stall()
    cluster.pass(pauseMs)
    for (const { disk } of cluster.brokers) {
      disk.clock.goOn()
      cluster.pass(50)
    }
    cluster.pass(2_000)
  }
  expect(cluster.image!.topicNamed(PROBE_TOPIC)).toEqual(before)
})

test.each(repetitions([2, 0, 1]))(
  'after a power cut, a topic with flush: os waits for all replicas, and the best log (%d) leads',
  (best) => {
    const cluster = startHealthyCluster(1, TRACE)
    const { brokers } = cluster
    const partitions = () => cluster.image!.topicNamed('t')!.partitions
    const write = async (partition: number) => {
      const session = (await brokers[0].life!.broker!.openProduce(
        buildProduceRequest('t', { partition }),
      )) as ProduceSession
      addRecordsToSession(session, ['v'])
      return (await session.finish()).refusal
    }
    // The checker assumes that every acknowledged record is synced.
    cluster.watch.look = cluster.watch.lookLast = () => {}
    cluster.finish(
      brokers[0].life!.broker!.submit({ kind: 'create-topic', name: 't', partitions: 3, config: { flush: 'os' } }),
    )
    cluster.pass(2_000)
    expect(cluster.finish(Promise.all([0, 1, 2].map(write)))).toEqual([null, null, null])
    for (const [i, broker] of brokers.entries()) broker.end(i === best ? keepAllUnsynced : loseAllUnsynced)
    for (const broker of brokers.slice(0, 2)) broker.start()
    cluster.pass(15_000)
    expect(findingsOf(cluster, 'partitions-offline')[0].subject.partitions).toEqual([0, 1, 2])
    brokers[2].start()
    cluster.until('all replicas are in sync', 15_000, () => partitions().every(({ isr }) => isr.length === 3))
    expect(partitions().map(({ losses }) => losses?.map(({ offset }) => offset))).toEqual([[1], [1], [1]])
    expect(findingsOf(cluster, 'partition-recovered').flatMap(({ subject }) => subject.partitions)).toHaveLength(3)
    cluster.pass(1_000)
    expect(cluster.finish(Promise.all([0, 1, 2].map(write)))).toEqual([null, null, null])
  },
)
