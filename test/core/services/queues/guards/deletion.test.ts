// Tests the gate for deletion, and where a new queue starts after finished jobs.

import { afterEach, expect, mock, spyOn, test } from 'bun:test'
import { readOldFolder } from '../../../../support/old-data/index.ts'
import { measureQueueProgress } from '../../../../../src/core/services/queues/cleanup/queue-progress.ts'
import { withUnclaimed } from '../../../../../src/core/services/queues/cleanup/unclaimed-records.ts'
import type { UnfinishedRecords } from '../../../../../src/core/storage/log/index.ts'
import {
  type CleanupHolds,
  computeDeletableEnd,
  type DeletionReason,
} from '../../../../../src/core/storage/partition/cleanup-holds.ts'
import { archivedLogOf } from '../../../../../src/core/services/archive/archived-log.ts'
import { ArchiveOwnershipChecker } from '../../../../../src/core/services/archive/ownership.ts'
import { loseAllUnsynced } from '../../../../sim/disk.ts'
import { ARCHIVE_COPY_CONFIG, ArchiveRig, HOUR_MS } from '../../archive/archive-rig.ts'
import { JOBS_QUEUE, type QueueRig } from '../queue-rig.ts'
import { GuardRig, offsetsOf, REJECT } from './guard-rig.ts'

afterEach(() => mock.restore())

const ALL = Infinity
const RELEASE = { finishedEnd: 30, passedEnd: 35, cleanableEnd: 40 }
const SITUATIONS = [
  { config: { archive: 'copy' } },
  { backupOffset: 20 },
  { backupOffset: 20, isDiskLow: true },
  { config: { keep: 'both' } },
  { config: { keep: 'both' }, release: null },
  { config: { keep: 'both', archive: 'copy' }, archivedEnd: 50 },
  { config: { keyIndex: 'on' } },
  { config: { cleanup: 'compact' } },
]
const UNLIMITED = SITUATIONS.map(() => ALL)
const BY_AGE = [10, 20, ALL, 30, 0, 50, ALL, ALL]
/** The deletable end in each situation. */
const ENDS: Record<DeletionReason, number[]> = {
  trim: UNLIMITED,
  replication: UNLIMITED,
  size: [10, 20, ALL, ALL, ALL, 50, ALL, ALL],
  age: BY_AGE,
  resize: BY_AGE,
  eviction: BY_AGE,
  finished: [10, 0, 0, 35, 0, 35, ALL, ALL],
  compaction: [0, 0, 0, 30, 0, 0, ALL, ALL],
  cleaning: [0, 0, 0, 40, 0, 0, 0, 0],
  'archive-size': UNLIMITED,
  'archive-age': [ALL, ALL, ALL, 30, 0, 30, ALL, ALL],
  'archive-gap': UNLIMITED,
}

test.each(Object.keys(ENDS) as DeletionReason[])('a deletion with the reason %s obeys its holds', (reason) => {
  const defaults = { archivedEnd: 10, backupOffset: Infinity, isDiskLow: false, release: RELEASE }
  const holds = SITUATIONS.map((one) => ({ ...defaults, ...one, config: { cleanup: 'delete', ...one.config } }))
  expect(holds.map((one) => computeDeletableEnd(reason, one as CleanupHolds))).toEqual(ENDS[reason])
})

const startArchived = (): ArchiveRig =>
  new ArchiveRig().start().create('jobs', 1, { archive: 'copy', keep: 'unfinished', flush: 'os' }).put()
const putAgain = (rig: QueueRig) => {
  rig.run(rig.broker.queues.delete(JOBS_QUEUE))
  return rig.run(
    rig.broker.queues.put({ ...JOBS_QUEUE, settings: {}, deadLetterIfNew: null, from: { kind: 'earliest' } }),
  )
}

test('a deletion past a hold fails an assertion, in the log and in the archive', () => {
  const rig = startArchived().add(3)
  expect(() => rig.run(rig.leader.cleanupAccess.cleanUp('eviction', 3))).toThrow('passes a hold')
  expect(() => rig.run(rig.leader.archive!.raiseStart('archive-age', 3))).toThrow('passes a hold')
})

