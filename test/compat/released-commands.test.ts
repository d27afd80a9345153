// Operators upgrade their brokers before the copies of `naru` that make backups and apply manifests.

import { expect } from 'bun:test'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { releasedBinary } from '../support/released.ts'
import { LATEST_RELEASE } from '../support/releases.ts'
import { testRequiring } from '../support/requirements.ts'

const test = testRequiring('git history')

const QUEUE = '/v1/topics/jobs/queues/work'
const QUEUE_SETTINGS = {
  order: 'key',
  merge: true,
  mergeKeepsLast: true,
  weights: [8, 4, 1],
  results: 'results',
  progress: 'progress',
  stallsMax: 2,
}

/** Starts a broker with these settings. Give it every setting that the latest release does not know too. */
async function startBroker(stack: AsyncDisposableStack) {
  const { folder, remove } = createScratchFolder('released-commands')
  stack.defer(remove)
  const start = async (name: string) =>
    stack.adopt(await BrokerProcess.start({ data: join(folder, name) }), (one) => one.kill())
  const broker = await start('source')
  await broker.setUp('PUT', '/v1/topics/jobs', { config: { priorities: 3, protected: 'data' } })
  await broker.setUp('PUT', QUEUE, QUEUE_SETTINGS)
  await broker.setUp('PUT', '/v1/topics/people', { config: { tickets: 'filtered' } })
  await broker.setUp('POST', '/v1/tickets/revoke', { subject: 'ann' })
  const binary = await releasedBinary(LATEST_RELEASE.commit)
  const runReleased = async (...args: string[]) => {
    const child = Bun.spawn([binary, ...args], { stdin: 'ignore', stdout: 'pipe', stderr: 'pipe' })
    const [out, err, code] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited])
    return { code, output: out + err }
  }
  return { folder, broker, start, runReleased }
}

async function settingsOf(broker: BrokerProcess, topic: string) {
  const { config } = await broker.call('GET', `/v1/topics/${topic}`)
  return Object.fromEntries(Object.entries(config).map(([name, { value }]) => [name, value]))
}

test(`release ${LATEST_RELEASE.version} makes and verifies two backups, which restore every setting`, async () => {
  await using stack = new AsyncDisposableStack()
  const { folder, broker, start, runReleased } = await startBroker(stack)
  const location = join(folder, 'backup')
  const backUp = async () => {
    expect(await runReleased('backup', 'create', location, '--server', broker.url)).toMatchObject({ code: 0 })
    expect(await runReleased('backup', 'verify', location)).toMatchObject({ code: 0 })
  }
  const send = (value: string, options: object) =>
    broker.setUp('POST', '/v1/topics/jobs/records', { records: [{ key: value, value, ...options }] })

  await send('running', { headers: { 'job-id': 'running' } })
  const { records } = await broker.setUp('POST', `${QUEUE}/receive?wait=60s&lease=10m`)
  await broker.setUp('POST', `${QUEUE}/extend`, { receipts: [records[0].receipt], progress: [50] })
  await send('later', { priority: 3 })
  await backUp()
  await broker.setUp('POST', `${QUEUE}/ack`, { receipts: [records[0].receipt], values: ['done'] })
  await send('urgent', { priority: 1, attemptsMax: 1 })
  await broker.setUp('POST', '/v1/topics/people/erasures', { keys: ['ann'] })
  await backUp()

  const restored = await start('restored')
  expect(await restored.cli('backup', 'restore', location)).toMatchObject({ code: 0 })
  for (const topic of ['jobs', 'people'])
    expect(await settingsOf(restored, topic)).toEqual(await settingsOf(broker, topic))
  expect(await restored.setUp('GET', QUEUE)).toMatchObject(QUEUE_SETTINGS)
  const jobs = []
  while (jobs.length < 2) jobs.push(...(await restored.setUp('POST', `${QUEUE}/receive?wait=60s`)).records)
  expect(jobs.sort((a, b) => a.priority - b.priority)).toMatchObject([
    { value: 'urgent', priority: 1, isLastAttempt: true },
    { value: 'later', priority: 3 },
  ])
})

test(`the apply of release ${LATEST_RELEASE.version} changes only the settings that differ`, async () => {
  await using stack = new AsyncDisposableStack()
  const { folder, broker, runReleased } = await startBroker(stack)
  const file = join(folder, 'naru.json')
  const topics = {
    jobs: { queues: { work: { ...QUEUE_SETTINGS, attemptsMax: 9 } } },
    people: { config: { retentionMs: 2_592_000_000 } },
  }
  await Bun.write(file, JSON.stringify({ topics }))

  expect(await runReleased('apply', file, '--yes', '--server', broker.url)).toMatchObject({ code: 0 })

  expect(await settingsOf(broker, 'people')).toMatchObject({ retentionMs: 2_592_000_000, tickets: 'filtered' })
  expect(await broker.call('GET', QUEUE)).toMatchObject({ ...QUEUE_SETTINGS, attemptsMax: 9 })
})
