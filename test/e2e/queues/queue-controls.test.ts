// Tests queue controls, failure handling and record counts on the executable.

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'bun:test'
import type {
  GroupList,
  HeldRecords,
  Queue,
  QueuePage,
  Received,
  TopicList,
} from '../../../openapi/client/types.gen.ts'
import { binaryPath, BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'

const { folder, remove } = createScratchFolder('queue-controls')
let broker: BrokerProcess

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: join(folder, 'open') })
})
afterAll(async () => {
  await broker.kill()
  remove()
})

const pathOf = (topic: string): string => `/v1/topics/${topic}/queues/q`
const getQueue = (topic: string): Promise<Queue> => broker.call('GET', pathOf(topic))
const numbered = (count: number): { value: number }[] => Array.from({ length: count }, (_, value) => ({ value }))
const receive = (topic: string, query = 'limit=100'): Promise<Received> =>
  broker.call('POST', `${pathOf(topic)}/receive?${query}`)
const settle = (topic: string, action: string, records: Received['records'], fields: object = {}): Promise<unknown> =>
  broker.call('POST', `${pathOf(topic)}/${action}`, { receipts: records.map(({ receipt }) => receipt), ...fields })

async function createQueue(topic: string, settings: object, records: readonly object[]): Promise<void> {
  await broker.call('PUT', pathOf(topic), settings)
  await broker.produce(topic, records)
}

/** Receives over a WebSocket with a credit of 10, and passes each delivery to `onRecords`. */
function receiveOverSocket(
  topic: string,
  onRecords: (records: Received['records'], socket: WebSocket) => void,
): WebSocket {
  const socket = new WebSocket(`${broker.url.replace('http', 'ws')}/v1/ws`)
  socket.addEventListener('open', () =>
    socket.send(JSON.stringify({ op: 'receive', id: 'r', topic, queue: 'q', credit: 10 })),
  )
  socket.addEventListener('message', ({ data }) => {
    const message = JSON.parse(String(data)) as { op: string; records: Received['records'] }
    if (message.op === 'delivery' && message.records.length > 0) onRecords(message.records, socket)
  })
  return socket
}

test('a paused queue delivers nothing over HTTP or WebSocket, and both transports count towards the same in-flight limit', async () => {
  await createQueue('paused', { inFlightMax: 3, leaseMs: 600_000 }, numbered(10))
  const { records } = await receive('paused', 'limit=1')
  expect((await broker.cli('queue', 'pause', 'paused', 'q')).out).toBe('paused q\n')
  let pushed = 0
  const socket = receiveOverSocket('paused', ({ length }) => (pushed += length))
  expect((await receive('paused', 'limit=10&wait=200ms')).records).toEqual([])
  expect(await getQueue('paused')).toMatchObject({ paused: true, leased: 1, backlog: 9 })
  await broker.call('POST', `${pathOf('paused')}/resume`)
  await waitUntil(async () => pushed === 2)
  expect((await receive('paused')).records).toEqual([])
  await settle('paused', 'ack', records)
  await waitUntil(async () => pushed === 3)
  expect(await getQueue('paused')).toMatchObject({ paused: false, leased: 3, completed: 1 })
  socket.close()
})

test('a queue withholds records that exceed its rate limit and delivers them once the limit is removed', async () => {
  await broker.cli('queue', 'create', 'slow', 'q', '--rate-per-s', '0.001')
  await broker.produce('slow', numbered(5))
  expect((await receive('slow')).records).toHaveLength(1)
  expect((await receive('slow')).records).toEqual([])
  await broker.cli('queue', 'create', 'slow', 'q', '--no-rate-per-s')
  expect((await receive('slow')).records).toHaveLength(4)
})

