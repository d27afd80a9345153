// Tests WebSocket operations. An invalid operation receives a specific error and does not affect the socket or its
// subscriptions.

import { expect, test } from 'bun:test'
import { ANONYMOUS_CALLER, SubscriptionRig } from './subscription-rig.ts'

const JOIN_OP = { op: 'subscribe', id: 'x', topics: ['t'], group: 'g', member: 'm' }

function invalidAtPointer(pointer: string): object {
  return { id: 'x', problem: { code: 'invalid', errors: [{ pointer }] } }
}

const INVALID_OPERATIONS: readonly [what: string, message: object, answer: object][] = [
  ['a missing op', { id: 'x' }, { id: 'x', problem: { code: 'invalid', errors: [{ pointer: '/op' }] } }],
  ['an unknown op', { op: 'shout', id: 'x' }, { id: 'x', problem: { code: 'invalid' } }],
  ['a misspelt op', { op: 'subscibe', id: 'x' }, { problem: { detail: '/op: unknown op: did you mean subscribe?' } }],
  ['an op without its required fields', { op: 'ack', id: 'x' }, { id: 'x', problem: { code: 'invalid' } }],
  [
    'a group join without a member name',
    { op: 'subscribe', id: 'x', topics: ['t'], group: 'g' },
    invalidAtPointer('/member'),
  ],
  [
    'a member name without a group',
    { op: 'subscribe', id: 'x', topics: ['t'], member: 'm' },
    invalidAtPointer('/member'),
  ],
  [
    'a static id without a group',
    { op: 'subscribe', id: 'x', topics: ['t'], static: 'm' },
    invalidAtPointer('/static'),
  ],
  ['a group join with a cursor', { ...JOIN_OP, cursor: '0.1' }, invalidAtPointer('/cursor')],
  ['a group join with a partition', { ...JOIN_OP, partition: 0 }, invalidAtPointer('/partition')],
  ['a group join with a relative start', { ...JOIN_OP, from: '-10' }, invalidAtPointer('/from')],
  ['an invalid group name', { ...JOIN_OP, group: 'a/b' }, { id: 'x', problem: { code: 'invalid', name: 'a/b' } }],
  ['a session timeout below the minimum', { ...JOIN_OP, sessionMs: 1 }, invalidAtPointer('/sessionMs')],
  ['a commit outside a group', { op: 'commit', id: 'x', sub: 's', cursor: '0.1' }, invalidAtPointer('/sub')],
  ['a commit without offsets', { op: 'commit', id: 'x', sub: 's' }, invalidAtPointer('/cursor')],
  ['a release outside a group', { op: 'release', id: 'x', sub: 's' }, invalidAtPointer('/sub')],
  ['an invalid token in hello', { op: 'hello', token: 'secret' }, { problem: { code: 'token-invalid' } }],
  ['a token outside hello', { op: 'ping', id: 'x', token: 'secret' }, { id: 'x', problem: { code: 'invalid' } }],
  ['a missing id', { op: 'ping' }, { problem: { code: 'invalid', errors: [{ pointer: '/id' }] } }],
  ['an id that is a number', { op: 'ping', id: 1 }, { problem: { code: 'invalid', errors: [{ pointer: '/id' }] } }],
  ['an id that is too long', { op: 'ping', id: 'x'.repeat(65) }, { problem: { code: 'invalid' } }],
  ['an id with a line break', { op: 'ping', id: 'a\nb' }, { problem: { code: 'invalid' } }],
  ['an unknown field', { op: 'ping', id: 'x', topik: 1 }, { id: 'x', problem: { errors: [{ pointer: '/topik' }] } }],
  [
    'an empty topic list',
    { op: 'subscribe', id: 'x', topics: [] },
    { id: 'x', problem: { errors: [{ pointer: '/topics' }] } },
  ],
  ['a duplicate topic', { op: 'subscribe', id: 'x', topics: ['t', 't'] }, { id: 'x', problem: { code: 'invalid' } }],
  ['an unknown topic', { op: 'subscribe', id: 'x', topics: ['nope'] }, { id: 'x', problem: { code: 'unknown-topic' } }],
  ['an invalid topic name', { op: 'subscribe', id: 'x', topics: ['a/b'] }, { id: 'x', problem: { code: 'invalid' } }],
  [
    'a malformed start position',
    { op: 'subscribe', id: 'x', topics: ['t'], from: 'now' },
    { problem: { code: 'malformed' } },
  ],
  [
    'a start offset without a partition',
    { op: 'subscribe', id: 'x', topics: ['t'], from: '3' },
    { problem: { code: 'invalid' } },
  ],
  ['a partition combined with two topics', { op: 'subscribe', id: 'x', topics: ['t', 'u'], partition: 0 }, { id: 'x' }],
  ['a subscription to an unknown partition', { op: 'subscribe', id: 'x', topics: ['t'], partition: 1 }, { id: 'x' }],
  [
    'a short-form cursor combined with two topics',
    { op: 'subscribe', id: 'x', topics: ['t', 'u'], cursor: '0.1' },
    { id: 'x' },
  ],
  ['a bad cursor', { op: 'subscribe', id: 'x', topics: ['t'], cursor: '?' }, { problem: { code: 'malformed' } }],
  ['both from and cursor', { op: 'subscribe', id: 'x', topics: ['t'], from: 'latest', cursor: '0.1' }, { id: 'x' }],
  ['an empty tag', { op: 'subscribe', id: 'x', topics: ['t'], tags: [''] }, { problem: { code: 'invalid' } }],
  ['a credit without a byte count', { op: 'subscribe', id: 'x', topics: ['t'], credit: { records: 1 } }, { id: 'x' }],
  [
    'a duplicate subscription id',
    { op: 'subscribe', id: 's', topics: ['t'] },
    { id: 's', problem: { code: 'invalid' } },
  ],
  [
    'credit for an unknown subscription',
    { op: 'credit', sub: 'x', records: 1, bytes: 1 },
    { sub: 'x', problem: { code: 'invalid' } },
  ],
  [
    'an unsubscribe of an unknown subscription',
    { op: 'unsubscribe', id: 'x', sub: 'y' },
    { id: 'x', problem: { code: 'invalid' } },
  ],
  [
    'a produce without records',
    { op: 'produce', id: 'x', topic: 't' },
    { id: 'x', problem: { errors: [{ pointer: '/records' }] } },
  ],
  [
    'a records field that is not an array',
    { op: 'produce', id: 'x', topic: 't', records: { value: 1 } },
    { problem: { code: 'invalid' } },
  ],
  [
    'a record without a value',
    { op: 'produce', id: 'x', topic: 't', records: [{ value: 1 }, { key: 'a' }] },
    { id: 'x', problem: { code: 'invalid', errors: [{ pointer: '/records/1/value' }] } },
  ],
  [
    'an unknown field of a record',
    { op: 'produce', id: 'x', topic: 't', records: [{ value: 1, delay: 5 }] },
    { id: 'x', problem: { code: 'invalid' } },
  ],
  [
    'a produce to an unknown partition',
    { op: 'produce', id: 'x', topic: 't', partition: 9, records: [{ value: 1 }] },
    { id: 'x', problem: { code: 'unknown-partition', outcome: 'none' } },
  ],
  [
    'a produce to an internal topic',
    { op: 'produce', id: 'x', topic: '__naru', records: [{ value: 1 }] },
    { id: 'x', problem: { code: 'internal-topic' } },
  ],
  [
    'an idempotency key with acks 0',
    { op: 'produce', id: 'x', topic: 't', acks: '0', idempotencyKey: 'k', records: [{ value: 1 }] },
    { id: 'x', problem: { code: 'invalid', errors: [{ pointer: '/idempotencyKey' }] } },
  ],
]

