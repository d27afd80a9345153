// Two of three replicas lose the end of their logs at once: the power goes everywhere, and in two logs a bit has flipped behind the durable
// mark, so that their starts cut synced records away. The third comes back last, with the only copy.

import { expect, test } from 'bun:test'
import type { FetchSession } from '../../../src/core/fetch/index.ts'
import type { ProduceSession } from '../../../src/core/produce/index.ts'
import { add, fetchRequest, produceRequest, readOn } from '../../support/broker-rig.ts'
import { allLost } from '../disk.ts'
import { Cluster } from './cluster.ts'
import { drawSwarm } from './swarm.ts'

const VALUES = Array.from({ length: 20 }, (_, i) => `value ${i}`)
/** Longer than a leader waits for those that say nothing. */
const LATE_MS = 20_000

const TIMEOUT_MS = 60_000

/** `shares`: where in its log a bit of each of the first two flips. */
function loseEnds(first: number, second: number, late: number, shares = [0.4, 0.7]): void {
  const drawn = drawSwarm(first)
  const shape = { ...drawn.shape, isJournaled: false, isLazy: false }
  const cluster = new Cluster({ ...drawn, brokers: 3, shape, faults: new Map() }, {})
  cluster.form()
  for (const value of VALUES) {
    const session = cluster.finish(
      Promise.resolve(cluster.brokers[0].life!.broker!.openProduce(produceRequest('t'))),
    ) as ProduceSession
    add(session, [value])
    expect(cluster.finish(session.finish()).partitions).toHaveLength(1)
  }
  const [path] = cluster.brokers[0].disk.paths().filter((one) => /^topics\/.*\/0\/.*\.log$/.test(one))
  for (const broker of cluster.brokers) broker.end(allLost)
  for (const [i, nodeId] of [first, second].entries()) {
    const { disk } = cluster.brokerOf(nodeId)!
    disk.flip(path, Math.floor(disk.contentOf(path).length * shares[i]), 0)
  }
  cluster.brokerOf(first)!.start()
  cluster.brokerOf(second)!.start()
  cluster.pass(LATE_MS)
  cluster.brokerOf(late)!.start()
  cluster.until('all are in sync', 60_000, () => {
    return cluster.image?.topicNamed('t')?.partitions[0].isr.length === 3
  })
  const session = cluster.finish(cluster.brokers[0].life!.broker!.openFetch(fetchRequest('t'))) as FetchSession
  const read = cluster.finish(readOn(session)).get(0)
  expect(read?.map(({ value }) => value)).toEqual(VALUES)
}

test.each([
  [1, 2, 3],
  [2, 1, 3],
  [3, 1, 2],
  [3, 2, 1],
])(
  'brokers %d and %d have lost their ends, and %d comes late',
  (first, second, late) => loseEnds(first, second, late),
  TIMEOUT_MS,
)

test(
  'the same where only the last batch of both is bad, which looks like a write that the loss of power broke off',
  () => loseEnds(1, 2, 3, [0.99, 0.99]),
  TIMEOUT_MS,
)
