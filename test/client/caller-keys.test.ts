// A call is sent with its caller's key, also if a key function returns another one for a concurrent call.

import { afterAll, beforeAll, expect, spyOn, test } from 'bun:test'
import { AsyncLocalStorage } from 'node:async_hooks'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { JobQueue, KeyStore, type NaruError } from '../../src/client/index.ts'
import { BrokerProcess, createScratchFolder, runCli, waitUntil } from '../support/broker-process.ts'

const { folder, remove } = createScratchFolder('caller-keys')
const callerKey = new AsyncLocalStorage<string>()
const KEY_FUNCTIONS = [
  ['sync', () => callerKey.getStore()!],
  ['async', () => Promise.resolve().then(() => callerKey.getStore()!)],
] as const
let broker: BrokerProcess
let allowed: string
let refused: string

beforeAll(async () => {
  allowed = (await runCli(['key', 'new'])).out.trim()
  writeFileSync(join(folder, 'admin.key'), allowed, { mode: 0o600 })
  const flags = ['--admin-key-file', join(folder, 'admin.key')]
  broker = await BrokerProcess.start({ data: join(folder, 'data'), flags })
  const grants = [{ actions: ['read'], topics: ['other'] }]
  refused = (await callAsAdmin('POST', '/v1/keys', { name: 'other', grants })).key
})
afterAll(async () => {
  await broker.kill()
  remove()
})

async function callAsAdmin(method: string, path: string, body: object): Promise<{ key: string }> {
  const headers = { authorization: `Bearer ${allowed}`, 'content-type': 'application/json' }
  const response = await fetch(broker.url + path, { method, headers, body: JSON.stringify(body) })
  if (!response.ok) throw new Error(await response.text())
  return response.json() as never
}

function callWith(key: string, call: () => Promise<unknown>): Promise<string> {
  return callerKey.run(key, call).then(
    () => 'done',
    ({ code }: NaruError) => code,
  )
}

test.each(KEY_FUNCTIONS)("concurrent adds keep their order and their callers' keys (%s)", async (name, key) => {
  await using queue = new JobQueue<number>(`mixed-${name}`, { brokers: broker.url, key })
  const keys = [allowed, refused, refused, allowed, allowed, refused, allowed]
  const outcomes = await Promise.all(keys.map((one, n) => callWith(one, () => queue.add(n))))
  expect(outcomes).toEqual(keys.map((one) => (one === allowed ? 'done' : 'not-allowed')))
  const stored = await callerKey.run(allowed, () => queue.list({ state: 'waiting' }))
  expect(stored.map(({ value }) => value)).toEqual([0, 3, 4, 6])
})

test.each(KEY_FUNCTIONS)('adds with equal keys share requests, and close waits for them (%s)', async (name, key) => {
  const queue = new JobQueue<number>(`equal-${name}`, { brokers: broker.url, key })
  using requests = spyOn(globalThis, 'fetch')
  const adds = Array.from({ length: 100 }, (_, n) => callWith(allowed, () => queue.add(n)))
  await queue.close()
  expect(new Set(await Promise.all(adds))).toEqual(new Set(['done']))
  expect(requests.mock.calls.length).toBeLessThan(10)
})

test('an add whose key function fails neither joins nor fails the request of another caller', async () => {
  const key = (): string => callerKey.getStore() ?? JSON.parse('no caller')
  await using queue = new JobQueue<number>('failing', { brokers: broker.url, key, timeoutMs: 2_000, onWarning() {} })
  const add = (): Promise<string> => callWith(allowed, () => queue.add(1))
  const outcomes = await Promise.all([add(), queue.add(2).catch(({ code }: NaruError) => code), add()])
  expect(outcomes).toEqual(['done', 'unreachable', 'done'])
})

test.each(KEY_FUNCTIONS)('a wait for a result shares a subscription only with equal keys (%s)', async (name, key) => {
  const topic = `results-${name}`
  await callAsAdmin('PUT', `/v1/topics/${topic}`, { config: { keyIndex: 'on' } })
  using cleanup = new DisposableStack()
  const store = cleanup.adopt(new KeyStore({ brokers: broker.url, key, topic }), (one) => one.close())
  using frames = spyOn(WebSocket.prototype, 'send')
  const wait = () => store.waitForResult({ topic: 'jobs', queue: 'jobs', id: 'a' }, { waitMs: Infinity })
  // The first waits use up the long polls.
  const keys = [...Array.from({ length: 50 }, () => allowed), refused, allowed]
  const outcomes = Promise.all(keys.map((one) => callWith(one, wait)))
  await waitUntil(() => frames.mock.calls.length > 0)
  await callerKey.run(allowed, () => store.put('jobs:jobs:a', { status: 'completed', value: 1 }))
  expect(await outcomes).toEqual(keys.map((one) => (one === allowed ? 'done' : 'not-allowed')))
  expect(new Set(frames.mock.contexts).size).toBeLessThan(10)
})

test('a wait whose subscription has an expired key subscribes again with the renewed one', async () => {
  await callAsAdmin('PUT', '/v1/topics/renewed', { config: { keyIndex: 'on' } })
  const [grants, expiresAt] = [[{ actions: ['read'], topics: ['renewed'] }], Date.now() + 3_000]
  const stale = [(await callAsAdmin('POST', '/v1/keys', { name: 'expiring', grants, expiresAt })).key]
  await waitUntil(() => Date.now() > expiresAt)
  const key = (): string => callerKey.getStore() ?? stale.pop() ?? allowed
  using cleanup = new DisposableStack()
  const store = cleanup.adopt(new KeyStore({ brokers: broker.url, key, topic: 'renewed' }), (one) => one.close())
  using frames = spyOn(WebSocket.prototype, 'send')
  const wait = (id: string) => store.waitForResult({ topic: 'jobs', queue: 'jobs', id }, { waitMs: Infinity })
  for (let polls = 0; polls < 32; polls++) void callWith(allowed, () => wait('other'))
  const result = wait('a')
  await waitUntil(() => frames.mock.calls.some(([frame]) => typeof frame === 'string' && frame.includes('jobs:jobs:a')))
  await callerKey.run(allowed, () => store.put('jobs:jobs:a', { status: 'completed', value: 1 }))
  expect(await result).toMatchObject({ value: 1 })
})
