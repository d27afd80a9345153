// Tests the promises about jobs that must hold without a receiver, after a restart and after cleanup.

import { expect, test } from 'bun:test'
import { WorkMonitor } from '../../../../src/core/health/work-monitor.ts'
import { loseAllUnsynced, randomPowerLossPolicy } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'
import { withLimits } from '../../../sim/small-limits.ts'
import { decodeDelivery, JOBS_QUEUE, QueueRig } from './queue-rig.ts'

const KEPT = { keep: 'unfinished', segmentMs: 5_000 } as const
const NACK = { kind: 'nack', delayMs: null, isDead: false, reason: null } as const
const CLEANUP_MS = 240_000

function filesWith({ disk }: QueueRig, text: string): string[] {
  return disk.paths().filter((path) => Buffer.from(disk.contentOf(path)).includes(text))
}

function findings(rig: QueueRig) {
  const monitor = new WorkMonitor(rig.broker)
  rig.run(monitor.measure())
  return monitor.findings
}

for (const isPaused of [true, false])
  test.each([0, 30, 59])(`job %d is erased from a ${isPaused ? 'paused backlog' : 'batch with retries'}`, (offset) => {
    withLimits({ QUEUE_HELD_MAX: isPaused ? 20 : 100 }, () => {
      const rig = new QueueRig({ isJournaled: true }).start().create('jobs', 1, KEPT).put()
      const jobs = Array.from({ length: 60 }, (_, i) => (i === offset ? 'SECRET' : `job${i}`))
      rig.produce(
        'jobs',
        jobs.map((value) => ({ key: value, value, tags: [value] })),
      )
      if (isPaused) rig.add(2_000).run(rig.broker.queues.setPaused(JOBS_QUEUE, true))
      else rig.settle(rig.receive(), { ...NACK, delayMs: 9 * CLEANUP_MS })
      rig.run(rig.broker.queues.cancel({ ...JOBS_QUEUE, job: { partition: 0, offset } }))
      expect(filesWith(rig, 'SECRET')).not.toEqual([])
      rig.pass(CLEANUP_MS)
      for (const _ of [0, 1]) rig.run(rig.eraseJournalHalf())
      expect(filesWith(rig, 'SECRET')).toEqual([])
      const [records] = rig.crash(loseAllUnsynced).records('jobs')
      expect(records).toHaveLength(isPaused ? 2_059 : 59)
      expect(records.slice(0, 59)).toMatchObject(jobs.toSpliced(offset, 1).map((value) => ({ value })))
      const tagged = { topic: 'jobs', queue: 'tagged', deadLetterIfNew: null, from: { kind: 'earliest' } } as const
      rig.run(rig.broker.queues.put({ ...tagged, settings: { tags: ['job1', 'job58'] } }))
      const request = { recordsMax: 9, bytesMax: 999, isDone: true, deadlineMs: 0, onPark() {} }
      expect(decodeDelivery(rig.run(rig.broker.queues.receive(tagged, request)))).toMatchObject([
        { offset: 1 },
        { offset: 58 },
      ])
    })
  })

test('erasing the journal during writes and power losses loses no acknowledged record', () => {
  const random = new SimRandom(1, 'erasure')
  const rig = new QueueRig({ isJournaled: true }).start().create('jobs')
  let count = 0
  for (let round = 0; round < 60; round++) {
    for (let step = random.int(1, 40); step > 0; step--, count++) {
      if (random.chance(0.15)) void rig.eraseJournalHalf()
      rig.add(1)
    }
    expect(rig.crash(randomPowerLossPolicy(random)).values('jobs')).toHaveLength(count)
  }
  expect(rig.halts).toEqual([])
})

test('a purge counts the jobs of a cleaned topic, and not its offsets', () => {
  const rig = new QueueRig().start().create('jobs', 1, KEPT).put().add(1_000)
  rig.settle(rig.receive(1_000).filter(({ offset }) => offset % 50 > 0))
  rig.pass(CLEANUP_MS)
  rig.run(rig.broker.queues.delete(JOBS_QUEUE))
  expect(rig.run(rig.put().broker.queues.purge(JOBS_QUEUE))).toMatchObject({ totals: { cancelled: 20 } })
})