test('individual dead records can be inspected, redriven and discarded by partition and offset', async () => {
  await createQueue('chosen', {}, numbered(4))
  await settle('chosen', 'nack', (await receive('chosen')).records, { dead: true, reason: 'bounced' })
  const one = await broker.call<HeldRecords>('GET', `${pathOf('chosen')}/records?partition=0&offset=2&limit=1`)
  expect(one.records).toMatchObject([{ offset: 2, value: 2, reason: 'bounced' }])
  expect((await broker.cli('queue', 'redrive', 'chosen', 'q', '--record', '0:2', '--record', '7:2')).out).toContain(
    '1 record ',
  )
  const records = [1, 2].map((offset) => ({ partition: 0, offset }))
  expect(await broker.call<object>('POST', `${pathOf('chosen')}/discard`, { records })).toEqual({ count: 1 })
  expect((await receive('chosen')).records).toMatchObject([{ offset: 2, attempt: 1 }])
  expect(await getQueue('chosen')).toMatchObject({ dead: 2, failed: 4 })
})

test('the list of queues across all topics is paginated', async () => {
  for (const topic of ['page-c', 'page-a', 'page-b']) await createQueue(topic, {}, numbered(2))
  const first = await broker.call<QueuePage>('GET', '/v1/queues?q=PAGE-&limit=2')
  expect(first.queues).toMatchObject([{ topic: 'page-a', backlog: 2 }, { topic: 'page-b' }])
  const second = await broker.call<QueuePage>('GET', `/v1/queues?q=PAGE-&limit=2&after=${first.after}`)
  expect(second).toMatchObject({ queues: [{ topic: 'page-c' }], after: null })
})

test('if one record crashes a WebSocket receiver that has a credit of 10, only that record is dead-lettered', async () => {
  await createQueue('poison', { attemptsMax: 2, backoffMs: [0] }, numbered(10))
  let isFinished = false
  const startWorker = (): WebSocket =>
    receiveOverSocket('poison', (records, socket) => {
      if (records.some(({ value }) => value === 3)) {
        socket.close()
        if (!isFinished) worker = startWorker()
        return
      }
      // The delay leaves the records in flight long enough for a crash to affect them.
      const ack = JSON.stringify({ op: 'ack', id: 'a', sub: 'r', receipts: records.map(({ receipt }) => receipt) })
      setTimeout(() => socket.readyState === WebSocket.OPEN && socket.send(ack), 20)
    })
  let worker = startWorker()
  await waitUntil(async () => {
    const { completed, dead } = await getQueue('poison')
    return completed + dead === 10
  })
  isFinished = true
  worker.close()
  expect((await broker.call<HeldRecords>('GET', `${pathOf('poison')}/records`)).records).toMatchObject([{ value: 3 }])
})

test('after a lease expires, a late acknowledgement is still accepted, and the other records get their last attempt one at a time', async () => {
  await createQueue('late', { backoffMs: [0], attemptsMax: 2 }, numbered(3))
  const { records } = await receive('late', 'limit=3&lease=1s')
  await waitUntil(async () => (await getQueue('late')).ready === 3)
  expect(await settle('late', 'ack', records.slice(0, 1))).toEqual({ count: 1 })
  expect(await receive('late')).toMatchObject({ records: [{ value: 1, attempt: 2 }], alone: true })
})

test('a long nack reason is truncated without splitting a character', async () => {
  await createQueue('reason', {}, numbered(1))
  await settle('reason', 'nack', (await receive('reason')).records, { dead: true, reason: '😀'.repeat(2_000) })
  const { records } = await broker.call<HeldRecords>('GET', `${pathOf('reason')}/records`)
  expect(records[0].reason).toBe(`${'😀'.repeat(99)}…`)
})

test('the queue backlog excludes expired records, transaction markers and records that do not match the tag filter', async () => {
  await createQueue('skips', { tags: ['mine'] }, [{ value: 'other', tags: ['theirs'] }])
  await broker.produce('skips', [{ value: 'expired', tags: ['mine'] }], { query: 'ttl=1ms' })
  await broker.call('POST', '/v1/records', { records: [{ topic: 'skips', value: 'other' }] })
  await waitUntil(async () => (await getQueue('skips')).backlog === 0)
  expect(await getQueue('skips')).toMatchObject({ oldestAt: null, isEstimate: false, partitions: [{ nextOffset: 0 }] })
  expect(await receive('skips')).toMatchObject({ records: [], ready: 0 })
  expect(await getQueue('skips')).toMatchObject({ backlog: 0, oldestAt: null, partitions: [{ nextOffset: 4 }] })
})

