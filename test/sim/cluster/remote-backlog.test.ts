import { expect, test } from 'bun:test'
import type { ProduceSession } from '../../../src/core/data/produce/index.ts'
import { decodeDelivery } from '../../core/services/queues/queue-rig.ts'
import { addRecordsToSession, buildProduceRequest } from '../../support/broker-rig.ts'
import { startHealthyCluster } from './healthy-cluster.ts'

test('receives without a wait drain a known backlog, whichever broker has the jobs', () => {
  const cluster = startHealthyCluster(1, {})
  const brokers = cluster.brokers.map(({ life }) => life!.broker!)
  const queue = { topic: 't', queue: 'q' }
  cluster.finish(brokers[0].submit({ kind: 'create-topic', name: 't', partitions: 3 }))
  const put = { ...queue, settings: {}, deadLetterIfNew: null, from: { kind: 'earliest' } } as const
  const findCoordinator = () => brokers.find(({ queues }) => !('kind' in cluster.finish(queues.put(put))))
  while (findCoordinator() === undefined) cluster.pass(500)
  const broker = findCoordinator()!
  const receive = (): number => {
    const ask = { recordsMax: 10, bytesMax: 1 << 20, isDone: true, deadlineMs: broker.monotonicMs(), onPark() {} }
    const delivery = cluster.finish(broker.queues.receive(queue, ask))
    return delivery.kind === 'delivery' ? decodeDelivery(delivery).length : 0
  }
  const write = async (partition: number) => {
    const session = (await broker.openProduce(buildProduceRequest('t', { partition }))) as ProduceSession
    addRecordsToSession(session, Array(10).fill('x'.repeat(50_000)))
    expect((await session.finish()).refusal).toBeNull()
  }
  for (let i = 0; i < 24; i++) cluster.finish(write(i % 3))
  let total = 0
  for (let count; (count = receive()) > 0;) total += count
  expect(total).toBe(240)
  const emptyAtMs = cluster.world.now
  expect(receive()).toBe(0)
  expect(cluster.world.now - emptyAtMs).toBeLessThan(10)
})