for (const [what, message, answer] of INVALID_OPERATIONS) {
  test(`the WebSocket server responds to ${what} with an error and keeps existing subscriptions running`, () => {
    const rig = new SubscriptionRig()
    rig.createTopic('t')
    const socket = rig.connect()
    socket.ask({ op: 'subscribe', id: 's', topics: ['t'] })
    const answers = socket.ask(message)
    expect(answers).toMatchObject([{ op: 'error', ...answer }])
    rig.produce('t', ['still here'])
    expect([socket.closed, socket.values('s')]).toEqual([null, ['still here']])
  })
}

for (const frame of [
  '',
  'hello',
  '[]',
  '[{"op":"ping","id":"x"}]',
  'null',
  '7',
  '{"op":"ping","id":"x"',
  '{"op":"produce","records":[}',
]) {
  test(`the WebSocket server closes the socket with code 4400 if a frame is not a JSON object: ${frame}`, () => {
    const socket = new SubscriptionRig().connect()
    socket.say(frame)
    expect(socket.closed).toMatchObject({ code: 4400 })
  })
}

test('the WebSocket server closes the socket with code 4400 if it receives a binary frame', () => {
  const socket = new SubscriptionRig().connect()
  socket.sayBinary()
  expect(socket.closed).toMatchObject({ code: 4400 })
})

test('the WebSocket server flushes pending responses before closing a socket', () => {
  const socket = new SubscriptionRig().connect()
  socket.say({ op: 'ping', id: 'p' })
  socket.say('?')
  expect(socket.messages.at(-1)).toEqual({ op: 'pong', id: 'p' })
})

test('the WebSocket server responds to hello with a welcome message', () => {
  const socket = new SubscriptionRig().connect()
  expect(socket.ask({ op: 'hello' })).toMatchObject([{ op: 'welcome', broker: 7 }])
})

test('the WebSocket server accepts 100 subscriptions per socket and rejects further ones with limit-reached', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const socket = rig.connect()
  for (let i = 0; i < 1_000; i++) socket.say({ op: 'subscribe', id: `s${i}`, topics: ['t'] })
  rig.settle()
  expect(socket.of('subscribed').length).toBe(100)
  expect(socket.of('error').length).toBe(900)
  expect(socket.last('error')).toMatchObject({ id: 's999', problem: { code: 'limit-reached', subscriptionsMax: 100 } })
  rig.produce('t', [1])
  for (let i = 0; i < 100; i++) expect(socket.values(`s${i}`)).toEqual([1])
})

