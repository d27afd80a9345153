// Tests job results on a broker with virtual time: the ways to die, redrives, delayed jobs, pushing and outages.

import { expect, test } from 'bun:test'
import { JOB_ID_HEADER, limits } from '../../../src/core/base/index.ts'
import { RecordFieldSpans, setRecordHeaders } from '../../../src/core/record/index.ts'
import type { DelayedProduceSession } from '../../../src/core/schedules/index.ts'
import { buildProduceRequest } from '../../support/broker-rig.ts'
import { PushRig } from './push-rig.ts'
import { JOBS_QUEUE, QueueRig } from './queue-rig.ts'

const INDEXED = { keyIndex: 'on' } as const
const REJECT = { kind: 'nack', delayMs: null, isDead: true, reason: 'rejected' } as const
const encoder = new TextEncoder()

function start(settings: Parameters<QueueRig['put']>[0] = {}): QueueRig {
  const rig = new QueueRig({ settings: { budgets: { queueStateBytesMax: 0 } } })
    .start()
    .create('jobs')
    .create('out', 1, INDEXED)
  return rig.put({ results: 'out', ...settings })
}

function jobOf(id: string, ttlMs = 0): RecordFieldSpans {
  const record = Object.assign(new RecordFieldSpans(), { value: encoder.encode('job'), valueEnd: 3, ttlMs })
  setRecordHeaders(record, [[JOB_ID_HEADER, id]])
  return record
}

function add(rig: QueueRig, ...jobs: RecordFieldSpans[]): void {
  const session = rig.open('jobs')
  for (const job of jobs) session.add(job, job.value, 0, job.valueEnd)
  expect(rig.run(session.finish()).refusal).toBeNull()
}

const resultsOf = (rig: QueueRig): unknown[] => rig.records('out')[0].map(({ key, value }) => [key, JSON.parse(value)])
const completed = (id: string, value: unknown): unknown => [`jobs:q:${id}`, { status: 'completed', value }]
const failed = (id: string, reason: string, attempts = 1): unknown => [
  `jobs:q:${id}`,
  { status: 'failed', reason, attempts },
]

test.each([null, 'letters'])('every way to die stores a failure if the dead-letter topic is %p', (deadLetter) => {
  const rig = start({ deadLetter, attemptsMax: 1, leaseMs: 1_000, deadLetterExpired: true })
  add(rig, jobOf('ttl', 1), jobOf('reject'), jobOf('attempts'), jobOf('ended'), jobOf('lease'))
  rig.pass(10)
  const [reject, attempts, ended] = rig.receive()
  rig.settle([reject], REJECT)
  rig.settle([attempts], { ...REJECT, isDead: false })
  rig.settle([ended], { kind: 'set-visibility', leaseMs: 0 })
  rig.pass(5_000)
  expect(resultsOf(rig)).toEqual([
    failed('ttl', 'the ttl of the record expired', 0),
    failed('reject', 'rejected'),
    failed('attempts', 'rejected'),
    failed('ended', 'the receiver ended the lease'),
    failed('lease', 'the lease expired'),
  ])
  expect(rig.states()[0]).toEndWith('dead 5')
  if (deadLetter !== null) expect(rig.values(deadLetter)).toHaveLength(5)
})

test('a redriven job keeps its failure, unless its key was deleted', () => {
  const rig = start()
  add(rig, jobOf('kept'), jobOf('deleted'))
  rig.settle(rig.receive(), REJECT)
  rig.pass(1_000)
  rig.produce('out', [{ key: 'jobs:q:deleted', value: '0', isTombstone: true }])
  rig.run(rig.broker.queues.settleDead(JOBS_QUEUE, 'redrive', Infinity))
  expect(rig.settle(rig.receive(), { kind: 'ack', values: ['1', '2'] })).toEqual([])
  expect(rig.records('out')[0].filter(({ key }) => key === 'jobs:q:kept')).toHaveLength(1)
  expect(rig.values('out').at(-1)).toBe('{"status":"completed","value":2}')
})

test('a stale receipt stores nothing, and the acknowledgement of a purged job is not confirmed', () => {
  const rig = start({ leaseMs: 1_000, backoffMs: [0] })
  add(rig, jobOf('a'))
  const stale = rig.receive()
  rig.pass(2_000)
  const current = rig.receive()
  expect(rig.settle(stale, { kind: 'ack', values: ['1'] })).toEqual([0])
  rig.run(rig.broker.queues.purge(JOBS_QUEUE))
  expect(rig.settle(current, { kind: 'ack', values: ['2'] })).toEqual([0])
  expect(resultsOf(rig)).toEqual([])
})

