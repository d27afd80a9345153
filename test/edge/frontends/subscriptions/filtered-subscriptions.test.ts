// Tests the start positions and cursors of subscriptions that have a filter.

import { expect, spyOn, test } from 'bun:test'
import { RecordExtractor } from '../../../../src/core/services/keys/record-extractor.ts'
import { type FakeSocket, SubscriptionRig } from './subscription-rig.ts'

function produce(rig: SubscriptionRig, count: number, keyOf: (i: number) => string): void {
  const records = Array.from({ length: count }, (_, i) => ({ key: keyOf(i), value: i, tags: [`t${i % 100}`] }))
  rig.connect().ask({ op: 'produce', id: 'p', topic: 't', records })
  rig.pass(100)
}

function subscribe(rig: SubscriptionRig, fields: object): FakeSocket {
  const socket = rig.connect()
  socket.say({ op: 'subscribe', id: 's', topics: ['t'], ...fields })
  rig.pass(100)
  return socket
}

test('from=last:N starts at the last matches and continues with new ones', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t', 3)
  produce(rig, 500, (i) => `room${i % 100}`)
  const socket = subscribe(rig, { keys: ['room7'], from: 'last:2' })
  produce(rig, 1, () => 'room7')
  expect(socket.values('s')).toEqual([307, 407, 0])
  expect(subscribe(rig, { from: 'last:0' }).last('error')).toMatchObject({ problem: { code: 'malformed' } })
})

test('from=last:N reports a search that has stopped at its limit', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t', 1)
  produce(rig, 1, () => 'old')
  const search = (key: string) => subscribe(rig, { keys: [key], from: 'last:2' }).last('subscribed')
  expect(search('old')).not.toHaveProperty('searchTruncated')
  const records = [{ key: 'new', value: 'x'.repeat(1_000_000) }]
  for (let i = 0; i < 70; i++) rig.connect().ask({ op: 'produce', id: 'p', topic: 't', records })
  // The skip index cannot exclude records that have the key and lack the tag.
  const socket = subscribe(rig, { keys: ['new'], tags: ['t0'], from: 'last:2' })
  rig.pass(5_000)
  expect(subscribe(rig, { keys: ['old'], from: 'last:2' }).values('s')).toEqual([0])
  expect(socket.last('subscribed')).toMatchObject({ searchTruncated: true })
  expect(search('new')).not.toHaveProperty('searchTruncated')
})

test('a state with a tag filter copies only the records that have the tag', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t', 1, { keyIndex: 'on' })
  produce(rig, 300, (i) => `k${i % 250}`)
  using copies = spyOn(RecordExtractor.prototype, 'copy')
  expect(subscribe(rig, { tags: ['t7'], from: 'state' }).values('s')).toEqual([107, 207])
  expect(copies).toHaveBeenCalledTimes(2)
})

test('the heartbeat of a subscriber without matches has a cursor that survives a trim', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const idle = subscribe(rig, { keys: ['ann'] })
  produce(rig, 10, () => 'bob')
  rig.clock.run(rig.broker.trim('t', 0, 10))
  rig.pass(16_000)
  const resumed = subscribe(rig, { keys: ['ann'], cursor: idle.last('position')!['cursor'] })
  produce(rig, 1, () => 'ann')
  for (const socket of [idle, resumed]) expect([socket.of('reset'), socket.values('s')]).toEqual([[], [0]])
})

test('a subscriber without matches is told that its topic was deleted', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const idle = subscribe(rig, { keys: ['ann'] })
  rig.clock.run(rig.broker.submit({ kind: 'delete-topic', name: 't' }))
  rig.pass(100)
  expect(idle.last('error')).toMatchObject({ problem: { code: 'unknown-topic' } })
})

test('a subscriber is told once that it has caught up, and not after each record of another key', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  produce(rig, 10, () => 'bob')
  const socket = subscribe(rig, { keys: ['ann'], from: 'earliest' })
  for (let i = 0; i < 3; i++) produce(rig, 10, () => 'bob')
  expect(socket.messages.slice(1)).toMatchObject([
    { op: 'subscribed', caughtUp: false },
    { op: 'position', caughtUp: true },
  ])
  rig.pass(15_000)
  expect(socket.of('position').map(({ caughtUp }) => caughtUp)).toEqual([true, true])
})
