// Tests that one half-dead broker never holds up the cluster, and that nothing moves without need. To run random
// faults, use `scripts/sim --world cluster --impairments --seeds 1..300`.

import { expect, test } from 'bun:test'
import type { Broker } from '../../../src/core/broker/index.ts'
import { isImpaired } from '../../../src/core/cluster/metadata/index.ts'
import type { FetchSession } from '../../../src/core/data/fetch/index.ts'
import { buildFetchRequest, drainFetchSession } from '../../support/broker-rig.ts'
import { ClusterSimulation } from './cluster.ts'
import { ImpairmentScenario, LASTING_FAULTS } from './impairments.ts'
import { PROBE_TOPIC } from './lasting-cuts.ts'
import { generateClusterSwarmConfig } from './swarm.ts'

function startCluster({ brokers = 3, rebuildAfterMs = 0, racks = [] as string[] } = {}) {
  const shape = {
    seed: 1,
    isJournaled: false,
    isLazy: false,
    syncMsMean: 1,
    lagMsMax: 10_000,
    metadataSnapshotBytes: 2_000,
    rebuildAfterMs,
  }
  const times = { delayMsMin: 0.5, delayMsMean: 0.5, connectMsMean: 5 }
  const log: string[] = []
  const cluster = new ClusterSimulation(
    { ...generateClusterSwarmConfig(1), brokers, racks, shape, times, hasKeys: false },
    { print: (line) => log.push(line) },
  )
  cluster.form()
  const scenario = new ImpairmentScenario(cluster)
  scenario.probes.prepare()
  const partitions = (topic = PROBE_TOPIC) => cluster.image!.topicNamed(topic)!.partitions
  const impaired = () => [...cluster.image!.brokers()].filter(isImpaired).map(({ nodeId }) => nodeId)
  expect(cluster.brokers[0].life!.broker!.member.controller).toBe(1)
  return { cluster, scenario, partitions, impaired, log, brokers: cluster.brokers }
}

const IMPAIRING_FAULTS = LASTING_FAULTS.filter((fault) => fault !== 'clock-step')

test.each(IMPAIRING_FAULTS)('the cluster works around a controller with the fault %s, and logs why', (fault) => {
  const { cluster, scenario, brokers, log } = startCluster()
  scenario.check(fault, brokers[0])
  expect(cluster.image!.broker(1)!.condition?.cause).toBe(fault)
  for (const event of ['broker-impaired {"nodeId":1', 'isr-left {"nodeId":1', 'leaders-elected', 'controller-elected'])
    expect(log.join()).toContain(` 2 ${event}`)
})

test('a broker whose disk hung gets no new partitions, and returns after a quiet period that doubles', () => {
  const { cluster, scenario, brokers, partitions, impaired } = startCluster()
  for (const quietMs of [10_000, 20_000]) {
    scenario.check('disk-hung', brokers[2])
    cluster.finish(brokers[0].life!.broker!.submit({ kind: 'create-topic', name: `t${quietMs}`, partitions: 3 }))
    expect(partitions(`t${quietMs}`).flatMap(({ isr }) => isr)).not.toContain(3)
    scenario.heal()
    cluster.pass(quietMs - 500)
    expect(impaired()).toEqual([3])
    cluster.until('it leads again', 14_000, () => partitions().some(({ leader }) => leader === 3))
  }
})

test('a slow broker rejoins the ISR if the minimum needs it, and leaves again afterwards', () => {
  const { cluster, scenario, brokers, partitions, impaired } = startCluster()
  const isrIs = (members: string) => () =>
    partitions().every(({ isr }) => isr.toSorted((a, b) => a - b).join() === members)
  brokers[2].extraSyncMs = 200
  scenario.probe([brokers[0]], 10_000)
  expect(impaired()).toEqual([3])
  brokers[1].end(null)
  cluster.until('it stands in', 5_000, isrIs('1,3'))
  expect(scenario.probe([brokers[0]], 2_000)).toEqual([])
  brokers[1].start()
  cluster.until('it is relieved', 10_000, isrIs('1,2'))
})

test('a recovering broker stands in for one whose disk hangs', () => {
  const { scenario, brokers, impaired } = startCluster()
  scenario.check('disk-hung', brokers[2])
  scenario.heal()
  brokers[1].isDiskHung = true
  scenario.probe([brokers[0]], 7_000)
  expect([scenario.probe([brokers[0]], 1_000), impaired().length]).toEqual([[], 2])
})

