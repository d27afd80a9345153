// Tests the console in a real browser against a broker that requires API keys. The console prompts for a key and uses
// it over a WebSocket, or falls back to an EventSource with a ticket. It hides actions that the key does not allow,
// detects revocation, and forgets the key on reload.

import { expect } from 'bun:test'
import type { Browser, BrowserContext, Page } from 'playwright-core'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { generateApiKey } from '../../../src/edge/auth/index.ts'
import { cryptoRandom } from '../../../src/edge/host/index.ts'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { startChromium } from '../../support/chromium.ts'
import { suiteRequiring } from '../../support/requirements.ts'
import { TEST_TIMEOUT_MS } from '../../support/test-timeout.ts'

const { afterAll, beforeAll, test } = suiteRequiring('chromium')

const WAIT_TIMEOUT_MS = 90_000
const scratch = createScratchFolder('browser-access')
const admin = generateApiKey((bytes) => cryptoRandom.fill(bytes))
let broker: BrokerProcess
let browser: Browser

beforeAll(async () => {
  const file = join(scratch.folder, 'admin.key')
  writeFileSync(file, admin, { mode: 0o600 })
  const starting = BrokerProcess.start({ data: join(scratch.folder, 'data'), flags: ['--admin-key-file', file] })
  ;[broker, browser] = await Promise.all([starting, startChromium()])
})

afterAll(async () => {
  await browser?.close()
  await broker?.kill()
  scratch.remove()
})

const HTML_INJECTION = '<img src=x onerror="document.title=1"><b>bold</b>'

/** Creates an API key with the given grants. Returns the key and the id that revokes it. */
async function createApiKey(grants: readonly object[], name = 'page'): Promise<{ key: string; id: string }> {
  const made = await requestAsAdmin('POST', '/v1/keys', JSON.stringify({ name, grants }))
  return (await made.json()) as { key: string; id: string }
}

/** Opens the console at the route `place` and enters the API key. */
async function openConsoleWithKey(page: Page, place: string, key: string): Promise<void> {
  await page.goto(`${broker.url}/#/${place}`)
  const field = page.locator('main.sign-in').getByLabel('API key or JWT')
  await field.fill(key)
  await field.press('Enter')
}

async function newPage(context?: BrowserContext): Promise<Page> {
  const page = await (context ?? (await browser.newContext())).newPage()
  page.setDefaultTimeout(WAIT_TIMEOUT_MS)
  return page
}

async function requestAsAdmin(
  method: string,
  path: string,
  body?: string,
  type = 'application/json',
): Promise<Response> {
  const headers = { authorization: `Bearer ${admin}`, ...(body !== undefined && { 'content-type': type }) }
  return fetch(broker.url + path, { method, headers, ...(body !== undefined && { body }) })
}

for (const over of ['WebSocket', 'EventSource']) {
  test(`the console uses an API key over ${over}, stores it only for the tab, and prompts again after it is revoked`, async () => {
    const topic = `orders-${over}`
    await requestAsAdmin('PUT', `/v1/topics/${topic}`)
    const grants = [{ actions: ['read', 'write'], topics: [topic] }]
    const made = await requestAsAdmin('POST', '/v1/keys', JSON.stringify({ name: 'page', grants }))
    const { key, id } = (await made.json()) as { key: string; id: string }
    const context = await browser.newContext()
    context.setDefaultTimeout(WAIT_TIMEOUT_MS)
    const page = await context.newPage()
    // Collects request URLs, referrers and browser console messages, none of which may contain the key.
    const seen: string[] = []
    page.on('request', (request) => seen.push(request.url(), request.headers()['referer'] ?? ''))
    page.on('console', (message) => seen.push(message.text()))
    if (over === 'EventSource') await page.routeWebSocket(/./, (socket) => void socket.close())
    await page.goto(`${broker.url}/#/topics/${topic}?live=1`)
    const signIn = page.locator('main.sign-in')
    await signIn.getByLabel('API key or JWT').fill(key)
    await signIn.getByLabel('API key or JWT').press('Enter')
    await page.locator('.state.live').waitFor()
    expect((await page.locator('.state').textContent())!.includes('EventSource')).toBe(over === 'EventSource')
    await requestAsAdmin('POST', `/v1/topics/${topic}/records`, 'first words', 'text/plain')
    await page.locator('td', { hasText: 'first words' }).waitFor()
    // The key allows writing, but not changing settings or deleting.
    await page.getByRole('link', { name: 'Publish' }).first().waitFor()
    await page.getByRole('link', { name: 'Settings' }).click()
    await page.getByText('retentionMs', { exact: true }).waitFor()
    expect(await page.getByRole('button', { name: /Edit|Delete/ }).count()).toBe(0)
    await page.goBack()
    await page.locator('.state.live').waitFor()
    expect(seen.filter((text) => text.includes(key))).toEqual([])
    const kept = await page.evaluate('JSON.stringify([{ ...localStorage }, document.cookie])')
    expect(kept).toBe('[{},""]')
    // Block the page's periodic requests, so that only the live connection can reveal the revocation.
    const others = /\/v1\/(?!whoami|tickets)/
    await page.route(others, () => {})
    await requestAsAdmin('DELETE', `/v1/keys/${id}`)
    await signIn.waitFor()
    await page.unrouteAll({ behavior: 'ignoreErrors' })
    await page.reload()
    await signIn.waitFor()
    expect(await page.evaluate('JSON.stringify({ ...sessionStorage })')).not.toContain(key)
    await context.close()
  })
}

