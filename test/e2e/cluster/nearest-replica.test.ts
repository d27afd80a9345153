// Tests `replica=nearest` on three broker processes. On every transport, a broker reads from its local replica or from
// one in its rack, and continues to do so while other brokers hang.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { FailoverCluster } from '../../support/cluster.ts'

const WAIT_TIMEOUT_MS = 90_000
const NEAREST_QUERY = 'replica=nearest'

interface FetchResponse {
  records: { value: unknown }[]
  cursor: string
  caughtUp: boolean
  partitions: { partition: number; servedBy?: number }[]
}

interface Topic {
  partitions: { leader: number; leaderEpoch: number; highWatermark: number; replicas: number[]; isr: number[] }[]
}

let cluster: FailoverCluster

beforeAll(async () => {
  cluster = new FailoverCluster()
  await cluster.startBroker(1, ['--rack', 'a'])
  await Promise.all([2, 3].map((id) => cluster.startBroker(id, ['--rack', 'b'])))
  await cluster.settled(3)
  await cluster.broker(1).call('POST', '/v1/cluster/upgrade', {})
  await cluster.broker(1).setUp('PUT', '/v1/topics/t', { partitions: 3 })
  await cluster.broker(1).call('POST', '/v1/topics/t/records', { records: createRecords(60) })
})

afterAll(() => cluster.end())

const createRecords = (count: number): object[] =>
  Array.from({ length: count }, (_, i) => ({ key: `k${i}`, value: `v${i}` }))

const read = (id: number, query = NEAREST_QUERY, topic = 't'): Promise<FetchResponse> =>
  cluster.broker(id).call('GET', `/v1/topics/${topic}/records?limit=1000&${query}`)

/**
 * Waits until the broker serves all 60 records. A follower learns the high watermark only from the leader's next fetch
 * response.
 */
const waitForAllRecords = (id: number): Promise<void> =>
  pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await read(id)).records.length === 60)

test('with replica=nearest, each broker reads from its local replica and reports itself in servedBy', async () => {
  for (const id of [1, 2, 3]) {
    await waitForAllRecords(id)
    const { partitions, caughtUp } = await read(id)
    expect(partitions.map(({ servedBy }) => servedBy)).toEqual([id, id, id])
    expect(caughtUp).toBe(true)
    expect((await read(id, 'replica=leader')).partitions.every(({ servedBy }) => servedBy === undefined)).toBe(true)
  }
})

test('with replica=nearest, a follower returns no records instead of an error if the cursor is ahead of its log', async () => {
  const { partitions } = await cluster.broker(1).call<Topic>('GET', '/v1/topics/t')
  const [{ leader, leaderEpoch, highWatermark }] = partitions
  const ahead = `partitions/0/records?cursor=0.${highWatermark + 5}.${leaderEpoch}`
  const asked = [1, 2, 3].filter((id) => id !== leader).map((id) => `${cluster.urlOf(id)}/v1/topics/t/${ahead}`)
  for (const url of asked) {
    expect((await fetch(url)).status).toBe(410)
    const nearest = await fetch(`${url}&${NEAREST_QUERY}`)
    expect((await nearest.json()) as FetchResponse).toMatchObject({ records: [], caughtUp: true })
  }
})

test('replica=nearest applies to NDJSON, batch, follow, SSE and WebSocket reads and delivers new records', async () => {
  const { partitions } = await cluster.broker(1).call<Topic>('GET', '/v1/topics/t')
  const id = [1, 2, 3].find((one) => one !== partitions[0].leader)!
  const at = `${cluster.urlOf(id)}/v1/topics/t/partitions/0`
  const servedBy = async (path: string, accept: string): Promise<string | null> => {
    const gone = new AbortController()
    const response = await fetch(at + path, { headers: { accept }, signal: gone.signal })
    const brokers = response.headers.get('naru-served-by')
    gone.abort()
    return brokers
  }
  expect(await servedBy(`/records?${NEAREST_QUERY}`, 'application/x-ndjson')).toBe(String(id))
  expect(await servedBy(`/batches?${NEAREST_QUERY}`, '*/*')).toBe(String(id))
  expect(await servedBy(`/records?${NEAREST_QUERY}&follow=true`, 'application/x-ndjson')).toBe(String(id))
  expect(await servedBy(`/records?${NEAREST_QUERY}`, 'text/event-stream')).toBe(String(id))

  const socket = new WebSocket(`${cluster.urlOf(id).replace('http', 'ws')}/v1/ws`, 'naru.v1.json')
  const heard: { op: string; servedBy?: number[]; records?: { value: string }[] }[] = []
  socket.onmessage = ({ data }) => void heard.push(JSON.parse(String(data)) as (typeof heard)[number])
  await new Promise((resolve) => (socket.onopen = resolve))
  socket.send(JSON.stringify({ op: 'subscribe', id: 's', topics: ['t'], from: 'latest', replica: 'nearest' }))
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => heard.some(({ op }) => op === 'subscribed'))
  expect(heard.find(({ op }) => op === 'subscribed')!.servedBy).toEqual([id])
  // Resolve `latest` first, because the broker may receive the long poll after the record is produced.
  const { cursor } = await read(id, `${NEAREST_QUERY}&from=latest`)
  const waiting = read(id, `${NEAREST_QUERY}&cursor=${encodeURIComponent(cursor)}&wait=20s`)
  await Bun.sleep(0)
  await cluster.broker(1).call('POST', '/v1/topics/t/partitions/0/records', { value: 'new' })
  expect((await waiting).records).toMatchObject([{ value: 'new' }])
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () =>
    heard.some(({ records }) => records?.[0].value === 'new'),
  )
  socket.close()
})

test('with replica=nearest, a broker without a replica reads from a replica in its rack', async () => {
  const first = cluster.broker(1)
  await first.call('PUT', '/v1/topics/two', { partitions: 1, replicationFactor: 2 })
  await first.call('PUT', '/v1/topics/two/partitions/0/replicas', { replicas: [1, 2] })
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    const { partitions } = await first.call<Topic>('GET', '/v1/topics/two')
    const [{ replicas, isr, leader }] = partitions
    if (leader !== 1) await first.call('POST', '/v1/topics/two/partitions/0/leader', { broker: 1 })
    return leader === 1 && replicas.join() === '1,2' && isr.length === 2
  })
  await first.call('POST', '/v1/topics/two/records', { value: 'x' })
  await pollUntilTrue(
    Date.now() + WAIT_TIMEOUT_MS,
    async () => (await read(3, NEAREST_QUERY, 'two')).records.length === 1,
  )
  expect((await read(3, NEAREST_QUERY, 'two')).partitions).toMatchObject([{ servedBy: 2 }])
  expect((await read(1, NEAREST_QUERY, 'two')).partitions).toMatchObject([{ servedBy: 1 }])
})

test('with replica=nearest, a broker keeps serving reads while all other brokers are paused', async () => {
  const others = [1, 2].map((id) => cluster.broker(id).pid)
  for (const pid of others) process.kill(pid, 'SIGSTOP')
  try {
    const { records, partitions } = await read(3)
    expect(records.length).toBeGreaterThanOrEqual(60)
    expect(partitions.map(({ servedBy }) => servedBy)).toEqual([3, 3, 3])
  } finally {
    for (const pid of others) process.kill(pid, 'SIGCONT')
  }
})
