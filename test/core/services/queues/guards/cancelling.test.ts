// Tests cancellations whose search fails, continues or is overtaken.

import { afterEach, expect, mock, test } from 'bun:test'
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
      { ...NOT_FOUND, before: [{ partition: 0 }] },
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

test('cancelling all counts each job once, and its continuation takes only older records', () => {
  const rig = send(GuardRig.with(), 1, 1, 1, 9_000, 9_000)
  rig.settle(rig.receive(1))
  const results = [{ before: [at(2)] }, {}, {}].map((more) => cancel(rig, { id: 'j', all: true, ...more }))
  expect(results).toMatchObject([1, 3, 0].map((count) => ({ count, isCancelled: true })))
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
    const find = () => rig.run(rig.broker.queues.findJob({ ...JOBS_QUEUE, id: 'j' }))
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

test('without the coordinator of delayed jobs, a waiting job is cancelled, but no answer is guessed', () => {
  const rig = send(GuardRig.with(), 1, 60_000)
  rig.broker.schedules.serveJobs = () => Promise.resolve({ kind: 'coordinator-loading' })
  const startMs = rig.broker.nowMs()
  expect([cancel(rig, { id: 'j' }), rig.broker.nowMs() - startMs < 1_000]).toMatchObject([{ isCancelled: true }, true])
  expect([{ id: 'j' }, { id: 'other' }, { id: 'j', all: true }].map((job) => cancel(rig, job))).toMatchObject(
    Array(3).fill({ kind: 'unreadable' }),
  )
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
