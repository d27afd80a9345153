// The part of the golden data folders that needs feature level 14: priority levels, a job's own attempts, a merged job,
// progress, a batch whose final job is waiting, `protected=data` and an erasure.

import { expect } from 'bun:test'
import type { BrokerProcess } from '../../support/broker-process.ts'
import { expectEventually, type Records } from './reading.ts'

export interface Level14Manifest {
  erasureId: string
}

const FOR_EVER = { retentionMs: -1, archive: 'off' }
const LEVELS = '/v1/topics/levels/queues/run'
const MERGING = '/v1/topics/merging/queues/run'
const MERGING_SETTINGS = { order: 'key', merge: true, progress: 'merging.progress' }
const BATCH = '/v1/topics/batch/queues/run'

export async function writeLevel14Contents(broker: BrokerProcess): Promise<Level14Manifest> {
  await broker.call('PUT', '/v1/topics/levels', { config: { ...FOR_EVER, priorities: 3, protected: 'data' } })
  await broker.call('PUT', LEVELS, { weights: [8, 4, 1] })
  await broker.call('POST', '/v1/topics/levels/records', [
    { value: 'later', priority: 3 },
    { value: 'urgent', priority: 1, attemptsMax: 1, backoffMs: [5] },
  ])
  await writeMergedJob(broker)
  await writeBatch(broker)
  return { erasureId: await beginErasure(broker) }
}

async function writeMergedJob(broker: BrokerProcess): Promise<void> {
  await broker.call('PUT', '/v1/topics/merging', { partitions: 1, config: FOR_EVER })
  await broker.call('PUT', MERGING, MERGING_SETTINGS)
  const jobs = ['first', 'second'].map((id) => ({ key: 'k', value: id, headers: { 'job-id': id } }))
  await broker.call('POST', '/v1/topics/merging/records', jobs)
  const [{ receipt }] = (await broker.call<Records>('POST', `${MERGING}/receive?wait=5s`)).records
  await broker.call('POST', `${MERGING}/extend`, { receipts: [receipt], progress: [50] })
  await expectProgress(broker)
  await broker.call('POST', `${MERGING}/ack`, { receipts: [receipt] })
  await broker.call('POST', `${MERGING}/receive`)
  await expectMergedJob(broker)
}

/** Stores a batch of one job, and postpones its final job as a worker of the release does. */
async function writeBatch(broker: BrokerProcess): Promise<void> {
  await broker.call('PUT', '/v1/topics/batch', { partitions: 1, config: FOR_EVER })
  await broker.call('PUT', BATCH, { results: 'batch.results' })
  const after = { topic: 'batch', queue: 'run', results: 'batch.results', id: 'b', count: 1, deadlineMs: 86_400_000 }
  await broker.call('POST', '/v1/topics/batch/records', [
    { value: 'final', headers: { 'job-id': 'b', 'naru-job-after': JSON.stringify(after) } },
    { value: 'part', headers: { 'job-id': 'b.0' } },
  ])
  const [{ receipt }] = (await broker.call<Records>('POST', `${BATCH}/receive?limit=1&wait=5s`)).records
  await broker.call('POST', `${BATCH}/postpone`, { receipts: [receipt], delayMs: 10_000 })
}

async function beginErasure(broker: BrokerProcess): Promise<string> {
  await broker.call('PUT', '/v1/topics/people', { partitions: 1, config: FOR_EVER })
  const people = ['ann', 'bob'].map((key) => ({ key, value: `${key}@example.org` }))
  await broker.call('POST', '/v1/topics/people/records', people)
  return (await broker.call<{ id: string }>('POST', '/v1/topics/people/erasures', { keys: ['ann'] })).id
}

function expectMergedJob(broker: BrokerProcess): Promise<void> {
  return expectEventually(() => broker.call('GET', `${MERGING}/job?record=0:1`), {
    job: { ending: { cause: 'merged' } },
  })
}

/** Checks a stored report, which expires. */
export function expectProgress(broker: BrokerProcess): Promise<void> {
  return expectEventually(() => broker.call('GET', '/v1/topics/merging.progress/keys/merging:run:first'), { value: 50 })
}

export async function expectLevel14Contents(broker: BrokerProcess, { erasureId }: Level14Manifest): Promise<void> {
  const get = (path: string) => () => broker.call('GET', path)
  await expectEventually(get('/v1/topics/levels'), {
    config: { priorities: { value: 3 }, protected: { value: 'data' } },
  })
  await expectEventually(get(LEVELS), { weights: [8, 4, 1] })
  await expectEventually(get(MERGING), MERGING_SETTINGS)
  await expectMergedJob(broker)
  await expectEventually(get(`/v1/topics/people/erasures?id=${erasureId}`), { erasures: [{ id: erasureId }] })
  await expectEventually(get('/v1/topics/people/records?key=bob'), { records: [{ value: 'bob@example.org' }] })
}

/** Receives and acknowledges the jobs of a queue until it has delivered `count` different ones. */
async function finishJobs(broker: BrokerProcess, queue: string, count: number): Promise<Records['records']> {
  const jobs = new Map<unknown, Records['records'][number]>()
  await expectEventually(
    async () => {
      for (const job of (await broker.call<Records>('POST', `${queue}/receive?lease=10s&wait=1s`)).records) {
        jobs.set(job.value, job)
        await broker.call('POST', `${queue}/ack`, { receipts: [job.receipt] })
      }
      return { count: jobs.size }
    },
    { count },
  )
  return [...jobs.values()].toSorted((a, b) => String(a.value).localeCompare(String(b.value)))
}

/** Checks that the jobs have kept their own options, and that the postponed final job runs. */
export async function expectLevel14WorkContinues(broker: BrokerProcess): Promise<void> {
  expect(await finishJobs(broker, LEVELS, 2)).toMatchObject([
    { value: 'later', priority: 3 },
    { value: 'urgent', priority: 1, isLastAttempt: true },
  ])
  expect(await finishJobs(broker, BATCH, 2)).toMatchObject([{ value: 'final' }, { value: 'part' }])
}
