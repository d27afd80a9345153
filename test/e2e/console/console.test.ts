// Tests the main console tasks in a real browser: browsing a topic, following it live, publishing, diagnosing group lag
// and resetting offsets. It also checks that user input is rendered as text, numbers keep their digits, the page
// contacts only the broker, and axe finds no accessibility violations.

import { expect } from 'bun:test'
import axe from 'axe-core'
import type { Browser, BrowserContext, Page } from 'playwright-core'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { startChromium } from '../../support/chromium.ts'
import { findFreePort } from '../../support/free-port.ts'
import { findProgram } from '../../support/host.ts'
import { suiteRequiring, testRequiring } from '../../support/requirements.ts'
import { TEST_TIMEOUT_MS } from '../../support/test-timeout.ts'
import { repetitions } from '../../support/repetitions.ts'

const { afterAll, beforeAll, test } = suiteRequiring('chromium', 'curl')

const WAIT_TIMEOUT_MS = 90_000
const HTML_INJECTION_TEXT = '<img src=x onerror="document.title=1"> it\'s text'
/** Size budget for the gzip-compressed assets of a first visit. */
const SIZE_BYTES_MAX = 150 * 1024

const BLOCKED_WEBSOCKET = `window.WebSocket = class {
  constructor() { setTimeout(() => this.onclose({ code: 1006, reason: '' })) }
  close() {}
}`

const data = createScratchFolder('console')
let broker: BrokerProcess
let browser: Browser
let context: BrowserContext
let page: Page
/** Page errors, console messages and the URLs of requests to other origins. */
const pageProblems: string[] = []

beforeAll(async () => {
  ;[broker, browser] = await Promise.all([BrokerProcess.start({ data: data.folder }), startChromium()])
  context = await browser.newContext({ viewport: { width: 1280, height: 800 }, timezoneId: 'UTC' })
  context.setDefaultTimeout(WAIT_TIMEOUT_MS)
  page = await context.newPage()
  page.on('pageerror', (error) => pageProblems.push(error.message))
  page.on('console', (message) => {
    // A 404 tells the form for a new schedule that its name is free.
    if (!(message.location().url.endsWith('/v1/schedules/nightly') && message.text().includes('404')))
      pageProblems.push(message.text())
  })
  page.on('request', (request) => {
    const { origin, protocol } = new URL(request.url())
    if (origin !== broker.url && protocol !== 'data:') pageProblems.push(request.url())
  })
})

afterAll(async () => {
  await browser?.close()
  await broker?.stop()
  data.remove()
})

/** Opens a console route. Pass a large `height` to make the list render every row. */
async function open(place: string, height = 800): Promise<void> {
  await page.setViewportSize({ width: 1280, height })
  await page.goto(`${broker.url}/#/${place}`)
}

const rows = () => page.locator('tbody tr[data-key]')

/** Returns the record values in the rendered rows, in display order. */
async function shownValues(): Promise<string[]> {
  return rows().locator('td.value').allTextContents()
}

