// Tests each condition under which the cleanup planner withholds a release, against a scripted replica and survey.

import { expect, test } from 'bun:test'
import { limits } from '../../../../../src/core/foundation/base/index.ts'
import { Timers } from '../../../../../src/core/foundation/timers/index.ts'
import type { Claim } from '../../../../../src/core/services/coordinator/index.ts'
import { CleanupPlanner } from '../../../../../src/core/services/queues/index.ts'
import type { CleanupRelease, HeldWork } from '../../../../../src/core/storage/partition/index.ts'
import { SimClock } from '../../../../sim/clock.ts'

/** A leader with 100 records, whose only queue has read 80 and finished the first 60. The first 20 are past retention. */
class Scene {
  readonly clock = new SimClock()
  readonly events: string[] = []
  readonly space = { isLow: false, isSoftLow: false }
  readonly partition = { partition: 0, leader: 1, leaderEpoch: 3, isr: [1], losses: [] as object[] }
  topic = { id: 't', name: 't', createdAt: 0, config: { keep: 'unfinished' }, partitions: [this.partition] }
  readonly progress = { partition: 0, nextOffset: 80, firstOffset: 60, epoch: 3, lossEpoch: 0, uncheckedOffset: 0 }
  readonly readers = {
    partitions: [this.progress],
    queueCount: 1,
    deletingCount: 0,
    claims: [{ tag: null, since: 0, createdAt: 0 }] as Claim[],
    reserved: [] as object[],
  }
  readonly live = {
    config: {},
    leaderEpoch: 3,
    startOffset: 0,
    lastStableOffset: 100,
    visibleEnd: 100,
    endOffset: 100,
    isOffline: false,
    isLeading: true,
    release: null as CleanupRelease | null,
    heldWork: null as HeldWork | null,
    revokeRelease: (): void => void (this.live.release = null),
    endOffsetOfEpoch: (epoch: number) => ({ endOffset: epoch < 3 ? 30 : 100 }),
    offsetAtAge: (ageMs: number) => (ageMs < 0 ? 0 : 20),
    bytesBetween: (from: number, end: number) => end - from,
  }
  readonly leader = {
    startOffset: 0,
    finishedEnd: 0,
    offsetAtTime: (): number | null => 10,
    deleteFinished: (end: number) => (this.deletedEnd = end),
  }
  readonly local = {
    topic: this.topic,
    topicId: 't',
    partition: 0,
    isClosed: false,
    live: this.live,
    replica: this.leader,
  }
  deletedEnd = 0
  isBackingUp = false
  isAnswered = true
  unfinished: object | null = { hasUncounted: false }
  duringSurvey: Change = () => {}
  readonly planner = new CleanupPlanner({
    nodeId: 1,
    clock: this.clock,
    timers: new Timers(this.clock),
    space: this.space,
    topicDefaults: {},
    events: { warn: (event: string) => this.events.push(event) },
    halt: (why: string) => this.events.push(why),
    image: () => ({
      topicById: () => this.topic,
      isDeleted: () => false,
      losses: () => this.partition.losses,
    }),
    callBroker: (nodeId: number, command: { kind: string }): unknown =>
      nodeId === 1
        ? this.planner.handlePeerCommand(command as never)
        : this.events.push(`${command.kind} to ${nodeId}`),
    localPartitions: () => [this.local],
    hasRunningBackup: () => this.isBackingUp,
    survey: {
      unfinished: () => this.unfinished,
      progress: () => {
        this.duringSurvey(this)
        return this.isAnswered ? structuredClone(this.readers) : null
      },
    },
  } as never)

  constructor(change: Change = () => {}) {
    change(this)
    this.planner.announceDeleting('t' as never)
    this.planner.start()
    this.plan()
  }

  plan(): void {
    this.clock.pass(limits.CLEANUP_PLAN_INTERVAL_MS + 100)
  }

  /** The offsets below which the log was cut, retention may delete, and sparse cleaning may delete. */
  get ends(): number[] {
    return [this.deletedEnd, this.live.release?.finishedEnd ?? 0, this.live.release?.cleanableEnd ?? 0]
  }

  claim(claim: Partial<Claim>): void {
    Object.assign(this.readers.claims[0], claim)
  }

  removeQueues(topic: object): void {
    this.readers.queueCount = 0
    Object.assign(this.topic, topic)
  }

  withoutKeep(queueCount: number, deletingCount: number): void {
    this.topic.config.keep = 'recent'
    Object.assign(this.readers, { queueCount, deletingCount })
  }
}

type Change = (scene: Scene) => unknown
const all =
  (...changes: Change[]): Change =>
  (scene) =>
    changes.map((change) => change(scene))