test('the console renders HTML in key names and error messages as plain text', async () => {
  await createApiKey([{ actions: ['read'], topics: ['orders'] }], HTML_INJECTION)
  const page = await newPage()
  const complaints: string[] = []
  page.on('console', (message) => complaints.push(message.text()))
  await openConsoleWithKey(page, 'access', admin)
  const row = page.locator('tbody tr', { hasText: 'read on topics orders' })
  expect(await row.locator('td').first().innerText()).toBe(HTML_INJECTION)
  await row.getByRole('button', { name: 'Revoke…' }).click()
  await page.getByRole('heading', { name: `Revoke key ${HTML_INJECTION}` }).waitFor()
  await page.keyboard.press('Escape')
  await page.getByRole('button', { name: 'New API key' }).click()
  await page.getByLabel('Name', { exact: true }).fill(`${HTML_INJECTION}2`)
  await page.getByRole('textbox', { name: /^Topics/ }).fill('*')
  await page.getByRole('button', { name: 'Create key' }).click()
  await page.getByRole('dialog').getByText(`This is the key “${HTML_INJECTION}2”`).waitFor()
  expect(await page.locator('img, b').count()).toBe(0)
  expect(complaints.filter((text) => !text.includes('401'))).toEqual([])

  const { key } = await createApiKey([{ actions: ['read'], topics: ['orders'] }])
  const refused = await newPage()
  await openConsoleWithKey(refused, `topics/${encodeURIComponent(HTML_INJECTION)}`, key)
  await refused
    .getByText(/does not have the \w+ permission/)
    .first()
    .waitFor()
  expect(await refused.locator('main').innerText()).toContain(HTML_INJECTION)
  expect(await refused.locator('img, b').count()).toBe(0)
  await page.context().close()
  await refused.context().close()
})

test("if its read ticket is revoked, the console's live view gets a new one without losing or repeating records", async () => {
  const topic = 'renewed'
  await requestAsAdmin('PUT', `/v1/topics/${topic}`)
  const grants = [{ actions: ['read'], topics: [topic] }]
  const [own, other] = [await createApiKey(grants), await createApiKey(grants)]
  const page = await newPage()
  await page.routeWebSocket(/./, (socket) => void socket.close())
  // Issue the first ticket under another key, so that it can be revoked without revoking the page's key.
  let tickets = 0
  await page.route('**/v1/tickets', async (route) => {
    const headers = { ...route.request().headers(), ...(tickets === 0 && { authorization: `Bearer ${other.key}` }) }
    tickets++
    await route.continue({ headers })
  })
  const produce = async (from: number, until: number): Promise<void> => {
    for (let i = from; i < until; i++)
      await requestAsAdmin('POST', `/v1/topics/${topic}/records`, `record ${i}`, 'text/plain')
  }
  await openConsoleWithKey(page, `topics/${topic}?live=1`, own.key)
  await page.locator('.state.live').waitFor()
  await produce(0, 5)
  await page.locator('td', { hasText: /^record 4$/ }).waitFor()
  expect(tickets).toBe(1)
  const producing = produce(5, 15)
  await requestAsAdmin('DELETE', `/v1/keys/${other.id}`)
  await producing
  await page.locator('td', { hasText: /^record 14$/ }).waitFor()
  const shown = await page.locator('tbody tr[data-key] td.value').allTextContents()
  expect(shown.toReversed()).toEqual(Array.from({ length: 15 }, (_, i) => `record ${i}`))
  expect(tickets).toBe(2)
  await page.context().close()
})

