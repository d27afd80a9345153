// Tests the consumer against the executable on every transport. Each record must arrive once and in order across
// disconnects, restarts and pauses.

import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import {
  Consumer,
  type ConsumerOptions,
  NaruError,
  Producer,
  type Reset,
  type Transport,
} from '../../src/client/index.ts'
import { BrokerFixture } from './broker-fixture.ts'
import { FaultyProxy } from './faulty-proxy.ts'

const TRANSPORTS: readonly Transport[] = ['websocket', 'events', 'poll']

let fixture: BrokerFixture
let producer: Producer
let topicCount = 0

beforeAll(async () => {
  fixture = await BrokerFixture.start()
  producer = new Producer({ brokers: fixture.url, lingerMs: 1 })
})

afterAll(async () => {
  await producer.close().catch(() => {})
  await fixture.end()
})

async function newTopic(partitions = 1): Promise<string> {
  const topic = `read-${topicCount++}`
  await fixture.broker.call('PUT', `/v1/topics/${topic}`, { partitions })
  return topic
}

async function produceNumbers(topic: string, from: number, to: number, more: object = {}): Promise<void> {
  for (let n = from; n < to; n++) await producer.add(topic, { key: `k${n % 5}`, value: { n }, ...more })
  await producer.flush()
}

function createConsumer(topics: string | string[], options: Partial<ConsumerOptions> = {}): Consumer {
  return new Consumer({ brokers: fixture.url, topics, ...options })
}

/** Consumes `count` records, closes the consumer and returns their numbers in arrival order. */
async function consumeNumbers(consumer: Consumer, count: number): Promise<number[]> {
  const numbers: number[] = []
  for await (const { value } of consumer) {
    numbers.push((value as { n: number }).n)
    if (numbers.length === count) break
  }
  return numbers
}

function range(count: number): number[] {
  return Array.from({ length: count }, (_, n) => n)
}

function sorted(numbers: readonly number[]): number[] {
  return [...numbers].sort((a, b) => a - b)
}

async function expectNaruError(promise: Promise<unknown>): Promise<NaruError> {
  const error: unknown = await promise.then(
    () => null,
    (reason: unknown) => reason,
  )
  expect(error).toBeInstanceOf(NaruError)
  return error as NaruError
}

