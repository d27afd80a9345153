// Tests in a real browser that pages from other sites cannot use a local broker. One site's host name resolves to
// loopback (DNS rebinding), so the browser treats it as the broker's own origin.

import { expect } from 'bun:test'
import type { Browser, Page } from 'playwright-core'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { generateApiKey } from '../../../src/edge/auth/index.ts'
import { cryptoRandom } from '../../../src/edge/host/index.ts'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { startChromium } from '../../support/chromium.ts'
import { suiteRequiring } from '../../support/requirements.ts'

const { afterAll, beforeAll, test } = suiteRequiring('chromium')

const scratch = createScratchFolder('browser-origins')
const admin = generateApiKey((bytes) => cryptoRandom.fill(bytes))
const ALLOWED_ORIGIN = 'http://friend.example'
let openAccessBroker: BrokerProcess
let authenticatingBroker: BrokerProcess
let browser: Browser

beforeAll(async () => {
  const file = join(scratch.folder, 'admin.key')
  writeFileSync(file, admin, { mode: 0o600 })
  openAccessBroker = await BrokerProcess.start({ data: join(scratch.folder, 'open') })
  const flags = ['--admin-key-file', file, '--allow-origins', ALLOWED_ORIGIN]
  authenticatingBroker = await BrokerProcess.start({ data: join(scratch.folder, 'closed'), flags })
  browser = await startChromium([
    '--host-resolver-rules=MAP *.example 127.0.0.1',
    // Newer browsers prompt the user before a page accesses the local network. The broker must not depend on that.
    '--disable-features=LocalNetworkAccessChecks,BlockInsecurePrivateNetworkRequests,PrivateNetworkAccessSendPreflights',
  ])
  await fetch(`${openAccessBroker.url}/v1/topics/there`, { method: 'PUT' })
})

afterAll(async () => {
  await browser?.close()
  await openAccessBroker?.kill()
  await authenticatingBroker?.kill()
  scratch.remove()
})

/** Opens a placeholder page at `origin`. */
async function openPageAt(origin: string): Promise<Page> {
  const page = await (await browser.newContext()).newPage()
  await page.route(`${origin}/page`, (route) => route.fulfill({ contentType: 'text/html', body: '<p>a page</p>' }))
  await page.goto(`${origin}/page`)
  return page
}

/** Returns whether the page can open a WebSocket or EventSource to `address`. */
const canOpenConnection = (page: Page, kind: 'WebSocket' | 'EventSource', address: string): Promise<unknown> =>
  page.evaluate(`new Promise((resolve) => {
    const it = new ${kind}(${JSON.stringify(address)})
    it.onopen = () => resolve(true)
    it.onerror = () => resolve(false)
  })`)

test('a broker blocks DNS rebinding by rejecting an unknown host name over HTTP, WebSocket and EventSource', async () => {
  const { port } = new URL(openAccessBroker.url)
  const page = await openPageAt(`http://evil.example:${port}`)
  for (const [method, path] of [
    ['GET', '/v1/topics'],
    ['GET', '/v1/topics/there/records'],
    ['POST', '/v1/topics/there/records'],
    ['DELETE', '/v1/topics/there'],
  ]) {
    const ask = `fetch('${path}', { method: '${method}' }).then(async (it) => [it.status, (await it.json()).code])`
    expect([method, path, await page.evaluate(ask)]).toEqual([method, path, [403, 'forbidden-host']])
  }
  expect(await canOpenConnection(page, 'WebSocket', `ws://evil.example:${port}/v1/ws`)).toBe(false)
  expect(await canOpenConnection(page, 'WebSocket', `ws://evil.example:${port}/v1/peer`)).toBe(false)
  expect(await canOpenConnection(page, 'EventSource', '/v1/records/stream?topics=there')).toBe(false)
  expect((await fetch(`${openAccessBroker.url}/v1/topics/there`)).status).toBe(200)
})

test('a cross-origin page cannot open a WebSocket, write records or detect whether a topic exists', async () => {
  const page = await openPageAt('http://foreign.example')
  const address = openAccessBroker.url.replace('http', 'ws')
  expect(await canOpenConnection(page, 'WebSocket', `${address}/v1/ws`)).toBe(false)
  expect(await canOpenConnection(page, 'WebSocket', `${address}/v1/peer`)).toBe(false)
  const sent = `fetch('${openAccessBroker.url}/v1/topics/there/records', { method: 'POST', mode: 'no-cors', body: 'x' }).then(() => 1, () => 0)`
  expect(await page.evaluate(sent)).toBe(0)
  const { records } = (await (await fetch(`${openAccessBroker.url}/v1/topics/there/records`)).json()) as {
    records: unknown[]
  }
  expect(records).toEqual([])
  for (const [tag, member] of [
    ['img', 'src'],
    ['script', 'src'],
    ['iframe', 'src'],
    ['object', 'data'],
  ]) {
    const seen = (topic: string): Promise<unknown> =>
      page.evaluate(`new Promise((resolve) => {
          const it = document.createElement('${tag}')
          it.onload = () => resolve('load')
          it.onerror = () => resolve('error')
          it.${member} = '${openAccessBroker.url}/v1/topics/${topic}'
          document.body.append(it)
        })`)
    expect([tag, await seen('there')]).toEqual([tag, await seen('nowhere')])
  }
  // Check that the broker, and not the browser, rejected the socket, the write and the embedded resources.
  const metrics = await (await fetch(`${openAccessBroker.url}/metrics`)).text()
  const refused = /naru_http_refusals_total\{code="forbidden-origin"\} (\d+)/.exec(metrics)?.[1]
  expect(Number(refused)).toBeGreaterThanOrEqual(10)
})

test('a page from an allowed origin gets 200 with an API key and 401 without, and other origins are blocked', async () => {
  const page = await openPageAt(ALLOWED_ORIGIN)
  const status = (headers: object): Promise<unknown> =>
    page.evaluate(
      `fetch('${authenticatingBroker.url}/v1/whoami', { headers: ${JSON.stringify(headers)} }).then((it) => it.status)`,
    )
  expect(await status({ authorization: `Bearer ${admin}` })).toBe(200)
  expect(await status({})).toBe(401)
  const other = await openPageAt('http://foreign.example')
  const asked = `fetch('${authenticatingBroker.url}/v1/whoami', { headers: { authorization: 'Bearer x' } }).then(() => 1, () => 0)`
  expect(await other.evaluate(asked)).toBe(0)
})
