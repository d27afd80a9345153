// Tests cancellations whose lookup fails or is overtaken.

import { afterEach, expect, mock, spyOn, test } from 'bun:test'
import * as groups from '../../../../../src/core/services/groups/index.ts'
import { JobResultWriter } from '../../../../../src/core/services/queues/results/job-result-writer.ts'
import { countCancelled } from '../../../../../src/core/services/queues/index.ts'
import type { JobCancelRequest } from '../../../../../src/core/services/queues/requests.ts'
import type { DelayedProduceSession } from '../../../../../src/core/services/schedules/index.ts'
import { RecordFieldSpans, setRecordHeaders } from '../../../../../src/core/storage/record/index.ts'
import { buildProduceRequest } from '../../../../support/broker-rig.ts'
import { JOBS_QUEUE } from '../queue-rig.ts'
import { GuardRig, offsetsOf } from './guard-rig.ts'

afterEach(() => mock.restore())

const NOT_FOUND = { job: null, isCancelled: false }
const at = (offset: number, partition = 0) => ({ partition, offset })
const cancel = (rig: GuardRig, job: JobCancelRequest['job']) =>
  rig.run(rig.broker.queues.cancel({ ...JOBS_QUEUE, job }))

/** Sends a job with the id `j` for each delay. */
function send(rig: GuardRig, ...delaysMs: number[]): GuardRig {
  for (const delayMs of delaysMs) {
    const record = Object.assign(new RecordFieldSpans(), { tags: ['a'] })
    setRecordHeaders(record, [['job-id', 'j']])
    const session = rig.run(rig.broker.schedules.open(buildProduceRequest('jobs'))) as DelayedProduceSession
    session.add(record, null, session.nowMs + delayMs)
    rig.run(session.finish())
    rig.pass(500)
  }
  return rig
}

test('a position cancels only a job of the queue, and counts once', () => {
  const rig = send(GuardRig.with({ tags: ['a'] }), 1, 1, 1).add(1)
  rig.settle(rig.receive(1))
  expect([at(3), at(4), at(0, 1)].map((job) => cancel(rig, job))).toEqual(Array(3).fill(NOT_FOUND))
  const results = [0, 2, 2].map((offset) => cancel(rig, at(offset)))
  expect(results).toMatchObject([false, true, true].map((isCancelled) => ({ isCancelled })))
  expect([results.map(countCancelled as () => number), offsetsOf(rig.receive(9))]).toEqual([[0, 1, 0], [1]])
})

test.each(['reads', 'bounds'] as const)(
  'while %s fail, no other job is cancelled in place of an unread one',
  (what) => {
    const rig = send(GuardRig.with(), 1)
    rig.receive(1)
    send(rig, 1, 60_000).fail(what)
    expect([at(1), { id: 'j' }].map((job) => cancel(rig, job))).toMatchObject([
      { kind: 'unreadable' },
      { kind: 'unreadable' },
    ])
  },
)

test('a cancellation does not reach a queue that has replaced its own during the search', () => {
  const rig = send(GuardRig.with(), 1)
  const { queues } = rig.broker
  rig.duringNextRead(async () => {
    await queues.delete(JOBS_QUEUE)
    await queues.put({ ...JOBS_QUEUE, settings: {}, deadLetterIfNew: null, from: { kind: 'earliest' } })
  })
  expect([cancel(rig, at(0)), offsetsOf(rig.receive(9))]).toEqual([{ kind: 'coordinator-loading' }, [0]])
})

test('cancelling all counts each job once', () => {
  const rig = send(GuardRig.with(), 1, 1, 1, 9_000, 9_000)
  rig.settle(rig.receive(1))
  const results = [1, 2].map(() => cancel(rig, { id: 'j', all: true }))
  expect(results).toMatchObject([4, 0].map((count) => ({ count, isCancelled: true })))
  rig.pass(10_000)
  expect([cancel(rig, at(3)), rig.receive(9)]).toEqual([
    { job: { ...at(3), state: 'finished' }, isCancelled: true },
    [],
  ])
})

test.each([1, 60_000])(
  'a job with the delay %d has its result once it is cancelled, and one that has run keeps its own',
  (delayMs) => {
    const rig = send(GuardRig.with().create('results', 1, { keyIndex: 'on' }).put({ results: 'results' }), delayMs)
    const find = () => rig.run(rig.broker.queues.jobs.find({ ...JOBS_QUEUE, id: 'j' }))
    expect([cancel(rig, { id: 'j' }), find()]).toMatchObject([
      { isCancelled: true },
      { result: { text: expect.stringContaining('cancelled') } },
    ])
    rig.settle(send(rig, 1).receive(1))
    expect([cancel(rig, { id: 'j' }), find()]).toMatchObject([
      { isCancelled: false },
      { result: { text: expect.stringContaining('completed') } },
    ])
  },
)

test.each(['refuses', 'hangs'])('while the coordinator of delayed jobs %s, no answer is guessed', (fault) => {
  const rig = send(GuardRig.with(), 1, 60_000)
  rig.broker.schedules.serveJobs = () =>
    fault === 'hangs' ? new Promise(() => {}) : Promise.resolve({ kind: 'coordinator-loading' })
  expect([{ id: 'j' }, { id: 'other' }, { id: 'j', all: true }].map((job) => cancel(rig, job))).toMatchObject(
    Array(3).fill({ kind: 'unreadable' }),
  )
})