test('a hold that begins during the producer snapshot stops the deletion', () => {
  const rig = GuardRig.with()
  rig.produce('jobs', [{ value: 'a', idempotencyKey: 'a' }])
  const deleting = rig.leader.deleteFinished(1)
  spyOn(rig.leader.cleanupAccess, 'deletableEnd').mockReturnValue(0)
  expect([rig.run(deleting), rig.values('jobs')]).toEqual([false, ['a']])
})

test('a leader ignores a deletion past its high watermark', () => {
  const rig = GuardRig.with().add(1)
  expect([rig.run(rig.leader.deleteFinished(2)), rig.leader.finishedEnd]).toEqual([false, 0])
})

test('deleteDone waits for a running backup', () => {
  const rig = GuardRig.with({ deleteDone: true }).add(1)
  Object.defineProperty(rig.broker.backups, 'runningCount', { value: 1 })
  rig.receive(1, { isDone: true })
  rig.pass(11_000)
  expect(rig.values('jobs')).toHaveLength(1)
})

test('an indexed topic is not cleaned sparsely', () => {
  const rig = GuardRig.with({ deleteDone: true }, { keyIndex: 'on', segmentMs: 1_000 }).add(3)
  rig.settle(rig.receive(1), REJECT)
  rig.settle(rig.receive())
  rig.pass(60_000)
  expect(rig.values('jobs')).toHaveLength(3)
})

test('a new queue reports the finished jobs that it skips, and gets those that reuse their offsets', () => {
  const rig = startArchived()
  expect(putAgain(rig)).toMatchObject({ missesRecords: false })
  rig.add(2).restart().pass(9_800)
  rig.add(3).receive(5, { isDone: true })
  rig.pass(300)
  expect(rig.leader.archive!.finished).toMatchObject({ offset: 5 })
  expect(rig.crash(loseAllUnsynced).values('jobs')).toHaveLength(2)
  expect(putAgain(rig.add(4))).toMatchObject({ missesRecords: true })
  expect(offsetsOf(rig.receive())).toEqual([2, 3, 4, 5])
})

test.each([0, 3])('a new queue waits until the end of %d archived finished jobs is known', (count) => {
  const rig = startArchived()
  if (count > 0) rig.add(count).receive(count, { isDone: true })
  rig.add(1).pass(11_000)
  const loading = spyOn(rig.broker.archives, 'handleLocally').mockResolvedValue({ kind: 'coordinator-loading' })
  archivedLogOf(rig.leader)!.reload()
  expect(putAgain(rig)).toMatchObject({ isNew: true })
  expect(rig.receive()).toEqual([])
  loading.mockRestore()
  expect([offsetsOf(rig.restart().receive()), rig.describe().totals!.lost]).toEqual([[count], 0])
})

test('a new queue without receivers stops counting the archived finished jobs once their end is known', () => {
  const rig = startArchived()
  rig.add(3).receive(3, { isDone: true })
  rig.add(1).pass(11_000)
  const loading = spyOn(rig.broker.archives, 'handleLocally').mockResolvedValue({ kind: 'coordinator-loading' })
  archivedLogOf(rig.leader)!.reload()
  putAgain(rig)
  rig.pass(60_000)
  loading.mockRestore()
  rig.pass(60_000)
  expect(rig.describe().places).toMatchObject([{ nextOffset: 3 }])
  expect([offsetsOf(rig.receive()), rig.describe().totals!.lost]).toEqual([[3], 0])
})

function backlogOfNewQueue(rig: QueueRig): unknown {
  const request = {
    topic: 'jobs',
    queue: 'new',
    settings: {},
    deadLetterIfNew: null,
    from: { kind: 'earliest' },
  } as const
  const put = rig.run(rig.broker.queues.put(request))
  return 'kind' in put ? put : put.queue.places[0].backlog
}

test.each([0, 11_000])('a queue that is added %d ms after a restart skips the finished jobs', (ms) => {
  const rig = new ArchiveRig().start()
  rig.create('jobs', 1, { archive: 'copy', keep: 'unfinished' }).put().add(4).receive(3, { isDone: true })
  rig.pass(11_000)
  rig.restart().pass(ms)
  expect(backlogOfNewQueue(rig)).toBe(1)
})

