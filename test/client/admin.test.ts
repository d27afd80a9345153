// Tests the admin client against the executable.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { Admin, JobQueue, NonRetryableError, Worker } from '../../src/client/index.ts'
import { runCli, waitUntil } from '../support/broker-process.ts'
import { BrokerFixture } from './broker-fixture.ts'
import { badGatewayResponse, FaultyProxy } from './faulty-proxy.ts'

let fixture: BrokerFixture
let admin: Admin

beforeAll(async () => {
  fixture = await BrokerFixture.start()
  admin = new Admin({ brokers: fixture.url })
})
afterAll(() => fixture.end())

const failureOf = (call: Promise<unknown>): Promise<unknown> => call.catch((error: unknown) => error)

test('creates, changes, lists and deletes a topic', async () => {
  await admin.createTopic('orders', { partitions: 2 })
  await admin.alterTopic('orders', { config: { retentionMs: 3_600_000 } })
  await admin.addPartitions('orders', { count: 3 })
  expect(await admin.getTopic('orders')).toMatchObject({ config: { retentionMs: { value: 3_600_000 } } })
  expect(await admin.listTopics()).toContainEqual(expect.objectContaining({ topic: 'orders', partitions: 3 }))
  await admin.deleteTopic('orders')
  expect(await failureOf(admin.getTopic('orders'))).toMatchObject({ name: 'NaruError', code: 'unknown-topic' })
})

test('the admin client configures, pauses and lists queues, and redrives or discards individual dead records', async () => {
  expect(await admin.putQueue('mail', 'send', { ratePerS: 500 })).toMatchObject({ ratePerS: 500 })
  expect(await admin.pauseQueue('mail', 'send')).toMatchObject({ paused: true })
  expect(await admin.resumeQueue('mail', 'send')).toMatchObject({ paused: false })
  await fixture.broker.call('POST', '/v1/topics/mail/records', { records: [0, 1, 2, 3].map((value) => ({ value })) })
  const worker = new Worker({ brokers: fixture.url, topic: 'mail', queue: 'send' })
  await worker.run(({ value }) => {
    if (value === 3) void worker.close()
    throw new NonRetryableError('bounced')
  })
  const dead = await admin.listQueueRecords('mail', 'send')
  expect(dead.map(({ reason }) => reason)).toEqual(['bounced', 'bounced', 'bounced', 'bounced'])
  expect(await admin.redrive('mail', 'send', { records: [] })).toBe(0)
  expect(await admin.redrive('mail', 'send', { records: [dead[1]] })).toBe(1)
  expect(await admin.listQueueRecords('mail', 'send', { state: 'ready' })).toMatchObject([{ value: 1 }])
  expect(await admin.discard('mail', 'send', [dead[0]])).toBe(1)
  expect(await admin.discard('mail', 'send', 'all')).toBe(2)
  expect(await admin.listQueues()).toMatchObject([{ topic: 'mail', queue: 'send', ready: 1, dead: 0 }])
  await admin.deleteQueue('mail', 'send')
  expect(await failureOf(admin.getQueue('mail', 'send'))).toMatchObject({ code: 'unknown-queue' })
})

test('the admin client shows the workers of a queue, and searches, groups and discards its dead jobs', async () => {
  await admin.putQueue('sms', 'send', { deadLetter: null })
  await fixture.broker.call('POST', '/v1/topics/sms/records', { records: [0, 1, 2].map((value) => ({ value })) })
  const worker = new Worker({ brokers: fixture.url, topic: 'sms', queue: 'send', name: 'texter', leaseMs: 600_000 })
  let receivers: unknown
  await worker.run(async ({ value }) => {
    if (value === 0) receivers = (await admin.getQueue('sms', 'send')).receivers
    if (value === 2) void worker.close()
    throw new NonRetryableError(value === 1 ? 'blocked' : 'bounced')
  })
  expect(receivers).toMatchObject([{ name: 'texter', transport: 'http', inFlight: 1 }])
  expect(await admin.listJobs('sms', 'send', { state: 'dead', q: 'block' })).toMatchObject({ jobs: [{ value: 1 }] })
  expect((await admin.listDeadReasons('sms', 'send')).reasons[0]).toEqual({ reason: 'bounced', count: 2 })
  expect(await admin.discard('sms', 'send', { reason: 'bounced' })).toBe(2)
  expect(await admin.redrive('sms', 'send', { reason: 'blocked' })).toBe(1)
  const path = '/v1/topics/sms/queues/send'
  const { records: again } = await fixture.broker.call<{ records: { receipt: string }[] }>('POST', `${path}/receive`)
  await fixture.broker.call('POST', `${path}/nack`, {
    receipts: [again[0].receipt],
    delayMs: 30 * 86_400_000,
    reason: 'down',
  })
  expect(await admin.retryNow('sms', 'send', { reason: 'other' })).toBe(0)
  expect(await admin.retryNow('sms', 'send')).toBe(1)
})