const NOTHING = [0, 0, 0]
const RESERVE: Change = (s) => s.readers.reserved.push({ partition: 0, offset: 40 })
const START_LATE: Change = (s) => s.claim({ since: 5 })
const ONLY_GROUPS: Change = (s) => s.removeQueues({ createdAt: s.clock.now() })

const INVALIDATIONS: [string, Change][] = [
  ['a coordinator does not answer', (s) => (s.isAnswered = false)],
  ['a backup starts', (s) => (s.isBackingUp = true)],
  ["the topic's settings change", (s) => (s.topic = { ...s.topic, config: { keep: 'both' } })],
  ['the replica enters a new epoch', (s) => s.live.leaderEpoch++],
  ['the metadata has a new epoch', (s) => s.partition.leaderEpoch++],
  ['the replica falls out of sync', (s) => (s.partition.isr = [2])],
  ['the replica goes offline', (s) => (s.live.isOffline = true)],
  ['the replica closes', (s) => (s.local.isClosed = true)],
  ['a data loss is accepted', (s) => s.partition.losses.push({ epoch: 3, offset: null })],
  ['the planner closes', (s) => s.planner.close()],
  ['the last reader is deleted', (s) => (s.readers.partitions = [])],
]

test.each(INVALIDATIONS)('releases nothing if %s during the survey', (_, change) => {
  expect(new Scene((s) => (s.duringSurvey = change))).toMatchObject({ ends: NOTHING, events: [] })
})

test.each(INVALIDATIONS.slice(0, 2))('revokes a release if %s', (_, change) => {
  const scene = new Scene()
  change(scene)
  scene.plan()
  expect(scene.live.release).toBeNull()
})

test.each<[string, Change]>([
  ...INVALIDATIONS,
  ['a reader rewinds', (s) => (s.progress.nextOffset = 49)],
  ['a deleted queue reserves its jobs', RESERVE],
  ['the unfinished jobs cannot be listed', (s) => (s.unfinished = null)],
])('stops sparse cleaning if %s after the release', (_, change) => {
  const scene = new Scene()
  const find = () => scene.clock.run(scene.live.release!.findUnfinished(0, 50))
  expect(find()).not.toBeNull()
  change(scene)
  expect(find()).toBeNull()
})

test.each<[string, Change, number[]]>([
  ['nothing else holds records', () => {}, [60, 60, 80]],
  ['the topic is being restored', (s) => Object.assign(s.topic, { restoreId: 'b' }), NOTHING],
  ['a group has committed past the end', (s) => (s.progress.uncheckedOffset = 101), NOTHING],
  ['a reader has read a tail that was cut off', (s) => (s.progress.epoch = 2), [30, 30, 30]],
  ['a reader has not noticed a data loss', (s) => s.partition.losses.push({ epoch: 2, offset: 25 }), [25, 25, 25]],
  [
    'records commit during the survey',
    all(
      (s) => (s.live.lastStableOffset = 50),
      (s) => (s.duringSurvey = () => (s.live.lastStableOffset = 100)),
    ),
    [50, 50, 50],
  ],
  ['a deleted queue has reserved its jobs', RESERVE, [40, 40, 40]],
  ['a low disk ends a reservation', all(RESERVE, (s) => (s.space.isLow = true)), [60, 60, 80]],
  ['finished jobs stay for their retention', (s) => (s.topic.config.keep = 'both'), [0, 60, 20]],
  [
    'the readers select tags',
    all(
      (s) => s.claim({ tag: 'a' }),
      (s) => (s.leader.offsetAtTime = () => 0),
    ),
    [0, 60, 80],
  ],
  ['the readers select tags and are new', (s) => s.claim({ tag: 'a', createdAt: s.clock.now() }), [0, 0, 80]],
  ['the readers have skipped the first records', START_LATE, [0, 60, 80]],
  [
    'the start of the readers cannot be found',
    all(START_LATE, (s) => (s.leader.offsetAtTime = () => null)),
    [0, 60, 80],
  ],
  [
    'a backup starts during that search',
    all(START_LATE, (s) => (s.leader.offsetAtTime = () => Number(!(s.isBackingUp = true)))),
    [0, 60, 80],
  ],
  ['only groups read a new topic', ONLY_GROUPS, NOTHING],
  ['only groups read a restored topic', (s) => s.removeQueues({ restoredAt: s.clock.now() - 6 * 86_400_000 }), NOTHING],
  ['only groups read an old topic', (s) => s.removeQueues({}), [60, 60, 80]],
  ['all queues have deleteDone', (s) => s.withoutKeep(2, 2), [0, 60, 80]],
  ['one queue lacks deleteDone', (s) => s.withoutKeep(2, 1), NOTHING],
  ['the last queue with deleteDone is gone', (s) => s.withoutKeep(0, 0), NOTHING],
  [
    'the topic is an SQS queue',
    all(
      (s) => s.withoutKeep(1, 1),
      (s) => Object.assign(s.topic, { sqs: {} }),
    ),
    NOTHING,
  ],
])('limits the release if %s', (_, change, ends) => {
  expect(new Scene(change)).toMatchObject({ ends, events: [] })
})

