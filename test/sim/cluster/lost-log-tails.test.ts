// Two of three replicas lose their log tails at the same time. All brokers lose power, and two logs have a flipped bit
// after the recovery checkpoint, so recovery truncates synced records. The third broker restarts last and has the only
// complete copy.

import { expect, test } from 'bun:test'
import type { FetchSession } from '../../../src/core/data/fetch/index.ts'
import type { ProduceSession } from '../../../src/core/data/produce/index.ts'
import {
  addRecordsToSession,
  buildFetchRequest,
  buildProduceRequest,
  drainFetchSession,
} from '../../support/broker-rig.ts'
import { loseAllUnsynced } from '../disk.ts'
import { ClusterSimulation } from './cluster.ts'
import { generateClusterSwarmConfig } from './swarm.ts'

const VALUES = Array.from({ length: 20 }, (_, i) => `value ${i}`)
/** Restart delay of the third broker. It exceeds the time that a leader waits for unresponsive replicas. */
const LATE_RESTART_DELAY_MS = 20_000

const TIMEOUT_MS = 60_000

/**
 * Corrupts the logs of brokers `first` and `second`, restarts `late` last and checks that no record is lost. `shares`
 * gives the position of each flipped bit as a fraction of the log size.
 */
function runLostTailScenario(first: number, second: number, late: number, shares = [0.4, 0.7]): void {
  const drawn = generateClusterSwarmConfig(first)
  const shape = { ...drawn.shape, isJournaled: false, isLazy: false }
  const cluster = new ClusterSimulation({ ...drawn, brokers: 3, shape, faults: new Map() }, {})
  cluster.form()
  for (const value of VALUES) {
    const session = cluster.finish(
      Promise.resolve(cluster.brokers[0].life!.broker!.openProduce(buildProduceRequest('t'))),
    ) as ProduceSession
    addRecordsToSession(session, [value])
    expect(cluster.finish(session.finish()).partitions).toHaveLength(1)
  }
  const [path] = cluster.brokers[0].disk.paths().filter((one) => /^topics\/.*\/0\/.*\.log$/.test(one))
  for (const broker of cluster.brokers) broker.end(loseAllUnsynced)
  for (const [i, nodeId] of [first, second].entries()) {
    const { disk } = cluster.brokerOf(nodeId)!
    disk.flip(path, Math.floor(disk.contentOf(path).length * shares[i]), 0)
  }
  cluster.brokerOf(first)!.start()
  cluster.brokerOf(second)!.start()
  cluster.pass(LATE_RESTART_DELAY_MS)
  cluster.brokerOf(late)!.start()
  cluster.until('all replicas are in sync', 60_000, () => {
    return cluster.image?.topicNamed('t')?.partitions[0].isr.length === 3
  })
  const session = cluster.finish(cluster.brokers[0].life!.broker!.openFetch(buildFetchRequest('t'))) as FetchSession
  const read = cluster.finish(drainFetchSession(session)).get(0)
  expect(read?.map(({ value }) => value)).toEqual(VALUES)
}

test.each([
  [1, 2, 3],
  [2, 1, 3],
  [3, 1, 2],
  [3, 2, 1],
])(
  'no record is lost if brokers %d and %d lose the end of their logs and broker %d, which has the only copy, restarts late',
  (first, second, late) => runLostTailScenario(first, second, late),
  TIMEOUT_MS,
)

test(
  'no record is lost if the last batch of two replicas is corrupt and looks like a torn write',
  () => runLostTailScenario(1, 2, 3, [0.99, 0.99]),
  TIMEOUT_MS,
)
