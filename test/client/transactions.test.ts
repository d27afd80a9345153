// Tests client transactions against the executable. A transaction is visible atomically, and a group processes each
// input exactly once despite lost responses, rejected requests and removed members.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { Consumer, type ConsumerOptions, NaruError, Producer, type ProducerOptions } from '../../src/client/index.ts'
import { pollUntilTrue } from '../support/broker-process.ts'
import { BrokerFixture } from './broker-fixture.ts'
import { type ProxyFault, FaultyProxy } from './faulty-proxy.ts'

const WAIT_TIMEOUT_MS = 15_000

let fixture: BrokerFixture
let proxy: FaultyProxy
let producer: Producer
let topicCount = 0

beforeAll(async () => {
  fixture = await BrokerFixture.start()
  proxy = new FaultyProxy(() => fixture.url)
  producer = new Producer({ brokers: fixture.url })
})

afterAll(async () => {
  await producer.close()
  await proxy.end()
  await fixture.end()
})

async function newTopic(partitions = 1): Promise<string> {
  const topic = `topic-${topicCount++}`
  await fixture.broker.call('PUT', `/v1/topics/${topic}`, { partitions })
  return topic
}

async function valuesIn(topic: string): Promise<unknown[]> {
  return (await fixture.stored(topic)).map(({ value }) => value)
}

/** Creates a producer whose transaction requests fail as `fault` specifies for each request number. */
function createFaultyProducer(
  fault: (nth: number) => ProxyFault | null,
  options: Partial<ProducerOptions> = {},
): Producer {
  let seen = 0
  proxy.fault = ({ method, url }) => (method === 'POST' && url.endsWith('/v1/records') ? fault(seen++) : null)
  return new Producer({ brokers: proxy.url, ...options })
}

async function expectNaruError(promise: Promise<unknown>): Promise<NaruError> {
  const error = await promise.then(
    () => null,
    (thrown: unknown) => thrown,
  )
  expect(error).toBeInstanceOf(NaruError)
  return error as NaruError
}

test('a transaction stores its records exactly as send would store them', async () => {
  const [a, b] = [await newTopic(), await newTopic()]
  const records = [
    { key: 'ann', value: { price: 2.5, text: '"배" \u{1f6a2}' }, headers: { trace: 'a"b' }, tags: ['vip'] },
    { key: new Uint8Array([0xff, 0]), value: new Uint8Array([1, 2, 0xfe]), timestamp: 1_700_000_000_000 },
    { value: null },
    { json: '[1.0,12345678901234567890]' },
    { key: 'bob', tombstone: true },
  ] as const
  for (const record of records) await producer.send(a, record)
  const count = await producer.transaction((all) => {
    for (const record of records) all.add(b, { ...record, partition: 0 })
    return records.length
  })
  expect(count).toBe(5)
  const textOf = async (topic: string): Promise<string> => {
    const answer = await fetch(`${fixture.url}/v1/topics/${topic}/records`, {
      headers: { accept: 'application/x-ndjson' },
    })
    return (await answer.text()).replaceAll(/"(appendedAt|timestamp)":"?[0-9T:.Z-]+"?/g, '')
  }
  expect(await textOf(b)).toBe(await textOf(a))
})

test('a transaction creates missing topics unless createTopics is false', async () => {
  const [a, b] = [`created-${topicCount++}`, `created-${topicCount++}`]
  const add = (by: Producer): Promise<void> =>
    by.transaction((all) => {
      for (const topic of [a, b]) all.add(topic, { value: topic, partition: 0 })
    })
  const careful = new Producer({ brokers: fixture.url, createTopics: false })
  expect(await expectNaruError(add(careful))).toMatchObject({ code: 'unknown-topic', outcome: 'none' })
  await careful.close()
  await add(producer)
  expect([await valuesIn(a), await valuesIn(b)]).toEqual([[a], [b]])
})

test('a transaction writes nothing if its callback throws or one of its records is rejected', async () => {
  const topic = await newTopic()
  const thrown = producer.transaction((all) => {
    all.add(topic, { value: 1 })
    throw new RangeError('no')
  })
  expect(await thrown.catch((error: unknown) => error)).toBeInstanceOf(RangeError)
  const refused = producer.transaction((all) => {
    all.add(topic, { value: 1 })
    all.add(topic, { value: 2, partition: 7 })
  })
  expect(await expectNaruError(refused)).toMatchObject({ code: 'unknown-partition', outcome: 'none' })
  const small = new Producer({ brokers: fixture.url, bufferBytes: 1_000 })
  const large = small.transaction((all) => {
    for (let n = 0; n < 100; n++) all.add(topic, { value: 'a text of some length' })
  })
  expect(await expectNaruError(large)).toMatchObject({ code: 'body-too-large', outcome: 'none' })
  await small.close()
  expect(await expectNaruError(small.transaction(() => {}))).toMatchObject({ code: 'closed' })
  expect(await valuesIn(topic)).toEqual([])
})

