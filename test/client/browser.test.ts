// Tests the client package in a real browser, where there is no native checksum or `Buffer`. The page has a different
// origin than the broker, so CORS applies.

import type { Browser } from 'playwright-core'
import { expect } from 'bun:test'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { startChromium } from '../support/chromium.ts'
import { suiteRequiring } from '../support/requirements.ts'
import { ensureClientBuilt } from './built-client.ts'

const { afterAll, beforeAll, test } = suiteRequiring('chromium')

const ROOT = join(import.meta.dir, '../..')
const scratch = createScratchFolder('client-browser')
const html =
  '<!doctype html><script type="module">import * as client from "/client.js"; globalThis.naru = client</script>'
let server: Bun.Server<undefined>
let broker: BrokerProcess
let browser: Browser

beforeAll(async () => {
  await ensureClientBuilt()
  server = Bun.serve({
    port: 0,
    fetch: ({ url }) =>
      url.endsWith('/client.js')
        ? new Response(Bun.file(join(ROOT, 'dist/client/index.js')))
        : new Response(html, { headers: { 'content-type': 'text/html' } }),
  })
  const origin = `http://127.0.0.1:${server.port}`
  broker = await BrokerProcess.start({ data: scratch.folder, flags: ['--allow-origins', origin] })
  browser = await startChromium()
})

afterAll(async () => {
  await browser.close()
  await server.stop(true)
  await broker.stop()
  scratch.remove()
})

/** Source of the function that runs in the browser page. */
const PAGE_SCRIPT = `async ({ brokers, transports, compression, topic }) => {
  const { Producer, Consumer } = naru
  const producer = new Producer({ brokers, compression })
  for (let n = 0; n < 2_000; n++) await producer.add(topic, { key: 'k' + (n % 3), value: { n, text: '茶' }, tags: ['t'] })
  await producer.close()
  const consumer = new Consumer({ brokers, topics: topic, transports, tags: ['t'] })
  const numbers = []
  for await (const { value } of consumer) if (numbers.push(value.n) === 2_000) break
  const shared = []
  if (transports[0] !== 'events') {
    const member = new Consumer({ brokers, topics: topic, transports, group: topic })
    for await (const { value } of member) if (shared.push(value.n) === 2_000) break
  }
  return { numbers, shared }
}`

test.each([
  ['websocket', 'none'],
  ['events', 'gzip'],
  ['poll', 'none'],
])(
  'a browser client produces and consumes all records in order over the %s transport (compression: %s)',
  async (transport, compression) => {
    const page = await browser.newPage()
    await page.goto(`http://127.0.0.1:${server.port}/`)
    await page.waitForFunction('globalThis.naru !== undefined')
    const topic = `page-${transport}`
    const asked = JSON.stringify({ brokers: broker.url, transports: [transport], compression, topic })
    const { numbers, shared } = (await page.evaluate(`(${PAGE_SCRIPT})(${asked})`)) as Record<string, number[]>
    expect(numbers).toEqual(Array.from({ length: 2_000 }, (_, n) => n))
    // An event stream is receive-only, so it cannot be used by a group member.
    expect(shared).toEqual(transport === 'events' ? [] : numbers)
    await page.close()
  },
)

test('a consumer with two broker URLs stays connected to a quiet topic', async () => {
  await broker.setUp('PUT', '/v1/topics/quiet', {})
  const page = await browser.newPage()
  await page.goto(`http://127.0.0.1:${server.port}`)
  const brokers = [broker.url, `http://localhost:${broker.port}`]
  await page.evaluate(
    `(globalThis.consumer = new naru.Consumer({ brokers: ${JSON.stringify(brokers)}, topics: 'quiet' })).open()`,
  )
  // Three probes take longer than the client waits for a silent broker.
  for (let probes = 0; probes < 3; probes++) await page.waitForRequest('**/healthz')
  expect(await page.evaluate('consumer.connections')).toBe(1)
  await page.close()
})
