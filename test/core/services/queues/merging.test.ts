// A merging queue runs a backlog once for each key, and never misses a change. `test/sim/queue/merging.ts` has the oracle,
// and `guards/merging.test.ts` the cases in which a job must run.

import { expect, test } from 'bun:test'
import type { QueueSettings } from '../../../../src/core/services/queues/index.ts'
import { simulateMerging } from '../../../sim/queue/merging.ts'
import { PushRig } from './push-rig.ts'
import { JOBS_QUEUE, QueueRig } from './queue-rig.ts'

const MERGE = { order: 'key', merge: true, mergeKeepsLast: false } as const
const start = (settings: Partial<QueueSettings> = {}) =>
  new QueueRig()
    .start()
    .create('jobs')
    .put({ ...MERGE, ...settings })

/** Acknowledges every job, and returns the values of those that have run. */
function drain(rig: QueueRig, recordsMax = 1, waitMs = 0): string[] {
  const values: string[] = []
  for (let jobs; (jobs = rig.receive(recordsMax, { waitMs })).length > 0; rig.settle(jobs))
    values.push(...jobs.map(({ value }) => value))
  return values
}

test.each([1, 2, 3, 4, 5, 6])(
  'only covered jobs are merged with seed %d',
  (seed) => {
    expect(simulateMerging(seed)).toBeGreaterThan(0)
  },
  60_000,
)

test.each([
  [1, {}],
  [50, {}],
  [10, { fair: true }],
])(
  'a stored backlog runs once for each key, with %d jobs per receive and %j',
  (recordsMax, settings) => {
    const rig = start(settings).add(10_000, (i) => `k${i % 50}`)
    expect(drain(rig, recordsMax)).toHaveLength(50)
    expect(rig.describe().totals).toMatchObject({ completed: 10_000, merged: 9_950 })
  },
  60_000,
)

test('covered jobs use no tokens', () => {
  const rig = start({ ratePerS: 1 }).add(40, (i) => `k${i % 5}`)
  const startedAt = rig.clock.now()
  expect(drain(rig, 1, 1_500)).toHaveLength(5)
  expect(rig.clock.now() - startedAt).toBeLessThan(7_000)
})

test('a push queue sends one request for each key', () => {
  const push = new PushRig()
  push.rig.add(300, (i) => `k${i % 3}`)
  push.put({}, MERGE)
  push.rig.pass(5_000)
  expect([push.sent.length, push.rig.describe().totals!.completed]).toEqual([3, 300])
})

test('merging needs key order', () => {
  const put = (rig: QueueRig, settings: Partial<QueueSettings>) =>
    rig.run(rig.broker.queues.put({ ...JOBS_QUEUE, settings, deadLetterIfNew: null, from: { kind: 'earliest' } }))
  expect(put(new QueueRig().start().create('jobs'), { merge: true })).toMatchObject({ kind: 'merge-conflict' })
  const rig = start()
  expect(rig.run(rig.broker.queues.setOrder(JOBS_QUEUE, 'none'))).toMatchObject({ kind: 'order-fixed', why: 'merge' })
})
