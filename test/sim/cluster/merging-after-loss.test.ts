// A leader with `flush=os` loses the end of a backlog that its queue has not reached, so new jobs reuse those offsets
// without a rewind. Its clock is slightly behind that of the coordinator, so the times of those jobs prove nothing.

import { expect, spyOn, test } from 'bun:test'
import type { ProduceSession } from '../../../src/core/data/produce/index.ts'
import { decodeDelivery, type ReceivedQueueRecord } from '../../core/services/queues/queue-rig.ts'
import { addRecordsToSession, buildProduceRequest } from '../../support/broker-rig.ts'
import { loseAllUnsynced } from '../disk.ts'
import { startHealthyCluster } from './healthy-cluster.ts'

const QUEUE = { topic: 't', queue: 'q' }
/** Several of these exceed what a coordinator reads ahead from another broker. */
const LARGE = 'x'.repeat(500_000)

/** Starts a merging queue. Jobs go to a partition whose only replica is on another broker than the coordinator. */
function start() {
  const cluster = startHealthyCluster()
  const brokers = cluster.brokers.map(({ life }) => life!.broker!)
  cluster.finish(brokers[0].submit({ kind: 'create-topic', name: 't', partitions: 3, replicationFactor: 1 }))
  const settings = { order: 'key', merge: true, mergeKeepsLast: false } as const
  const put = { ...QUEUE, settings, deadLetterIfNew: null, from: { kind: 'earliest' } } as const
  const findCoordinator = () => brokers.findIndex(({ queues }) => !('kind' in cluster.finish(queues.put(put))))
  while (findCoordinator() < 0) cluster.pass(500)
  const coordinator = cluster.brokers[findCoordinator()]
  const broker = coordinator.life!.broker!
  const partitionOf = () =>
    broker.image.topicNamed('t')!.partitions.find((one) => one.replicas[0] !== coordinator.nodeId)!
  const { partition, replicas } = partitionOf()
  const leader = cluster.brokerOf(replicas[0])!

  const write = async (key: string, value: string, to = partition): Promise<void> => {
    const session = (await broker.openProduce(buildProduceRequest('t', { partition: to }))) as ProduceSession
    addRecordsToSession(session, [{ key, value }])
    expect((await session.finish()).refusal).toBeNull()
  }
  const send = (key: string, ...values: string[]): void => values.forEach((value) => cluster.finish(write(key, value)))
  const receive = (): ReceivedQueueRecord[] => {
    const ask = { recordsMax: 1, bytesMax: 1, isDone: false, deadlineMs: broker.monotonicMs() + 1_000, onPark() {} }
    const delivery = cluster.finish(broker.queues.receive(QUEUE, ask))
    if (delivery.kind !== 'delivery') throw new Error(delivery.kind)
    return decodeDelivery(delivery)
  }
  const acknowledge = (receipts: ReceivedQueueRecord[]): unknown =>
    cluster.finish(broker.queues.settle({ ...QUEUE, receipts, settlement: { kind: 'ack' } }))
  const drain = (): string[] => {
    const values: string[] = []
    for (let jobs; (jobs = receive()).length > 0; acknowledge(jobs)) values.push(jobs[0].value.slice(0, 20))
    return values
  }

  const local = broker.image.topicNamed('t')!.partitions.find((one) => one.replicas[0] === coordinator.nodeId)!
  return { cluster, coordinator, broker, leader, local, partitionOf, write, send, receive, acknowledge, drain }
}

test('a run covers no job that reuses a lost offset of another broker, and later runs cover their duplicates', () => {
  const { cluster, coordinator, broker, leader, partitionOf, send, receive, acknowledge, drain } = start()
  send('other', 'first')
  send('user', 'run')
  for (let i = 0; i < 16; i++) send(`large-${i}`, LARGE)
  cluster.finish(broker.submit({ kind: 'alter-topic', name: 't', config: { flush: 'os' } }))
  cluster.pass(500)
  send('lost', 'a', 'b', 'c')
  acknowledge(receive())
  // The checks of replication assume that no committed record is lost, which `flush=os` does not promise.
  spyOn(cluster.watch, 'look').mockReturnValue()
  leader.end(loseAllUnsynced)
  leader.disk.clock.wallOffsetMs = coordinator.disk.clock.wallOffsetMs - 200
  leader.start()
  cluster.until('the leader has returned', 30_000, () => leader.isReady && partitionOf().leaderEpoch > 0)
  cluster.pass(2_000)

  const running = receive()
  expect(running).toMatchObject([{ value: 'run' }])
  send('user', 'changed', 'changed again')
  acknowledge(running)
  expect(drain().filter((value) => !value.startsWith('x'))).toEqual(['changed'])
})

test("a run covers the waiting jobs of a leader whose clock is ahead of the coordinator's", () => {
  const { cluster, coordinator, leader, send, drain } = start()
  leader.disk.clock.wallOffsetMs = coordinator.disk.clock.wallOffsetMs + 200
  cluster.pass(40_000)
  send('user', 'run', 'covered', 'also covered')
  expect(drain()).toEqual(['run'])
})

test('a merging queue serves its other partitions while one has no leader', () => {
  const { cluster, leader, local, partitionOf, write, send, drain } = start()
  send('other', 'first')
  expect(drain()).toEqual(['first'])
  leader.end(null)
  cluster.until('the partition has lost its leader', 30_000, () => partitionOf().leaderEpoch > 0)
  for (const value of ['run', 'covered']) cluster.finish(write('user', value, local.partition))
  expect(drain()).toEqual(['run'])
})
