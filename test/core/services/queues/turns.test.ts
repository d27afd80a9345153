// Whatever returns to a queue takes turns with new jobs. A limit on a key binds all its deliveries and delays no other.

import { expect, spyOn, test } from 'bun:test'
import type { QueueSettings } from '../../../../src/core/services/queues/index.ts'
import { QueueRecordPrefetcher } from '../../../../src/core/services/queues/delivery/queue-record-prefetcher.ts'
import { QueuePartition } from '../../../../src/core/services/queues/machine/state/queue-partition.ts'
import { QueueTurns } from '../../../../src/core/services/queues/scheduling/queue-turns.ts'
import { RateLimiter } from '../../../../src/core/services/queues/scheduling/rate-limiter.ts'
import { PushRig, response } from './push-rig.ts'
import { JOBS_QUEUE, QueueRig } from './queue-rig.ts'
import { QueueMachineRig, TEST_QUEUE_NAME } from './machine/queue-machine-rig.ts'

const HOUR_MS = 3_600_000
const HOURLY = 1 / 3_600
const NACK = { kind: 'nack', delayMs: HOUR_MS, isDead: false, reason: null } as const

function start(settings: Partial<QueueSettings>, count: number, keyOf?: (i: number) => string): QueueRig {
  return new QueueRig()
    .start()
    .create('jobs')
    .put({ leaseMs: HOUR_MS, ...settings })
    .add(count, keyOf)
}

test.each<Partial<QueueSettings>>([{}, { fair: true, ratePerKeyPerS: 2 }, { ratePerS: 0.01 }])(
  'jobs that postpone themselves get every other delivery (%j)',
  (settings) => {
    const rig = start(settings, 23)
    for (let i = 0; i < 46; i++) {
      const [job] = rig.receive(1, { waitMs: HOUR_MS })
      rig.settle([job], job.offset < 3 ? { kind: 'postpone', delayMs: 1_000 } : undefined)
      rig.pass(1_100)
    }
    expect(rig.describe().totals?.completed).toBe(20)
  },
)

test.each([false, true])('a redrive alternates with new jobs, also after a restart (fair: %p)', (fair) => {
  const rig = start({ fair }, 100)
  rig.settle(rig.receive(), { ...NACK, isDead: true })
  rig.run(rig.broker.queues.settleDead(JOBS_QUEUE, 'redrive', Infinity))
  rig.restart().add(100)
  expect(Array.from({ length: 4 }, () => rig.receive(1)[0].offset)).toEqual([0, 100, 1, 101])
})

test('an hourly limit per key delays only the keys that were served before a crash, and leaves no state behind', () => {
  const rig = start({ fair: true, ratePerKeyPerS: HOURLY }, 2, () => 'old')
  rig.receive()
  rig.crash().add(20, String)
  expect(rig.receive().map(({ offset }) => offset)).toEqual(Array.from({ length: 20 }, (_, i) => i + 2))
  expect(rig.restart(HOUR_MS - 10_000).receive()).toEqual([])
  expect(rig.receive(10, { waitMs: 11_000 })).toMatchObject([{ offset: 1 }])
  rig.run(rig.broker.queues.delete(JOBS_QUEUE))
  expect(rig.restart().run(rig.broker.queues.list('jobs'))).toEqual([])
  expect(rig.broker.queues.count).toBe(0)
})

test.each([
  [8, 0, 0],
  [8, HOUR_MS - 1, 0],
  [8, HOUR_MS, 1],
  [15, 0, 1],
])('an hourly limit from level %d, loaded %d ms after the upgrade, allows %d jobs', (featureLevel, ms, count) => {
  const rig = Object.assign(new QueueMachineRig(), { nowMs: 100 * HOUR_MS })
  if (featureLevel === 8) rig.loadOldLog('level 8: an hourly limit for each key')
  else rig.put({ fair: true, ratePerKeyPerS: HOURLY })
  rig.put({ leaseMs: HOUR_MS }).ask({ kind: 'refresh' })
  const limiter = new RateLimiter(rig.machine.queue(TEST_QUEUE_NAME)!, 'ratePerKeyPerS')
  limiter.restore(rig.nowMs + ms, 0)
  expect(limiter.available(7, 0)).toBe(count)
})

