// Tests that one wrong host clock among three never becomes the time of a broker.

import { expect, spyOn, test } from 'bun:test'
import type { Broker } from '../../../src/core/broker/index.ts'
import { MetadataService } from '../../../src/core/cluster/membership/index.ts'
import type { FetchSession } from '../../../src/core/data/fetch/index.ts'
import type { ProduceOutcome, ProduceSession } from '../../../src/core/data/produce/index.ts'
import {
  addRecordsToSession,
  buildFetchRequest,
  buildIdempotencyKey,
  buildProduceRequest,
  drainFetchSession,
} from '../../support/broker-rig.ts'
import { repetitions } from '../../support/repetitions.ts'
import type { ClusterSimulation } from './cluster.ts'
import { startHealthyCluster } from './healthy-cluster.ts'
import type { SimBroker } from './sim-broker.ts'

const DAY_MS = 86_400_000
/** Longer than a broker takes to accept a step of its host's clock. */
const STEP_ACCEPTED_MS = 40_000

/** Advances the time, and checks after every event that each ready broker has the true time. */
function passChecking(cluster: ClusterSimulation, trueOffsetMs: number, ms: number): void {
  const { world, brokers } = cluster
  const endMs = world.now + ms
  let errorMs = 0
  cluster.until('the time has passed', 2 * ms, () => {
    for (const { life } of brokers)
      if (life?.broker) errorMs = Math.max(errorMs, Math.abs(life.broker.nowMs() - world.now - trueOffsetMs))
    return world.now >= endMs
  })
  expect(errorMs).toBeLessThan(500)
}

async function produceOnce(broker: Broker, partition: number): Promise<ProduceOutcome> {
  const request = buildProduceRequest('t', { partition, idempotency: buildIdempotencyKey(`${partition}`) })
  const session = (await broker.openProduce(request)) as ProduceSession
  addRecordsToSession(session, ['fresh'])
  return session.finish()
}

async function countRecords(broker: Broker): Promise<number> {
  const read = await drainFetchSession((await broker.openFetch(buildFetchRequest('t'))) as FetchSession)
  return [...read.values()].flat().length
}

/** The brokers that are killed at the step, and those that then start. The first broker has the wrong clock. */
const SITUATIONS: [string, killed: number[], started: number[]][] = [
  ['while all brokers run', [], []],
  ['while another broker is down', [1], []],
  ['while the other brokers are down', [1, 2], []],
  ['before its broker starts', [0], [0]],
  ['before its broker starts while another is down', [0, 1], [0]],
  ['before all brokers start', [0, 1, 2], [0, 1, 2]],
  ['before two brokers start', [0, 1, 2], [0, 1]],
]

for (const days of repetitions([30, -30])) {
  test.each(SITUATIONS)(`a clock that steps by ${days} days %s expires nothing`, (_, killed, started) => {
    const cluster = startHealthyCluster()
    const { brokers } = cluster
    const running = ({ life }: SimBroker = brokers[0]): Broker => life!.broker!
    const trueOffsetMs = brokers[0].disk.clock.wallOffsetMs
    cluster.finish(running().submit({ kind: 'create-topic', name: 't', partitions: 4 }))
    cluster.pass(3_000)
    for (const partition of [0, 1, 2, 3]) cluster.finish(produceOnce(running(), partition))
    cluster.finish(running().submit({ kind: 'retire-partition', name: 't', partition: 3, afterMs: DAY_MS }))

    brokers[0].disk.clock.wallOffsetMs += days * DAY_MS
    for (const i of killed) brokers[i].end(null)
    for (const i of started) brokers[i].start()
    passChecking(cluster, trueOffsetMs, STEP_ACCEPTED_MS)
    for (const broker of brokers) if (broker.life === null) broker.start()
    passChecking(cluster, trueOffsetMs, 10_000)
    expect(brokers.map((one) => Math.round(running(one).hostClockAheadMs / DAY_MS))).toEqual([days, 0, 0])
    for (const partition of [0, 1, 2]) expect(cluster.finish(produceOnce(running(), partition)).replayed).toBeTrue()
    expect(cluster.finish(countRecords(running()))).toBe(4)

    brokers[0].disk.clock.wallOffsetMs = trueOffsetMs
    passChecking(cluster, trueOffsetMs, STEP_ACCEPTED_MS)
    expect(running().hostClockAheadMs).toBe(0)
  })
}

test('a topic gets the true time although its controller has a wrong clock and is still starting', () => {
  const cluster = startHealthyCluster()
  const [wrong, other, lagging] = cluster.brokers
  const trueOffsetMs = wrong.disk.clock.wallOffsetMs
  // Only the first broker can be elected, because the second is down and the third has a shorter log.
  lagging.end(null)
  cluster.finish(wrong.life!.broker!.submit({ kind: 'create-topic', name: 'earlier', replicationFactor: 1 }))
  for (const broker of [wrong, other]) broker.end(null)
  wrong.disk.clock.wallOffsetMs += 30 * DAY_MS
  using decide = spyOn(MetadataService.prototype, 'decide')
  for (const broker of [wrong, lagging]) broker.start()
  const controller = () => decide.mock.contexts.find((one) => (one as MetadataService).isController) as MetadataService
  cluster.until('the first broker is the controller', 10_000, () => controller() !== undefined)
  expect(wrong.isReady).toBeFalse()
  const command = { kind: 'create-topic', name: 't', replicationFactor: 1 } as const
  cluster.finish(controller().decide(command))
  cluster.until('the first broker is ready', 10_000, () => wrong.isReady)
  cluster.finish(wrong.life!.broker!.submit(command))
  expect(cluster.image!.topicNamed('t')!.createdAt).toBeLessThan(trueOffsetMs + DAY_MS)
})

test.each([2, 3])('all brokers follow a step of %d clocks', (count) => {
  const cluster = startHealthyCluster()
  for (const { disk } of cluster.brokers.slice(0, count)) disk.clock.wallOffsetMs += DAY_MS
  cluster.pass(STEP_ACCEPTED_MS)
  passChecking(cluster, cluster.brokers[0].disk.clock.wallOffsetMs, 5_000)
})

test('a TTL expires on every broker after all clocks were ahead', () => {
  const cluster = startHealthyCluster()
  const brokers = cluster.brokers.map(({ life }) => life!.broker!)
  for (const stepMs of [DAY_MS, -DAY_MS]) {
    for (const { disk } of cluster.brokers) disk.clock.wallOffsetMs += stepMs
    cluster.pass(STEP_ACCEPTED_MS)
    const opening = brokers[0].openProduce(buildProduceRequest('t', { ttlMs: 2_000 }))
    const session = cluster.finish(Promise.resolve(opening)) as ProduceSession
    addRecordsToSession(session, ['brief'])
    expect(cluster.finish(session.finish()).refusal).toBeNull()
  }
  expect(cluster.finish(Promise.all(brokers.map(countRecords)))).toEqual([1, 1, 1])
  cluster.pass(2_000)
  expect(cluster.finish(Promise.all(brokers.map(countRecords)))).toEqual([0, 0, 0])
})