test('two console tabs with different API keys each send only their own key and see only their own topics', async () => {
  const context = await browser.newContext()
  const tabs = []
  for (const topic of ['left', 'right']) {
    await requestAsAdmin('PUT', `/v1/topics/${topic}`)
    const { key, id } = await createApiKey([{ actions: ['read', 'write'], topics: [topic] }])
    const page = await newPage(context)
    const shown = new Set<string>()
    page.on('request', (request) => {
      const { authorization } = request.headers()
      if (authorization !== undefined) shown.add(authorization)
    })
    await openConsoleWithKey(page, `topics/${topic}?live=1`, key)
    tabs.push({ topic, key, id, page, shown })
  }
  for (const { topic, key, page, shown } of tabs) {
    await page.locator('.state.live').waitFor()
    await requestAsAdmin('POST', `/v1/topics/${topic}/records`, `only ${topic}`, 'text/plain')
    await page.locator('td', { hasText: `only ${topic}` }).waitFor()
    await page.getByRole('link', { name: 'Topics' }).first().click()
    // Record rows also have `data-key` and stay visible until the topic list replaces them.
    await page.locator(`tbody tr[data-key="${topic}"]`).waitFor()
    expect(await page.locator('tbody tr[data-key]').count()).toBe(1)
    expect([...shown]).toEqual([`Bearer ${key}`])
    await page.goBack()
    await page.locator('.state.live').waitFor()
  }
  const [left, right] = tabs
  await requestAsAdmin('DELETE', `/v1/keys/${left.id}`)
  await left.page.locator('main.sign-in').waitFor()
  await requestAsAdmin('POST', '/v1/topics/right/records', 'goes on', 'text/plain')
  await right.page.locator('td', { hasText: 'goes on' }).waitFor()
  await context.close()
})

test(
  'the Authorize button on /docs sends the API key only to this broker, and the key is discarded on reload',
  async () => {
    const { key, id } = await createApiKey([{ actions: ['read'], topics: ['orders'] }])
    const page = await newPage()
    const shownTo: string[] = []
    page.on('request', (request) => {
      if (request.headers()['authorization'] === `Bearer ${key}`) shownTo.push(request.url())
      else if (request.url().includes(key)) shownTo.push(`in an address: ${request.url()}`)
    })
    const askWho = async (): Promise<string> => {
      const who = page.locator('.opblock', { hasText: '/v1/whoami' })
      await who.getByRole('button', { name: 'Execute' }).click({ timeout: TEST_TIMEOUT_MS })
      return who.locator('.live-responses-table').innerText()
    }
    // The URL fragment expands the operation.
    await page.goto(`${broker.url}/docs#/access/whoAmI`)
    await page.getByRole('button', { name: 'Authorize' }).first().click({ timeout: TEST_TIMEOUT_MS })
    await page.locator('.auth-container input').fill(key)
    await page.locator('.auth-btn-wrapper .authorize').click()
    await page.locator('.auth-btn-wrapper .btn-done').click()
    expect(await askWho()).toContain(`key:${id}`)
    expect(shownTo).toEqual([`${broker.url}/v1/whoami`])
    const kept = await page.evaluate('JSON.stringify([{ ...localStorage }, { ...sessionStorage }, document.cookie])')
    expect(kept).toBe('[{},{},""]')
    await page.reload()
    expect(await askWho()).toContain('token-missing')
    await page.context().close()
  },
  2 * TEST_TIMEOUT_MS,
)
