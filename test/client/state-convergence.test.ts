// Tests that a reader of state converges or is told to start again, and that settings which discard keys warn.

import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { z } from 'zod'
import { Consumer, KeyStore, type Transport } from '../../src/client/index.ts'
import type { BrokerProcess } from '../support/broker-process.ts'
import { ClusterProcesses } from '../support/cluster.ts'

let cluster: ClusterProcesses
let broker: BrokerProcess
let topicCount = 0

beforeAll(async () => {
  cluster = new ClusterProcesses()
  broker = await cluster.startBroker(1)
  await cluster.settled(1)
})

afterAll(() => cluster.end())

async function call(method: string, path: string, body?: object) {
  const headers = { 'content-type': 'application/json' }
  return (await fetch(`${broker.url}/v1/topics/${path}`, { method, headers, body: JSON.stringify(body) })).json()
}

async function newTopic(config: object) {
  const topic = `state-${topicCount++}`
  const { warnings } = await call('PUT', topic, { partitions: 1, config })
  return { topic, warnings, store: new KeyStore({ brokers: broker.url, topic }) }
}

test('a reader with a tag filter and a schema sees every write of a key store in call order', async () => {
  const { topic, store } = await newTopic({ keyIndex: 'on' })
  const tags = ['other', 'user:17']
  const etag = await store.put('a', 1, { tags, ttlMs: 3_600_000 })
  const onStateComplete = async () => {
    await Promise.all([
      // A compressing proxy changes the ETag in this way.
      store.put('a', 2, { tags, ifMatch: etag.replace(/"$/, '-gzip"') }),
      store.append('a', [3], { tags }),
      store.delete('a'),
    ])
    await store.delete('last', { tags })
  }
  const seen = []
  const options = { topics: topic, from: 'state', tags: ['user:17'], schema: z.number(), onStateComplete }
  for await (const { key, value, tombstone } of new Consumer({ brokers: broker.url, ...options })) {
    if (key === 'last') break
    seen.push(tombstone ? 'deleted' : value)
  }
  expect(seen).toEqual([1, 2, 3, 'deleted'])
})

describe('after compaction has passed an unread tombstone', () => {
  let topic: string
  let cursor: string
  let socket: WebSocket
  const messages: { op: string; sub?: string; records?: { key: string }[] }[] = []
  const send = (op: object): void => socket.send(JSON.stringify(op))
  const STALLED = {
    fresh: { from: 'state' },
    filtered: { from: 'state', keys: ['a', 'end'] },
    log: { from: 'earliest' },
  }

  async function waitForKey(id: string, key: string): Promise<void> {
    while (!messages.some(({ sub, records }) => sub === id && records?.some((one) => one.key === key)))
      await Bun.sleep(10)
  }

  afterAll(() => socket.close())

  beforeAll(async () => {
    const created = await newTopic({ keyIndex: 'on', cleanup: 'compact', deleteRetentionMs: 0, segmentBytes: 1 << 20 })
    topic = created.topic
    await created.store.put('a', 1)
    socket = new WebSocket(`${broker.url.replace('http', 'ws')}/v1/ws`, 'naru.v1.json')
    socket.onmessage = ({ data }) => messages.push(JSON.parse(data))
    await new Promise((resolve) => (socket.onopen = resolve))
    for (const [id, start] of Object.entries(STALLED)) {
      send({ op: 'subscribe', id, topics: [topic], credit: { records: 2, bytes: 1e7 }, ...start })
      await waitForKey(id, 'a')
    }
    while (messages.filter(({ op }) => op === 'state-complete').length < 2) await Bun.sleep(10)
    // This record uses up the credit.
    await created.store.put('a', 2)
    while (messages.filter(({ op }) => op === 'records').length < 6) await Bun.sleep(10)
    cursor = (await call('GET', `${topic}/records?from=state`)).cursor
    await created.store.delete('a')
    for (let i = 0; i < 5; i++) await created.store.put('filler', crypto.getRandomValues(new Uint8Array(600_000)))
    while ((await call('GET', `${topic}/records?from=state&cursor=${cursor}&limit=1`)).code !== 'diverged')
      await Bun.sleep(100)
  })

  test('a reader of the log can still resume, and so can a reader of the current state', async () => {
    expect((await call('GET', `${topic}/records?cursor=${cursor}&limit=1`)).records).toHaveLength(1)
    const latest = await call('GET', `${topic}/records?from=latest`)
    await call('PUT', `${topic}/keys/b`, {})
    expect((await call('GET', `${topic}/records?from=state&cursor=${latest.cursor}`)).records).toHaveLength(1)
  })

  test('an open subscription to the state gets one reset before its next record, and one to the log gets none', async () => {
    // A lag of under a second is not checked.
    await Bun.sleep(1_000)
    await call('PUT', `${topic}/keys/end`, {})
    messages.length = 0
    for (const [id, { from }] of Object.entries(STALLED)) {
      send({ op: 'credit', sub: id, records: 100, bytes: 0 })
      await waitForKey(id, 'end')
      const ops = messages.filter(({ sub, op }) => sub === id && op !== 'position').map(({ op }) => op)
      expect([id, ops.lastIndexOf('reset')]).toEqual([id, from === 'state' ? 0 : -1])
    }
  })

  test.each<Transport>(['websocket', 'events', 'poll'])(
    'a consumer over %s is warned before its first record',
    async (transport) => {
      const codes: string[] = []
      const options = { brokers: broker.url, topics: topic, from: 'state', cursor, transports: [transport] }
      const consumer = new Consumer({ ...options, onWarning: ({ code }) => codes.push(code) })
      await consumer.run(() => void consumer.close())
      expect(codes).toContain('diverged')
    },
  )
})

test.each([
  ['retentionMs=9999999', (topic: string) => call('PATCH', topic, { config: { retentionMs: 9_999_999 } })],
  ['retentionBytes=', (topic: string) => call('PATCH', topic, { config: { retentionBytes: 1 << 30 } })],
  ['deleteDone', (topic: string) => call('PUT', `${topic}/queues/q`, { deleteDone: true })],
])('an index and %s warn in either order', async (text, discard) => {
  const index = (topic: string) => call('PATCH', topic, { config: { keyIndex: 'on' } })
  for (const [first, second] of [
    [index, discard],
    [discard, index],
  ]) {
    const { topic } = await newTopic({ retentionMs: -1 })
    expect((await first(topic)).warnings).toBeUndefined()
    expect((await second(topic)).warnings).toEqual([expect.stringContaining(text)])
  }
})

test('an index warns of a stated retention and of keys that a new partition has moved', async () => {
  expect((await newTopic({ keyIndex: 'on', retentionMs: 86_400_000 })).warnings).toEqual([
    expect.stringContaining('cleanup=keys'),
  ])
  const { topic } = await newTopic({ retentionMs: -1 })
  await call(
    'POST',
    `${topic}/records`,
    Array.from({ length: 50 }, (_, value) => ({ key: `k${value}`, value })),
  )
  await call('POST', `${topic}/partitions`, { count: 3 })
  const { warnings } = await call('PATCH', topic, { config: { keyIndex: 'on' } })
  expect(warnings).toEqual([expect.stringContaining('another partition')])
})
