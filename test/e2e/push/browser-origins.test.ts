// What pages of other sites can do to a broker of this machine, in a real browser: nothing. One of them has a name that was made to point
// here (DNS rebinding), so that for the browser it is of the same origin as the broker.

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
    // Newer browsers ask their user first. The broker must not need that.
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

/** A page of that origin, with nothing on it. */
async function pageAt(origin: string): Promise<Page> {
  const page = await (await browser.newContext()).newPage()
  await page.route(`${origin}/page`, (route) => route.fulfill({ contentType: 'text/html', body: '<p>a page</p>' }))
  await page.goto(`${origin}/page`)
  return page
}

/** Whether a WebSocket or an EventSource opens there, asked by the page. */
const opens = (page: Page, kind: 'WebSocket' | 'EventSource', address: string): Promise<unknown> =>
  page.evaluate(`new Promise((resolve) => {
    const it = new ${kind}(${JSON.stringify(address)})
    it.onopen = () => resolve(true)
    it.onerror = () => resolve(false)
  })`)

test(
  'a name that was made to point here is refused on every transport',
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
  'a foreign page opens no socket, writes nothing, and cannot tell a topic from none',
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
    // The broker has refused them, and not the browser: a socket, what was sent, and all that was embedded.
    const metrics = await (await fetch(`${open.url}/metrics`)).text()
    const refused = /naru_http_refusals_total\{code="forbidden-origin"\} (\d+)/.exec(metrics)?.[1]
    expect(Number(refused)).toBeGreaterThanOrEqual(10)
  },
  TEST_MS,
)

test(
  'a page that the broker was told to trust asks with a key, and without one is told that it is missing',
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
