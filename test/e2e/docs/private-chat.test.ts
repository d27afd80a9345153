// Runs the chat example of the private feeds guide in a real browser, against a broker that requires API keys.

import { expect } from 'bun:test'
import { randomFillSync } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { Route } from 'playwright-core'
import { generateApiKey } from '../../../src/edge/auth/index.ts'
import { binaryPath, BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { startChromium } from '../../support/chromium.ts'
import { readDocExample } from '../../support/doc-examples.ts'
import { findFreePort } from '../../support/free-port.ts'
import { testRequiring } from '../../support/requirements.ts'
import { ShellRun } from '../../support/shell.ts'

const test = testRequiring('chromium', 'node')

test('the chat example shows each user only the messages of their room, each with its authenticated author, and retries a failed ticket request', async () => {
  await using cleanup = new AsyncDisposableStack()
  const { folder, remove } = createScratchFolder('private-chat')
  cleanup.defer(remove)
  writeFileSync(join(folder, 'admin.key'), generateApiKey(randomFillSync), { mode: 0o600 })
  writeFileSync(join(folder, 'chat.mjs'), readDocExample('private-chat'))
  const port = await findFreePort()
  const site = `http://127.0.0.1:${port}`
  const flags = ['--admin-key-file', join(folder, 'admin.key'), '--allow-origins', site]
  const broker = await BrokerProcess.start({ data: join(folder, 'data'), flags })
  cleanup.defer(() => broker.kill())
  const environment = `export PATH="${dirname(binaryPath())}:$PATH" NARU_SERVER=${broker.url} PORT=${port}`
  const backend = new ShellRun(`${environment}\n${readDocExample('private-chat-start')}`, folder)
  cleanup.defer(async () => void (await backend.end()))
  const browser = await startChromium()
  cleanup.defer(() => browser.close())
  await pollUntilTrue(Date.now() + 30_000, () =>
    fetch(site, { proxy: '' }).then(
      ({ ok }) => ok,
      () => false,
    ),
  )

  const errors: Error[] = []
  const enter = async (user: string, room: string, text: string, failures: ((route: Route) => unknown)[] = []) => {
    const page = await browser.newPage()
    page.on('pageerror', (error) => errors.push(error))
    await page.route('**/ticket?*', (route) => (failures.length > 0 ? failures.shift()!(route) : route.continue()))
    const streaming = page.waitForResponse(/records\/stream/)
    await page.goto(`${site}/?user=${user}&room=${room}`)
    await streaming
    await page.waitForFunction('document.querySelector("form").onsubmit !== null')
    await page.getByLabel('Message').fill(text)
    await page.getByText('Send').click()
    await page.getByText(`${user}: ${text}`).waitFor()
    return page.locator('li')
  }
  const ann = await enter('ann', 'deck', '<b>hello</b>')
  const eve = await enter('eve', 'galley', 'anyone?', [
    (route) => route.abort(),
    (route) => route.fulfill({ status: 502, body: '<html>' }),
  ])
  const bob = await enter('bob', 'deck', 'hi')
  await ann.nth(1).waitFor()
  for (const messages of [ann, bob]) expect(await messages.allTextContents()).toEqual(['ann: <b>hello</b>', 'bob: hi'])
  expect(await eve.allTextContents()).toEqual(['eve: anyone?'])
  expect(errors).toEqual([])
})
