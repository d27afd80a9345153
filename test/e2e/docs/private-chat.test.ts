// Runs the chat example of the manual in a real browser, against a broker that requires API keys.

import { expect } from 'bun:test'
import { randomFillSync } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { Route } from 'playwright-core'
import { generateApiKey } from '../../../src/edge/auth/index.ts'
import { binaryPath, BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { startChromium } from '../../support/chromium.ts'
import { readDocExample } from '../../support/doc-examples.ts'
import { findFreePort } from '../../support/free-port.ts'
import { testRequiring } from '../../support/requirements.ts'
import { ShellRun } from '../../support/shell.ts'
import { TEST_TIMEOUT_MS } from '../../support/test-timeout.ts'

const test = testRequiring('chromium', 'node')

test('the chat example shows each user only the messages of their room, each with its authenticated author, retries a failed ticket request, sends from eight tabs, survives a restart, and finds or reports a missing history', async () => {
  await using cleanup = new AsyncDisposableStack()
  const { folder, remove } = createScratchFolder('private-chat')
  cleanup.defer(remove)
  const adminKey = generateApiKey(randomFillSync)
  writeFileSync(join(folder, 'admin.key'), adminKey, { mode: 0o600 })
  writeFileSync(join(folder, 'chat.mjs'), readDocExample('private-chat'))
  const port = await findFreePort()
  const site = `http://127.0.0.1:${port}`
  const flags = [
    '--admin-key-file',
    join(folder, 'admin.key'),
    '--allow-origins',
    site,
    '--port',
    String(findFreePort()),
  ]
  let broker = await BrokerProcess.start({ data: join(folder, 'data'), flags })
  cleanup.defer(() => broker.kill())
  const environment = `export PATH="${dirname(binaryPath())}:$PATH" NARU_SERVER=${broker.url} PORT=${port}`
  const backend = new ShellRun(`${environment}\n${readDocExample('private-chat-start')}`, folder, {}, TEST_TIMEOUT_MS)
  cleanup.defer(async () => void (await backend.end()))
  const browser = await startChromium()
  cleanup.defer(() => browser.close())
  await pollUntilTrue(Date.now() + 30_000, () =>
    fetch(site, { proxy: '' }).then(
      ({ ok }) => ok,
      () => false,
    ),
  )

  // The tabs of one context share the browser's limit of six HTTP connections.
  const context = await browser.newContext()
  const errors: Error[] = []
  const enter = async (user: string, room: string, text: string, failures: ((route: Route) => unknown)[] = []) => {
    const page = await context.newPage()
    page.on('pageerror', (error) => errors.push(error))
    await page.route('**/ticket?*', (route) => (failures.length > 0 ? failures.shift()!(route) : route.continue()))
    const streaming = page.waitForEvent('websocket')
    await page.goto(`${site}/?user=${user}&room=${room}`)
    await streaming
    await page.waitForFunction('document.querySelector("form").onsubmit !== null')
    await page.getByLabel('Message').fill(text)
    await page.getByText('Send').click()
    await page.getByText(`${user}: ${text}`).waitFor()
    return page.locator('li')
  }
  const ann = await enter('ann', 'deck', '<b>hello</b>')
  const eve = await enter('eve', 'galley', 'anyone?', [
    (route) => route.abort(),
    (route) => route.fulfill({ status: 502, body: '<html>' }),
  ])
  const bob = await enter('bob', 'deck', 'hi')
  await ann.nth(1).waitFor()
  for (const messages of [ann, bob]) expect(await messages.allTextContents()).toEqual(['ann: <b>hello</b>', 'bob: hi'])
  expect(await eve.allTextContents()).toEqual(['eve: anyone?'])

  for (let tab = 4; tab <= 8; tab++) await enter('eve', 'galley', `tab ${tab}`)
  await eve.nth(5).waitFor()

  const produce = async (key: string, values: string[]): Promise<void> => {
    const headers = { authorization: `Bearer ${adminKey}`, 'content-type': 'application/json' }
    const body = JSON.stringify({ records: values.map((value) => ({ key, value })) })
    expect((await fetch(`${broker.url}/v1/topics/rooms/records`, { method: 'POST', headers, body })).ok).toBe(true)
  }
  for (const tab of context.pages().slice(1)) await tab.close()
  await produce(
    'quiet',
    Array.from({ length: 60 }, (_, i) => `message ${i}`),
  )
  const noise = Array.from({ length: 100 }, () => randomFillSync(Buffer.alloc(7_500)).toBase64())
  for (let i = 0; i < 80; i++) await produce('busy', noise)
  await broker.stop()
  broker = await BrokerProcess.start({ data: join(folder, 'data'), flags })
  await produce('deck', ['back'])
  await ann.nth(2).waitFor()
  expect(await ann.allTextContents()).toEqual(['ann: <b>hello</b>', 'bob: hi', expect.stringMatching(/: back$/)])
  const page = await browser.newPage()
  const expectHistory = async (): Promise<void> => {
    await page.goto(`${site}/?user=ann&room=quiet`)
    await page.getByText('message 59').waitFor()
    expect([await page.locator('li').count(), await page.locator('p').textContent()]).toEqual([50, ''])
  }
  await expectHistory()
  await page.getByText('Show earlier').click()
  await page.getByText('Show earlier').waitFor({ state: 'hidden' })
  const numbers = (await page.locator('li').allTextContents()).map((text) => Number(text.split(' ').at(-1)))
  expect(numbers).toEqual(Array.from({ length: 60 }, (_, i) => i))
  let truncations = 1
  await page.routeWebSocket(/v1\/ws/, (socket) => {
    if (truncations-- <= 0) return void socket.connectToServer()
    socket.onMessage(() => socket.send('{"op":"subscribed","id":"room","cursor":"c","searchTruncated":true}'))
  })
  await expectHistory()
  truncations = Infinity
  await page.reload()
  await page.getByText('Older messages may be missing.').waitFor()
  expect(errors).toEqual([])
})
