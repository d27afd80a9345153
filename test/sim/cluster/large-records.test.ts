// Tests large records on links that need seconds for each. Small limits and rates stand for the real ones.

import { expect, test } from 'bun:test'
import type { Broker } from '../../../src/core/broker/index.ts'
import { FetchSession } from '../../../src/core/data/fetch/index.ts'
import type { ProduceSession } from '../../../src/core/data/produce/index.ts'
import { addRecordsToSession, buildProduceRequest } from '../../support/broker-rig.ts'
import { withLimits } from '../small-limits.ts'
import { startHealthyCluster } from './healthy-cluster.ts'

const RECORD_BYTES = 1_000_000
const LIMITS = { PLACE_BATCH_BYTES_MAX: RECORD_BYTES / 5, PLACE_CACHE_BYTES_MAX: 2.5 * RECORD_BYTES }

/** Three brokers with one partition. */
class Scenario {
  readonly cluster = startHealthyCluster()
  readonly brokers = this.cluster.brokers.map(({ life }) => life!.broker!)
  readonly leader: Broker
  readonly follower: Broker

  constructor() {
    const config = { retentionBytes: -1, retentionMs: -1 }
    this.cluster.finish(this.brokers[0].submit({ kind: 'create-topic', name: 't', partitions: 1, config }))
    this.pass(1_000)
    this.leader = this.brokers[this.partition.leader! - 1]
    this.follower = this.brokers[this.partition.leader! % 3]
  }

  get partition() {
    return this.brokers[0].image.topicNamed('t')!.partitions[0]
  }

  setTransferMs(ms: number): void {
    this.cluster.links.bulkBytesPerMs = RECORD_BYTES / ms
  }

  sentRecords(subject: 'place' | 'replication'): number {
    return Math.floor(this.cluster.links.sentBytes.get(subject)! / RECORD_BYTES)
  }

  pass(ms: number): void {
    this.finish([this.cluster.sleep(ms)])
  }

  finish<Result>(tasks: Promise<Result>[]): Result[] {
    let results: Result[] | null = null
    Promise.all(tasks).then(
      (all) => (results = all),
      (error: unknown) => this.cluster.fail(String(error)),
    )
    this.cluster.until('the tasks end', 200_000, () => results !== null)
    return results!
  }

  async write(count: number): Promise<void> {
    for (let i = 0; i < count; i++) {
      const session = (await this.leader.openProduce(buildProduceRequest('t', { timeoutMs: 60_000 }))) as ProduceSession
      addRecordsToSession(session, ['x'.repeat(RECORD_BYTES)])
      expect((await session.finish()).refusal).toBeNull()
    }
  }

  /** Reads through the follower, as a fetch request does. Resolves to the offset of the last record, or to an error. */
  async read(offset: number, count = 1): Promise<number | string> {
    const start = { kind: 'offset', offset } as const
    const session = await this.follower.openFetch({ topics: ['t'], partition: 0, start, until: null, clamp: false })
    if (!(session instanceof FetchSession)) return session.kind
    const [position] = session.positions
    while (position.offset < offset + count && position.problem === null) {
      const read = await session.next(1)
      if (read === null) await session.waitForInFlight(this.follower.monotonicMs() + 2_000)
      else if (read.bytes.length > RECORD_BYTES) position.offset = read.nextOffset
      else throw new Error('the batch is incomplete')
    }
    session.close()
    return position.problem?.kind ?? position.offset - 1
  }
}

function testScenario(name: string, run: (scenario: Scenario) => void): void {
  test(name, () => withLimits(LIMITS, () => run(new Scenario())))
}

testScenario('a writer with several records in flight changes no ISR, and each is replicated once', (scenario) => {
  const before = scenario.partition
  scenario.setTransferMs(2_500)
  scenario.finish(Array.from({ length: 6 }, () => scenario.write(3)))
  expect([scenario.partition, scenario.sentRecords('replication')]).toEqual([before, 2 * 18])
})

testScenario('a follower leaves the ISR if its link is far too slow', (scenario) => {
  scenario.setTransferMs(100_000)
  scenario.write(1).catch(() => {})
  scenario.cluster.until('the ISR shrinks', 45_000, () => scenario.partition.isr.length < 3)
})

