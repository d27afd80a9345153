// Runs the shell examples of the README and the guides, each page against a new broker, and compares their output with the
// published output. A block that directly follows a comment (`<!-- not-run -->` or a named marker) is not run here.

import { expect } from 'bun:test'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'
import {
  DOCUMENTATION_PAGES,
  readDocExample,
  readDocExampleOutput,
  readMarkedDocSection,
} from '../../support/doc-examples.ts'
import { runShellScript, ShellRun } from '../../support/shell.ts'
import { testRequiring } from '../../support/requirements.ts'

const test = testRequiring('curl', 'jq', 'python3')

const SHELL_EXAMPLE_PATTERN = /(?<!-->\n)```sh\n([^]*?)```(?:\n\n```(?:json|text)\n([^]*?)```)?/g

const guides = [...DOCUMENTATION_PAGES].filter(([page]) =>
  /^docs\/(start|guides)\/|^docs\/(operations\/(monitoring|what-happened)|reference\/record-counts)/.test(page),
)
const scripts = [['README.md', readMarkedDocSection('first-minute')], ...guides]
  .map(([page, text]) => [page, [...text.matchAll(SHELL_EXAMPLE_PATTERN)]] as const)
  .filter(([, steps]) => steps.length > 0)

/** Removes white space and masks the values that differ between runs: times, cursors, receipts and tickets. */
function normalizeOutput(output: string): string {
  return output
    .replaceAll(/\b\d{13}\b/g, 'TIME')
    .replaceAll(/"(cursor|receipt)":"[^"]+"/g, '$1')
    .replaceAll(/nt1\.[^"]+/g, 'TICKET')
    .replaceAll(/\s/g, '')
}

async function withBroker(run: (broker: BrokerProcess, folder: string) => Promise<void>): Promise<void> {
  const { folder, remove } = createScratchFolder('guide')
  const broker = await BrokerProcess.start({ data: join(folder, 'data') })
  try {
    await run(broker, folder)
  } finally {
    await broker.kill()
    remove()
  }
}

test.each(scripts)('the shell examples of %s print the documented output', (_, steps) =>
  withBroker(async (broker, folder) => {
    const environment = { PATH: `${dirname(binaryPath())}:${process.env['PATH']}`, NARU_SERVER: broker.url }
    for (const [, script, output = ''] of steps) {
      const printed = await runShellScript(
        `set -eo pipefail\n${script.replaceAll(':7070', `:${broker.port}`)}`,
        folder,
        environment,
      )
      expect(normalizeOutput(printed), script).toBe(normalizeOutput(output))
    }
  }),
)

test('the first worker of the queues guide fails its job once and then completes it', () =>
  withBroker(async (broker, folder) => {
    const environment = { PATH: `${dirname(binaryPath())}:${process.env['PATH']}`, NARU_SERVER: broker.url }
    const [[, setup]] = DOCUMENTATION_PAGES.get('docs/guides/queues.md')!.matchAll(SHELL_EXAMPLE_PATTERN)
    await runShellScript(setup, folder, environment)
    const worker = new ShellRun(readDocExample('first-worker'), folder, environment)
    await waitUntil(async () => (await broker.call('GET', '/v1/topics/mail/queues/send')).completed === 1)
    expect((await worker.end()).out).toBe(readDocExampleOutput('first-worker'))
  }))

test('the shell consumer retries a record whose processing failed and skips none', () =>
  withBroker(async (broker, folder) => {
    await broker.call('POST', '/v1/topics/orders/records', { value: 'rudder' })
    const work = '#!/bin/sh\n[ -e tried ] || { touch tried; exit 1; }\njq -r .value >> billed\n'
    writeFileSync(join(folder, 'work'), work, { mode: 0o755 })
    const loop = new ShellRun(readDocExample('group').replace('7070', String(broker.port)), folder)
    const file = join(folder, 'billed')
    const billed = (): string => (existsSync(file) ? readFileSync(file, 'utf8') : '')
    await waitUntil(async () => billed().includes('rudder'))
    await broker.call('POST', '/v1/topics/orders/records', { value: 'sail' })
    await waitUntil(async () => billed().includes('sail'))
    await loop.end()
    expect(billed()).toBe('rudder\nsail\n')
  }))
