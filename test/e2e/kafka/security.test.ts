// Tests TLS, SASL and grants on the Kafka port.

import { afterAll, expect, test } from 'bun:test'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect } from 'node:tls'
import { exportJWK, generateKeyPair, SignJWT } from 'jose'
import type { ApiName } from '../../../src/edge/frontends/kafka/protocol/frames.ts'
import { APIS } from '../../../src/edge/frontends/kafka/protocol/messages.gen.ts'
import { errorOf } from '../../edge/frontends/kafka/kafka-rig.ts'
import { randomRequest } from '../../edge/frontends/kafka/random-requests.ts'
import { SimRandom } from '../../sim/random.ts'
import { BrokerProcess, createScratchFolder, runCli, waitUntil } from '../../support/broker-process.ts'
import { decodeBatches, encodeBatch } from '../../support/kafka/batches.ts'
import { startSecuredBroker } from '../../support/kafka/secured-broker.ts'
import { addPartitionsRequest, firstError } from '../../support/kafka/transactions.ts'
import { DisconnectedError, kafkaPortOf, WireClient } from '../../support/kafka/wire-client.ts'
import { TestCertificateAuthority } from '../http/certificate-authority.ts'

const cleanup = new AsyncDisposableStack()
afterAll(() => cleanup.disposeAsync())
const { folder } = cleanup.adopt(createScratchFolder('kafka-security'), ({ remove }) => remove())
const { privateKey, publicKey } = await generateKeyPair('ES256')
writeFileSync(join(folder, 'keys.json'), JSON.stringify({ keys: [await exportJWK(publicKey)] }))
const jwtFile = join(folder, 'issuers.json')
writeFileSync(jwtFile, JSON.stringify({ issuers: { corp: { issuer: 'corp', audience: 'naru', jwks: 'keys.json' } } }))
const { broker, port, authority, ca, adminKey, call } = await startSecuredBroker(cleanup, ['--jwt-file', jwtFile])
await call('PUT', '/v1/topics/orders', { partitions: 1, config: { writerHeader: 'on' } })

const GRANTS = [{ actions: ['read', 'write'], topics: ['orders'] }]
const PROTECTED_APIS = (Object.keys(APIS) as ApiName[]).filter((api) => !/^(ApiVersions|Sasl)/.test(api))
const createKey = (name: string) => call<{ id: string; key: string }>('POST', '/v1/keys', { name, grants: GRANTS })
const failureOf = (promise: Promise<unknown>): Promise<unknown> =>
  promise.then(
    () => null,
    (error: unknown) => error,
  )

async function logIn(secret: string): Promise<WireClient> {
  const client = cleanup.use(WireClient.connect(port, { ca }))
  expect(errorOf(await client.authenticate(secret))).toBeNull()
  return client
}

test.each(PROTECTED_APIS)('%s without credentials closes the connection', async (api) => {
  expect(await failureOf(WireClient.connect(port, { ca }).send(api, {}))).toBeInstanceOf(DisconnectedError)
})

test('a wrong API key is rejected, and a revoked one ends its open connection', async () => {
  const { id, key } = await createKey('revoked')
  expect(errorOf(await WireClient.connect(port, { ca }).authenticate(`${key}x`))).toBe('SASL_AUTHENTICATION_FAILED')
  const client = await logIn(key)
  await call('DELETE', `/v1/keys/${id}`)
  expect(await failureOf(client.fetch('orders', 0))).toBeInstanceOf(DisconnectedError)
})

