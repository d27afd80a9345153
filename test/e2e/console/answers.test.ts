// Plants everyday incidents in a cluster without an audit file, and explains each from the CLI and from the console.

import { expect } from 'bun:test'
import axe from 'axe-core'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Browser, Page } from 'playwright-core'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { startChromium } from '../../support/chromium.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { request } from '../../support/front-ends.ts'
import { suiteRequiring } from '../../support/requirements.ts'
import { expectAccessibleLayout } from './accessible-layout.ts'

const { afterAll, beforeAll, test } = suiteRequiring('chromium')

const QUEUES = '/v1/topics/orders/queues'
const ACTIONS = ['read', 'write', 'create', 'alter', 'delete', 'consume', 'monitor', 'operate']
const keys = { alice: '', operator: '', reader: '' }
let cluster: ClusterProcesses
let browser: Browser
let page: Page
let turn = 0
let auditReceipt: string

/** Each request goes to the next broker. */
async function call(method: string, path: string, body?: unknown, key = keys.alice) {
  const response = await request({ broker: cluster.broker(1 + (turn++ % 3)), key }, method, path, body)
  const text = await response.text()
  if (!response.ok) throw new Error(`${response.status} ${text}`)
  return JSON.parse(text)
}

async function receive(queue: string): Promise<string> {
  const headers = { authorization: `Bearer ${keys.alice}`, 'naru-receiver': 'packer' }
  const response = await fetch(`${cluster.urlOf(1)}${QUEUES}/${queue}/receive?wait=30s&limit=1`, {
    method: 'POST',
    headers,
  })
  return JSON.parse(await response.text()).records[0].receipt
}

async function cli(...args: string[]): Promise<string> {
  const keyFile = join(cluster.folder, 'alice.key')
  writeFileSync(keyFile, keys.alice, { mode: 0o600 })
  const { out, err } = await cluster.broker(2).cli(...args, '--key-file', keyFile)
  return out + err
}

async function signIn(key: string): Promise<void> {
  await page?.close()
  page = await browser.newPage({ reducedMotion: 'reduce' })
  page.setDefaultTimeout(60_000)
  await page.addInitScript(axe.source)
  await page.goto(cluster.urlOf(3))
  await page.locator('input[type=password]').fill(key)
  await page.keyboard.press('Enter')
  await page.locator('input[type=password]').waitFor({ state: 'detached' })
}

async function expectView(view: string, ...texts: (string | RegExp)[]): Promise<void> {
  await page.goto(`${cluster.urlOf(3)}/#/${view}`)
  for (const text of texts) await page.getByText(text).first().waitFor()
}