test.each([0, 11_000])('a queue that is added %d ms after an upgrade from level 9 skips the finished jobs', (ms) => {
  const name = 'level 9: three of four archived jobs are finished'
  const rig = new ArchiveRig()
  for (const [object, bytes] of readOldFolder(name).archive) rig.archive.objects.set(object, bytes)
  rig.startOnOldFolder(name).pass(ms)
  expect(backlogOfNewQueue(rig)).toBe(1)
})

test('two queues that start together on a new topic both get its first jobs', () => {
  const rig = startArchived().add(4)
  rig.receive(3, { isDone: true })
  expect(backlogOfNewQueue(rig)).toBe(4)
})

test('cleaning spares the records that no reader has claimed by tag and time, until their retention ends', () => {
  const rig = GuardRig.with()
  rig.produce(
    'jobs',
    Array.from('abbaa', (value) => ({ value, tags: [value] })),
  )
  const { bytes } = rig.run(Promise.resolve(rig.fetch('jobs').next(1 << 20)))!
  const unfinished: UnfinishedRecords = { offsetCount: 1, hasUncounted: false, has: ({ offset }) => offset === 4 }
  const listSpared = (tag: string | null, since: number, from = 0): string => {
    const { has } = withUnclaimed(unfinished, [{ tag, since, createdAt: 0 }], from, { wallMsOf: () => 100 })
    return [0, 1, 2, 3, 4].filter((offset) => has({ offset } as never, bytes, 0, offset)).join('')
  }
  expect([listSpared('a', 100), listSpared('a', 100, 2), listSpared(null, 100)]).toEqual(['124', '24', '4'])
  expect([listSpared('a', 101), listSpared('c', 0), listSpared(null, 101)]).toEqual(Array(3).fill('01234'))
})

test('a queue tells cleanup its tags, its oldest dead job and the start of a reservation', () => {
  const rig = GuardRig.with({ deleteDone: true }).add(3)
  rig.settle(rig.receive(1))
  rig.settle(rig.receive(1), REJECT)
  const machine = { queuesOf: () => [rig.queue], reservations: { of: () => [new Map([[0, 1]])] } }
  const measure = () => measureQueueProgress(machine as never, rig.broker.image.topicNamed('jobs')!)
  expect(measure()).toMatchObject({
    partitions: [{ firstOffset: 1, nextOffset: 2 }],
    claims: [{ tag: null, since: 0 }],
    reserved: [{ offset: 1 }],
    deletingCount: 1,
  })
  rig.put({ tags: ['a'] })
  expect(measure().claims).toMatchObject([{ tag: 'a' }])
})

test('sparse cleaning removes the finished jobs around a dead one', () => {
  const rig = GuardRig.with({}, { keep: 'unfinished', segmentMs: 1_000 }).add(9, String)
  rig.settle(rig.receive(1), REJECT)
  rig.settle(rig.receive())
  rig.pass(60_000)
  expect(rig.values('jobs')).toEqual(['0'])
})

test('archive retention deletes nothing if one change ends its hold and lengthens it', () => {
  const rig = new ArchiveRig()
    .start()
    .create('jobs', 1, { ...ARCHIVE_COPY_CONFIG, keep: 'both', archiveRetentionMs: HOUR_MS })
    .put()
  const values = rig.fillSegments('jobs', 3)
  rig.pass(60_000)
  rig.restart(3 * HOUR_MS)
  const isOurs = spyOn(ArchiveOwnershipChecker.prototype, 'isOurs')
  const check = Promise.withResolvers<boolean>()
  isOurs.mockReturnValue(check.promise)
  rig.pass(30_000)
  rig.submit({ kind: 'alter-topic', name: 'jobs', config: { keep: 'recent', archiveRetentionMs: -1 } })
  rig.pass(1_000)
  isOurs.mockRestore()
  check.resolve(true)
  rig.pass(30_000)
  expect(rig.values('jobs')).toHaveLength(values.length)
})
