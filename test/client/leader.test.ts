// Tests how the producer finds and follows the partition leader. Two proxies in front of one broker simulate two
// brokers.

import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'bun:test'
import { Producer } from '../../src/client/index.ts'
import { BrokerWorld } from './broker-world.ts'
import { FaultyProxy, isBatches, notLeader, shuttingDown } from './faulty-proxy.ts'

let world: BrokerWorld
let first: FaultyProxy
let leader: FaultyProxy
let producer: Producer
let topicCount = 0
let topic = ''
/** The number of batch requests that each proxy received. */
let atFirst = 0
let atLeader = 0

beforeAll(async () => {
  world = await BrokerWorld.start()
})

beforeEach(async () => {
  topic = `led-${topicCount++}`
  await world.broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  first = new FaultyProxy(() => world.url)
  leader = new FaultyProxy(() => world.url)
  atFirst = 0
  atLeader = 0
  leader.fault = (request) => {
    if (isBatches(request)) atLeader++
    return null
  }
})

afterEach(async () => {
  await producer.close().catch(() => {})
  await first.end()
  await leader.end()
})

afterAll(() => world.end())

async function send(from: number, to: number): Promise<void> {
  for (let n = from; n < to; n++) await producer.send(topic, { value: n })
}

async function expectStored(count: number): Promise<void> {
  const values = (await world.stored(topic)).map(({ value }) => value)
  expect(values).toEqual(Array.from({ length: count }, (_, n) => n))
}

test('the producer follows a leader hint in a response, and returns to the bootstrap broker if that leader is down', async () => {
  first.fault = (request) => {
    if (!isBatches(request)) return null
    atFirst++
    return { kind: 'name-leader', url: `${leader.url}/` }
  }
  producer = new Producer({ brokers: first.url, lingerMs: 0 })
  await send(0, 10)
  expect([atFirst, atLeader]).toEqual([1, 9])
  await leader.end()
  await send(10, 12)
  expect(atFirst).toBeGreaterThan(1)
  await expectStored(12)
})

test('the producer follows a not-leader error with many batches in flight and stores each record once', async () => {
  first.fault = (request) => {
    if (!isBatches(request)) return null
    atFirst++
    return { kind: 'refuse', response: notLeader(leader.url) }
  }
  producer = new Producer({ brokers: first.url, lingerMs: 0, batchBytes: 100 })
  await Promise.all(Array.from({ length: 200 }, (_, value) => producer.send(topic, { value })))
  expect(atFirst).toBeLessThan(10)
  await expectStored(200)
})

test('the producer switches brokers when the cached leader responds with not-leader', async () => {
  first.fault = (request) => {
    if (!isBatches(request)) return null
    atFirst++
    return { kind: 'name-leader', url: leader.url }
  }
  producer = new Producer({ brokers: first.url, lingerMs: 0 })
  await send(0, 3)
  leader.fault = (request) => (isBatches(request) ? { kind: 'refuse', response: notLeader(first.url) } : null)
  first.fault = () => null
  await send(3, 6)
  await expectStored(6)
})

test('the producer tries the next listed broker if a broker shuts down without naming a leader', async () => {
  first.fault = (request) => {
    if (!isBatches(request)) return null
    atFirst++
    const response = shuttingDown()
    response.headers.delete('retry-after')
    return { kind: 'refuse', response }
  }
  producer = new Producer({ brokers: [first.url, leader.url], lingerMs: 0 })
  await send(0, 5)
  expect([atFirst, atLeader]).toEqual([1, 5])
  await expectStored(5)
})

test('the producer ignores a leader hint that is not an HTTP URL', async () => {
  first.fault = (request) => {
    if (!isBatches(request)) return null
    atFirst++
    return { kind: 'name-leader', url: 'elsewhere:70' }
  }
  producer = new Producer({ brokers: first.url, lingerMs: 0 })
  await send(0, 3)
  expect(atFirst).toBe(3)
  await expectStored(3)
})
