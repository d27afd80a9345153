// Measuring queues that are behind must not copy their backlog between the brokers.

import { expect, test } from 'bun:test'
import type { ProduceSession } from '../../../src/core/data/produce/index.ts'
import { addRecordsToSession, buildProduceRequest } from '../../support/broker-rig.ts'
import { withLimits } from '../small-limits.ts'
import { startHealthyCluster } from './healthy-cluster.ts'

const [QUEUES, PARTITIONS, RECORDS_EACH, RECORD_BYTES] = [20, 12, 40, 10_000]
const TOPIC_BYTES = PARTITIONS * RECORDS_EACH * RECORD_BYTES

/** Returns the bytes that one measurement on each broker sends, per byte in the topic. */
function measureTraffic(replicationFactor: number, isOrdered = false): number {
  const cluster = startHealthyCluster()
  const brokers = cluster.brokers.map(({ life }) => life!.broker!)
  const config = { retentionBytes: -1, retentionMs: -1, compression: 'none' }
  cluster.finish(
    brokers[0].submit({ kind: 'create-topic', name: 't', partitions: PARTITIONS, replicationFactor, config }),
  )
  cluster.finish(brokers[0].queues.ensureTopic())
  cluster.finish(cluster.sleep(1_000))
  const produce = async (partition: number) => {
    for (let i = 0; i < RECORDS_EACH; i++) {
      const session = (await brokers[0].openProduce(buildProduceRequest('t', { partition }))) as ProduceSession
      addRecordsToSession(session, ['x'.repeat(RECORD_BYTES)])
      await session.finish()
    }
  }
  cluster.finish(Promise.all(Array.from({ length: PARTITIONS }, (_, partition) => produce(partition))))
  const settings = isOrdered ? { order: 'key' } : {}
  for (let i = 0; i < QUEUES; i++) {
    const put = { topic: 't', queue: `q${i}`, settings, deadLetterIfNew: null, from: { kind: 'earliest' } } as const
    cluster.finish(brokers.find(({ queues }) => queues.remoteCoordinator(put) === null)!.queues.put(put))
  }
  cluster.finish(cluster.sleep(6_000))
  const before = cluster.links.sentBytes.get('place')!
  const measured = cluster.finish(Promise.all(brokers.map(({ queues }) => queues.measure(Infinity)))).flat()
  const places = Array(PARTITIONS).fill({ backlog: RECORDS_EACH })
  expect(measured).toMatchObject(Array(QUEUES).fill({ oldestAt: expect.any(Number), places }))
  for (const address of isOrdered ? measured.map(({ queue }) => ({ topic: 't', queue })) : [])
    cluster.finish(brokers.find(({ queues }) => queues.remoteCoordinator(address) === null)!.queues.describe(address))
  cluster.finish(cluster.sleep(100))
  return (cluster.links.sentBytes.get('place')! - before) / TOPIC_BYTES
}

test('a broker that has a replica measures its queues without fetching records', () => {
  expect(measureTraffic(3)).toBeLessThan(0.02)
})

test('a broker that has a replica looks for blocked keys without fetching records', () => {
  expect(measureTraffic(3, true) * TOPIC_BYTES).toBeLessThan(QUEUES * RECORD_BYTES)
})

test('a broker without a replica fetches one batch for the age of the oldest job', () => {
  expect(withLimits({ COUNT_SCAN_BYTES_MAX: 0 }, () => measureTraffic(1))).toBeLessThan(0.1)
})

test('queues at the same position share one count of their backlog', () => {
  expect(measureTraffic(1)).toBeLessThan(2.2)
})
