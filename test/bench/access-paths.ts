// Measures the cost of authentication by sending the same produce requests to an open broker and to one that requires
// an API key or a JWT.

import { exportJWK, generateKeyPair, SignJWT } from 'jose'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { generateApiKey } from '../../src/edge/auth/index.ts'
import { cryptoRandom } from '../../src/edge/host/index.ts'
import {
  type BenchContext,
  createBenchTopic,
  type BenchResultRow,
  BENCH_SEGMENT_BYTES,
  trimTopic,
} from './bench-world.ts'
import { compareVariants, type BenchVariant } from './comparison.ts'
import { encodeHttpRequest } from './load.ts'
import { rawRecordValue, RAW_RECORD_BYTES } from './payloads.ts'
import { startBroker } from './servers.ts'

const CONNECTIONS = 32
const GRANTS = [{ actions: ['read', 'write'], topics: ['*'] }]
const ISSUER = { issuer: 'https://id.example.org', audience: 'naru' }

export async function benchAuthentication(world: BenchContext): Promise<BenchResultRow[]> {
  const fileOf = (name: string, text: string): string => {
    const path = join(world.folder, name)
    writeFileSync(path, text, { mode: 0o600 })
    return path
  }
  const admin = generateApiKey((bytes) => cryptoRandom.fill(bytes))
  const { publicKey, privateKey } = await generateKeyPair('ES256')
  fileOf('keys.json', JSON.stringify({ keys: [{ ...(await exportJWK(publicKey)), alg: 'ES256', kid: 'a' }] }))
  const issuers = { corp: { ...ISSUER, jwks: 'keys.json', roles: 'roles' } }
  const asking = await startBroker(join(world.folder, 'asking'), [
    '--access',
    'required',
    '--admin-key-file',
    fileOf('admin.key', admin),
    '--jwt-file',
    fileOf('issuers.json', JSON.stringify({ issuers, roles: { shop: GRANTS } })),
  ])
  try {
    const ask = async <Answer>(method: string, path: string, body?: object): Promise<Answer> => {
      const headers = { authorization: `Bearer ${admin}`, 'content-type': 'application/json' }
      const answer = await fetch(asking.url + path, { method, headers, ...(body && { body: JSON.stringify(body) }) })
      if (!answer.ok) throw new Error(`${method} ${path}: ${answer.status} ${await answer.text()}`)
      return (await answer.json()) as Answer
    }
    const topic = await createBenchTopic(world)
    await ask('PUT', `/v1/topics/${topic}`, { partitions: 1, config: { segmentBytes: BENCH_SEGMENT_BYTES } })
    const { key } = await ask<{ key: string }>('POST', '/v1/keys', { name: 'shop', grants: GRANTS })
    const token = await new SignJWT({ roles: ['shop'] })
      .setProtectedHeader({ alg: 'ES256', kid: 'a' })
      .setSubject('shop')
      .setIssuer(ISSUER.issuer)
      .setAudience(ISSUER.audience)
      .setIssuedAt()
      .setExpirationTime('1h')
      .sign(privateKey)
    const path = `/v1/topics/${topic}/records`
    const shown = (name: string, bearer: string): BenchVariant => ({
      name,
      server: asking,
      connections: CONNECTIONS,
      requests: [encodeHttpRequest('POST', path, rawRecordValue, { authorization: `Bearer ${bearer}` })],
      tidy: async () => {
        const { highWatermark } = await ask<{ highWatermark: number }>('GET', `/v1/topics/${topic}/partitions/0`)
        await ask('POST', `/v1/topics/${topic}/trim`, { partition: 0, beforeOffset: highWatermark })
      },
    })
    const open: BenchVariant = {
      name: 'open',
      server: world.broker,
      connections: CONNECTIONS,
      requests: [encodeHttpRequest('POST', path, rawRecordValue)],
      tidy: () => trimTopic(world, topic),
    }
    const variants = [open, shown('key', key), shown('token', token)]
    const [free, byKey, byToken] = await compareVariants({ ...world, beside: null }, variants)
    const common = { recordsPerRequest: 1, payloadBytes: RAW_RECORD_BYTES }
    const against = (name: string, measured: typeof free): BenchResultRow => ({
      path: `single 100 B posts, n=${CONNECTIONS}: ${name}`,
      measured,
      ...common,
      against: 'no key',
      ratio: measured.requestsPerSecond / free.requestsPerSecond,
    })
    return [
      { path: `single 100 B posts, n=${CONNECTIONS}: authentication off`, measured: free, ...common },
      against('with an API key', byKey),
      against('with a JWT', byToken),
    ]
  } finally {
    await asking.kill()
  }
}
