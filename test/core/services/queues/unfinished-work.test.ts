// Tests how cleanup treats unfinished jobs, with and without the topic setting `keep`.

import { expect, test } from 'bun:test'
import type { TopicConfigPatch } from '../../../../src/core/cluster/metadata/index.ts'
import { isSegmentPath } from '../../../../src/core/storage/log/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { loseAllUnsynced, randomPowerLossPolicy } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'
import { withLimits } from '../../../sim/small-limits.ts'
import { ARCHIVE_COPY_CONFIG, ArchiveRig, HOUR_MS } from '../archive/archive-rig.ts'
import { decodeDelivery, JOBS_QUEUE, QueueRig } from './queue-rig.ts'
import { WorkMonitor } from '../../../../src/core/health/work-monitor.ts'
import { TEST_TIMEOUT_MS } from '../../../support/test-timeout.ts'
import { SKIPS_REPETITIONS } from '../../../support/repetitions.ts'

const SMALL_SEGMENTS = { segmentBytes: 64 * 1024, segmentMs: 5_000 }
const REJECT = { kind: 'nack', delayMs: null, isDead: true, reason: null } as const
const CLEANUP_MS = 90_000
const DAY_MS = 24 * HOUR_MS
const OTHER_QUEUE = { topic: 'jobs', queue: 'other' }

const start = (config: TopicConfigPatch): QueueRig =>
  new QueueRig().start().create('jobs', 1, { ...SMALL_SEGMENTS, ...config })
const offsetsOf = (records: readonly { offset: number }[]): number[] => records.map(({ offset }) => offset)
const stored = (rig: QueueRig): number[] => offsetsOf(rig.records('jobs')[0])
const kilobytes = (count: number): string[] => Array.from({ length: count }, () => 'x'.repeat(1_000))

/** Runs 150 jobs in three segments, of which the first in each dies. */
function leaveDeadJobs(rig: QueueRig): number[] {
  for (let i = 0; i < 3; i++) {
    rig.produce('jobs', kilobytes(50))
    const [first, ...rest] = rig.receive()
    rig.settle([first], REJECT)
    rig.settle(rest)
  }
  return [0, 50, 100]
}

function putOther(rig: QueueRig, tags: string[], kind: 'earliest' | 'latest' = 'earliest'): void {
  rig.run(rig.broker.queues.put({ ...OTHER_QUEUE, settings: { tags }, deadLetterIfNew: null, from: { kind } }))
}

function redrive(rig: QueueRig): number[] {
  rig.run(rig.broker.queues.settleDead(JOBS_QUEUE, 'redrive', Infinity))
  return offsetsOf(rig.receive())
}

test.each<[TopicConfigPatch, boolean]>([
  [{ keep: 'unfinished' }, false],
  [{ keep: 'both', retentionMs: 10_000 }, false],
  [{ retentionMs: -1 }, true],
])('disk use follows the unfinished jobs with %j and deleteDone %p', (config, deleteDone) => {
  const rig = start(config).put({ deleteDone })
  const dead = leaveDeadJobs(rig)
  rig.pass(CLEANUP_MS)
  expect(stored(rig)).toEqual(dead)
  const { id } = rig.broker.image.topicNamed('jobs')!
  const segments = rig.disk.paths().filter((path) => isSegmentPath(path) && path.includes(id))
  expect(segments.reduce((sum, path) => sum + rig.disk.contentOf(path).length, 0)).toBeWithin(3_000, 5_000)
  expect(redrive(rig.restart())).toEqual(dead)
  expect(rig.describe().totals).toMatchObject({ completed: 147, lost: 0 })
})

test(
  'a power loss at any step of a cleaning pass loses no unfinished job',
  () => {
    const source = start({ keep: 'unfinished' }).put({ deadLetter: null })
    const dead = leaveDeadJobs(source)
    const { id } = source.broker.image.topicNamed('jobs')!
    source.run(source.stopping())
    let crashAt = 0
    for (let hasCrashed = true; hasCrashed;) {
      const rig = new QueueRig()
      const disk = (rig.disk = source.disk.snapshot(new SimClock()))
      rig.clock.wallOffsetMs += HOUR_MS
      rig.start()
      crashAt += SKIPS_REPETITIONS ? 3 : 1
      let left = crashAt
      disk.onCall = ({ path }) => {
        if (path.includes(id) && --left === 0) disk.die()
      }
      for (let second = 0; second < 25 && !disk.isDead; second++) rig.pass(1_000)
      hasCrashed = disk.isDead
      rig.crash(randomPowerLossPolicy(new SimRandom(crashAt, 'power')))
      rig.pass(25_000)
      expect([crashAt, stored(rig), redrive(rig)]).toEqual([crashAt, dead, dead])
    }
    expect(crashAt).toBeGreaterThan(30)
  },
  TEST_TIMEOUT_MS,
)

