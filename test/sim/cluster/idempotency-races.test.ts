// Tests requests that reach different brokers at about the same time with one Idempotency-Key.

import { expect, test } from 'bun:test'
import type { ProduceSession } from '../../../src/core/produce/index.ts'
import { addRecordsToSession, buildIdempotencyKey, buildProduceRequest } from '../../support/broker-rig.ts'
import { startHealthyCluster } from './healthy-cluster.ts'

test('only one of the requests that use a key for different partitions is stored', () => {
  const cluster = startHealthyCluster()
  const brokers = cluster.brokers.map(({ life }) => life!.broker!)
  cluster.finish(brokers[0].submit({ kind: 'create-topic', name: 't', partitions: 3 }))
  cluster.pass(3_000)
  Object.assign(cluster.links.times, { delayMsMean: 2 })
  for (let round = 0; round < 100; round++) {
    const outcomes = brokers.map(async (broker, partition) => {
      await new Promise<void>((resolve) => cluster.world.after(cluster.random.between(0, round / 2), resolve))
      const request = buildProduceRequest('t', { partition, idempotency: buildIdempotencyKey(`${round}`) })
      const session = (await broker.openProduce(request)) as ProduceSession
      addRecordsToSession(session, [`${partition}`])
      return (await session.finish()).refusal?.kind ?? 'stored'
    })
    expect(cluster.finish(Promise.all(outcomes)).sort()).toEqual(['key-conflict', 'key-conflict', 'stored'])
  }
})