test('a user can create a topic, publish text and JSON records and inspect them in the console', async () => {
  await open('topics')
  await page.getByRole('heading', { name: 'No topics yet' }).waitFor()
  await page.getByRole('link', { name: 'New topic' }).first().click()
  await page.getByLabel('Name', { exact: true }).fill('first.minute')
  await page.getByLabel('Partitions').fill('2')
  await page.getByRole('button', { name: 'Create' }).click()
  await page.getByRole('heading', { name: 'No records yet' }).waitFor()

  await page.getByRole('link', { name: 'Publish from the console' }).click()
  const form = page.getByRole('complementary', { name: 'Publish' })
  await form.getByRole('textbox', { name: 'Value' }).fill(HTML_INJECTION_TEXT)
  await form.getByRole('textbox', { name: 'Key' }).fill('ann')
  await form.getByRole('textbox', { name: 'Tags' }).fill('vip, eu')
  await form.getByRole('button', { name: 'Publish' }).click()
  await form.getByText(/^Published to partition \d, offset 0$/).waitFor()
  await rows().first().waitFor()
  expect(await rows().first().innerText()).toContain(HTML_INJECTION_TEXT)
  expect(await rows().first().innerText()).toMatch(/ann\s[^]*vip\s*eu/)

  const written = '{"n": 12345678901234567890, "price": 2.50, "2": "b", "1": "a"}'
  await form.getByRole('button', { name: 'JSON' }).click()
  await form.getByRole('textbox', { name: 'Value' }).fill(written.slice(0, -1))
  await form.getByText('Invalid JSON').waitFor()
  await form.getByRole('textbox', { name: 'Value' }).fill(written)
  await form.getByRole('textbox', { name: 'Tags' }).fill('')
  await form.getByRole('textbox', { name: 'Value' }).press('Control+Enter')
  await page.locator('td', { hasText: written }).waitFor()

  // Running the displayed curl command publishes the same record.
  const curl = await form.getByLabel('Equivalent curl command', { exact: true }).innerText()
  expect(curl).toStartWith('curl --json ')
  const answered = await Bun.spawn(['sh', '-c', curl], { stdout: 'pipe', stderr: 'ignore' }).stdout.text()
  expect(JSON.parse(answered)).toMatchObject({ topic: 'first.minute', count: 1 })
  await page.getByRole('button', { name: 'Show 1 new record' }).click()
  await rows().nth(2).waitFor()

  await rows().first().click()
  const record = page.getByRole('complementary', { name: 'Record' })
  expect((await record.locator('.tree ul li').allInnerTexts()).map((text) => text.trim())).toEqual([
    'n: 12345678901234567890',
    'price: 2.50',
    '2: "b"',
    '1: "a"',
  ])
  await record.getByRole('button', { name: 'bytes' }).click()
  await record.getByText('7b 22 6e 22 3a 20 31').waitFor()
  expect(await page.title()).toBe('first.minute · Naru')
})

test('the console browses a topic from either end, from an offset, by tag and by search, and positions are linkable', async () => {
  await broker.call('PUT', '/v1/topics/orders', { partitions: 3 })
  for (let n = 0; n < 130; n += 10) {
    const numbers = Array.from({ length: 10 }, (_, i) => n + i)
    const records = numbers.map((value) => ({ value, ...(value % 50 === 0 && { tags: ['round'] }) }))
    await broker.call('POST', `/v1/topics/orders/partitions/${(n / 10) % 3}/records`, { records })
    // The console orders the partitions' records by time, so two requests must not share a millisecond.
    await Bun.sleep(2)
  }
  const values = (from: number, to: number): string[] =>
    Array.from({ length: Math.abs(to - from) }, (_, i) => String(from < to ? from + i : from - i))
  await open('topics/orders', 4_800)
  await page.getByRole('button', { name: 'Load older records' }).click()
  await page.getByText('No older records').waitFor()
  // Records of one request share a timestamp, so compare only the order of the requests.
  const requests = (shown: string[]): number[] => shown.map((value) => Math.floor(Number(value) / 10))
  expect(requests(await shownValues())).toEqual(requests(values(129, -1)))

  await page.getByRole('link', { name: 'Oldest' }).click()
  // The previous list can have the same row count, so wait for the values instead.
  const isOldest = async (): Promise<boolean> =>
    requests(await shownValues()).join() === requests(values(0, 100)).join()
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, isOldest)

  await page.getByRole('link', { name: 'Newest' }).click()
  await page.getByLabel('Tags').fill('round')
  await page.getByLabel('Tags').press('Enter')
  await page.getByText('No older records').waitFor()
  expect(await shownValues()).toEqual(['100', '50', '0'])

  await page.getByLabel('Tags').fill('')
  await page.getByLabel('Search', { exact: true }).fill('25')
  await page.getByLabel('Search', { exact: true }).press('Enter')
  await page.getByText('The search found 2 results in 130 records', { exact: true }).waitFor()
  expect((await shownValues()).sort()).toEqual(['125', '25'])

  await open('topics/orders')
  await page.getByRole('button', { name: 'Jump to…' }).click()
  await page.getByLabel('Jump to', { exact: true }).selectOption('Offset')
  await page.getByLabel('Partition').selectOption('2')
  await page.getByRole('textbox', { name: 'Offset' }).fill('20')
  await page.getByRole('button', { name: 'Go' }).click()
  await page.getByText('No more records').waitFor()
  expect(await rows().first().innerText()).toStartWith('2 · 20')

  await page.reload()
  await page.getByText('No more records').waitFor()
  await open('topics/orders?from=earliest&at=1.32')
  await page.getByRole('heading', { name: 'Partition 1, offset 32' }).waitFor()
  await page.getByRole('complementary').getByText('102', { exact: true }).waitFor()
})

