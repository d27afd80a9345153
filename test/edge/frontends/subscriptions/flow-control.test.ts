// Tests WebSocket flow control. A subscriber that is not ready receives no records, loses none and does not delay other
// subscribers.

import { expect, spyOn, test } from 'bun:test'
import { type FakeSocket, SubscriptionRig, SLOW_READER_TIMEOUT_MS } from './subscription-rig.ts'

const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, i) => from + i)

function connectAndSubscribe(rig: SubscriptionRig, more: object = {}): FakeSocket {
  const socket = rig.connect()
  socket.ask({ op: 'subscribe', id: 's', topics: ['t'], ...more })
  return socket
}

test("a delivery may exceed a subscriber's flow-control credit, and nothing more is sent until the credit is positive again", () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const socket = connectAndSubscribe(rig, { credit: { records: 2, bytes: 100_000 } })
  rig.produce('t', [0, 1, 2, 3, 4])
  expect(socket.values('s')).toEqual(range(0, 5))
  rig.produce('t', [5])
  expect(socket.values('s')).toEqual(range(0, 5))
  socket.ask({ op: 'credit', sub: 's', records: 3, bytes: 0 })
  expect(socket.values('s')).toEqual(range(0, 5))
  socket.ask({ op: 'credit', sub: 's', records: 1, bytes: 0 })
  expect(socket.values('s')).toEqual(range(0, 6))
})

test("deducts the encoded size of each frame from the subscriber's byte credit", () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const socket = connectAndSubscribe(rig, { credit: { records: 100, bytes: 1 } })
  rig.produce('t', ['가나다'])
  const bytes = Buffer.byteLength(socket.texts.at(-1)!)
  rig.produce('t', ['라마바'])
  expect(socket.values('s')).toEqual(['가나다'])
  socket.ask({ op: 'credit', sub: 's', records: 0, bytes: bytes - 1 })
  expect(socket.values('s')).toEqual(['가나다'])
  socket.ask({ op: 'credit', sub: 's', records: 0, bytes: 1 })
  expect(socket.values('s')).toEqual(['가나다', '라마바'])
})

test('a subscription with zero initial credit receives no records until credit is granted', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  rig.produce('t', [0])
  const socket = connectAndSubscribe(rig, { credit: { records: 0, bytes: 0 } })
  expect(socket.values('s')).toEqual([])
  socket.ask({ op: 'credit', sub: 's', records: 1, bytes: 1 })
  expect(socket.values('s')).toEqual([0])
})

test('rejects an excessive or invalid credit grant and leaves the credit unchanged', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const socket = connectAndSubscribe(rig, { credit: { records: 1, bytes: 1_000 } })
  const [error] = socket.ask({ op: 'credit', id: 'c', sub: 's', records: 1_000_000_000, bytes: 0 })
  expect(error).toMatchObject({ op: 'error', id: 'c', sub: 's', problem: { code: 'invalid' } })
  for (const records of [-1, 1.5, 1e300]) {
    expect(socket.ask({ op: 'credit', sub: 's', records, bytes: 0 })[0]).toMatchObject({ op: 'error', sub: 's' })
  }
  rig.produce('t', [0])
  rig.produce('t', [1])
  expect(socket.values('s')).toEqual([0])
})

test('rejects a credit grant for a subscription whose credit the broker renews automatically', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const [error] = connectAndSubscribe(rig).ask({ op: 'credit', sub: 's', records: 1, bytes: 1 })
  expect(error).toMatchObject({ op: 'error', sub: 's', problem: { code: 'invalid' } })
})

test('a backpressured socket receives no records until it drains and does not delay other sockets', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const slow = connectAndSubscribe(rig)
  const quick = connectAndSubscribe(rig)
  slow.roomBytes = 100
  for (let i = 0; i < 20; i++) rig.produce('t', [i])
  expect(slow.values('s')).toEqual([0])
  expect(quick.values('s')).toEqual(range(0, 20))
  slow.read(10_000)
  rig.settle()
  expect(slow.values('s')).toEqual(range(0, 20))
  // The slow socket has rejoined the shared feed.
  expect(rig.broker.status.waiters).toBe(1)
  rig.produce('t', [20])
  expect([slow.values('s'), quick.values('s')]).toEqual([range(0, 21), range(0, 21)])
})

test('buffers only one chunk for a slow reader regardless of the backlog', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  for (let i = 0; i < 60; i++)
    rig.produce(
      't',
      range(0, 20).map(() => 'x'.repeat(5_000)),
    )
  const socket = rig.connect()
  socket.roomBytes = 0
  socket.ask({ op: 'subscribe', id: 's', topics: ['t'] })
  rig.pass(1_000)
  expect(socket.bufferedBytes).toBeLessThan(500_000)
})

test('the WebSocket server closes with code 1013 if a client stops reading for too long, and the client can resume from its cursor', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const socket = connectAndSubscribe(rig)
  rig.produce('t', [0])
  socket.roomBytes = 100
  rig.produce('t', [1])
  rig.produce('t', [2])
  rig.pass(SLOW_READER_TIMEOUT_MS - 2_000)
  expect(socket.closed).toBe(null)
  rig.pass(4_000)
  expect(socket.closed).toMatchObject({ code: 1013 })
  const again = connectAndSubscribe(rig, { cursor: socket.of('records')[0]['cursor'] })
  expect(again.values('s')).toEqual([1, 2])
  expect(rig.broker.status.waiters).toBe(1)
})