test('the lag of a group includes partitions for which the group has no committed offset', async () => {
  await broker.call('PUT', '/v1/topics/wide', { partitions: 4 })
  for (const partition of [0, 1, 2, 3]) await broker.produce('wide', numbered(25), { partition })
  expect((await broker.cli('consume', 'wide', '--group', 'g', '--limit', '10')).code).toBe(0)
  const { partitions } = JSON.parse((await broker.cli('group', 'describe', 'g', '--json')).out) as {
    partitions: { lag: number }[]
  }
  expect([partitions.length, partitions.reduce((sum, { lag }) => sum + lag, 0)]).toEqual([4, 90])
  await waitUntil(
    async () => (await broker.call<GroupList>('GET', '/v1/groups?stats=true')).groups[0].stats?.lagRecords === 90,
  )
})

test('the topic list does not count transaction markers as records', async () => {
  const records = numbered(7).map((record) => ({ topic: 'copied', ...record }))
  for (let i = 0; i < 3; i++) await broker.call('POST', '/v1/records', { records })
  const { topics } = await broker.call<TopicList>('GET', '/v1/topics?prefix=copied&stats=true')
  expect(topics[0].stats).toMatchObject({ records: 21, isEstimate: false })
})

test('records that are deleted before they are processed cause a log event, a metric and a health finding', async () => {
  await createQueue('trimmed', {}, numbered(5))
  expect((await broker.cli('topic', 'trim', 'trimmed', '--partition', '0', '--before', '3', '--yes')).err).toBe(
    'naru: The queue "q" has not finished all records before offset 3.\n',
  )
  expect((await receive('trimmed')).records).toHaveLength(2)
  const read = async (path: string): Promise<string> => (await fetch(broker.url + path)).text()
  expect(await read('/metrics')).toContain('naru_queue_lost_total{topic="trimmed",queue="q"} 3')
  await waitUntil(async () => broker.output.includes('queue-records-lost'))
  await waitUntil(async () => (await read('/v1/health')).includes('queue-records-lost'))
})

test('in a key-ordered queue, a backlog of more than 10,000 records for one key does not block another key', async () => {
  await broker.call('PUT', pathOf('keys'), { order: 'key' })
  for (let i = 0; i < 3; i++)
    await broker.produce(
      'keys',
      numbered(4_000).map((record) => ({ key: 'A', ...record })),
    )
  await broker.produce('keys', [{ key: 'B', value: 0 }])
  expect((await receive('keys', 'limit=1')).records).toMatchObject([{ key: 'A' }])
  expect((await receive('keys', 'limit=1')).records).toMatchObject([{ key: 'B' }])
  expect(await getQueue('keys')).toMatchObject({ leased: 2, ready: 99, backlog: 11_900 })
})

test("an API key limited to one topic sees only that topic's queues, and gets a warning if it may not write to the dead-letter topic", async () => {
  const [adminKey, workerKey] = ['admin.key', 'worker.key'].map((name) => join(folder, name))
  writeFileSync(adminKey, await Bun.$`${binaryPath()} key new`.text(), { mode: 0o600 })
  const locked = await BrokerProcess.start({ data: join(folder, 'locked'), flags: ['--admin-key-file', adminKey] })
  const run = (key: string, line: string) => locked.cli(...line.split(' '), '--key-file', key)
  try {
    const key = await run(adminKey, 'key create worker --actions read,consume --topics mail --groups send')
    writeFileSync(workerKey, key.out, { mode: 0o600 })
    expect((await run(workerKey, 'queue create mail send')).err).toContain('`create` permission')
    for (const topic of ['mail', 'secret']) expect((await run(adminKey, `queue create ${topic} audit`)).code).toBe(0)
    const created = await run(workerKey, 'queue create mail send')
    expect([created.code, created.err]).toEqual([
      0,
      expect.stringContaining('`write` permission for topic "mail.send.dead"'),
    ])
    const listed = JSON.parse((await run(workerKey, 'queue list --json')).out) as Queue[]
    expect(listed.map(({ topic, queue }) => `${topic}/${queue}`)).toEqual(['mail/audit', 'mail/send'])
  } finally {
    await locked.kill()
  }
})
