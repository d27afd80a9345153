// Tests `from=state`, `KeyStore` and `naru value` on two brokers, so that some partitions are remote.

import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { Consumer, type ConsumerOptions, KeyStore, type Transport } from '../../src/client/index.ts'
import { type BrokerProcess, waitUntil } from '../support/broker-process.ts'
import { ClusterProcesses } from '../support/cluster.ts'

let cluster: ClusterProcesses
let brokers: BrokerProcess[]
let topicCount = 0

beforeAll(async () => {
  cluster = new ClusterProcesses()
  brokers = [await cluster.startBroker(1), await cluster.startBroker(2)]
  await cluster.settled(1)
})

afterAll(() => cluster.end())

async function newStore(partitions = 3) {
  const topic = `state-${topicCount++}`
  await brokers[0].call('PUT', `/v1/topics/${topic}`, { partitions, config: { keyIndex: 'on' } })
  const store = new KeyStore({ brokers: brokers[1].url, topic })
  // Waits until the second broker serves every partition.
  await Array.fromAsync(store.list())
  return { topic, store }
}

/** Returns the keys and values up to the marker. */
async function readState(options: Omit<ConsumerOptions, 'brokers'>): Promise<unknown[]> {
  const onStateComplete = () => void consumer.close()
  const consumer: Consumer = new Consumer({ brokers: brokers[0].url, from: 'state', onStateComplete, ...options })
  return (await Array.fromAsync(consumer)).map(({ key, value }) => `${key as string}=${value as string}`).sort()
}