test('an API key cannot see, end or fence the transaction of another', async () => {
  const [owner, other] = await Promise.all(['owner', 'other'].map(async (name) => logIn((await createKey(name)).key)))
  const named = { transactionalId: 'shared', transactionTimeoutMs: 120_000 }
  const session = { ...named, ...(await owner.send('InitProducerId', named)) }
  expect(
    errorOf(firstError(await owner.send('AddPartitionsToTxn', addPartitionsRequest(session, 'orders', [])))),
  ).toBeNull()
  expect((await other.send('ListTransactions', {})).transactionStates).toEqual([])
  const describe = async (client: WireClient) =>
    errorOf(firstError(await client.send('DescribeTransactions', { transactionalIds: ['shared'] })))
  expect([await describe(other), await describe(await logIn(adminKey))]).toEqual(['TRANSACTIONAL_ID_NOT_FOUND', null])
  expect(errorOf(await other.send('EndTxn', session))).toBe('INVALID_PRODUCER_ID_MAPPING')
  expect(errorOf(await other.send('InitProducerId', named))).toBeNull()
  expect(errorOf(await owner.send('EndTxn', { ...session, committed: true }))).toBeNull()
})

test('no request shows or changes a topic or group for which the API key has no grant', async () => {
  // The random requests mostly name the topic and the group `a`.
  await call('PUT', '/v1/topics/a', { partitions: 1, config: { retentionMs: 987_654_321 } })
  await call('POST', '/v1/topics/secret/records', { value: 'x' })
  const admin = await logIn(adminKey)
  await admin.produce('a', encodeBatch(['secret', 'secret', 'secret']))
  const topics = [{ name: 'a', partitions: [{ committedOffset: 3, committedMetadata: 'secret' }] }]
  for (const groupId of ['a', 'secret'])
    await waitUntil(
      async () => (await admin.send('OffsetCommit', { groupId, topics })).topics[0].partitions[0].errorCode === 0,
    )
  const describeAll = async () => [
    await admin.send('Metadata', { topics: null }),
    await admin.send('DescribeConfigs', {
      resources: [{ resourceType: 2, resourceName: 'a', configurationKeys: null }],
    }),
    await admin.fetch('a', 0),
    await admin.send('ListGroups', {}),
    await admin.send('OffsetFetch', { groups: [{ groupId: 'a', topics: null }] }),
  ]
  const before = await describeAll()
  const [{ key }, random] = [await createKey('narrow'), new SimRandom(1, 'grants')]
  let client = await logIn(key)
  for (const api of PROTECTED_APIS) {
    for (let run = 0; run < 50; run++) {
      if (client.isClosed) client = await logIn(key)
      const request = { ...randomRequest(api, random), acks: -1, maxWaitMs: 0 }
      const response = await client
        .send(api, request, random.int(APIS[api].versionMin, APIS[api].versionMax))
        .catch(String)
      const text = JSON.stringify(response, (_, value) =>
        value?.type === 'Buffer' || value instanceof Uint8Array ? String(Buffer.from(value)) : value,
      )
      expect(text, api).not.toMatch(/secret|987654321|"offset":3/)
    }
  }
  expect(await describeAll()).toEqual(before)
})

test('a static member with a new API key retries until its predecessor is gone, which only an operator can force', async () => {
  const grants = [{ actions: ['consume'], groups: ['static'] }]
  const connectAs = async (name: string) =>
    logIn((await call<{ key: string }>('POST', '/v1/keys', { name, grants })).key)
  const [before, after] = [await connectAs('before'), await connectAs('after')]
  const member = { groupId: 'static', groupInstanceId: 'pod-0', sessionTimeoutMs: 600_000, rebalanceTimeoutMs: 100 }
  const joinAs = (client: WireClient) =>
    client.send('JoinGroup', { ...member, protocolType: 'app', protocols: [{ name: 'p' }] })
  const removeAs = async (client: WireClient) =>
    errorOf((await client.send('LeaveGroup', { ...member, members: [member] })).members[0])
  await before.send('FindCoordinator', { coordinatorKeys: [member.groupId] })
  expect(errorOf(await before.send('SyncGroup', { ...member, ...(await joinAs(before)) }))).toBeNull()
  expect(errorOf(await joinAs(after))).toBe('COORDINATOR_LOAD_IN_PROGRESS')
  expect([await removeAs(after), await removeAs(await logIn(adminKey))]).toEqual(['GROUP_AUTHORIZATION_FAILED', null])
  expect(errorOf(await joinAs(after))).toBeNull()
})

