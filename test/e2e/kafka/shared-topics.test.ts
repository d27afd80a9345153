// Uses the same topics and groups through KafkaJS and through HTTP.

import { afterAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import { Kafka, logLevel } from 'kafkajs'
import { Consumer } from '../../../src/client/index.ts'
import { ErrorCode } from '../../../src/edge/frontends/kafka/protocol/errors.ts'
import { BrokerProcess, createScratchFolder, runCli, waitUntil } from '../../support/broker-process.ts'
import { decodeBatches, encodeBatch } from '../../support/kafka/batches.ts'
import { kafkaPortOf, WireClient } from '../../support/kafka/wire-client.ts'

const cleanup = new AsyncDisposableStack()
afterAll(() => cleanup.disposeAsync())
const { folder } = cleanup.adopt(createScratchFolder('kafka-shared'), ({ remove }) => remove())

async function start(name: string, ...more: string[]): Promise<{ broker: BrokerProcess; client: WireClient }> {
  const broker = await BrokerProcess.start({ data: join(folder, name), flags: ['--kafka-port', '0', ...more] })
  cleanup.defer(() => broker.kill())
  return { broker, client: cleanup.use(WireClient.connect(kafkaPortOf(broker))) }
}

const { broker, client } = await start('main', '--kafka-fetch-compression', 'gzip')
const kafka = new Kafka({ brokers: [`127.0.0.1:${kafkaPortOf(broker)}`], logLevel: logLevel.NOTHING })
const read = async (topic: string, isolationLevel = 0) =>
  decodeBatches((await client.fetch(topic, 0, { isolationLevel })).records).records

test('a Kafka group shows its lag, is in a backup, and hands its offsets to HTTP members', async () => {
  const producer = cleanup.adopt(kafka.producer({ idempotent: true }), (one) => one.disconnect())
  await producer.connect()
  await producer.send({
    topic: 'orders',
    messages: [1, 2, 3].map((n) => ({ value: JSON.stringify({ n }).padEnd(500) })),
  })
  const consumer = cleanup.adopt(kafka.consumer({ groupId: 'billing', maxWaitTimeInMs: 100 }), (one) =>
    one.disconnect(),
  )
  await consumer.subscribe({ topic: 'orders', fromBeginning: true })
  const offsets: string[] = []
  await consumer.run({ autoCommit: false, eachMessage: async ({ message }) => void offsets.push(message.offset) })
  await waitUntil(() => offsets.length === 3)
  await consumer.commitOffsets([{ topic: 'orders', partition: 0, offset: '1' }])

  expect(await broker.call('GET', '/v1/groups/billing')).toMatchObject({
    state: 'stable',
    kafka: { protocolType: 'consumer', protocol: 'RoundRobinAssigner', generation: 1 },
    partitions: [{ topic: 'orders', lag: 2, member: expect.stringMatching(/^kafkajs-/) }],
  })
  await waitUntil(async () =>
    /^naru_group_lag\w*\{.*"billing".* 2$/m.test(await (await fetch(`${broker.url}/metrics`)).text()),
  )
  expect((await broker.cli('group', 'describe', 'billing')).out).toStartWith(
    'billing  stable  (Kafka clients, generation 1)',
  )
  const joinOverHttp = () => broker.call('PUT', '/v1/groups/billing/members/web', { topics: ['orders'] })
  expect(await joinOverHttp().catch(String)).toContain('409')
  await client.send('OffsetCommit', {
    groupId: 'my group',
    topics: [{ name: 'orders', partitions: [{ committedOffset: 2, committedLeaderEpoch: 1 }] }],
  })
  const member = {
    groupId: 'newer',
    memberId: 'm',
    rebalanceTimeoutMs: 1,
    subscribedTopicNames: ['orders'],
    topicPartitions: [],
  }
  const { memberEpoch, assignment } = await client.send('ConsumerGroupHeartbeat', member)

  const restored = await start('restored')
  expect(await broker.cli('backup', 'create', join(folder, 'backup'))).toMatchObject({ code: 0 })
  expect(await restored.broker.cli('backup', 'restore', join(folder, 'backup'))).toMatchObject({ code: 0 })
  const { groups } = await restored.client.send('OffsetFetch', {
    groups: ['billing', 'my group'].map((groupId) => ({ groupId, topics: null })),
  })
  expect(groups.map(({ topics }) => topics[0].partitions[0].committedOffset)).toEqual([1, 2])
  expect(await restored.broker.call('GET', '/v1/groups/billing')).toMatchObject({ state: 'empty', members: [] })
  expect((await restored.broker.cli('group', 'describe', 'my~20group')).out).toContain('orders')
  expect(await restored.client.send('ConsumerGroupHeartbeat', { ...member, memberEpoch })).toMatchObject({
    errorCode: ErrorCode.UNKNOWN_MEMBER_ID,
  })
  expect(await restored.client.send('ConsumerGroupHeartbeat', member)).toMatchObject({ errorCode: 0, assignment })

  await consumer.disconnect()
  await joinOverHttp()
  expect(await broker.call('POST', '/v1/groups/billing/members/web/poll?wait=30s')).toMatchObject({
    records: [{ value: { n: 2 } }, { value: { n: 3 } }],
  })
})

test('a copy through the Kafka port keeps the type of each value', async () => {
  const values = [{ a: 1 }, [1], 42, true, 'text', '42', '{"a":1}', 'a "quote"', '']
  await broker.produce(
    'typed',
    values.map((value) => ({ value })),
  )
  await broker.call('PUT', '/v1/topics/copy')
  const records = await read('typed')
  expect(records.map(({ value }) => value)).toEqual(
    values.map((value) => (typeof value === 'string' ? value : JSON.stringify(value))),
  )
  expect(records.flatMap(({ headers }, i) => (headers.length > 0 ? [values[i]] : []))).toEqual([42, true, '{"a":1}'])
  await client.produce('copy', encodeBatch(records))
  expect(await broker.readValues('copy')).toEqual(values)
})

test('read_committed hides open and aborted transactions', async () => {
  const { transaction } = await broker.call<{ transaction: string }>('POST', '/v1/transactions', { name: 't' })
  await broker.produce('ledger', [{ value: 'aborted' }], { query: `transaction=${transaction}` })
  await broker.produce('ledger', [{ value: 'plain' }])
  expect([(await read('ledger')).length, await read('ledger', 1)]).toEqual([2, []])
  await broker.call('POST', `/v1/transactions/${transaction}/abort`)
  await waitUntil(async () => (await read('ledger', 1)).length > 0)
  expect(await read('ledger', 1)).toMatchObject([{ offset: 1, value: 'plain' }])
})

test('a record with headers beyond the limits of HTTP becomes a job and a dead letter, and is restored', async () => {
  const headers = Array.from({ length: 200 }, (_, i) => [`trace-${i}`, 'x'.repeat(1_000)] as const)
  await broker.call('PUT', '/v1/topics/traces')
  await broker.call('PUT', '/v1/topics/traces/queues/q', { deadLetter: 'traces.dead' })
  await client.produce('traces', encodeBatch([{ value: 'v', headers }]))
  const { records } = await broker.call<{ records: { receipt: string }[] }>(
    'POST',
    '/v1/topics/traces/queues/q/receive?wait=30s',
  )
  await broker.call('POST', '/v1/topics/traces/queues/q/nack', { receipts: [records[0].receipt], dead: true })
  await waitUntil(async () => (await broker.readAll('traces.dead')).length === 1)
  expect((await broker.cli('consume', 'traces', '--limit', '1')).out).toBe('"v"\n')

  const restored = await start('restored-traces')
  expect(await broker.cli('backup', 'create', join(folder, 'traces'))).toMatchObject({ code: 0 })
  expect(await restored.broker.cli('backup', 'restore', join(folder, 'traces'))).toMatchObject({ code: 0 })
  expect(decodeBatches((await restored.client.fetch('traces', 0)).records).records).toMatchObject([{ headers }])
})

test('an HTTP consumer continues a group whose name is escaped', async () => {
  await broker.produce('escaped', [{ value: 'read' }, { value: 'unread' }])
  await client.send('OffsetCommit', {
    groupId: 'a b',
    topics: [{ name: 'escaped', partitions: [{ committedOffset: 1 }] }],
  })
  const consumer = cleanup.adopt(new Consumer({ brokers: [broker.url], group: 'a~20b', topics: ['escaped'] }), (one) =>
    one.close(),
  )
  for await (const { value } of consumer) return expect(value).toBe('unread')
  expect.unreachable()
})

test('naru work passes headers that exceed an environment variable in a file', async () => {
  await broker.call('PUT', '/v1/topics/traces', { partitions: 1 })
  await client.produce(
    'traces',
    encodeBatch([
      {
        value: 'v',
        headers: [
          ['trace', 'x'.repeat(140_000)],
          ['id', '7'],
        ],
      },
    ]),
  )
  await broker.cli('queue', 'create', 'traces', 'q')
  const script = 'echo "$NARU_HEADERS"; wc -c <"$NARU_HEADERS_FILE"; exit 9'
  const { out } = await runCli([
    'work',
    'traces',
    '--server',
    broker.url,
    '--queue',
    'q',
    '--stop-on',
    '9',
    '--',
    'sh',
    '-c',
    script,
  ])
  expect(out).toMatch(/{"id":"7"}\s+140021/)
})
