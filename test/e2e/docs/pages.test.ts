// Tests the examples of the browser guide and the manual served by the broker in a real browser.

import { expect } from 'bun:test'
import axe from 'axe-core'
import type { Browser } from 'playwright-core'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { startChromium } from '../../support/chromium.ts'
import { readDocExample } from '../../support/doc-examples.ts'
import { findFreePort } from '../../support/free-port.ts'
import { suiteRequiring } from '../../support/requirements.ts'

const { afterAll, beforeAll, test } = suiteRequiring('chromium')

const data = createScratchFolder('docs-pages')
let broker: BrokerProcess
let browser: Browser

const exampleWithBrokerAddress = (name: string): string =>
  readDocExample(name).replace('localhost:7070', `127.0.0.1:${broker.port}`)
const site = Bun.serve({
  hostname: '127.0.0.1',
  port: 0,
  fetch: ({ url }) =>
    new Response(exampleWithBrokerAddress(new URL(url).searchParams.get('page') ?? 'news-page'), {
      headers: { 'content-type': 'text/html' },
    }),
})

const flags = ['--allow-origins', site.url.origin, '--port', String(findFreePort())]

beforeAll(async () => {
  ;[broker, browser] = await Promise.all([BrokerProcess.start({ data: data.folder, flags }), startChromium()])
})

afterAll(async () => {
  await browser?.close()
  await site.stop(true)
  await broker?.kill()
  data.remove()
})

test("the first page of the browser guide waits for its topic, gets the WebSocket example's record, and resumes after a proxy's 503", async () => {
  const page = await browser.newPage()
  await page.goto(site.url.href, { waitUntil: 'load' })
  await broker.call('POST', '/v1/topics/news/records', { value: '<b>hello</b>' })
  await page.getByText('hello').waitFor()
  const joined = page.waitForEvent('console', (message) => message.text() === 'joined')
  await page.addScriptTag({ content: exampleWithBrokerAddress('socket-page') })
  await joined
  await page.getByText('joined').waitFor()

  const headers = { 'access-control-allow-origin': site.url.origin }
  await page.route(/records\/stream/, (route) => route.fulfill({ status: 503, headers, body: '<html>' }), { times: 1 })
  const refused = page.waitForResponse((response) => response.status() === 503)
  await broker.stop()
  await refused
  broker = await BrokerProcess.start({ data: data.folder, flags })
  await broker.produce('news', [{ value: 'back' }])
  await page.getByText('back').waitFor()
  expect(await page.locator('li').allTextContents()).toEqual(['<b>hello</b>', 'joined', 'back'])
  await page.close()
})

test('the order status page shows the current state and then follows changes and deletions', async () => {
  const setStatus = (key: string, status: string) => broker.call('PUT', `/v1/topics/orders/keys/${key}`, { status })
  await broker.call('PUT', '/v1/topics/orders', { partitions: 1, config: { keyIndex: 'on' } })
  for (const [key, status] of [
    ['a', 'placed'],
    ['b', 'placed'],
    ['a', 'paid'],
  ])
    await setStatus(key, status)
  const page = await browser.newPage()
  await page.goto(`${site.url.href}?page=order-status-page`)
  await page.getByText('Live').waitFor()
  expect(await page.locator('li').allTextContents()).toEqual(['b: placed', 'a: paid'])
  await broker.call('DELETE', '/v1/topics/orders/keys/b')
  await setStatus('a', '<b>shipped</b>')
  await page.getByText('shipped').waitFor()
  expect(await page.locator('li').allTextContents()).toEqual(['a: <b>shipped</b>'])
  await broker.call('DELETE', '/v1/topics/orders')
  await page.getByText('Offline').waitFor()
})

test("the progress page shows its user's jobs until they have a result, and renews a refused ticket", async () => {
  const queue = '/v1/queues/videos'
  await broker.call('PUT', queue, { leaseMs: 300_000 })
  const jobs = ['user-17', 'user-18'].map((tag) => ({ key: 'k', value: 1, tags: [tag], headers: { 'job-id': tag } }))
  await broker.produce('videos', jobs)
  const { records } = await broker.call<{ records: { receipt: string }[] }>('POST', `${queue}/receive?limit=2&wait=30s`)
  const receipts = records.map(({ receipt }) => receipt)
  await broker.call('POST', `${queue}/extend`, { receipts, progress: [{ percent: 40 }, { percent: 50 }] })
  const json = await broker.call('POST', '/v1/tickets', {
    topics: ['videos.progress', 'videos.results'],
    subject: 'user-17',
    tags: ['user-17'],
  })
  const page = await browser.newPage()
  await page.route('**/ticket', (route) => route.fulfill({ json }))
  await page.route('**/ticket', (route) => route.fulfill({ json: { ticket: 'nt1.expired' } }), { times: 2 })
  await page.goto(`${site.url.href}?page=progress-page`)
  await page.getByText('40%').waitFor()
  await broker.call('POST', `${queue}/ack`, { receipts })
  await page.getByText('completed').waitFor()
  expect(await page.locator('li').allTextContents()).toEqual(['videos:videos:user-17: completed'])
  await page.close()
})

test('the live page of the README shows a record', async () => {
  await broker.call('PUT', '/v1/topics/drinks', { partitions: 1 })
  await broker.call('POST', '/v1/topics/drinks/records', { value: 'tea' })
  const page = await browser.newPage()
  await page.goto(site.url.href)
  await page.addScriptTag({ content: exampleWithBrokerAddress('live-page') })
  await page.getByText('tea').waitFor()
  expect(await page.locator('body').innerText()).toEndWith('tea')
})

test('the manual is searchable, accessible, and loads nothing from other hosts', async () => {
  const page = await browser.newPage()
  const complaints: string[] = []
  page.on('console', (message) => complaints.push(message.text()))
  page.on('request', (request) => {
    if (!request.url().startsWith(broker.url)) complaints.push(request.url())
  })
  await page.goto(`${broker.url}/docs/manual`)
  await page.getByRole('searchbox').fill('dead-letter topic')
  await page.getByRole('link', { name: /^Retry failed and dead jobs › The dead-letter topic/ }).click()
  await page.waitForURL(`${broker.url}/docs/manual/dead-jobs#the-dead-letter-topic`)
  expect(await page.locator('nav [aria-current]').textContent()).toBe('Retry failed and dead jobs')
  await page.evaluate(axe.source)
  const { violations } = await page.evaluate<axe.AxeResults>('axe.run()')
  expect([violations.map(({ id }) => id), complaints]).toEqual([[], []])
})
