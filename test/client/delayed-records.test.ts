// Tests the client's delayed records and record TTLs against the executable.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { NaruError, Producer } from '../../src/client/index.ts'
import { pollUntilTrue } from '../support/broker-process.ts'
import { BrokerFixture } from './broker-fixture.ts'
import { FaultyProxy } from './faulty-proxy.ts'

const WAIT_TIMEOUT_MS = 15_000

let fixture: BrokerFixture
let proxy: FaultyProxy
let producer: Producer

beforeAll(async () => {
  fixture = await BrokerFixture.start()
  proxy = new FaultyProxy(() => fixture.url)
  producer = new Producer({ brokers: proxy.url })
})

afterAll(async () => {
  await producer.close()
  await proxy.end()
  await fixture.end()
})

const waitForRecords = (topic: string, count: number): Promise<void> =>
  pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await fixture.stored(topic)).length >= count)

test('a delayed record is stored once despite lost responses and is delivered with its key, value and tags', async () => {
  await fixture.broker.call('PUT', '/v1/topics/later')
  let seen = 0
  proxy.fault = ({ url }) => (url.includes('/records') && seen++ % 2 === 0 ? { kind: 'lose-answer' } : null)
  const records = [{ value: { n: 2.5 }, key: 'k', tags: ['t'], headers: { h: 'v' } }, { value: new Uint8Array([0xff]) }]
  const kept = await Promise.all(records.map((record) => producer.schedule('later', { ...record, delayMs: 500 })))
  expect(new Set(kept.map(({ id }) => id)).size).toBe(records.length)
  proxy.fault = () => null
  await waitForRecords('later', records.length)
  const stored = await fixture.stored('later')
  expect(stored).toHaveLength(records.length)
  expect(stored).toContainEqual(expect.objectContaining({ value: { n: 2.5 }, key: 'k', tags: ['t'] }))
  expect(stored).toContainEqual(expect.objectContaining({ valueBase64: '/w==' }))
})

test('a scheduled record can be replaced or cancelled until it is delivered', async () => {
  await fixture.broker.call('PUT', '/v1/topics/called')
  const waiting = { deliverAt: Date.now() + 3_600_000, scheduleId: 'one' }
  for (const value of [1, 2])
    expect(await producer.schedule('called', { value, ...waiting })).toMatchObject({ id: 'one' })
  const { scheduled } = await fixture.broker.call<{ scheduled: object[] }>('GET', '/v1/topics/called/scheduled')
  expect(scheduled).toMatchObject([{ id: 'one', value: 2 }])
  await producer.cancel('called', 'one')
  const { id } = await producer.schedule('called', { value: 3, delayMs: 0 })
  await waitForRecords('called', 1)
  const late = await producer.cancel('called', id).catch((error: unknown) => error)
  expect(late).toBeInstanceOf(NaruError)
  expect(late).toMatchObject({ code: 'already-delivered' })
  expect(await fixture.stored('called')).toMatchObject([{ value: 3 }])
})

test('records expire after their TTL, including transactional ones, and send rejects a TTL of zero', async () => {
  const produce = async (topic: string, ttlMs: number): Promise<void> => {
    await fixture.broker.call('PUT', `/v1/topics/${topic}`)
    await producer.add(topic, { value: 1 })
    await producer.add(topic, { value: 2, ttlMs })
    await producer.add(topic, { value: 3 })
    await producer.flush()
    await producer.transaction((all) => all.add(topic, { value: 4, ttlMs }))
  }
  await produce('short', 1_500)
  // On a busy host the short TTL can elapse before a fetch, so read unexpired records from a second topic.
  const ttlMs = 3_600_000
  await produce('long', ttlMs)
  expect(await fixture.stored('long')).toMatchObject([
    { value: 1 },
    { value: 2, ttlMs },
    { value: 3 },
    { value: 4, ttlMs },
  ] as object[])
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await fixture.stored('short')).length === 2)
  expect((await fixture.stored('short')).map(({ value }) => value)).toEqual([1, 3])
  await expect(producer.send('short', { value: 5, ttlMs: 0 })).rejects.toMatchObject({ code: 'invalid-record' })
})