test('a transaction is retried until its outcome is known and is applied once', async () => {
  const topic = await newTopic()
  const unlucky = createFaultyProducer((nth) => {
    if (nth % 3 === 0) return { kind: 'lose-answer' }
    return nth % 3 === 1 ? { kind: 'refuse', response: new Response('lost on the way', { status: 502 }) } : null
  })
  for (let n = 0; n < 4; n++) await unlucky.transaction((all) => all.add(topic, { value: n }))
  expect(await valuesIn(topic)).toEqual([0, 1, 2, 3])
  expect(unlucky.metrics).toMatchObject({ recordsAcknowledged: 4, requests: 12, retries: 8 })
  await unlucky.close()
})

test('a transaction fails with an unknown outcome if no response arrives within the delivery timeout', async () => {
  const topic = await newTopic()
  const unlucky = createFaultyProducer(() => ({ kind: 'lose-answer' }), { deliveryTimeoutMs: 200 })
  const lost = unlucky.transaction((all) => all.add(topic, { value: 1 }))
  expect(await expectNaruError(lost)).toMatchObject({ code: 'delivery-timeout', outcome: 'unknown', retryable: true })
  expect(await valuesIn(topic)).toEqual([1])
  await unlucky.close()
})

// Consume-transform-produce with `Consumer.transact`.

interface RunningDoubler {
  readonly consumer: Consumer
  readonly done: Promise<void>
}

/** Starts a transactional consumer that reads numbers from `from` and writes each one, doubled, to `to`. */
function startDoubler(
  from: string,
  to: string,
  by: Producer,
  options: Partial<ConsumerOptions> = {},
  work: (n: number, topic: string) => Promise<void> | void = () => {},
): RunningDoubler {
  const group = `of-${from}`
  const consumer = new Consumer({ brokers: fixture.url, topics: from, group, prefetchRecords: 20, ...options })
  const done = consumer.transact(by, async ({ records }, all) => {
    for (const { value, topic } of records) {
      await work(value as number, topic)
      all.add(to, { value: 2 * (value as number) })
    }
  })
  return { consumer, done }
}

async function createInputAndOutput(count: number, partitions: number): Promise<[string, string]> {
  const [from, to] = [await newTopic(partitions), await newTopic(2)]
  for (let n = 0; n < count; n++) await producer.add(from, { key: `k${n}`, value: n })
  await producer.flush()
  return [from, to]
}

async function waitForZeroLag(from: string): Promise<void> {
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    type Described = { partitions: { lag: number | null }[] }
    const { partitions } = await fixture.broker.call<Described>('GET', `/v1/groups/of-${from}`)
    return partitions.length > 0 && partitions.every(({ lag }) => lag === 0)
  })
}

async function expectEachOnce(to: string, count: number): Promise<void> {
  const numbers = (await valuesIn(to)).map(Number).sort((a, b) => a - b)
  expect(numbers).toEqual(Array.from({ length: count }, (_, n) => 2 * n))
}

test('consumer.transact writes exactly one output per input record despite lost responses and a group rebalance', async () => {
  const [from, to] = await createInputAndOutput(200, 4)
  const unlucky = createFaultyProducer((nth) => (nth % 2 === 0 ? { kind: 'lose-answer' } : null))
  const first = startDoubler(from, to, unlucky)
  const second = startDoubler(from, to, unlucky)
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await valuesIn(to)).length > 50)
  void first.consumer.close()
  await first.done
  await waitForZeroLag(from)
  void second.consumer.close()
  await second.done
  await expectEachOnce(to, 200)
  await unlucky.close()
})

test("transact resumes from the group's committed offsets after a transaction with an unknown outcome", async () => {
  const [from, to] = await createInputAndOutput(60, 2)
  const told: string[] = []
  const unlucky = createFaultyProducer((nth) => (nth < 3 ? { kind: 'lose-answer' } : null), {
    deliveryTimeoutMs: 150,
  })
  const onInterrupted = (error: unknown): void => void told.push(String(error))
  const { consumer, done } = startDoubler(from, to, unlucky, { onInterrupted })
  await waitForZeroLag(from)
  void consumer.close()
  await done
  await expectEachOnce(to, 60)
  expect(told.join()).toContain('timed out after 150 ms')
  await unlucky.close()
})

