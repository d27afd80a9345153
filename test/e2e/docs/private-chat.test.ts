// Runs the chat example in a real browser, behind the manual's nginx, on three brokers that require API keys.

import { expect } from 'bun:test'
import { randomFillSync } from 'node:crypto'
import { cpSync, mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { Page } from 'playwright-core'
import { generateApiKey } from '../../../src/edge/auth/index.ts'
import { binaryPath, createScratchFolder, waitUntil } from '../../support/broker-process.ts'
import { startChromium } from '../../support/chromium.ts'
import { FailoverCluster } from '../../support/cluster.ts'
import { readDocExample } from '../../support/doc-examples.ts'
import { findFreePort } from '../../support/free-port.ts'
import { type NginxSite, startNginxSite } from '../../support/nginx-site.ts'
import { callAs } from '../../support/pages.ts'
import { testRequiring } from '../../support/requirements.ts'
import { runShellScript } from '../../support/shell.ts'

const ROOT = join(import.meta.dir, '../../..')
const test = testRequiring('chromium', 'node', 'nginx')

/** Installs the example and the client in `folder`, and serves it with the brokers on one port. */
async function startSite(
  stack: AsyncDisposableStack,
  folder: string,
  brokers: string[],
  port: number,
): Promise<NginxSite> {
  const spawn = (command: string[], env = {}): void => {
    const child = Bun.spawn(command, { cwd: folder, env: { ...process.env, ...env }, stdout: 'ignore' })
    stack.defer(async () => {
      child.kill()
      await child.exited
    })
  }
  cpSync(join(ROOT, 'docs/examples/chat'), folder, { recursive: true })
  const client = join(folder, 'node_modules/naru-client')
  mkdirSync(client, { recursive: true })
  await Bun.build({ entrypoints: [join(ROOT, 'src/client/index.ts')], outdir: client, target: 'browser' })
  writeFileSync(join(client, 'package.json'), '{"type":"module","exports":"./index.js"}')
  const environment = { NARU_SERVER: brokers.join(), NARU_KEY_FILE: 'admin.key' }
  await runShellScript('sh setup.sh', folder, {
    ...environment,
    PATH: `${dirname(binaryPath())}:${process.env['PATH']}`,
  })
  const backendPort = findFreePort()
  spawn(['node', 'web.mjs'], { ...environment, NARU_PUBLIC_URL: '/naru', PORT: String(backendPort) })
  return stack.use(await startNginxSite(folder, port, backendPort, brokers))
}

test('in the chat example, members miss no message through a restart and a kill, a removed member gets none, and a closed tab leaves', async () => {
  await using stack = new AsyncDisposableStack()
  const { folder } = stack.adopt(createScratchFolder('chat'), ({ remove }) => remove())
  const adminKey = generateApiKey(randomFillSync)
  writeFileSync(join(folder, 'admin.key'), adminKey, { mode: 0o600 })
  const port = findFreePort()
  const site = `http://127.0.0.1:${port}`
  const cluster = new FailoverCluster(['--admin-key-file', join(folder, 'admin.key')])
  stack.defer(() => cluster.end())
  await cluster.startBroker(1)
  await Promise.all([2, 3].map((id) => cluster.startBroker(id)))
  const ask = async (path: string) => (await callAs(adminKey, 'GET', `${cluster.urlOf(1)}/v1/${path}`)).json
  await waitUntil(async () => (await ask('cluster')).voters.length === 3)
  const nginx = await startSite(
    stack,
    folder,
    cluster.up.map((id) => cluster.urlOf(id)),
    port,
  )
  const browser = stack.adopt(await startChromium(), (started) => started.close())

  const errors: Error[] = []
  const urls: string[] = []
  const joinRoom = async (page: Page, room: string): Promise<void> => {
    await page.getByLabel('Room', { exact: true }).fill(room)
    await page.getByText('Join').click()
    await waitUntil(async () => (await page.getByLabel('Room', { exact: true }).inputValue()) === '')
  }
  const enter = async (user: string) => {
    const page = await (await browser.newContext()).newPage()
    const traffic = { frames: '' }
    page.on('request', (request) => urls.push(request.url()))
    page.on('websocket', (socket) => urls.push(socket.url()))
    page.on('pageerror', (error) => errors.push(error))
    page.on('websocket', (socket) => socket.on('framereceived', ({ payload }) => (traffic.frames += String(payload))))
    await page.goto(site)
    await page.getByLabel('Name').fill(user)
    await page.getByText('Sign in').click()
    await joinRoom(page, 'deck')
    return Object.assign(page, { traffic })
  }
  const expectList = (page: Page, id: string, expected: string[]): Promise<void> =>
    waitUntil(async () => {
      const texts = await page.locator(`#${id} li`).allTextContents()
      expect(id === 'present' ? texts.map((text) => text.replace(' Remove', '')).sort() : texts).toEqual(expected)
      return true
    })
  const said: string[] = []
  const say = async (text: string): Promise<void> => {
    await ann.getByLabel('Message').fill(text)
    await ann.getByText('Send').click()
    await waitUntil(async () => (await ann.getByLabel('Message').inputValue()) === '')
    said.push(`ann: ${text}`)
  }

  const ann = await enter('ann')
  await say('<b>before the others</b>')
  const [bob, eve] = [await enter('bob'), await enter('eve')]
  await expectList(ann, 'present', ['ann', 'bob', 'eve'])
  await bob.getByLabel('Message').fill('hm')
  await expectList(ann, 'present', ['ann', 'bob is typing', 'eve'])
  await joinRoom(eve, 'galley')
  await expectList(eve, 'messages', [])

  await Promise.all([cluster.stop(2).then(() => cluster.startBroker(2)), say('during the restart')])
  await expectList(bob, 'messages', said)
  await waitUntil(async () => eve.traffic.frames.includes('during the restart'))
  const removal = ann.waitForResponse(/remove/)
  await ann.locator('#present li', { hasText: 'eve' }).getByText('Remove').click()
  expect((await removal).status()).toBe(200)
  await expectList(ann, 'present', ['ann', 'bob'])
  await say('secret one')
  await waitUntil(async () => (await ask('topics/messages')).partitions[0].isr.length === 3)
  await cluster.kill((await ask('topics/messages')).partitions[0].leader)
  await say('secret two')
  for (const page of [ann, bob]) await expectList(page, 'messages', said)

  // The removed member still has her other room.
  await eve.getByText('Online').waitFor()
  await eve.getByLabel('Message').fill('anyone?')
  await eve.getByText('Send').click()
  await expectList(eve, 'messages', ['eve: anyone?'])
  expect(eve.traffic.frames).not.toContain('secret')

  await bob.close({ runBeforeUnload: true })
  await ann.locator('#present li', { hasText: 'bob' }).waitFor({ state: 'detached' })
  await ann.getByText('Online').waitFor()
  const backlog = Array.from({ length: 60 }, (_, value) => ({ value, tags: ['library'] }))
  const stored = await callAs(adminKey, 'POST', `${cluster.urlOf(cluster.up[0])}/v1/topics/messages/records`, backlog)
  expect(stored.status).toBe(200)
  // This moves the cursor past the backlog, which would otherwise arrive as live messages.
  await say('last')
  await expectList(ann, 'messages', said)
  await joinRoom(ann, 'library')
  const lines = backlog.map(({ value }) => `key:admin-file: ${value}`)
  await expectList(ann, 'messages', lines.slice(10))
  await ann.getByText('Show earlier').click()
  await expectList(ann, 'messages', lines)
  await eve.getByText('Sign out').click()
  await eve.getByText('Signed out').waitFor()
  expect(errors).toEqual([])
  expect(nginx.readLogs()).toContain('/naru/v1/topics/messages/records')
  expect([...urls, nginx.readLogs()].join()).not.toMatch(/nt\d\./)

  // An erasure completes only while every replica is up, so this counts what it would remove.
  const command = readDocExample('chat-erase').replace('--yes --wait 10m', '--dry-run --json')
  const output = await runShellScript(command, folder, {
    NARU_SERVER: cluster.urlOf(cluster.up[0]),
    NARU_KEY_FILE: 'admin.key',
    PATH: `${dirname(binaryPath())}:${process.env['PATH']}`,
  })
  expect(JSON.parse(output.slice(output.indexOf('{'))).counts.records).toBe(said.length)
})
