// Tests that cleanup follows the order of the partition sets after a resize.

import { expect, test } from 'bun:test'
import { BrokerRig } from '../../../support/broker-rig.ts'
import { ARCHIVE_COPY_CONFIG, ArchiveRig } from '../archive/archive-rig.ts'

test('the size limit leaves no hole in the history of a key', () => {
  const rig = new BrokerRig().start().create('t', 1, { segmentBytes: 64 * 1024, retentionBytes: 64 * 1024 })
  for (let i = 0; i < 80; i++) {
    if (i === 20) rig.submit({ kind: 'resize-topic', name: 't', count: 2 })
    rig.pass(100)
    rig.produce('t', [{ key: 'k', value: String(i).padEnd(16_000) }])
  }
  rig.pass(90_000)
  const left = rig.values('t').map(Number)
  expect(left.length).toBeWithin(4, 10)
  expect(left).toEqual(left.map((_, i) => 80 - left.length + i))
})

test('the last segment of a sealed partition is archived', () => {
  const rig = new ArchiveRig().start().create('t', 1, ARCHIVE_COPY_CONFIG)
  rig.produce('t', ['only'])
  rig.submit({ kind: 'resize-topic', name: 't', count: 2 })
  rig.pass(5 * 60_000)
  expect([rig.localStart('t'), rig.values('t')]).toEqual([1, ['only']])
})

test('a small sealed partition is emptied only once the size limit has cut every new one', () => {
  const rig = new BrokerRig().start().create('t', 1, { segmentBytes: 64 * 1024, retentionBytes: 10_000 })
  rig.produce('t', ['old'])
  rig.submit({ kind: 'resize-topic', name: 't', count: 2 })
  rig.pass(1_000)
  for (const partition of [2, 1, 1, 1]) rig.produce('t', ['first', 'x'.repeat(40_000)], { partition })
  rig.run(rig.broker.trim('t', 2, 1))
  rig.pass(90_000)
  expect(rig.values('t')[0]).toBe('old')
  rig.produce('t', ['x'.repeat(40_000)], { partition: 2 })
  rig.pass(90_000)
  expect(rig.values('t').includes('old')).toBe(false)
})