describe.each<Transport>(['websocket', 'events', 'poll'])('over %s', (transport) => {
  const transports = [transport]

  test('applying the records gives the state, despite concurrent writes and a new connection for each batch', async () => {
    const { topic } = await newStore()
    const model = new Map<unknown, unknown>()
    const log = new Map<number, number[]>()
    let seed = 1
    const random = (below: number) => (seed = (seed * 48_271) % 2_147_483_647) % below
    const write = async (count: number) => {
      const records = Array.from({ length: count }, () => {
        const key = `k${random(900)}`
        if (random(4) === 0) return (model.delete(key), { key, tombstone: true })
        const value = `${seed}`.padEnd(1_500)
        return (model.set(key, value), { key, value })
      })
      await brokers[0].call('POST', `/v1/topics/${topic}/records`, { records })
    }
    await write(1_500)

    const view = new Map<unknown, unknown>()
    const changes = new Map<number, number[]>()
    const resumedInState: string[] = []
    let markers = 0
    let position: { from: string } | { cursor: string } = { from: 'state' }
    let atMarker = new Map<unknown, unknown>()
    let completeAt = ''
    const connect = (broker: BrokerProcess): Consumer => {
      const onStateComplete = () => void (markers++, (atMarker = new Map(view)))
      const options = { topics: topic, transports, prefetchRecords: 150, onStateComplete }
      return new Consumer({ brokers: broker.url, ...options, ...position })
    }
    const apply = ({ key, value, tombstone }: { key?: unknown; value?: unknown; tombstone?: boolean }) =>
      tombstone === true ? view.delete(key) : view.set(key, value)
    for (let turn = 0; completeAt === ''; turn++) {
      for await (const { records, cursor } of connect(brokers[turn % 2]).batches()) {
        records.forEach(apply)
        position = { cursor }
        if (cursor.includes('_s.')) resumedInState.push(cursor)
        else completeAt = cursor
        // A poll has its marker in the same response as the last records.
        if (completeAt === '' || markers > 0) break
        await write(30)
      }
      await write(30)
    }
    expect([markers, resumedInState.length > 2, atMarker.size > 400]).toEqual([1, true, true])

    await write(30)
    const rest = await brokers[0].call<{ records: { partition: number; offset: number }[] }>(
      'GET',
      `/v1/topics/${topic}/records?until=latest&cursor=${(position as { cursor: string }).cursor.split('~')[0]}`,
    )
    const add = (to: typeof log, { partition, offset }: (typeof rest.records)[0]) =>
      to.set(partition, [...(to.get(partition) ?? []), offset])
    for (const record of rest.records) add(log, record)
    let left = rest.records.length
    for await (const record of connect(brokers[1])) {
      apply(record)
      add(changes, record)
      if (--left === 0) break
    }
    expect([markers, changes]).toEqual([1, log])
    expect(Object.fromEntries(view as Map<string, unknown>)).toEqual(Object.fromEntries(model as Map<string, unknown>))
  })

  test('sends the marker on an empty topic, omits old and deleted values, and applies key filters and tickets', async () => {
    const { topic, store } = await newStore()
    expect(await readState({ topics: topic, transports })).toEqual([])
    for (const [key, value] of ['a1', 'b1', 'c1', 'a2']) await store.put(key, value)
    await store.delete('c')
    expect(await readState({ topics: topic, transports })).toEqual(['a=2', 'b=1'])
    expect(await readState({ topics: topic, transports, recordKeys: ['a', 'c'] })).toEqual(['a=2'])
    const { ticket } = await brokers[0].call<{ ticket: string }>('POST', '/v1/tickets', {
      topics: [topic],
      subject: 'ann',
      keys: ['b'],
    })
    expect(await readState({ topics: topic, transports, ticket })).toEqual(['b=1'])
  })

  test('returns the keys whose newest record has a tag, for a tag filter and for a ticket', async () => {
    const { topic } = await newStore()
    for (const [key, value, tag] of ['a1x', 'b1x', 'c1y', 'd1y', 'b2y', 'c2x'])
      await brokers[0].call('PUT', `/v1/topics/${topic}/keys/${key}?tag=${tag}`, value)
    expect(await readState({ topics: topic, transports, tags: ['x'] })).toEqual(['a=1', 'c=2'])
    expect(await readState({ topics: topic, transports, tags: ['none'] })).toEqual([])
    const { ticket } = await brokers[0].call<{ ticket: string }>('POST', '/v1/tickets', {
      topics: [topic],
      subject: 'ann',
      tags: ['y'],
    })
    expect(await readState({ topics: topic, transports, ticket })).toEqual(['b=2', 'd=1'])
  })

  test('resets and reads the state again if, and only if, a new ticket has other tags', async () => {
    const { topic } = await newStore()
    for (const tag of ['north', 'east', 'south'])
      await brokers[0].call('PUT', `/v1/topics/${topic}/keys/${tag}?tag=${tag}`, 1)
    let tags = ['north', 'east']
    const state = new Set<unknown>()
    const events: string[] = []
    await using consumer = new Consumer({
      brokers: brokers[0].url,
      topics: topic,
      from: 'state',
      transports,
      ticket: async () =>
        (await brokers[0].call<{ ticket: string }>('POST', '/v1/tickets', { topics: [topic], subject: topic, tags }))
          .ticket,
      onReset: ({ reason }) => (state.clear(), void events.push(reason)),
      onStateComplete: () => void events.push([...state].map(String).sort().join()),
    })
    void consumer.run(({ records }) => records.forEach(({ key }) => state.add(key)))
    await waitUntil(async () => events.length === 1)
    tags = ['east', 'north']
    await consumer.renewTicket()
    tags = ['north', 'south']
    await brokers[0].call('POST', '/v1/tickets/revoke', { subject: topic })
    await waitUntil(async () => events.length >= 3)
    tags = ['east']
    await consumer.renewTicket()
    await waitUntil(async () => events.length >= 5)
    expect(events).toEqual(['east,north', 'filter-changed', 'north,south', 'filter-changed', 'east'])
  })

  test('resumes at a saved cursor only with a ticket for the same tags, and otherwise reads the state again', async () => {
    const { topic } = await newStore()
    for (const tag of ['north', 'south']) await brokers[0].call('PUT', `/v1/topics/${topic}/keys/${tag}?tag=${tag}`, 1)
    const read = async (tags: string[], cursor?: string) => {
      const request = { topics: [topic], subject: topic, tags }
      const { ticket } = await brokers[0].call<{ ticket: string }>('POST', '/v1/tickets', request)
      const events: unknown[] = []
      const onReset = ({ reason }: { reason: string }) => void events.push(reason)
      const options = { brokers: brokers[0].url, topics: topic, from: 'state', transports, ticket, cursor, onReset }
      await using consumer = new Consumer(options)
      let saved = ''
      void consumer.run((batch) => {
        events.push(...batch.records.map(({ key }) => key))
        saved = batch.cursor
      })
      await brokers[0].call('PUT', `/v1/topics/${topic}/keys/end?tag=${tags[0]}`, 1)
      await waitUntil(async () => events.includes('end') && consumer.cursor?.includes('~') === true)
      return { events: events.filter((event) => event !== 'end'), cursors: [saved, consumer.cursor!] }
    }
    const { cursors } = await read(['north'])
    for (const cursor of cursors.filter((one) => one !== '')) {
      expect((await read(['north'], cursor)).events).toEqual([])
      expect((await read(['south'], cursor)).events.map(String).sort()).toEqual(['filter-changed', 'south'])
    }
  })

  test.each([
    [{ tags: ['north'] }, { tags: ['south'] }, ['south']],
    [{ recordKeys: ['north', 'end'] }, { recordKeys: ['south', 'end'] }, ['south']],
    [{}, { tags: ['south'] }, ['south']],
    [{ tags: ['north'] }, {}, ['north', 'south']],
  ])('resets if a cursor that was saved with %j is resumed with %j', async (first, second, expected) => {
    const { topic, store } = await newStore(1)
    for (const key of ['north', 'south']) await store.put(key, 1, { tags: [key] })
    let ends = 0
    const read = async (filter: object, cursor?: string) => {
      const end = ++ends
      await store.put('end', end, { tags: ['north', 'south'] })
      const events: unknown[] = []
      const onReset = ({ reason }: { reason: string }) => void events.push(reason)
      const options = { brokers: brokers[0].url, topics: topic, from: 'state', transports, cursor, onReset }
      await using consumer = new Consumer({ ...options, ...filter })
      let isAtEnd = false
      void consumer.run(({ records }) => {
        events.push(...records.map(({ key }) => key).filter((key) => key !== 'end'))
        isAtEnd ||= records.some(({ key, value }) => key === 'end' && value === end)
      })
      await waitUntil(async () => isAtEnd && consumer.cursor !== null)
      return { events, cursor: consumer.cursor! }
    }
    const { cursor } = await read(first)
    expect((await read(first, cursor)).events).toEqual([])
    expect((await read(second, cursor)).events).toEqual(['filter-changed', ...expected])
  })

  test('skips a trimmed start of the log without reporting a reset', async () => {
    const { topic, store } = await newStore(1)
    for (const [key, value] of ['a1', 'b1']) await store.put(key, value)
    await brokers[0].call('POST', `/v1/topics/${topic}/trim`, { partition: 0, beforeOffset: 1 })
    const onReset = () => expect.unreachable()
    expect(await readState({ topics: topic, transports, onReset })).toEqual(['b=1'])
  })

  test('fails on a topic without the index and on several topics', async () => {
    await brokers[0].call('PUT', '/v1/topics/plain', {})
    const failure = (topics: string[]) => readState({ topics, transports }).catch((error: unknown) => error)
    expect(await failure(['plain'])).toMatchObject({ code: 'key-index-off' })
    expect(await failure(['plain', 'other'])).toMatchObject({ code: 'invalid' })
  })
})

