// Runs the same steps against Apache Kafka and Naru, to compare idle topics and changes of their settings.

import { afterAll, describe, expect, test } from 'bun:test'
import { BrokerProcess, createScratchFolder, pollUntilTrue, waitUntil } from '../../support/broker-process.ts'
import { decodeBatches, encodeBatch } from '../../support/kafka/batches.ts'
import { firstError } from '../../support/kafka/transactions.ts'
import { kafkaPortOf, WireClient } from '../../support/kafka/wire-client.ts'
import { startApacheKafka } from './apache-kafka.ts'

const cleanup = new AsyncDisposableStack()
afterAll(() => cleanup.disposeAsync())
const { folder } = cleanup.adopt(createScratchFolder('kafka-settings'), ({ remove }) => remove())
const broker = cleanup.adopt(await BrokerProcess.start({ data: folder, flags: ['--kafka-port', '0'] }), (one) =>
  one.kill(),
)

const COMPACTED = { 'cleanup.policy': 'compact', 'segment.ms': '1000', 'delete.retention.ms': '1000' }
const toConfigs = (settings: Record<string, string>) =>
  Object.entries(settings).map(([name, value]) => ({ name, value }))
const eventually = (isTrue: () => Promise<boolean>) => pollUntilTrue(Date.now() + 300_000, isTrue)

describe.each([
  ['Kafka', await startApacheKafka(cleanup)],
  ['Naru', kafkaPortOf(broker)],
])('%s', (system, port) => {
  async function createTopic(name: string, settings: Record<string, string>) {
    const client = cleanup.use(WireClient.connect(port))
    const topics = [{ name, numPartitions: 1, replicationFactor: 1, configs: toConfigs(settings) }]
    await client.send('CreateTopics', { topics, timeoutMs: 30_000 })
    await waitUntil(async () => (await client.fetch(name, 0)).errorCode === 0)
    /** Returns the append time, or -1. Kafka closes a segment when the timestamps in it span `segment.ms`. */
    const write = async (keys: string[], value: string | null, timestamp = Date.now()): Promise<number> => {
      const response = await client.produce(name, encodeBatch(keys.map((key) => ({ key, value, timestamp }))))
      expect(response.errorCode).toBe(0)
      return response.logAppendTimeMs
    }
    const read = async (offset = 0): Promise<ReturnType<typeof decodeBatches>['records']> => {
      const { records, nextOffset } = decodeBatches((await client.fetch(name, offset)).records, offset)
      return nextOffset > offset ? [...records, ...(await read(nextOffset))] : records
    }
    return { client, write, read }
  }

  test.concurrent('an idle topic keeps its final tombstone', async () => {
    const { write, read } = await createTopic('idle', COMPACTED)
    await write(['a', 'b', 'c'], '1')
    await write(['c'], null)
    await write(['b'], null, Date.now() + 60_000)
    // Kafka also keeps the earlier tombstones while the topic is idle.
    const remainingCount = system === 'Kafka' ? 1 : 0
    await eventually(async () => (await read()).filter(({ key }) => key === 'c').length === remainingCount)
    expect((await read()).at(-1)).toMatchObject({ key: 'b', value: null })
  })

  test.concurrent('a low dirty ratio removes 100 of 1,000 values', async () => {
    const { write, read } = await createTopic('ratio', { ...COMPACTED, 'min.cleanable.dirty.ratio': '0.01' })
    const keys = Array.from({ length: 1_000 }, (_, i) => `key-${i}`)
    const countValues = async () => (await read()).filter(({ value }) => value === 'value').length
    await write([...keys, keys[0]], 'value')
    await write(['roll'], '', Date.now() + 60_000)
    await eventually(async () => (await countValues()) === 1_000)
    await write(keys.slice(0, 100), null)
    await write(['roll'], '', Date.now() + 120_000)
    await eventually(async () => (await countValues()) < 1_000)
    expect(await countValues()).toBe(900)
  })

  test.concurrent('a change of the timestamp type leaves earlier records alone', async () => {
    const { client, write, read } = await createTopic('timed', { 'retention.ms': '-1' })
    const times: number[] = []
    for (const type of ['CreateTime', 'LogAppendTime', 'CreateTime']) {
      const configs = toConfigs({ 'message.timestamp.type': type })
      await client.send('IncrementalAlterConfigs', { resources: [{ resourceType: 2, resourceName: 'timed', configs }] })
      // Kafka applies the change after it has responded.
      await waitUntil(async () => {
        times.push(Math.max(5, await write(['k'], '', 5)))
        return (times.at(-1) === 5) === (type === 'CreateTime')
      })
      expect((await read()).map(({ timestamp }) => timestamp)).toEqual(times)
    }
  })

  test.concurrent('clearing an absent throttle succeeds', async () => {
    using client = WireClient.connect(port)
    const configs = [{ name: 'leader.replication.throttled.rate', configOperation: 1, value: null }]
    const resources = [{ resourceType: 4, resourceName: '1', configs }]
    expect(firstError(await client.send('IncrementalAlterConfigs', { resources })).errorCode).toBe(0)
  })
})
