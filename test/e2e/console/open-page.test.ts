// Checks that times and lists stay current on a page that is left open. The tests advance the browser's clock.

import { expect } from 'bun:test'
import type { Browser, Locator, Page } from 'playwright-core'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { startChromium } from '../../support/chromium.ts'
import { suiteRequiring } from '../../support/requirements.ts'
import { createSampleData } from './sample-data.ts'

const { afterAll, beforeAll, test } = suiteRequiring('chromium')

const WAIT_TIMEOUT_MS = 60_000
const HOUR_MS = 3_600_000

const data = createScratchFolder('open-page')
let broker: BrokerProcess
let browser: Browser

beforeAll(async () => {
  ;[broker, browser] = await Promise.all([BrokerProcess.start({ data: data.folder }), startChromium()])
  await createSampleData(broker)
  await broker.call('POST', '/v1/topics/clicks/records', { records: [{ value: 1, delayMs: 10.5 * HOUR_MS }] })
})

afterAll(async () => {
  await browser?.close()
  await broker?.kill()
  data.remove()
})

async function open(view: string): Promise<Page> {
  const page = await browser.newPage()
  page.setDefaultTimeout(WAIT_TIMEOUT_MS)
  await page.clock.install()
  await page.goto(`${broker.url}/#/${view}`)
  return page
}

/** Lets time pass in the browser until `locator` is visible. */
async function expectEventually(locator: Locator): Promise<void> {
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    await locator.page().clock.fastForward(4_000)
    return locator.first().isVisible()
  })
}

test.each([
  ['queues/mail/send', /Oldest job/, /Oldest job\s*3 h ago/],
  ['queues/mail/send/waiting', /customer-1/, /3 h ago\s*customer-1/],
  ['topics/orders?at=0.1', /UTC\S*, /, /, 3 h ago/],
  ['topics/clicks/scheduled', /10 h/, /7 h/],
  ['queues', /send/, /3 h ago/],
  ['topics', /mail/, /3 h ago/],
  ['cluster/1', /Uptime/, /Uptime\s*3 h/],
])('the times on %s advance without a new response', async (view, before, after) => {
  await using page = await open(view)
  await page.locator('main', { hasText: before }).waitFor()
  await page.route('**/v1/**', () => {})
  expect(await page.locator('main').textContent()).not.toMatch(after)
  await page.clock.fastForward(3.1 * HOUR_MS)
  await page.locator('main', { hasText: after }).waitFor()
})

test('the oldest job in the list of queues does not age before the next poll can replace it', async () => {
  await using page = await open('topics')
  const { oldestAt } = await broker.call<{ oldestAt: string }>('GET', '/v1/topics/mail/queues/send')
  await page.clock.setFixedTime(Date.parse(oldestAt))
  await page.goto(`${broker.url}/?reload#/queues`)
  await page.getByText('just now').waitFor()
  await page.clock.setFixedTime(Date.parse(oldestAt) + 10_000)
  expect(await page.locator('time[title$=" 10 s ago"]').textContent()).toBe('just now')
})

test.each([1, 150])('a list of %d jobs in flight shows an extended lease, and keeps its length', async (count) => {
  const topic = `/v1/topics/leases-${count}`
  await broker.call('PUT', topic, { partitions: 1 })
  await broker.call('PUT', `${topic}/queues/work`, { leaseMs: HOUR_MS / 2 })
  await broker.call('POST', `${topic}/records`, { records: Array.from({ length: count }, (_, value) => ({ value })) })
  const receive = `${topic}/queues/work/receive?limit=${count}&wait=30s`
  const { records } = await broker.call<{ records: { receipt: string }[] }>('POST', receive)
  await using page = await open(`queues/leases-${count}/work/in-flight`)
  if (count > 100) await page.getByRole('button', { name: 'Load more jobs' }).click()
  const table = page.locator(`table[aria-rowcount="${count + 1}"]`)
  await table
    .getByText(/in \d+ min/)
    .first()
    .waitFor()
  const receipts = records.map(({ receipt }) => receipt)
  await broker.call('POST', `${topic}/queues/work/extend`, { receipts, leaseMs: 6 * HOUR_MS })
  await expectEventually(table.getByText(/in \d h/))
})

test('the list of the uses of a topic shows a new queue', async () => {
  await using page = await open('topics/mail/settings')
  await page.getByText('Used by').waitFor()
  await broker.call('PUT', '/v1/topics/mail/queues/audit')
  await expectEventually(page.getByRole('link', { name: 'audit' }))
})

test('the value of a key that is not on the listed page follows a write', async () => {
  await broker.call('PUT', '/v1/topics/prices', { partitions: 1, config: { keyIndex: 'on' } })
  const write = (value: string): Promise<unknown> =>
    broker.call('POST', '/v1/topics/prices/records', { records: [{ key: 'tea', value }] })
  await write('cheap')
  await using page = await open('topics')
  await page.route(/\/keys\?/, (route) => route.fulfill({ json: { keys: [], cursor: 'next' } }))
  await page.goto(`${broker.url}/#/topics/prices/keys?key=tea`)
  await page.getByText('cheap').waitFor()
  await write('costly')
  await expectEventually(page.getByText('costly'))
})

test('a group warns of a hot partition only once its lag is large', async () => {
  await broker.call('PUT', '/v1/topics/hot', { partitions: 3 })
  await broker.call('PUT', '/v1/groups/hot/members/ann', { topics: ['hot'], sessionMs: 300_000 })
  const write = (length: number): Promise<unknown> =>
    broker.call('POST', '/v1/topics/hot/records', { records: Array.from({ length }, () => ({ key: 'a', value: 1 })) })
  await write(1)
  await using page = await open('groups/hot')
  await page.getByText('1 record', { exact: true }).waitFor()
  const warning = page.getByText('accounts for 100% of the lag')
  expect(await warning.count()).toBe(0)
  await write(100)
  await expectEventually(warning)
})

test('a view shows a shared response that arrives between its render and its subscription', async () => {
  await using page = await browser.newPage()
  page.setDefaultTimeout(WAIT_TIMEOUT_MS)
  const holdResponse = async (path: string): Promise<() => void> => {
    const json = await broker.call('GET', path)
    const { promise, resolve } = Promise.withResolvers<void>()
    await page.route(`**${path}`, (route) => promise.then(() => route.fulfill({ json })))
    return resolve
  }
  const [releaseUser, releaseHealth] = await Promise.all(['/v1/whoami', '/v1/health'].map(holdResponse))
  await page.clock.install()
  await Promise.all([page.waitForRequest('**/v1/health'), page.goto(`${broker.url}/#/cluster`)])
  // The sidebar needs the user's permissions to ask for the version. It subscribes in an effect, which waits for a timer.
  await page.clock.pauseAt(Date.now() + HOUR_MS)
  releaseUser()
  await page.getByRole('link', { name: 'Transactions' }).waitFor()
  releaseHealth()
  await page.locator('.findings').waitFor()
  await page.clock.resume()
  await page.getByText(/^Naru \d/).waitFor()
})