test.each([
  [200_000, 1013],
  [900_000, 1006],
])('a WebSocket with %d unread bytes that another one needs is closed with code %d', (bytes, code) => {
  const rig = new SubscriptionRig(1, 1_000, { pushBufferedBytesMax: bytes })
  rig.createTopic('t')
  const stalled = connectAndSubscribe(rig)
  stalled.roomBytes = 0
  rig.produce('t', ['x'.repeat(bytes)])
  const waiting = connectAndSubscribe(rig, { from: 'earliest' })
  expect(waiting.values('s')).toEqual([])
  rig.pass(SLOW_READER_TIMEOUT_MS + 2_000)
  expect([stalled.closed?.code, waiting.values('s').length]).toEqual([code, 1])
})

test('the WebSocket server keeps a slow client connected as long as the client reads some data', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const socket = connectAndSubscribe(rig)
  socket.roomBytes = 0
  rig.produce('t', ['x'.repeat(100_000)])
  for (let i = 0; i < 10; i++) {
    rig.pass(SLOW_READER_TIMEOUT_MS / 2)
    socket.read(1_000)
  }
  expect(socket.closed).toBe(null)
})

test('the broker closes a WebSocket with code 1013 immediately if a full send buffer drops a frame', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const socket = connectAndSubscribe(rig)
  socket.roomBytes = 0
  socket.bufferBytesMax = 0
  rig.produce('t', [0])
  expect(socket.closed).toBe(null)
  // Responses are sent even to a backpressured socket.
  socket.say({ op: 'ping', id: 'p' })
  rig.settle()
  expect(socket.closed).toMatchObject({ code: 1013 })
})

test('the broker stops reading from a WebSocket while that socket has too many unsent responses', () => {
  const rig = new SubscriptionRig()
  const socket = rig.connect()
  socket.roomBytes = 0
  for (let i = 0; i < 40_000 && !socket.isPaused; i++) {
    socket.say({ op: 'ping', id: `${i}`.padEnd(60) })
    if (i % 100 === 0) rig.settle()
  }
  expect(socket.isPaused).toBe(true)
  expect(socket.bufferedBytes).toBeLessThan(2_000_000)
  socket.read(10_000_000)
  expect(socket.isPaused).toBe(false)
})

test('reports record-too-large with the offset and stops only that subscription if a record exceeds the frame limit', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  rig.createTopic('u')
  const socket = connectAndSubscribe(rig)
  socket.ask({ op: 'subscribe', id: 'u', topics: ['u'] })
  rig.produce('t', ['before'])
  // Each control character takes six bytes in JSON.
  const records = [{ value: 'small' }, { valueBase64: Buffer.alloc(500_000, 1).toString('base64') }, { value: 'after' }]
  rig.connect().ask({ op: 'produce', id: 'p', topic: 't', records })
  rig.produce('u', [1])
  expect(socket.values('s')).toEqual(['before', 'small'])
  expect(socket.values('u')).toEqual([1])
  const error = socket.last('error')!
  const problem = error['problem'] as Record<string, unknown>
  expect(error['sub']).toBe('s')
  expect(problem).toMatchObject({ code: 'record-too-large', topic: 't', partition: 0, offset: 2 })
  rig.produce('t', ['later'])
  expect(socket.values('s')).toEqual(['before', 'small'])
  socket.ask({ op: 'unsubscribe', id: 'x', sub: 's' })
  socket.ask({ op: 'subscribe', id: 'again', topics: ['t'], cursor: problem['nextCursor'] })
  expect(socket.values('again')).toEqual(['after', 'later'])
})

test('on shutdown, the broker sends a drain message, responds to operations in flight and closes sockets with code 1012', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const idle = connectAndSubscribe(rig)
  const busy = connectAndSubscribe(rig)
  busy.say({ op: 'produce', id: 'p', topic: 't', records: [{ value: 1 }] })
  const drained = rig.subscriptions.drain(5_000)
  rig.pass(490)
  expect([idle.closed?.code, busy.closed]).toEqual([1012, null])
  busy.say({ op: 'produce', id: 'unaware', topic: 't', records: [{ value: 2 }] })
  // The broker's next check, which would close the socket, comes after this operation.
  spyOn(rig.clock, 'monotonic').mockReturnValueOnce(rig.clock.monotonic() + 20)
  busy.say({ op: 'produce', id: 'late', topic: 't', records: [{ value: 3 }] })
  rig.clock.run(drained)
  expect([idle.closed, busy.closed]).toMatchObject([{ code: 1012 }, { code: 1012 }])
  expect([idle.of('drain'), busy.of('drain')]).toEqual([
    [{ op: 'drain', afterMs: 5_000 }],
    [{ op: 'drain', afterMs: 5_000 }],
  ])
  expect(busy.of('produced').map(({ id }) => id)).toEqual(['p', 'unaware'])
  expect(busy.last('error')).toMatchObject({ id: 'late', problem: { code: 'shutting-down', outcome: 'none' } })
})
