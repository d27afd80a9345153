// Tests how cleanup treats unfinished jobs, with and without the topic setting `keep`.

import { expect, test } from 'bun:test'
import type { TopicConfigPatch } from '../../../../src/core/cluster/metadata/index.ts'
import { isSegmentPath } from '../../../../src/core/storage/log/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { randomPowerLossPolicy } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'
import { withLimits } from '../../../sim/small-limits.ts'
import { ARCHIVE_COPY_CONFIG, ArchiveRig, HOUR_MS } from '../archive/archive-rig.ts'
import { JOBS_QUEUE, QueueRig } from './queue-rig.ts'

const SMALL_SEGMENTS = { segmentBytes: 64 * 1024, segmentMs: 5_000 }
const REJECT = { kind: 'nack', delayMs: null, isDead: true, reason: null } as const
const CLEANUP_MS = 90_000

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

test('a power loss at any step of a cleaning pass loses no unfinished job', () => {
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
    let left = ++crashAt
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
}, 120_000)

test('a record stays until the second queue has finished it too', () => {
  const rig = start({ keep: 'unfinished' }).put()
  const other = { topic: 'jobs', queue: 'other' }
  rig.run(rig.broker.queues.put({ ...other, settings: {}, deadLetterIfNew: null, from: { kind: 'earliest' } }))
  const dead = leaveDeadJobs(rig)
  rig.pass(CLEANUP_MS)
  expect(stored(rig)).toHaveLength(150)
  rig.run(rig.broker.queues.delete(other))
  rig.pass(CLEANUP_MS)
  expect(stored(rig)).toEqual(dead)
})

test('an idle queue does not hold the records that lack its tags', () => {
  const rig = start({ keep: 'unfinished' }).put({ tags: ['paid'] })
  rig.produce('jobs', ['a', 'b', { value: 'c', tags: ['paid'] }])
  rig.pass(CLEANUP_MS)
  expect(rig.values('jobs')).toEqual(['c'])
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
  expect(rig.receive(1_000, { isDone: true })).toHaveLength(left)
  rig.pass(CLEANUP_MS)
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

test('the archive keeps unfinished records, while local retention continues', () => {
  const rig = new ArchiveRig()
    .start()
    .create('jobs', 1, { ...ARCHIVE_COPY_CONFIG, keep: 'both', archiveRetentionMs: HOUR_MS })
  rig.run(rig.broker.queues.put({ ...JOBS_QUEUE, settings: {}, deadLetterIfNew: null, from: { kind: 'earliest' } }))
  const values = rig.fillSegments('jobs', 3)
  rig.restart(3 * HOUR_MS).pass(5 * 60_000)
  expect([rig.values('jobs').length, rig.localStart('jobs')]).toEqual([values.length, values.length])
  rig.run(rig.broker.queues.purge(JOBS_QUEUE))
  rig.pass(15 * 60_000)
  expect(rig.values('jobs')).toHaveLength(0)
})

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

function commit(rig: QueueRig, nextOffset: number): void {
  const offsets = [{ topicId: rig.broker.image.topicNamed('jobs')!.id, partition: 0, nextOffset }]
  rig.run(rig.broker.groups.commit({ group: 'g', member: null, generation: null, offsets }))
}

test.each([6, 8, 9.9])('a group that rewinds after %d seconds keeps the records that remain', (seconds) => {
  const rig = start({ keep: 'unfinished' }).put()
  leaveDeadJobs(rig)
  commit(rig, 150)
  rig.pass(seconds * 1_000)
  commit(rig, 0)
  const left = stored(rig)
  rig.pass(CLEANUP_MS)
  expect(stored(rig)).toEqual(left)
})

test('an idle group counts the records that sparse cleaning removes', () => {
  const rig = start({ keep: 'unfinished' }).put()
  const dead = leaveDeadJobs(rig)
  commit(rig, 10)
  withLimits({ GROUP_IDLE_GRACE_MS: 10_000 }, () => rig.restart(8 * 24 * HOUR_MS).pass(CLEANUP_MS))
  expect([stored(rig), rig.broker.groups.unreadLosses.of('g')?.lost]).toEqual([dead, 140])
})
