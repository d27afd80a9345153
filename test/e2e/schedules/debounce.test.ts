// Tests debounced records against the executable: over HTTP, a WebSocket, the client and the CLI, with a key that can
// only write to one topic, and under a quota.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Producer } from '../../../src/client/index.ts'
import { generateApiKey } from '../../../src/edge/auth/index.ts'
import { cryptoRandom } from '../../../src/edge/host/index.ts'
import { BrokerFixture } from '../../client/broker-fixture.ts'
import { FaultyProxy } from '../../client/faulty-proxy.ts'
import { createScratchFolder } from '../../support/broker-process.ts'

interface ApiResponse {
  status: number
  key: string
  scheduled: { deliverAt: number }[]
}

const QUOTA_BYTES_PER_S = 10_000
const HOUR_MS = 3_600_000
const admin = generateApiKey((bytes) => cryptoRandom.fill(bytes))
const scratch = createScratchFolder('debounce')
let fixture: BrokerFixture

async function call(key: string, method: string, path: string, body?: object): Promise<ApiResponse> {
  const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' }
  const response = await fetch(`${fixture.url}/v1/${path}`, { method, headers, body: JSON.stringify(body) })
  return { ...((await response.json()) as ApiResponse), status: response.status }
}

async function createWriter(topic: string): Promise<string> {
  await call(admin, 'PUT', `topics/${topic}`, {})
  return (await call(admin, 'POST', 'keys', { name: topic, grants: [{ actions: ['write'], topics: [topic] }] })).key
}

const listPending = async (topic: string) => (await call(admin, 'GET', `topics/${topic}/scheduled`)).scheduled

beforeAll(async () => {
  const file = join(scratch.folder, 'admin.key')
  writeFileSync(file, admin, { mode: 0o600 })
  fixture = await BrokerFixture.start([
    '--admin-key-file',
    file,
    '--quota-produce-bytes-per-s',
    String(QUOTA_BYTES_PER_S),
  ])
})

afterAll(async () => {
  await fixture.end()
  scratch.remove()
})

test('each transport replaces the pending record and keeps its deadline, with a key that can only write', async () => {
  const key = await createWriter('t')
  const first = await call(key, 'POST', 'topics/t/records?debounce=u&delay=1h&delayMax=1h', { value: 1 })
  const [{ deliverAt }] = first.scheduled
  const expectPending = async (value: unknown) =>
    expect(await listPending('t')).toMatchObject([{ value, debounce: 'u', deliverAt }])
  const fields = { debounce: 'u', delayMs: 2 * HOUR_MS }
  const second = await call(key, 'POST', 'topics/t/records', { value: 2, ...fields })
  expect(second).toMatchObject({ status: 202, scheduled: [{ deliverAt }] })
  await expectPending(2)

  const socket = new WebSocket(`${fixture.url.replace('http', 'ws')}/v1/ws`, {
    protocol: 'naru.v1.json',
    headers: { authorization: `Bearer ${key}` },
  })
  socket.onopen = () =>
    socket.send(JSON.stringify({ op: 'produce', id: 'a', topic: 't', records: [{ value: 3, ...fields }] }))
  const produced = await new Promise((resolve, reject) => {
    socket.onclose = reject
    socket.onmessage = ({ data }) => JSON.parse(data).id === 'a' && resolve(JSON.parse(data))
  })
  socket.close()
  expect(produced).toMatchObject({ op: 'produced', scheduled: [{ deliverAt }] })
  await expectPending(3)

  await using producer = new Producer({ brokers: fixture.url, key })
  expect(await producer.schedule('t', { value: 4, ...fields, delayMaxMs: 3 * HOUR_MS })).toMatchObject({ deliverAt })
  await expectPending(4)

  const [input, keyFile] = [join(scratch.folder, 'input'), join(scratch.folder, 'key')]
  writeFileSync(input, 'five\n')
  writeFileSync(keyFile, key, { mode: 0o600 })
  const flags = ['--debounce', 'u', '--delay', '2h', '--delay-max', '3h', '--key-file', keyFile]
  expect(await fixture.broker.cli('produce', 't', input, ...flags)).toMatchObject({ code: 0 })
  await expectPending('five')

  expect((await call(await createWriter('other'), 'DELETE', 'topics/t/scheduled/~debounce-u')).status).toBe(403)
  expect(await call(admin, 'GET', 'topics/t/scheduled/~debounce-u')).toMatchObject({ value: 'five' })
  await producer.cancel('t', '~debounce-u')
  expect(await listPending('t')).toEqual([])
})

test('a client retry succeeds and keeps the later change that has replaced its record', async () => {
  const key = await createWriter('retried')
  const proxy = new FaultyProxy(() => fixture.url)
  const fields = { debounce: 'u', delayMs: HOUR_MS }
  let attempts = 0
  proxy.fault = ({ url }) => {
    if (!url.includes('/records')) return null
    if (++attempts === 1) return { kind: 'lose-answer' }
    return { kind: 'hold-request', until: call(key, 'POST', 'topics/retried/records', { value: 2, ...fields }) }
  }
  const producer = new Producer({ brokers: proxy.url, key })
  expect(await producer.schedule('retried', { value: 1, ...fields })).toMatchObject({ deliverAt: null })
  await producer.close()
  await proxy.end()
  expect(await listPending('retried')).toMatchObject([{ value: 2 }])
})

test('a change that is invalid or exceeds the quota leaves the pending record unchanged', async () => {
  const key = await createWriter('limited')
  const send = (query: string, body: object) => call(key, 'POST', `topics/limited/records?${query}`, body)
  expect((await send('debounce=u&delay=1h', { value: 1 })).status).toBe(202)
  for (const query of [
    'debounce=u',
    'debounce=a%2fb&delay=1h',
    'delay=1h&delayMax=2h',
    'debounce=u&delay=1h&delayMax=1m',
  ])
    expect((await send(query, { value: 2 })).status).toBe(422)
  expect((await send('debounce=u&delay=1h', [{ value: 2 }, { value: 3 }])).status).toBe(422)
  expect((await send('debounce=large&delay=2h', { value: 'x'.repeat(90 * QUOTA_BYTES_PER_S) })).status).toBe(202)
  expect((await send('debounce=u&delay=1h', { value: 4 })).status).toBe(429)
  expect((await listPending('limited'))[0]).toMatchObject({ value: 1 })
})
