// Tests that a user who starts on the overview finds out why a job or a push failed and that a queue has no worker, and
// that the views stay readable on a phone and with a key that may only read. The tests share one page and run in order.

import { expect } from 'bun:test'
import axe from 'axe-core'
import type { Browser, Page } from 'playwright-core'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { startChromium } from '../../support/chromium.ts'
import { PushEndpoint } from '../../support/push-endpoint.ts'
import { suiteRequiring } from '../../support/requirements.ts'
import { TEST_TIMEOUT_MS } from '../../support/test-timeout.ts'
import { DESKTOP_VIEWPORT, expectAccessibleLayout, PHONE_VIEWPORT } from './accessible-layout.ts'

const { afterAll, beforeAll, test } = suiteRequiring('chromium')

const WAIT_TIMEOUT_MS = 90_000
const MAIL_QUEUE = '/v1/topics/mail/queues/send'
const REASON = 'no <b>such</b> user'
const STACK = 'Error: <b>550</b> mailbox unavailable\n    at deliver (/srv/mailer/smtp.ts:41:11)'
const RESPONSE = '<h1><b>Missing</b> shipping address</h1>'
const LONG_NAME = 'payments.settlement.europe-west.reconciliation-events.v2'

const data = createScratchFolder('diagnosis')
let endpoint: PushEndpoint
let broker: BrokerProcess
let browser: Browser
let page: Page
const pageErrors: string[] = []

beforeAll(async () => {
  endpoint = new PushEndpoint()
  endpoint.respond = () => new Response(RESPONSE, { status: 422 })
  ;[broker, browser] = await Promise.all([BrokerProcess.start({ data: data.folder }), startChromium()])
  page = await browser.newPage({ viewport: DESKTOP_VIEWPORT, reducedMotion: 'reduce' })
  page.setDefaultTimeout(WAIT_TIMEOUT_MS)
  page.on('pageerror', (error) => pageErrors.push(error.message))
  await page.addInitScript(axe.source)

  await broker.call('PUT', MAIL_QUEUE, { attemptsMax: 2, backoffMs: [0], leaseMs: TEST_TIMEOUT_MS })
  for (const [to, reason] of [
    ['ann', REASON],
    ['bob', REASON],
    ['eve', 'timeout'],
    ['joe', 'timeout'],
  ]) {
    await broker.call('POST', '/v1/topics/mail/records', { key: to, value: { to, user: { plan: `${to}'s plan` } } })
    for (const detail of ['first attempt', STACK]) await failNextJob(reason, detail)
  }
  await broker.call('PUT', '/v1/topics/orders/queues/shipping', {
    attemptsMax: 1,
    from: 'earliest',
    push: { url: endpoint.url },
  })
  await broker.call('POST', '/v1/topics/orders/records', { value: { id: 1 } })
  await broker.call('PUT', `/v1/topics/${LONG_NAME}/queues/resize`, {})
  await broker.call('POST', `/v1/topics/${LONG_NAME}/records`, [{ value: 1 }, { value: 2 }])
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    const { queues } = await broker.call<{ queues: { dead: number }[] }>('GET', '/v1/queues')
    return queues.filter(({ dead }) => dead > 0).length === 2
  })
})

afterAll(async () => {
  await browser?.close()
  await broker?.kill()
  endpoint?.[Symbol.dispose]()
  data.remove()
})

async function failNextJob(reason: string, detail: string): Promise<void> {
  const { records } = await broker.call<{ records: { receipt: string }[] }>('POST', `${MAIL_QUEUE}/receive?wait=20s`)
  await broker.call('POST', `${MAIL_QUEUE}/nack`, { receipts: [records[0].receipt], reason, detail })
}

const open = (route: string): Promise<unknown> => page.goto(`${broker.url}/#/${route}`)
const rows = () => page.locator('tbody tr[data-key]')
const jobPanel = () => page.getByRole('complementary', { name: 'Job' })
const click = (name: string): Promise<void> => page.getByRole('button', { name, exact: true }).click()

async function openFromOverview(queue: string): Promise<void> {
  await open('')
  await rows().getByRole('link', { name: queue, exact: true }).click()
  await page.getByRole('navigation', { name: 'Queue sections' }).waitFor()
}

test('the overview combines similar findings, and one click shows that a queue has no worker', async () => {
  await open('')
  const finding = page.locator('.findings > li', { hasText: '2 queues have dead jobs' })
  await finding.waitFor()
  expect(await finding.locator('a.button').count()).toBe(2)
  expect(await finding.locator('code').count()).toBe(0)
  await rows().filter({ hasText: 'resize' }).getByText('no worker').waitFor()
  await expectAccessibleLayout(page, 'overview')
  await openFromOverview('resize')
  await page.getByText('No worker is receiving from this queue. 2 jobs are waiting.').waitFor()
  await rows().nth(1).waitFor()
  await expectAccessibleLayout(page, 'no-worker')

  const headers = { 'naru-receiver': '<b>worker</b>' }
  await fetch(`${broker.url}/v1/topics/${LONG_NAME}/queues/resize/receive?lease=1h`, { method: 'POST', headers })
  await page.getByRole('link', { name: 'Receivers 1' }).click()
  await rows().getByText('<b>worker</b>').waitFor()
  expect(await page.getByText('No worker').count()).toBe(0)
})