beforeAll(async () => {
  ;[cluster, browser] = await Promise.all([ClusterProcesses.start(3), startChromium()])
  const everything = { topics: ['*'], groups: ['*'], cluster: true }
  const grants = {
    alice: { ...everything, actions: [...ACTIONS, 'access'] },
    operator: { ...everything, actions: ACTIONS },
    reader: { topics: ['*'], actions: ['read'] },
  }
  const first = cluster.broker(1)
  for (const name of ['alice', 'operator', 'reader'] as const)
    keys[name] = (await first.setUp<{ key: string }>('POST', '/v1/keys', { name, grants: [grants[name]] })).key
  for (const topic of ['orders', 'invoices']) await first.setUp('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  for (const queue of ['ship', 'mail', 'audit'])
    await first.setUp('PUT', `${QUEUES}/${queue}`, { backoffMs: [0], leaseMs: 600_000 })
  await first.setUp('PUT', '/v1/groups/billing/members/m', { topics: ['orders'] })
  await call('PUT', '/v1/access', { mode: 'required' })
  const order = (n: number) => ({ key: `order-${n}`, value: { order: n }, headers: { 'job-id': `job-${n}` } })
  await call('POST', '/v1/topics/orders/records', [order(1234)])
  await call('POST', `${QUEUES}/ship/nack`, { receipts: [await receive('ship')], reason: 'carrier timeout' })
  await call('POST', `${QUEUES}/ship/ack`, { receipts: [await receive('ship')] })
  await call('DELETE', '/v1/groups/billing/members/m')
  await call('POST', '/v1/groups/billing/offsets/reset', { to: 'latest', topic: 'orders' })
  await call('POST', '/v1/topics/orders/records', [1235, 1236].map(order))
  await call('POST', `${QUEUES}/mail/purge`, undefined, keys.operator)
  await call('PUT', `${QUEUES}/audit`, { inFlightMax: 1 })
  auditReceipt = await receive('audit')
  await call('DELETE', '/v1/topics/invoices', undefined, keys.operator)
  await signIn(keys.alice)
})

afterAll(async () => {
  await browser?.close()
  await cluster?.end()
})

test('tells what happened to an order', async () => {
  const story =
    /queue audit.*in-flight.*queue mail.*purged.*queue ship.*completed.*attempts +2.*packer.*carrier timeout.*billing: passed.*set past/s
  for (const selection of ['--key=order-1234', '--id=job-1234', '--contains=1234', '--record=0:0'])
    expect(await cli('explain', 'orders', selection)).toMatch(story)
  expect(await cli('explain', 'orders', '--id=job-1235')).toContain('billing: not passed')
  expect(await cli('explain', 'orders', '--id=job-9')).toContain('set results on the queue')
  expect(JSON.parse(await cli('queue', 'jobs', 'orders', 'ship', '--state=completed'))).toMatchObject({
    id: 'job-1234',
    attempts: 2,
  })
  await expectView('topics/orders?find=job:job-1234', 'order-1234')
  await expectView(
    'topics/orders?at=0.0',
    'Purged',
    /attempt 2 · ran .* by packer/,
    'carrier timeout',
    /^Passed/,
    'set past this record',
  )
  await expectAccessibleLayout(page, 'record-life')
  await expectView('queues/orders/ship/completed', 'job-1234', 'packer')
  await expectAccessibleLayout(page, 'completed')
  await expectView('queues/orders/mail/completed?at=0.1', 'was purged before')
})

test('tells why a queue is slow', async () => {
  // The queue would blame a worker that has been silent for 15 s instead of its limit.
  const extend = () => call('POST', `${QUEUES}/audit/extend`, { receipts: [auditReceipt] })
  await extend()
  using _heartbeat = setInterval(() => void extend().catch(() => {}), 1_000)
  expect(JSON.parse(await cli('queue', 'describe', 'orders', 'audit', '--json'))).toMatchObject({
    waitMs: expect.any(Number),
    oldestLeasedAt: expect.any(String),
    limitDetail: expect.stringContaining('raise inFlightMax'),
  })
  await expectView('queues/orders/audit/in-flight', 'raise inFlightMax', 'Longest run began')
  await expectAccessibleLayout(page, 'limited-queue')
  await expectView('', 'in-flight limit')
})

test("shows a job's level, limit, progress and batch, and the handler for dead jobs", async () => {
  const [topic, queue] = ['/v1/topics/imports', '/v1/topics/imports/queues/run']
  await call('PUT', topic, { config: { priorities: 3 } })
  await call('PUT', queue, { progress: 'steps', leaseMs: 600_000 })
  await call('PUT', '/v1/topics/imports.run.dead/queues/imports.run', { deadLetter: null })
  const take = async (record: object): Promise<string[]> => {
    await call('POST', `${topic}/records`, [{ value: 1, priority: 1, ...record }])
    return [(await call('POST', `${queue}/receive?wait=30s`)).records[0].receipt]
  }
  await call('POST', `${queue}/extend`, { receipts: await take({ attemptsMax: 2 }), progress: [{ step: '<b>3</b>' }] })
  await call('POST', `${queue}/nack`, { receipts: await take({ attemptsMax: 1 }) })
  const batch = { topic: 'imports', queue: 'run', results: 'results', id: 'b7', count: 3, deadlineMs: 3_600_000 }
  const final = { value: 1, priority: 1, headers: { 'naru-job-after': JSON.stringify(batch) } }
  await call('POST', `${topic}/records`, [final])
  expect((await call('POST', `${queue}/receive?wait=1s`)).records).toEqual([])
  await pollUntilTrue(Date.now() + 60_000, async () =>
    (await cli('explain', 'imports', '--record=1:0')).includes('progress'),
  )
  expect(await cli('explain', 'imports', '--record=1:0')).toMatch(
    /progress +\{"step":"<b>3<\/b>"\}.*priority +1.*limit +2 attempts/s,
  )
  expect(await cli('explain', 'imports', '--record=1:1')).toContain(
    'dead jobs: queue imports.run of topic imports.run.dead',
  )
  expect(await cli('explain', 'imports', '--record=1:2')).toMatch(
    /batch +b7, with 3 jobs.*deadline +20.*is postponed until/s,
  )
  await expectView('queues/imports/run/in-flight?at=1.0', 'priority 1, attempt 1 of 2', '<b>3</b>')
  await expectAccessibleLayout(page, 'job-progress')
  await expectView('queues/imports/run/retrying?at=1.2', 'Waiting for its batch', /batch b7, with 3 jobs/)
  await expectAccessibleLayout(page, 'final-job')
  await expectView('queues/imports/run/dead', 'The handler for dead jobs works on queue imports.run')
  await expectAccessibleLayout(page, 'dead-handler')
})

test('tells that a missing record may be aborted, and does not count it', async () => {
  await call('PUT', '/v1/topics/seats', { partitions: 1 })
  await call('PUT', '/v1/topics/seats/queues/reserve', {})
  const { transaction } = await call('POST', '/v1/transactions', { timeoutMs: 300_000 })
  await call('POST', `/v1/topics/seats/records?transaction=${transaction}`, { value: 1 })
  await call('POST', `/v1/transactions/${transaction}/abort`)
  await call('POST', '/v1/topics/seats/records', { value: 2 })
  await expectView('topics/seats', /^1 record in 1 partition/)
  expect(await cli('explain', 'seats', '--record=0:0')).toContain('aborted transaction')
  expect(await cli('explain', 'seats', '--record=0:9')).not.toContain('aborted transaction')
})

test('tells where else to look for a job whose queue deletes finished records', async () => {
  for (const topic of ['vouchers', 'failed']) await call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  await call('PUT', '/v1/topics/vouchers/queues/send', { deleteDone: true, deadLetter: 'failed' })
  expect(await cli('explain', 'vouchers', '--contains=2021')).toMatch(/send has deleteDone.*dead-letter topic, failed/s)
})

test('shows the timeline that another broker has seen', async () => {
  expect(JSON.parse(await cli('cluster', 'events', '--broker=1', '--json')).broker).toBe(1)
  await expectView('cluster/timeline', 'since it started')
  await Promise.all([page.waitForResponse(/events\?broker=1/), page.getByText('Ask broker 1').click()])
  await expectAccessibleLayout(page, 'timeline')
})

test('tells that an open transaction hides a job', async () => {
  await call('PUT', '/v1/topics/refunds', { partitions: 1 })
  await call('PUT', '/v1/topics/refunds/queues/pay', {})
  const { transaction } = await call('POST', '/v1/transactions', { timeoutMs: 300_000 })
  await call('POST', `/v1/topics/refunds/records?transaction=${transaction}`, { value: 1 })
  await call('POST', '/v1/topics/refunds/records', { value: 2 })
  expect(await call('GET', '/v1/topics/refunds/queues/pay')).toMatchObject({ limitedBy: 'transaction' })
  expect(await cli('explain', 'refunds', '--record=0:1')).toContain('An open transaction hides')
  await call('POST', `/v1/transactions/${transaction}/abort`)
})

test('does not report a completed job if a newer one has its id', async () => {
  const job = { value: 1, headers: { 'job-id': 'r' } }
  const topic = '/v1/topics/reminders'
  await call('PUT', topic, { partitions: 1 })
  await call('PUT', `${topic}/queues/send`, {})
  await call('POST', `${topic}/records`, [job])
  const { records } = await call('POST', `${topic}/queues/send/receive?wait=30s`)
  await call('POST', `${topic}/queues/send/ack`, { receipts: [records[0].receipt] })
  const { transaction } = await call('POST', '/v1/transactions', { timeoutMs: 300_000 })
  await call('POST', `${topic}/records?transaction=${transaction}`, { value: 2 })
  expect((await call('GET', `${topic}/queues/send/job?id=r`)).hint).toBeUndefined()
  await call('POST', `${topic}/records?transaction=${transaction}`, [job])
  expect(await cli('explain', 'reminders', '--id=r')).toContain('transaction-pending')
  await call('POST', `/v1/transactions/${transaction}/abort`)
  await call('POST', `${topic}/records?delay=1h`, [job])
  await pollUntilTrue(Date.now() + 60_000, async () =>
    (await cli('explain', 'reminders', '--id=r')).includes('because it is delayed until'),
  )
})

test('finds an expired order by every selection, but a reader only by its job id', async () => {
  await call('PUT', '/v1/topics/offers', { partitions: 1 })
  await call('POST', '/v1/topics/offers/records', [{ key: 'o-7', value: 77, ttlMs: 1, headers: { 'job-id': 'j-7' } }])
  const finds = async (key: string, expired = true) => {
    const path = `/v1/topics/offers/search?key=o-7&expired=${expired}`
    return (await (await request({ broker: cluster.broker(1), key }, 'GET', path)).text()).includes('o-7')
  }
  await pollUntilTrue(Date.now() + 60_000, async () => !(await finds(keys.alice, false)))
  expect([await finds(keys.alice), await finds(keys.reader)]).toEqual([true, false])
  await call('PUT', '/v1/topics/offers/queues/send', {})
  expect(await finds(keys.reader)).toBe(false)
  const lookUp = async (query: string) =>
    (
      await request(
        { broker: cluster.broker(1), key: keys.reader },
        'GET',
        `/v1/topics/offers/queues/send/job?${query}`,
      )
    ).json()
  expect(await lookUp('id=j-7')).toMatchObject({ job: { value: 77 } })
  expect(await lookUp('record=0:0')).toMatchObject({ job: null, hint: expect.stringContaining('alter permission') })
  const keyFile = join(cluster.folder, 'reader.key')
  writeFileSync(keyFile, keys.reader, { mode: 0o600 })
  const { out } = await cluster.broker(2).cli('explain', 'offers', '--id=j-7', '--key-file', keyFile)
  expect(out).toMatch(/value +77.*queue send.*TTL has ended/s)
  for (const selection of ['--key=o-7', '--id=j-7', '--contains=77', '--record=0:0'])
    expect(await cli('explain', 'offers', selection)).toMatch(/ending +expired/)
  await expectView('topics/offers?find=key:o-7&at=0.0', '1 result', 'Expired')
  await expectView('topics/offers', 'A search also finds the expired records')
  await expectView('topics/offers?find=key:o-8', 'it may have been deleted')
})

test('tells who has changed what, and omits requests that change nothing or concern one job', async () => {
  for (const _ of cluster.up) {
    await call('PUT', `${QUEUES}/audit`, { inFlightMax: 1 })
    await call('POST', `${QUEUES}/audit/purge?dryRun=true`)
    await call('POST', '/v1/groups/billing/offsets/reset', { to: 'earliest', dryRun: true })
    await call('POST', `${QUEUES}/ship/cancel`, { id: 'job-1236' })
    expect(await call('DELETE', '/v1/topics/orders', undefined, keys.reader).catch(String)).toContain('403')
  }
  for (const _ of cluster.up) await call('GET', '/v1/changes')
  const { changes } = await call('GET', '/v1/changes', undefined, keys.operator)
  expect(changes.map(({ keyName, summary }: Record<string, string>) => `${keyName} ${summary}`)).toEqual([
    'operator deleted the topic',
    'alice changed the queue: inFlightMax → 1',
    'operator purged the queue (3 removed)',
    'alice reset offsets: orders/0 → 1',
  ])
  expect(await cli('cluster', 'changes', '--topic=invoices')).toMatch(/^TIME.*\n.* operator .*deleted the topic\n$/)
  await expectView('topics/invoices', 'deleted the topic')
  await expectView('queues/orders/mail/changes', 'purged the queue')
  await expectView('groups/billing', 'reset offsets: orders')
  await expectView('topics?q=invoices')
  await page.getByRole('link', { name: 'See whether it was deleted' }).click()
  await page.getByText('deleted the topic').waitFor()
  await expectView('cluster/changes', 'created the API key: grants → read on topics *')
  await expectAccessibleLayout(page, 'changes')
  await page.getByLabel('Filter changes').pressSequentially('Operator purged')
  await page.getByText('deleted the topic').waitFor({ state: 'detached' })
  await page.getByText('purged the queue').waitFor()
  expect(await cli('cluster', 'changes', '--search=operator purged')).toMatch(/^TIME.*\n.*purged the queue.*\n$/)
})

test('shows the events about keys only with the access permission', async () => {
  const eventsFor = async (key: string) =>
    JSON.stringify(await call('GET', '/v1/events?broker=1&limit=1000', undefined, key))
  expect(await eventsFor(keys.alice)).toContain('access-changed')
  expect(await eventsFor(keys.operator)).not.toContain('access-changed')
})

test('a chart tells loading from failure', async () => {
  const failing = Promise.withResolvers<void>()
  await page.route('**/history?since=24h', (route) => failing.promise.then(() => route.fulfill({ status: 500 })))
  await expectView('queues/orders/ship/completed', '1 day')
  await page.getByText('1 day').click()
  await page.locator('.chart').getByText('Loading…').first().waitFor()
  failing.resolve()
  await page.getByText('The chart failed to load').first().waitFor()
})

test('says what a key may not see', async () => {
  await signIn(keys.reader)
  await expectView('groups', 'Your key may not see any consumer groups')
  await expectView('topics/orders/changes', 'Your key may not see who has changed what')
})

test('keeps the charts, outcomes and changes when all brokers restart', async () => {
  await page.close()
  const hasChart = async () =>
    /"runMs":\[[nul,]*\d/.test(JSON.stringify(await call('GET', `${QUEUES}/ship/history?since=24h`)))
  await pollUntilTrue(Date.now() + 60_000, hasChart)
  await Promise.all([1, 2, 3].map((id) => cluster.stop(id)))
  await Promise.all([1, 2, 3].map((id) => cluster.startBroker(id)))
  await pollUntilTrue(Date.now() + 60_000, hasChart)
  await pollUntilTrue(
    Date.now() + 60_000,
    async () => (await call('GET', `${QUEUES}/ship/job?id=job-1234`)).job.ending.receiver === 'packer',
  )
  await pollUntilTrue(
    Date.now() + 60_000,
    async () => (await call('GET', '/v1/changes?topic=invoices')).changes.length === 1,
  )
})
