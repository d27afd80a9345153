// Runs the examples of the README and the guides, each page against a new broker, and compares their output with the
// published output. A page shows either all of a command's output or none of it. A shell block runs unless it directly
// follows a comment (`<!-- not-run -->` or a named marker). A TypeScript or Python block runs if it follows `<!-- run -->`.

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
import { PYTHON } from '../../support/python.ts'
import { runShellScript, ShellRun } from '../../support/shell.ts'
import { testRequiring } from '../../support/requirements.ts'

const test = testRequiring('curl', 'jq', 'python3', 'python venv')

const EXAMPLE_PATTERN =
  /(?:(?<!-->\n)```(?<shell>sh)|<!-- run -->\n```(?<program>ts|python))\n(?<code>[^]*?)```(?:\n\n```(?:json|text)\n(?<output>[^]*?)```)?/g
/** If the last line of an example ends with `&`, it keeps running until the end of the page. */
const BACKGROUND_PATTERN = /^([^]*\n)??([^\n]*) &\n$/
const COMMAND_SEPARATOR = '\x1e'
/** Stops at the first failure, and prints a separator before each command, even if its output is redirected. */
const SCRIPT_PREAMBLE = `set -eo pipefail; exec 9>&1; trap 'printf "${COMMAND_SEPARATOR}" >&9' DEBUG`
const PROBLEM_TYPE = 'urn:naru:problem'
const CLIENT_SOURCE = join(import.meta.dir, '../../../src/client/index.ts')

const guides = [...DOCUMENTATION_PAGES].filter(([page]) =>
  /^docs\/(start|guides)\/|^docs\/(operations\/(monitoring|what-happened)|reference\/record-counts)/.test(page),
)
const scripts = [['README.md', readMarkedDocSection('first-minute')], ...guides]
  .map(([page, text]) => [page, [...text.matchAll(EXAMPLE_PATTERN)]] as const)
  .filter(([, steps]) => steps.length > 0)

/** Removes white space and masks the values that differ between runs: times, cursors, receipts and tickets. */
function normalizeOutput(output: string): string {
  return output
    .replaceAll(/\b\d{13}\b/g, 'TIME')
    .replaceAll(/"(cursor|receipt)":"[^"]+"/g, '$1')
    .replaceAll(/nt\d\.[^"]+/g, 'TICKET')
    .replaceAll(/\s/g, '')
}

/** Returns whether `shown` consists of the complete outputs of some of the commands, in their order. */
function showsSomeOf(outputs: string[], shown: string): boolean {
  if (shown === '') return true
  return outputs.some(
    (output, at) => shown.startsWith(output) && showsSomeOf(outputs.slice(at + 1), shown.slice(output.length)),
  )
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

/** Returns the shell command that runs an example. A program gets the source of the client. */
function commandOf(language: string, code: string, folder: string): string {
  if (language === 'sh') return code
  const file = join(folder, language === 'ts' ? 'example.ts' : 'example.py')
  writeFileSync(file, code.replaceAll("'naru-client'", JSON.stringify(CLIENT_SOURCE)))
  return `'${language === 'ts' ? process.execPath : PYTHON}' '${file}'`
}

test.each(scripts)('the examples of %s print the documented output', (_, steps) =>
  withBroker(async (broker, folder) => {
    const environment = { PATH: `${dirname(binaryPath())}:${process.env['PATH']}`, NARU_SERVER: broker.url }
    await using workers = new AsyncDisposableStack()
    for (const step of steps) {
      const { shell, program, code, output = '' } = step.groups as Record<string, string | undefined>
      const command = commandOf((shell ?? program)!, code!.replaceAll(':7070', `:${broker.port}`), folder)
      const [, script = '', worker] = BACKGROUND_PATTERN.exec(command) ?? [command, command]
      const printed = await runShellScript(`${SCRIPT_PREAMBLE}\n${script}`, folder, environment)
      if (worker !== undefined)
        workers.adopt(new ShellRun(worker, folder, environment), async (run) => {
          await run.end()
        })
      const outputs = printed.split(COMMAND_SEPARATOR).map(normalizeOutput).filter(Boolean)
      const report = `${code}\nprinted:\n${printed}\ndocumented:\n${output}`
      expect(showsSomeOf(outputs, normalizeOutput(output)), report).toBe(true)
      // Without `--fail`, curl prints an error and still succeeds.
      expect(printed.split(PROBLEM_TYPE).length, report).toBe(output.split(PROBLEM_TYPE).length)
    }
  }),
)

test('the first worker of the queues guide fails its job once and then completes it', () =>
  withBroker(async (broker, folder) => {
    const environment = { PATH: `${dirname(binaryPath())}:${process.env['PATH']}`, NARU_SERVER: broker.url }
    const [setup] = DOCUMENTATION_PAGES.get('docs/guides/queues.md')!.matchAll(EXAMPLE_PATTERN)
    await runShellScript(setup.groups!['code'], folder, environment)
    const worker = new ShellRun(readDocExample('first-worker'), folder, environment)
    await waitUntil(async () => (await broker.call('GET', '/v1/queues/mail')).completed === 1)
    expect((await worker.end()).out).toBe(readDocExampleOutput('first-worker'))
  }))

test('the shell consumer retries a record whose processing failed, outlasts a restart of the broker, and skips none', () =>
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
    const describeGroup = () => broker.call<{ partitions: { nextOffset: number }[] }>('GET', '/v1/groups/billing')
    await waitUntil(async () => (await describeGroup()).partitions[0].nextOffset === 2)
    await broker.stop()
    const restarted = await BrokerProcess.start({ data: join(folder, 'data'), flags: ['--port', String(broker.port)] })
    try {
      await restarted.call('POST', '/v1/topics/orders/records', { value: 'oar' })
      await waitUntil(async () => billed().includes('oar'))
    } finally {
      await loop.end()
      await restarted.kill()
    }
    expect(billed()).toBe('rudder\nsail\noar\n')
  }))

test('the Python program of the README prints the result of its job', () =>
  withBroker(async (broker, folder) => {
    const command = commandOf('python', readDocExample('readme-python'), folder)
    expect(await runShellScript(command, folder, { NARU_SERVER: broker.url })).toBe('sent to ann\n')
  }))
