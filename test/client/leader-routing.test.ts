// Tests how the producer finds and follows the partition leader. Two proxies in front of one broker simulate two
// brokers.

import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'bun:test'
import { Producer } from '../../src/client/index.ts'
import { BrokerFixture } from './broker-fixture.ts'
import { FaultyProxy, isBatchesRequest, notLeaderResponse, shuttingDownResponse } from './faulty-proxy.ts'

let fixture: BrokerFixture
let bootstrapProxy: FaultyProxy
let leader: FaultyProxy
let producer: Producer
let topicCount = 0
let topic = ''
/** The number of batch requests that each proxy received. */
let bootstrapBatchCount = 0
let leaderBatchCount = 0

beforeAll(async () => {
  fixture = await BrokerFixture.start()
})

beforeEach(async () => {
  topic = `led-${topicCount++}`
  await fixture.broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  bootstrapProxy = new FaultyProxy(() => fixture.url)
  leader = new FaultyProxy(() => fixture.url)
  bootstrapBatchCount = 0
  leaderBatchCount = 0
  leader.fault = (request) => {
    if (isBatchesRequest(request)) leaderBatchCount++
    return null
  }
})

afterEach(async () => {
  await producer.close().catch(() => {})
  await bootstrapProxy.end()
  await leader.end()
})

afterAll(() => fixture.end())

async function send(from: number, to: number): Promise<void> {
  for (let n = from; n < to; n++) await producer.send(topic, { value: n })
}

async function expectStored(count: number): Promise<void> {
  const values = (await fixture.stored(topic)).map(({ value }) => value)
  expect(values).toEqual(Array.from({ length: count }, (_, n) => n))
}

test('the producer follows a leader hint in a response, and returns to the bootstrap broker if that leader is down', async () => {
  bootstrapProxy.fault = (request) => {
    if (!isBatchesRequest(request)) return null
    bootstrapBatchCount++
    return { kind: 'name-leader', url: `${leader.url}/` }
  }
  producer = new Producer({ brokers: bootstrapProxy.url, lingerMs: 0 })
  await send(0, 10)
  expect([bootstrapBatchCount, leaderBatchCount]).toEqual([1, 9])
  await leader.end()
  await send(10, 12)
  expect(bootstrapBatchCount).toBeGreaterThan(1)
  await expectStored(12)
})

test('the producer follows a not-leader error with many batches in flight and stores each record once', async () => {
  bootstrapProxy.fault = (request) => {
    if (!isBatchesRequest(request)) return null
    bootstrapBatchCount++
    return { kind: 'refuse', response: notLeaderResponse(leader.url) }
  }
  producer = new Producer({ brokers: bootstrapProxy.url, lingerMs: 0, batchBytes: 100 })
  await Promise.all(Array.from({ length: 200 }, (_, value) => producer.send(topic, { value })))
  expect(bootstrapBatchCount).toBeLessThan(10)
  await expectStored(200)
})

test('the producer switches brokers when the cached leader responds with not-leader', async () => {
  bootstrapProxy.fault = (request) => {
    if (!isBatchesRequest(request)) return null
    bootstrapBatchCount++
    return { kind: 'name-leader', url: leader.url }
  }
  producer = new Producer({ brokers: bootstrapProxy.url, lingerMs: 0 })
  await send(0, 3)
  leader.fault = (request) =>
    isBatchesRequest(request) ? { kind: 'refuse', response: notLeaderResponse(bootstrapProxy.url) } : null
  bootstrapProxy.fault = () => null
  await send(3, 6)
  await expectStored(6)
})

test('the producer tries the next listed broker if a broker shuts down without naming a leader', async () => {
  bootstrapProxy.fault = (request) => {
    if (!isBatchesRequest(request)) return null
    bootstrapBatchCount++
    const response = shuttingDownResponse()
    response.headers.delete('retry-after')
    return { kind: 'refuse', response }
  }
  producer = new Producer({ brokers: [bootstrapProxy.url, leader.url], lingerMs: 0 })
  await send(0, 5)
  expect([bootstrapBatchCount, leaderBatchCount]).toEqual([1, 5])
  await expectStored(5)
})

test('the producer ignores a leader hint that is not an HTTP URL', async () => {
  bootstrapProxy.fault = (request) => {
    if (!isBatchesRequest(request)) return null
    bootstrapBatchCount++
    return { kind: 'name-leader', url: 'elsewhere:70' }
  }
  producer = new Producer({ brokers: bootstrapProxy.url, lingerMs: 0 })
  await send(0, 3)
  expect(bootstrapBatchCount).toBe(3)
  await expectStored(3)
})
