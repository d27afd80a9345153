// Tests the second Kafka port, replica placement and key placement on three brokers.

import { decodeBatches, encodeBatch } from '../../support/kafka/batches.ts'
import { afterAll, expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Producer } from '../../../src/client/index.ts'
import { ErrorCode } from '../../../src/edge/frontends/kafka/protocol/errors.ts'
import type { TopicView } from '../../../src/edge/wire/index.ts'
import { BrokerProcess, waitUntil } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { firstError } from '../../support/kafka/transactions.ts'
import { kafkaPortOf, WireClient } from '../../support/kafka/wire-client.ts'

const IDS = [1, 2, 3]
const cleanup = new AsyncDisposableStack()
afterAll(() => cleanup.disposeAsync())
const cluster = cleanup.adopt(new ClusterProcesses(['--kafka-port', '0', '--kafka-second-port', '0']), (one) =>
  one.end(),
)
for (const id of IDS) await cluster.startBroker(id, ['--kafka-second-advertise', `localhost:${id}`])
await cluster.settled(IDS.length)
const broker = cluster.broker(2)
const client = cleanup.use(WireClient.connect(kafkaPortOf(broker)))
const describeTopic = (name: string, at = broker) => at.call<TopicView>('GET', `/v1/topics/${name}`)

test('each port advertises its own addresses', async () => {
  const [, [, port]] = broker.output.matchAll(/kafka-listening.*?"port":(\d+)/g)
  using second = WireClient.connect(Number(port))
  const portsFor = async (one: WireClient) => new Set((await one.send('Metadata', {})).brokers.map(({ port }) => port))
  await waitUntil(async () => (await portsFor(second)).size === IDS.length)
  expect(await portsFor(second)).toEqual(new Set(IDS))
  expect(await portsFor(client)).toEqual(new Set(IDS.map((id) => kafkaPortOf(cluster.broker(id)))))
})

test('a client places replicas, moves them and changes their number', async () => {
  const name = 'placed'
  const replicasOf = async () => (await describeTopic(name)).partitions.map(({ replicas }) => replicas)
  const move = async (...lists: number[][]) =>
    firstError(
      await client.send('AlterPartitionReassignments', {
        topics: [{ name, partitions: lists.map((replicas, partitionIndex) => ({ partitionIndex, replicas })) }],
      }),
    ).errorCode
  await client.send('CreateTopics', {
    topics: [{ name, numPartitions: -1, replicationFactor: -1, assignments: [{ brokerIds: [3] }] }],
  })
  await client.send('CreatePartitions', { topics: [{ name, count: 2, assignments: [{ brokerIds: [3] }] }] })
  expect(await replicasOf()).toEqual([[3], [3]])
  await broker.produce(name, [{ value: 'kept' }])
  for (const replicas of [IDS, [2, 1]]) {
    expect(await move(replicas, replicas)).toBe(0)
    await waitUntil(async () => (await client.send('ListPartitionReassignments', {})).topics.length === 0)
    expect([await replicasOf(), (await describeTopic(name)).replicationFactor]).toEqual([
      [replicas, replicas],
      replicas.length,
    ])
  }
  await broker.call('PATCH', `/v1/topics/${name}`, { config: { minInSyncReplicas: 2 } })
  expect([await move([1]), await broker.readValues(name)]).toEqual([ErrorCode.INVALID_REPLICA_ASSIGNMENT, ['kept']])
})

test('each leader accepts exactly the keys of its indexed partitions, and any broker finds them', async () => {
  await broker.call('PUT', '/v1/topics/indexed', { partitions: 6, partitioner: 'crc32', config: { keyIndex: 'on' } })
  const clients = IDS.map((id) => cleanup.use(WireClient.connect(kafkaPortOf(cluster.broker(id)))))
  const writeUntil = (errorCode: number, key: string, partition: number) =>
    waitUntil(async () => {
      const results = await Promise.all(
        clients.map((one) => one.produce('indexed', encodeBatch([{ key, value: '[1]' }]), partition)),
      )
      return results.some((result) => result.errorCode === errorCode)
    })
  for (const key of 'abcdefghij') {
    await writeUntil(0, key, Bun.hash.crc32(key) % 6)
    await writeUntil(ErrorCode.POLICY_VIOLATION, key, (Bun.hash.crc32(key) + 1) % 6)
    expect(await broker.call<number[]>('GET', `/v1/topics/indexed/keys/${key}`)).toEqual([1])
  }
})

