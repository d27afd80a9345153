// Tests the API reference at /docs and subscribing pages, including the console, in a real browser. Over both WebSocket
// and EventSource, every record must arrive once and in order across a disconnect, a broker crash, a restart and an
// offline tab.

import { describe, expect } from 'bun:test'
import type { Browser, BrowserContext, Page } from 'playwright-core'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { startChromium } from '../../support/chromium.ts'
import { DisconnectingProxy } from '../../support/disconnecting-proxy.ts'
import { suiteRequiring } from '../../support/requirements.ts'
import { TEST_TIMEOUT_MS } from '../../support/test-timeout.ts'
import { SKIPS_REPETITIONS } from '../../support/repetitions.ts'
import { SUBSCRIBER_PAGE_HTML, type BrowserReceivedRecord } from './subscriber-page.ts'

const { afterAll, beforeAll, test } = suiteRequiring('chromium')

const WAIT_TIMEOUT_MS = 90_000

const data = createScratchFolder('browser')
/**
 * Serves the third-party page. Its origin is allowed if addressed as 127.0.0.1, and foreign if addressed as localhost.
 */
const pages = Bun.serve({
  port: 0,
  hostname: '127.0.0.1',
  fetch: () => new Response(SUBSCRIBER_PAGE_HTML, { headers: { 'content-type': 'text/html' } }),
})
const allowedOrigin = `http://127.0.0.1:${pages.port}`
const foreignOrigin = `http://localhost:${pages.port}`
let broker: BrokerProcess
let proxy: DisconnectingProxy
let browser: Browser
/** The broker's origin as browsers see it. It is the proxy's address, so it stays the same across restarts. */
let origin: string

async function startBroker(): Promise<BrokerProcess> {
  return BrokerProcess.start({ data: data.folder, flags: ['--allow-origins', allowedOrigin] })
}

beforeAll(async () => {
  ;[broker, browser] = await Promise.all([startBroker(), startChromium()])
  proxy = await DisconnectingProxy.start(broker.port)
  origin = `http://127.0.0.1:${proxy.port}`
})

afterAll(async () => {
  await browser?.close()
  proxy?.stop()
  await broker?.stop()
  await pages.stop(true)
  data.remove()
})

async function newBrowserContext(options: Parameters<Browser['newContext']>[0] = {}): Promise<BrowserContext> {
  const context = await browser.newContext(options)
  context.setDefaultTimeout(WAIT_TIMEOUT_MS)
  return context
}

/** Collects a page's uncaught errors and console errors, which include Content Security Policy violations. */
function collectPageErrors(page: Page): string[] {
  const complaints: string[] = []
  page.on('pageerror', (error) => complaints.push(error.message))
  page.on('console', (message) => {
    if (message.type() === 'error') complaints.push(message.text())
  })
  return complaints
}

class Topic {
  readonly name: string
  count = 0

  constructor(name: string) {
    this.name = name
  }

  static async create(name: string, partitions: number): Promise<Topic> {
    await broker.call('PUT', `/v1/topics/${name}`, { partitions })
    return new Topic(name)
  }

  async produce(count: number): Promise<void> {
    for (let i = 0; i < count; i++) {
      await broker.call('POST', `/v1/topics/${this.name}/records`, { value: this.count, key: `k${this.count % 7}` })
      this.count++
    }
  }
}

function followUrl(by: 'WebSocket' | 'EventSource', topic: Topic): string {
  return `${allowedOrigin}/?by=${by}&topic=${topic.name}&broker=${origin}`
}

async function openSubscriberPage(
  context: BrowserContext,
  by: 'WebSocket' | 'EventSource',
  topic: Topic,
): Promise<Page> {
  const page = await context.newPage()
  await page.goto(followUrl(by, topic))
  return page
}

/** Opens the console's live view with the publish form. The viewport is tall enough to render every row. */
async function openConsoleLiveView(page: Page, topic: Topic): Promise<void> {
  await page.setViewportSize({ width: 1280, height: 8_000 })
  await page.goto(`${origin}/#/topics/${topic.name}?live=1&publish=1`)
  await page.locator('.state.live').waitFor()
}

const readReceivedRecords = (page: Page): Promise<BrowserReceivedRecord[]> =>
  page.evaluate<BrowserReceivedRecord[]>('seen')