test('rejects from=state where no marker can be sent', async () => {
  const { topic } = await newStore(1)
  for (const path of ['records?until=latest&', 'records?follow=true&', 'partitions/0/batches?', 'search?key=a&']) {
    const response = await fetch(`${brokers[0].url}/v1/topics/${topic}/${path}from=state`)
    expect([path, response.status, await response.text()]).toEqual([path, 422, expect.stringContaining('from=state')])
  }
  expect(() => new Consumer({ brokers: brokers[0].url, topics: topic, group: 'g', from: 'state' })).toThrow('"group"')
})

test('a key store writes on a condition, waits for changes and lists keys', async () => {
  const { store } = await newStore()
  const failure = (write: Promise<unknown>) => write.catch(({ code }: { code: string }) => code)
  expect(await store.get('..', { waitMs: 10 })).toBeNull()
  const etag = await store.put('..', { n: 1 }, { ifAbsent: true })
  const entry = (await store.get('..'))!
  expect(entry).toMatchObject({ value: { n: 1 }, etag, offset: 0 })
  expect(await failure(store.put('..', 2, { ifAbsent: true }))).toBe('precondition-failed')
  expect(await store.get('..', { changedFrom: entry, waitMs: 10 })).toBe(entry)
  const changed = store.get('..', { changedFrom: entry, waitMs: 60_000 })
  const appended = await store.append('..', [2, 'three'], { ifMatch: etag })
  expect(await changed).toMatchObject({ value: 'three', etag: appended, offset: 2 })
  expect(await failure(store.delete('..', { ifMatch: etag }))).toBe('precondition-failed')
  await store.put('bytes', Uint8Array.of(255, 0))
  expect((await store.get('bytes'))?.value).toEqual(Uint8Array.of(255, 0))
  await store.delete('..', { ifMatch: appended })
  expect((await Array.fromAsync(store.list())).map(({ key }) => key)).toEqual(['bytes'])
})

test('naru value writes on a condition, and reads and lists keys', async () => {
  const { topic } = await newStore(1)
  const value = (command: string, ...args: string[]) => brokers[0].cli('value', command, topic, ...args)
  const etag = (await value('put', 'a/b', 'one')).out.trim()
  expect(await value('put', 'a/b', 'two', '--if-absent')).toMatchObject({ code: 1, err: expect.stringContaining(etag) })
  expect((await value('get', 'a/b', '--etag')).out).toBe(`${etag}\none`)
  expect(JSON.parse((await value('list', '--json')).out)).toMatchObject([{ key: 'a/b', etag }])
  expect((await value('delete', 'a/b', '--if-match', etag.slice(1, -1))).code).toBe(0)
  expect((await value('get', 'a/b')).code).toBe(1)
})

test.each([
  [404, null],
  [304, { value: 'old', etag: '"1"', partition: 0, offset: 0 }],
])('a key store keeps waiting if a stopping broker ends the wait with %d', async (status, changedFrom) => {
  const responses = [
    Response.json({ code: 'key-not-found', outcome: 'none', retryable: false, status }, { status }),
    new Response('new', { headers: { 'naru-offset': '1' } }),
  ]
  using server = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: () => responses.shift()! })
  const store = new KeyStore({ brokers: server.url.origin, topic: 't' })
  expect(await store.get('k', { waitMs: 60_000, changedFrom })).toMatchObject({ value: 'new' })
})