test.each([
  [false, 20, false],
  [false, 50, true],
  [true, 20, true],
])('sparse cleaning spares skipped records (new readers: %p, until: %d): %p', (isNew, until, hasUncounted) => {
  const { clock, live } = new Scene((s) => s.claim({ tag: 'a', createdAt: isNew ? s.clock.now() : 0 }))
  expect(clock.run(live.release!.findUnfinished(0, until))).toMatchObject({ hasUncounted })
})

test('the wait for a first queue makes nothing overdue, and is reported once if a low disk ends it', () => {
  const scene = new Scene(ONLY_GROUPS)
  expect(scene.live.heldWork).toMatchObject({ offset: 60, overdueBytes: 0 })
  scene.space.isSoftLow = true
  scene.plan()
  scene.plan()
  expect(scene).toMatchObject({ deletedEnd: 60, events: ['queue-wait-ended'] })
})

test.each<[string, Change, number[]]>([
  ['a group has committed the end', (s) => (s.progress.uncheckedOffset = 100), [60, 60, 80]],
  ['the readers have no epoch', (s) => Object.assign(s.progress, { epoch: null }), [60, 60, 80]],
  ['another partition is reserved', (s) => s.readers.reserved.push({ partition: 1, offset: 0 }), [60, 60, 80]],
  ['it is a follower', (s) => Object.assign(s.local, { replica: null }), [0, 60, 80]],
  ['the finished jobs are gone', (s) => (s.leader.startOffset = 60), [0, 60, 80]],
  ['its topic is deleted', (s) => Object.assign(s, { topic: null }), NOTHING],
  ['it is empty', (s) => (s.leader.startOffset = 100), NOTHING],
  ['the skipped records are gone', all(START_LATE, (s) => (s.leader.finishedEnd = 10)), [60, 60, 80]],
  ['a new reader takes every record', (s) => s.claim({ createdAt: s.clock.now() }), [60, 60, 80]],
  ['a new topic has a queue', (s) => (s.topic.createdAt = s.clock.now()), [60, 60, 80]],
  ['retention is unlimited', (s) => Object.assign(s.topic.config, { keep: 'both', retentionMs: -1 }), [0, 60, 0]],
  [
    'only one reader with tags is new',
    (s) => (s.readers.claims = [0, s.clock.now()].map((createdAt) => ({ tag: 'a', since: 0, createdAt }))),
    [0, 60, 80],
  ],
  [
    'nothing is kept for future queues',
    all(
      RESERVE,
      (s) => s.withoutKeep(1, 1),
      (s) => s.claim({ tag: 'a', createdAt: s.clock.now() }),
    ),
    [0, 60, 80],
  ],
])('a replica releases exactly its finished records if %s', (_, change, ends) => {
  expect(new Scene(change)).toMatchObject({ ends, events: [] })
})

test.each<[string, Change, boolean]>([
  ['no reader skips records', () => {}, false],
  ['the readers have skipped records', START_LATE, true],
  ['the topic has no keep', all(START_LATE, (s) => s.withoutKeep(1, 1)), false],
])('cleaning looks for unclaimed records only where they must stay: %s', (_, change, expected) => {
  const { clock, live, readers, progress } = new Scene(change)
  readers.partitions.unshift({ ...progress, partition: 1, nextOffset: 0 })
  const { mayHaveUnclaimed, findUnfinished } = live.release!
  expect([mayHaveUnclaimed, clock.run(findUnfinished(0, 80))?.hasUncounted]).toEqual([expected, expected])
})

const configure =
  (config: object): Change =>
  (s) =>
    Object.assign(s.topic.config, config)

test.each<[string, Change, number[] | null]>([
  ['a backlog', () => {}, [60, 40, 20, 25]],
  ['a trimmed backlog', (s) => (s.leader.startOffset = 82), [82, 18, 0, 3]],
  ['an archived topic', configure({ archive: 'copy' }), [60, 40, 0, 0]],
  ['a compacted topic', configure({ cleanup: 'compact' }), [60, 40, 10, 15]],
  ['a topic without readers', (s) => (s.readers.partitions = []), [0, 100, 80, 85]],
  ['a drained topic', (s) => (s.live.visibleEnd = 60), null],
  ['a follower', (s) => (s.live.isLeading = false), null],
  ['a topic without keep', (s) => s.withoutKeep(1, 1), null],
  ['a leader that is replaced meanwhile', (s) => (s.live.bytesBetween = () => s.live.leaderEpoch++), null],
])('measures the held, overdue and aging bytes of %s', (_, change, expected) => {
  const onePerSecond: Change = ({ live }) =>
    Object.assign(live, {
      compactedEnd: 10,
      offsetAtAge: (ageMs: number) => (ageMs < 0 ? 0 : Math.round(100 - ageMs / 1_000)),
    })
  const held = new Scene(all(configure({ retentionMs: 20_000 }), onePerSecond, change)).live.heldWork
  expect(held && [held.offset, held.bytes, held.overdueBytes, held.agingBytes]).toEqual(expected)
})

