// Tests reads from an archive shared by three brokers. Every kind of reader must receive all records at every broker,
// even if leaders are killed during uploads.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { Consumer, type Transport } from '../../../src/client/index.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { createScratchFolder, pollUntilTrue, waitUntil } from '../../support/broker-process.ts'
import { repetitionCount } from '../../support/repetitions.ts'
import { waitUntilArchived, fillArchivedTopic, readRecordNumbers } from './archived-topic.ts'

const WAIT_TIMEOUT_MS = 60_000
const scratch = createScratchFolder('archive-readers')
const folder = join(scratch.folder, 'archive')
let cluster: ClusterProcesses
let recordCount = 0

const range = (end: number, from = 0): number[] => Array.from({ length: end - from }, (_, n) => from + n)

async function fetchLeaderId(): Promise<number> {
  const { partitions } = await cluster
    .broker(cluster.up[0])
    .call<{ partitions: { leader: number }[] }>('GET', '/v1/topics/t')
  return partitions[0].leader
}

beforeAll(async () => {
  mkdirSync(folder)
  cluster = await ClusterProcesses.start(3, ['--archive', `file://${folder}`])
})

afterAll(async () => {
  await cluster?.end()
  scratch.remove()
})

test('every broker serves all records after partition leaders are killed during archive uploads', async () => {
  recordCount = await fillArchivedTopic(cluster.broker(1), 't', 0, 2_000)
  for (let round = 0; round < repetitionCount(2, 1); round++) {
    const killed = await fetchLeaderId()
    const other = cluster.up.find((id) => id !== killed)!
    await cluster.kill(killed)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => ![killed, null].includes(await fetchLeaderId()))
    await pollUntilTrue(
      Date.now() + WAIT_TIMEOUT_MS,
      async () => (await readRecordNumbers(cluster.broker(other), 't')).length === recordCount,
    )
    await cluster.startBroker(killed)
    await cluster.settled(3)
    recordCount = await fillArchivedTopic(cluster.broker(other), 't', recordCount, 500)
  }
  await waitUntilArchived(cluster.broker(1), 't', recordCount - 500)
  for (const id of cluster.up) expect(await readRecordNumbers(cluster.broker(id), 't')).toEqual(range(recordCount))
})

test.each<Transport>(['websocket', 'events', 'poll'])(
  'the client reads all archived records from the earliest offset over %s',
  async (transport) => {
    const consumer = new Consumer({ brokers: cluster.urlOf(2), topics: 't', from: 'earliest', transports: [transport] })
    const numbers: number[] = []
    for await (const { value } of consumer) {
      numbers.push((value as { n: number }).n)
      if (numbers.length === recordCount) break
    }
    expect(numbers).toEqual(range(recordCount))
  },
)

test('a consumer group reads all archived records, and fetches by offset, timestamp and relative offset find them', async () => {
  const broker = cluster.broker(3)
  const consumer = new Consumer({ brokers: broker.url, topics: 't', group: 'g', from: 'earliest' })
  const numbers: number[] = []
  for await (const { value } of consumer) {
    numbers.push((value as { n: number }).n)
    if (numbers.length === recordCount) break
  }
  expect(numbers).toEqual(range(recordCount))
  interface Page {
    records: { value: { n: number }; appendedAt: number }[]
  }
  const at = async (from: string): Promise<Page['records'][number]> =>
    (await broker.call<Page>('GET', `/v1/topics/t/partitions/0/records?limit=1&from=${from}`)).records[0]
  expect((await at('700')).value.n).toBe(700)
  const { appendedAt } = await at('700')
  const found = await at(`@${new Date(appendedAt).toISOString()}`)
  expect(found.appendedAt).toBe(appendedAt)
  expect(found.value.n).toBeLessThanOrEqual(700)
  expect((await at(`-${recordCount - 10}`)).value.n).toBe(10)
})

test('leaders and followers return an ETag for archived ranges if archiveCaching is public', async () => {
  await cluster.broker(1).call('PATCH', '/v1/topics/t', { config: { archiveCaching: 'public' } })
  for (const id of cluster.up) {
    const read = (from: number): Promise<Response> =>
      fetch(`${cluster.urlOf(id)}/v1/topics/t/partitions/0/batches?from=${from}&maxBytes=16KiB`)
    await waitUntil(async () => (await read(0)).headers.has('etag'))
    expect((await read(recordCount - 1)).headers.get('cache-control')).toStartWith('no-store')
  }
})