test('a filter that is entered directly after a click on a link applies to the view of that link', async () => {
  await open('topics/orders?from=earliest')
  await page.getByLabel('Tags').fill('round')
  // The browser reports a new fragment in a later task, which input can overtake.
  await page.evaluate(`
    document.querySelector('[aria-label="Start position"] a').click()
    document.querySelector('input[placeholder="vip, eu"]').dispatchEvent(new Event('change'))`)
  expect(await page.evaluate('location.hash')).toBe('#/topics/orders?tags=round')
})

test('the record list scrolls to its end and renders only the visible rows', async () => {
  await open('topics/orders?from=earliest')
  await rows().first().waitFor()
  const toEnd = "document.querySelector('.scroller').scrollTop = 1e6"
  const isAtEnd = async (): Promise<boolean> => {
    await page.evaluate(toEnd)
    return /^9\d$/.test((await shownValues()).at(-1) ?? '')
  }
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, isAtEnd)
  expect(await rows().count()).toBeLessThan(60)
})

test("the console's live view shows new records, pauses while the user scrolls, and uses EventSource if WebSockets fail", async () => {
  await broker.call('PUT', '/v1/topics/busy', {})
  const produce = (from: number, to: number): Promise<unknown> => {
    const records = Array.from({ length: to - from }, (_, i) => ({ value: from + i }))
    return broker.call('POST', '/v1/topics/busy/records', { records })
  }
  await produce(0, 60)
  const small = await browser.newContext({ colorScheme: 'dark', viewport: { width: 360, height: 740 } })
  small.setDefaultTimeout(WAIT_TIMEOUT_MS)
  await small.addInitScript(BLOCKED_WEBSOCKET)
  const phone = await small.newPage()
  for (const tab of [page, phone]) {
    await tab.goto(`${broker.url}/#/topics/busy?live=1`)
    await tab
      .getByText(tab === phone ? 'Live (EventSource)' : 'Live', { exact: true })
      .last()
      .waitFor()
  }
  await produce(60, 62)
  for (const tab of [page, phone]) {
    await tab.locator('td', { hasText: /^61$/ }).waitFor()
    await tab.locator('.scroller').hover()
    await tab.mouse.wheel(0, 400)
    const isScrolled = (): Promise<boolean> => tab.evaluate("document.querySelector('.scroller').scrollTop > 0")
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, isScrolled)
  }
  await produce(62, 90)
  for (const tab of [page, phone]) {
    await tab.getByRole('button', { name: 'Paused. Show 28 new records' }).click()
    await tab.locator('td', { hasText: /^89$/ }).waitFor()
    const shown = await tab.locator('tbody tr[data-key] td.value').allTextContents()
    expect(shown.slice(0, 10)).toEqual(['89', '88', '87', '86', '85', '84', '83', '82', '81', '80'])
    // The page must not overflow horizontally.
    const { width } = tab.viewportSize()!
    expect(await tab.evaluate<number>('document.documentElement.scrollWidth')).toBeLessThanOrEqual(width)
  }
  await small.close()
})

