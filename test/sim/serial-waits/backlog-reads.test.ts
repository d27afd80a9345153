// Counts the bytes that other brokers send while a client drains 16 partitions, and checks that none of them starves.

import { expect, spyOn, test } from 'bun:test'
import { PeerDataTransport } from '../../../src/core/data/forwarding/index.ts'
import { CountingCluster, type Json, LEADER, OTHER } from './counting-cluster.ts'

const PARTITIONS = 16
const RECORDS_EACH = 2_000
const VALUE = 'x'.repeat(200)

type Reader = (cluster: CountingCluster, cursor: string, limit: number) => Promise<Json>

function pagesWith(query: string): Reader {
  return (cluster, cursor, limit) =>
    cluster.call('GET', `/v1/topics/t/records?limit=${limit}${query}${cursor && `&cursor=${cursor}`}`)
}

const READERS: Record<string, Reader> = {
  pages: pagesWith(''),
  'long polls': pagesWith('&wait=5s'),
  'filtered pages': pagesWith('&tags=a'),
  'pages through a balancer': (cluster, cursor, limit) => {
    cluster.entry = 1 + (cluster.entry % 3)
    return READERS.pages(cluster, cursor, limit)
  },
  'group polls': async (cluster, cursor, limit) => {
    if (cursor === '') await cluster.call('PUT', '/v1/groups/g/members/m', { topics: ['t'] })
    return cluster.call('POST', `/v1/groups/g/members/m/poll?wait=5s&limit=${limit}&commit=${cursor}`)
  },
}

async function createTopic(partitions: number, config: object): Promise<CountingCluster> {
  const cluster = new CountingCluster()
  await cluster.call('PUT', '/v1/topics/t', { partitions, replicationFactor: 3, config })
  return cluster
}

async function fill(cluster: CountingCluster, partition: number, batchRecords: number): Promise<void> {
  for (let from = 0; from < RECORDS_EACH; from += batchRecords) {
    const records = Array.from({ length: batchRecords }, (_, i) => ({ key: `${from + i}`, tags: ['a'], value: VALUE }))
    await cluster.call('POST', `/v1/topics/t/partitions/${partition}/records`, records)
  }
}

test.each([
  [{}, 100],
  [{}, 2_000],
  [{ keep: 'unfinished' }, 500],
  [{ cleanup: 'compact' }, 500],
])('sends a backlog to a broker only once, with the settings %j and batches of %d', async (config, batchRecords) => {
  const cluster = await createTopic(PARTITIONS, config)
  for (let partition = 0; partition < PARTITIONS; partition++) await fill(cluster, partition, batchRecords)
  using received = spyOn(PeerDataTransport.prototype, 'onMessage')
  const excessive: Record<string, number> = {}
  for (const [name, read] of Object.entries(READERS)) {
    const offsets = Array.from({ length: PARTITIONS }, (): number[] => [])
    let deliveredBytes = 0
    received.mockClear()
    for (let left = PARTITIONS * RECORDS_EACH, cursor = ''; left > 0; left -= 1_000) {
      const page = await read(cluster, cursor, 1_000)
      expect([name, page.records.length, page.caughtUp]).toEqual([name, 1_000, left === 1_000])
      for (const { partition, offset } of page.records) offsets[partition].push(offset)
      deliveredBytes += JSON.stringify(page.records).length
      cursor = page.cursor
    }
    expect(offsets).toEqual(Array(PARTITIONS).fill([...Array(RECORDS_EACH).keys()]))
    const ratio = received.mock.calls.reduce((sum, [, bytes]) => sum + bytes.length, 0) / deliveredBytes
    // Behind a balancer, both brokers that do not lead a partition read it.
    if (ratio > (name.endsWith('balancer') ? 2 : 1)) excessive[name] = ratio
  }
  expect(excessive).toEqual({})
})

test('pages through another broker have the records of the leader while transactions end', async () => {
  const cluster = await createTopic(1, {})
  cluster.placeLeaders()
  const cursors = { committed: '', uncommitted: '' }
  const comparePages = async (): Promise<void> => {
    cluster.pass(100)
    for (const isolation of ['committed', 'uncommitted'] as const) {
      const [remote, local] = await Array.fromAsync([OTHER, LEADER], (entry) =>
        pagesWith(`&isolation=${isolation}`)(Object.assign(cluster, { entry }), cursors[isolation], 2),
      )
      expect(remote.records).toEqual(local.records)
      // A full page passes a marker after its last record only if both came in one read.
      expect(remote.partitions).toEqual([{ ...local.partitions[0], nextOffset: expect.any(Number) }])
      cursors[isolation] = remote.cursor
    }
  }
  for (const ending of ['commit', 'abort', 'abort', 'commit', 'abort', 'commit']) {
    const { transaction } = await cluster.call('POST', '/v1/transactions', {})
    for (const query of ['', `?transaction=${transaction}`])
      await cluster.call('POST', `/v1/topics/t/records${query}`, Array(3).fill({ value: ending }))
    await comparePages()
    await cluster.call('POST', `/v1/transactions/${transaction}/${ending}`)
    await comparePages()
  }
})

test.each([...Object.keys(READERS).map((name) => [name, 0] as const), ['pages', 11_000], ['group polls', 11_000]])(
  '%s at intervals of %d ms reach large records while other partitions have a backlog',
  async (name, intervalMs) => {
    const cluster = await createTopic(9, { recordBytesMax: 4 << 20 })
    for (const partition of [0, 1, 2]) await fill(cluster, partition, 100)
    const unseen = new Set([3, 4, 5, 6, 7, 8])
    for (const partition of unseen) {
      const record = { tags: ['a'], value: 'x'.repeat(partition < 6 ? 1_200_000 : 2_500_000) }
      await cluster.call('POST', `/v1/topics/t/partitions/${partition}/records`, record)
    }
    for (let pages = 0, cursor = ''; pages < 100 && unseen.size > 0; pages++) {
      const page = await READERS[name](cluster, cursor, 20)
      for (const { partition } of page.records) unseen.delete(partition)
      cluster.pass(intervalMs)
      cursor = page.cursor
    }
    expect([...unseen]).toEqual([])
  },
)

test.each(['pages', 'polls'])(
  'readers of %s at different speeds do not take the batches of each other',
  async (way) => {
    const cluster = await createTopic(1, {})
    await fill(cluster, 0, 100)
    const readers = [100, 150, 400].map((limit) => ({ limit, cursor: '', left: RECORDS_EACH }))
    for (const { limit } of readers) await cluster.call('PUT', `/v1/groups/g${limit}/members/m`, { topics: ['t'] })
    cluster.placeLeaders()
    await cluster.call('POST', '/v1/topics/t/partitions/0/leader', { broker: OTHER })
    cluster.pass(1_000)
    using received = spyOn(PeerDataTransport.prototype, 'onMessage')
    while (readers[0].left > 0) {
      for (const reader of readers.filter(({ left }) => left > 0)) {
        const { limit, cursor } = reader
        const page = await (way === 'pages'
          ? READERS.pages(cluster, cursor, limit)
          : cluster.call('POST', `/v1/groups/g${limit}/members/m/poll?limit=${limit}&commit=${cursor}`))
        Object.assign(reader, { cursor: page.cursor, left: reader.left - page.records.length })
      }
    }
    const bytes = received.mock.calls.reduce((sum, [, { length }]) => sum + length, 0)
    expect(bytes / (readers.length * RECORDS_EACH * VALUE.length)).toBeWithin(1, way === 'pages' ? 1.5 : 1.2)
  },
)
