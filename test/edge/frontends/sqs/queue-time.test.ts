// The behaviour of SQS queues over several minutes, on the virtual clock.

import { expect, test } from 'bun:test'
import { configureQueue } from '../../../../src/edge/operations/coordinator/sqs-queue-calls.ts'
import { decodeDelivery } from '../../../core/services/queues/queue-rig.ts'
import { BrokerRig } from '../../../support/broker-rig.ts'

function startWithMessage(name: string) {
  const rig = new BrokerRig().start()
  const address = { topic: name, queue: name }
  const sqs = { isComplete: true, modifiedAt: 0, attributes: {}, tags: [], moves: [] }
  rig.run(rig.broker.submit({ kind: 'create-topic', name, partitions: 1, config: { idempotencyMs: 300_000 }, sqs }))
  const kind = name.endsWith('.fifo') ? { isFifo: true } : ({ isFifo: false, isFair: true } as const)
  rig.run(
    configureQueue(rig.broker.queues, {
      ...address,
      ...kind,
      attemptsMax: 0,
      deadLetter: null,
      mayChangePushQueue: false,
    }),
  )
  rig.produce(name, [{ key: 'g', value: 'm' }])
  const receive = (leaseMs: number, waitMs: number) => {
    const receiver = { name: 'worker', transport: 'sqs' } as const
    const request = { receiver, recordsMax: 1, bytesMax: 1_024, leaseMs, isDone: false, onPark() {} }
    return decodeDelivery(
      rig.run(rig.broker.queues.receive(address, { ...request, deadlineMs: rig.broker.monotonicMs() + waitMs })),
    )
  }
  return { rig, address, receive }
}

test.each([
  ['jobs', 'a receive'],
  ['jobs', 'a visibility change'],
  ['jobs.fifo', 'a receive'],
  ['jobs.fifo', 'a visibility change'],
])('a message of %s that %s has hidden keeps its deadline across a crash', (name, cause) => {
  const { rig, address, receive } = startWithMessage(name)
  const receipts = receive(cause === 'a receive' ? 120_000 : 5_000, 1_000)
  if (cause !== 'a receive')
    rig.run(
      rig.broker.queues.settle({ ...address, receipts, settlement: { kind: 'set-visibility', leaseMs: 120_000 } }),
    )
  const hiddenAt = rig.clock.now()
  rig.pass(60_000)
  rig.crash()
  rig.pass(50_000)
  expect(receive(1_000, 20_000)).toHaveLength(1)
  expect(rig.clock.now() - hiddenAt).toBeWithin(119_900, 125_000)
})

test('a deleted FIFO message stays in the log, and so in backups, until its deduplication id expires', () => {
  const { rig, address, receive } = startWithMessage('jobs.fifo')
  rig.run(rig.broker.queues.settle({ ...address, receipts: receive(30_000, 1_000), settlement: { kind: 'ack' } }))
  rig.pass(290_000)
  expect(rig.values('jobs.fifo')).toEqual(['m'])
  rig.pass(60_000)
  expect(rig.values('jobs.fifo')).toEqual([])
})
