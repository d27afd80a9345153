// Checks that the console shows the start of a large value, offers it for download, and stays live after it.

import { expect } from 'bun:test'
import type { Browser, Page } from 'playwright-core'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { startChromium } from '../../support/chromium.ts'
import { suiteRequiring } from '../../support/requirements.ts'

const { afterAll, beforeAll, test } = suiteRequiring('chromium')

const LARGE = { title: 'annual report', text: 'Sales rose. '.repeat(200_000) }
const data = createScratchFolder('console-large')
let broker: BrokerProcess
let browser: Browser

beforeAll(async () => {
  ;[broker, browser] = await Promise.all([BrokerProcess.start({ data: data.folder }), startChromium()])
})

afterAll(async () => {
  await browser?.close()
  await broker?.kill()
  data.remove()
})

async function expectDownload(page: Page): Promise<void> {
  const button = page.getByRole('button', { name: 'Download full value' })
  const [download] = await Promise.all([page.waitForEvent('download'), button.click()])
  expect(Bun.hash(await Bun.file(await download.path()).bytes())).toBe(Bun.hash(JSON.stringify(LARGE)))
  const shown = await page.locator('.value pre').textContent()
  expect(shown).toStartWith('{"title":"annual report"')
  expect(shown).toHaveLength(2_048)
}

test('the live view continues past large records, and the record and job views offer them for download', async () => {
  await broker.call('PUT', '/v1/topics/files', { partitions: 1, config: { recordBytesMax: 4 << 20 } })
  await broker.call('PUT', '/v1/topics/files/queues/print', {})
  await using page = await browser.newPage()
  page.setDefaultTimeout(60_000)
  await page.goto(`${broker.url}/#/topics/files?live=1`)
  await page.getByRole('status').getByText('Live', { exact: true }).waitFor()
  const values = ['first-small', LARGE, LARGE, 'last-small']
  await broker.call('POST', '/v1/topics/files/records', { records: values.map((value) => ({ value })) })
  await page.getByText('last-small').waitFor()
  const listed = (await page.locator('main').textContent())!.match(/(first|last)-small|annual/g)
  expect([...listed!]).toEqual(['last-small', 'annual', 'annual', 'first-small'])

  await page.goto(`${broker.url}/#/topics/files?live=1&at=0.1`)
  await expectDownload(page)
  await page.goto(`${broker.url}/#/queues/files/print/waiting?at=0.2`)
  await page.getByRole('heading', { name: 'Job at partition 0, offset 2' }).waitFor()
  await expectDownload(page)
})

test('the delayed records after a large one are on the next page', async () => {
  await broker.call('PUT', '/v1/topics/later', { partitions: 1, config: { recordBytesMax: 4 << 20 } })
  await broker.call('POST', '/v1/topics/later/records?delay=1h', { records: [{ value: LARGE }] })
  await broker.call('POST', '/v1/topics/later/records?delay=2h', { records: [{ value: 'reminder' }] })
  await using page = await browser.newPage()
  page.setDefaultTimeout(60_000)
  await page.goto(`${broker.url}/#/topics/later/scheduled`)
  await page.getByRole('link', { name: 'Next page' }).click()
  await page
    .getByRole('row', { name: /reminder/ })
    .getByRole('button', { name: 'Cancel…' })
    .click()
  await page.getByRole('button', { name: 'Delete record' }).click()
  await page.getByText('No later records.').waitFor()
  await page.getByRole('link', { name: 'First page' }).click()
  await page.locator('td', { hasText: 'annual report' }).waitFor()
  expect(await broker.call('GET', '/v1/topics/later/scheduled?count=true&preview=1B')).toMatchObject({ count: 1 })
})

test('a page of delayed records opens at its first row, also on a second visit', async () => {
  const records = Array.from({ length: 1_000 }, (_, i) => ({ value: `record-${i}.` }))
  await broker.call('POST', '/v1/topics/many/records?delay=1h', { records })
  await using page = await browser.newPage()
  page.setDefaultTimeout(60_000)
  await page.goto(`${broker.url}/#/topics/many/scheduled`)
  for (const [link, first] of [
    ['Next page', 500],
    ['First page', 0],
    ['Next page', 500],
  ]) {
    await page.getByRole('link', { name: link }).click()
    await page.getByText(`record-${first}.`).waitFor()
  }
})

test('no list of the console downloads a large record', async () => {
  await broker.call('PUT', '/v1/topics/lists', { partitions: 1, config: { recordBytesMax: 4 << 20 } })
  await broker.call('PUT', '/v1/topics/lists/queues/print', {})
  for (const query of ['', '?delay=1h'])
    await broker.call('POST', `/v1/topics/lists/records${query}`, { records: [{ value: LARGE }] })
  for (const list of [
    'topics/lists',
    'topics/lists/scheduled',
    'queues/lists/print/waiting',
    'queues/lists/print/delayed',
  ]) {
    await using page = await browser.newPage()
    page.setDefaultTimeout(60_000)
    const sizes: Promise<number>[] = []
    page.on('response', (response) => {
      if (/\/v1\/.*\/(records|jobs|scheduled)\?/.test(response.url()))
        sizes.push(
          response.body().then(
            ({ length }) => length,
            () => 0,
          ),
        )
    })
    await page.goto(`${broker.url}/#/${list}`)
    await page.locator('td', { hasText: 'annual report' }).waitFor()
    expect(Math.max(...(await Promise.all(sizes))), list).toBeWithin(2_048, 100_000)
  }
})
