// Runs Kafka Streams, Flink and a transactional program of librdkafka on the same input while each broker is killed.

import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { ClientProcess, CLIENTS } from './client-process.ts'
import { Feeder } from './feeder.ts'
import { KafkaCluster } from './kafka-cluster.ts'
import { javaWith } from './tools.ts'

const FATAL_WORD = 'fatal'
const FLINK_TOPICS = ['incrementing', 'pooling']

test('an HTTP reader sees each result once, although Streams loses its state and Flink restarts', async () => {
  await using cleanup = new AsyncDisposableStack()
  const brokers = cleanup.use(new KafkaCluster('local'))
  await brokers.start()
  const { folder } = brokers.cluster
  for (const topic of ['words', 'counts', 'copied', ...FLINK_TOPICS])
    await brokers.broker.call('PUT', `/v1/topics/${topic}`, { partitions: 3 })
  const start = (...command: string[]) => cleanup.use(new ClientProcess(command, { KAFKA_BROKERS: brokers.bootstrap }))
  const startStreams = (state: string, ...more: string[]) =>
    start(...javaWith('streams', folder), 'WordCount', join(folder, state), ...more)
  let streams = startStreams('lost state', FATAL_WORD)
  const flink = start(...javaWith('flink', folder), 'CopyJob', FATAL_WORD)
  const librdkafka = start(...CLIENTS.librdkafka, 'transact', 'words', 'copied')
  const feeder = cleanup.use(new Feeder(brokers.cluster, 'words', (i) => ({ key: String(i), value: `word${i % 100}` })))
  const read = (topic: string, query?: string) => brokers.broker.readAll<string>(topic, query)
  const catchUp = async (count = feeder.count + 10): Promise<void> => {
    await streams.until(async () => (await read('counts')).length >= count)
    await librdkafka.until(async () => (await read('copied')).length >= count)
    for (const topic of FLINK_TOPICS) await flink.until(async () => (await read(topic)).length >= count)
  }
  const countFatal = async (topic: string) =>
    (await read(topic, 'isolation=uncommitted')).filter(({ key, value }) => [key, value].includes(FATAL_WORD)).length

  await catchUp(200)
  await brokers.broker.produce('words', [{ key: 'k', value: FATAL_WORD }])
  for (const topic of FLINK_TOPICS) await flink.until(async () => (await countFatal(topic)) > 0)
  await streams.until(async () => (await countFatal('counts')) > 0)
  await flink.send([])
  streams[Symbol.dispose]()
  streams = startStreams('new state')
  await brokers.killEach(() => catchUp())
  await feeder.stop()
  await catchUp(feeder.count + 1)

  const sorted = async (topic: string) => (await read(topic)).map(({ value }) => value).sort()
  const words = await sorted('words')
  for (const topic of ['copied', ...FLINK_TOPICS]) expect(await sorted(topic)).toEqual(words)
  const counts = (await read('counts')).map(({ key, value }) => `${key} ${value}`)
  expect(counts.sort()).toEqual(words.map((word, i) => `${word} ${i - words.indexOf(word) + 1}`).sort())
  for (const topic of ['counts', ...FLINK_TOPICS]) expect(await countFatal(topic)).toBeGreaterThan(1)
})