test('two clicks from the overview show the stack of a dead job as text, with its earlier attempt', async () => {
  await openFromOverview('send')
  await rows().filter({ hasText: 'ann' }).getByRole('link').click()
  expect(await jobPanel().locator('pre', { hasText: 'smtp.ts' }).innerText()).toBe(STACK)
  expect(await jobPanel().locator('.timeline > li strong').allInnerTexts()).toEqual(['Attempt 2', 'Attempt 1'])
  expect(await jobPanel().locator('.failure').allInnerTexts()).toEqual([REASON, REASON])
  await jobPanel().getByText('"ann\'s plan"').waitFor()
  expect(await page.locator('main b').count()).toBe(0)
  await expectAccessibleLayout(page, 'stack')
})

test('one click from the overview shows the response of a failing endpoint as text, and a record can be sent again', async () => {
  await openFromOverview('shipping')
  await rows().filter({ hasText: 'HTTP 422' }).getByText(RESPONSE).waitFor()
  await expectAccessibleLayout(page, 'deliveries')
  await click('Send a test event')
  expect(await page.getByRole('dialog').locator('pre').innerText()).toBe(RESPONSE)
  await page.keyboard.press('Escape')
  await rows().getByRole('link', { name: '0 · 0' }).click()
  expect(await jobPanel().locator('.timeline pre').innerText()).toBe(RESPONSE)
  expect(await page.locator('main b').count()).toBe(0)
  endpoint.respond = () => new Response('thanks')
  await click('Send this record again')
  await page.getByRole('heading', { name: 'The endpoint accepted the request' }).waitFor()
  expect(endpoint.requests.at(-1)!.body.toString()).toBe('{"id":1}')
  await page.keyboard.press('Escape')
})

test('a user searches the dead jobs, discards a selection and retries the jobs with one reason', async () => {
  await open('queues/mail/send/dead')
  await page.getByRole('link', { name: `${REASON} 2` }).waitFor()
  await rows().nth(3).waitFor()
  await expectAccessibleLayout(page, 'dead-jobs')
  await page.getByLabel('Search', { exact: true }).fill('JOE')
  await page.keyboard.press('Enter')
  await rows().nth(1).waitFor({ state: 'detached' })
  await rows().filter({ hasText: 'joe' }).getByRole('checkbox').check()
  await click('Discard selected…')
  await click('Discard jobs')
  await page.getByText('1 job discarded').waitFor()
  await open('queues/mail/send/dead')
  await page.getByRole('link', { name: 'timeout 1' }).click()
  await click('Retry all with this reason (1)')
  await click('Retry jobs')
  await page.getByText('1 job queued for retry').waitFor()
  const { jobs } = await broker.call<{ jobs: { key: string }[] }>('GET', `${MAIL_QUEUE}/jobs?state=dead`)
  expect(jobs.map(({ key }) => key)).toEqual(['ann', 'bob'])
})

