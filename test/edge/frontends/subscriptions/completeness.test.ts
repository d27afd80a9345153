// Tests when a subscription says that it has caught up, or that its search may have missed records.

import { expect, spyOn, test } from 'bun:test'
import { isSegmentPath } from '../../../../src/core/storage/log/index.ts'
import { RequestAuthenticator } from '../../../../src/edge/auth/index.ts'
import { createSubscriptions } from '../../../conformance/target.ts'
import { BrokerRig, buildFetchRequest } from '../../../support/broker-rig.ts'
import { ANONYMOUS_CALLER, FakeSocket, SubscriptionRig } from './subscription-rig.ts'

/**
 * Subscribes to a topic with one string for each partition, and one character for each batch: `m` has the key of the
 * filter, `-` has another key, and `x` is corrupt.
 */
function subscribeToCorruptTopic(partitions: readonly string[], from: string): FakeSocket {
  const rig = new BrokerRig().start().create('t', partitions.length)
  for (const [partition, batches] of partitions.entries())
    for (const key of batches) {
      rig.produce('t', [{ key, value: key === 'x' ? 'CORRUPT' : 'intact' }], { partition })
      rig.pass(10)
    }
  rig.restart()
  for (const path of rig.disk.paths().filter(isSegmentPath)) {
    const at = Buffer.from(rig.disk.contentOf(path)).indexOf('CORRUPT')
    if (at >= 0) rig.disk.flip(path, at, 1)
  }
  const { broker, clock } = rig
  const subscriptions = createSubscriptions(broker, new RequestAuthenticator(broker, clock, null), { clock })
  const socket = new FakeSocket({ subscriptions }, ANONYMOUS_CALLER)
  void subscriptions.websocket.open(socket.raw)
  socket.say({ op: 'subscribe', id: 's', topics: ['t'], keys: ['m'], from })
  rig.pass(1_000)
  return socket
}

const flagsOf = (socket: FakeSocket) =>
  socket.messages.filter((message) => 'caughtUp' in message).map(({ op, caughtUp }) => `${op} ${caughtUp}`)

test.each([
  [['-m-m-'], false],
  [['-xmm-'], false],
  [['-xm-'], true],
  [['mxm-'], true],
  [['mmx-'], true],
  [['--mm', 'x-'], true],
])('a search for the last two matches in %j is truncated: %p', (partitions, isTruncated) => {
  const { searchTruncated = false } = subscribeToCorruptTopic(partitions, 'last:2').last('subscribed')!
  expect(searchTruncated).toBe(isTruncated)
})

test.each([[['m-x-']], [['mx-', 'm-']]])('a subscriber has not caught up before the corruption in %j', (partitions) => {
  const socket = subscribeToCorruptTopic(partitions, 'earliest')
  const errorAt = socket.messages.findIndex(({ op }) => op === 'error' || op === 'reset')
  expect(errorAt).toBeGreaterThan(0)
  expect(socket.messages.slice(0, errorAt).filter(({ caughtUp }) => caughtUp === true)).toEqual([])
})

test.each([
  [{ from: 'latest' }, ['subscribed true']],
  [{ from: 'earliest' }, ['subscribed false', 'records true']],
  [{ from: 'earliest', keys: ['none'] }, ['subscribed false', 'position true']],
  [{ cursor: '0.99' }, ['subscribed false', 'position true']],
])('a subscriber with %j is told once that it has caught up, and again in each heartbeat', (fields, flags) => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  rig.produce('t', [1, 2, 3])
  const socket = rig.connect()
  socket.ask({ op: 'subscribe', id: 's', topics: ['t'], ...fields })
  rig.pass(100)
  expect(flagsOf(socket)).toEqual(flags)
  rig.pass(15_000)
  expect(flagsOf(socket)).toEqual([...flags, 'position true'])
})

test('a subscriber without credit is not told that it has caught up', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const socket = rig.connect()
  socket.ask({ op: 'subscribe', id: 's', topics: ['t'], from: 'earliest', credit: { records: 1, bytes: 1_000 } })
  for (const value of [1, 2, 3]) rig.produce('t', [value])
  rig.pass(15_000)
  expect(socket.values('s')).toEqual([1])
  expect(flagsOf(socket)).toEqual(['subscribed true', 'records true', 'position false'])
})

test('a reader of the state has not caught up before the state is complete', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t', 1, { cleanup: 'compact', keyIndex: 'on' })
  const socket = rig.connect()
  socket.ask({ op: 'subscribe', id: 's', topics: ['t'], from: 'state' })
  rig.pass(100)
  expect(socket.messages.slice(1)).toMatchObject([
    { op: 'subscribed', caughtUp: false },
    { op: 'state-complete' },
    { op: 'position', caughtUp: true },
  ])
})

test('a subscriber has not caught up while it skips the records of other keys', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  for (let count = 0; count < 20; count++) rig.produce('t', ['x'.repeat(200_000)])
  rig.connect().ask({ op: 'produce', id: 'p', topic: 't', records: [{ key: 'm', value: 1 }] })
  const socket = rig.connect()
  socket.ask({ op: 'subscribe', id: 's', topics: ['t'], from: 'earliest', keys: ['m'] })
  rig.pass(1_000)
  expect(flagsOf(socket)).toEqual(['subscribed false', 'records true'])
})

test('a subscriber has not caught up while its broker lacks a leader lease', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const { host } = rig.clock.run(rig.broker.openFetch(buildFetchRequest('t')))
  using hasLease = spyOn(host, 'hasLease').mockReturnValue(false)
  const socket = rig.connect()
  socket.ask({ op: 'subscribe', id: 's', topics: ['t'], from: 'latest' })
  rig.pass(1_000)
  expect(flagsOf(socket)).toEqual(['subscribed false'])
  hasLease.mockReturnValue(true)
  rig.pass(15_000)
  expect(flagsOf(socket).at(-1)).toBe('position true')
})
