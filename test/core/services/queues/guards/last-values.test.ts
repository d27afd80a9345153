// With `mergeKeepsLast`, the value that a key has run last is the one that was sent last.

import { expect, test } from 'bun:test'
import { SimRandom } from '../../../../sim/random.ts'
import { JOBS_QUEUE } from '../queue-rig.ts'
import { GuardRig, REJECT } from './guard-rig.ts'

const SETTINGS = { order: 'key', merge: true, mergeKeepsLast: true, backoffMs: [0], attemptsMax: 0 } as const

function send(rig: GuardRig, ...values: string[]): GuardRig {
  rig.produce(
    'jobs',
    values.map((value) => ({ key: 'k', value })),
  )
  return rig
}

function drain(rig: GuardRig): string[] {
  const values: string[] = []
  for (let jobs; (jobs = rig.receive(1, { waitMs: 100 })).length > 0; rig.settle(jobs)) values.push(jobs[0].value)
  return values
}

test.each([
  [
    ['v2', 'v3', 'v4'],
    ['v2', 'v4'],
  ],
  [['v2', 'v3', 'v2'], ['v2']],
  [
    ['v2', 'v2', 'v3'],
    ['v2', 'v3'],
  ],
  [Array.from({ length: 5_000 }, (_, n) => `${n}`), ['0', '4999']],
])('the jobs that are sent during a run take at most two runs %#', (sent, run) => {
  const rig = send(GuardRig.with(SETTINGS), 'v1')
  const running = rig.receive(1)
  send(rig, ...sent).settle(running)
  expect(drain(rig)).toEqual(run)
})

test('the value of a run covers nothing once another value has been delivered', () => {
  const rig = send(GuardRig.with(SETTINGS), 'b')
  rig.settle(rig.receive(1), REJECT)
  send(rig, 'a', 'a').settle(rig.receive(1))
  rig.run(rig.broker.queues.settleDead(JOBS_QUEUE, 'redrive', 1))
  send(rig, 'a')
  expect(drain(rig).at(-1)).toBe('a')
})

test.each([false, true])('each key ends with its last value, in random histories with fair=%p', (fair) => {
  for (let seed = 1; seed <= 10; seed++) {
    const random = new SimRandom(seed, 'last values')
    const rig = GuardRig.with({ ...SETTINGS, fair })
    const [sent, ran] = [new Map<string, string>(), new Map<string, string>()]
    const work = (failsOften: boolean): number => {
      const jobs = rig.receive(random.int(1, 3), { waitMs: 10 })
      for (const job of jobs) {
        const fails = failsOften && random.chance(0.3)
        rig.settle([job], fails ? { ...REJECT, isDead: false } : { kind: 'ack' })
        ran.set(job.value[0], fails ? 'broken' : job.value)
      }
      return jobs.length
    }
    for (let step = 0; step < 20; step++) {
      const values = Array.from({ length: random.pick([1, 3, 300]) }, () => random.pick(['a', 'b']) + random.int(1, 2))
      rig.produce(
        'jobs',
        values.map((value) => ({ key: value[0], value })),
      )
      for (const value of values) sent.set(value[0], value)
      for (let turn = random.int(0, 4); turn > 0; turn--) work(true)
    }
    while (work(false) > 0);
    expect(ran, `seed ${seed}`).toEqual(sent)
  }
})

test('mergeKeepsLast requires merge, but does not prevent its end', () => {
  expect(() => GuardRig.with({ ...SETTINGS, merge: false })).toThrow('not-merging')
  expect(drain(send(GuardRig.with(SETTINGS).put({ merge: false }), 'a', 'b', 'c'))).toEqual(['a', 'b', 'c'])
})

test('mergeKeepsLast ends with merge, so that the settings of a queue are valid for a new one', () => {
  const rig = GuardRig.with(SETTINGS).put({ merge: false })
  expect(rig.run(rig.broker.queues.describe(JOBS_QUEUE))).toMatchObject({ settings: { mergeKeepsLast: false } })
})