test('a record stays until the second queue has finished it too', () => {
  const rig = start({ keep: 'unfinished' }).put()
  putOther(rig, [])
  const dead = leaveDeadJobs(rig)
  rig.pass(CLEANUP_MS)
  expect(stored(rig)).toHaveLength(150)
  withLimits({ QUEUE_HANDOVER_MS: 10_000 }, () => rig.run(rig.broker.queues.delete(OTHER_QUEUE)))
  rig.pass(CLEANUP_MS)
  expect(stored(rig)).toEqual(dead)
})

test('the records that every queue skips stay for their retention, unlike the finished ones', () => {
  const rig = start({ keep: 'unfinished' }).put({ tags: ['paid'] })
  rig.produce('jobs', ['a', { value: 'done', tags: ['paid'] }, { value: 'b', tags: ['sent'] }])
  rig.receive(1, { isDone: true })
  rig.produce('jobs', ['c', { value: 'waiting', tags: ['paid'] }])
  rig.receive(1).forEach((job) => rig.settle([job], REJECT))
  rig.restart(6 * DAY_MS).pass(CLEANUP_MS)
  expect(rig.values('jobs')).toEqual(['a', 'b', 'c', 'waiting'])
  rig.restart(2 * DAY_MS).pass(CLEANUP_MS)
  expect(rig.values('jobs')).toEqual(['waiting'])
})

type Step = (rig: QueueRig) => unknown
const NO_READER: Step = () => {}
const DELETE: Step = (rig) => rig.run(rig.broker.queues.delete(JOBS_QUEUE))

function passAsGroup(rig: QueueRig, settings: { tags?: string[]; from?: 'latest' }): void {
  rig.run(rig.broker.groups.join({ group: 'g', member: 'm', topics: ['jobs'], ...settings }))
  rig.run(rig.broker.groups.leave('g', 'm', {}))
  rig.commitAsGroup(3)
}

/** What exists while the jobs wait, and the step after which no queue wants them. */
const DEPLOYMENTS: [name: string, before: Step, step: Step][] = [
  ['a queue for other tags comes first', NO_READER, (rig) => putOther(rig, ['sms'])],
  ['a queue for new records comes first', NO_READER, (rig) => putOther(rig, [], 'latest')],
  ['a group for other tags comes first', NO_READER, (rig) => passAsGroup(rig, { tags: ['sms'] })],
  ['a group for new records comes first', NO_READER, (rig) => passAsGroup(rig, { from: 'latest' })],
  ['their queue is deleted beside another', (rig) => putOther(rig.put(), ['sms']), DELETE],
  ['their queue gets other tags', (rig) => rig.put(), (rig) => rig.put({ tags: ['sms'] })],
]

for (const keep of ['unfinished', 'both'] as const)
  for (const [ageDays, pauseDays] of [
    [0, 6],
    [30, 0],
  ])
    test.each(DEPLOYMENTS)(
      `with keep ${keep}, jobs of ${ageDays} days wait for their queue if %s`,
      (_, before, step) => {
        const rig = start({ keep })
        before(rig)
        rig.produce('jobs', Array(3).fill({ value: 'job', tags: ['mail'] }))
        step(rig.restart(1_000 + ageDays * DAY_MS))
        withLimits({ QUEUE_HANDOVER_MS: pauseDays > 0 ? 1_000 : HOUR_MS }, () =>
          rig.restart(pauseDays * DAY_MS).pass(CLEANUP_MS),
        )
        DELETE(rig)
        expect(rig.put({ tags: ['mail'] }).receive()).toHaveLength(3)
      },
    )