test('a partitioner from a manifest reaches a running producer, and survives a backup', async () => {
  const name = '__keyed'
  const apply = async (fields: object) => {
    const file = join(cluster.folder, 'naru.json')
    writeFileSync(file, JSON.stringify({ topics: { [name]: { partitions: 6, ...fields } } }))
    expect(await broker.cli('apply', file, '--yes')).toMatchObject({ code: 0 })
  }
  await apply({ config: { kafkaProducers: 'on' } })
  const post = () => broker.call('POST', `/v1/topics/${name}/records`, { records: [{ key: 'k', value: 0 }] })
  expect(await post()).toMatchObject({ warnings: [{ code: 'keys-split' }] })
  await using producer = new Producer({ brokers: broker.url, metadataMs: 50 })
  const keys = [...'abcdefghij']
  const isPlacedByCrc = async () => {
    const sent = await Promise.all(keys.map((key) => producer.send(name, { key, value: 1 })))
    return sent.every(({ partition }, i) => partition === Bun.hash.crc32(keys[i]) % 6)
  }
  expect(await isPlacedByCrc()).toBe(false)
  await apply({ partitioner: 'crc32' })
  await apply({})
  await waitUntil(isPlacedByCrc)
  expect(await post()).not.toHaveProperty('warnings')

  const backup = join(cluster.folder, 'backup')
  expect(await broker.cli('backup', 'create', backup)).toMatchObject({ code: 0 })
  const restored = cleanup.adopt(await BrokerProcess.start({ data: join(cluster.folder, 'restored') }), (one) =>
    one.kill(),
  )
  expect(await restored.cli('backup', 'restore', backup)).toMatchObject({ code: 0 })
  expect((await describeTopic(name, restored)).partitioner).toBe('crc32')
  expect(await restored.readValues(name)).toHaveLength((await broker.readValues(name)).length)
})

test('a producer reroutes its records in order if a topic gains a partitioner and an index at once', async () => {
  await broker.call('PUT', '/v1/topics/both', { partitions: 6 })
  await using producer = new Producer({ brokers: broker.url, batchBytes: 1_024 })
  await producer.send('both', { value: -1 })
  await broker.call('PATCH', '/v1/topics/both', { partitioner: 'crc32', config: { keyIndex: 'on' } })
  for (const id of IDS)
    await waitUntil(async () => (await describeTopic('both', cluster.broker(id))).partitioner === 'crc32')
  const records = Array.from({ length: 2_000 }, (_, value) => ({ key: `k${value % 30}`, value }))
  await Promise.all(records.map((record) => producer.send('both', record)))
  const stored = (await broker.readAll('both')).filter(({ key }) => key)
  expect(Object.groupBy(stored, ({ key }) => key!)).toMatchObject(Object.groupBy(records, ({ key }) => key))
})

test('a manifest grows a topic with a Kafka partitioner, even before the first Kafka write', async () => {
  await broker.call('PUT', '/v1/topics/awaited', { partitions: 2, partitioner: 'murmur2' })
  const file = join(cluster.folder, 'grown.json')
  writeFileSync(file, JSON.stringify({ topics: { awaited: { partitions: 3 } } }))
  await broker.cli('apply', file)
  expect((await describeTopic('awaited')).partitions.map(({ state }) => state)).toEqual(Array(3).fill('active'))
})

test('a record keeps its timestamp after a change to LogAppendTime and a restore', async () => {
  const name = 'timed'
  await client.send('CreateTopics', {
    topics: [{ name, numPartitions: -1, replicationFactor: -1, assignments: [{ brokerIds: [2] }] }],
  })
  const write = () => client.produce(name, encodeBatch([{ value: 'x', timestamp: 5 }]))
  await waitUntil(async () => (await write()).errorCode === 0)
  const configs = [{ name: 'message.timestamp.type', value: 'LogAppendTime' }]
  await client.send('IncrementalAlterConfigs', { resources: [{ resourceType: 2, resourceName: name, configs }] })
  const alteredAt = Date.now()
  await waitUntil(() => Date.now() > alteredAt)
  const { logAppendTimeMs } = await write()
  const backup = join(cluster.folder, 'timed-backup')
  expect(await broker.cli('backup', 'create', backup)).toMatchObject({ code: 0 })
  const options = { data: join(cluster.folder, 'timed-restored'), flags: ['--kafka-port', '0'] }
  const restored = cleanup.adopt(await BrokerProcess.start(options), (one) => one.kill())
  expect(await restored.cli('backup', 'restore', backup)).toMatchObject({ code: 0 })
  using reader = WireClient.connect(kafkaPortOf(restored))
  const { records } = decodeBatches((await reader.fetch(name, 0)).records)
  expect(records.map(({ timestamp }) => timestamp)).toEqual([5, logAppendTimeMs])
})

test('a cancelled move removes the replica that has caught up, once the previous replicas are in sync', async () => {
  const name = 'cancelled'
  const partition = async () => (await describeTopic(name)).partitions[0]
  const move = async (replicas: number[] | null) =>
    firstError(await client.send('AlterPartitionReassignments', { topics: [{ name, partitions: [{ replicas }] }] }))
  await client.send('CreateTopics', {
    topics: [{ name, numPartitions: -1, replicationFactor: -1, assignments: [{ brokerIds: [2, 3] }] }],
  })
  await cluster.stop(3)
  await waitUntil(async () => !(await partition()).isr.includes(3))
  await waitUntil(async () => (await move([1, 3])).errorCode === 0)
  await waitUntil(async () => (await partition()).isr.includes(1))
  await move(null)
  expect(await partition()).toMatchObject({ replicas: [2, 3, 1], removing: [1] })
  await cluster.startBroker(3)
  await waitUntil(async () => (await partition()).replicas.join() === '2,3')
})

test('a stopping broker gives a connected client a second to find the new leaders', async () => {
  using connected = WireClient.connect(kafkaPortOf(cluster.broker(3)))
  await connected.send('ApiVersions', {}, 0)
  const startMs = performance.now()
  const stopped = cluster.stop(3)
  await waitUntil(() => connected.isClosed)
  expect(performance.now() - startMs).toBeGreaterThanOrEqual(1_000)
  await stopped
})
