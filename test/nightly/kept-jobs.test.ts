// Runs jobs of 1 KB on three brokers with `keep: unfinished`, and follows the few that fail through kills, a resize and a
// restore. `NARU_KEPT_JOBS` sets the number of jobs.

import { $ } from 'bun'
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { statSync } from 'node:fs'
import { join } from 'node:path'
import * as client from '../../src/client/index.ts'
import { type BrokerProcess, pollUntilTrue } from '../support/broker-process.ts'
import { ClusterProcesses } from '../support/cluster.ts'
import { LATEST_RELEASE } from '../support/releases.ts'

const JOBS = Number(process.env['NARU_KEPT_JOBS'] ?? 50_000)
const QUEUE_PATH = '/v1/topics/jobs/queues/q'
/** The last job is one of them. */
const STRAGGLERS = Array.from({ length: JOBS / 1_000 }, (_, i) => i * 1_000 + 999)

interface Job {
  readonly offset: number
  readonly receipt: string
}

let cluster: ClusterProcesses
let admin: client.Admin

beforeAll(async () => {
  cluster = await ClusterProcesses.start(3)
  admin = new client.Admin({ brokers: cluster.up.map((id) => cluster.urlOf(id)) })
})
afterAll(() => cluster.end())

const eventually = (isTrue: () => Promise<boolean>): Promise<void> => pollUntilTrue(Date.now() + 120_000, isTrue)
const kilobytes = (count: number) =>
  Array.from({ length: count }, () => ({ value: crypto.getRandomValues(new Uint8Array(750)).toBase64() }))
const offsetsOf = (jobs: readonly { offset: number }[]): number[] => jobs.map(({ offset }) => offset)

async function receive(broker: BrokerProcess): Promise<Job[]> {
  return (await broker.call<{ records: Job[] }>('POST', `${QUEUE_PATH}/receive?limit=1000&wait=10s&lease=10m`)).records
}

/** One job in a thousand fails. Half of those die, and the others wait for a day. */
async function runJobs(broker: BrokerProcess): Promise<void> {
  const records = kilobytes(1_000)
  for (let [added, handled] = [0, 0]; added < JOBS;) {
    await broker.produce('jobs', records)
    for (added += records.length; handled < added;) {
      const jobs = await receive(broker)
      handled += jobs.length
      const { good = [], bad = [] } = Object.groupBy(jobs, ({ offset }) => (offset % 1_000 === 999 ? 'bad' : 'good'))
      await broker.call('POST', `${QUEUE_PATH}/ack`, { receipts: good.map(({ receipt }) => receipt) })
      for (const { receipt, offset } of bad)
        await broker.call('POST', `${QUEUE_PATH}/nack`, { receipts: [receipt], dead: offset % 2_000 === 999 })
    }
  }
}

async function expectStragglersToRun(broker: BrokerProcess): Promise<void> {
  const own = new client.Admin({ brokers: broker.url })
  expect(await own.getQueue('jobs', 'q')).toMatchObject({ completed: JOBS - STRAGGLERS.length, lost: 0 })
  expect((await own.redrive('jobs', 'q')) + (await own.retryNow('jobs', 'q'))).toBe(STRAGGLERS.length)
  const offsets: number[] = []
  await eventually(async () => offsets.push(...offsetsOf(await receive(broker))) >= STRAGGLERS.length)
  expect(offsets.sort((a, b) => a - b)).toEqual(STRAGGLERS)
}

test('every replica shrinks to the unfinished jobs, although the brokers are killed', async () => {
  const config = { keep: 'unfinished', retentionMs: 5_000, segmentMs: 5_000 } as const
  const { topicId } = await admin.createTopic('jobs', { partitions: 1, config })
  await admin.putQueue('jobs', 'q', { backoffMs: [86_400_000] })
  await runJobs(cluster.broker(1))
  for (const id of [1, 2, 3]) {
    await cluster.kill(id)
    await cluster.startBroker(id)
    await eventually(async () => (await admin.getTopic('jobs')).partitions[0].isr.length === 3)
  }
  const shareOf = (id: number): number =>
    [...new Bun.Glob('**/*.log').scanSync({ cwd: join(cluster.folder, String(id)), absolute: true })]
      .filter((path) => path.includes(topicId))
      .reduce((sum, path) => sum + statSync(path).size, 0) /
    (JOBS * 1_000)
  await eventually(async () => cluster.up.every((id) => shareOf(id) > 0.001 && shareOf(id) < 0.0015))
  console.log(`share of the written bytes on each broker: ${cluster.up.map(shareOf).join(', ')}`)
  expect(await cluster.broker(1).cli('topic', 'verify', 'jobs')).toMatchObject({ code: 0 })
})

test('the client of the latest release reads the cleaned topic to its end', async () => {
  const { commit } = LATEST_RELEASE
  const folder = join(cluster.folder, commit)
  await $`mkdir ${folder} && git -C ${join(import.meta.dir, '../..')} archive ${commit} src openapi/client | tar -x -C ${folder}`
  const { Consumer } = (await import(join(folder, 'src/client/index.ts'))) as typeof client
  const consumer = new Consumer({ brokers: cluster.urlOf(1), topics: 'jobs', from: 'earliest' })
  const offsets: number[] = []
  for await (const { offset } of consumer) {
    offsets.push(offset)
    if (offset === JOBS - 1) break
  }
  expect(offsets).toEqual(STRAGGLERS)
}, 60_000)

test('a queue that nobody serves gets a notice, and then stops only its own producers', async () => {
  const config = { keep: 'unfinished', retentionMs: 40_000, overdueBytesMax: 65_536 } as const
  await admin.createTopic('unserved', { partitions: 1, config })
  await admin.putQueue('unserved', 'forgotten')
  const broker = cluster.broker(1)
  await broker.produce('unserved', kilobytes(100))
  await eventually(async () => JSON.stringify(await broker.call('GET', '/v1/health')).includes('overdueBytesMax'))
  expect((await broker.tryProduce('unserved', 'job')).status).toBe(200)
  await eventually(async () => (await broker.tryProduce('unserved', 'job')).status === 503)
  for (const id of cluster.up)
    expect(await (await cluster.broker(id).tryProduce('unserved', 'job')).json()).toMatchObject({
      code: 'work-overdue',
      detail: expect.stringContaining('queue "forgotten"'),
    })
  await broker.produce('other', kilobytes(1))
})

test('the unfinished jobs run after a resize and a failover, and after a restore', async () => {
  const backup = join(cluster.folder, 'backup')
  const { partitions } = await admin.resizeTopic('jobs', { count: 2 })
  expect(await cluster.broker(1).cli('backup', 'create', backup)).toMatchObject({ code: 0 })
  await cluster.kill(partitions[0].leader!)
  await expectStragglersToRun(cluster.broker(cluster.up[0]))
  await ClusterProcesses.run(3, async (restored) => {
    expect(await restored.broker(1).cli('backup', 'restore', backup)).toMatchObject({ code: 0 })
    await expectStragglersToRun(restored.broker(1))
  })
})
