// Sends and reads records above the frame and batch limits with the client library and the command line.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { Consumer, type ConsumerOptions, Producer, type ProducerOptions, Worker } from '../../src/client/index.ts'
import { limits } from '../../src/core/foundation/base/index.ts'
import { createScratchFolder, runCli, waitUntil } from '../support/broker-process.ts'
import { BrokerFixture } from './broker-fixture.ts'

const recordBytesMax = limits.LARGE_RECORD_BYTES_MAX
const VALUES = ['before', { text: 'x'.repeat(2_200_000) }, 'after']
const LINES = VALUES.map((value) => `${JSON.stringify(value)}\n`).join('')
const hashOf = (value: unknown): unknown => Bun.hash(JSON.stringify(value))
let world: BrokerFixture
let topicCount = 0

async function createTopic(topic = `t${topicCount++}`): Promise<string> {
  await world.broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1, config: { recordBytesMax } })
  return topic
}

async function naru(command: string, input = ''): Promise<string> {
  const server = command.startsWith('backup read') ? [] : ['--server', world.url]
  const { code, out, err } = await runCli([...command.split(' '), ...server], { input })
  if (code !== 0) throw new Error(err)
  return out
}

async function consume(topics: string, count: number, options: Partial<ConsumerOptions> = {}): Promise<unknown[]> {
  const values: unknown[] = []
  for await (const { offset, value } of new Consumer({ brokers: world.url, topics, from: 'earliest', ...options }))
    // A group member that changes its transport can receive an uncommitted record again.
    if (offset === values.length && values.push(value) === count) break
  return values
}

beforeAll(async () => {
  world = await BrokerFixture.start()
  await naru(`produce ${await createTopic('mixed')} --format ndjson`, LINES)
})
afterAll(() => world.end())

test.each<
  [string, Partial<ProducerOptions>, (producer: Producer, topic: string, value: Uint8Array) => Promise<unknown>]
>([
  ['in a batch', {}, (producer, topic, value) => producer.send(topic, { value })],
  ['with gzip', { compression: 'gzip' }, (producer, topic, value) => producer.send(topic, { value })],
  [
    'with an idempotency key',
    { compression: 'gzip' },
    (producer, topic, value) => producer.send(topic, { value, idempotencyKey: 'k' }),
  ],
  ['with a delay', {}, (producer, topic, value) => producer.schedule(topic, { value, delayMs: 0 })],
  ['in a transaction', {}, (producer, topic, value) => producer.transaction((it) => it.add(topic, { value }))],
])('a producer sends the largest record %s', async (_, options, send) => {
  const [topic, value] = [await createTopic(), new Uint8Array(recordBytesMax)]
  await using producer = new Producer({ brokers: world.url, recordBytesMax, ...options })
  await send(producer, topic, value)
  const [read] = await consume(topic, 1, { transports: ['poll'] })
  expect(Bun.hash(read as Uint8Array)).toBe(Bun.hash(value))
})

test('a producer with the default limit names the option to raise', async () => {
  await using producer = new Producer({ brokers: world.url })
  for (const value of [VALUES[1], new Uint8Array(2 << 20)])
    await expect(producer.send('mixed', { value })).rejects.toThrow('Raise recordBytesMax')
})

test.each<Partial<ConsumerOptions>>([{}, { transports: ['websocket'] }, { transports: ['events'] }, { group: 'g' }])(
  'a consumer with the options %j reads a large record in order',
  async (options) => expect(hashOf(await consume('mixed', 3, options))).toBe(hashOf(VALUES)),
)

test('a group member that may not poll stops at a large record, and names the option to change', async () => {
  await expect(consume('mixed', 3, { group: 'sockets', transports: ['websocket'] })).rejects.toThrow('add "poll"')
})

test('a worker runs a large job', async () => {
  const values: unknown[] = []
  await world.broker.call('PUT', '/v1/topics/mixed/queues/w', { from: 'earliest' })
  const worker = new Worker({ brokers: world.url, topic: 'mixed', queue: 'w', concurrency: 1 })
  const running = worker.run(({ value }) => void values.push(value))
  await waitUntil(() => values.length >= 3)
  await worker.close()
  await running
  expect(hashOf(values)).toBe(hashOf(VALUES))
})

test.each(['--delay 0s', '--transaction', '--idempotency-key k'])(
  'naru produce %s sends a large line',
  async (flags) => {
    const topic = await createTopic()
    await naru(`produce ${topic} --format ndjson ${flags}`, JSON.stringify(VALUES[1]))
    expect(hashOf(await consume(topic, 1))).toBe(hashOf([VALUES[1]]))
  },
)

test.each(['', ' --follow', ' --group cli'])('naru consume%s prints a large record', async (flags) => {
  expect(hashOf(await naru(`consume mixed --from earliest --format value --limit 3${flags}`))).toBe(hashOf(LINES))
})

test('naru backup read prints a large record', async () => {
  using cleanup = new DisposableStack()
  const { folder } = cleanup.adopt(createScratchFolder('large-backup'), ({ remove }) => remove())
  await naru(`backup create ${folder}`)
  const lines = (await naru(`backup read ${folder} mixed`)).trim().split('\n')
  expect(hashOf(lines.map((line) => JSON.parse(line).value))).toBe(hashOf(VALUES))
})
