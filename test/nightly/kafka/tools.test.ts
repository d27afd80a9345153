// Runs older clients and administrative tools, compares partitioners, and lets a client meet the listed differences.

import { $ } from 'bun'
import { afterAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder, pollUntilTrue, waitUntil } from '../../support/broker-process.ts'
import { addPartitionsRequest, transactionalProduceRequest } from '../../support/kafka/transactions.ts'
import { kafkaPortOf, WireClient } from '../../support/kafka/wire-client.ts'
import { ClientProcess, CLIENTS, recordLine } from './client-process.ts'
import { KafkaCluster } from './kafka-cluster.ts'
import { javaWith, PYTHON, TOOLS } from './tools.ts'

const cleanup = new AsyncDisposableStack()
afterAll(() => cleanup.disposeAsync())
const { folder } = cleanup.adopt(createScratchFolder('kafka-tools'), ({ remove }) => remove())
const broker = cleanup.adopt(
  await BrokerProcess.start({ data: join(folder, 'data'), flags: ['--kafka-port', '0'] }),
  (one) => one.kill(),
)
const bootstrap = `127.0.0.1:${kafkaPortOf(broker)}`
const start = (...command: string[]) => cleanup.use(new ClientProcess(command, { KAFKA_BROKERS: bootstrap }))
const create = (name: string, fields = {}) => broker.call('PUT', `/v1/topics/${name}`, { partitions: 1, ...fields })

test.each([
  ['Java', 'murmur2'],
  ['franz-go', 'murmur2'],
  ['KafkaJS', 'murmur2'],
  ['kafka-python', 'murmur2'],
  ['aiokafka', 'murmur2'],
  ['librdkafka', 'crc32'],
  ['Sarama', 'fnv1a'],
] as const)('%s and HTTP place 10,000 keys alike with %s', async (name, partitioner) => {
  await create(name, { partitions: 6, partitioner })
  const keys = Array.from({ length: 10_000 }, (_, i) => `${i}${'é'.repeat(i % 7)}`)
  using producer = start(...CLIENTS[name], 'produce', name, 'none')
  await producer.send(keys.map((key) => recordLine(Buffer.from(key).toString('latin1'), 'kafka')))
  await broker.produce(
    name,
    keys.map((key) => ({ key, value: 'http' })),
  )
  const records = await broker.readAll(name)
  expect([records.length, new Set(records.map(({ key, partition }) => `${key} ${partition}`)).size]).toEqual([
    20_000, 10_000,
  ])
})

test.each([
  ['sarama-1.38', [join(TOOLS, 'go/old/clients'), 'sarama']],
  ['java-2.8', [...javaWith('client-2.8', folder), 'JavaClient']],
  ['kafka-python-2.0', ['env', `PYTHONPATH=${TOOLS}/kafka-python-2.0`, ...CLIENTS['kafka-python']]],
])('%s writes, reads, and resumes after its commit', async (name, command) => {
  await create(name)
  using producer = start(...command, 'produce', name, 'gzip')
  for (const offset of [0, 1]) {
    await producer.send([recordLine('k', 'end')])
    expect(await start(...command, 'consume', name, name).finish()).toEqual([`0 ${offset} ${recordLine('k', 'end')}`])
  }
})

test('kcat writes in a transaction, and reads to the end with append times', async () => {
  await apply(bootstrap, 'kcat', { config: { 'message.timestamp.type': 'LogAppendTime' } })
  await $`echo k:v | kcat -b ${bootstrap} -P -t kcat -K: -X transactional.id=kcat`.quiet()
  expect(await $`kcat -b ${bootstrap} -X auto.offset.reset=earliest -eJ -G kcat kcat`.json()).toMatchObject({
    key: 'k',
    payload: 'v',
    tstype: 'logappend',
  })
})

test('Faust creates its topics, and restores its table after a restart', async () => {
  for (const name of ['words', 'totals']) await create(name)
  for (const count of [1, 2]) {
    await broker.produce('words', [{ value: 'word' }])
    const worker = start(
      join(TOOLS, 'faust/bin/python'),
      join(import.meta.dir, 'clients/faust_counter.py'),
      'worker',
      join(folder, 'faust'),
    )
    await worker.until(async () => (await broker.readValues('totals')).length >= count)
    await worker.stop('SIGTERM')
  }
  expect(await broker.readValues('totals')).toEqual([{ count: 1 }, { count: 2 }])
})

