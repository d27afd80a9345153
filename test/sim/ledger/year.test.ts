// Simulates a year of a small application, whose broker runs for a minute each day. Its data has a constant size, so the
// number of its files must be constant too.

import { expect, test } from 'bun:test'
import { QueueRig } from '../../core/services/queues/queue-rig.ts'

const DAY_MS = 86_400_000
const ON_MS = 35_000

test('a year of a small application keeps the number of files flat', () => {
  const rig = new QueueRig().start()
  rig
    .create('events')
    .create('payments')
    .create('audit', 1, { retentionMs: 30 * DAY_MS })
  rig.create('users', 1, { cleanup: 'compact', keyIndex: 'on' }).create('jobs', 1, { keep: 'unfinished' }).put()
  rig.produce(
    'users',
    Array.from({ length: 500 }, (_, user) => ({ key: `user-${user}`, value: 'x'.repeat(500) })),
  )
  const counts: number[] = []
  for (let day = 0; day < 365; day++) {
    const value = `day ${day} `.repeat(50)
    for (const topic of ['events', 'audit']) rig.produce(topic, [value])
    rig.produce('payments', [{ value, idempotencyKey: `payment-${day}` }])
    rig.produce('users', [{ key: `user-${day % 5}`, value }])
    rig.add(3).settle(rig.receive())
    rig.pass(ON_MS)
    counts.push(rig.disk.paths().length)
    rig.restart(DAY_MS)
  }
  const peak = (from: number, until: number): number => Math.max(...counts.slice(from, until))
  // The cycles of the topics coincide differently in each quarter.
  expect(peak(275, 365)).toBeLessThanOrEqual(peak(60, 150) + 10)
  expect(rig.halts).toEqual([])
})
