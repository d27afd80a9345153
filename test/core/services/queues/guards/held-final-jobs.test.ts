// The broker delivers a final job only after its batch or its deadline, and lets it delay no other job.

import { expect, spyOn, test } from 'bun:test'
import type { QueueSettings } from '../../../../../src/core/services/queues/index.ts'
import type { TestRecordInput } from '../../../../support/broker-rig.ts'
import { decodeDelivery, JOBS_QUEUE } from '../queue-rig.ts'
import { GuardRig, REJECT } from './guard-rig.ts'

const DEADLINE_MS = 600_000
const BATCH = { topic: 'jobs', queue: 'q', results: 'r', id: 'b', count: 3, deadlineMs: DEADLINE_MS }
const SCHEDULERS: Partial<QueueSettings>[] = [
  {},
  { fair: true },
  { fair: true, inFlightPerKeyMax: 1 },
  { order: 'key' },
  { order: 'key', fair: true },
  { order: 'key', merge: true },
]

function finalJob(change: Partial<typeof BATCH> = {}): TestRecordInput {
  return { value: 'final', headers: { 'naru-job-after': JSON.stringify({ ...BATCH, ...change }) } }
}

const jobsOf = (id = 'b'): TestRecordInput[] =>
  [0, 1, 2].map((n) => ({ key: `${id}${n}`, value: `${id}${n}`, headers: { 'job-id': `${id}.${n}` } }))
const valuesOf = (jobs: readonly { value: string }[]): string[] => jobs.map(({ value }) => value)

function start(settings: Partial<QueueSettings> = {}, records = [finalJob(), ...jobsOf()]): GuardRig {
  const rig = GuardRig.with({ results: 'r', leaseMs: 3_600_000, ...settings }).create('r', 1, { keyIndex: 'on' })
  rig.produce('jobs', records)
  return rig
}

/** Runs jobs one at a time, without waiting for any. */
function drain(rig: GuardRig): string[] {
  const values: string[] = []
  for (let jobs; (jobs = rig.receive(1)).length > 0; rig.pass(10)) {
    values.push(jobs[0].value)
    rig.settle(jobs)
  }
  return values
}

test.each(SCHEDULERS)('a final job runs last, in its first attempt, in a queue with %j', (settings) => {
  const rig = start(settings)
  const jobs = [...rig.receive(5), ...rig.receive(5)]
  expect(valuesOf(jobs)).toEqual(['b0', 'b1', 'b2'])
  rig.settle([jobs[2], jobs[0]])
  expect(rig.receive(5, { waitMs: 100_000 })).toEqual([])
  const waiting = rig.receiving(5, { waitMs: 1_000 })
  rig.settle([jobs[1]], REJECT)
  expect(decodeDelivery(rig.run(waiting))).toMatchObject([{ value: 'final', attempt: 1 }])
})

test('a receive without a wait gets a final job whose batch has already ended', () => {
  const rig = start({}, jobsOf())
  drain(rig)
  rig.produce('jobs', [finalJob(), finalJob({ count: 0 })])
  expect(drain(rig)).toEqual(['final', 'final'])
})

test('a final job runs at its deadline although a result is missing', () => {
  const rig = start()
  expect(rig.receive(5)).toHaveLength(3)
  rig.pass(DEADLINE_MS - 1_000)
  expect(rig.receive(5)).toEqual([])
  rig.pass(2_100)
  expect(valuesOf(rig.receive(5))).toEqual(['final'])
})

test.each(SCHEDULERS)('after a long pause, an overdue final job follows its batch in a queue with %j', (settings) => {
  const rig = start(settings)
  rig.pass(2 * DEADLINE_MS)
  expect(drain(rig)).toEqual(['b0', 'b1', 'b2', 'final'])
})

test.each(SCHEDULERS)('a final job that becomes overdue while it is held follows its batch with %j', (settings) => {
  const rig = start(settings)
  rig.settle(rig.receive(1))
  rig.pass(2 * DEADLINE_MS)
  expect(drain(rig)).toEqual(['b1', 'b2', 'final'])
})

test('an overdue final job stops yielding when nothing else can run', () => {
  const rig = start({ order: 'key' }, [finalJob(), ...jobsOf().map((job) => ({ ...job, key: 'k' }))])
  rig.pass(2 * DEADLINE_MS)
  expect([1, 1].flatMap((count) => valuesOf(rig.receive(count)))).toEqual(['b0', 'final'])
})

test('an overdue final job does not yield to jobs that were sent after its first hold', () => {
  const rig = start()
  rig.receive(5)
  rig.pass(2 * DEADLINE_MS)
  rig.add(10)
  expect(drain(rig).slice(0, 2)).toContain('final')
})

test('a receive without a wait is not delayed by a batch that is still running', () => {
  const rig = start({}, [finalJob()])
  const startMs = rig.broker.monotonicMs()
  expect(rig.receive(5)).toEqual([])
  expect(rig.broker.monotonicMs() - startMs).toBeLessThan(100)
})

