// Tests that each operation on a WebSocket is authorized separately.

import { expect, test } from 'bun:test'
import type { Grant } from '../../../../src/core/foundation/access/index.ts'
import { AuthenticatedCaller, parseApiKey, generateApiKey } from '../../../../src/edge/auth/index.ts'
import { SubscriptionRig } from './subscription-rig.ts'

const notAllowedError = (action: string, resource: object): object => ({
  op: 'error',
  id: 'x',
  problem: { code: 'not-allowed', outcome: 'none', action, resource },
})

test('a socket allows only the operations that its caller is granted, and each error names the missing permission', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('orders')
  rig.createTopic('secret')
  const secret = rig.broker.image.topicNamed('secret')!.id
  const grants = [{ actions: ['read', 'write', 'consume'], topics: ['orders'], groups: ['billing'] }] as const
  const socket = rig.connect(AuthenticatedCaller.fixed('key:abcdefghijkl', grants, false))
  const asks: readonly [ask: object, answer: object][] = [
    [{ op: 'subscribe', topics: ['secret'] }, notAllowedError('read', { topic: 'secret' })],
    [{ op: 'subscribe', topics: ['orders', 'secret'] }, notAllowedError('read', { topic: 'secret' })],
    [
      { op: 'subscribe', topics: ['orders'], group: 'other', member: 'm' },
      notAllowedError('consume', { group: 'other' }),
    ],
    [
      { op: 'subscribe', topics: ['secret'], group: 'billing', member: 'm' },
      notAllowedError('read', { topic: 'secret' }),
    ],
    [{ op: 'receive', topic: 'orders', queue: 'mail' }, notAllowedError('consume', { group: 'mail' })],
    [{ op: 'produce', topic: 'secret', records: [{ value: 1 }] }, notAllowedError('write', { topic: 'secret' })],
    [
      { op: 'produce', topic: 'orders', records: [{ value: 1 }] },
      { op: 'produced', id: 'x' },
    ],
    [
      { op: 'subscribe', topics: ['orders'] },
      { op: 'subscribed', id: 'x' },
    ],
    [
      { op: 'commit', sub: 'x', offsets: [{ topic: 'secret', partition: 0, nextOffset: 0 }] },
      notAllowedError('describe', { topic: 'secret' }),
    ],
    [
      { op: 'subscribe', id: 'member', topics: ['orders'], group: 'billing', member: 'm' },
      { op: 'subscribed', id: 'member' },
    ],
    [{ op: 'commit', sub: 'member', cursor: `${secret}_0.0.0` }, notAllowedError('describe', { topic: secret })],
  ]
  for (const [ask, answer] of asks) {
    socket.messages.length = 0
    socket.say({ id: 'x', ...ask })
    rig.settle()
    expect(socket.messages[0]).toMatchObject(answer)
  }
})

const BY_ANONYMOUS = { by: 'anonymous' } as const
const READ_GRANTS: readonly Grant[] = [{ actions: ['read'], topics: ['a', 'b'] }]

/**
 * Creates an API key and enables authentication on the rig's broker. Returns the key id and a caller authenticated with
 * it.
 */
function createKeyAndCaller(
  rig: SubscriptionRig,
  expiresAt: number | null = null,
): { id: string; caller: AuthenticatedCaller } {
  const made = [READ_GRANTS, [{ actions: ['access'], cluster: true }] as const].map((grants, i) => {
    const text = generateApiKey((bytes) => bytes.fill(i + 1))
    const end = i === 0 ? expiresAt : null
    const create = {
      kind: 'create-key',
      ...BY_ANONYMOUS,
      ...parseApiKey(text)!,
      name: 'x',
      grants,
      expiresAt: end,
    } as const
    expect(rig.clock.run(rig.broker.member.changeAccess(create)).kind).toBe('key')
    return { id: parseApiKey(text)!.id, text }
  })
  const close = { kind: 'set-access', by: `key:${made[1].id}`, mode: 'required' } as const
  expect(rig.clock.run(rig.broker.member.changeAccess(close)).kind).toBe('access')
  return { id: made[0].id, caller: rig.gate.authenticate(`Bearer ${made[0].text}`) as AuthenticatedCaller }
}

test('reducing the permissions of a key ends the affected subscriptions immediately, and revoking the key closes the socket', () => {
  const rig = new SubscriptionRig()
  for (const topic of ['a', 'b']) rig.createTopic(topic)
  const { id, caller } = createKeyAndCaller(rig)
  const socket = rig.connect(caller)
  for (const topic of ['a', 'b']) socket.say({ op: 'subscribe', id: topic, topics: [topic] })
  rig.settle()
  socket.messages.length = 0
  const admin = { by: `key:${parseApiKey(generateApiKey((bytes) => bytes.fill(2)))!.id}` }
  const narrowed = { kind: 'alter-key', id, ...admin, grants: [{ actions: ['read'], topics: ['a'] }] } as const
  rig.clock.run(rig.broker.member.changeAccess(narrowed))
  rig.settle()
  expect(socket.messages).toMatchObject([{ op: 'error', sub: 'b', problem: { code: 'not-allowed' } }])
  expect(socket.closed).toBeNull()
  rig.clock.run(rig.broker.member.changeAccess({ kind: 'remove-key', id, ...admin }))
  rig.settle()
  expect(socket.closed).toEqual({ code: 4401, reason: 'token-invalid' })
})

test('a broker that loses its lease from the controller closes authenticated WebSockets with code 1013', () => {
  const rig = new SubscriptionRig()
  const { caller } = createKeyAndCaller(rig)
  let hasLease = true
  Object.defineProperty(rig.broker.member, 'hasLease', { get: () => hasLease })
  const socket = rig.connect(caller)
  rig.pass(1_000)
  expect(socket.closed).toBeNull()
  hasLease = false
  rig.pass(1_000)
  expect(socket.closed).toEqual({ code: 1013, reason: 'no-leader' })
})

test('a socket closes with 4401 when its key expires', () => {
  const rig = new SubscriptionRig()
  const { caller } = createKeyAndCaller(rig, rig.broker.nowMs() + 10_000)
  const socket = rig.connect(caller)
  rig.pass(9_000)
  expect(socket.closed).toBeNull()
  rig.pass(1_001)
  expect(socket.closed).toEqual({ code: 4401, reason: 'token-expired' })
})
