// Tests console performance with 10,000 topics, and with a topic that receives 2,000 records per second for a minute.
// The tests measure time, so scripts/nightly runs them in isolation. They print their measurements.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import type { Browser, Page } from 'playwright-core'
import { BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { startChromium } from '../support/chromium.ts'

const WAIT_TIMEOUT_MS = 30_000
const TEST_TIMEOUT_MS = 300_000
const TOPIC_COUNT = 10_000
const RECORDS_PER_S = 2_000
const LIVE_DURATION_S = 60
const REQUESTS_PER_S = 20
const ROWS_MAX = 60

const data = createScratchFolder('crowded')
let broker: BrokerProcess
let browser: Browser

beforeAll(async () => {
  ;[broker, browser] = await Promise.all([BrokerProcess.start({ data: data.folder }), startChromium()])
}, TEST_TIMEOUT_MS)

afterAll(async () => {
  await browser?.close()
  await broker?.kill()
  data.remove()
}, TEST_TIMEOUT_MS)

async function newPage(): Promise<Page> {
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 } })
  page.setDefaultTimeout(WAIT_TIMEOUT_MS)
  return page
}

const rowsOf = (page: Page) => page.locator('tbody tr[data-key]')

test(
  "the console's live view keeps up with 2,000 records per second, with bounded memory and no browser task longer than 100 ms",
  async () => {
    await broker.call('PUT', '/v1/topics/busy', {})
    const page = await newPage()
    await page.goto(`${broker.url}/#/topics/busy?live=1`)
    await page.locator('.state.live').waitFor()
    await page.evaluate(`window.longestMs = 0
      new PerformanceObserver((list) => {
        for (const { duration } of list.getEntries()) longestMs = Math.max(longestMs, duration)
      }).observe({ type: 'longtask' })`)
    const session = await page.context().newCDPSession(page)
    let heapBytes = 0
    let sent = 0
    const beganMs = performance.now()
    for (let request = 1; request <= LIVE_DURATION_S * REQUESTS_PER_S; request++) {
      const records = Array.from({ length: RECORDS_PER_S / REQUESTS_PER_S }, () => ({
        key: `customer-${sent % 7}`,
        value: { n: sent++, note: 'x'.repeat(80) },
      }))
      await broker.call('POST', '/v1/topics/busy/records', { records })
      if (request % REQUESTS_PER_S === 0) {
        heapBytes = Math.max(heapBytes, (await session.send('Runtime.getHeapUsage')).usedSize)
      }
      await Bun.sleep(Math.max(0, beganMs + (request * 1_000) / REQUESTS_PER_S - performance.now()))
    }
    const endedMs = performance.now()
    await page.locator('td', { hasText: `"n":${sent - 1},` }).waitFor()
    const seen = {
      recordsPerS: Math.round((1_000 * sent) / (endedMs - beganMs)),
      behindMs: Math.round(performance.now() - endedMs),
      heapMb: Math.round(heapBytes / 1e6),
      // The browser reports only tasks that take at least 50 ms.
      longestTaskMs: await page.evaluate<number>('longestMs'),
      rows: await rowsOf(page).count(),
    }
    console.log(JSON.stringify(seen))
    await page.close()
    await broker.call('DELETE', '/v1/topics/busy')
    expect(seen.recordsPerS).toBeGreaterThan(0.95 * RECORDS_PER_S)
    expect(seen.behindMs).toBeLessThan(2_000)
    expect(seen.heapMb).toBeLessThanOrEqual(150)
    expect(seen.longestTaskMs).toBeLessThanOrEqual(100)
    expect(seen.rows).toBeLessThanOrEqual(ROWS_MAX)
  },
  TEST_TIMEOUT_MS,
)

test(
  'with 10,000 topics, the list renders within a second, scrolls smoothly and finds the last topic by filter',
  async () => {
    let made = 0
    const make = async (): Promise<void> => {
      while (made < TOPIC_COUNT) await broker.call('PUT', `/v1/topics/topic-${String(made++).padStart(5, '0')}`, {})
    }
    await Promise.all(Array.from({ length: 32 }, make))
    const page = await newPage()
    await page.addInitScript(`new MutationObserver(() => {
      if (document.querySelector('tbody tr[data-key]')) window.shownMs ??= performance.now()
    }).observe(document, { childList: true, subtree: true })`)
    await page.goto(`${broker.url}/#/topics`)
    await rowsOf(page).first().waitFor()
    // Measure from the scroll event until the frame is rendered, excluding the idle wait for the next frame.
    const frames = await page.evaluate<number[]>(`(async () => {
      const scroller = document.querySelector('.scroller')
      const times = []
      for (let i = 0; i < 200; i++) {
        scroller.scrollTop += 60
        const beganMs = await new Promise((resolve) => scroller.addEventListener('scroll', () => resolve(performance.now()), { once: true, capture: true }))
        await new Promise((resolve) => Object.assign(new MessageChannel(), { send() { this.port1.onmessage = resolve; this.port2.postMessage(0) } }).send())
        times.push(performance.now() - beganMs)
      }
      return times.sort((a, b) => a - b)
    })()`)
    const seen = {
      shownMs: Math.round(await page.evaluate<number>('shownMs')),
      scrollP95Ms: Math.round(frames[Math.floor(0.95 * frames.length)]),
      rows: await rowsOf(page).count(),
    }
    console.log(JSON.stringify(seen))
    expect(await rowsOf(page).first().innerText()).toMatch(/^topic-00[1-4]/)
    await page.getByLabel('Filter topics by name').fill('9999')
    await page.getByRole('link', { name: 'topic-09999' }).waitFor()
    expect(seen.shownMs).toBeLessThanOrEqual(1_000)
    expect(seen.scrollP95Ms).toBeLessThanOrEqual(16)
    expect(seen.rows).toBeLessThanOrEqual(ROWS_MAX)
  },
  TEST_TIMEOUT_MS,
)