/** Returns the records that the console displays, oldest first. */
async function readDisplayedRecords(page: Page): Promise<BrowserReceivedRecord[]> {
  const rows = await page.evaluate<BrowserReceivedRecord[]>(
    `[...document.querySelectorAll('.records tbody tr[data-key]')].map((row) => {
      const [partition, offset] = row.dataset.key.split('.').map(Number)
      return { partition, offset, value: JSON.parse(row.querySelector('td.value').textContent) }
    })`,
  )
  return rows.reverse()
}

/** Waits for all produced records, and asserts that each arrived once and in offset order within its partition. */
async function expectAllRecordsInOrder(topic: Topic, seen: () => Promise<BrowserReceivedRecord[]>): Promise<void> {
  let records: BrowserReceivedRecord[] = []
  const isThere = async (): Promise<boolean> => (records = await seen()).length >= topic.count
  // Ignore a timeout, because the assertions below show which records are missing.
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, isThere, 50).catch(() => {})
  const nextOffsets = new Map<number, number>()
  const outOfPlace = records.filter(({ partition, offset }) => {
    const expected = nextOffsets.get(partition) ?? 0
    nextOffsets.set(partition, offset + 1)
    return offset !== expected
  })
  expect(outOfPlace).toEqual([])
  const values = records.map(({ value }) => Number(value)).sort((a, b) => a - b)
  expect(values).toEqual(Array.from({ length: topic.count }, (_, i) => i))
}

describe('browser subscriptions', () => {
  test('browser tabs receive every record once and in order despite a disconnect, a broker crash, a restart and going offline', async () => {
    const topic = await Topic.create('through-it-all', 3)
    const context = await newBrowserContext()
    const [socket, stream, own] = await Promise.all([
      openSubscriberPage(context, 'WebSocket', topic),
      openSubscriberPage(context, 'EventSource', topic),
      context.newPage(),
    ])
    await openConsoleLiveView(own, topic)
    const expectEverywhere = async () => {
      await Promise.all([
        expectAllRecordsInOrder(topic, () => readReceivedRecords(socket)),
        expectAllRecordsInOrder(topic, () => readReceivedRecords(stream)),
        expectAllRecordsInOrder(topic, () => readDisplayedRecords(own)),
      ])
    }
    await topic.produce(20)
    await expectEverywhere()

    await topic.produce(20)
    proxy.cutAll()
    await topic.produce(20)
    proxy.cutAll()
    await topic.produce(20)
    await expectEverywhere()

    await topic.produce(20)
    await broker.kill()
    broker = await startBroker()
    proxy.target = broker.port
    await topic.produce(20)
    await expectEverywhere()

    await topic.produce(20)
    expect(await broker.stop()).toBe(0)
    broker = await startBroker()
    proxy.target = broker.port
    await topic.produce(20)
    await expectEverywhere()

    await context.setOffline(true)
    proxy.cutAll()
    await topic.produce(20)
    await context.setOffline(false)
    await expectEverywhere()
    expect(await socket.evaluate<string[]>('told')).toContain('drain')
    expect(await stream.evaluate<string[]>('told')).toContain('drain')
    await context.close()
  })

  test.each(['WebSocket', 'EventSource'] as const)(
    'six concurrent browser tabs each receive every record over %s',
    async (by) => {
      const topic = await Topic.create(`six-by-${by}`, 2)
      const context = await newBrowserContext()
      const tabs = await Promise.all(Array.from({ length: 6 }, () => openSubscriberPage(context, by, topic)))
      await topic.produce(30)
      await Promise.all(tabs.map((page) => expectAllRecordsInOrder(topic, () => readReceivedRecords(page))))
      await context.close()
    },
  )

  test('six concurrent console tabs can follow a topic and publish to it', async () => {
    const topic = await Topic.create('six-pages', 2)
    const context = await newBrowserContext()
    const tabs = await Promise.all(Array.from({ length: 6 }, () => context.newPage()))
    await Promise.all(tabs.map((page) => openConsoleLiveView(page, topic)))
    await topic.produce(30)
    for (const page of tabs) {
      await page.getByRole('textbox', { name: 'Value' }).fill(String(topic.count++))
      // Use the keyboard, because a click waits for animation frames and a background tab gets only one per second.
      await page.getByRole('textbox', { name: 'Value' }).press('Control+Enter')
    }
    await Promise.all(tabs.map((page) => expectAllRecordsInOrder(topic, () => readDisplayedRecords(page))))
    await context.close()
  })
})

