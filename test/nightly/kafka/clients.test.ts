// Runs eight Kafka clients at their default settings, over TLS and with an API key that has only the grants they need.

import { afterAll, describe, expect, test } from 'bun:test'
import { TOPIC_SETTINGS } from '../../../src/core/cluster/metadata/index.ts'
import { waitUntil } from '../../support/broker-process.ts'
import { startSecuredBroker } from '../../support/kafka/secured-broker.ts'
import { type ClientName, ClientProcess, CLIENTS, recordLine } from './client-process.ts'

const cleanup = new AsyncDisposableStack()
afterAll(() => cleanup.disposeAsync())
const { port, authority, call } = await startSecuredBroker(cleanup)
const grants = [
  { actions: ['read', 'write'], topics: ['*'] },
  { actions: ['consume'], groups: ['*'] },
]
const { key } = await call<{ key: string }>('POST', '/v1/keys', { name: 'app', grants })
const environment = { KAFKA_BROKERS: `127.0.0.1:${port}`, KAFKA_CA: authority.path, NARU_KEY: key }
const END = recordLine(null, 'end')

async function createTopic(name: string, settings: object = {}): Promise<string> {
  await call('PUT', `/v1/topics/${name}`, { partitions: 1, ...settings })
  return name
}

function append(target: string, values: readonly string[], query = ''): Promise<unknown> {
  return call('POST', `/v1/topics/${target}/records${query}`, {
    records: values.map((value) => ({ value, headers: { h: 'h' } })),
  })
}

/** Leaves 5,001 offsets without a visible record, the last of which is a transaction marker. */
async function appendGap(topic: string): Promise<void> {
  await append(topic, Array<string>(4_999).fill('x'.repeat(500)), '?ttl=1s')
  const { transaction } = await call<{ transaction: string }>('POST', '/v1/transactions', { name: topic })
  await append(topic, ['x'], `?ttl=1s&transaction=${transaction}`)
  await call('POST', `/v1/transactions/${transaction}/commit`)
  const lastRecords = () => call<{ records: unknown[] }>('GET', `/v1/topics/${topic}/records?from=-2`)
  await waitUntil(async () => (await lastRecords()).records.length === 0)
}

describe.each(Object.keys(CLIENTS) as ClientName[])('%s', (name) => {
  const start = (...args: string[]) => new ClientProcess([...CLIENTS[name], ...args], environment)

  test.concurrent(
    'reads back nulls, binary data, large headers and large batches that it wrote with each codec',
    async () => {
      const topic = await createTopic(`${name}.codecs`)
      const written: string[] = []
      for (const codec of name === 'KafkaJS' ? ['none', 'gzip'] : ['none', 'gzip', 'snappy', 'lz4', 'zstd']) {
        const records = [
          recordLine('key', null),
          recordLine('\0\xff', '\xfe\0', '\x80'),
          recordLine(null, '{"a": 1}', 'trace '.repeat(5_000)),
          recordLine('large', codec.padEnd(300_000, 'abc')),
          ...Array.from({ length: 11_996 }, (_, i) => recordLine('k', String(i))),
        ]
        using producer = start('produce', topic, codec)
        await producer.send(records)
        await producer.finish()
        written.push(...records)
        const describeTopic = () => call<{ partitions: { highWatermark: number }[] }>('GET', `/v1/topics/${topic}`)
        await waitUntil(async () => (await describeTopic()).partitions[0].highWatermark >= written.length)
      }
      await append(topic, ['end'])
      using consumer = start('consume', topic, topic)
      const expected = [...written, END]
      const lines = (await consumer.finish()).map((line, offset) => line.replace(`0 ${offset} `, ''))
      // kafka-go defaults to acks=0 over a pool of connections, so its batches have no order.
      if (name === 'kafka-go') for (const list of [lines, expected]) list.sort()
      expect([lines.length, lines.findIndex((line, i) => line !== expected[i])]).toEqual([expected.length, -1])
    },
  )

  test.concurrent('passes gaps at the start and at the end, and its group resumes after the last record', async () => {
    const topic = await createTopic(`${name}.gaps`)
    await appendGap(topic)
    await append(topic, ['middle'])
    await appendGap(topic)
    using first = start('consume', topic, `group of ${name}`)
    await first.until(() => first.lines.length > 0)
    // The empty batch that ends the gap is sent when a fetch times out, after at most ten seconds.
    await Bun.sleep(11_000)
    await append(topic, ['end'])
    expect(await first.finish()).toEqual([`0 5001 ${recordLine(null, 'middle')}`, `0 10003 ${END}`])
    await append(topic, ['end'])
    using second = start('consume', topic, `group of ${name}`)
    expect(await second.finish()).toEqual([`0 10004 ${END}`])
  })

  test.concurrent('keeps producing after the partition has forgotten the producer', async () => {
    const idempotencyMs = TOPIC_SETTINGS.idempotencyMs.min
    const topic = await createTopic(`${name}.idle`, { config: { idempotencyMs } })
    using producer = start('produce', topic, 'none')
    await producer.send([recordLine('k', 'before')])
    await Bun.sleep(idempotencyMs + 2_000)
    await append(topic, ['between'])
    await producer.send([recordLine('k', 'after')])
    const page = () => call<{ records: { value: string }[] }>('GET', `/v1/topics/${topic}/records`)
    await waitUntil(async () => (await page()).records.length >= 3)
    expect((await page()).records.map(({ value }) => value)).toEqual(['before', 'between', 'after'])
  })

  test.concurrent('shares the partitions with a second member', async () => {
    const topic = await createTopic(`${name}.shared`, { partitions: 2 })
    const waitForShares = (shares: number[]) =>
      waitUntil(async () => {
        const { members } = await call<{ members: { assignment: { partitions: number[] }[] }[] }>(
          'GET',
          `/v1/groups/${topic}`,
        )
        return Bun.deepEquals(
          members.map(({ assignment }) => assignment[0].partitions.length),
          shares,
        )
      })
    using first = start('consume', topic, topic)
    await waitForShares([2])
    using second = start('consume', topic, topic)
    await waitForShares([1, 1])
    for (const partition of [0, 1]) await append(`${topic}/partitions/${partition}`, ['x'])
    for (const member of [first, second]) await member.until(() => member.lines.length > 0)
    expect([...first.lines, ...second.lines].sort()).toEqual(
      [0, 1].map((partition) => `${partition} 0 ${recordLine(null, 'x')}`),
    )
  })
})

test('librdkafka reports the end of a partition that ends with a gap', async () => {
  const topic = await createTopic('eof')
  await append(topic, ['first'])
  await appendGap(topic)
  using consumer = new ClientProcess([...CLIENTS.librdkafka, 'end', topic], environment)
  expect(await consumer.finish()).toEqual(['_PARTITION_EOF 5002'])
})
