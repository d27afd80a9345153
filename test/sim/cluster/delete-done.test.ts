// Runs the workload for `deleteDone` under faults. `scripts/sim --world cluster --queues` runs it with more seeds.

import { expect, test } from 'bun:test'
import { runClusterSim } from './cluster.ts'
import { startHealthyCluster } from './healthy-cluster.ts'
import { addRecordsToSession, buildProduceRequest } from '../../support/broker-rig.ts'

test.each([
  ['all queues finish', 1],
  ['a queue with a backlog is deleted', 2],
])('a topic with deleteDone becomes empty after %s', (_, seed) => {
  expect(runClusterSim(seed, { deleteDone: true }).failure).toBeNull()
})

test('deleteDone removes finished jobs from the open segments of every leader', () => {
  const cluster = startHealthyCluster()
  const brokers = cluster.brokers.map(({ life }) => life!.broker!)
  const queue = { topic: 'jobs', queue: 'q' }
  cluster.finish(brokers[0].submit({ kind: 'create-topic', name: 'jobs', partitions: 3, config: {} }))
  cluster.pass(2_000)
  const topic = cluster.image!.topicNamed('jobs')!
  expect(new Set(topic.partitions.map(({ leader }) => leader)).size).toBe(3)
  for (const partition of [0, 1, 2]) {
    const session = cluster.finish(Promise.resolve(brokers[0].openProduce(buildProduceRequest('jobs', { partition }))))
    addRecordsToSession(session, ['job'])
    cluster.finish(session.finish())
  }
  // Only the coordinator accepts these calls.
  const put = { ...queue, settings: { deleteDone: true }, deadLetterIfNew: null, from: { kind: 'earliest' } }
  for (const call of [({ queues }) => queues.put(put), ({ queues }) => queues.purge(queue)]) {
    for (const broker of brokers) cluster.finish(call(broker))
    cluster.pass(2_000)
  }
  cluster.pass(15_000)
  const starts = topic.partitions.map(
    ({ leader }, i) => brokers[leader! - 1].metadataRouteOf(topic).replica(i)!.startOffset,
  )
  expect(starts).toEqual([1, 1, 1])
})
