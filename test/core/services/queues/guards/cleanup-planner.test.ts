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
  readonly partition = { partition: 0, leaderEpoch: 3, isr: [1], losses: [] as object[] }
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
    offsetAtTime: () => 20,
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
      featureLevel: 10,
      topicById: () => this.topic,
      isDeleted: () => false,
      losses: () => this.partition.losses,
    }),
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