test('a recreated queue gets the jobs that another reader has finished meanwhile', () => {
  const rig = start({ keep: 'unfinished' }).restart(DAY_MS).put().add(5)
  rig.receive(2, { isDone: true })
  rig.commitAsGroup(5)
  DELETE(rig)
  rig.pass(CLEANUP_MS)
  expect(offsetsOf(rig.put().receive(9, { isDone: true }))).toEqual([2, 3, 4])
  rig.pass(CLEANUP_MS)
  expect(stored(rig)).toEqual([])
})

test.each([false, true])(
  'a reader gets a reset for exactly the cleaned offsets that it passes (deleteDone: %p)',
  (deleteDone) => {
    const rig = start(deleteDone ? {} : { keep: 'unfinished' }).put({ deleteDone })
    const dead = leaveDeadJobs(rig)
    rig.add(5).receive(5, { isDone: true })
    rig.pass(CLEANUP_MS)
    rig.restart()
    for (let offset = 0; offset < 155; offset++) {
      const session = rig.fetch('jobs', { start: { kind: 'offset', offset } })
      const { position } = rig.run(Promise.resolve(session.next(1 << 20)))!
      session.advance(position, { nextOffset: offset + 1, corruptUntilOffset: -1 })
      expect(session.takeJumps()).toMatchObject(dead.includes(offset) ? [] : [{ from: offset, to: offset + 1 }])
      expect(session.takeJumps()).toEqual([])
    }
  },
)

test('readers with a filter each get the reset, although they share their reads', () => {
  const rig = start({ keep: 'unfinished' }).put()
  leaveDeadJobs(rig)
  rig.pass(CLEANUP_MS)
  const dispatch = { keys: null, tags: new Set(['other']), storesPosition: false }
  for (const session of [1, 2, 3].map(() => rig.fetch('jobs', { dispatch }))) {
    session.ready()
    rig.pass(100)
    for (let read; (read = rig.run(Promise.resolve(session.next(1 << 20)))) !== null;)
      session.advance(read.position, { nextOffset: read.nextOffset, corruptUntilOffset: -1 })
    expect(session.takeJumps()).toMatchObject([{ from: 1, to: 150 }])
  }
})

const cancel = (rig: QueueRig, offset: number) =>
  rig.run(rig.broker.queues.cancel({ ...JOBS_QUEUE, job: { partition: 0, offset } }))

for (const readCount of [0, 1, 5])
  test.each<[string, Step, number[]]>([
    ['a receive', () => {}, [4, 5, 6, 7]],
    ['a sweep', (rig) => rig.pass(CLEANUP_MS), [4, 5, 6, 7]],
    ['another cancellation', (rig) => cancel(rig, 7), [4, 5, 6]],
    ['the same cancellation', (rig) => cancel(rig, 6), [4, 5, 7]],
  ])(
    `a cancellation ends with its record in a power loss, after ${readCount} jobs and before %s`,
    (_, step, expected) => {
      const rig = start({ flush: 'os', keep: 'unfinished', segmentMs: DAY_MS }).put().add(4).restart().add(4)
      for (const offset of [2, 6]) cancel(rig, offset)
      if (readCount > 0) rig.receive(readCount, { isDone: true })
      expect(stored(rig.crash(loseAllUnsynced))).toHaveLength(4)
      step(rig.add(4))
      expect(offsetsOf([...rig.receive(), ...rig.receive()])).toEqual([...[0, 1, 3].slice(readCount), ...expected])
    },
  )

test('dead jobs that were evicted from memory stay, and run after a redrive', () => {
  withLimits({ QUEUE_HELD_MAX: 10 }, () => {
    const rig = new QueueRig({ settings: { budgets: { queueStateBytesMax: 0 } } }).start()
    rig
      .create('jobs', 1, { ...SMALL_SEGMENTS, keep: 'unfinished' })
      .put({ deadLetter: null })
      .add(60)
    const dead = Array.from({ length: 30 }, (_, i) => 2 * i + 1)
    for (let i = 0; i < 60; i++) rig.settle(rig.receive(1), i % 2 === 0 ? { kind: 'ack' } : REJECT)
    rig.restart(30 * DAY_MS).pass(CLEANUP_MS)
    expect([rig.describe().evictedCount, stored(rig)]).toEqual([25, dead])
    void rig.broker.queues.settleDead(JOBS_QUEUE, 'redrive', Infinity)
    const rerun = dead.flatMap(() => offsetsOf(rig.receive(1, { isDone: true, waitMs: 5_000 })))
    expect(rerun.sort((a, b) => a - b)).toEqual(dead)
  })
})