describe.each(TRANSPORTS.map((transport) => [transport]))('consumer over %s', (transport) => {
  const transports = [transport]

  test('delivers existing and newly produced records exactly as they were sent', async () => {
    const topic = await newTopic()
    const record = { key: 'ann', value: { item: '茶' }, headers: { trace: 'é' }, tags: ['vip'] }
    await producer.send(topic, record)
    await producer.send(topic, { key: new Uint8Array([0xff]), value: new Uint8Array([1, 0xff]) })
    const consumer = createConsumer(topic, { transports })
    const records = consumer[Symbol.asyncIterator]()
    expect((await records.next()).value).toMatchObject({ topic, partition: 0, offset: 0, ...record })
    expect((await records.next()).value).toMatchObject({
      key: new Uint8Array([0xff]),
      value: new Uint8Array([1, 0xff]),
    })
    const next = records.next()
    await producer.send(topic, { key: 'ann', tombstone: true })
    expect((await next).value).toMatchObject({ offset: 2, key: 'ann', tombstone: true })
    expect(consumer.transport).toBe(transport)
    consumer.close()
    expect((await records.next()).done).toBe(true)
  })

  test('reads several topics from the latest offset and delivers only records with the requested tag', async () => {
    const topics = [await newTopic(2), await newTopic()]
    for (const topic of topics) await produceNumbers(topic, 0, 10, { tags: ['new'] })
    const consumer = createConsumer(topics, { transports, from: 'latest', tags: ['new'] })
    await consumer.open()
    for (const topic of topics) {
      await produceNumbers(topic, 10, 20)
      await produceNumbers(topic, 20, 30, { tags: ['new', 'other'] })
    }
    expect(sorted(await consumeNumbers(consumer, 20))).toEqual(sorted([...range(10), ...range(10)].map((n) => n + 20)))
  })

  test('delivers only the records with one of the requested keys', async () => {
    const topic = await newTopic()
    for (const [n, key] of ['a,b', 'a', 'é &', 'b', 'a,b'].entries()) await producer.send(topic, { key, value: { n } })
    expect(await consumeNumbers(createConsumer(topic, { transports, recordKeys: ['a,b', 'é &'] }), 3)).toEqual([
      0, 2, 4,
    ])
  })

  test('treats a tag that contains a comma as a single tag', async () => {
    const topic = await newTopic()
    for (const [n, tags] of [['a,b'], ['a'], ['a', 'b'], ['a,b', 'c'], ['c']].entries()) {
      await producer.send(topic, { value: { n }, tags })
    }
    expect(await consumeNumbers(createConsumer(topic, { transports, tags: ['a,b'] }), 2)).toEqual([0, 3])
    expect(await consumeNumbers(createConsumer(topic, { transports, tags: ['a,b', 'c'] }), 3)).toEqual([0, 3, 4])
  })

  test('delivers each record once and in order across broker kills and restarts', async () => {
    const topic = await newTopic(2)
    const consumer = createConsumer(topic, { transports })
    const reading = consumeNumbers(consumer, 600)
    for (let round = 0; round < 3; round++) {
      await produceNumbers(topic, round * 200, round * 200 + 200)
      await fixture.broker.kill()
      await fixture.start()
    }
    const numbers = await reading
    expect(sorted(numbers)).toEqual(range(600))
    for (const key of range(5)) {
      const ofKey = numbers.filter((n) => n % 5 === key)
      expect(ofKey).toEqual(sorted(ofKey))
    }
  })

  test('a second consumer resumes from the cursor of the first without gaps or duplicates', async () => {
    const topic = await newTopic(2)
    await produceNumbers(topic, 0, 100)
    const first: number[] = []
    const consumer = createConsumer(topic, { transports })
    const batches = consumer.batches()
    const take = async (): Promise<number[]> => {
      const { value } = await batches.next()
      return value!.records.map((record) => (record.value as { n: number }).n)
    }
    while (first.length < 100) first.push(...(await take()))
    await produceNumbers(topic, 100, 200)
    // This batch is delivered but not processed, so the next consumer receives it again.
    expect((await take()).length).toBeGreaterThan(0)
    await batches.return()
    const rest = await consumeNumbers(createConsumer(topic, { transports, cursor: consumer.cursor! }), 100)
    expect(sorted([...first, ...rest])).toEqual(range(200))
  })

  test('delivers no records while paused and continues without a gap after resume', async () => {
    const topic = await newTopic()
    await produceNumbers(topic, 0, 5_000, { headers: { filling: 'x'.repeat(200) } })
    const consumer = createConsumer(topic, { transports, prefetchRecords: 100, prefetchBytes: 20_000 })
    const numbers: number[] = []
    const reading = (async () => {
      for await (const { value } of consumer) {
        if (numbers.push((value as { n: number }).n) === 5_000) return
      }
    })()
    await consumer.open()
    consumer.pause()
    await Bun.sleep(50)
    const before = numbers.length
    await Bun.sleep(100)
    expect(numbers.length).toBe(before)
    consumer.resume()
    await reading
    expect(numbers).toEqual(range(5_000))
  })

  test('calls onReset if the cursor points at deleted records, and continues at the log start offset', async () => {
    const topic = await newTopic()
    await produceNumbers(topic, 0, 10)
    const batches = createConsumer(topic, { transports }).batches()
    const { cursor } = (await batches.next()).value!
    await batches.return()
    const resets: Reset[] = []
    await produceNumbers(topic, 10, 20)
    await fixture.broker.call('POST', `/v1/topics/${topic}/trim`, { partition: 0, beforeOffset: 15 })
    const consumer = createConsumer(topic, { transports, cursor, onReset: (reset) => void resets.push(reset) })
    expect(await consumeNumbers(consumer, 5)).toEqual([15, 16, 17, 18, 19])
    expect(resets).toMatchObject([{ topic, partition: 0, to: 15, reason: 'below-log-start' }])
  })

  test('reads a single partition starting at a given offset', async () => {
    const topic = await newTopic(3)
    for (let n = 0; n < 30; n++) await producer.add(topic, { partition: n % 3, value: { n } })
    await producer.flush()
    const consumer = createConsumer(topic, { transports, partition: 1, from: '4' })
    expect(await consumeNumbers(consumer, 6)).toEqual([13, 16, 19, 22, 25, 28])
  })

  test('passes the raw JSON text to a custom parser, so that large numbers keep their precision', async () => {
    const topic = await newTopic()
    const texts = ['12345678901234567890.50', '{"n":1e400, "é":[ 9007199254740993 ]}', '"\\u0041"', 'null', '"value"']
    for (const json of texts) await producer.add(topic, { json, key: '"value":1' })
    await producer.add(topic, { value: new Uint8Array([0xff]) })
    await producer.add(topic, { key: 'k', tombstone: true })
    await producer.flush()
    const values: unknown[] = []
    for await (const { key, value } of createConsumer(topic, { transports, parse: (json) => ({ json }) })) {
      if (values.push(value) === texts.length + 2) break
      if (values.length <= texts.length) expect(key).toBe('"value":1')
    }
    expect(values).toEqual([...texts.map((json) => ({ json })), new Uint8Array([0xff]), undefined])
  })

  test('fails with a non-retryable unknown-topic error if the topic does not exist', async () => {
    const error = await expectNaruError(createConsumer('nowhere', { transports }).run(() => {}))
    expect(error).toMatchObject({ code: 'unknown-topic', retryable: false })
    expect(error.message).toContain('Topic "nowhere" does not exist')
  })
})