test.each([
  ['before its job is delivered again', {}, false, [], completed('a', 'slow')],
  ['after its job is delivered again', {}, true, [0], completed('a', 'second')],
  ['after the last attempt', { attemptsMax: 1 }, false, [0], failed('a', 'the lease expired')],
])('a job has one result if a slow worker acknowledges an expired lease %s', (_, more, isTaken, lost, result) => {
  const rig = start({ leaseMs: 1_000, backoffMs: [0], deadLetter: null, ...more })
  add(rig, jobOf('a'))
  const slow = rig.receive()
  rig.pass(5_000)
  const second = isTaken ? rig.receive() : []
  expect(rig.settle(slow, { kind: 'ack', values: ['"slow"'] })).toEqual(lost)
  if (isTaken) expect(rig.settle(second, { kind: 'ack', values: ['"second"'] })).toEqual([])
  rig.settle(slow, { kind: 'ack', values: ['"retry"'] })
  rig.pass(5_000)
  expect([resultsOf(rig), rig.receive()]).toEqual([[result], []])
})

test('an acknowledgement can be repeated after deleteDone has deleted its job', () => {
  const rig = start({ deleteDone: true })
  add(rig, jobOf('a'))
  const receipts = rig.receive()
  rig.settle(receipts, { kind: 'ack', values: ['1'] })
  rig.pass(10_000)
  expect(rig.values('jobs')).toEqual([])
  expect(rig.settle(receipts, { kind: 'ack', values: ['2'] })).toEqual([])
  expect(resultsOf(rig)).toEqual([completed('a', 1)])
})

test('a debounced job has the id of its last change, and an unusable id gives way to the position', () => {
  const rig = start()
  for (const id of ['replaced', 'last']) {
    const session = rig.run(rig.broker.schedules.open(buildProduceRequest('jobs'))) as DelayedProduceSession
    session.add(jobOf(id), null, session.nowMs + 1_000, 1_000, { id: 'user', deadline: session.nowMs + 5_000 })
    rig.run(session.finish())
  }
  rig.pass(2_000)
  add(rig, jobOf('x'.repeat(limits.JOB_ID_CHARS_MAX + 1)))
  rig.settle(rig.receive())
  expect(rig.records('out')[0].map(({ key }) => key)).toEqual([
    'jobs:q:last',
    expect.stringMatching(/^jobs:q:0-1-\d+$/),
  ])
})

test('while the results topic has no index, the queue delivers nothing and keeps its dead job, even over a restart', () => {
  const rig = start({ keepDead: false })
  add(rig, jobOf('dead'), jobOf('later'))
  const receipts = rig.receive(1)
  rig.submit({ kind: 'alter-topic', name: 'out', config: { keyIndex: 'off' } })
  rig.settle(receipts, REJECT)
  rig.restart().pass(30_000)
  expect(rig.receive(10, { waitMs: 5_000 })).toEqual([])
  expect(rig.run(rig.broker.queues.delete(JOBS_QUEUE)).kind).toBe('uncopied')
  const [view] = rig.broker.queues.localQueues()
  expect(rig.broker.queues.resultsObstacleOf(view)).toBe('the results topic has no key index')
  const receiving = rig.receiving(10, { waitMs: 30_000 })
  rig.submit({ kind: 'alter-topic', name: 'out', config: INDEXED })
  expect(rig.run(receiving)).toMatchObject({ parts: [{ partition: 0 }] })
  rig.pass(5_000)
  expect([resultsOf(rig), rig.broker.queues.resultsObstacleOf(view)]).toEqual([[failed('dead', 'rejected')], null])
})

test('more expired jobs than a queue can keep all get a failure', () => {
  const rig = start({ deadLetter: null, deadLetterExpired: true })
  const count = limits.QUEUE_HELD_MAX / 2 + 100
  add(rig, ...Array.from({ length: count }, (_, i) => jobOf(String(i), 1)))
  rig.pass(10)
  rig.receive(10, { waitMs: 30_000 })
  expect(rig.values('out')).toHaveLength(count)
  expect(rig.states()[0]).toEndWith(`dead ${limits.QUEUE_HELD_MAX / 2}`)
})

test('a pushed job stores a result without a value', () => {
  const pushing = new PushRig()
  pushing.rig.create('out', 1, INDEXED)
  pushing.put({}, { results: 'out' })
  add(pushing.rig, jobOf('a'))
  pushing.rig.pass(1_000)
  expect(resultsOf(pushing.rig)).toEqual([completed('a', null)])
})
