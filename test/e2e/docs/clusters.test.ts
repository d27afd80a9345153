// Runs the commands of the clusters page and of the disaster recovery page, with only the ports changed.

import { afterEach, beforeEach, expect, test } from 'bun:test'
import { Glob } from 'bun'
import { cpSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { readDocExample, readDocExampleOutput } from '../../support/doc-examples.ts'
import { findFreePort } from '../../support/free-port.ts'
import { runShellScript } from '../../support/shell.ts'
import { SKIPS_REPETITIONS } from '../../support/repetitions.ts'

const WAIT_TIMEOUT_MS = 60_000

let scratch: ReturnType<typeof createScratchFolder>
let ports: Map<string, number>
let acknowledged: string[]
/** The running brokers and their documented command lines, by the name of the data directory. */
const brokers = new Map<string, BrokerProcess>()
const commandLines = new Map<string, string>()

const path = (name: string): string => join(scratch.folder, name)

function start(name: string): void {
  const [, , , , ...flags] = commandLines.get(name)!.split(' ')
  brokers.set(
    name,
    BrokerProcess.spawn({ data: path(name), flags: flags.with(flags.indexOf('secret'), path('secret')) }),
  )
}

async function stop(name: string, how: 'stop' | 'kill'): Promise<void> {
  await brokers.get(name)![how]()
  brokers.delete(name)
}

/** Runs an example line by line and returns its output. `onComment` performs the steps that it describes in comments. */
async function runExample(name: string, onComment?: (line: string) => Promise<void>): Promise<string> {
  const environment = {
    PATH: `${dirname(binaryPath())}:${process.env['PATH']}`,
    NARU_SERVER: `http://localhost:${ports.get('7070')}`,
  }
  let output = ''
  for (const pasted of readDocExample(name).trimEnd().split('\n')) {
    const line = pasted.replaceAll(/\b707[0-3]\b/g, (port) => String(ports.get(port)))
    const data = /^naru serve --data (\w+)/.exec(line)?.[1]
    if (line.startsWith('#')) await onComment!(line)
    else if (data === undefined) output += await runShellScript(line, scratch.folder, environment)
    else {
      commandLines.set(data, line)
      start(data)
      // A seed cannot become ready before the other seeds have started.
      if (data === 'four') await brokers.get(data)!.ready(WAIT_TIMEOUT_MS)
    }
  }
  return output
}

async function produce(): Promise<void> {
  const value = `record-${acknowledged.length}`
  await brokers.get('one')!.call('POST', '/v1/topics/orders/records', { value })
  acknowledged.push(value)
}

async function expectAllRecordsOn(name: string): Promise<void> {
  const read = (): Promise<string[]> =>
    brokers
      .get(name)!
      .call<{ records: { value: string }[] }>('GET', '/v1/topics/orders/records?replica=nearest')
      .then(({ records }) => records.map(({ value }) => value))
  await pollUntilTrue(
    Date.now() + WAIT_TIMEOUT_MS,
    async () => (await read().catch(() => [])).length >= acknowledged.length,
    100,
  )
  expect(await read()).toEqual(acknowledged)
}

function waitForThreeVoters(names: readonly string[]): Promise<void> {
  return pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    const statuses = await Promise.all(
      names.map((name) => brokers.get(name)!.call<{ voters: number[] }>('GET', '/v1/cluster')),
    )
    return statuses.every(({ voters }) => voters.length === 3 && (names.includes('two') || voters.includes(4)))
  })
}

beforeEach(async () => {
  scratch = createScratchFolder('docs-cluster')
  ports = new Map(['7070', '7071', '7072', '7073'].map((port) => [port, findFreePort()]))
  acknowledged = []
  expect(await runExample('cluster')).toBe(readDocExampleOutput('cluster'))
  await Promise.all([...brokers.values()].map((broker) => broker.ready(WAIT_TIMEOUT_MS)))
  // Creating the topic fails without effect if a busy machine makes the new cluster lose its controller.
  await produce().catch((error: Error) =>
    error.message.includes('"code":"no-leader"') ? produce() : Promise.reject(error),
  )
})

afterEach(async () => {
  await Promise.all([...brokers.keys()].map((name) => stop(name, 'kill')))
  scratch.remove()
})

test('the documented commands add a broker and remove two without losing a record', async () => {
  await runExample('cluster-changes', async (line) => {
    const isRetirement = line.includes('broker 2')
    // The quorum survives the loss of a voter only if it has three.
    await waitForThreeVoters(isRetirement ? ['one', 'two', 'three'] : ['one', 'three', 'four'])
    await (isRetirement ? stop('two', 'stop') : stop('three', 'kill'))
    // If the stopped broker was the controller, the next command needs its successor.
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      const { controller } = await brokers.get('one')!.call<{ controller: number | null }>('GET', '/v1/cluster')
      return controller !== null && controller !== (isRetirement ? 2 : 3)
    })
  })
  await expectAllRecordsOn('four')
  const status = await brokers.get('one')!.call<{ brokers: { id: number }[] }>('GET', '/v1/cluster')
  expect(status.brokers.map(({ id }) => id).toSorted((a, b) => a - b)).toEqual([1, 4])
})

// The tests in test/e2e/cluster and test/e2e/replicas run each of these recoveries.
test.skipIf(SKIPS_REPETITIONS)(
  'the documented commands recover from an old snapshot, corruption, a lost disk and a lost quorum',
  async () => {
    await stop('three', 'stop')
    cpSync(path('three'), path('snapshot'), { recursive: true })
    start('three')
    await produce()
    await expectAllRecordsOn('three')
    await stop('three', 'stop')
    rmSync(path('three'), { recursive: true })
    renameSync(path('snapshot'), path('three'))
    start('three')
    await runExample('old-snapshot')
    await expectAllRecordsOn('three')
    expect(brokers.get('three')!.output).toContain('data-folder-rolled-back')

    const segments = [...new Glob('topics/*/0/*.log').scanSync({ cwd: path('two'), absolute: true })]
    const segment = segments.find((file) => readFileSync(file).includes('record-0'))!
    const intact = readFileSync(segment)
    writeFileSync(segment, intact.with(intact.indexOf('record-0'), 0), { flag: 'r+' })
    await runExample('corruption')
    expect(readFileSync(segment)).toEqual(intact)

    await stop('three', 'kill')
    rmSync(path('three'), { recursive: true })
    start('three')
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () =>
      brokers.get('three')!.output.includes('replacement-required'),
    )
    await runExample('lost-disk')
    await produce()
    await expectAllRecordsOn('three')

    for (const name of ['two', 'three']) await stop(name, 'kill')
    await stop('one', 'stop')
    for (const name of ['two', 'three']) rmSync(path(name), { recursive: true })
    await runExample('lost-quorum')
    for (const name of ['one', 'two', 'three']) start(name)
    await runExample('old-snapshot')
    await produce()
    for (const name of ['one', 'two', 'three']) await expectAllRecordsOn(name)
  },
)
