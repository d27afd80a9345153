// A queue with one name keeps its jobs, and its short name grants, costs and records what its long name does.

import { afterEach, beforeEach, expect, test } from 'bun:test'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { JobQueue } from '../../../src/client/index.ts'
import { BrokerProcess, createScratchFolder, runCli, waitUntil } from '../../support/broker-process.ts'
import { CAN_SET_CLOCK, fakeClockEnvironment } from '../../support/fake-time.ts'

type Answer = { status: number; body: { key: string; records: unknown[] } }

const MONTH_MS = 31 * 86_400_000
const adminKey = (await runCli(['key', 'new'])).out.trim()
let scratch: ReturnType<typeof createScratchFolder>
let broker: BrokerProcess

const pathOf = (name: string): string => join(scratch.folder, name)

async function start(environment = {}): Promise<void> {
  const flags = ['--admin-key-file', pathOf('admin.key'), '--audit-file', pathOf('audit.log')]
  broker = await BrokerProcess.start({ data: pathOf('data'), flags, environment })
}

beforeEach(async () => {
  scratch = createScratchFolder('job-queue-names')
  writeFileSync(pathOf('admin.key'), adminKey, { mode: 0o600 })
  await start()
})
afterEach(async () => {
  await broker.kill()
  scratch.remove()
})

async function call(line: string, body?: unknown, key = adminKey): Promise<Answer> {
  const [method, path] = line.split(' ')
  const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' }
  const response = await fetch(`${broker.url}/v1${path}`, { method, headers, body: JSON.stringify(body) ?? null })
  return { status: response.status, body: (await response.json().catch(() => null)) as Answer['body'] }
}

async function createKey(actions: string[], quota?: object): Promise<string> {
  const grants = [{ actions, topics: ['*'], groups: ['*'] }]
  return (await call('POST /keys', { name: crypto.randomUUID(), grants, quota })).body.key
}

test.skipIf(!CAN_SET_CLOCK)('keeps a job for a month, however its queue was created', async () => {
  const naru = (line: string) => runCli([...line.split(' '), '--server', broker.url, '--key-file', pathOf('admin.key')])
  const addPlainly = (name: string) => call(`POST /topics/${name}/records`, { value: 1 })
  const open = (name: string) => new JobQueue(name, { brokers: broker.url, key: adminKey, onWarning() {} })
  const use = async (name: string, act: (queue: JobQueue) => Promise<unknown>, queue = open(name)) => {
    await act(queue)
    await queue.close()
  }
  writeFileSync(pathOf('naru.json'), JSON.stringify({ queues: { applied: {} } }))
  const ways: Record<string, (name: string) => Promise<unknown>> = {
    posted: (name) => call(`POST /queues/${name}/jobs`, 1),
    delayed: (name) => call(`POST /queues/${name}/jobs?delay=1ms`, 1),
    put: (name) => call(`PUT /queues/${name}`, {}).then(() => addPlainly(name)),
    'topic-first': (name) => call(`PUT /topics/${name}`, {}).then(() => call(`POST /queues/${name}/jobs`, 1)),
    command: (name) => naru(`job add ${name} 1`),
    created: (name) => naru(`queue create ${name}`).then(() => addPlainly(name)),
    applied: (name) => naru(`apply ${pathOf('naru.json')}`).then(() => addPlainly(name)),
    client: (name) => use(name, (queue) => queue.add(1)),
    worked: (name) => use(name, (queue) => queue.work(() => {})).then(() => addPlainly(name)),
  }
  const countOf = async (name: string) => (await call(`GET /topics/${name}/records?from=earliest`)).body.records.length
  for (const [name, add] of Object.entries(ways)) await add(name)
  await addPlainly('plain')
  await waitUntil(async () => (await countOf('delayed')) === 1)
  await broker.stop()
  await start(fakeClockEnvironment(Date.now() + MONTH_MS))
  // The plain topic shows that retention has run.
  await waitUntil(async () => (await countOf('plain')) === 0, 30_000)
  for (const name of Object.keys(ways))
    expect([name, (await call(`POST /queues/${name}/receive?wait=10s`)).body.records]).toMatchObject([
      name,
      [{ value: 1 }],
    ])
})

