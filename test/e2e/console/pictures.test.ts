// Compares screenshots of the console with the files in `pictures`, pixel by pixel and in colour. So that every host
// draws the same picture, the page gets recorded API responses, a stopped clock and the fonts of an npm package.
//
// After an intended change, run this file with NARU_PICTURES=update, and look at the pictures that changed. If a view
// makes a new request or shows a new field, use NARU_PICTURES=record, which also records the responses again.

import { expect } from 'bun:test'
import pixelmatch from 'pixelmatch'
import type { Browser, Page, Route } from 'playwright-core'
import { PNG } from 'pngjs'
import { existsSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { startChromium } from '../../support/chromium.ts'
import { sampleRepetitions } from '../../support/repetitions.ts'
import { suiteRequiring } from '../../support/requirements.ts'
import { createSampleData, fillWithWaves } from './sample-data.ts'

// Other systems draw the same font with a different rasterizer.
const { afterAll, beforeAll, test } = suiteRequiring('chromium', 'Linux')

const IS_RECORDING = process.env['NARU_PICTURES'] === 'record'
const IS_UPDATING = IS_RECORDING || process.env['NARU_PICTURES'] === 'update'
const PICTURES = join(import.meta.dir, 'pictures')
const RECORDING = join(PICTURES, 'responses.json')
/** Pages display their origin, so it cannot contain the broker's port. The test serves every request to it. */
const ORIGIN = 'https://naru.invalid'
const WAIT_TIMEOUT_MS = 45_000
/** Allows for the form controls, which each version of Chromium may draw differently. */
const CHANGED_PIXELS_MAX = 300

const VIEWPORTS = { desktop: { width: 1280, height: 800 }, phone: { width: 360, height: 740 } }
type Screenshot = [view: string, theme: 'light' | 'dark', device: keyof typeof VIEWPORTS]
const SCREENSHOTS: Screenshot[] = [
  ['', 'light', 'desktop'],
  ['topics', 'light', 'desktop'],
  ['', 'dark', 'desktop'],
  ['topics/orders?from=earliest', 'light', 'desktop'],
  ['topics/orders?at=0.1', 'light', 'desktop'],
  ['topics/orders/partitions', 'light', 'desktop'],
  ['queues/mail/send', 'dark', 'desktop'],
  ['groups/billing', 'light', 'desktop'],
  ['cluster', 'dark', 'desktop'],
  ['schedules', 'dark', 'desktop'],
  ['topics?new=1', 'light', 'phone'],
  ['topics/orders/partitions', 'light', 'phone'],
  ['groups', 'dark', 'phone'],
  ['topics/orders?publish=1', 'dark', 'phone'],
]

const FONTS = [
  ['plain', 'normal', 'DejaVuSansCondensed'],
  ['plain', 'bold', 'DejaVuSansCondensed-Bold'],
  ['code', 'normal', 'DejaVuSansMono'],
].map(([family, weight, file]) => {
  const bytes = readFileSync(Bun.resolveSync(`dejavu-fonts-ttf/ttf/${file}.ttf`, import.meta.dir))
  return { family, weight, base64: bytes.toBase64() }
})
const INSTALL_FONTS = `
  for (const { family, weight, base64 } of ${JSON.stringify(FONTS)}) {
    const text = atob(base64)
    document.fonts.add(new FontFace(family, new Uint8Array(text.length).map((_, i) => text.charCodeAt(i)), { weight }))
  }
  const sheet = new CSSStyleSheet()
  sheet.replaceSync(':root { --plain: plain; --code: code; text-rendering: geometricPrecision }')
  document.adoptedStyleSheets = [sheet]`

interface Recording {
  readonly now: number
  /** The response bodies by path. */
  readonly bodies: Partial<Record<string, string>>
}

const data = createScratchFolder('pictures')
const recording: Recording = IS_RECORDING
  ? { now: Date.now() + 120_000, bodies: {} }
  : JSON.parse(readFileSync(RECORDING, 'utf8'))
let broker: BrokerProcess
let browser: Browser

beforeAll(async () => {
  const flags = ['--font-render-hinting=none', '--disable-lcd-text', '--force-color-profile=srgb']
  ;[broker, browser] = await Promise.all([BrokerProcess.start({ data: data.folder }), startChromium(flags)])
  if (IS_RECORDING) await createSampleData(broker)
})

afterAll(async () => {
  if (IS_RECORDING) writeFileSync(RECORDING, `${JSON.stringify(recording, null, 2)}\n`)
  await browser?.close()
  await broker?.kill()
  data.remove()
})

test.each(IS_UPDATING ? SCREENSHOTS : sampleRepetitions(SCREENSHOTS, 2))(
  'the view "%s" matches its picture in the %s theme on a %s',
  async (view, colorScheme, device) => {
    await using page = await browser.newPage({
      viewport: VIEWPORTS[device],
      colorScheme,
      reducedMotion: 'reduce',
      timezoneId: 'UTC',
      locale: 'en-US',
    })
    page.setDefaultTimeout(WAIT_TIMEOUT_MS)
    const unrecorded = new Set<string>()
    await page.route('**', (route) => serve(route, unrecorded))
    await page.clock.setFixedTime(recording.now)
    await page.addInitScript(INSTALL_FONTS)
    await page.goto(`${ORIGIN}/#/${view}`, { waitUntil: 'networkidle' })
    expect([...unrecorded], 'record these requests with NARU_PICTURES=record').toEqual([])
    const path = join(PICTURES, `${view.replaceAll(/\W+/g, '-') || 'overview'}-${colorScheme}-${device}.png`)
    if (IS_UPDATING) await updatePicture(page, path)
    await expectPicture(page, path)
  },
)

/** Serves the console's files from the executable, and the API from the recording. */
async function serve(route: Route, unrecorded: Set<string>): Promise<void> {
  const path = route.request().url().slice(ORIGIN.length)
  if (!path.startsWith('/v1/')) {
    const response = await fetch(broker.url + path, {
      headers: { accept: route.request().headers()['accept'] ?? '*/*' },
    })
    const contentType = response.headers.get('content-type')!
    return route.fulfill({ status: response.status, contentType, body: Buffer.from(await response.bytes()) })
  }
  if (IS_RECORDING) recording.bodies[path] ??= await record(path)
  const body = recording.bodies[path]
  if (body !== undefined) return route.fulfill({ contentType: 'application/json', body })
  unrecorded.add(path)
  return route.abort()
}

async function record(path: string): Promise<string> {
  const isStats = /\/(stats|history)\b/.test(path)
  const body = isStats ? fillWithWaves(await broker.call('GET', path)) : await broker.call('GET', path)
  return JSON.stringify(body).replaceAll(data.folder, '/var/lib/naru')
}

/** Waits until the page stops changing, and stores its picture if that differs from the stored one. */
async function updatePicture(page: Page, path: string): Promise<void> {
  let picture = await page.screenshot()
  for (let repeats = 0; repeats < 5;) {
    const next = await page.screenshot()
    repeats = next.equals(picture) ? repeats + 1 : 0
    picture = next
  }
  if (!existsSync(path) || compare(picture, path).changed > 0) writeFileSync(path, picture)
}

/** Waits until the page matches the stored picture. If it does not, saves the screenshot and the difference. */
async function expectPicture(page: Page, path: string): Promise<void> {
  const deadline = Date.now() + WAIT_TIMEOUT_MS
  for (;;) {
    const picture = await page.screenshot()
    const { changed, difference } = compare(picture, path)
    if (changed <= CHANGED_PIXELS_MAX) return
    if (Date.now() < deadline) continue
    const folder = mkdtempSync(join(tmpdir(), 'naru-picture-'))
    writeFileSync(join(folder, 'actual.png'), picture)
    writeFileSync(join(folder, 'difference.png'), PNG.sync.write(difference))
    throw new Error(`${changed} pixels differ from ${path}. See ${folder}, and accept it with NARU_PICTURES=update`)
  }
}

function compare(picture: Buffer, path: string): { changed: number; difference: PNG } {
  const [actual, expected] = [picture, readFileSync(path)].map((bytes) => PNG.sync.read(bytes))
  const { width, height } = expected
  const difference = new PNG({ width, height })
  return { changed: pixelmatch(actual.data, expected.data, difference.data, width, height), difference }
}
