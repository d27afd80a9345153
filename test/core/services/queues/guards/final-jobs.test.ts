// Where the broker does not hold it, a final job gets a turn at its deadline, takes no rate from its batch, and reads
// nothing that a redrive has outdated.

import { afterEach, expect, mock, spyOn, test } from 'bun:test'
import { FinalJobHolder } from '../../../../../src/core/services/queues/delivery/final-job-holder.ts'
import type { QueueSettings } from '../../../../../src/core/services/queues/index.ts'
import type { TestRecordInput } from '../../../../support/broker-rig.ts'
import { decodeDelivery, JOBS_QUEUE } from '../queue-rig.ts'
import { GuardRig, offsetsOf, REJECT } from './guard-rig.ts'

afterEach(() => mock.restore())

const STORED = { results: 'r', progress: 'p' } as const
const FAIL = { kind: 'nack', delayMs: 0, isDead: false, reason: 'no' } as const
const postponeBy = (delayMs: number) => ({ kind: 'postpone', delayMs }) as const

function finalJob(deadlineMs = 2_000): TestRecordInput {
  const batch = { topic: 'jobs', queue: 'q', results: 'r', id: 'b', count: 1, deadlineMs }
  return { value: 'final', headers: { 'naru-job-after': JSON.stringify(batch) } }
}

/** The broker delivers every final job, as it does once it holds as many as it may. The worker then postpones it. */
function startUnheld(): GuardRig {
  spyOn(FinalJobHolder.prototype, 'findWaiting').mockReturnValue(undefined as never)
  return new GuardRig().start()
}

function start(settings: Partial<QueueSettings>, ...records: (TestRecordInput | string)[]): GuardRig {
  const rig = startUnheld()
    .create('jobs')
    .put({ deadLetter: null, ...settings })
    .create('r', 1, { keyIndex: 'on' })
    .create('p', 1, { keyIndex: 'on' })
  rig.produce('jobs', records)
  return rig
}

const redrive = (rig: GuardRig) => rig.broker.queues.settleDead(JOBS_QUEUE, 'redrive', Infinity)

function lookUp(rig: GuardRig, offset: number) {
  const found = rig.run(rig.broker.queues.jobs.findAt(JOBS_QUEUE, { partition: 0, offset }))
  if ('kind' in found) throw new Error(found.kind)
  return found
}

/** Returns the offsets that a waiting receiver gets well before its deadline. */
function receivedSoon(rig: GuardRig, waiting: ReturnType<GuardRig['receiving']>): number[] {
  let offsets: number[] = []
  void waiting.then((delivery) => (offsets = offsetsOf(decodeDelivery(delivery))))
  rig.pass(300)
  return offsets
}

/** Makes a topic reject deletions until the mocks are restored. */
function rejectDeletions({ broker: { keys } }: GuardRig, topic: string): void {
  const put = keys.put.bind(keys)
  spyOn(keys, 'put').mockImplementation(async (write) =>
    write.topic === topic && write.record.valueEnd === 0 ? { kind: 'loading' } : put(write),
  )
}

const SCHEDULERS: Partial<QueueSettings>[] = [
  {},
  { fair: true },
  { fair: true, inFlightPerKeyMax: 1 },
  { order: 'key' },
  { order: 'key', fair: true },
  { order: 'key', merge: true },
]

test.each(SCHEDULERS.flatMap((settings) => ['new', 'keyed', 'retrying'].map((jobs) => [jobs, settings] as const)))(
  'at its deadline, a final job overtakes the %s jobs of its batch in a queue with %j',
  (kind, settings) => {
    const jobs = Array.from({ length: 30 }, (_, i) => ({ value: 'job', ...(kind === 'keyed' && { key: `${i}` }) }))
    const rig = start(settings, finalJob(), ...jobs)
    const [final, ...failing] = rig.receive(kind === 'retrying' ? 31 : 1)
    expect(final.value).toBe('final')
    rig.settle([final], postponeBy(1_000))
    rig.settle(failing, FAIL)
    rig.pass(1_001)
    const check = rig.receive(3)
    for (const job of check) rig.settle([job], job.value === 'final' ? postponeBy(1_000) : { kind: 'ack' })
    rig.settle(rig.receive(1))
    rig.pass(1_100)
    const next = [...rig.receive(1), ...rig.receive(1)]
    expect(offsetsOf(next)).toContain(0)
  },
)

test('a final job that keeps returning after its deadline takes turns like any other job', () => {
  const rig = start({ order: 'key', merge: true }, finalJob(), 'a', 'b', 'c')
  rig.pass(10_000)
  const values = Array.from({ length: 8 }, () => {
    const [job] = rig.receive(1)
    rig.settle([job], job.value === 'final' ? postponeBy(0) : { kind: 'ack' })
    return job.value
  })
  expect(values.filter((value) => value !== 'final')).toEqual(['a', 'b', 'c'])
})