test('a loss is still reported after a long weekend', () => {
  const rig = start({ keep: 'recent' }).put().add(3)
  rig.restart(8 * DAY_MS).pass(CLEANUP_MS)
  rig.restart(4 * DAY_MS).pass(1_000)
  expect(new WorkMonitor(rig.broker).findings).toMatchObject([{ code: 'work-lost' }])
})

test('the grace period of an idle group adds up across restarts, without the downtime', () => {
  const rig = start({ keep: 'unfinished' }).put().add(3)
  rig.commitAsGroup(0)
  rig.receive(3, { isDone: true })
  withLimits({ GROUP_IDLE_GRACE_MS: 150_000 }, () => {
    for (const left of [3, 3, 0]) {
      rig.restart(30 * DAY_MS).pass(70_000)
      expect(stored(rig)).toHaveLength(left)
    }
  })
})

test('after a resize, the size limit deletes the older records of a key once they are finished', () => {
  const rig = start({ retentionBytes: 64 * 1024, segmentMs: DAY_MS }).put()
  const write = (count: number) => {
    for (let i = 0; i < count; i++) rig.produce('jobs', [{ key: 'k', value: 'x'.repeat(16_000) }])
    rig.pass(CLEANUP_MS)
  }
  const sealedCount = () => {
    const { endOffset, startOffset } = rig.broker.route(rig.broker.image.topicNamed('jobs')!.id)!.replica(0)!
    return endOffset - startOffset
  }
  write(20)
  const before = sealedCount()
  rig.submit({ kind: 'resize-topic', name: 'jobs', count: 2 })
  write(60)
  expect([before > 0, sealedCount()]).toEqual([true, before])
  rig.receive(100, { isDone: true })
  rig.pass(3_000)
  expect(sealedCount()).toBe(0)
})

test.each([
  ['recent', 0, 100],
  ['both', 100, 0],
] as const)('with keep %s, compaction leaves %d waiting jobs, and %d count as lost', (keep, left, lost) => {
  const rig = start({ cleanup: 'compact', keep }).put({ tags: ['paid'] })
  for (const tag of ['paid', 'invoiced'])
    rig.produce(
      'jobs',
      Array.from({ length: 100 }, (_, i) => ({ key: `k${i}`, value: tag, tags: [tag] })),
    )
  rig.pass(CLEANUP_MS)
  expect(rig.describe().totals!.lost).toBe(lost)
  expect(rig.receive(1_000, { isDone: true })).toHaveLength(left)
  rig.restart(HOUR_MS).pass(CLEANUP_MS)
  expect([rig.describe().totals!.lost, stored(rig).length]).toEqual([lost, 100])
})

test('a queue that nobody serves stops the producers of its topic until it catches up', () => {
  const rig = start({ keep: 'unfinished', retentionMs: 60_000, overdueBytesMax: 64 * 1024 }).put()
  rig.produce('jobs', kilobytes(100))
  rig.pass(CLEANUP_MS)
  expect(rig.produce('jobs', ['late']).refusal).toMatchObject({ kind: 'work-overdue', holder: { name: 'q' } })
  expect(rig.produce('other', ['fine']).refusal).toBeNull()
  expect(rig.receive(100, { isDone: true })).toHaveLength(100)
  rig.pass(11_000)
  expect(rig.produce('jobs', ['late']).refusal).toBeNull()
})

test.each(['unfinished', 'both'] as const)(
  'with keep %s, jobs run from the archive, while local retention continues',
  (keep) => {
    const rig = new ArchiveRig()
      .start()
      .create('jobs', 1, { ...ARCHIVE_COPY_CONFIG, keep, archiveRetentionMs: HOUR_MS })
    rig.run(rig.broker.queues.put({ ...JOBS_QUEUE, settings: {}, deadLetterIfNew: null, from: { kind: 'earliest' } }))
    const values = rig.fillSegments('jobs', 3)
    rig.restart(3 * HOUR_MS).pass(5 * 60_000)
    expect([rig.values('jobs').length, rig.localStart('jobs')]).toEqual([values.length, values.length])
    const { queues } = rig.broker
    const receive = () =>
      decodeDelivery(
        rig.run(
          queues.receive(JOBS_QUEUE, { recordsMax: 1, bytesMax: 1, isDone: false, deadlineMs: Infinity, onPark() {} }),
        ),
      )
    for (const i of values.keys())
      rig.run(queues.settle({ ...JOBS_QUEUE, receipts: receive(), settlement: i === 1 ? REJECT : { kind: 'ack' } }))
    rig.pass(15 * 60_000)
    rig.run(queues.settleDead(JOBS_QUEUE, 'redrive', Infinity))
    const receipts = receive()
    expect(receipts).toMatchObject([{ value: values[1] }])
    rig.run(queues.settle({ ...JOBS_QUEUE, receipts, settlement: { kind: 'ack' } }))
    rig.pass(15 * 60_000)
    expect(rig.values('jobs')).toHaveLength(0)
  },
)

