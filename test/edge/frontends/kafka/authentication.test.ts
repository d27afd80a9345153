// Tests SASL with real API keys, and what happens to a connection when its key changes.

import { beforeEach, expect, test } from 'bun:test'
import { ALL_GRANTS, type Grant } from '../../../../src/core/foundation/access/index.ts'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import { type AccessCommand, ANONYMOUS_PRINCIPAL } from '../../../../src/core/cluster/metadata/index.ts'
import { generateApiKey, parseApiKey } from '../../../../src/edge/auth/index.ts'
import { ErrorCode } from '../../../../src/edge/frontends/kafka/protocol/errors.ts'
import type { ApiName } from '../../../../src/edge/frontends/kafka/protocol/frames.ts'
import { APIS } from '../../../../src/edge/frontends/kafka/protocol/messages.gen.ts'
import { SimRandom } from '../../../sim/random.ts'
import { DisconnectedError } from '../../../support/kafka/wire-client.ts'
import { errorOf, KafkaRig, override } from './kafka-rig.ts'

const random = new SimRandom(1, 'keys')
const newKey = (): string => generateApiKey((bytes) => random.fill(bytes))
const [adminKey, readerKey] = [newKey(), newKey()]
const reader = { by: `key:${parseApiKey(adminKey)!.id}`, id: parseApiKey(readerKey)!.id }

let rig: KafkaRig
const changeAccess = (command: AccessCommand) => rig.run(rig.broker.member.changeAccess(command))
const logIn = (key: string) => errorOf(rig.run(rig.client.authenticate(key)))

beforeEach(() => {
  rig = new KafkaRig().start().create('t')
  const create = (key: string, name: string, grants: readonly Grant[]) =>
    changeAccess({ kind: 'create-key', by: ANONYMOUS_PRINCIPAL, ...parseApiKey(key)!, name, grants, expiresAt: null })
  create(adminKey, 'admin', ALL_GRANTS)
  create(readerKey, 'reader', [{ actions: ['read'], topics: ['t'] }])
  changeAccess({ kind: 'set-access', by: reader.by, mode: 'required' })
})

test('without credentials, every request but the handshake closes the connection', () => {
  for (const api of Object.keys(APIS) as ApiName[])
    if (!/^(ApiVersions|Sasl)/.test(api)) expect(() => rig.send(api, {}), api).toThrow(DisconnectedError)
})

test.each([
  ['an unknown key', newKey()],
  ['the key of another principal', adminKey],
])('authenticating again with %s closes the connection', (_, key) => {
  const { client } = rig
  expect([logIn(readerKey), logIn(key)]).toEqual([null, 'SASL_AUTHENTICATION_FAILED'])
  rig.pass(100)
  expect(client.isClosed).toBe(true)
})

test('a credential needs a handshake with a known mechanism', () => {
  expect(rig.errorFrom('SaslAuthenticate', { authBytes: Buffer.from(`\0\0${readerKey}`) })).toBe('ILLEGAL_SASL_STATE')
  expect(() => rig.run(rig.client.authenticate(readerKey, 'GSSAPI'))).toThrow(DisconnectedError)
})

test('a bare frame is acknowledged only with a valid key', () => {
  const sendBare = (key: string): Buffer => {
    rig.send('SaslHandshake', { mechanism: 'PLAIN' }, 0)
    return rig.run(rig.client.exchange(Buffer.from([0, 0, 0, key.length + 2, 0, 0, ...Buffer.from(key)])))
  }
  expect(() => sendBare(newKey())).toThrow(DisconnectedError)
  expect(sendBare(readerKey)).toHaveLength(0)
})

test('an address that sends many invalid keys is throttled', () => {
  const attempts = Array.from({ length: 200 }, () => rig.listener.connect().authenticate(newKey()))
  expect(rig.run(Promise.all(attempts)).at(-1)!.errorMessage).toContain('Too many')
})

test('a broker without a lease does not call a key invalid', () => {
  using _ = override(rig.broker.member, { hasLease: false })
  expect(() => logIn(readerKey)).toThrow(DisconnectedError)
})

test.each([
  ['an anonymous client', null, limits.KAFKA_HANDSHAKE_BYTES_MAX],
  ['a reader', readerKey, limits.KAFKA_REQUEST_BYTES_MAX],
  ['a writer', adminKey, limits.KAFKA_PRODUCE_BYTES_MAX],
])('a Produce request above the limit of %s is not read', (_, key, bytesMax) => {
  const [{ client }, head] = [rig, Buffer.alloc(6)]
  if (key !== null) logIn(key)
  head.writeInt32BE(bytesMax + 1)
  client.write(head)
  rig.pass(100)
  expect(client.isClosed).toBe(true)
})

test('a client that never authenticates is disconnected', () => {
  const { client } = rig
  rig.send('ApiVersions', {})
  rig.pass(limits.KAFKA_STALL_MS + 2_000)
  expect(client.isClosed).toBe(true)
})

function fetchDuring(command: AccessCommand) {
  logIn(readerKey)
  const response = rig.client.fetch('t', 0, { maxWaitMs: 10_000 }).catch((error: unknown) => error)
  rig.pass(100)
  changeAccess(command)
  rig.produce('t', ['secret'])
  return rig.run(response)
}

test('a fetch returns no record if the grant is removed while it waits', () => {
  const response = fetchDuring({ kind: 'alter-key', ...reader, grants: [] })
  expect(response).toMatchObject({ errorCode: ErrorCode.TOPIC_AUTHORIZATION_FAILED, records: new Uint8Array(0) })
})

test('a fetch closes its connection if the key is revoked while it waits', () => {
  expect(fetchDuring({ kind: 'remove-key', ...reader })).toBeInstanceOf(DisconnectedError)
})

test('a connection ends with its key, and the client is told when', () => {
  changeAccess({ kind: 'alter-key', ...reader, expiresAt: rig.broker.nowMs() + 5_000 })
  expect(rig.run(rig.client.authenticate(readerKey)).sessionLifetimeMs).toBeWithin(1, 5_001)
  rig.pass(6_000)
  expect(() => rig.send('DescribeCluster', {})).toThrow(DisconnectedError)
})
