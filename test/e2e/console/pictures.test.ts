// Visual regression test for the console. Fonts and timestamps differ between hosts, so each screenshot is reduced to a
// grid of greyscale cells before it is compared with the baseline. This detects moved, missing or overlapping elements
// but ignores individual characters.
//
// After an intended change, set NARU_PICTURES=DIR to save the screenshots for review and regenerate pictures.json.

import { expect } from 'bun:test'
import type { Browser, Page } from 'playwright-core'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { startChromium } from '../../support/chromium.ts'
import { testRequiring } from '../../support/requirements.ts'
import { sampleRepetitions } from '../../support/repetitions.ts'
import known from './pictures.json'

const test = testRequiring('chromium')

const WAIT_TIMEOUT_MS = 90_000
const GRID_COLUMNS = 40
const GRID_ROWS = 25
/**
 * Comparison tolerances: the greyscale difference (0 to 255) allowed per cell, and the fraction of cells that may
 * exceed it.
 */
const GREY_DIFFERENCE_MAX = 10
const CHANGED_FRACTION_MAX = 0.06

const DESKTOP_VIEWPORT = { width: 1280, height: 800 }
const PHONE_VIEWPORT = { width: 360, height: 740 }
const SCREENSHOTS = [
  ...['', 'topics', 'topics/orders?from=earliest', 'topics/orders?at=0.1', 'topics/orders/partitions', 'groups'].map(
    (view) => ({ view, colorScheme: 'light' as const, viewport: DESKTOP_VIEWPORT }),
  ),
  ...['cluster', 'schedules', 'cluster/limits'].map((view) => ({
    view,
    colorScheme: 'dark' as const,
    viewport: DESKTOP_VIEWPORT,
  })),
  ...['topics?new=1', 'topics/orders/settings'].map((view) => ({
    view,
    colorScheme: 'light' as const,
    viewport: PHONE_VIEWPORT,
  })),
  ...['topics/orders?publish=1', 'groups'].map((view) => ({
    view,
    colorScheme: 'dark' as const,
    viewport: PHONE_VIEWPORT,
  })),
]

test('console screenshots match the stored baseline', async () => {
  const scratch = createScratchFolder('pictures')
  const [broker, browser] = await Promise.all([BrokerProcess.start({ data: scratch.folder }), startChromium()])
  try {
    await createFixtures(broker)
    const greys = await createGreyscaleSampler(browser)
    const folder = process.env['NARU_PICTURES']
    if (folder !== undefined) mkdirSync(folder, { recursive: true })
    const screenshots = folder === undefined ? sampleRepetitions(SCREENSHOTS, 3) : SCREENSHOTS
    const found: Record<string, string> = {}
    for (const { view, colorScheme, viewport } of screenshots) {
      const context = await browser.newContext({
        viewport,
        colorScheme,
        reducedMotion: 'reduce',
        timezoneId: 'UTC',
      })
      const page = await context.newPage()
      page.setDefaultTimeout(WAIT_TIMEOUT_MS)
      await page.goto(`${broker.url}/#/${view}`)
      await page.locator('main :is(table, .ways, aside)').filter({ visible: true }).first().waitFor()
      // The overview loads its sections separately, and each one moves those below it.
      if (view === '')
        await Promise.all(
          ['.findings', '[aria-label=Queues] table', 'canvas'].map((part) => page.locator(part).first().waitFor()),
        )
      if (view.endsWith('/settings')) await page.getByText('Used by').waitFor()
      const name = nameScreenshot({ view, colorScheme, viewport })
      const png = await takeStableScreenshot(page)
      found[name] = (await greys(png)).toHex()
      if (folder !== undefined) writeFileSync(join(folder, `${name.replaceAll(/\W+/g, '-')}.png`), png)
      await context.close()
    }
    if (folder !== undefined)
      writeFileSync(join(import.meta.dir, 'pictures.json'), `${JSON.stringify(found, null, 2)}\n`)
    const before: Readonly<Record<string, string>> = folder === undefined ? known : found
    expect(SCREENSHOTS.map(nameScreenshot).sort()).toEqual(Object.keys(before).sort())
    const shares = Object.entries(found).map(
      ([name, cells]) => [name, changedCellFraction(cells, before[name])] as const,
    )
    expect(shares.filter(([, share]) => share > CHANGED_FRACTION_MAX)).toEqual([])
  } finally {
    await browser.close()
    await broker.stop()
    scratch.remove()
  }
})

function nameScreenshot({ view, colorScheme, viewport }: (typeof SCREENSHOTS)[number]): string {
  return `${view || 'overview'}, ${colorScheme}${viewport === PHONE_VIEWPORT ? ', phone' : ''}`
}

async function createFixtures(broker: BrokerProcess): Promise<void> {
  for (const topic of ['orders', 'mail', 'clicks']) await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 3 })
  const records = Array.from({ length: 100 }, (_, i) => ({
    key: `customer-${i % 7}`,
    value: { order: i, total: i * 2.5 },
  }))
  await broker.call('POST', '/v1/topics/orders/records', { records })
  await broker.call('PUT', '/v1/groups/billing/members/worker', { topics: ['orders'], sessionMs: 300_000 })
  await broker.call('PUT', '/v1/topics/mail/queues/send')
  await broker.call('PUT', '/v1/schedules/nightly', { cron: '0 3 * * *', topic: 'mail', record: { value: 'report' } })
}

/** Takes screenshots until two consecutive ones are identical, and returns the last. */
async function takeStableScreenshot(page: Page): Promise<Buffer> {
  for (let last = await page.screenshot(); ;) {
    const next = await page.screenshot()
    if (next.equals(last)) return next
    last = next
  }
}

/** Returns a function that converts a PNG screenshot into a grid of average greyscale values. */
async function createGreyscaleSampler(browser: Browser): Promise<(png: Buffer) => Promise<Uint8Array>> {
  const page = await browser.newPage()
  return async (png) => {
    const cells = await page.evaluate<number[]>(`(async () => {
      const image = new Image()
      image.src = 'data:image/png;base64,${png.toBase64()}'
      await image.decode()
      const canvas = new OffscreenCanvas(image.width, image.height)
      const context = canvas.getContext('2d')
      context.drawImage(image, 0, 0)
      const { data } = context.getImageData(0, 0, image.width, image.height)
      const [sums, counts] = [new Float64Array(${GRID_COLUMNS * GRID_ROWS}), new Float64Array(${GRID_COLUMNS * GRID_ROWS})]
      for (let at = 0; at < data.length; at += 4) {
        const pixel = at / 4
        const column = Math.floor(((pixel % image.width) * ${GRID_COLUMNS}) / image.width)
        const cell = column + ${GRID_COLUMNS} * Math.floor((Math.floor(pixel / image.width) * ${GRID_ROWS}) / image.height)
        sums[cell] += 0.3 * data[at] + 0.6 * data[at + 1] + 0.1 * data[at + 2]
        counts[cell]++
      }
      return Array.from(sums, (sum, cell) => Math.round(sum / counts[cell]))
    })()`)
    return Uint8Array.from(cells)
  }
}

/** Returns the fraction of cells that differ from the baseline by more than the tolerance. */
function changedCellFraction(cells: string, before: string): number {
  const [now, then] = [cells, before].map((hex) => Uint8Array.fromHex(hex))
  return now.filter((grey, cell) => Math.abs(grey - then[cell]) > GREY_DIFFERENCE_MAX).length / now.length
}
