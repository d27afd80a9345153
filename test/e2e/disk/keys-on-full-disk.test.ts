// Tests a broker on a volume that another program fills, with bytes or with files.

import { expect } from 'bun:test'
import { join } from 'node:path'
import { Worker } from '../../../src/client/index.ts'
import { BrokerProcess, waitUntil } from '../../support/broker-process.ts'
import { suiteRequiring } from '../../support/requirements.ts'
import { SmallVolume } from '../../support/small-volume.ts'

const { afterEach, beforeEach, test } = suiteRequiring('mount')
const JOBS = 20

let volume: SmallVolume
let broker: BrokerProcess
const start = async () => (broker = await BrokerProcess.start({ data: join(volume.folder, 'data') }))

beforeEach(async () => {
  volume = new SmallVolume(48 << 20)
  await start()
})

afterEach(async () => {
  await broker.kill()
  volume.end()
})

test('finished jobs are not stored again after a full disk and a restart', async () => {
  await broker.setUp('PUT', '/v1/topics/jobs', { partitions: 1 })
  await broker.setUp('PUT', '/v1/topics/jobs/queues/q', {})
  const records = Array.from({ length: JOBS }, (_, value) => ({ value, idempotencyKey: `job-${value}` }))
  await broker.setUp('POST', '/v1/topics/jobs/records', { records })
  const worker = new Worker({ brokers: broker.url, topic: 'jobs', queue: 'q' })
  const running = worker.run(() => {})
  await waitUntil(async () => (await broker.call('GET', '/v1/topics/jobs/queues/q')).completed === JOBS)
  await worker.close()
  await running
  // This job keeps the segment, so that removing the others frees nothing.
  await broker.setUp('POST', '/v1/topics/jobs/records', { value: 'unfinished' })
  await broker.setUp('PATCH', '/v1/topics/jobs', { config: { keep: 'unfinished' } })
  volume.fill()
  // A broker that wrongly removes the jobs does so within this time. A slower one only weakens the test.
  await Bun.sleep(7_000)
  await broker.kill()
  volume.free()
  await start()
  const repeated = await broker.setUp('POST', '/v1/topics/jobs/records', { records })
  expect(repeated.records.filter(({ duplicate }: { duplicate: boolean }) => duplicate)).toHaveLength(JOBS)
  await waitUntil(async () => (await broker.readValues('jobs')).length === 1)
})

test('health and the error name the inodes, and writes resume when some are free', async () => {
  await broker.setUp('PUT', '/v1/topics/t', { partitions: 1 })
  const findings = async () => JSON.stringify(await (await fetch(`${broker.url}/v1/health`)).json())
  volume.leaveInodes(30)
  await waitUntil(async () => (await findings()).includes('inodes-low'))
  volume.leaveInodes(0)
  expect(await (await broker.tryProduce('t', 'one')).text()).toContain('inodes')
  await waitUntil(async () => /disk-refusing.*inodes free/.test(await findings()))
  volume.leaveInodes(1_000)
  await waitUntil(async () => (await broker.tryProduce('t', 'two')).ok)
})