test('held work names its reader, and ends when the partition is emptied', () => {
  const holder = { kind: 'queue', name: 'q' }
  const scene = new Scene((s) => Object.assign(s.progress, { holder }))
  expect(scene.live.heldWork).toMatchObject({ holder })
  scene.leader.startOffset = 100
  scene.plan()
  expect(scene.live.heldWork).toBeNull()
})

test('a topic without keep is surveyed from its announcement until a queue lacks deleteDone', () => {
  const scene = new Scene((s) => s.withoutKeep(1, 1))
  let surveyCount = 0
  scene.duringSurvey = () => surveyCount++
  scene.withoutKeep(2, 1)
  for (scene.isAnswered of [false, true, true]) scene.plan()
  expect(surveyCount).toBe(2)
})

test('a topic with keep needs no announcement, and a stalled deletion is not started twice', () => {
  let count = 0
  const scene = new Scene((s) => {
    s.planner.announceDeleting = () => false
    Object.assign(s.leader, { deleteFinished: () => new Promise(() => count++) })
  })
  scene.plan()
  expect(count).toBe(1)
})

test('an unexpected error halts the broker', () => {
  const scene = new Scene((s) => Object.assign(s.leader, { deleteFinished: () => Promise.reject(new Error('bug')) }))
  expect(scene.events).toEqual(['cleanup cannot be planned'])
})

const FIRST_LEADER: Change = (s) => (s.live.leaderEpoch = s.partition.leaderEpoch = 0)
const DEFERS: Change = all(FIRST_LEADER, (s) => Object.assign(s.live, { defersCleanup: true }))

test.each<[string, Change, isForced: boolean, string[]]>([
  ['a new leader', () => {}, false, ['marked 60']],
  ['a first leader', FIRST_LEADER, true, []],
  ['a restored leader', all(FIRST_LEADER, (s) => Object.assign(s.topic, { restoredAt: 0 })), false, ['marked 60']],
  ['a leader that defers deletions', DEFERS, false, ['marked 60']],
  ['a leader whose queue is deleted', DEFERS, true, ['marked 60', 'deleted 60 true']],
  ['a leader without finished jobs', all(DEFERS, (s) => (s.progress.firstOffset = 0)), true, []],
  ['a leader of another topic', (s) => (s.local.topicId = 'other'), true, []],
  [
    'a leader that keeps finished jobs',
    all(configure({ keep: 'both' }), (s) => (s.readers.deletingCount = 1)),
    true,
    [],
  ],
  ['a remote leader', (s) => (s.partition.leader = 2), true, ['complete-cleanup to 2']],
])('a change of the queues waits for the finished jobs of %s', (_, change, isForced, expected) => {
  const { clock, planner, leader, live, events } = new Scene(all(change, (s) => (s.planner.start = () => {})))
  const mark = async (end: number): Promise<void> => {
    await new Timers(clock).sleep(100)
    leader.finishedEnd = end
    events.push(`marked ${end}`)
  }
  Object.assign(leader, { deleteFinished: mark })
  Object.assign(live, { deleteFinished: (...args: unknown[]) => events.push(`deleted ${args.join(' ')}`) })
  clock.run(planner.complete('t' as never, isForced))
  expect(events).toEqual(expected)
})

test.each<[string, Change, number]>([
  ['has planned', () => {}, 0],
  ['was empty', (s) => (s.leader.startOffset = 100), 0],
  ['did not know its archive', (s) => Object.assign(s.leader, { startOffset: 100, archive: { isKnown: false } }), 60],
  ['got no answer', (s) => (s.isAnswered = false), 60],
])('a new queue skips only inherited jobs on a leader that %s', (_, change, end) => {
  const scene = Object.assign(new Scene(change), { deletedEnd: 0, isAnswered: true })
  scene.leader.startOffset = 0
  scene.clock.run(scene.planner.complete('t' as never, false))
  expect(scene.deletedEnd).toBe(end)
})

test('deleteDone is announced to the other replicas', () => {
  const scene = new Scene()
  scene.partition.isr.push(2)
  const result = scene.planner.announceDeleting('t' as never)
  expect([result, scene.events]).toEqual([true, ['plan-cleanup to 2']])
})
