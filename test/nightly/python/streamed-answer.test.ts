// Runs the example of the guide to streamed answers in Chromium, and disturbs each of its parts in the middle of an answer.

import { $ } from 'bun'
import { expect, test } from 'bun:test'
import { cpSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { SecuredBrokers } from '../../client/contract/harness.ts'
import { range } from '../../client/contract/stage.ts'
import { binaryPath, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { startChromium } from '../../support/chromium.ts'
import { findFreePort } from '../../support/free-port.ts'
import { installInNewEnvironment, PYTHON_CLIENT } from '../../support/python.ts'

const STOP_MS_MAX = 3_000
const OPENING = range(0, 100)
  .map((n) => `<b>語${n} `)
  .join('')
const DOCUMENT = Buffer.concat([Buffer.from(OPENING), crypto.getRandomValues(new Uint8Array(8_000_000))])
const ANSWER = `The document has the SHA-256 hash ${Bun.SHA256.hash(DOCUMENT, 'hex')} and begins: ${OPENING}`

const until = (probe: () => Promise<boolean>) => pollUntilTrue(Date.now() + 120_000, probe, 100)

test('the answer is exact after a reload and a kill of each part, and Stop ends it', async () => {
  await using cleanup = new AsyncDisposableStack()
  const { folder } = cleanup.adopt(createScratchFolder('answers'), ({ remove }) => remove())
  cpSync(join(import.meta.dir, '../../../docs/examples/answers'), folder, { recursive: true })
  await Bun.write(join(folder, 'document'), DOCUMENT)
  const python = await installInNewEnvironment(folder, PYTHON_CLIENT, 'fastapi==0.170.4', 'uvicorn==0.58.0')
  const brokers = cleanup.adopt(await SecuredBrokers.start('cluster', folder), (started) => started.end())
  const env = { PATH: `${dirname(binaryPath())}:${process.env['PATH']}`, NARU_SERVER: brokers.urls.join() }
  await $`sh setup.sh`.cwd(folder).env({ ...env, NARU_KEY_FILE: 'admin.key' })

  const site = new URL(`http://127.0.0.1:${findFreePort()}`)
  const commands = {
    worker: ['worker.py'],
    web: ['-m', 'uvicorn', 'web:app', '--port', site.port, '--log-level', 'warning'],
  }
  const start = (name: keyof typeof commands) =>
    cleanup.adopt(
      Bun.spawn([python, ...commands[name]], { cwd: folder, env: { ...env, NARU_KEY_FILE: `${name}.key` } }),
      (child) => child.kill('SIGKILL'),
    )
  const programs = { web: start('web'), worker: start('worker') }
  const restart = async (name: keyof typeof commands) => {
    programs[name].kill('SIGKILL')
    await programs[name].exited
    programs[name] = start(name)
  }

  const page = await cleanup.use(await startChromium()).newPage()
  page.setDefaultTimeout(120_000)
  const shown: string[] = []
  await page.exposeFunction('noteText', (text: string) => shown.push(text))
  await page.addInitScript(`new MutationObserver(() => noteText(document.querySelector('p')?.textContent ?? ''))
    .observe(document, { childList: true, subtree: true })`)
  const untilStatus = (hasText: string) => page.locator('output', { hasText }).waitFor()
  const ask = async () => {
    await page.goto(site.href)
    await page.getByLabel('Document').setInputFiles(join(folder, 'document'))
    await page.getByText('語3 ').waitFor()
  }
  const readWords = async (): Promise<{ appendedAt: number; value: { run: string } }[]> => {
    const key = new URL(page.url()).searchParams.get('id')!.replaceAll('-', '')
    const headers = { authorization: `Bearer ${brokers.adminKey}` }
    return JSON.parse(
      await (await fetch(`${brokers.urls[0]}/v1/topics/answers.words/records?key=${key}`, { headers })).text(),
    ).records
  }
  const untilSecondRun = () => until(async () => new Set((await readWords()).map(({ value }) => value.run)).size > 1)
  const stallWorker = async () => {
    const stalled = programs.worker
    stalled.kill('SIGSTOP')
    programs.worker = start('worker')
    await untilSecondRun()
    stalled.kill('SIGCONT')
  }
  await until(async () => (await fetch(site)).ok)

  const faults = [
    () => page.reload(),
    () => restart('web'),
    () => restart('worker').then(untilSecondRun),
    ...brokers.urls.map(() => () => brokers.restart()),
    stallWorker,
  ]
  for (const inject of faults) {
    await ask()
    await inject()
    await untilStatus('Done')
    expect(await page.locator('p').textContent(), String(inject)).toBe(ANSWER)
    await page.reload()
    await untilStatus('Done')
    expect(await page.locator('p').textContent(), String(inject)).toBe(ANSWER)
  }

  await ask()
  const stoppedAt = Date.now()
  await page.getByRole('button', { name: 'Stop' }).click()
  await untilStatus('Stopped')
  const pageMs = Date.now() - stoppedAt
  await Bun.sleep(2 * STOP_MS_MAX)
  const workerMs = (await readWords()).at(-1)!.appendedAt - stoppedAt
  console.log(`Stop reached the page after ${pageMs} ms, and the last word was stored after ${workerMs} ms`)
  expect(Math.max(pageMs, workerMs)).toBeLessThan(STOP_MS_MAX)
  expect(await page.locator('p').textContent()).not.toBe(ANSWER)
  expect(new Set(shown).size).toBeGreaterThan(50)
  expect(shown.filter((text) => !ANSWER.startsWith(text))).toEqual([])
}, 900_000)