test('nothing moves if all disks are slow or hang, one is a few times slower, or one stalls briefly', () => {
  const { scenario, brokers, partitions, log } = startCluster()
  const before = partitions()
  const phases: [ms: number, ...syncMs: number[]][] = [
    [10_000, 300, 300, 300],
    [10_000, 200, 40, 40],
    [8_000, 50, 0, 0],
    [2_000, Infinity, 0, 0],
    [1_000, 0, 0, 0],
    [5_000, Infinity, Infinity, Infinity],
    [2_000, 0, 0, 0],
  ]
  for (const [ms, ...syncMs] of phases) {
    for (const [i, broker] of brokers.entries()) {
      broker.isDiskHung = syncMs[i] === Infinity
      broker.extraSyncMs = broker.isDiskHung ? 0 : syncMs[i]
    }
    scenario.probe([brokers[1]], ms)
    expect([syncMs, partitions()]).toEqual([syncMs, before])
  }
  expect(log.filter((line) => /impair|controller-elected/.test(line))).toEqual([])
})

test('leases, writes, read barriers and leader changes do not wait for the creation of a large topic', () => {
  const { cluster, scenario, brokers, partitions } = startCluster()
  const { broker, parts } = brokers[0].life!
  for (const one of brokers) one.extraSyncMs = 90
  void broker!.submit({ kind: 'create-topic', name: 'large', partitions: 400 })
  cluster.pass(500)
  let isOpen = false
  void parts!.metadata.followed.then(() => (isOpen = true))
  const { partition } = partitions().find(({ leader }) => leader === 2)!
  void broker!.member.operate({ kind: 'move-leader', name: PROBE_TOPIC, partition, nodeId: 3 })
  cluster.pass(500)
  for (const endMs = cluster.world.now + 2_500; cluster.world.now < endMs;) {
    expect(cluster.finish(scenario.probes.write(broker!, partition))).toBe(true)
    const askedMs = cluster.world.now
    expect(cluster.finish(broker!.member.catchUp())).toBeNull()
    expect(cluster.world.now - askedMs).toBeLessThan(100)
    expect(brokers.map(({ life }) => life!.broker!.member.hasLease)).toEqual([true, true, true])
  }
  expect([isOpen, partitions()[partition].leader]).toEqual([false, 3])
})

test.each([
  ['are rebuilt after the set time', { rebuildAfterMs: 4_000 }, true],
  ['stay by default', {}, false],
  ['stay if it is alone in its rack', { rebuildAfterMs: 4_000, racks: ['a', 'a', 'b', 'c'] }, false],
])('the replicas of a broker that is down %s', (_, options, isRebuilt) => {
  const { cluster, scenario, brokers, partitions } = startCluster({ brokers: 4, ...options })
  cluster.finish(
    brokers[0].life!.broker!.submit({ kind: 'create-topic', name: 'single', partitions: 4, replicationFactor: 1 }),
  )
  scenario.probe([brokers[0]], 500)
  const hosts = (topic?: string) => partitions(topic).some(({ replicas }) => replicas.includes(4))
  brokers[3].end(null)
  cluster.pass(3_500)
  expect(hosts()).toBe(true)
  cluster.pass(5_000)
  expect([hosts(), partitions().every(({ isr }) => isr.length === 3)]).toEqual([!isRebuilt, isRebuilt])
  expect(partitions('single').filter(({ leader }) => leader === null)).toMatchObject([{ replicas: [4] }])
})

test.each([
  ['the controller of two brokers', 2, 0],
  ['the controller while a third voter is down', 3, 0],
  ['another voter while a third is down', 3, 1],
])('a broker with a hung disk keeps serving reads if it cannot be replaced: %s', (_, count, index) => {
  const { cluster, scenario, brokers } = startCluster({ brokers: count })
  scenario.probe([brokers[0]], 500)
  brokers[2]?.end(null)
  cluster.pass(4_000)
  const running = brokers.slice(0, 2).map(({ life }) => life!.broker!)
  const read = async (broker: Broker) =>
    drainFetchSession((await broker.openFetch(buildFetchRequest(PROBE_TOPIC))) as FetchSession)
  const before = cluster.finish(read(running[0]))
  brokers[index].isDiskHung = true
  const writing = scenario.probes.write(running[0], 0)
  cluster.pass(8_000)
  expect(running[index].member.impairment).toBe('disk-hung')
  for (const broker of running) expect([cluster.finish(read(broker)), broker.member.hasLease]).toEqual([before, true])
  brokers[index].isDiskHung = false
  cluster.finish(writing)
  expect(scenario.probe(brokers.slice(0, 2), 1_000)).toEqual([])
})