test('the admin client sets the visibility of jobs, pauses and purges a queue, and cancels delayed records', async () => {
  await admin.putQueue('fax', 'send')
  await fixture.broker.call('POST', '/v1/topics/fax/records', { value: 0 })
  const path = '/v1/topics/fax/queues/send/receive?lease=10m'
  const { records } = await fixture.broker.call<{ records: { receipt: string }[] }>('POST', path)
  expect(await admin.setVisibility('fax', 'send', [records[0].receipt], 3_600_000)).toBe(1)
  const until = new Date(Date.now() + 3_600_000)
  expect(await admin.pauseQueue('fax', 'send', { until })).toMatchObject({ pausedUntil: until.toISOString() })
  for (const value of [1, 2, 3]) await fixture.broker.call('POST', '/v1/topics/fax/records?delay=1h', { value })
  expect((await admin.purgeQueue('fax', 'send')).jobs).toMatchObject({ inFlight: 0, delayed: 3 })
  await admin.cancelDelayed('fax', (await admin.listDelayed('fax')).scheduled[0].id)
  expect([await admin.countDelayed('fax'), await admin.cancelAllDelayed('fax')]).toEqual([2, 2])
})

test('requests an erasure, and reads its receipt', async () => {
  await admin.createTopic('people', { partitions: 1 })
  const { id } = await admin.eraseKeys('people', { keys: ['ann'] })
  expect(await admin.planErasure('people', { keys: ['a', 'b'] })).toMatchObject({ dryRun: true, keyCount: 2 })
  expect(await admin.listErasures('people', { id })).toMatchObject([{ id, keyCount: 1 }])
})

test('creates, pauses, runs and deletes a schedule', async () => {
  await admin.createTopic('reports')
  await admin.putSchedule('yearly', { cron: '0 3 1 1 *', topic: 'reports', record: { value: 'go' } })
  expect(await admin.pauseSchedule('yearly')).toMatchObject({ state: 'paused' })
  await admin.resumeSchedule('yearly')
  expect(await admin.getSchedule('yearly')).toMatchObject({ state: 'active' })
  await admin.runSchedule('yearly')
  expect(await fixture.broker.call('GET', '/v1/topics/reports/records?wait=30s')).toMatchObject({
    records: [{ value: 'go' }],
  })
  await admin.deleteSchedule('yearly')
  expect(await admin.listSchedules()).toEqual([])
})

test.each(['Admin', 'the CLI'])(
  '%s runs a schedule once for each idempotency key, and always sends one',
  async (caller) => {
    const name = crypto.randomUUID()
    await admin.putSchedule(name, { cron: '0 3 29 2 *', topic: name, record: { value: 'go' } })
    const proxy = new FaultyProxy(() => fixture.url)
    const keys: (string | null)[] = []
    proxy.fault = ({ method, headers }) =>
      method === 'POST' && keys.push(headers.get('idempotency-key')) === 1 ? { kind: 'lose-answer' } : null
    const run = async (idempotencyKey?: string): Promise<boolean> => {
      if (caller === 'Admin')
        return new Admin({ brokers: proxy.url }).runSchedule(name, { idempotencyKey }).then(Boolean, () => false)
      const flags = idempotencyKey === undefined ? [] : ['--idempotency-key', idempotencyKey]
      return (await runCli(['schedule', 'run', name, '--server', proxy.url, ...flags])).code === 0
    }
    expect([await run('first'), await run('first'), await run(), await run()]).toEqual([false, true, true, true])
    await proxy.end()
    expect(keys).toEqual(['first', 'first', expect.any(String), expect.any(String)])
    await fixture.broker.call('POST', `/v1/topics/${name}/records?delay=1s`, { value: 'last' })
    const read = async (): Promise<unknown[]> => fixture.broker.readValues(name)
    await waitUntil(async () => (await read()).includes('last') && (await read()).length >= 4)
    expect(await read()).toHaveLength(4)
    await admin.deleteSchedule(name)
  },
)

