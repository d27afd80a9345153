// Checks in the pixels of every chart that it draws the colours of its legend and the labels of both axes.

import { expect } from 'bun:test'
import type { Browser, Page } from 'playwright-core'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { startChromium } from '../../support/chromium.ts'
import { suiteRequiring } from '../../support/requirements.ts'
import { createSampleData, fillWithWaves } from './sample-data.ts'

const { afterAll, beforeAll, test } = suiteRequiring('chromium')

const WAIT_TIMEOUT_MS = 90_000
const DRAW_TIMEOUT_MS = 20_000
const PAGE_FOLDER = new URL('../../../src/edge/console/page/', import.meta.url).pathname

/** The view that shows the charts of each source file. */
const VIEWS = {
  'cluster/broker-screen.tsx': 'cluster/1',
  'groups/group-screen.tsx': 'groups/billing',
  'overview/overview-screen.tsx': '',
  'queues/queue-charts.tsx': 'queues/mail/send',
  'topics/partitions.tsx': 'topics/orders/partitions',
}

/** Lists what the charts lack. A canvas has no background, so the edge of a line differs only in its opacity. */
const LIST_MISSING_PARTS = `[...document.querySelectorAll('.chart')].flatMap((chart) => {
  const canvas = chart.querySelector('canvas')
  const { offsetLeft: left, offsetTop: top, offsetWidth: width, offsetHeight: height } = chart.querySelector('.u-over')
  const countPixels = (element, area) => {
    const wanted = getComputedStyle(element).color.match(/\\d+/g)
    const { data } = canvas.getContext('2d').getImageData(...area)
    let count = 0
    for (let at = 0; at < data.length; at += 4) {
      if (data[at + 3] > 64 && wanted.every((value, i) => Math.abs(data[at + i] - value) < 8)) count++
    }
    return count
  }
  const label = chart.appendChild(Object.assign(document.createElement('i'), { className: 'muted' }))
  const parts = [
    ...[...chart.querySelectorAll('figcaption > span')].map((legend) =>
      [legend.className, countPixels(legend, [left, top, width, height]) > width / 2]),
    ['value labels', countPixels(label, [0, 0, left, top + height]) > 30],
    ['time labels', countPixels(label, [left, top + height, width, canvas.height]) > 100],
  ]
  label.remove()
  return parts.filter(([, isDrawn]) => !isDrawn).map(([part]) => chart.querySelector('strong').textContent + ': ' + part)
})`

const data = createScratchFolder('charts')
let broker: BrokerProcess
let browser: Browser

beforeAll(async () => {
  ;[broker, browser] = await Promise.all([BrokerProcess.start({ data: data.folder }), startChromium()])
  await createSampleData(broker)
})

afterAll(async () => {
  await browser?.close()
  await broker?.kill()
  data.remove()
})

async function expectCompleteCharts(page: Page): Promise<void> {
  const deadline = Date.now() + DRAW_TIMEOUT_MS
  let missing: string[]
  do missing = await page.evaluate(`new Promise(requestAnimationFrame).then(() => ${LIST_MISSING_PARTS})`)
  while (missing.length > 0 && Date.now() < deadline)
  expect(missing).toEqual([])
}

async function countCharts(file: string): Promise<number> {
  return (await Bun.file(PAGE_FOLDER + file).text()).split('<TimeSeriesChart').length - 1
}

test('every source file with a chart has a view in this test', async () => {
  for (const file of new Bun.Glob('**/*.tsx').scanSync(PAGE_FOLDER)) {
    expect(file in VIEWS, file).toBe((await countCharts(file)) > 0)
  }
})

test.each(Object.entries(VIEWS))('the charts of %s draw their lines and labels in each theme', async (file, view) => {
  await using page = await browser.newPage({ colorScheme: 'light', reducedMotion: 'reduce' })
  page.setDefaultTimeout(WAIT_TIMEOUT_MS)
  await page.route(/\/(stats|history)\b/, async (route) => {
    const stats = fillWithWaves(await broker.call('GET', route.request().url().slice(broker.url.length)))
    await route.fulfill({ json: stats })
  })
  // The charts of a queue begin at its creation.
  await page.route(/\/queues\/send(\?|$)/, async (route) => {
    const queue = await broker.call('GET', '/v1/topics/mail/queues/send')
    await route.fulfill({ json: { ...queue, createdAt: new Date(0).toISOString() } })
  })
  await page.goto(`${broker.url}/#/${view}`)
  await page
    .locator('canvas')
    .nth((await countCharts(file)) - 1)
    .waitFor()
  await expectCompleteCharts(page)
  await page.emulateMedia({ colorScheme: 'dark' })
  await expectCompleteCharts(page)
  await page.getByRole('button', { name: /theme/i }).click()
  await page.locator('html[data-theme=light]').waitFor()
  await expectCompleteCharts(page)
})

test('the latest total waits for a broker that is one sample late, but not for one that has stopped', async () => {
  await using page = await browser.newPage()
  page.setDefaultTimeout(WAIT_TIMEOUT_MS)
  const stats = fillWithWaves(await broker.call('GET', '/v1/stats'))
  const [first] = stats.brokers
  const brokers = [[1, 2, 3, 4, 5], [10, 20, 30, 40, null], [100]].map((values) => {
    return { ...first, series: Object.fromEntries(Object.keys(first.series).map((name) => [name, values])) }
  })
  await page.route(/\/stats\b/, (route) => route.fulfill({ json: { ...stats, brokers } }))
  await page.goto(broker.url)
  expect(await page.locator('.chart:has(canvas) .line-0').first().textContent()).toBe('in 44')
})
