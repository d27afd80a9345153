// A partition that a queue's coordinator cannot read must not delay the jobs of the other partitions.

import { expect, test } from 'bun:test'
import type { ProduceSession } from '../../../src/core/data/produce/index.ts'
import { decodeDelivery, type ReceivedQueueRecord } from '../../core/services/queues/queue-rig.ts'
import { addRecordsToSession, buildProduceRequest } from '../../support/broker-rig.ts'
import { startHealthyCluster } from './healthy-cluster.ts'

const QUEUE = { topic: 't', queue: 'q' }
const JOBS_PER_PARTITION = 3
/** A queue that becomes fair during the outage must read the keys of its jobs. */
const SETTINGS = [
  [{}, {}],
  [{ order: 'key' }, {}],
  [{ fair: true }, {}],
  [{ tags: ['a'] }, {}],
  [{ fair: false }, { fair: true }],
  [{ order: 'key', merge: true }, {}],
]

test.each(SETTINGS)(
  'a queue with the settings %j, and then %j, retries the jobs of its other partitions at once while one leader is down',
  (settings, changes) => {
    const cluster = startHealthyCluster()
    const brokers = cluster.brokers.map(({ life }) => life!.broker!)
    cluster.finish(brokers[0].submit({ kind: 'create-topic', name: 't', partitions: 3, replicationFactor: 1 }))
    const put = {
      ...QUEUE,
      settings: { ...settings, leaseMs: 600_000 },
      deadLetterIfNew: null,
      from: { kind: 'earliest' },
    }
    const findCoordinator = () => brokers.findIndex(({ queues }) => !('kind' in cluster.finish(queues.put(put))))
    while (findCoordinator() < 0) cluster.pass(500)
    const coordinator = cluster.brokers[findCoordinator()]
    const broker = coordinator.life!.broker!
    const { partitions } = broker.image.topicNamed('t')!
    const lost = partitions.find(({ leader }) => leader !== coordinator.nodeId)!
    const leader = cluster.brokerOf(lost.leader!)!

    let slowCount = 0
    function drain(): ReceivedQueueRecord[] {
      const jobs: ReceivedQueueRecord[] = []
      for (let count = -1; jobs.length > count;) {
        count = jobs.length
        const startMs = broker.monotonicMs()
        const ask = { recordsMax: 1, bytesMax: 1, isDone: false, deadlineMs: startMs + 1_000, onPark() {} }
        const delivery = cluster.finish(broker.queues.receive(QUEUE, ask))
        if (delivery.kind !== 'delivery') throw new Error(delivery.kind)
        jobs.push(...decodeDelivery(delivery))
        if (jobs.length > count && broker.monotonicMs() - startMs > 500) slowCount++
      }
      return jobs
    }

    async function write(partition: number): Promise<void> {
      const session = (await broker.openProduce(buildProduceRequest('t', { partition }))) as ProduceSession
      const toJob = (_: unknown, i: number) => ({ key: `${partition}-${i}`, value: 'job', tags: ['a'] })
      addRecordsToSession(session, Array.from({ length: JOBS_PER_PARTITION }, toJob))
      expect((await session.finish()).refusal).toBeNull()
    }

    for (const { partition } of partitions) cluster.finish(write(partition))
    const receipts = drain()
    expect(receipts).toHaveLength(3 * JOBS_PER_PARTITION)
    const settlement = { kind: 'nack', delayMs: 0, isDead: false, reason: null } as const
    cluster.finish(broker.queues.settle({ ...QUEUE, receipts, settlement }))

    leader.end(null)
    cluster.pass(12_000)
    cluster.finish(broker.queues.put({ ...put, settings: changes }))
    const others = drain()
    expect([others.length, others.some(({ partition }) => partition === lost.partition)]).toEqual([
      2 * JOBS_PER_PARTITION,
      false,
    ])
    // A merging queue opens its partitions again after a change of leader, and waits for them once.
    expect(slowCount).toBe('merge' in settings ? 1 : 0)

    leader.start()
    cluster.pass(30_000)
    expect(drain().map(({ partition }) => partition)).toEqual(Array(JOBS_PER_PARTITION).fill(lost.partition))
  },
)
