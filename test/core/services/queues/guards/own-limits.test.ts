// How the coordinator applies the attempts and backoffs of single jobs, and how long it remembers them.

import { expect, test } from 'bun:test'
import type { JobOptions } from '../../../../../src/core/foundation/base/index.ts'
import { JobLimits } from '../../../../../src/core/services/queues/machine/state/job-limits.ts'
import { GuardRig, offsetsOf, REJECT } from './guard-rig.ts'

const FAIL = { kind: 'nack', delayMs: null, isDead: false, reason: 'down' } as const

function send(rig: GuardRig, jobOptions: JobOptions, count = 1): GuardRig {
  rig.produce('jobs', Array(count).fill('job'), { jobOptions })
  return rig
}

test.each<[JobOptions, number, string]>([
  [{ attemptsMax: 2 }, 3, '-L'],
  [{ attemptsMax: 4 }, 3, '---L'],
  [{ attemptsMax: 2 }, 0, '-L'],
  [{ backoffMs: [0] }, 3, '--L'],
  [{ backoffMs: [0] }, 0, '-----'],
  [{}, 0, '-----'],
])(
  'a job with %j in a queue with %d attempts is delivered as %s, where L is its last attempt',
  (own, attemptsMax, runs) => {
    const rig = send(GuardRig.with({ attemptsMax, backoffMs: [0] }), own)
    let seen = ''
    while (seen.length < 5 && rig.describe().places[0].held.dead === 0) {
      const delivery = rig.run(rig.receiving(1))
      if (delivery.kind !== 'delivery') throw new Error(delivery.kind)
      const [{ lease, lastAttempts }] = delivery.parts
      seen += lastAttempts === undefined ? '-' : 'L'
      rig.settle([{ partition: 0, offset: 0, lease }], FAIL)
    }
    expect(seen).toBe(runs)
  },
)

test.each(['failure', 'expired lease'])('after one %s of several jobs, each has its own limit and backoff', (how) => {
  const rig = GuardRig.with({ attemptsMax: 5, backoffMs: [600_000], leaseMs: 1_000, redeliverAlone: false })
  for (const own of [{ attemptsMax: 1 }, { backoffMs: [0] }, { attemptsMax: 3 }, {}]) send(rig, own)
  const jobs = rig.receive(4)
  if (how === 'failure') rig.settle(jobs, FAIL)
  else rig.pass(1_500)
  expect(rig.describe().places[0].held.dead).toBe(1)
  expect(offsetsOf(rig.receive(4))).toEqual([1])
})

test('a job whose last failure was counted after a restart is not delivered again', () => {
  const rig = send(send(GuardRig.with({ backoffMs: [0] }), { attemptsMax: 1 }), { attemptsMax: 2 })
  const jobs = rig.receive(2)
  rig.restart().settle(jobs, FAIL)
  expect([offsetsOf(rig.receive(2)), rig.describe().places[0].held.dead]).toEqual([[1], 1])
})

test("a job that has crashed its worker gets its last attempt alone, although the queue's limit is far", () => {
  const rig = send(GuardRig.with({ attemptsMax: 10, backoffMs: [0], leaseMs: 1_000 }), { attemptsMax: 2 }, 2)
  rig.receive(2)
  rig.pass(1_500)
  expect(rig.receive(2)).toHaveLength(1)
})

test('forgets the limits of finished and dead jobs, and keeps those of a running one', () => {
  const rig = send(GuardRig.with(), { attemptsMax: 1 }, 2_100)
  rig.receive(1)
  rig.settle(rig.receive(1), REJECT)
  for (let jobs; (jobs = rig.receive(1_000)).length > 0;) rig.settle(jobs)
  expect([0, 1, 2].map((offset) => rig.queue.jobLimits.get(0, offset)?.attemptsMax)).toEqual([1, undefined, undefined])
})

test('a job without limits does not get those of a lost job at its offset', () => {
  const limits = new JobLimits(() => true)
  limits.note(0, 7, { attemptsMax: 1 })
  limits.note(0, 7, null)
  expect([limits.get(0, 7), limits.isEmpty]).toEqual([undefined, true])
})

test('keeps the limits of the newest 100,000 jobs, and sweeps again only after it has grown', () => {
  let checks = 0
  const limits = new JobLimits(() => ++checks > 0)
  for (let offset = 0; offset <= 100_000; offset++) limits.note(0, offset, { attemptsMax: 1 })
  limits.sweep()
  limits.sweep()
  expect([limits.get(0, 0), limits.get(0, 1)?.attemptsMax, checks]).toEqual([undefined, 1, 100_000])
})