test.each(['retry', 'redrive'])('a new limit per key counts earlier leases and binds a %s', (action) => {
  const rig = start({}, 501)
  rig.settle(rig.receive(501).slice(1), { ...NACK, isDead: action === 'redrive' })
  const { queues } = rig.put({ fair: true, inFlightPerKeyMax: 3 }).broker
  rig.run(action === 'retry' ? queues.retryNow(JOBS_QUEUE) : queues.settleDead(JOBS_QUEUE, 'redrive', Infinity))
  expect(rig.receive(500)).toHaveLength(2)
  expect(rig.receive(500)).toEqual([])
})

test('a delivery does not visit the keys that wait for their rate, which a higher rate wakes', () => {
  const rig = start({ fair: true, ratePerKeyPerS: HOURLY }, 1_000, (i) => String(i % 500))
  rig.settle(rig.receive(1_000))
  expect(rig.receive()).toEqual([])
  using available = spyOn(RateLimiter.prototype, 'available')
  expect(rig.add(1).receive()).toHaveLength(1)
  expect(available.mock.calls.length).toBeLessThan(10)
  rig.put({ ratePerKeyPerS: 10 }).pass(200)
  expect(rig.receive(1_000)).toHaveLength(500)
})

test('the first message of an SQS batch returns when its own visibility timeout ends', () => {
  const rig = start({ order: 'key', backoffMs: [0] }, 3)
  const sqs = { receiver: { name: 'sdk', transport: 'sqs' }, perKeyMax: 10, waitMs: 2_000 } as const
  rig.settle(rig.receive(10, sqs).slice(0, 1), { kind: 'set-visibility', leaseMs: 1_000 })
  expect(rig.receive(10, sqs)).toMatchObject([{ offset: 0, attempt: 2 }])
})

test.each([503, 500])('retrying now pushes at once after an outage with status %d', (status) => {
  const push = new PushRig()
  push.respond = () => response(status)
  push.put()
  push.produce(10, 40_000)
  push.respond = () => response(200)
  expect(push.rig.run(push.rig.broker.queues.retryNow(JOBS_QUEUE))).toMatchObject({ count: 10 })
  push.rig.pass(200)
  expect(push.rig.describe().totals?.completed).toBe(10)
})

test('a long reason selects the jobs whose reason the broker or a worker has cut', () => {
  const rig = start({}, 3)
  const reason = 'x'.repeat(300)
  for (const job of rig.receive()) rig.settle([job], { ...NACK, reason: reason.slice(0, 300 - 100 * job.offset) })
  const listing = { ...JOBS_QUEUE, state: 'retrying', reason, from: { partition: 0, offset: 0 }, limit: 9 } as const
  expect(rig.run(rig.broker.queues.jobs.list(listing))).toHaveProperty('parts.0.jobs.size', 2)
  expect(rig.run(rig.broker.queues.retryNow(JOBS_QUEUE, { reason }))).toMatchObject({ count: 2 })
})

test('an exception in a delivery or a bulk operation is logged and answered, and the queue continues', () => {
  const rig = start({}, 1)
  const fail = (): never => {
    throw new Error('a bug')
  }
  using _select = spyOn(QueueTurns.prototype, 'select').mockImplementationOnce(fail)
  expect(rig.run(rig.receiving())).toMatchObject({ kind: 'undecidable' })
  rig.settle(rig.receive(), NACK)
  using _step = spyOn(QueuePartition.prototype, 'stepEnd').mockImplementationOnce(fail)
  expect(rig.run(rig.broker.queues.retryNow(JOBS_QUEUE))).toMatchObject({ kind: 'undecidable' })
  expect(rig.complaints).toEqual(['queue-task-failed', 'queue-task-failed'])
})

test('waiting receivers get large jobs one after another, so that the broker does not hold all at once', () => {
  const rig = new QueueRig().start()
  const config = { recordBytesMax: 3 << 20 }
  rig.run(rig.broker.submit({ kind: 'create-topic', name: 'jobs', partitions: 1, config }))
  rig.put().produce('jobs', Array<string>(3).fill('x'.repeat(2_200_000)))
  using reads = spyOn(QueueRecordPrefetcher.prototype, 'findUnread')
  const readCounts = [1, 2, 3].map(async () => {
    expect(await rig.receiving(1)).toMatchObject({ parts: [{ partition: 0 }] })
    return reads.mock.calls.length
  })
  expect(rig.run(Promise.all(readCounts))).toEqual([1, 2, 3])
})