test('a job that moves after its lookup is looked up again', () => {
  const rig = send(GuardRig.with(), 60_000)
  const { schedules } = rig.broker
  const serve = schedules.serveJobs.bind(schedules)
  let moves = 1
  schedules.serveJobs = (command) => {
    const hasMoved = command.kind === 'cancel-delayed-jobs' && moves-- > 0
    return hasMoved ? Promise.resolve({ kind: 'delayed-jobs-cancelled', places: [] }) : serve(command)
  }
  expect(cancel(rig, { id: 'j' })).toMatchObject({ isCancelled: true })
})

test.each([
  [{ kind: 'too-many-scheduled' }, { kind: 'too-many-cancelled', isDelayed: true }],
  [{ kind: 'no-space' }, { kind: 'no-space' }],
  [{ kind: 'closing' }, { kind: 'unknown-outcome' }],
  [{ kind: 'delayed-jobs-cancelled', places: [] }, { kind: 'unreadable' }],
])('a delayed job is not reported as cancelled after the reply %j', (reply, expected) => {
  const rig = send(GuardRig.with(), 60_000)
  const { schedules } = rig.broker
  const serve = schedules.serveJobs.bind(schedules)
  schedules.serveJobs = (command) =>
    command.kind === 'cancel-delayed-jobs' ? Promise.resolve(reply as never) : serve(command)
  expect([false, true].map((all) => cancel(rig, { id: 'j', all }))).toMatchObject([expected, expected])
})

/** Answers the cancellations of the job at `offset` in place of the state machine. */
function refuse(rig: GuardRig, offset: number, kind: string): void {
  const submit = rig.coordinator.submit.bind(rig.coordinator)
  spyOn(rig.coordinator, 'submit').mockImplementation((command) =>
    command.kind === 'cancel' && command.offset === offset ? Promise.resolve({ kind } as never) : submit(command),
  )
}

test.each([
  ['no-space', 'no-space', 'unknown-outcome'],
  ['moved', 'unreadable', 'unreadable'],
])('the refusal %s is reported as %s, or as %s once something has changed', (refusal, untouched, changed) => {
  const rig = send(GuardRig.with().create('results', 1, { keyIndex: 'on' }), 1, 1)
  refuse(rig, 1, refusal)
  const all = { id: 'j', all: true }
  const answers = [
    cancel(rig, at(1)),
    cancel(rig, all),
    cancel(rig, all),
    cancel(rig.put({ results: 'results' }), at(1)),
  ]
  expect(answers).toEqual([untouched, changed, untouched, changed].map((kind) => expect.objectContaining({ kind })))
})

test('a job whose result has just been stored is not cancelled, and a failed result is not hidden', () => {
  const rig = send(GuardRig.with().create('results', 1, { keyIndex: 'on' }).put({ results: 'results' }), 60_000).add(1)
  spyOn(JobResultWriter.prototype, 'storeCancellation').mockResolvedValue(false)
  spyOn(JobResultWriter.prototype, 'storeDelayedCancellation').mockResolvedValue({ kind: 'no-space' })
  expect([cancel(rig, at(0)), cancel(rig, { id: 'j' })]).toMatchObject([
    { isCancelled: false },
    { kind: 'unknown-outcome' },
  ])
})

test('a cancellation starts again after a rewind, and needs no read for a job that the queue knows', () => {
  const rig = GuardRig.with().add(1)
  rig.receive()
  spyOn(rig.coordinator, 'rewindIfTruncated').mockResolvedValue('intact').mockResolvedValueOnce('rewound')
  rig.fail('reads')
  expect([cancel(rig, at(0)), cancel(rig, at(0))]).toMatchObject([{ isCancelled: true }, { isCancelled: true }])
})

test('a job that may wait behind an open transaction is not reported as missing or finished', () => {
  const rig = send(GuardRig.with(), 1)
  spyOn(groups, 'fetchOffsetBounds').mockResolvedValue({ visibleEnd: 2, nextOffset: 3, highWatermark: 4 } as never)
  expect([2, 3, 4].map((offset) => cancel(rig, at(offset)))).toEqual([NOT_FOUND, { kind: 'job-hidden' }, NOT_FOUND])
})

test('a retry is judged by a known earlier job, or by the current time, if its own job cannot be read', () => {
  const rig = GuardRig.with({}, { retentionMs: 100_000 }).add(4).restart(50_000)
  const isLate = (delayMs: number, receipts = [jobs.shift()!]): boolean => {
    const settlement = { kind: 'postpone', delayMs } as const
    const reply = rig.run(rig.broker.queues.settle({ ...JOBS_QUEUE, receipts, settlement }))
    return 'isLate' in reply && reply.isLate === true
  }
  const { host } = rig
  const jobs = rig.receive()
  expect(isLate(10_000)).toBe(false)
  rig.fail('reads', host)
  expect(isLate(10_000)).toBe(false)
  expect(spyOn(host, 'positionIn')).not.toHaveBeenCalled()
  expect([isLate(70_000), isLate(110_000)]).toEqual([false, true])
})
