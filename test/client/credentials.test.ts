// Tests key functions, and how a consumer reacts when its key expires or is revoked.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Consumer, Producer, Worker } from '../../src/client/index.ts'
import { binaryPath, BrokerProcess, createScratchFolder } from '../support/broker-process.ts'

const { folder, remove } = createScratchFolder('credentials')
let broker: BrokerProcess
let adminKey: string

beforeAll(async () => {
  adminKey = (await Bun.spawn([binaryPath(), 'key', 'new'], { stdout: 'pipe' }).stdout.text()).trim()
  const keyFile = join(folder, 'admin.key')
  writeFileSync(keyFile, adminKey, { mode: 0o600 })
  broker = await BrokerProcess.start({ data: join(folder, 'data'), flags: ['--admin-key-file', keyFile] })
  await callAsAdmin('POST', '/v1/topics/orders/records', { value: 1 })
})
afterAll(async () => {
  await broker.kill()
  remove()
})

async function callAsAdmin(method: string, path: string, body?: object): Promise<unknown> {
  const headers = { authorization: `Bearer ${adminKey}`, 'content-type': 'application/json' }
  const response = await fetch(broker.url + path, {
    method,
    headers,
    body: body === undefined ? null : JSON.stringify(body),
  })
  if (!response.ok) throw new Error(await response.text())
  return response.json()
}

async function createReadKey(name: string): Promise<{ id: string; key: string }> {
  const grants = [{ actions: ['read'], topics: ['orders'] }]
  return (await callAsAdmin('POST', '/v1/keys', { name, grants })) as { id: string; key: string }
}

test('a producer and a worker use an async key function and retry if it rejects', async () => {
  let calls = 0
  const key = async (): Promise<string> => {
    await Bun.sleep(1)
    if (calls++ === 0) throw new Error('the token service is unavailable')
    return adminKey
  }
  await using producer = new Producer({ brokers: broker.url, key })
  await producer.send('jobs', { value: 'a' })
  await callAsAdmin('PUT', '/v1/topics/jobs/queues/q', {})
  const values: unknown[] = []
  const worker = new Worker({ brokers: broker.url, key, topic: 'jobs', queue: 'q' })
  await worker.run(({ value }) => {
    values.push(value)
    void worker.close()
  })
  expect(values).toEqual(['a'])
})

test('a key function that never resolves fails the request after its timeout', async () => {
  const key = (): Promise<string> => new Promise(() => {})
  const producer = new Producer({ brokers: broker.url, key, requestTimeoutMs: 20, deliveryTimeoutMs: 50 })
  const error: unknown = await producer.schedule('jobs', { value: 1, delayMs: 1 }).catch((thrown: unknown) => thrown)
  expect(error).toMatchObject({ message: expect.stringContaining('the key function did not finish') })
})

test('a consumer fails with token-invalid if its key function keeps returning a revoked key', async () => {
  const { id, key } = await createReadKey('stale')
  const consumer = new Consumer({ brokers: broker.url, key: () => key, topics: 'orders' })
  const failure = consumer.run(() => {}).catch((error: unknown) => error)
  await consumer.opened
  await callAsAdmin('DELETE', `/v1/keys/${id}`)
  expect(await failure).toMatchObject({ code: 'token-invalid', retryable: false })
})