test('an overdue final job does not displace an earlier job with its key', () => {
  const rig = start({ order: 'key' }, { key: 'k', value: 'first' }, { ...finalJob(), key: 'k' })
  rig.settle(rig.receive(5, { perKeyMax: 2 }), postponeBy(1_000))
  rig.pass(3_000)
  expect(offsetsOf(rig.receive(1))).toEqual([0])
})

test('an overdue final job is delivered once', () => {
  const rig = start({}, finalJob(), 'other')
  rig.settle(rig.receive(5), postponeBy(1_000))
  rig.pass(3_000)
  expect(offsetsOf(rig.receive(5))).toEqual([0, 1])
})

test.each([
  ['final', finalJob(), 1],
  ['ordinary', 'ordinary', 0],
])('the postponement of a %s job frees its token %#', (_, record, count) => {
  const rig = start({ ratePerS: 0.1 }, record, 'a', 'b')
  const postponed = rig.receive(1, { waitMs: 20_000 })
  const waiting = rig.receiving(5, { waitMs: 5_000 })
  rig.settle(postponed, postponeBy(60_000))
  expect(receivedSoon(rig, waiting)).toHaveLength(count)
  // The receipt is no longer valid.
  rig.settle(postponed, postponeBy(60_000))
  expect(rig.receive(5)).toEqual([])
})

test('a final job that completes or fails has used its token', () => {
  for (const settlement of [FAIL, { kind: 'ack' } as const]) {
    const rig = start({ ratePerS: 0.1 }, finalJob(), 'a')
    rig.settle(rig.receive(1, { waitMs: 20_000 }), settlement)
    expect(rig.receive(5)).toEqual([])
  }
})

/** Reports progress for the next jobs, and makes them dead. */
function kill(rig: GuardRig, count: number): void {
  const receipts = rig.receive(count)
  const settlement = { kind: 'extend', leaseMs: null, progress: receipts.map(() => '90') } as const
  rig.run(rig.broker.queues.settle({ ...JOBS_QUEUE, receipts, settlement }))
  rig.settle(receipts, REJECT)
  rig.pass(1_000)
}

test('a redriven job is not delivered and shows no failure until that is deleted, but other jobs run', () => {
  const rig = start(STORED, 'dead', 'other')
  kill(rig, 1)
  const { keys } = rig.broker
  const [put, gate] = [keys.put.bind(keys), Promise.withResolvers<void>()]
  spyOn(keys, 'put').mockImplementation((write) => gate.promise.then(() => put(write)))
  void redrive(rig)
  rig.pass(100)
  expect(offsetsOf(rig.receive(5))).toEqual([1])
  expect(lookUp(rig, 0)).toMatchObject({ job: { state: 'waiting' }, result: null })
  const waiting = rig.receiving(5, { waitMs: 5_000 })
  rig.pass(100)
  gate.resolve()
  expect(receivedSoon(rig, waiting)).toEqual([0])
})

test.each([STORED, { progress: 'p' }])('a redrive deletes the progress of its jobs in a queue with %j', (settings) => {
  const rig = start(settings, 'a', 'b')
  kill(rig, 2)
  rig.run(rig.broker.queues.settleDead(JOBS_QUEUE, 'redrive', 1))
  const [[a, , ...deletions]] = rig.records('p')
  expect(deletions).toMatchObject([{ key: a.key, value: '' }])
})

test('a redrive keeps the progress of another job with the same id', () => {
  const job = { value: 'v', headers: { 'job-id': 'same' } }
  const rig = start({ progress: 'p' }, job, job)
  for (let i = 0; i < 2; i++) kill(rig, 1)
  rig.run(rig.broker.queues.settleDead(JOBS_QUEUE, 'redrive', 1))
  expect(rig.values('p')).not.toContain('')
})

test.each([
  ['ends', 1_000, true],
  ['lasts', 6_000, false],
])('a redriven job waits for an outage of the progress topic that %s, but not for long', (_, ms, isDeleted) => {
  const rig = start(STORED, 'a')
  kill(rig, 1)
  rejectDeletions(rig, 'p')
  void redrive(rig)
  rig.pass(ms)
  mock.restore()
  expect(rig.receive(1, { waitMs: 1_000 })).toHaveLength(1)
  expect(rig.values('p').includes('')).toBe(isDeleted)
})