test('transact rereads its input if the transaction is rejected because the member was removed', async () => {
  const [from, to] = await createInputAndOutput(30, 1)
  const kept = { isRemoved: false }
  const { consumer, done } = startDoubler(from, to, producer, {}, async () => {
    if (kept.isRemoved) return
    kept.isRemoved = true
    type Described = { members: { member: string }[] }
    const { members } = await fixture.broker.call<Described>('GET', `/v1/groups/of-${from}`)
    await fixture.broker.call('DELETE', `/v1/groups/of-${from}/members/${members[0].member}`)
  })
  await waitForZeroLag(from)
  void consumer.close()
  await done
  await expectEachOnce(to, 30)
})

test('consumer.transact continues with the remaining input topics if one is deleted, and does not recreate the deleted topic', async () => {
  const [gone, to] = await createInputAndOutput(5, 1)
  const [from] = await createInputAndOutput(5, 1)
  let isDeleted = false
  const { consumer, done } = startDoubler(from, to, producer, { topics: [gone, from] }, async (_, topic) => {
    // Either topic can arrive first.
    if (isDeleted || topic !== gone) return
    isDeleted = true
    await fixture.broker.call('DELETE', `/v1/topics/${gone}`)
  })
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => isDeleted)
  await waitForZeroLag(from)
  void consumer.close()
  await done
  // The records that had been read from the deleted topic have their output too.
  expect((await valuesIn(to)).map(Number).sort((a, b) => a - b)).toEqual([0, 0, 2, 2, 4, 4, 6, 6, 8, 8])
  expect((await fetch(`${fixture.url}/v1/topics/${gone}`)).status).toBe(404)
})

test('a member that has joined again commits no output of its earlier membership, even if the input is deleted', async () => {
  const [from, to] = await createInputAndOutput(1, 1)
  const group = `/v1/groups/of-${from}`
  const members = async () => (await fixture.broker.call('GET', group)).members
  const errors = []
  let isJoined = false
  const options = { onInterrupted: ({ code }) => void errors.push(code), onConnected: () => void (isJoined = true) }
  const { consumer, done } = startDoubler(from, to, producer, options, async () => {
    isJoined = false
    await fixture.broker.call('DELETE', `${group}/members/${(await members())[0].member}`)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => isJoined)
    await fixture.broker.call('DELETE', `/v1/topics/${from}`)
    void consumer.close()
  })
  await done
  expect([errors, await valuesIn(to)]).toEqual([['fenced'], []])
})

test('a second transactional consumer with the same member name fences the first, and each input record is committed once', async () => {
  const [from, to] = await createInputAndOutput(20, 1)
  let seen = 0
  const replaced = Promise.withResolvers<void>()
  const hold: ProxyFault = { kind: 'hold-request', until: replaced.promise }
  const late = createFaultyProducer((nth) => (seen++, nth === 0 ? hold : null))
  const member = 'worker'
  const first = startDoubler(from, to, late, { member })
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => seen === 1)
  const interruptions: unknown[] = []
  const onInterrupted = (error: unknown): void => void interruptions.push(error)
  const second = startDoubler(from, to, producer, { member, onInterrupted })
  void second.consumer.opened.then(() => replaced.resolve())
  expect(await expectNaruError(first.done)).toMatchObject({ code: 'fenced', problem: { replaced: true } })
  await waitForZeroLag(from)
  void second.consumer.close()
  await second.done
  expect(interruptions).toEqual([])
  await expectEachOnce(to, 20)
  expect(late.metrics.recordsFailed).toBe(20)
  await late.close()
})

test('transact rejects and commits nothing from the batch if its callback throws', async () => {
  const [from, to] = await createInputAndOutput(10, 1)
  const failing = startDoubler(from, to, producer, {}, (n) => {
    if (n === 5) throw new Error('five')
  })
  expect(await failing.done.catch((error: unknown) => String(error))).toBe('Error: five')
  expect(await valuesIn(to)).toEqual([])
  const next = startDoubler(from, to, producer)
  await waitForZeroLag(from)
  void next.consumer.close()
  await next.done
  await expectEachOnce(to, 10)
})

test('transact throws a TypeError for consumer options that are incompatible with exactly-once processing', async () => {
  const common = { brokers: fixture.url, topics: 'none' }
  for (const options of [
    {},
    { group: 'g', delivery: 'at-most-once' },
    { group: 'g', isolation: 'uncommitted' },
    { group: 'g', transports: ['websocket'] },
  ] as Partial<ConsumerOptions>[]) {
    const run = new Consumer({ ...common, ...options }).transact(producer, () => {})
    expect(await run.catch((error: unknown) => error)).toBeInstanceOf(TypeError)
  }
})