test('requires every permission that the steps require by the long name', async () => {
  const actions = ['read', 'write', 'create', 'alter', 'delete', 'describe', 'consume']
  for (const missing of [null, ...actions]) {
    const key = await createKey(actions.filter((action) => action !== missing))
    const allows = async (...requests: [string, unknown?][]): Promise<boolean> => {
      for (const [line, body] of requests) if ((await call(line, body, key)).status >= 400) return false
      return true
    }
    const [short, long] = [`/queues/s-${missing}`, `/topics/l-${missing}`]
    const queue = `${long}/queues/l-${missing}`
    const settings = { results: `l-${missing}.results`, progress: `l-${missing}.progress` }
    const created = [await allows([`PUT ${short}`, {}]), await allows([`PUT ${long}`, {}], [`PUT ${queue}`, settings])]
    if (!created[0]) expect((await call(`GET /topics/s-${missing}`)).status).toBe(404)
    for (const path of [short, `/queues/l-${missing}`]) await call(`PUT ${path}`, {})
    const pairs = [
      created,
      [await allows([`POST ${short}/jobs`, 1]), await allows([`POST ${long}/records`, { value: 1 }])],
      [await allows([`POST ${short}/receive`]), await allows([`POST ${queue}/receive`])],
      [await allows([`PUT ${short}`, { order: 'key' }]), await allows([`POST ${queue}/order`, { order: 'key' }])],
      [
        await allows([`PUT ${short}`, { priorities: 2 }]),
        await allows([`PATCH ${long}`, { config: { priorities: 2 } }]),
      ],
      [await allows([`DELETE ${short}?topics=true`]), await allows([`DELETE ${long}`])],
    ]
    if (missing === null) expect(pairs.flat()).not.toContain(false)
    expect([missing, pairs.map(([byShort, byLong]) => byShort && !byLong)]).toEqual([missing, pairs.map(() => false)])
  }
  await call('PUT /queues/secret', {})
  const result = 'GET /queues/secret/result?id=x'
  const grants = [{ actions: ['read', 'write'], topics: ['secret'] }]
  expect(
    (await call(result, undefined, (await call('POST /keys', { name: 'k', grants })).body.key)).body,
  ).toMatchObject({ code: 'not-allowed' })
})

test('writes the audit entries of the steps, under their long names', async () => {
  await call('POST /queues/mail/jobs', 1)
  await call('PUT /queues/mail', { order: 'key' })
  expect(await call('POST /queues/mail/pause')).toMatchObject({ status: 200 })
  await call('POST /queues/mail/jobs', 1, await createKey(['read']))
  await broker.stop()
  const entries = readFileSync(pathOf('audit.log'), 'utf8')
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
  const queue = { topic: 'mail', queue: 'mail' }
  for (const entry of [
    { action: 'autoCreateTopic', resource: { topic: 'mail', via: 'produce' } },
    { action: 'putQueue', resource: queue },
    { action: 'putQueue', resource: queue, changes: { order: { from: 'none', to: 'key' } } },
    { action: 'pauseQueue', resource: queue },
    { action: 'produce', status: 403 },
  ])
    expect(entries).toContainEqual(expect.objectContaining(entry))
})

test('shares the quotas and the metrics of the long name', async () => {
  await call('PUT /queues/mail', {})
  for (const path of ['/queues/mail/jobs', '/topics/mail/records']) {
    const key = await createKey(['write'], { produceBytesPerS: 1_024 })
    await call(`POST ${path}`, { value: 'x'.repeat(100_000) }, key)
    expect([path, (await call('POST /queues/mail/jobs', 1, key)).status]).toEqual([path, 429])
    expect([path, (await call('POST /topics/mail/records', { value: 1 }, key)).status]).toEqual([path, 429])
  }
  for (const path of ['/queues/mail', '/topics/mail/queues/mail']) await call(`POST ${path}/receive?limit=1`)
  const response = await fetch(`${broker.url}/metrics`, { headers: { authorization: `Bearer ${adminKey}` } })
  const metrics = await response.text()
  for (const route of ['produce', 'receive'])
    expect(metrics).toContain(`naru_http_requests_total{route="${route}",status="2xx"} 2\n`)
  expect(metrics).toContain('naru_queue_records{topic="mail",queue="mail",state="leased"} 2\n')
})