test('the group page shows the lag and its cause, and resets offsets after a preview', async () => {
  const group = '/v1/groups/slow-readers'
  await broker.call('PUT', `${group}/members/ann`, { topics: ['busy'], sessionMs: 300_000 })
  await broker.call('PUT', `${group}/offsets`, {
    member: 'ann',
    offsets: [{ topic: 'busy', partition: 0, nextOffset: 30 }],
  })
  await open('groups')
  await page.getByRole('link', { name: 'slow-readers' }).click()
  await page.getByText('60 records', { exact: true }).waitFor()
  expect(await rows().first().innerText()).toMatch(/busy\/0\s+60\s+30\s+90\s+ann/)
  await page.getByRole('button', { name: 'Reset offsets…' }).click()
  await page.getByText('Stop these members first: ann').waitFor()
  await page.keyboard.press('Escape')

  await broker.call('DELETE', `${group}/members/ann`)
  await page.getByText('The group has unread records, but has had no members').waitFor()
  await page.getByRole('button', { name: 'Reset offsets…' }).click()
  const dialog = page.getByRole('dialog')
  await dialog.getByLabel(/^Reset to/).selectOption('earliest')
  await dialog.getByRole('button', { name: 'Preview changes' }).click()
  await dialog.getByText('30 records will be read again.').waitFor()
  expect(await broker.call(`GET`, group)).toMatchObject({ partitions: [{ nextOffset: 30 }] })
  expect(await dialog.getByRole('button', { name: 'Reset offsets' }).isDisabled()).toBe(true)
  await dialog.getByLabel(/^Type/).fill('slow-readers')
  await dialog.getByRole('button', { name: 'Reset offsets' }).click()
  await page.getByText('90 records', { exact: true }).waitFor()
  expect(await broker.call(`GET`, group)).toMatchObject({ partitions: [{ nextOffset: 0 }] })
})

test('a user can search, open a topic and open a record with the keyboard only', async () => {
  await open('groups')
  await page.getByRole('heading', { name: 'Consumer groups' }).waitFor()
  await page.keyboard.press('/')
  await page.keyboard.type('bus')
  await page.getByRole('option', { name: 'busy' }).waitFor()
  await page.keyboard.press('Enter')
  await page.getByRole('heading', { name: 'busy' }).waitFor()
  await rows().first().waitFor()
  await page.keyboard.press('j')
  await page.keyboard.press('j')
  await page.keyboard.press('Enter')
  await page.getByRole('heading', { name: 'Partition 0, offset 88' }).waitFor()
  await page.keyboard.press('g')
  await page.keyboard.press('t')
  await page.getByRole('heading', { name: 'Topics', exact: true }).waitFor()
})

test('the overview reports dead records, and the queue page retries the selected ones or all of them', async () => {
  const queue = '/v1/topics/orders/queues/mail'
  await broker.call('PUT', queue, { attemptsMax: 1, deadLetter: null })
  type Received = { records: { receipt: string }[] }
  const { records } = await broker.call<Received>('POST', `${queue}/receive?limit=5`)
  const receipts = records.map(({ receipt }) => receipt)
  await broker.call('POST', `${queue}/nack`, { receipts, dead: true, reason: `no <b>such</b> user` })
  await open('')
  await page.getByText('Queue mail of topic orders has 5 dead records').waitFor()
  // Dead records are a problem of the queue, so the cluster gets no badge.
  expect(await page.getByText('The cluster is healthy.').count()).toBe(0)
  expect(await page.locator('.mark-count').count()).toBe(0)
  await page.getByRole('link', { name: 'View dead jobs' }).click()
  // The overview has rows too, until the next view replaces it.
  await rows()
    .filter({ has: page.getByRole('checkbox') })
    .nth(4)
    .waitFor()
  expect(await rows().first().innerText()).toContain('no <b>such</b> user')
  await rows().first().getByRole('checkbox').check()
  await page.getByRole('button', { name: 'Retry selected (1)' }).click()
  await page.getByText('1 job queued for retry').waitFor()
  await page.getByRole('button', { name: 'Retry all (4)' }).click()
  // This button has taken the place of the previous one, so a second click must not retry anything.
  await page.getByText('This runs 4 dead jobs again.').waitFor()
  expect(await broker.call('GET', queue)).toMatchObject({ dead: 4 })
  await page.getByRole('button', { name: 'Retry jobs' }).click()
  await page.getByText('4 jobs queued for retry').waitFor()
  expect(await broker.call('GET', queue)).toMatchObject({ dead: 0, ready: 5 })
})

test('the console shows records in an open transaction as blocked rather than as new', async () => {
  const options = { timeoutMs: TEST_TIMEOUT_MS }
  const { transaction } = await broker.call<{ transaction: string }>('POST', '/v1/transactions', options)
  await broker.call('POST', `/v1/topics/waits/records?transaction=${transaction}`, { value: 'a' })
  await open('topics/waits')
  const told = page.getByText('1 record cannot be read until an open transaction commits or aborts.')
  await told.waitFor()
  expect(await page.getByText(/new record|No records/).count()).toBe(0)
  await broker.call('POST', `/v1/transactions/${transaction}/commit`)
  await page.getByRole('button', { name: /Show \d+ new records?/ }).click()
  await rows().first().waitFor()
  expect(await told.count()).toBe(0)
})

