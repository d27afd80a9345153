// Tests user callbacks that throw. On every transport, the consumer's loop yields the preceding records and then throws
// the error, and the consumer shuts down cleanly.

import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { Consumer, type ConsumerOptions, NaruError, Producer, type Transport } from '../../src/client/index.ts'
import { pollUntilTrue } from '../support/broker-process.ts'
import { DisconnectingProxy } from '../support/disconnecting-proxy.ts'
import { BrokerFixture } from './broker-fixture.ts'
import { FaultyProxy, isBatchesRequest } from './faulty-proxy.ts'

const TRANSPORTS: readonly (readonly [string, Transport, boolean])[] = [
  ['websocket', 'websocket', false],
  ['events', 'events', false],
  ['poll', 'poll', false],
  ['a group over websocket', 'websocket', true],
  ['a group over poll', 'poll', true],
]
const WAIT_TIMEOUT_MS = 10_000

let fixture: BrokerFixture
let topicCount = 0

beforeAll(async () => {
  fixture = await BrokerFixture.start()
})

afterAll(() => fixture.end())

async function createTopicWithValues(values: readonly number[]): Promise<string> {
  const topic = `called-${topicCount++}`
  const records = values.map((value) => ({ value }))
  await fixture.broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  await fixture.broker.call('POST', `/v1/topics/${topic}/records`, { records })
  return topic
}

function createConsumer(
  topic: string,
  transport: Transport,
  isGroup: boolean,
  more: Partial<ConsumerOptions>,
): Consumer {
  const group = isGroup ? { group: `of-${topic}` } : {}
  return new Consumer({ brokers: fixture.url, topics: topic, transports: [transport], ...group, ...more })
}

/** Consumes until the loop ends. Returns the received values and the thrown error, if any. */
async function readAll(consumer: Consumer): Promise<{ values: unknown[]; thrown: unknown }> {
  const values: unknown[] = []
  try {
    for await (const { value } of consumer) values.push(value)
    return { values, thrown: null }
  } catch (thrown) {
    return { values, thrown }
  }
}

async function countGroupMembers(topic: string): Promise<number> {
  const { members } = await fixture.broker.call<{ members: unknown[] }>('GET', `/v1/groups/of-${topic}`)
  return members.length
}

describe.each(TRANSPORTS)('consumer callbacks: %s', (_, transport, isGroup) => {
  test('if parse throws, the consumer yields the preceding records and then throws that error', async () => {
    const topic = await createTopicWithValues([1, 2, 13, 4])
    let joins = 0
    const unlucky = new Error('13')
    const parse = (json: string): unknown => {
      if (json === '13') throw unlucky
      return JSON.parse(json)
    }
    const consumer = createConsumer(topic, transport, isGroup, {
      parse,
      onInterrupted: () => {
        joins++
      },
    })
    expect(await readAll(consumer)).toEqual({ values: [1, 2], thrown: unlucky })
    expect(joins).toBe(0)
    if (!isGroup) return
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await countGroupMembers(topic)) === 0)
    const next = await readAll(createConsumer(topic, transport, true, { parse }))
    expect(next).toEqual({ values: [], thrown: unlucky })
  })

  test('if parse throws undefined for the first record, the consumer yields no records and rethrows it', async () => {
    const topic = await createTopicWithValues([1])
    const parse = (): unknown => {
      throw undefined
    }
    expect(await readAll(createConsumer(topic, transport, isGroup, { parse }))).toEqual({
      values: [],
      thrown: undefined,
    })
  })

  test.each([['throws', false] as const, ['rejects', true] as const])(
    'if the onInterrupted callback %s, the consumer loop ends with the error from that callback',
    async (_name, isAsync) => {
      const topic = await createTopicWithValues([1, 2])
      const thrown = new Error('thrown by onInterrupted')
      let isCut = false
      const proxy = await DisconnectingProxy.start(fixture.broker.port)
      const consumer = new Consumer({
        brokers: `http://127.0.0.1:${proxy.port}`,
        topics: topic,
        transports: [transport],
        ...(isGroup ? { group: `of-${topic}` } : {}),
        onInterrupted: () => {
          isCut = true
          if (isAsync) return Promise.reject(thrown)
          throw thrown
        },
      })
      const reading = readAll(consumer)
      await consumer.opened
      await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
        if (!isCut) proxy.cutAll()
        return isCut
      })
      const { values, thrown: seen } = await reading
      expect(seen).toBe(thrown)
      expect([[], [1, 2]] as unknown[][]).toContainEqual(values)
      if (isGroup) expect(await countGroupMembers(topic)).toBe(0)
      proxy.stop()
    },
  )
})

test('an onReset callback that throws or rejects ends the consumer loop with its error', async () => {
  for (const isAsync of [false, true]) {
    const topic = await createTopicWithValues([1, 2, 3])
    await fixture.broker.call('POST', `/v1/topics/${topic}/trim`, { partition: 0, beforeOffset: 2 })
    const thrown = new Error('thrown by onReset')
    const consumer = new Consumer({
      brokers: fixture.url,
      topics: topic,
      partition: 0,
      from: '1',
      onReset: () => {
        if (isAsync) return Promise.reject(thrown)
        throw thrown
      },
    })
    expect(await readAll(consumer)).toEqual({ values: [], thrown })
  }
})

test('if onError throws, later batches are still sent and the next flush rethrows the error', async () => {
  const topic = await createTopicWithValues([])
  const proxy = new FaultyProxy(() => fixture.url)
  const thrown = new Error('thrown by onError')
  const producer = new Producer({
    brokers: proxy.url,
    idempotence: false,
    lingerMs: 0,
    onError: () => {
      throw thrown
    },
  })
  await producer.send(topic, { value: 1 })
  proxy.fault = (request) => (isBatchesRequest(request) ? { kind: 'lose-answer' } : null)
  const lost = await producer.send(topic, { value: 2 }).catch((error: unknown) => error)
  expect(lost).toBeInstanceOf(NaruError)
  proxy.fault = () => null
  expect((await producer.send(topic, { value: 3 })).partition).toBe(0)
  expect(await producer.flush().catch((error: unknown) => error)).toBe(thrown)
  await producer.close()
  await proxy.end()
})