test('a final job is delivered only after the whole of its redrive', () => {
  const rig = start(STORED, finalJob(), ...Array.from({ length: 600 }, String))
  kill(rig, 601)
  const redriving = redrive(rig)
  const startedAt = rig.clock.now()
  for (let isFound = false; !isFound;) isFound = offsetsOf(rig.receive(1_000, { waitMs: 20_000 })).includes(0)
  expect(rig.clock.now() - startedAt).toBeLessThan(5_000)
  expect(rig.values('r').filter((text) => text === '')).toHaveLength(601)
  expect(rig.run(redriving)).toMatchObject({ count: 601 })
})

test('the deadline of a final job counts from its redrive, also after a crash, and no other deadline does', () => {
  const rig = start(STORED, finalJob(), 'a', finalJob(), finalJob())
  kill(rig, 3)
  rig.pass(60_000)
  const before = rig.clock.now()
  rig.run(redrive(rig))
  rig.pass(500)
  rig.crash()
  const delivery = rig.run(rig.receiving(5))
  const redriven = 'parts' in delivery ? delivery.parts.flatMap((part) => part.redriven ?? []) : []
  expect(decodeDelivery(delivery)).toHaveLength(4)
  expect(redriven.map(([offset]) => offset)).toEqual([0, 2])
  expect(redriven[0][1]).toBeWithin(before - 1, before + 500)
  expect([0, 1, 3].map((offset) => lookUp(rig, offset).redrivenAt)).toEqual([redriven[0][1], undefined, undefined])
})

test('a queue forgets the redrives of final jobs that have ended', () => {
  const rig = start({}, finalJob(), finalJob(), finalJob())
  rig.settle(rig.receive(3), REJECT)
  for (const isEnded of [true, false, false]) {
    rig.run(rig.broker.queues.settleDead(JOBS_QUEUE, 'redrive', 1))
    const jobs = rig.receive(1)
    if (isEnded) rig.settle(jobs)
  }
  expect(rig.queue.totals!.redrivenFinals).toMatchObject([
    { from: 1, until: 2 },
    { from: 2, until: 3 },
  ])
})

test('a count of final jobs says if the backlog was too long to search', () => {
  const rig = start({}, finalJob())
  const count = () => rig.run(rig.broker.queues.jobs.countFinalJobs(JOBS_QUEUE))
  expect(count()).toEqual({ count: 1, isComplete: true })
  for (let i = 0; i < 7; i++) rig.add(10_000)
  expect(count()).toEqual({ count: 1, isComplete: false })
  // The coordinator knows the delivered ones without a read.
  rig.receive(1)
  rig.fail('reads')
  expect(count()).toEqual({ count: 1, isComplete: false })
})

test('an overdue final job does not overtake a more urgent level, and is delivered once', () => {
  const rig = startUnheld().create('jobs', 3, { priorities: 3 }).put({ order: 'key', merge: true })
  rig.produce('jobs', [finalJob()], { partition: null, jobOptions: { priority: 3 } })
  rig.settle(rig.receive(1), postponeBy(1_000))
  rig.produce('jobs', ['urgent'], { partition: null, jobOptions: { priority: 1 } })
  rig.settle(rig.receive(1), postponeBy(1_000))
  rig.pass(3_000)
  expect([1, 5, 5].map((count) => rig.receive(count).map(({ value }) => value))).toEqual([['urgent'], ['final'], []])
})

test('a final job that died after its deadline does not overtake the deletion of its failure', () => {
  const rig = start(STORED, finalJob())
  kill(rig, 1)
  rejectDeletions(rig, 'p')
  rig.pass(2_000)
  void redrive(rig)
  rig.pass(100)
  expect(rig.receive(1)).toEqual([])
})

test('a redrive deletes a report whose write was still in flight', () => {
  const rig = start({ progress: 'p' }, 'a')
  const { keys } = rig.broker
  const [put, gate] = [keys.put.bind(keys), Promise.withResolvers<void>()]
  spyOn(keys, 'put').mockImplementation((write) => gate.promise.then(() => put(write)))
  kill(rig, 1)
  void redrive(rig)
  rig.pass(100)
  gate.resolve()
  rig.pass(100)
  expect(rig.values('p')).toEqual([expect.stringContaining('90'), ''])
})

test('a former coordinator deletes no progress', () => {
  const rig = start({ progress: 'p' }, 'a')
  kill(rig, 1)
  const { coordinator, queue } = rig
  spyOn(coordinator, 'submit').mockResolvedValue({ kind: 'closing' })
  expect(rig.run(coordinator.progressWriter.deleteReports(coordinator, queue, [{ partition: 0, offset: 0 }]))).toBe(
    false,
  )
  expect(rig.values('p')).not.toContain('')
})