test('the console aborts an open transaction once the user types its name, and creates and displays an API key', async () => {
  await broker.call('POST', '/v1/transactions', { name: 'copier', timeoutMs: TEST_TIMEOUT_MS })
  await open('transactions')
  await page.getByRole('button', { name: 'Abort…' }).click()
  const dialog = page.getByRole('dialog')
  await dialog.getByLabel(/^Type/).fill('copier')
  await dialog.getByRole('button', { name: 'Abort transaction' }).click()
  await page.getByRole('heading', { name: 'No open transactions' }).waitFor()

  await open('access')
  await page.getByRole('button', { name: 'New API key' }).click()
  await dialog.getByLabel('Name', { exact: true }).fill('the billing service')
  await dialog.getByRole('textbox', { name: /^Topics/ }).fill('orders')
  await dialog.getByRole('button', { name: 'Create key' }).click()
  const key = await page.getByLabel('The API key', { exact: true }).innerText()
  const who = await fetch(`${broker.url}/v1/whoami`, { headers: { authorization: `Bearer ${key}` } })
  expect(await who.json()).toMatchObject({
    grants: [{ actions: ['read', 'consume'], topics: ['orders'], groups: ['*'] }],
  })
  await dialog.getByRole('button', { name: 'Done' }).click()
  await page.getByText('read, consume on topics orders and groups *').waitFor()

  await page.getByRole('button', { name: 'New API key' }).click()
  await dialog.getByLabel('Name', { exact: true }).fill('the mailer')
  await dialog.getByRole('combobox').selectOption('handler')
  await dialog.getByRole('textbox', { name: /^Topics/ }).fill('mail')
  await dialog.getByRole('textbox', { name: /^Queues or/ }).fill('send')
  await dialog.getByRole('button', { name: 'Create key' }).click()
  await page.getByLabel('The API key', { exact: true }).waitFor()
  await dialog.getByRole('button', { name: 'Done' }).click()
  await page.getByText('work on groups send').waitFor()
})

test('the console creates a schedule and delivers its record when the user clicks "Run now"', async () => {
  await open('schedules')
  await page.getByRole('button', { name: 'New schedule' }).click()
  const dialog = page.getByRole('dialog')
  await dialog.getByLabel('Name').fill('nightly')
  await dialog.getByLabel('Interval or cron expression').fill('0 3 * * *')
  await dialog.getByLabel('Topic').fill('chores')
  await dialog.getByLabel('Create it').check()
  await dialog.getByLabel('Value').fill('clean up')
  await dialog.getByRole('button', { name: 'Create schedule' }).click()
  await page.getByText('03:00:00, in').waitFor()
  await page.getByRole('button', { name: 'Run now' }).click()
  await page.getByRole('button', { name: 'Published. Run again' }).waitFor()
  await page.getByRole('link', { name: 'chores' }).click()
  await page.locator('td', { hasText: 'clean up' }).waitFor()
})

const nginx = findProgram('nginx')

