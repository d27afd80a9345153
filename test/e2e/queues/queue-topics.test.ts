// Tests queues whose topics are compacted, filtered, trimmed or resized during processing. Each queue must deliver the
// records that a consumer would read, and must drain completely.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'

interface Job {
  readonly partition: number
  readonly offset: number
  readonly key?: string
  readonly value: number
  readonly receipt: string
}

interface Page {
  readonly records: readonly Job[]
}

const WAIT_TIMEOUT_MS = 90_000
const scratch = createScratchFolder('queue-topics')
let broker: BrokerProcess

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: scratch.folder })
})

afterAll(async () => {
  await broker.kill()
  scratch.remove()
})

async function createTopicWithQueue(topic: string, settings: object, queue: object = {}): Promise<void> {
  await broker.call('PUT', `/v1/topics/${topic}`, settings)
  await broker.call('PUT', `/v1/topics/${topic}/queues/q`, queue)
}

const receive = async (topic: string, limit: number): Promise<readonly Job[]> =>
  (await broker.call<Page>('POST', `/v1/topics/${topic}/queues/q/receive?limit=${limit}`)).records

const sendReceipts = (topic: string, what: string, jobs: readonly Job[], more: object = {}): Promise<unknown> =>
  broker.call('POST', `/v1/topics/${topic}/queues/q/${what}`, { receipts: jobs.map(({ receipt }) => receipt), ...more })

/** Receives and acknowledges records until the queue is empty, and returns them. */
async function drainQueue(topic: string): Promise<Job[]> {
  const jobs: Job[] = []
  for (let some = await receive(topic, 7); some.length > 0; some = await receive(topic, 7)) {
    jobs.push(...some)
    await sendReceipts(topic, 'ack', some)
  }
  const { backlog, ready, leased, waiting } = await broker.call<Record<string, number>>(
    'GET',
    `/v1/topics/${topic}/queues/q`,
  )
  expect({ backlog, ready, leased, waiting }).toEqual({ backlog: 0, ready: 0, leased: 0, waiting: 0 })
  return jobs
}

const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, i) => from + i)
const sortedValues = (jobs: readonly Job[]): number[] => jobs.map(({ value }) => value).sort((a, b) => a - b)

test('a queue on a compacted topic delivers only the latest record per key, even if older ones await redelivery', async () => {
  const config = {
    cleanup: 'compact',
    segmentBytes: 65_536,
    segmentMs: 1_000,
    deleteRetentionMs: 1_000,
    keep: 'recent',
  }
  await createTopicWithQueue('compacted', { partitions: 1, config })
  for (let n = 0; n < 50; n += 10) {
    await broker.produce(
      'compacted',
      range(n, n + 10).map((value) => ({ key: `k${value % 5}`, value })),
    )
  }
  await sendReceipts('compacted', 'nack', await receive('compacted', 3), { delayMs: 0 })
  let kept: readonly Job[] = []
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    // The newest segment is compacted only after a later record is appended.
    await broker.produce('compacted', [{ key: 'last', value: 0 }])
    kept = (await broker.call<Page>('GET', '/v1/topics/compacted/records')).records
    return kept[0].offset >= 45
  })
  const jobs = await drainQueue('compacted')
  const latest = new Map(jobs.map(({ key, value }) => [key, value]))
  expect(range(0, 5).map((n) => latest.get(`k${n}`))).toEqual(range(45, 50))
  expect(jobs.filter(({ key }) => key !== 'last')).toHaveLength(5)
})

test('a queue with a tag filter delivers only records with a matching tag', async () => {
  await createTopicWithQueue('filtered', { partitions: 2 }, { tags: ['even'] })
  await broker.produce(
    'filtered',
    range(0, 40).map((value) => ({ value, tags: [value % 2 === 0 ? 'even' : 'odd'] })),
  )
  expect(sortedValues(await drainQueue('filtered'))).toEqual(range(0, 20).map((n) => n * 2))
})

test('a queue skips trimmed records and accepts acks for records that were leased before the trim', async () => {
  await createTopicWithQueue('trimmed', { partitions: 1 })
  await broker.produce(
    'trimmed',
    range(0, 30).map((value) => ({ value })),
  )
  const [first, second, ...others] = await receive('trimmed', 6)
  await sendReceipts('trimmed', 'nack', [second], { delayMs: 0 })
  await broker.call('POST', '/v1/topics/trimmed/trim', { partition: 0, beforeOffset: 20 })
  await sendReceipts('trimmed', 'ack', [first, ...others])
  expect(sortedValues(await drainQueue('trimmed'))).toEqual(range(20, 30))
})

test('a waiting receiver gets records from partitions that are added to the topic', async () => {
  await createTopicWithQueue('growing', { partitions: 1 })
  const waiting = broker.call<Page>('POST', '/v1/topics/growing/queues/q/receive?wait=30s')
  await broker.call('POST', '/v1/topics/growing/partitions', { count: 4 })
  await broker.call('POST', '/v1/topics/growing/partitions/3/records', { value: 1_000 })
  const { records } = await waiting
  expect(records).toMatchObject([{ partition: 3, value: 1_000 }])
  await sendReceipts('growing', 'ack', records)
  await broker.produce(
    'growing',
    range(0, 40).map((value) => ({ key: `${value}`, value })),
  )
  const jobs = await drainQueue('growing')
  expect(sortedValues(jobs)).toEqual(range(0, 40))
  expect(new Set(jobs.map(({ partition }) => partition)).size).toBe(4)
})

test('a queue delivers records from a partition that is scheduled for removal, and drops the unacknowledged ones when the partition is removed', async () => {
  await createTopicWithQueue('retiring', { partitions: 2 })
  for (const partition of [0, 1]) {
    const records = range(0, 5).map((n) => ({ value: partition * 100 + n }))
    await broker.produce('retiring', records, { partition })
  }
  await broker.call('POST', '/v1/topics/retiring/partitions/0/retire', { afterMs: 3_600_000 })
  const all = await receive('retiring', 100)
  expect(sortedValues(all)).toEqual([...range(0, 5), ...range(100, 105)])
  await sendReceipts(
    'retiring',
    'ack',
    all.filter(({ value }) => value % 100 < 3),
  )
  await sendReceipts(
    'retiring',
    'nack',
    all.filter(({ value }) => value % 100 >= 3),
    { delayMs: 0 },
  )
  // A second request with a shorter delay moves the removal time forward.
  await broker.call('POST', '/v1/topics/retiring/partitions/0/retire', { afterMs: 0 })
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    const { partitions } = await broker.call<{ partitions: unknown[] }>('GET', '/v1/topics/retiring')
    return partitions.length === 1
  })
  expect(sortedValues(await drainQueue('retiring'))).toEqual([103, 104])
})
