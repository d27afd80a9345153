// Tests that topic and group lists, with statistics, sorting and pagination, are the same on every broker.

import { expect, test } from 'bun:test'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

const WAIT_TIMEOUT_MS = 90_000

interface ListedTopic {
  topic: string
  stats?: { records: number; bytes: number; inRecordsPerS: number; outBytesPerS: number; health: string }
}
interface Page {
  topics: ListedTopic[]
  after: string | null
  silent?: number[]
}

test('every broker can sort topics by name or size and groups by lag, using cluster-wide statistics', async () => {
  await ClusterProcesses.run(3, async (cluster) => {
    const counts = new Map([
      ['big', 30],
      ['middle', 20],
      ['small', 3],
    ])
    for (const [topic, count] of counts) {
      await cluster.broker(1).setUp('PUT', `/v1/topics/${topic}`, { partitions: 3, replicationFactor: 1 })
      for (let i = 0; i < count; i++) {
        const path = `/v1/topics/${topic}/partitions/${i % 3}/records`
        await cluster.broker((i % 3) + 1).call('POST', path, { records: [{ value: 'x'.repeat(500) }] })
      }
    }
    const list = (at: number, query: string): Promise<Page> =>
      cluster.broker(at).call<Page>('GET', `/v1/topics?${query}`)
    for (const at of cluster.up) {
      const byName = await list(at, 'stats=true')
      expect(byName.topics.map(({ topic, stats }) => [topic, stats?.records, stats?.health])).toEqual([
        ['big', 30, 'ok'],
        ['middle', 20, 'ok'],
        ['small', 3, 'ok'],
      ])
      expect([byName.after, byName.silent]).toEqual([null, undefined])
      const [first, second] = [await list(at, 'sort=bytes&limit=2'), await list(at, 'sort=records&limit=1')]
      expect(first.topics.map(({ topic }) => topic)).toEqual(['big', 'middle'])
      const rest = await list(at, `sort=bytes&limit=2&after=${encodeURIComponent(first.after ?? '')}`)
      expect(rest).toMatchObject({ topics: [{ topic: 'small' }], after: null })
      expect(second).toMatchObject({ topics: [{ topic: 'big', stats: { records: 30 } }] })
      expect((await list(at, 'q=MID')).topics.map(({ topic }) => topic)).toEqual(['middle'])
      expect((await list(at, 'limit=1')).topics[0].stats).toBeUndefined()
    }
    await expectGroupsSortedByLag(cluster)
    await expectClusterStatsAndEvents(cluster)
  })
})

/** Commits offsets for several groups on the topic `big` and checks that every broker sorts the groups by lag. */
async function expectGroupsSortedByLag(cluster: ClusterProcesses): Promise<void> {
  for (const [group, nextOffset] of [
    ['near', 9],
    ['far', 1],
    ['there', 10],
  ] as const) {
    const offsets = [0, 1, 2].map((partition) => ({ topic: 'big', partition, nextOffset }))
    await cluster.broker(1).call('PUT', `/v1/groups/${group}/offsets`, { offsets })
  }
  interface Groups {
    groups: { group: string; stats: { lagRecords: number; lagMs: number; topics: number } }[]
    after: string | null
  }
  for (const at of cluster.up) {
    const list = (query: string): Promise<Groups> => cluster.broker(at).call<Groups>('GET', `/v1/groups?${query}`)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      const { groups } = await list('sort=lag')
      return Bun.deepEquals(
        groups.map(({ group, stats }) => [group, stats.lagRecords, stats.topics]),
        [
          ['far', 27, 1],
          ['near', 3, 1],
          ['there', 0, 1],
        ],
      )
    })
    const { groups, after } = await list('sort=lag&limit=1')
    expect(groups[0].stats.lagMs).toBeGreaterThan(0)
    const next = await list(`sort=lag&limit=2&after=${encodeURIComponent(after ?? '')}`)
    expect(next.groups.map(({ group, stats }) => [group, stats.lagMs > 0])).toEqual([
      ['near', true],
      ['there', false],
    ])
  }
}

/** Checks that one broker returns the time series and event logs of the other brokers. */
async function expectClusterStatsAndEvents(cluster: ClusterProcesses): Promise<void> {
  interface Stats {
    stepMs: number
    brokers: { broker: number; from: string; series: Record<string, (number | null)[]> }[]
  }
  const stats = (query: string): Promise<Stats> => cluster.broker(2).call<Stats>('GET', `/v1/stats?${query}`)
  const sum = ({ brokers }: Stats, name: string): number =>
    brokers.flatMap(({ series }) => series[name]).reduce<number>((all, value) => all + (value ?? 0), 0)
  await stats('topic=small')
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    await cluster.broker(1).call('POST', '/v1/topics/small/records', { records: [{ value: 1 }] })
    const [all, small] = [await stats('since=5m'), await stats('topic=small')]
    const isThere = [all, small].every(({ brokers, stepMs }) => brokers.length === 3 && stepMs === 2_000)
    return isThere && sum(all, 'inRecordsPerS') > 0 && sum(all, 'memoryBytes') > 0 && sum(small, 'inRecordsPerS') > 0
  })
  expect((await stats('broker=3')).brokers.map(({ broker }) => broker)).toEqual([3])
  expect((await stats('topic=none')).brokers).toEqual([])
  for (const id of cluster.up) {
    const { process } = await cluster.broker(1).call<{ process: object }>('GET', `/v1/brokers/${id}`)
    expect(process).toMatchObject({ version: expect.any(String), disk: { state: 'ok' } })
  }
  interface Events {
    broker: number
    events: { event: string }[]
    after: string
  }
  const events = (query: string): Promise<Events> => cluster.broker(1).call<Events>('GET', `/v1/events?${query}`)
  const { broker, events: lines, after } = await events('broker=3&limit=1000')
  expect([broker, lines.some(({ event }) => event === 'listening')]).toEqual([3, true])
  expect((await events(`broker=3&after=${after}&level=error`)).events).toEqual([])
}
