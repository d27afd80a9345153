// Tests queues on a topic that is resized or loses a partition.

import { expect, spyOn, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import type { QueueSettings } from '../../../../src/core/services/queues/index.ts'
import { withInjectedBug } from '../../../sim/injected-bugs.ts'
import type { TestRecordInput } from '../../../support/broker-rig.ts'
import { QueueRig, type ReceivedQueueRecord } from './queue-rig.ts'

const job = (value: string, tags = ['x']): TestRecordInput => ({ key: value[0], value, tags })
const valuesOf = (records: readonly ReceivedQueueRecord[]): string[] => records.map(({ value }) => value).sort()

function startResized(settings: Partial<QueueSettings>, before: TestRecordInput[], after: TestRecordInput[]): QueueRig {
  const rig = new QueueRig().start().create('jobs', 1).put(settings)
  rig.produce('jobs', before)
  rig.submit({ kind: 'resize-topic', name: 'jobs', count: 2 })
  rig.produce('jobs', after)
  return rig
}

test.each([false, true])('a job that is retried in the old set delays only its own key (fair: %p)', (fair) => {
  const rig = startResized({ order: 'key', fair }, [job('a1')], [job('a2'), job('b1')])
  const first = rig.receive(1)
  expect(valuesOf(first)).toEqual(['a1'])
  rig.settle(first, { kind: 'nack', delayMs: 5_000, isDead: false, reason: null })
  expect(valuesOf(rig.receive())).toEqual(['b1'])
  expect(valuesOf(rig.restart().receive())).not.toContain('a2')
  rig.pass(6_000)
  const retried = rig.receive()
  expect(valuesOf(retried)).toEqual(['a1'])
  rig.settle(retried)
  expect(valuesOf(rig.receive())).toEqual(['a2'])
})

test('a key-ordered queue continues if the old set has only filtered records', () => {
  const rig = startResized({ order: 'key', tags: ['x'] }, [job('a1', [])], [job('a2')])
  expect(valuesOf(rig.receive())).toEqual(['a2'])
})

test('a queue without key order reads both sets at once', () => {
  const rig = startResized(
    {},
    ['a1', 'a2', 'a3'].map((value) => job(value)),
    [job('a4')],
  )
  expect(valuesOf([...rig.receive(1), ...rig.receive(1)])).toEqual(['a1', 'a4'])
})

test.each([
  [undefined, 'a-old'],
  ['ignore-deferred-keys', 'a-new'],
])('after the tracked records of a deferred key, a queue with the bug %p delivers %s', (bug, expected) => {
  const repeat = (count: number, record: TestRecordInput) => Array.from({ length: count }, () => record)
  // The gap is longer than one read, so for a moment the key has only deferred records in the old set.
  const before = [...repeat(limits.QUEUE_RECORDS_PER_KEY_MAX + 1, job('a')), ...repeat(4_500, job('b')), job('a-old')]
  const rig = startResized({ order: 'key' }, before, [job('a-new')])
  const next = withInjectedBug(bug, () => {
    for (;;) {
      const received = rig.receive(1_000, { perKeyMax: 1_000 }).filter(({ value }) => value[0] === 'a')
      const found = received.find(({ value }) => value !== 'a')
      if (found !== undefined || received.length === 0) return found?.value
      expect(rig.receive().filter(({ value }) => value[0] === 'a')).toEqual([])
      rig.settle(received)
    }
  })
  expect(next).toBe(expected)
})

test('a queue counts the unfinished records of a removed partition as lost, once', () => {
  const rig = new QueueRig().start().create('jobs', 2).put()
  rig.produce('jobs', ['done', 'leased', 'unread'], { partition: 1 })
  rig.settle(rig.receive(2).slice(0, 1))
  rig.submit({ kind: 'add-partitions', name: 'jobs', count: 3 })
  rig.produce('jobs', ['never read'], { partition: 2 })
  for (const partition of [1, 2]) rig.submit({ kind: 'retire-partition', name: 'jobs', partition, afterMs: 1_000 })
  rig.pass(2_000)
  expect(rig.receive()).toEqual([])
  rig.restart().pass(1_000)
  expect([...rig.broker.queues.localQueues()][0].totals).toMatchObject({ completed: 1, lost: 3 })
})

test.each([
  ['before', 2],
  ['after', 0],
])('a queue created %s a removal that its coordinator learns of late counts %d records as lost', (when, lost) => {
  const rig = new QueueRig().start().create('jobs', 2)
  if (when === 'before') rig.put()
  rig.produce('jobs', ['a', 'b'], { partition: 1 })
  spyOn(rig.broker.queues, 'topicRemoved').mockReturnValue()
  rig.submit({ kind: 'retire-partition', name: 'jobs', partition: 1, afterMs: 10 })
  rig.pass(1_000)
  rig.put()
  for (let round = 0; round < 2; round++) {
    rig.restart().produce('jobs', ['c'])
    rig.settle(rig.receive())
    expect([...rig.broker.queues.localQueues()][0].totals).toMatchObject({ lost })
  }
})