test('the broker sets the writer header, whatever the client sends', async () => {
  const { id, key } = await createKey('writer')
  const client = await logIn(key)
  const { baseOffset } = await client.produce(
    'orders',
    encodeBatch([{ value: 'x', headers: [['naru-writer', 'someone']] }]),
  )
  const [{ headers }] = decodeBatches((await client.fetch('orders', baseOffset)).records).records
  expect(headers).toEqual([['naru-writer', expect.stringContaining(id)]])
})

test.each(['PLAIN', 'OAUTHBEARER'])(
  'with %s, a JWT sets the session lifetime, which only its subject can extend',
  async (mechanism) => {
    using client = WireClient.connect(port, { ca })
    const authenticate = async (sub: string, lifetime: string) => {
      const token = new SignJWT({ iss: 'corp', aud: 'naru', sub, naru: GRANTS }).setProtectedHeader({ alg: 'ES256' })
      return client.authenticate(await token.setExpirationTime(lifetime).sign(privateKey), mechanism)
    }
    expect((await authenticate('ann', '10m')).sessionLifetimeMs).toBeWithin(500_000, 700_000)
    expect((await authenticate('ann', '20m')).sessionLifetimeMs).toBeWithin(1_100_000, 1_300_000)
    expect(errorOf(await client.produce('orders', encodeBatch(['x'])))).toBeNull()
    expect(errorOf(await authenticate('bob', '10m'))).toBe('SASL_AUTHENTICATION_FAILED')
  },
)

test('after a reload, new connections get the new certificate and open ones continue', async () => {
  const client = await logIn(adminKey)
  await authority.sign('broker', 'renewed')
  process.kill(broker.pid, 'SIGHUP')
  const servedName = () =>
    new Promise((resolve, reject) => {
      const socket = connect({ host: '127.0.0.1', port, ca }, () => {
        resolve(socket.getPeerCertificate().subject.CN)
        socket.end()
      }).on('error', reject)
    })
  await waitUntil(async () => (await servedName()) === 'renewed')
  expect(errorOf(await client.produce('orders', encodeBatch(['x'])))).toBeNull()
})

test('with --tls-client-ca, only a client with a certificate from that authority is served', async () => {
  const [server, trusted] = [await authority.sign('mutual', 'localhost'), await authority.sign('client', 'client')]
  const untrusted = await (await TestCertificateAuthority.make(folder, 'other')).sign('client', 'client')
  const flags = [
    '--kafka-port',
    '0',
    '--tls-cert',
    server.cert,
    '--tls-key',
    server.key,
    '--tls-client-ca',
    authority.path,
  ]
  const mutual = cleanup.adopt(BrokerProcess.spawn({ data: join(folder, 'mutual'), flags }), (one) => one.kill())
  await waitUntil(() => kafkaPortOf(mutual) > 0)
  const attempt = async (files?: typeof trusted) => {
    const identity = files && { cert: readFileSync(files.cert), key: readFileSync(files.key) }
    using client = WireClient.connect(kafkaPortOf(mutual), { ca, ...identity })
    return await failureOf(client.send('Metadata', {}))
  }
  expect(await attempt(trusted)).toBeNull()
  expect(await attempt(untrusted)).toBeInstanceOf(DisconnectedError)
  expect(await attempt()).toBeInstanceOf(DisconnectedError)
})

test('a port that is taken stops the start', async () => {
  const { code, out, err } = await runCli([
    'serve',
    '--data',
    join(folder, 'taken'),
    '--port',
    '0',
    '--kafka-port',
    String(port),
  ])
  expect([code > 0, out + err]).toEqual([true, expect.stringContaining('(--kafka-port)')])
})