test('the admin client retries an idempotent call after a lost response, but does not retry a non-idempotent call', async () => {
  const proxy = new FaultyProxy(() => fixture.url)
  const viaProxy = new Admin({ brokers: proxy.url })
  proxy.fault = (_, nth) => (nth === 0 ? { kind: 'lose-answer' } : null)
  expect(await viaProxy.createTopic('twice')).toMatchObject({ topic: 'twice' })
  let deletes = 0
  proxy.fault = ({ method }) => (method === 'DELETE' && ++deletes > 0 ? { kind: 'lose-answer' } : null)
  expect(await failureOf(viaProxy.deleteTopic('twice'))).toMatchObject({ code: 'unreachable', outcome: 'unknown' })
  expect(deletes).toBe(1)
  await proxy.end()
})

test('the admin client fails over if a broker is unavailable, times out if no broker is available, and rejects calls after close', async () => {
  const down = new FaultyProxy(() => fixture.url)
  down.fault = () => ({ kind: 'refuse', response: badGatewayResponse() })
  await admin.createTopic('failover')
  const failingOver = new Admin({ brokers: [down.url, fixture.url] })
  await failingOver.deleteTopic('failover')
  expect(await failureOf(new Admin({ brokers: down.url, timeoutMs: 100 }).listTopics())).toMatchObject({
    code: 'unreachable',
  })
  await failingOver[Symbol.asyncDispose]()
  expect(await failureOf(failingOver.listTopics())).toMatchObject({ code: 'closed', outcome: 'none' })
  await down.end()
})

test('a purge that a proxy repeats leaves the jobs that were added in between', async () => {
  await fixture.broker.call('PUT', '/v1/queues/repeated', {})
  using proxy = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    async fetch({ method, url, headers }) {
      const forward = () => fetch(fixture.url + new URL(url).pathname, { method, headers })
      if (!url.includes('/purge')) return forward()
      await forward()
      await fixture.broker.call('POST', '/v1/queues/repeated/jobs', { later: true })
      return forward()
    },
  })
  const behindProxy = new Admin({ brokers: proxy.url.origin })
  expect((await behindProxy.purgeQueue('repeated', 'repeated')).jobs.waiting).toBe(1)
})

test.each([
  ['purge --yes', { dead: true }, 'dead'],
  ['redrive', { dead: true }, 'dead'],
  ['discard --all', { dead: true }, 'dead'],
  ['discard --reason boom', { dead: true }, 'dead'],
  ['retry', { delayMs: 600_000 }, 'retrying'],
])('"naru queue %s" leaves a job that fails before a proxy repeats the request', async (command, fate, state) => {
  const name = crypto.randomUUID()
  const call = (method: string, path: string, body?: object) =>
    fixture.broker.call<{ records: { receipt: string }[]; jobs: object }>(method, `/v1/queues/${name}${path}`, body)
  await call('PUT', '', {})
  using proxy = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    async fetch(request) {
      const { method, url, headers } = request
      const body = method === 'GET' ? null : await request.text()
      const forward = () => fetch(fixture.url + new URL(url).pathname, { method, headers, body })
      if (method === 'GET') return forward()
      await forward()
      await call('POST', '/jobs', { later: true })
      const [{ receipt }] = (await call('POST', '/receive?wait=20s')).records
      await call('POST', '/nack', { receipts: [receipt], reason: 'boom', ...fate })
      return forward()
    },
  })
  const [action, ...flags] = command.split(' ')
  expect((await runCli(['queue', action, name, name, ...flags, '--server', proxy.url.origin])).code).toBe(0)
  expect((await call('GET', '')).jobs).toMatchObject({ [state]: 1 })
})

test.each([
  ['Admin', (name: string, url: string) => new Admin({ brokers: url }).cancelJob(name, name, 'one')],
  ['naru job', (name: string, url: string) => runCli(['job', 'cancel', name, 'one', '--server', url])],
  ['naru queue', (name: string, url: string) => runCli(['queue', 'cancel', name, name, 'one', '--server', url])],
])('a cancellation by %s leaves a job that takes the id before a proxy repeats the request', async (_, cancel) => {
  const name = crypto.randomUUID()
  const queue = new JobQueue(name, { brokers: fixture.url })
  await queue.add('first', { id: 'one' })
  using proxy = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    async fetch(request) {
      const { method, url, headers } = request
      const body = method === 'GET' ? null : await request.text()
      const forward = () => fetch(fixture.url + new URL(url).pathname, { method, headers, body })
      if (method === 'GET') return forward()
      await forward()
      await queue.add('second', { id: 'one', reuseId: true })
      return forward()
    },
  })
  await cancel(name, proxy.url.origin)
  expect(await queue.get('one')).toMatchObject({ state: 'waiting', value: 'second' })
  await queue.close()
})