test('the default for keep applies to a topic with a queue, unless the topic has its own value', () => {
  const topicDefaults = { partitions: 1, replicationFactor: 1, config: {}, queueKeep: 'both' } as const
  for (const config of [{}, { keep: 'recent' }] as const) {
    const rig = new QueueRig({ settings: { topicDefaults } }).start().create('jobs', 1, config)
    expect(rig.broker.image.topicNamed('jobs')!.config.keep).toBe(config.keep)
    expect(rig.put().broker.image.topicNamed('jobs')!.config.keep).toBe(config.keep ?? 'both')
  }
})

test('the only copy of a dead job gets a notice before it expires, and a count afterwards', () => {
  const rig = new QueueRig()
    .start()
    .create('jobs', 1, KEPT)
    .create('jobs.q.dead', 1, { retentionMs: 100_000, segmentMs: 5_000 })
  rig.settle(rig.put({ keepDead: false }).add(3).receive(), { ...NACK, isDead: true })
  rig.pass(10_000)
  expect(findings(rig)).toEqual([])
  rig.pass(85_000)
  expect(findings(rig)).toMatchObject([{ code: 'work-at-risk', subject: { topic: 'jobs.q.dead' } }])
  rig.pass(CLEANUP_MS)
  expect(findings(rig)).toMatchObject([{ code: 'work-lost', what: expect.stringContaining('3 in total') }])
})

test.each(['recent', 'unfinished'] as const)(
  'expired jobs become dead letters without a receiver, under keep=%s',
  (keep) => {
    const rig = new QueueRig().start().create('jobs', 1, { keep }).put({ deadLetterExpired: true })
    for (const ttlMs of [1_000, 0, 100_000, 1_000]) rig.produce('jobs', [{ value: `${ttlMs}`, ttlMs }])
    rig.pass(CLEANUP_MS)
    expect(rig.values('jobs.q.dead')).toEqual(['1000', '1000', '100000'])
    expect(rig.receive()).toMatchObject([{ value: '0', attempt: 1 }])
  },
)

test.each(['a restart', 'an idle period'])('a key gets its turn in a drained fair queue after %s', (event) => {
  const rig = new QueueRig().start().create('jobs').put({ fair: true }).add(1)
  rig.settle(rig.receive())
  if (event === 'a restart') rig.restart()
  else rig.pass(90_000)
  rig.produce(
    'jobs',
    Array.from({ length: 3_000 }, () => 'no key'),
  )
  expect(
    rig
      .add(1)
      .receive(10)
      .map(({ value }) => value),
  ).toContain('job')
})

test.each([false, true])(
  'after a restart, a new queue skips the finished jobs whose deletion was deferred (queue deleted: %p)',
  (isDeleted) => {
    withLimits({ DEFERRED_CLEANUP_KEYS: 2 }, () => {
      const rig = new QueueRig().start().create('jobs', 1, { keep: 'unfinished' }).put()
      rig.produce(
        'jobs',
        Array.from({ length: 10 }, (_, i) => ({ value: `${i}`, idempotencyKey: `${i}` })),
      )
      rig.settle(rig.receive(8))
      rig.pass(60_000)
      expect(rig.leader.startOffset).toBe(0)
      if (isDeleted) rig.run(rig.broker.queues.delete(JOBS_QUEUE))
      const request = {
        topic: 'jobs',
        queue: 'next',
        settings: {},
        deadLetterIfNew: null,
        from: { kind: 'earliest' },
      } as const
      expect(rig.run(rig.restart().broker.queues.put(request))).toMatchObject({
        queue: { places: [{ nextOffset: 8 }] },
      })
    })
  },
)

test('an SQS message gets a notice before it expires, and advice that applies to SQS', () => {
  const rig = new QueueRig().start()
  const sqs = { isComplete: true, modifiedAt: 0, attributes: {}, tags: [], moves: [] }
  rig.submit({
    kind: 'create-topic',
    name: 'jobs',
    partitions: 1,
    config: { retentionMs: 100_000, segmentMs: 5_000 },
    sqs,
  })
  const doNext = expect.stringContaining('MessageRetentionPeriod')
  rig.put().add(1).pass(95_000)
  expect(findings(rig)).toMatchObject([{ code: 'work-at-risk', doNext }])
})
