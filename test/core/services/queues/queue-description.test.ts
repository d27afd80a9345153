// Tests the receivers, the delayed count and the job lists of a queue on a virtual clock.

import { describe, expect, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import { type DescribedQueue, JOB_STATES } from '../../../../src/core/services/queues/index.ts'
import { RecordFieldSpans } from '../../../../src/core/storage/record/index.ts'
import type { DelayedProduceSession } from '../../../../src/core/services/schedules/index.ts'
import { SimRandom } from '../../../sim/random.ts'
import { buildProduceRequest } from '../../../support/broker-rig.ts'
import { JOBS_QUEUE, QueueRig } from './queue-rig.ts'

const IDLE_MS = limits.QUEUE_RECEIVER_IDLE_MS
const named = (name: string) => ({ receiver: { name, transport: 'http' } as const })

function describeQueue(rig: QueueRig): DescribedQueue {
  const queue = rig.run(rig.broker.queues.describe(JOBS_QUEUE))
  if ('kind' in queue) throw new Error(queue.kind)
  return queue
}

const receiversOf = (rig: QueueRig): string[] =>
  describeQueue(rig).receivers.active.map(({ name, inFlight }) => `${name} ${inFlight}`)

function startWithJobs(count: number): QueueRig {
  const rig = new QueueRig().start().create('jobs').put({ leaseMs: 3_600_000 })
  rig.produce('jobs', Array.from({ length: count }, String))
  return rig
}

describe('receivers', () => {
  test('lists a receiver while it waits or holds jobs, and for a minute after its last activity', () => {
    const rig = startWithJobs(3)
    const held = rig.receive(2, named('busy'))
    rig.settle(rig.receive(1, named('gone')))
    void rig.receiving(1, { ...named('waiting'), waitMs: 10 * IDLE_MS })
    expect(receiversOf(rig)).toEqual(['busy 2', 'gone 0', 'waiting 0'])
    rig.pass(2 * IDLE_MS)
    expect(receiversOf(rig)).toEqual(['busy 2', 'waiting 0'])
    expect(rig.broker.nowMs() - describeQueue(rig).receivers.active[0].lastActiveAt).toBeGreaterThan(IDLE_MS)
    rig.settle(held)
    expect(receiversOf(rig)).toEqual(['busy 0', 'waiting 0'])
  })

  test('keeps the holder of a long lease while many other leases come and go', () => {
    const rig = startWithJobs(701)
    rig.receive(1, named('slow'))
    for (let i = 0; i < 700; i++) rig.settle(rig.receive(1, named('quick')))
    expect(receiversOf(rig)).toEqual(['quick 0', 'slow 1'])
  })

  test('tracks a limited number of receivers, and forgets the least active ones first', () => {
    const rig = new QueueRig().start().create('jobs').put()
    for (let i = 0; i <= limits.QUEUE_RECEIVERS_MAX; i++) rig.receive(1, named(`r${i}`))
    const receivers = receiversOf(rig)
    expect([receivers.length, receivers[0]]).toEqual([limits.QUEUE_RECEIVERS_MAX, 'r1 0'])
  })

  test('a recreated queue has no receivers', () => {
    const rig = startWithJobs(1)
    rig.receive(1, named('old'))
    rig.run(rig.broker.queues.delete(JOBS_QUEUE))
    expect(receiversOf(rig.put())).toEqual([])
  })
})

describe('unattended queues', () => {
  const isUnattendedAfter = (rig: QueueRig, ms: number): boolean => {
    rig.pass(ms)
    return describeQueue(rig).isUnattended
  }

  test('flags a queue a minute after its last receiver, and not in the first minute after a restart', () => {
    const rig = startWithJobs(2)
    expect(isUnattendedAfter(rig, IDLE_MS + 1_000)).toBe(true)
    rig.settle(rig.receive(1))
    expect([isUnattendedAfter(rig, IDLE_MS - 1_000), isUnattendedAfter(rig, 2_000)]).toEqual([false, true])
    rig.crash()
    expect([isUnattendedAfter(rig, IDLE_MS - 5_000), isUnattendedAfter(rig, 10_000)]).toEqual([false, true])
  })

  test('does not flag a queue until its oldest job is a minute old', () => {
    const rig = new QueueRig().start().create('jobs').put()
    rig.pass(5 * IDLE_MS)
    rig.produce('jobs', ['new'])
    expect([isUnattendedAfter(rig, IDLE_MS - 1_000), isUnattendedAfter(rig, 2_000)]).toEqual([false, true])
  })

  test.each<[string, (rig: QueueRig) => unknown]>([
    ['is paused', (rig) => rig.run(rig.broker.queues.setPaused(JOBS_QUEUE, true))],
    ['has no jobs', (rig) => rig.settle(rig.receive())],
    [
      'has only retrying jobs',
      (rig) => rig.settle(rig.receive(), { kind: 'nack', delayMs: 3_600_000, isDead: false, reason: null }),
    ],
    ['has a job in flight from before a restart', (rig) => [rig.receive(1), rig.restart()]],
  ])('does not flag a queue that %s', (_, prepare) => {
    const rig = startWithJobs(2)
    prepare(rig)
    expect(isUnattendedAfter(rig, IDLE_MS + 5_000)).toBe(false)
  })
})

test('counts few delayed records exactly, and reuses the count of many for a short time', () => {
  const rig = new QueueRig().start().create('jobs').put()
  const countAfterAdding = (count: number): number | null => {
    const session = rig.run(rig.broker.schedules.open(buildProduceRequest('jobs'))) as DelayedProduceSession
    for (let i = 0; i < count; i++) session.add(new RecordFieldSpans(), null, session.nowMs + 600_000)
    rig.run(session.finish())
    return describeQueue(rig).delayedCount
  }
  expect(describeQueue(rig).delayedCount).toBe(0)
  expect([1, 1, 3_998, 1].map(countAfterAdding)).toEqual([1, 2, 4_000, 4_000])
  rig.pass(1_000)
  expect(describeQueue(rig).delayedCount).toBe(4_001)
  rig.pass(600_000)
  expect(describeQueue(rig).delayedCount).toBe(0)
})

test.each([1, 2, 3, 4])(
  'the pages of each state list exactly the jobs that the description counts (seed %d)',
  (seed) => {
    const random = new SimRandom(seed, 'jobs')
    const rig = new QueueRig().start().create('jobs', 2)
    rig.put({ leaseMs: 3_600_000, order: seed % 2 === 0 ? 'key' : 'none', tags: seed > 2 ? ['a'] : [] })
    const unfinished = new Set<string>()
    for (let batch = 0; batch < 6; batch++) {
      const records = Array.from({ length: 150 }, (_, i) => {
        const tags = [random.chance(0.8) ? 'a' : 'b']
        if (seed <= 2 || tags[0] === 'a') unfinished.add(`v${batch}.${i}`)
        return { value: `v${batch}.${i}`, key: random.chance(0.7) ? 'hot' : `k${random.int(0, 200)}`, tags }
      })
      rig.produce('jobs', records)
    }
    for (const job of rig.receive(120)) {
      const fate = random.pick(['ack', 'release', 'retry', 'dead', 'keep'] as const)
      if (fate === 'ack') unfinished.delete(job.value)
      if (fate === 'ack' || fate === 'release') rig.settle([job], { kind: fate })
      else if (fate !== 'keep')
        rig.settle([job], { kind: 'nack', delayMs: 3_600_000, isDead: fate === 'dead', reason: fate })
    }
    const list = (state: (typeof JOB_STATES)[number], text?: string): string[] => {
      const jobs: string[] = []
      for (let from: { partition: number; offset: number } | null = { partition: 0, offset: 0 }; from !== null;) {
        const limit = random.int(1, 200)
        const page = rig.run(rig.broker.queues.jobs.list({ ...JOBS_QUEUE, state, from, limit, ...(text && { text }) }))
        if ('kind' in page) throw new Error(page.kind)
        const found = page.parts.flatMap(({ partition, jobs }) =>
          Array.from(jobs.keys(), (offset) => stored[partition][offset].value),
        )
        expect(found.length).toBeLessThanOrEqual(limit)
        jobs.push(...found)
        from = page.next
      }
      return jobs
    }
    const stored = rig.records('jobs')
    const lists = JOB_STATES.map((state) => list(state))
    const { places } = describeQueue(rig)
    const total = (countOf: (place: (typeof places)[number]) => number): number =>
      places.reduce((sum, place) => sum + countOf(place), 0)
    expect(lists.map(({ length }) => length)).toEqual([
      total(({ backlog, held }) => backlog! + held.ready),
      total(({ held }) => held.leased),
      total(({ held }) => held.waiting),
      total(({ held }) => held.dead),
    ])
    expect(lists.flat().sort()).toEqual([...unfinished].sort())
    expect(list('waiting', 'V3.1')).toEqual(lists[0].filter((value) => value.includes('v3.1')))
  },
)