test.each(['cancelled', 'deleted with its queue'])('the watch of a job that is %s ends', (how) => {
  const rig = start({}, [finalJob()])
  const { queues, keys } = rig.broker
  rig.receive(5)
  const job = { partition: 0, offset: 0 }
  rig.run<unknown>(how === 'cancelled' ? queues.cancel({ ...JOBS_QUEUE, job }) : queues.delete(JOBS_QUEUE))
  const read = spyOn(keys, 'read')
  rig.pass(DEADLINE_MS / 2)
  expect(read).not.toHaveBeenCalled()
})

test('a hold stores its deadline both as a time and as a duration', () => {
  const rig = start({}, [finalJob()])
  rig.receive(5)
  const { timerMs, dueAt } = rig.queue.partitions.get(0)!.at(0)!
  for (const ms of [timerMs, dueAt! - rig.clock.now()]) expect(ms).toBeWithin(DEADLINE_MS - 1_000, DEADLINE_MS + 1_001)
})

test('a hold ends with its batch after a crash', () => {
  const rig = start()
  const jobs = rig.receive(5)
  rig.settle(jobs.slice(1))
  rig.pass(1_000)
  rig.crash()
  expect(rig.receive(5, { waitMs: 1_000 })).toEqual([])
  rig.settle([jobs[0]])
  expect(valuesOf(rig.receive(5, { waitMs: 1_000 }))).toEqual(['final'])
})

test('a job that is redriven before its batch has ended is awaited again', () => {
  const rig = start()
  const jobs = rig.receive(5)
  rig.settle([jobs[1]])
  rig.settle([jobs[2]], REJECT)
  rig.pass(1_000)
  rig.run(rig.broker.queues.settleDead(JOBS_QUEUE, 'redrive', Infinity))
  const again = rig.receive(5, { waitMs: 1_000 })
  rig.settle([jobs[0]])
  expect(rig.receive(5, { waitMs: 1_000 })).toEqual([])
  rig.settle(again)
  expect(valuesOf(rig.receive(5, { waitMs: 1_000 }))).toEqual(['final'])
})

test.each([true, false])(
  'a batch with a failure has ended only if no redrive has followed (redrive: %p)',
  (redrives) => {
    const rig = start()
    const jobs = rig.receive(5)
    rig.settle(jobs.slice(0, 2))
    rig.settle([jobs[2]], REJECT)
    rig.pass(1_000)
    if (redrives) rig.run(rig.broker.queues.settleDead(JOBS_QUEUE, 'redrive', Infinity))
    rig.pass(1_000)
    expect(drain(rig)).toEqual(redrives ? ['b2', 'final'] : ['final'])
  },
)

test.each([
  ['in its own topic', { results: 'other' }, []],
  ['with its own results', { topic: 'other' }, []],
  ['of strangers', { topic: 'other', results: 'other' }, ['final']],
])('the final job of a batch %s leaves the receiver with %j', (_, change, values) => {
  expect(drain(start({}, [finalJob(change)]))).toEqual(values)
})

test('the dead-letter copy of a final job is not held', () => {
  const { headers } = finalJob()
  expect(drain(start({}, [{ value: 'copy', headers: { ...headers, 'naru-dead-topic': 'other' } }]))).toEqual(['copy'])
})

test('urgent final jobs do not starve their batches', () => {
  const rig = new GuardRig().start().create('jobs', 3, { priorities: 3 }).create('r', 1, { keyIndex: 'on' })
  rig.put({ results: 'r' })
  const ids = Array.from({ length: 1_200 }, (_, n) => `b${n}`)
  const finals = ids.map((id) => finalJob({ id }))
  rig.produce('jobs', finals, { partition: null, jobOptions: { priority: 1 } })
  rig.produce('jobs', ids.flatMap(jobsOf), { partition: null, jobOptions: { priority: 3 } })
  const jobs = rig.receive(3)
  rig.settle(jobs)
  rig.pass(10)
  expect(valuesOf([...jobs, ...rig.receive(3)])).toEqual(['b00', 'b01', 'b02', 'final'])
})

test('a held job uses no rate, and blames neither workers nor failures', () => {
  const rig = start({ ratePerS: 0.1 }, [finalJob(), { value: 'job' }])
  expect(drain(rig)).toEqual(['job'])
  expect(rig.describe()).toMatchObject({ limitedBy: 'batch', otherLimits: [], isUnattended: false })
})

test('a lookup counts the jobs of a batch that have a result', () => {
  const rig = start()
  rig.settle(rig.receive(5).slice(1))
  expect(rig.run(rig.broker.queues.jobs.countFinished(BATCH))).toBe(2)
  expect(rig.run(rig.broker.queues.jobs.countFinished({ ...BATCH, results: 'other' }))).toBeNull()
})