test("a queue's chart shows the history that the broker has recorded", async () => {
  const stats = page.waitForResponse(
    async (response) => response.url().includes('/send/history') && /"failedPerS":\[\d/.test(await response.text()),
  )
  await open('')
  await open('queues/mail/send')
  await stats
  await page.locator('figure', { hasText: 'Jobs/s' }).locator('canvas').waitFor()
})

test('the Webhooks tab shows why the chosen webhook rejected a request', async () => {
  await broker.call('PUT', '/v1/topics/orders/webhooks/another', {})
  const verify = { scheme: 'github', secret: 'a secret of the sender' }
  const { url } = await broker.call<{ url: string }>('PUT', '/v1/topics/orders/webhooks/shop', { verify })
  const response = await fetch(broker.url + url, {
    method: 'POST',
    body: '{}',
    headers: { 'user-agent': '<b>shop</b>' },
  })
  await open('topics/orders/webhooks')
  await page.getByText('The webhook has rejected no request recently.').waitFor()
  await page.getByRole('link', { name: 'Rejections of shop' }).click()
  expect(await rows().filter({ hasText: '<b>shop</b>' }).innerText()).toMatch(
    new RegExp(`${response.status} [^]*signature`, 'i'),
  )
})

test('the record browser shows the chosen JSON fields as columns, and a reload keeps them', async () => {
  await open('topics/mail?from=earliest')
  await rows().nth(3).waitFor()
  await click('Columns…')
  for (const field of ['to', 'user.plan']) await page.getByRole('dialog').getByLabel(field, { exact: true }).check()
  await click('Done')
  await page.reload()
  await rows().nth(3).waitFor()
  expect(await rows().first().locator('.json-field').allInnerTexts()).toEqual(['ann', "ann's plan"])
  await expectAccessibleLayout(page, 'field-columns')
})

/** Returns the text of the table cells that are hidden, are off the screen, or have content that reaches another cell. */
const FIND_UNREADABLE_CELLS = `[...document.querySelectorAll('tbody tr[data-key]')].flatMap((row) => {
  const cells = [...row.cells].filter((cell) => cell.textContent !== '')
  const boxes = cells.map((cell) => cell.getBoundingClientRect())
  const overlap = (a, b) => a !== b && a.left + 1 < b.right && b.left + 1 < a.right && a.top + 1 < b.bottom && b.top + 1 < a.bottom
  return cells.filter((cell, i) => {
    const box = boxes[i]
    const spills = cell.scrollWidth > cell.clientWidth + 1 && (getComputedStyle(cell).overflowX === 'visible' || i === 0)
    return box.width === 0 || box.right > innerWidth || spills || boxes.some((other) => overlap(box, other))
  }).map((cell) => cell.textContent)
})`

test('on a phone, long names neither overlap nor hide a column', async () => {
  await broker.call('PUT', '/v1/groups/audit/members/one', { topics: [LONG_NAME], sessionMs: 300_000 })
  await broker.call('POST', '/v1/keys', {
    name: LONG_NAME,
    grants: [{ actions: ['read', 'write'], topics: [LONG_NAME] }],
  })
  await page.setViewportSize(PHONE_VIEWPORT)
  for (const route of ['access', 'groups/audit', 'queues']) {
    await open(route)
    await page.reload()
    await rows().filter({ hasText: LONG_NAME }).first().scrollIntoViewIfNeeded()
    const folder = process.env['NARU_PICTURES']
    if (folder !== undefined) await page.screenshot({ path: join(folder, `phone-${route.replace('/', '-')}.png`) })
    expect({ route, cells: await page.evaluate(FIND_UNREADABLE_CELLS) }).toEqual({ route, cells: [] })
  }
  await page.setViewportSize(DESKTOP_VIEWPORT)
})

test('a group shows which partition it must finish after a resize', async () => {
  await broker.call('PUT', '/v1/topics/grown', { partitions: 1 })
  await broker.produce('grown', [{ key: 'k', value: 1 }])
  await broker.call('PUT', '/v1/groups/lagging/members/m', { topics: ['grown'], from: 'earliest' })
  await broker.call('POST', '/v1/topics/grown/resize', { count: 2 })
  await open('groups/lagging')
  const waiting = rows().getByText('waits for partition 0')
  await waiting.nth(1).waitFor()
  expect(await waiting.count()).toBe(2)
})

test('a push queue with one failure in many shows the share that fails', async () => {
  using flaky = new PushEndpoint()
  let count = 0
  flaky.respond = () => new Response(null, { status: ++count === 10 ? 422 : 200 })
  await broker.call('PUT', '/v1/topics/pings/queues/flaky', {
    attemptsMax: 1,
    from: 'earliest',
    push: { url: flaky.url },
  })
  await broker.produce(
    'pings',
    Array.from({ length: 50 }, () => ({ value: 1 })),
  )
  await open('queues')
  const row = rows().filter({ hasText: 'flaky' })
  await row.getByText(/^[12](\.\d)?% of pushes fail$/).waitFor()
  expect(await row.innerText()).not.toContain('failing')
})

// This test must run last, because it makes the broker require API keys.
test('a key that may only read one topic sees its queue without errors, controls or response bodies', async () => {
  const createKey = async (grant: object): Promise<string> =>
    (await broker.call<{ key: string }>('POST', '/v1/keys', { name: 'key', grants: [grant] })).key
  const reader = await createKey({ actions: ['describe', 'read'], topics: ['orders'] })
  const headers = {
    authorization: `Bearer ${await createKey({ actions: ['access'], cluster: true })}`,
    'content-type': 'application/json',
  }
  await fetch(`${broker.url}/v1/access`, { method: 'PUT', headers, body: '{"mode":"required"}' })
  await open('')
  await page.reload()
  await page.getByLabel('API key or JWT').fill(reader)
  await page.keyboard.press('Enter')
  await page.getByRole('button', { name: 'Sign out' }).waitFor()
  const denied: string[] = []
  page.on('response', (response) => {
    if (response.status() === 403) denied.push(response.url())
  })
  await openFromOverview('shipping')
  for (const tab of await page.getByRole('navigation', { name: 'Queue sections' }).getByRole('link').all()) {
    await tab.click()
    await tab.and(page.locator('[aria-current=page]')).waitFor()
    await page.locator('main .loading').waitFor({ state: 'detached' })
    expect(await page.getByRole('alert').count()).toBe(0)
    expect(await page.getByRole('button', { name: /Pause|Retry|Discard|Send/ }).count()).toBe(0)
  }
  await open('queues/orders/shipping/attempts?at=0.0')
  await jobPanel().getByText('Reading the response body requires the push permission.').first().waitFor()
  expect(await page.content()).not.toContain('shipping address')
  expect({ denied, pageErrors }).toEqual({ denied: [], pageErrors: [] })
})