test('a page from a foreign origin cannot read, write or open a WebSocket', async () => {
  const topic = await Topic.create('guarded', 1)
  await topic.produce(1)
  const context = await newBrowserContext()
  const page = await context.newPage()
  await page.goto(foreignOrigin)
  const records = `${origin}/v1/topics/${topic.name}/records`
  const attempt = (script: string): Promise<unknown> => page.evaluate(`(async () => ${script})()`)
  // The page can read the 403. A request that needs a preflight is not sent at all.
  expect(await attempt(`(await fetch('${records}', { method: 'POST', body: 'x' })).status`)).toBe(403)
  expect(await attempt(`fetch('${records}', { method: 'DELETE' }).then(() => 'sent', () => 'refused')`)).toBe('refused')
  for (const path of [records, `${origin}/v1/topics/new/records`]) {
    const sent = `fetch('${path}', { method: 'POST', mode: 'no-cors', body: 'x' }).then(() => 'sent', () => 'refused')`
    expect(await attempt(sent)).toBe('refused')
  }
  // Embedded resources must behave the same whether or not the topic exists.
  const embedded = (element: string, attribute: string, name: string): Promise<unknown> =>
    attempt(`new Promise((resolve) => {
      const element = document.createElement('${element}')
      element.onload = () => resolve('loaded')
      element.onerror = () => resolve('failed')
      element.${attribute} = '${origin}/v1/topics/${name}'
      document.body.append(element)
    })`)
  for (const [element, attribute] of [
    ['object', 'data'],
    ['iframe', 'src'],
    ['img', 'src'],
    ['script', 'src'],
  ]) {
    const there = await embedded(element, attribute, topic.name)
    expect([element, await embedded(element, attribute, 'new')]).toEqual([element, there])
  }
  expect(await attempt(`fetch('${records}').then(() => 'read', () => 'refused')`)).toBe('refused')
  expect(
    await attempt(`new Promise((resolve) => {
      const socket = new WebSocket('${origin.replace('http', 'ws')}/v1/ws', 'naru.v1.json')
      socket.onopen = () => resolve('open')
      socket.onclose = ({ code }) => resolve(code)
    })`),
  ).toBe(1006)
  expect(
    await attempt(`new Promise((resolve) => {
      const stream = new EventSource('${records}/stream')
      stream.onopen = () => resolve('open')
      stream.onerror = () => resolve(stream.readyState === EventSource.CLOSED ? 'refused' : 'again')
    })`),
  ).toBe('refused')
  const kept = await broker.call<{ records: unknown[] }>('GET', `/v1/topics/${topic.name}/records`)
  expect(kept.records).toHaveLength(1)
  expect((await fetch(`${broker.url}/v1/topics/new`)).status).toBe(404)

  // The same request succeeds from the allowed origin.
  await page.goto(allowedOrigin)
  expect(await attempt(`(await fetch('${records}', { method: 'POST', body: 'x' })).status`)).toBe(200)
  await context.close()
})

// browser-access.test.ts also sends a request from this page.
test.skipIf(SKIPS_REPETITIONS)(
  'the API reference at /docs loads without external resources and executes a request',
  async () => {
    const context = await newBrowserContext()
    const elsewhere: string[] = []
    await context.route(
      (url) => url.origin !== origin && url.protocol !== 'data:',
      async (route) => {
        elsewhere.push(route.request().url())
        await route.abort()
      },
    )
    const page = await context.newPage()
    const complaints = collectPageErrors(page)
    const answer = await page.goto(`${origin}/docs`)
    expect(answer!.headers()['content-security-policy']).toContain("default-src 'none'")
    // Rendering every operation is slow on a busy host.
    await page.getByText('/v1/topics/{topic}/records', { exact: true }).first().waitFor({ timeout: TEST_TIMEOUT_MS })
    const document = await broker.call<{ paths: Record<string, object> }>('GET', '/openapi.json')
    const operations = Object.values(document.paths).flatMap((methods) => Object.keys(methods))
    expect(await page.locator('.opblock').count()).toBe(operations.length)

    const health = page.locator('.opblock', { hasText: '/healthz' })
    await health.locator('.opblock-summary-control').click()
    await health.getByRole('button', { name: 'Execute' }).click()
    await health.locator('.live-responses-table .response-col_status', { hasText: '200' }).first().waitFor()
    expect(await health.locator('.live-responses-table').innerText()).toContain('"status": "ok"')
    expect(elsewhere).toEqual([])
    expect(complaints).toEqual([])
    await context.close()
  },
  2 * TEST_TIMEOUT_MS,
)