test.each([
  [3_000, 1_200, false],
  [3_000, 4_000, true],
  [0, 1_200, true],
])('during a transfer of %d ms, heartbeats that are %d ms late start an election: %p', (ms, lateMs, isElection) => {
  const scenario = new Scenario()
  scenario.setTransferMs(ms)
  scenario.write(1).catch(() => {})
  scenario.pass(300)
  scenario.cluster.links.delayControl(2, lateMs)
  scenario.pass(lateMs - 1)
  expect(scenario.brokers[1].member.controller).toBe(isElection ? null : 1)
})

testScenario('forty readers on a follower share one transfer of each record, and none times out', (scenario) => {
  scenario.finish([scenario.write(3)])
  scenario.setTransferMs(3_000)
  const readers = Array.from({ length: 40 }, (_, i) => scenario.cluster.sleep(50 * i).then(() => scenario.read(0, 2)))
  expect([new Set(scenario.finish(readers)), scenario.sentRecords('place')]).toEqual([new Set([1]), 2])
})

for (const [from, to] of [
  ['leader', 'follower'],
  ['follower', 'leader'],
] as const)
  testScenario(`a read waits behind the ordinary messages that the ${from} sends for subscribers`, (scenario) => {
    scenario.finish([scenario.write(1)])
    scenario.pass(6_000)
    scenario.setTransferMs(1_000)
    const { peers } = scenario.cluster.brokers[scenario.brokers.indexOf(scenario[from])].life!
    const nodeId = scenario.brokers.indexOf(scenario[to]) + 1
    // Each message needs 100 ms, so the link is not congested, but its queue stays three seconds long.
    const send = (): boolean => peers.send(nodeId, 'bulk', 'subscriber', [new Uint8Array(RECORD_BYTES / 10)])
    for (let i = 0; i < 30; i++) send()
    for (let i = 1; i <= 150; i++) void scenario.cluster.sleep(100 * i).then(send)
    expect(scenario.finish([scenario.read(0)])).toEqual([0])
  })

testScenario('records are sent one at a time, and stay cached only within the limits of size and age', (scenario) => {
  scenario.finish([scenario.write(3)])
  scenario.setTransferMs(1_000)
  const readers = [0, 1, 2].map((offset) => scenario.read(offset))
  scenario.pass(900)
  expect([scenario.sentRecords('place'), scenario.finish(readers)]).toEqual([1, [0, 1, 2]])
  const sentAfterReading = (offset: number): number => {
    expect(scenario.finish([scenario.read(offset)])).toEqual([offset])
    return scenario.sentRecords('place')
  }
  expect([2, 1, 0].map(sentAfterReading)).toEqual([3, 3, 4])
  scenario.pass(11_000)
  expect(sentAfterReading(0)).toBe(5)
})

testScenario('a read that has timed out succeeds on a retry, without a second transfer', (scenario) => {
  scenario.finish([scenario.write(2)])
  scenario.setTransferMs(20_000)
  expect(scenario.finish([scenario.read(0), scenario.read(1)])).toEqual(['busy', 'busy'])
  expect([scenario.finish([scenario.read(0)]), scenario.sentRecords('place')]).toEqual([[0], 1])
})

testScenario('a reader learns that its record was trimmed while it waited for its turn', (scenario) => {
  scenario.finish([scenario.write(2)])
  scenario.setTransferMs(3_000)
  const readers = [scenario.read(1), scenario.read(0)]
  scenario.pass(100)
  void scenario.leader.trim('t', 0, 1)
  expect(scenario.finish(readers)).toEqual([1, 'below-start'])
})

testScenario('a reader gets its record after the connection has broken during the transfer', (scenario) => {
  scenario.finish([scenario.write(1)])
  scenario.setTransferMs(1_000)
  const reader = scenario.read(0)
  scenario.pass(500)
  scenario.cluster.links.break(scenario.leader.nodeId, scenario.follower.nodeId)
  expect(scenario.finish([reader])).toEqual([0])
})