test('a group that leaves before its first commit still holds its records', () => {
  const rig = start({ keep: 'unfinished' }).put()
  rig.run(rig.broker.groups.join({ group: 'g', member: 'm', topics: ['jobs'] }))
  rig.add(5).receive(5, { isDone: true })
  rig.run(rig.broker.groups.leave('g', 'm', {}))
  rig.restart().pass(CLEANUP_MS)
  expect(stored(rig)).toHaveLength(5)
})

test('compaction spares a dead job', () => {
  const rig = start({ cleanup: 'compact', keep: 'both' }).put().add(3)
  rig.settle(rig.receive(1), REJECT)
  rig.settle(rig.receive())
  rig.pass(CLEANUP_MS)
  expect(redrive(rig)).toEqual([0])
})

test('a new reader of an old compacted topic does not stop its producers', () => {
  const rig = start({ cleanup: 'compact', keep: 'both', retentionMs: 1_000, overdueBytesMax: 64 * 1024 }).put()
  rig.add(200, (i) => String(i).padEnd(500)).receive(200, { isDone: true })
  rig.pass(CLEANUP_MS)
  rig.run(rig.broker.groups.join({ group: 'g', member: 'm', topics: ['jobs'] }))
  rig.pass(7_000)
  expect(rig.produce('jobs', [{ key: 'k', value: 'v' }]).refusal).toBeNull()
})

test.each([6, 8, 9.9])('a group that rewinds after %d seconds keeps the records that remain', (seconds) => {
  const rig = start({ keep: 'unfinished' }).put()
  leaveDeadJobs(rig)
  rig.commitAsGroup(150)
  rig.pass(seconds * 1_000)
  rig.commitAsGroup(0)
  const left = stored(rig)
  rig.pass(CLEANUP_MS)
  expect(stored(rig)).toEqual(left)
})

test('an idle group counts the records that sparse cleaning removes', () => {
  const rig = start({ keep: 'unfinished' }).put()
  const dead = leaveDeadJobs(rig)
  rig.commitAsGroup(10)
  withLimits({ GROUP_IDLE_GRACE_MS: 10_000 }, () => rig.restart(8 * 24 * HOUR_MS).pass(CLEANUP_MS))
  expect([stored(rig), rig.broker.groups.unreadLosses.of('g')?.lost]).toEqual([dead, 140])
})

test.each([{}, { order: 'key' }, { fair: true }, { paused: true }] as const)(
  'an undelivered job does not keep the finished and cancelled ones after it (%j)',
  (settings) => {
    const rig = start({ keep: 'unfinished' }).put({ ...settings, tags: ['rare'] })
    putOther(rig, [])
    for (const tag of ['rare', 'busy', 'rare', 'busy', 'rare'])
      rig.produce('jobs', [{ key: 'k', value: tag, tags: [tag] }])
    rig.run(rig.broker.queues.purge(OTHER_QUEUE))
    cancel(rig, 2)
    rig.pass(CLEANUP_MS)
    expect(stored(rig)).toEqual([0, 4])
    expect(offsetsOf(rig.restart().put({ paused: false }).receive(9, { perKeyMax: 9 }))).toEqual([0, 4])
  },
)

test('a queue without tags or receivers frees the cancelled jobs behind a waiting one', () => {
  const rig = start({ keep: 'unfinished' }).put().add(4)
  for (const offset of [1, 2]) cancel(rig, offset)
  rig.pass(CLEANUP_MS)
  expect([stored(rig), offsetsOf(rig.receive())]).toEqual([
    [0, 3],
    [0, 3],
  ])
})
