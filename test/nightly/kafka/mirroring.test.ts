// Runs MirrorMaker with the configuration of the guide: from Kafka to Naru, back, and to another Naru. Meanwhile, each
// broker of the cluster in the middle is killed.

import { expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { BrokerProcess, waitUntil } from '../../support/broker-process.ts'
import { readDocExample } from '../../support/doc-examples.ts'
import { decodeBatches, encodeBatch } from '../../support/kafka/batches.ts'
import { firstError } from '../../support/kafka/transactions.ts'
import { kafkaPortOf, WireClient } from '../../support/kafka/wire-client.ts'
import { startApacheKafka } from './apache-kafka.ts'
import { ClientProcess } from './client-process.ts'
import { Feeder } from './feeder.ts'
import { KafkaCluster } from './kafka-cluster.ts'
import { javaWith } from './tools.ts'

const PARTITIONS = [0, 1, 2]
const SETTINGS = { 'cleanup.policy': 'compact,delete', 'retention.ms': '987654321', 'min.compaction.lag.ms': '3600000' }
const FLOWS = [
  ['kafka', 'naru', 'inbound'],
  ['naru', 'kafka', 'outbound'],
  ['naru', 'standby', 'outbound'],
] as const

/** Sends a request to each address of a cluster until one serves it. */
async function ask<Response extends object>(
  addresses: string,
  send: (client: WireClient) => Promise<Response>,
): Promise<Response> {
  const ports = addresses.split(',').map((address) => Number(address.split(':')[1]))
  let [response, attempt] = [null as Response | null, 0]
  await waitUntil(async () => {
    using client = WireClient.connect(ports[attempt++ % ports.length])
    return firstError({ ...(response = await send(client)), records: null }).errorCode === 0
  })
  return response!
}

async function readPartition(addresses: string, topic: string, partition: number, from = 0): Promise<object[]> {
  const { records } = await ask(addresses, (client) => client.fetch(topic, from, { partition }))
  return decodeBatches(records, from).records.map((record) => ({ ...record, offset: null }))
}

test('topics keep their partitions, order, settings and JSON types, and a moved group skips nothing', async () => {
  await using cleanup = new AsyncDisposableStack()
  const brokers = cleanup.use(new KafkaCluster('local'))
  const { folder } = brokers.cluster
  const [kafkaPort] = await Promise.all([startApacheKafka(cleanup), brokers.start()])
  const standby = cleanup.adopt(
    await BrokerProcess.start({ data: join(folder, 'standby'), flags: ['--kafka-port', '0'] }),
    (one) => one.kill(),
  )
  const at = { kafka: `127.0.0.1:${kafkaPort}`, naru: brokers.bootstrap, standby: `127.0.0.1:${kafkaPortOf(standby)}` }

  // Partition 0 starts at offset 5, so that its offsets differ from those of the copy.
  const [trimmed, committedOffset] = [5, 12]
  let inboundCount = 0
  const write = (addresses: string, topic: string, partition: number) => {
    const records = Array.from({ length: 20 }, () => ({
      key: 'k',
      value: `{"n":${inboundCount++}}`,
      headers: [['h', '\xff'] as const],
      timestamp: Date.now(),
    }))
    return ask(addresses, (client) => client.produce(topic, encodeBatch(records), partition))
  }
  const configs = Object.entries(SETTINGS).map(([name, value]) => ({ name, value }))
  for (const [source, , name] of FLOWS.slice(0, 2)) {
    await ask(at[source], (client) =>
      client.send('CreateTopics', {
        topics: [{ name, numPartitions: PARTITIONS.length, replicationFactor: -1, configs }],
      }),
    )
    await write(at[source], name, 0)
    await ask(at[source], (client) =>
      client.send('DeleteRecords', { timeoutMs: 30_000, topics: [{ name, partitions: [{ offset: trimmed }] }] }),
    )
    await ask(at[source], (client) => client.send('FindCoordinator', { coordinatorKeys: [name] }))
    await ask(at[source], (client) =>
      client.send('OffsetCommit', { groupId: name, topics: [{ name, partitions: [{ committedOffset }] }] }),
    )
  }

  const flows = FLOWS.map(([source, target, topic]) =>
    readDocExample('mirror-maker')
      .replace('kafka.example.org:9092', at[source])
      .replace('naru.example.org:9092', at[target])
      .replace('orders, payments', topic)
      .replaceAll(/\bold\b/g, source)
      .replaceAll(/\bnew\b/g, target),
  )
  const file = join(folder, 'mirror.properties')
  writeFileSync(file, `${flows.join('')}clusters = ${Object.keys(at).join()}\n`)
  const command = [...javaWith('mirror', folder), 'org.apache.kafka.connect.mirror.MirrorMaker', file]
  const mirror = cleanup.use(new ClientProcess(command, { KAFKA_BROKERS: at.naru }))
  const readTopic = (addresses: string, topic: string, start = 0) =>
    Promise.all(PARTITIONS.map((partition) => readPartition(addresses, topic, partition, partition === 0 ? start : 0)))
  const catchUp = async (): Promise<void> => {
    for (const partition of PARTITIONS) await write(at.kafka, 'inbound', partition)
    for (const [source, target, topic] of FLOWS) {
      const { length } = (await readTopic(at[source], topic, trimmed)).flat()
      await mirror.until(async () => (await readTopic(at[target], topic)).flat().length >= length)
    }
  }
  await mirror.until(async () => (await standby.readAll('outbound')).length > 0)
  await catchUp()
  // The test chose the partitions of the Kafka records, so no partitioner of Kafka describes them.
  expect(await brokers.broker.cli('topic', 'alter', 'outbound', '--partitioner', 'naru')).toMatchObject({ code: 0 })
  const valueOf = (i: number): unknown => [{ i }, [i], i, String(i), `{"text":${i}}`, i % 4 === 1][i % 6]
  const feeder = cleanup.use(
    new Feeder(brokers.cluster, 'outbound', (i) => ({ key: String(i % 17), value: valueOf(i) })),
  )
  await brokers.killEach(catchUp)
  await feeder.stop()
  await catchUp()

  for (const [source, target, name] of FLOWS) {
    expect(await readTopic(at[target], name)).toEqual(await readTopic(at[source], name, trimmed))
    const resources = [{ resourceType: 2, resourceName: name, configurationKeys: Object.keys(SETTINGS) }]
    const { results } = await ask(at[target], (client) => client.send('DescribeConfigs', { resources }))
    expect(Object.fromEntries(results[0].configs.map((one) => [one.name, one.value]))).toEqual(SETTINGS)
    const movedOffset = async (): Promise<number> => {
      const { topics } = await ask(at[target], (client) =>
        client.send('OffsetFetch', { groupId: name, topics: [{ name, partitionIndexes: [0] }] }, 7),
      )
      return topics[0].partitions[0].committedOffset
    }
    await mirror.until(async () => (await movedOffset()) >= 0)
    expect(await movedOffset()).toBeLessThanOrEqual(committedOffset - trimmed)
  }
  const typedValues = async (broker: BrokerProcess) =>
    (await broker.readValues('outbound')).map((value) => JSON.stringify(value)).sort()
  expect(await typedValues(standby)).toEqual(await typedValues(brokers.broker))
  expect(await brokers.broker.readValues('inbound')).toContainEqual({ n: trimmed })
})