testRequiring(
  'chromium',
  'curl',
  'nginx',
)('the console follows and publishes records through nginx under a path prefix', async () => {
  const { folder, remove } = createScratchFolder('console-nginx')
  const port = findFreePort()
  const folders = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${folder};`)
  const config = `daemon off; pid ${folder}/pid; error_log stderr crit; events {}
      http { access_log off; ${folders.join(' ')} server { listen 127.0.0.1:${port}; location /naru/ {
        proxy_pass ${broker.url}/; proxy_http_version 1.1; proxy_set_header Host $http_host;
        proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $http_connection; } } }`
  writeFileSync(join(folder, 'config'), config)
  const proxy = Bun.spawn([nginx!, '-e', 'stderr', '-p', folder, '-c', join(folder, 'config')])
  const own = await browser.newPage()
  own.setDefaultTimeout(WAIT_TIMEOUT_MS)
  try {
    const url = `http://127.0.0.1:${port}/naru/`
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await fetch(`${url}readyz`)).ok)
    await own.goto(`${url}#/topics/busy?live=1&publish=1`)
    await own.locator('.state.live').waitFor()
    await own.getByRole('textbox', { name: 'Value' }).fill('through nginx')
    await own.keyboard.press('Control+Enter')
    await own.locator('td', { hasText: 'through nginx' }).waitFor()
    expect(await own.getByLabel('Equivalent curl command', { exact: true }).innerText()).toContain(
      `${url}v1/topics/busy`,
    )
    // The API reference must also load its document under the prefix. Rendering is slow and is tested separately.
    const document = own.waitForResponse(`${url}openapi.json`)
    await own.getByRole('link', { name: 'API reference' }).click()
    expect((await document).status()).toBe(200)
  } finally {
    await own.close()
    proxy.kill()
    await proxy.exited
    remove()
  }
})

const VIEWS = [
  '',
  'topics?new=1',
  'topics/orders?at=0.1',
  'topics/orders?publish=1',
  'topics/orders?find=25',
  'topics/orders/partitions',
  'queues/orders/mail/waiting',
  'queues',
  'topics/orders/settings',
  'topics/orders/connect',
  'groups',
  'groups/slow-readers',
  'schedules',
  'transactions?state=aborted',
  'cluster',
  'cluster/1',
  'cluster/limits',
  'cluster/settings',
  'access',
]

/** Dark mode changes only colours, and these views cover all of them. */
const DARK_VIEWS = ['', 'topics/orders?at=0.1', 'topics/orders?publish=1', 'topics/orders/settings', 'cluster']

test('axe finds no accessibility violations in any view in light or dark mode', async () => {
  for (const colorScheme of ['light', 'dark'] as const) {
    const reader = await browser.newContext({ colorScheme, bypassCSP: true, reducedMotion: 'reduce' })
    reader.setDefaultTimeout(WAIT_TIMEOUT_MS)
    await reader.addInitScript(axe.source)
    const tab = await reader.newPage()
    for (const view of colorScheme === 'dark' ? repetitions(DARK_VIEWS) : VIEWS) {
      await tab.goto(`${broker.url}/#/${view}`)
      await tab.locator('main :is(table, .ways)').first().waitFor()
      const found = await tab.evaluate<{ id: string; nodes: string[] }[]>(
        `axe.run({ resultTypes: ['violations'] ` +
          `}).then(({ violations }) => violations.map(({ id, nodes }) => ({ id, nodes: nodes.map((node) => node.html + node.failureSummary) })))`,
      )
      expect({ view, colorScheme, found }).toEqual({ view, colorScheme, found: [] })
    }
    await reader.close()
  }
})

test('the console fits its size budget, logs no errors and sends no requests to other origins', async () => {
  const parts = await Promise.all(
    ['/', '/console/console.js', '/console/console.css'].map((path) => fetch(broker.url + path)),
  )
  const texts = await Promise.all(parts.map((part) => part.text()))
  expect(Bun.gzipSync(texts.join('')).length).toBeLessThan(SIZE_BYTES_MAX)
  expect(parts[0].headers.get('content-security-policy')).toContain("require-trusted-types-for 'script'")
  expect(pageProblems).toEqual([])
})

test('the live view reads a topic with tickets=filtered over an EventSource, which needs a ticket', async () => {
  await broker.call('PUT', '/v1/topics/private', { config: { tickets: 'filtered' } })
  const grants = [{ actions: ['read'], topics: ['private'] }]
  const { key } = await broker.call<{ key: string }>('POST', '/v1/keys', { name: 'support', grants })
  await using blocked = await browser.newContext()
  blocked.setDefaultTimeout(WAIT_TIMEOUT_MS)
  await blocked.addInitScript(`sessionStorage.setItem('naru.key ${broker.url}/', '${key}')`)
  await blocked.addInitScript(BLOCKED_WEBSOCKET)
  const tab = await blocked.newPage()
  const streaming = tab.waitForRequest(/ticket=/)
  await tab.goto(`${broker.url}/#/topics/private?live=1`)
  expect((await (await streaming).response())?.status()).toBe(200)
})