test('Faust restores a table whose last change is a deletion, after the tombstones have expired', async () => {
  for (const name of ['commands', 'tables']) await create(name)
  const run = async (commands: string[], keys: string[]): Promise<void> => {
    await broker.produce(
      'commands',
      commands.map((value) => ({ value })),
    )
    const program = join(import.meta.dir, 'clients/faust_table.py')
    const worker = start(join(TOOLS, 'faust/bin/python'), program, 'worker', join(folder, 'faust-table'))
    await worker.until(async () => Bun.deepEquals((await broker.readValues('tables')).at(-1), keys))
    await worker.stop('SIGTERM')
  }
  await run(['set b', 'set a', 'set c', 'delete c', 'delete b'], ['a'])
  const changelog = 'keeper-table-changelog'
  await broker.call('PATCH', `/v1/topics/${changelog}`, { config: { segmentMs: 1_000, deleteRetentionMs: 1_000 } })
  await pollUntilTrue(Date.now() + 300_000, async () => (await broker.readAll(changelog)).length <= 2)
  await run(['set d'], ['a', 'd'])
})

test.each(['expiry', 'transaction'])('rskafka continues after the gap that one %s leaves at the end', async (name) => {
  await create(name)
  using client = WireClient.connect(kafkaPortOf(broker))
  if (name === 'expiry') {
    await broker.produce(name, [{ value: 'first' }])
    await broker.call('POST', `/v1/topics/${name}/records?ttl=1s`, { value: 'expired' })
  } else {
    const named = { transactionalId: name, transactionTimeoutMs: 60_000 }
    const session = { ...named, ...(await client.send('InitProducerId', named)) }
    await client.send('AddPartitionsToTxn', addPartitionsRequest(session, name, [0]))
    await client.send('Produce', transactionalProduceRequest(session, name, ['first'], {}))
    await client.send('EndTxn', { ...session, committed: true })
  }
  await waitUntil(async () => (await broker.readValues(name)).length === 1)
  const reader = start(join(TOOLS, 'rskafka/target/debug/follow'), name)
  await reader.until(() => reader.lines.includes('idle'))
  await broker.produce(name, [{ value: 'end' }])
  expect(await reader.finish()).toEqual(['first', 'idle', 'end'])
})

async function apply(KAFKA_BROKERS: string, name: string, fields: object): Promise<string> {
  const declared = JSON.stringify({ partitions: 1, replicas: 1, config: {}, ...fields })
  using provider = new ClientProcess([join(TOOLS, 'go/clients'), 'terraform', 'apply', name, declared], {
    KAFKA_BROKERS,
  })
  return (await provider.finish()).join()
}

test("the calls of Terraform's provider converge, and never replace a topic", async () => {
  for (const result of ['created', 'not enough brokers'])
    expect(await apply(bootstrap, 'alone', { replicas: 3 })).toBe(result)
  await using three = new KafkaCluster('local')
  await three.start()
  const config = { 'compression.type': 'lz4', 'cleanup.policy': 'delete,compact', 'min.cleanable.dirty.ratio': '0.1' }
  for (const result of ['created', 'unchanged']) expect(await apply(three.bootstrap, 't', { config })).toBe(result)
  await three.broker.produce('t', [{ key: 'k', value: 'kept' }])
  for (const fields of [
    { config, replicas: 3, partitions: 2 },
    { replicas: 2, partitions: 3 },
  ])
    for (const result of ['updated', 'unchanged']) expect(await apply(three.bootstrap, 't', fields)).toBe(result)
  expect(await three.broker.readValues('t')).toEqual(['kept'])
})

await create('plain')
await create('indexed', { partitions: 6, partitioner: 'murmur2', config: { keyIndex: 'on' } })
await create('resized')
await broker.call('POST', '/v1/topics/resized/resize', { count: 2 })

test.each([
  ['acls', '_UNSUPPORTED_FEATURE'],
  ['scram', '_AUTHENTICATION'],
  ['offsets_topic', 'TOPIC_EXCEPTION'],
  ['reserved_name', 'TOPIC_EXCEPTION'],
  ['adjusted_topic', '[1] 1000'],
  ['resized_topic', 'POLICY_VIOLATION'],
  ['other_partitioner', 'POLICY_VIOLATION'],
  ['huge_key', 'INVALID_RECORD'],
  ['huge_compressed_record', 'MSG_SIZE_TOO_LARGE'],
  ['future_timestamp', 'written'],
  ['long_transaction', 'written'],
  ['indexed_transaction', 'POLICY_VIOLATION'],
  ['fetch_from_rack', 'read'],
  ['classic_member_joins_later', 'INCONSISTENT_GROUP_PROTOCOL'],
  ['classic_member_leaves', 'assigned'],
])('librdkafka meets the difference %s with the result %s', async (name, result) => {
  expect(await start(PYTHON, join(import.meta.dir, 'clients/differences.py'), name).finish()).toEqual([result])
})
