// Tests in a real browser that pages from other sites cannot use a local broker. One site's host name resolves to
// loopback (DNS rebinding), so the browser treats it as the broker's own origin.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import type { Browser, Page } from 'playwright-core'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { newKeyText } from '../../../src/edge/auth/index.ts'
import { hostRandom } from '../../../src/edge/host/index.ts'
import { BrokerProcess, scratchFolder } from '../../support/broker-process.ts'
import { startChromium } from '../../support/chromium.ts'

const TEST_MS = 120_000
const scratch = scratchFolder('browser-origins')
const admin = newKeyText((bytes) => hostRandom.fill(bytes))
const FRIEND = 'http://friend.example'
let open: BrokerProcess
let closed: BrokerProcess
let browser: Browser

beforeAll(async () => {
  const file = join(scratch.folder, 'admin.key')
  writeFileSync(file, admin, { mode: 0o600 })
  open = await BrokerProcess.start({ data: join(scratch.folder, 'open') })
  const flags = ['--admin-key-file', file, '--allow-origins', FRIEND]
  closed = await BrokerProcess.start({ data: join(scratch.folder, 'closed'), flags })
  browser = await startChromium([
    '--host-resolver-rules=MAP *.example 127.0.0.1',
    // Newer browsers prompt the user before a page accesses the local network. The broker must not depend on that.
    '--disable-features=LocalNetworkAccessChecks,BlockInsecurePrivateNetworkRequests,PrivateNetworkAccessSendPreflights',
  ])
  await fetch(`${open.url}/v1/topics/there`, { method: 'PUT' })
}, TEST_MS)

afterAll(async () => {
  await browser?.close()
  await open?.kill()
  await closed?.kill()
  scratch.remove()
}, TEST_MS)

/** Opens a placeholder page at `origin`. */
async function pageAt(origin: string): Promise<Page> {
  const page = await (await browser.newContext()).newPage()
  await page.route(`${origin}/page`, (route) => route.fulfill({ contentType: 'text/html', body: '<p>a page</p>' }))
  await page.goto(`${origin}/page`)
  return page
}

/** Returns whether the page can open a WebSocket or EventSource to `address`. */
const opens = (page: Page, kind: 'WebSocket' | 'EventSource', address: string): Promise<unknown> =>
  page.evaluate(`new Promise((resolve) => {
    const it = new ${kind}(${JSON.stringify(address)})
    it.onopen = () => resolve(true)
    it.onerror = () => resolve(false)
  })`)

test(
  'rejects a DNS-rebound host name over HTTP, WebSocket and EventSource',
  async () => {
    const { port } = new URL(open.url)
    const page = await pageAt(`http://evil.example:${port}`)
    for (const [method, path] of [
      ['GET', '/v1/topics'],
      ['GET', '/v1/topics/there/records'],
      ['POST', '/v1/topics/there/records'],
      ['DELETE', '/v1/topics/there'],
    ]) {
      const ask = `fetch('${path}', { method: '${method}' }).then(async (it) => [it.status, (await it.json()).code])`
      expect([method, path, await page.evaluate(ask)]).toEqual([method, path, [403, 'forbidden-host']])
    }
    expect(await opens(page, 'WebSocket', `ws://evil.example:${port}/v1/ws`)).toBe(false)
    expect(await opens(page, 'WebSocket', `ws://evil.example:${port}/v1/peer`)).toBe(false)
    expect(await opens(page, 'EventSource', '/v1/records/stream?topics=there')).toBe(false)
    expect((await fetch(`${open.url}/v1/topics/there`)).status).toBe(200)
  },
  TEST_MS,
)

test(
  'a cross-origin page cannot open a WebSocket, write records or detect whether a topic exists',
  async () => {
    const page = await pageAt('http://foreign.example')
    const address = open.url.replace('http', 'ws')
    expect(await opens(page, 'WebSocket', `${address}/v1/ws`)).toBe(false)
    expect(await opens(page, 'WebSocket', `${address}/v1/peer`)).toBe(false)
    const sent = `fetch('${open.url}/v1/topics/there/records', { method: 'POST', mode: 'no-cors', body: 'x' }).then(() => 1, () => 0)`
    expect(await page.evaluate(sent)).toBe(0)
    const { records } = (await (await fetch(`${open.url}/v1/topics/there/records`)).json()) as { records: unknown[] }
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
          it.${member} = '${open.url}/v1/topics/${topic}'
          document.body.append(it)
        })`)
      expect([tag, await seen('there')]).toEqual([tag, await seen('nowhere')])
    }
    // Check that the broker, and not the browser, rejected the socket, the write and the embedded resources.
    const metrics = await (await fetch(`${open.url}/metrics`)).text()
    const refused = /naru_http_refusals_total\{code="forbidden-origin"\} (\d+)/.exec(metrics)?.[1]
    expect(Number(refused)).toBeGreaterThanOrEqual(10)
  },
  TEST_MS,
)

test(
  'a page from an allowed origin gets 200 with an API key and 401 without, and other origins are blocked',
  async () => {
    const page = await pageAt(FRIEND)
    const status = (headers: object): Promise<unknown> =>
      page.evaluate(`fetch('${closed.url}/v1/whoami', { headers: ${JSON.stringify(headers)} }).then((it) => it.status)`)
    expect(await status({ authorization: `Bearer ${admin}` })).toBe(200)
    expect(await status({})).toBe(401)
    const other = await pageAt('http://foreign.example')
    const asked = `fetch('${closed.url}/v1/whoami', { headers: { authorization: 'Bearer x' } }).then(() => 1, () => 0)`
    expect(await other.evaluate(asked)).toBe(0)
  },
  TEST_MS,
)
