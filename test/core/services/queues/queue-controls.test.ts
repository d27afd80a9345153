// Tests a queue's pause, rate and in-flight limits, its totals and its deferred keys on a virtual clock.

import { describe, expect, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import type { DescribedQueue, QueueSettings } from '../../../../src/core/services/queues/index.ts'
import { SimRandom } from '../../../sim/random.ts'
import { decodeDelivery, JOBS_QUEUE, QueueRig } from './queue-rig.ts'

const NACK = { kind: 'nack', delayMs: 0, isDead: false, reason: null } as const

function startWithJobs(count: number, settings: Partial<QueueSettings>): QueueRig {
  const rig = new QueueRig().start().create('jobs').put(settings)
  rig.produce(
    'jobs',
    Array.from({ length: count }, (_, n) => `${n}`),
  )
  return rig
}

function describeQueue(rig: QueueRig): DescribedQueue {
  const queue = rig.run(rig.broker.queues.describe(JOBS_QUEUE))
  if ('kind' in queue) throw new Error(queue.kind)
  return queue
}

describe('queue limits', () => {
  test('a paused queue stays paused after a crash, and resuming it wakes a waiting receiver', () => {
    const rig = startWithJobs(2, {})
    rig.run(rig.broker.queues.setPaused(JOBS_QUEUE, true))
    expect(rig.crash().receive(10, { waitMs: 1_000 })).toEqual([])
    const waiting = rig.receiving(10, { waitMs: 60_000 })
    rig.pass(1_000)
    const resumedAt = rig.broker.monotonicMs()
    rig.run(rig.broker.queues.setPaused(JOBS_QUEUE, false))
    expect(decodeDelivery(rig.run(waiting))).toHaveLength(2)
    expect(rig.broker.monotonicMs() - resumedAt).toBeLessThan(1_000)
  })

  test('a pause until a given time survives a crash and a restart, and ends at that time', () => {
    const rig = startWithJobs(1, {})
    const until = rig.broker.nowMs() + 600_000
    rig.run(rig.broker.queues.setPaused(JOBS_QUEUE, true, until))
    rig.crash().pass(200_000)
    expect(describeQueue(rig.restart()).settings).toMatchObject({ paused: true, pausedUntil: until })
    expect(rig.receive(1, { waitMs: 900_000 })).toHaveLength(1)
    expect(rig.broker.nowMs() - until).toBeWithin(0, 1_000)
    expect(describeQueue(rig.crash()).settings).toMatchObject({ paused: false, pausedUntil: null })
  })

  test('a pause ends on start if its time passed while the broker was stopped', () => {
    const rig = startWithJobs(1, {})
    rig.run(rig.broker.queues.setPaused(JOBS_QUEUE, true, rig.broker.nowMs() + 3_600_000))
    rig.clock.wallOffsetMs += 7_200_000
    expect(rig.restart().receive(1, { waitMs: 1_000 })).toHaveLength(1)
  })

  test.each([undefined, 600_000])('a later pause of %p ms replaces the end of an earlier pause', (forMs) => {
    const rig = startWithJobs(1, {})
    const { queues } = rig.broker
    rig.run(queues.setPaused(JOBS_QUEUE, true, rig.broker.nowMs() + 1_000))
    rig.run(queues.setPaused(JOBS_QUEUE, true, forMs && rig.broker.nowMs() + forMs))
    expect(rig.receive(1, { waitMs: 300_000 })).toEqual([])
  })

  test.each([0.5, 20, 100])(
    'a rate limit of %d records per second applies to the combined deliveries to ten receivers',
    (ratePerS) => {
      const rig = startWithJobs(1_200, { ratePerS })
      const endMs = rig.broker.monotonicMs() + 10_000
      let count = 0
      const work = async (): Promise<void> => {
        while (rig.broker.monotonicMs() < endMs) {
          const delivery = await rig.receiving(5, { deadlineMs: endMs, isDone: true })
          count += decodeDelivery(delivery).length
        }
      }
      rig.run(Promise.all(Array.from({ length: 10 }, work)))
      expect(count).toBeGreaterThanOrEqual(ratePerS * 10 * 0.98)
      expect(count).toBeLessThanOrEqual(ratePerS * 10.1 + 1)
    },
  )

  test('neither an idle period nor a restart lets a queue exceed a low rate limit', () => {
    const rig = startWithJobs(5, { ratePerS: 1 / 300 })
    expect(rig.receive(5, { isDone: true })).toHaveLength(1)
    rig.pass(120_000)
    expect(rig.receive(5)).toEqual([])
    expect(rig.restart().receive(5)).toEqual([])
    expect(rig.receive(5, { waitMs: 301_000 })).toHaveLength(1)
  })

  test('an acknowledgement or an expired lease wakes a receiver that is blocked by the in-flight limit', () => {
    const rig = startWithJobs(10, { inFlightMax: 2, leaseMs: 10_000 })
    const [first] = rig.receive(10)
    const startMs = rig.broker.monotonicMs()
    const waiting = rig.receiving(10, { waitMs: 60_000, leaseMs: 60_000 })
    rig.pass(100)
    rig.settle([first])
    expect(decodeDelivery(rig.run(waiting))).toHaveLength(1)
    expect(rig.broker.monotonicMs() - startMs).toBeLessThan(1_000)
    expect(rig.receive(10, { waitMs: 20_000 })).toHaveLength(1)
    expect(rig.broker.monotonicMs() - startMs).toBeLessThan(11_000)
  })
})

describe('queue totals', () => {
  test('queue totals count each acknowledgement and failed attempt once, survive a restart and start at zero for a recreated queue', () => {
    const rig = startWithJobs(4, {})
    const [a, b] = rig.receive(3)
    rig.settle([a])
    rig.settle([a])
    rig.settle([b], NACK)
    rig.pass(40_000)
    expect(describeQueue(rig.restart()).totals).toMatchObject({ completed: 1, failed: 2, lost: 0 })
    rig.run(rig.broker.queues.delete(JOBS_QUEUE))
    expect(describeQueue(rig.put()).totals).toMatchObject({ completed: 0, failed: 0 })
  })

  test('if retention deletes unacknowledged records while a queue has no receivers, each is counted as lost exactly once', () => {
    const rig = new QueueRig()
      .start()
      .create('jobs', 1, { retentionMs: 60_000, segmentMs: 60_000, idempotencyMs: 60_000 })
      .put()
    rig.produce('jobs', ['done', 'failed', 'unread', 'unread'])
    const [done, failed] = rig.receive(2)
    rig.settle([done])
    rig.settle([failed], NACK)
    rig.pass(15 * 60_000)
    expect(rig.values('jobs')).toEqual([])
    expect(describeQueue(rig).totals?.lost).toBe(3)
    expect(rig.complaints).toEqual(['queue-records-lost'])
  })

  test('records that were deleted before the queue was created do not count as lost', () => {
    const rig = new QueueRig().start().create('jobs')
    rig.produce('jobs', ['a', 'b', 'c'])
    rig.run(rig.broker.trim('jobs', 0, 2))
    expect(rig.put().receive()).toHaveLength(1)
    rig.pass(60_000)
    expect(describeQueue(rig).totals?.lost).toBe(0)
  })
})

test('a late acknowledgement is rejected once the record has been redelivered', () => {
  const rig = startWithJobs(1, { backoffMs: [0] })
  const first = rig.receive()
  rig.pass(31_000)
  expect(rig.settle(first, NACK)).toEqual([0])
  rig.settle(rig.receive(), NACK)
  expect(rig.settle(first)).toEqual([0])
})

describe('keys with a long backlog', () => {
  test('keys with a long backlog are delivered completely and in order across restarts, while the queue tracks a bounded number of records', () => {
    const random = new SimRandom(1, 'keys')
    const rig = new QueueRig().start().create('jobs').put({ order: 'key', deleteDone: true })
    const keys = Array.from({ length: 1_500 }, () => random.pick(['a', 'a', 'a', 'b', 'b', `c${random.int(0, 20)}`]))
    const records = keys.map((key) => ({ key, value: key }))
    rig.produce('jobs', records.slice(0, 1_000))
    const last = new Map<string, number>()
    let count = 0
    for (let round = 0; count < keys.length; round++) {
      if (round === 150) rig.produce('jobs', records.slice(1_000))
      if (round % 200 === 100) rig.restart()
      // Let `deleteDone` trim the topic, which must keep the records of deferred keys.
      if (round % 100 === 50) rig.pass(6_000)
      const received = rig.receive(10)
      expect(received).not.toEqual([])
      for (const { value, offset } of received) {
        expect(offset).toBe(keys.indexOf(value, (last.get(value) ?? -1) + 1))
        last.set(value, offset)
      }
      count += received.length
      rig.settle(received)
      const [{ held, backlog }] = describeQueue(rig).places
      expect(held.ready + backlog!).toBe((round < 150 ? 1_000 : keys.length) - count)
      expect(held.ready).toBeLessThan(2 * limits.QUEUE_RECORDS_PER_KEY_MAX + 300)
    }
    expect(describeQueue(rig).totals).toMatchObject({ completed: keys.length, lost: 0 })
  })

  test('if the topic is trimmed, delivery for a key with a long backlog resumes at the log start offset and the deleted records count as lost', () => {
    const rig = new QueueRig().start().create('jobs').put({ order: 'key' })
    rig.produce(
      'jobs',
      Array.from({ length: 500 }, () => ({ key: 'a', value: 'a' })),
    )
    const first = rig.receive(1_000)
    rig.run(rig.broker.trim('jobs', 0, 400))
    rig.settle(first)
    expect(rig.receive().map(({ offset }) => offset)).toEqual([400])
    expect(describeQueue(rig).totals?.lost).toBe(399)
  })
})
