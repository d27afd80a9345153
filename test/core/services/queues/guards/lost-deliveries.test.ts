// A job whose response was lost uses no attempt, and neither does one of its first `stallsMax` stalls.

import { expect, test } from 'bun:test'
import { CONNECTION_LOST_REASON } from '../../../../../src/core/services/queues/index.ts'
import { decodeDelivery } from '../queue-rig.ts'
import { GuardRig, offsetsOf, RELEASE } from './guard-rig.ts'

const [A, B, C] = ['a', 'b', 'c'].map((letter) => letter.repeat(10))
const ONCE = { attemptsMax: 1, leaseMs: 10_000 }

test('the report of a lost response releases only its jobs, also after a restart', () => {
  const rig = GuardRig.with(ONCE).add(5)
  rig.receive(2, { id: A })
  rig.receive(2, { id: B })
  rig.restart()
  const again = rig.receive(5, { id: C, lostIds: [A] })
  expect([offsetsOf(again), again.map(({ attempt }) => attempt)]).toEqual([
    [0, 1, 4],
    [1, 1, 1],
  ])
  expect(rig.receive(5, { lostIds: [A] })).toEqual([])
})

test('a request that was given up gets no job, whether it is waiting or late', () => {
  const rig = GuardRig.with(ONCE)
  const waiting = rig.receiving(5, { id: A, waitMs: 60_000 })
  rig.pass(100)
  rig.receive(5, { id: C, lostIds: [A, B] })
  rig.add(1)
  expect([decodeDelivery(rig.run(waiting)), rig.receive(5, { id: B })]).toEqual([[], []])
  expect(rig.receive(5)).toMatchObject([{ attempt: 1 }])
})

test.each([0, 1, 3])('a job with one attempt survives %d stalls, and then dies', (stallsMax) => {
  const rig = GuardRig.with({ ...ONCE, stallsMax }).add(1)
  let runCount = 0
  for (; runCount < 10 && rig.receive(1).length > 0; runCount++) rig.pass(11_000)
  expect([runCount, rig.describe().places[0].held.dead]).toEqual([stallsMax + 1, 1])
})

test.each([
  [CONNECTION_LOST_REASON, 1],
  ['the handler has thrown', 0],
])('after the failure "%s", stallsMax allows %d more runs', (reason, count) => {
  const rig = GuardRig.with({ ...ONCE, stallsMax: 1 }).add(1)
  rig.settle(rig.receive(1), { kind: 'nack', delayMs: null, isDead: false, reason })
  expect(rig.receive(1)).toHaveLength(count)
})

test('a stalled job that its worker takes back and releases still has its attempt', () => {
  const rig = GuardRig.with({ ...ONCE, stallsMax: 1 }).add(1)
  const jobs = rig.receive(1)
  rig.pass(11_000)
  rig.settle(jobs, { kind: 'set-visibility', leaseMs: 10_000 })
  rig.settle(jobs, RELEASE)
  expect(rig.restart().receive(1)).toMatchObject([{ attempt: 1 }])
})
