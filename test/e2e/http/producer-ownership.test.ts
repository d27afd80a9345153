// Tests that a client cannot take over the producer id of another client, even if it knows the id and its epoch.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { exportJWK, generateKeyPair, SignJWT } from 'jose'
import { generateApiKey, parseApiKey } from '../../../src/edge/auth/index.ts'
import { deriveProducerEpoch } from '../../../src/edge/auth/proof.ts'
import { cryptoRandom } from '../../../src/edge/host/index.ts'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'

interface Producer {
  producerId: number
  producerEpoch: number
}

const { folder, remove } = createScratchFolder('producer-ownership')
const admin = generateApiKey((bytes) => cryptoRandom.fill(bytes))
const grants = [{ actions: ['write'], topics: ['orders'] }]
const { privateKey, publicKey } = await generateKeyPair('ES256')
let broker: BrokerProcess

async function send<Answer>(key: string, method: string, path: string, body: object = {}): Promise<Answer> {
  const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' }
  return (await (await fetch(broker.url + path, { method, headers, body: JSON.stringify(body) })).json()) as Answer
}

/** Produces one record, and returns the error code or `stored`. */
async function produce(key: string, { producerId, producerEpoch }: Producer, sequence: number): Promise<string> {
  const headers = {
    authorization: `Bearer ${key}`,
    'producer-id': String(producerId),
    'producer-epoch': String(producerEpoch),
    'producer-seq': String(sequence),
  }
  const response = await fetch(`${broker.url}/v1/topics/orders/partitions/0/records`, {
    method: 'POST',
    headers,
    body: 'x',
  })
  return ((await response.json()) as { code?: string }).code ?? 'stored'
}

const createKey = (name: string): Promise<{ id: string; key: string }> =>
  send(admin, 'POST', '/v1/keys', { name, grants })

beforeAll(async () => {
  const [adminFile, jwtFile] = [join(folder, 'admin.key'), join(folder, 'issuers.json')]
  writeFileSync(adminFile, admin, { mode: 0o600 })
  writeFileSync(join(folder, 'keys.json'), JSON.stringify({ keys: [await exportJWK(publicKey)] }))
  writeFileSync(jwtFile, JSON.stringify({ issuers: { corp: { issuer: 'corp', audience: 'naru', jwks: 'keys.json' } } }))
  const flags = ['--admin-key-file', adminFile, '--jwt-file', jwtFile]
  broker = await BrokerProcess.start({ data: join(folder, 'data'), flags })
  await send(admin, 'PUT', '/v1/topics/orders', { partitions: 1 })
})
afterAll(async () => {
  await broker.kill()
  remove()
})

test('a client cannot fence the producer of another API key with an epoch derived from its own key', async () => {
  const [owner, other] = [await createKey('owner'), await createKey('other')]
  let producer: Producer
  let derived: number
  // Only a higher epoch fences, which is the case for half of the producer ids.
  do {
    producer = await send(owner.key, 'POST', '/v1/producers')
    derived = deriveProducerEpoch(parseApiKey(other.key)!.hash, producer.producerId)
  } while (derived <= producer.producerEpoch)
  expect([
    await produce(owner.key, producer, 0),
    await produce(other.key, { ...producer, producerEpoch: derived }, 0),
    await produce(owner.key, producer, 1),
  ]).toEqual(['stored', 'not-allowed', 'stored'])
})

test('after an API key is rotated, a producer keeps its id while the previous secret is still valid', async () => {
  const { id, key } = await createKey('rotated')
  const producer = await send<Producer>(key, 'POST', '/v1/producers')
  const rotated = await send<{ key: string }>(admin, 'POST', `/v1/keys/${id}/rotate`, { overlapMs: 600_000 })
  expect([await produce(key, producer, 0), await produce(rotated.key, producer, 1)]).toEqual(['stored', 'stored'])
})

test("a JWT subject cannot raise the epoch of another subject's producer", async () => {
  const [ann, bob] = await Promise.all(
    ['ann', 'bob'].map((sub) =>
      new SignJWT({ iss: 'corp', aud: 'naru', sub, naru: grants })
        .setProtectedHeader({ alg: 'ES256' })
        .setExpirationTime('10m')
        .sign(privateKey),
    ),
  )
  const producer = await send<Producer>(ann, 'POST', '/v1/producers')
  expect([
    await produce(ann, producer, 0),
    await produce(bob, { ...producer, producerEpoch: producer.producerEpoch + 1 }, 0),
    await produce(ann, producer, 1),
  ]).toEqual(['stored', 'not-allowed', 'stored'])
})
