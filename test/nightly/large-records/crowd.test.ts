// Sends the largest records through a broker that does not lead, with many clients and 1 GiB of memory for each broker.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Producer } from '../../../src/client/index.ts'
import type { TopicView } from '../../../src/edge/wire/index.ts'
import { binaryPath } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { MemoryCgroup } from '../../support/memory-cgroup.ts'
import { repetitionCount } from '../../support/repetitions.ts'
import { hashOf, ignoreLeaderHints, randomValue, readHashes, recordBytesMax } from './values.ts'

const [READERS, WRITERS] = [40, 10]
const RECORDS_PER_READER = repetitionCount(WRITERS, 2)
const cluster = new ClusterProcesses()
const groups = [1, 2, 3].map(() => new MemoryCgroup(1 << 30))

beforeAll(async () => {
  for (const [i, group] of groups.entries()) {
    const launcher = join(cluster.folder, `naru-${i}`)
    group.writeLauncher(launcher, binaryPath())
    await cluster.startBroker(i + 1, [], launcher)
  }
  await cluster.settled(3)
})

afterAll(async () => {
  await cluster.end()
  for (const group of groups) group.remove()
})

/** Returns the URL of a follower. */
async function createTopic(topic: string): Promise<string> {
  const settings = { partitions: 1, config: { recordBytesMax } }
  const { partitions } = await cluster.broker(1).call<TopicView>('PUT', `/v1/topics/${topic}`, settings)
  return cluster.urlOf((partitions[0].leader! % 3) + 1)
}

function peakMemoryMib(id: number): number {
  return Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${cluster.broker(id).pid}/status`, 'utf8'))![1]) >> 10
}

test.each(['poll', 'default'])('forty readers with the %s transport and ten writers all finish', async (topic) => {
  using _ = ignoreLeaderHints()
  const brokers = await createTopic(topic)
  const options = { brokers, topics: topic, ...(topic === 'poll' && { transports: ['poll' as const] }) }
  const readers = Array.from({ length: READERS }, () => readHashes(options, RECORDS_PER_READER))
  const written: string[] = []
  const writers = Array.from({ length: WRITERS }, async () => {
    const [producer, value] = [new Producer({ brokers, recordBytesMax }), randomValue()]
    written[(await producer.send(topic, { value })).offset] = hashOf(value)
    await producer.close()
  })
  const exits = cluster.up.map(async (id) => `broker ${id} exited with ${await cluster.broker(id).exited}`)
  const result = await Promise.race([Promise.all(writers).then(() => Promise.all(readers)), ...exits])
  expect(result).toEqual(readers.map(() => written.slice(0, RECORDS_PER_READER)))
  console.log(`peak resident memory: ${cluster.up.map(peakMemoryMib).join(', ')} MiB`)
})

test('a record with one byte too many is refused, and nothing is stored', async () => {
  const url = `${await createTopic('refused')}/v1/topics/refused/records`
  const response = await fetch(url, { method: 'POST', body: new Uint8Array(recordBytesMax + 1) })
  const detail: unknown = expect.stringContaining('recordBytesMax')
  expect(await response.json()).toMatchObject({ status: 413, code: 'record-too-large', outcome: 'none', detail })
  expect(await cluster.broker(1).readAll('refused')).toEqual([])
})