test('fetches a record that exceeds the WebSocket frame limit over HTTP, then resumes on the socket', async () => {
  const topic = await newTopic()
  await produceNumbers(topic, 0, 3)
  const large = '\u0001'.repeat(150_000)
  for (let n = 3; n < 5; n++) await producer.send(topic, { value: new TextEncoder().encode(large.repeat(6)) })
  await produceNumbers(topic, 5, 8)
  // A `parse` function selects JSON frames, in which the escaped value is six times as large as the stored one.
  const consumer = createConsumer(topic, { transports: ['websocket'], parse: (json) => JSON.parse(json) })
  const offsets: number[] = []
  for await (const { offset, value } of consumer) {
    offsets.push(offset)
    if (offset === 3 || offset === 4) expect(value).toBe(large.repeat(6))
    if (offset === 7) break
  }
  expect(offsets).toEqual(range(8))
  expect(consumer.connections).toBeGreaterThan(1)
})

test('the consumer falls back to server-sent events if WebSocket is blocked, and to polling if server-sent events are blocked too', async () => {
  const topic = await newTopic()
  await produceNumbers(topic, 0, 10)
  const proxy = new FaultyProxy(() => fixture.url)
  const refusal = () => ({ kind: 'refuse' as const, response: new Response('blocked', { status: 502 }) })
  proxy.fault = ({ url }) => (url.includes('/ws') ? refusal() : null)
  const overEvents = createConsumer(topic, { brokers: proxy.url })
  expect(await consumeNumbers(overEvents, 10)).toEqual(range(10))
  expect(overEvents.transport).toBe('events')
  proxy.fault = ({ url }) => (url.includes('/ws') || url.includes('/stream') ? refusal() : null)
  const asking = createConsumer(topic, { brokers: proxy.url })
  expect(await consumeNumbers(asking, 10)).toEqual(range(10))
  expect(asking.transport).toBe('poll')
  await proxy.end()
})

test('the consumer receives each record once if the broker process is suspended and resumed', async () => {
  const topic = await newTopic()
  const reading = consumeNumbers(createConsumer(topic), 200)
  await produceNumbers(topic, 0, 100)
  process.kill(fixture.broker.pid, 'SIGSTOP')
  await Bun.sleep(300)
  process.kill(fixture.broker.pid, 'SIGCONT')
  await produceNumbers(topic, 100, 200)
  expect(await reading).toEqual(range(200))
})

test('run awaits each callback and rejects with the error that the callback throws', async () => {
  const topic = await newTopic()
  await produceNumbers(topic, 0, 10)
  let running = 0
  const consumer = createConsumer(topic, { prefetchRecords: 1 })
  const ended = consumer.run(async ({ records }) => {
    expect(++running).toBe(1)
    await Bun.sleep(1)
    running--
    if (records.at(-1)!.offset === 9) throw new Error('enough')
  })
  expect(ended).rejects.toThrow('enough')
  await ended.catch(() => {})
})
