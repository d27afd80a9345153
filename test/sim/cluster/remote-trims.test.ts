// A trim also deletes the records that another broker has read ahead.

import { expect, test } from 'bun:test'
import { receiptsOf } from '../../../src/core/services/queues/index.ts'
import { addRecordsToSession, buildProduceRequest } from '../../support/broker-rig.ts'
import { startHealthyCluster } from './healthy-cluster.ts'

const SETTINGS = [{}, { order: 'key' }, { fair: true }]

// The larger records use up the credit of a fetch.
test.each([10, 100_000])('no coordinator delivers trimmed records of %d bytes', (bytes) => {
  const cluster = startHealthyCluster()
  const brokers = cluster.brokers.map(({ life }) => life.broker)
  const config = { retentionBytes: -1, retentionMs: -1, compression: 'none' }
  cluster.finish(brokers[0].submit({ kind: 'create-topic', name: 't', partitions: 1, replicationFactor: 3, config }))
  cluster.finish(brokers[0].queues.ensureTopic())
  cluster.finish(cluster.sleep(1_000))
  for (let i = 0; i < 4; i++) {
    const session = cluster.finish(Promise.resolve(brokers[0].openProduce(buildProduceRequest('t'))))
    addRecordsToSession(session, Array(2).fill('x'.repeat(bytes)))
    cluster.finish(Promise.resolve(session.finish()))
  }
  const queues = Array.from({ length: 12 }, (_, i) => ({ topic: 't', queue: `q${i}`, settings: SETTINGS[i % 3] }))
  const coordinatorOf = (queue) => brokers.find((broker) => broker.queues.remoteCoordinator(queue) === null)
  const receive = (queue) => {
    const broker = coordinatorOf(queue)
    const ask = { recordsMax: 1, bytesMax: 1, isDone: false, deadlineMs: broker.monotonicMs() + 2_000, onPark() {} }
    return receiptsOf(cluster.finish(broker.queues.receive(queue, ask))).map(({ offset }) => offset)
  }
  expect(new Set(queues.map(coordinatorOf)).size).toBeGreaterThan(1)
  for (const queue of queues) {
    cluster.finish(coordinatorOf(queue).queues.put({ ...queue, deadLetterIfNew: null, from: { kind: 'earliest' } }))
    expect(receive(queue)).toEqual([0])
  }
  expect(cluster.finish(brokers[0].trim('t', 0, 5))).toMatchObject({ logStartOffset: 5 })
  cluster.finish(cluster.sleep(50))
  expect(queues.map((queue) => [queue, queue, queue].flatMap(receive))).toEqual(queues.map(() => [5, 6, 7]))
})
