// Runs idempotent producers and groups of three clients while each broker is killed and a disk hangs.

import { expect, test } from 'bun:test'
import { ClientProcess, CLIENTS, recordLine } from './client-process.ts'
import { KafkaCluster } from './kafka-cluster.ts'

const NAMES = ['Java', 'librdkafka', 'franz-go'] as const
const RECORDS_PER_FLUSH = 300
const KEYS = 20

test('every record is stored once and in the order of its key, and each group reads all of them in order', async () => {
  await using cleanup = new AsyncDisposableStack()
  const cloud = cleanup.use(new KafkaCluster('cloud'))
  await cloud.start()
  await cloud.cluster.broker(1).call('PUT', '/v1/topics/events', { partitions: 6 })
  const start = (...command: string[]) => cleanup.use(new ClientProcess(command, { KAFKA_BROKERS: cloud.bootstrap }))
  const consumers = NAMES.map((name) => start(...CLIENTS[name], 'consume', 'events', name))
  // The last argument makes librdkafka idempotent, which the others are by default.
  const producers = NAMES.map((name) => start(...CLIENTS[name], 'produce', 'events', 'lz4', 'true'))

  const sent = NAMES.map((): { key: string; value: string }[] => [])
  const stop = new AbortController()
  const producing = Promise.all(
    producers.map(async (producer, p) => {
      while (!stop.signal.aborted) {
        const records = Array.from({ length: RECORDS_PER_FLUSH }, (_, i) => ({
          key: `${p}-${i % KEYS}`,
          value: `n${sent[p].length + i}`,
        }))
        await producer.send(records.map(({ key, value }) => recordLine(key, value)))
        sent[p].push(...records)
      }
    }),
  )
  const progress = async (): Promise<void> => {
    const before = sent.map(({ length }) => length)
    for (const [p, producer] of producers.entries())
      await producer.until(() => sent[p].length > before[p] + 3 * RECORDS_PER_FLUSH)
    const total = sent.flat().length
    for (const consumer of consumers) await consumer.until(() => consumer.lines.length >= total)
  }
  const faults = progress().then(() => cloud.runFaults('events', progress))
  await Promise.all([producing, faults.finally(() => stop.abort())])

  const stored = await cloud.cluster.broker(1).readAll<string>('events')
  const byKey = (records: readonly { key?: string; value: string }[]) =>
    Object.groupBy(
      records.map(({ key, value }) => `${key} ${value}`),
      (line) => line.split(' ')[0],
    )
  expect(byKey(stored)).toEqual(byKey(sent.flat()))
  const byPartition = (lines: Iterable<string>) => Object.groupBy(lines, (line) => line.split(' ')[0])
  const expected = byPartition(
    stored.map(({ partition, offset, key, value }) => `${partition} ${offset} ${recordLine(key!, value)}`),
  )
  for (const consumer of consumers) {
    await consumer.until(() => new Set(consumer.lines).size >= stored.length)
    expect(byPartition(new Set(consumer.lines))).toEqual(expected)
  }
  console.log(`${stored.length} records stored; read: ${consumers.map(({ lines }) => lines.length).join(', ')}`)
})
