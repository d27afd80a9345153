// Tests that the leaders of a results topic make room even if another broker coordinates the queue.

import { expect, test } from 'bun:test'
import { encodeJobResult } from '../../../src/core/services/queues/results/job-result-record.ts'
import { buildProduceRequest } from '../../support/broker-rig.ts'
import { ClusterSimulation } from './cluster.ts'
import { generateClusterSwarmConfig } from './swarm.ts'

test('every leader deletes its oldest results, and the followers free their keys', () => {
  const swarm = generateClusterSwarmConfig(1)
  const shape = { ...swarm.shape, isJournaled: false, isLazy: false, hasScrub: false, lagMsMax: 10_000 }
  const cluster = new ClusterSimulation(
    { ...swarm, brokers: 3, racks: [], shape, faults: new Map(), hasKeys: false },
    {},
  )
  cluster.form()
  const brokers = cluster.brokers.map(({ life }) => life!.broker!)
  const [first] = brokers
  for (const { keyIndexTotals } of brokers) Object.assign(keyIndexTotals, { keysMax: 100 })
  cluster.finish(first.submit({ kind: 'create-topic', name: 'jobs' }))
  cluster.finish(
    first.submit({ kind: 'create-topic', name: 'out', partitions: 3, config: { keyIndex: 'on', cleanup: 'delete' } }),
  )
  const put = {
    topic: 'jobs',
    queue: 'q',
    settings: { results: 'out' },
    deadLetterIfNew: null,
    from: { kind: 'earliest' },
  }
  for (const broker of [first, ...brokers]) {
    cluster.pass(1_000)
    cluster.finish(broker.queues.put(put))
  }
  for (let i = 0; i < 140; i++) {
    const session = cluster.finish(Promise.resolve(first.openProduce(buildProduceRequest('out'))))
    const key = Buffer.from(`jobs:q:${i}`)
    const value = Buffer.from('{"status":"completed","value":null}')
    const result = encodeJobResult(value, [], { partition: 0, offset: i, attempts: 1 })
    session.add(Object.assign(result, { key, keyStart: 0, keyEnd: key.length }), value, 0, value.length)
    expect(cluster.finish(session.finish()).refusal).toBeNull()
    cluster.pass(1_000)
  }
  for (const broker of brokers)
    expect(broker.statsOf(broker.image.topicNamed('out')!).effectiveRetentionMs).toBeWithin(60_000, 140_000)
})