test('the WebSocket server executes operations in arrival order even if an earlier one has to wait', () => {
  const rig = new SubscriptionRig()
  const socket = rig.connect()
  // The first produce creates the topic, which is asynchronous.
  for (let i = 0; i < 5; i++) socket.say({ op: 'produce', id: `p${i}`, topic: 'new', records: [{ value: i }] })
  socket.say({ op: 'subscribe', id: 's', topics: ['new'] })
  socket.say({ op: 'ping', id: 'last' })
  rig.pass(50)
  expect(socket.values('s')).toEqual([0, 1, 2, 3, 4])
  expect(socket.of('produced').map(({ id }) => id)).toEqual(['p0', 'p1', 'p2', 'p3', 'p4'])
  expect(socket.of('produced')[0]).toMatchObject({ topic: 'new', created: true, count: 1 })
  expect(socket.of('produced')[1]).not.toHaveProperty('created')
})

test('the WebSocket server preserves number precision and duplicate keys in produced JSON values', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const socket = rig.connect()
  socket.ask(
    '{"op":"produce","id":"p","topic":"t","records":[{"value":12345678901234567890.10},{"value":{"b":1,"a":2,"b":3}}]}',
  )
  socket.ask({ op: 'subscribe', id: 's', topics: ['t'] })
  expect(socket.texts.at(-1)).toContain('"value":12345678901234567890.10}')
  expect(socket.texts.at(-1)).toContain('"value":{"b":1,"a":2,"b":3}}')
})

test('the WebSocket server accepts produce fields in any order and with escaped names', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const socket = rig.connect()
  const [produced] = socket.ask(
    ' { "\\u0072ecords" : [ {"value": "produce"} ] , "topic":"t", "id" : "p", "op":"produce" } ',
  )
  expect(produced).toMatchObject({ op: 'produced', id: 'p', count: 1 })
  // The string "produce" in another field does not make the frame a produce operation.
  expect(socket.ask({ op: 'ping', id: 'produce' })).toEqual([{ op: 'pong', id: 'produce' }])
  expect(socket.ask({ op: 'unsubscribe', id: 'produce', sub: 'records' })[0]).toMatchObject({ op: 'error' })
})

test('a produce with acks 0 returns only the topic and the record count', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const [produced] = rig
    .connect()
    .ask({ op: 'produce', id: 'p', topic: 't', acks: '0', records: [{ value: 1 }, { value: 2 }] })
  expect(produced).toEqual({ op: 'produced', id: 'p', topic: 't', count: 2 })
})

test('a produce retried with the same idempotency key returns the first result, and a different body is rejected', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const socket = rig.connect()
  const op = { op: 'produce', id: 'p', topic: 't', idempotencyKey: 'k', records: [{ value: 1 }] }
  const [first] = socket.ask(op)
  const [again] = socket.ask(op)
  expect(again).toEqual({ ...first, replayed: true } as typeof first & object)
  const [other] = socket.ask({ ...op, records: [{ value: 2 }] })
  expect(other).toMatchObject({ op: 'error', id: 'p', problem: { code: 'key-conflict' } })
})

test('the WebSocket server pauses reading from a client that produces faster than the disk can write', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const socket = rig.connect()
  const records = [{ value: 'x'.repeat(900_000) }]
  let said = 0
  while (!socket.isPaused && said < 50) {
    socket.say({ op: 'produce', id: `p${said++}`, topic: 't', records })
  }
  expect(said).toBe(10)
  rig.settle()
  expect(socket.isPaused).toBe(false)
  expect(socket.of('produced').length).toBe(said)
})

test('the WebSocket server rejects an upgrade with the error "busy" if the connection limit is reached', async () => {
  const rig = new SubscriptionRig(1, 2)
  rig.connect()
  rig.connect()
  const server = { upgrade: () => true }
  const refused = rig.subscriptions.upgrade(new Request('http://x/v1/ws'), ANONYMOUS_CALLER, undefined, server)
  expect(refused).toMatchObject({ code: 'busy', numbers: { connectionsMax: 2 } })
})

test('the WebSocket server accepts only the naru.v1.json subprotocol and rejects an upgrade that offers subprotocols but not this one', () => {
  const rig = new SubscriptionRig()
  const ask = (offered: string | undefined): unknown => {
    let headers: unknown = 'no upgrade'
    const server = {
      upgrade: (_: Request, options: { headers?: unknown }) => {
        headers = options.headers
        return true
      },
    }
    return rig.subscriptions.upgrade(new Request('http://x/v1/ws'), ANONYMOUS_CALLER, offered, server)?.code ?? headers
  }
  expect(ask(undefined)).toBe(undefined)
  expect(ask('chat, naru.v1.json')).toEqual({ 'sec-websocket-protocol': 'naru.v1.json' })
  expect(ask('naru.v1.batch')).toBe('unsupported')
  expect(ask('naru.v1.json, bearer.c2VjcmV0')).toEqual({ 'sec-websocket-protocol': 'naru.v1.json' })
  expect(ask('chat')).toBe('malformed')
})
