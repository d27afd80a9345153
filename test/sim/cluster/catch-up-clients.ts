// Starts and abandons the catch-up of many partitions, so that followers remove some while their leader reads from disk.
// The leader asserts that every byte in flight belongs to a partition of its session, and the last catch-up must end.

import { spyOn } from 'bun:test'
import type { Broker } from '../../../src/core/broker/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import { CatchUpThrottle } from '../../../src/core/data/replication/catch-up-throttle.ts'
import { Segment } from '../../../src/core/storage/log/segment.ts'
import { addRecordsToSession, buildProduceRequest } from '../../support/broker-rig.ts'
import type { SimBrokerClient } from '../broker/clients.ts'
import type { SimRandom } from '../random.ts'
import type { ClusterSimulation } from './cluster.ts'

const TOPICS = ['bulk-0', 'bulk-1', 'bulk-2']
const PARTITIONS = 4

/** Sends every read of a segment to the disk, and gives the catch-up a budget of a few batches. */
export function makeReadsCold(): Disposable {
  const stack = new DisposableStack()
  stack.use(spyOn(Segment.prototype, 'isWarm').mockReturnValue(false))
  stack.use(spyOn(CatchUpThrottle.prototype, 'inFlightBytesMax').mockReturnValue(8_000))
  return stack
}

export function createCatchUpClients(cluster: ClusterSimulation, random: SimRandom): SimBrokerClient[] {
  async function step(broker: Broker, name: string): Promise<void> {
    const topic = broker.image.topicNamed(name)
    if (topic === null) {
      await broker.submit({ kind: 'create-topic', name, partitions: PARTITIONS, replicationFactor: 2 })
      return
    }
    const session = await broker.openProduce(buildProduceRequest(name, { timeoutMs: 500, mayCreate: () => false }))
    if (!(session instanceof ProduceSession)) return
    addRecordsToSession(
      session,
      Array.from({ length: 16 }, (_, i) => ({ key: `k${i}`, value: 'x'.repeat(1_000) })),
    )
    await session.finish()
    if (random.chance(0.5))
      await broker.submit({
        kind: 'alter-topic',
        name,
        config: {},
        replicationFactor: topic.replicationFactor === 2 ? 3 : 2,
      })
  }
  for (const name of TOPICS) cluster.ledger.checkedElsewhere.add(name)
  return TOPICS.map((name) => ({ step: ({ broker }) => step(broker, name), thinkMsMean: 50 }))
}
