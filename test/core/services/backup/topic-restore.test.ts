// Deletes a topic of a single broker in virtual time, and restores it from a backup.

import { afterEach, expect, mock, spyOn, test } from 'bun:test'
import { ERASURE_FINGERPRINTS_MS, type TopicConfigPatch } from '../../../../src/core/cluster/metadata/index.ts'
import { lineageOf, RESTORE_EPOCH_MARGIN, type TopicId } from '../../../../src/core/foundation/base/index.ts'
import type { StoredRecord } from '../../../../src/core/foundation/machine/index.ts'
import {
  BackupRun,
  openBackup,
  prepareTopicRestore,
  type RunningCluster,
  type StateImport,
} from '../../../../src/core/services/backup/index.ts'
import { STATE_RECORDS_MAX } from '../../../../src/core/services/backup/state-import.ts'
import { dataFileName } from '../../../../src/core/services/backup/tool/manifest.ts'
import { narrowPoint } from '../../../../src/core/services/backup/tool/topic-selection.ts'
import { TopicState } from '../../../../src/core/services/backup/tool/topic-state.ts'
import { StateBatchEncoder } from '../../../../src/core/services/coordinator/index.ts'
import { QueueMachine, queueRecordCodec, type QueueSettings } from '../../../../src/core/services/queues/index.ts'
import {
  DelayedProduceSession,
  ScheduleMachine,
  ScheduledRecordWriter,
} from '../../../../src/core/services/schedules/index.ts'
import { writeLeaderAssignedFields } from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { connectTool, createToolContext, MemoryBackupFiles } from '../../../sim/cluster/backup/tool.ts'
import { withInjectedBug } from '../../../sim/injected-bugs.ts'
import { SimRandom } from '../../../sim/random.ts'
import { withLimits } from '../../../sim/small-limits.ts'
import { buildFetchRequest, buildProduceRequest } from '../../../support/broker-rig.ts'
import { createPlainRecord, toRecordSpans } from '../../storage/record/plain-record.ts'
import { ARCHIVE_COPY_CONFIG, ArchiveRig, HOUR_MS } from '../archive/archive-rig.ts'
import { decodeDelivery, JOBS_QUEUE } from '../queues/queue-rig.ts'

const DAY_MS = 24 * HOUR_MS
const DEATH = { kind: 'nack', delayMs: null, isDead: true, reason: null } as const
const RESTORING_TOPICS = {
  isDeleted: () => false,
  isRemoved: () => false,
  losses: () => [],
  partitionsWithLosses: () => [],
  isRestoring: () => true,
}
type Options = Parameters<typeof prepareTopicRestore>[3]

class RestoreRig extends ArchiveRig {
  readonly files = new MemoryBackupFiles()
  readonly warnings: string[] = []
  readonly #random = new SimRandom(1, 'tool')

  static withQueue(settings: Partial<QueueSettings> = {}, config: TopicConfigPatch = {}): RestoreRig {
    return new RestoreRig().start().create('jobs', 1, config).put(settings)
  }

  static withResults(settings: Partial<QueueSettings> = {}): RestoreRig {
    return new RestoreRig()
      .start()
      .create('jobs')
      .create('out', 1, { keyIndex: 'on' })
      .put({ results: 'out', ...settings })
  }

  get context() {
    return createToolContext(this.files, this.clock, this.#random, this.warnings)
  }

  get tool(): RunningCluster {
    return connectTool((_, run) => run(this.broker), this.clock)
  }

  idOf(name = 'jobs'): TopicId {
    return this.broker.image.topicNamed(name)!.id
  }

  backUp(): this {
    this.run(new BackupRun(this.context, this.tool).run())
    return this
  }

  delete(...names: string[]): this {
    for (const name of names.length === 0 ? ['jobs'] : names)
      expect(this.submit({ kind: 'delete-topic', name })).toBe('deleted')
    return this
  }

  restoring(name = 'jobs', options: Options = {}, changes: Partial<RunningCluster> = {}) {
    return prepareTopicRestore(this.context, { ...this.tool, ...changes }, name, options).then(({ run }) =>
      run.restore(),
    )
  }

  restore(...args: Parameters<RestoreRig['restoring']>): this {
    this.run(this.restoring(...args))
    return this
  }

  /** Runs a restore until it has imported everything, but has not opened the topics. */
  interrupt(name = 'jobs', options: Options = {}): this {
    const restore: RunningCluster['restore'] = (step) =>
      step.finish ? Promise.reject(new Error('killed')) : this.tool.restore(step)
    expect(() => this.restore(name, options, { restore })).toThrow('killed')
    return this
  }

  delay(value: string, delayMs: number, id: string | null = null, headers: [string, string][] = []): this {
    const session = this.run(Promise.resolve(this.broker.schedules.open(buildProduceRequest('jobs'))))
    if (!(session instanceof DelayedProduceSession)) throw new Error(session.kind)
    session.add(
      toRecordSpans(createPlainRecord({ key: value.slice(0, 8), value, headers })),
      id,
      session.nowMs + delayMs,
      delayMs,
    )
    expect(this.run(session.finish()).kind).toBe('kept-scheduled')
    return this
  }

  erasing(key: string, topic = 'jobs') {
    const keys = [new TextEncoder().encode(key)]
    return this.broker.erasures.request({ topic, keys, requestedBy: 'test', isDryRun: false, authorize: () => null })
  }

  erase(key: string, topic = 'jobs'): this {
    this.pass(10)
    expect(this.run(this.erasing(key, topic)).kind).toBe('accepted')
    return this
  }

  cancel(job: Parameters<typeof this.broker.queues.cancel>[0]['job']): this {
    expect(this.run(this.broker.queues.cancel({ ...JOBS_QUEUE, job }))).not.toHaveProperty('kind')
    return this
  }

  addWithIds(...ids: string[]): this {
    this.produce(
      'jobs',
      ids.map((id) => ({ key: id, value: id, headers: { 'job-id': id } })),
    )
    return this
  }

  stateOf(id: string, address = JOBS_QUEUE): string | undefined {
    const found = this.run(this.broker.queues.jobs.find({ ...address, id }))
    if ('kind' in found) throw new Error(found.kind)
    return found.summary?.state
  }

  /** Resumes a queue, finishes its jobs, and returns their values. */
  drain(address = JOBS_QUEUE): string[] {
    const { queues } = this.broker
    this.run(queues.setPaused(address, false))
    const values: string[] = []
    for (;;) {
      const request = {
        recordsMax: 1_000,
        bytesMax: 8 << 20,
        isDone: false,
        deadlineMs: this.broker.monotonicMs() + 500,
        onPark() {},
      }
      const jobs = decodeDelivery(this.run(queues.receive(address, request)))
      if (jobs.length === 0) return values
      this.run(queues.settle({ ...address, receipts: jobs, settlement: { kind: 'ack' } }))
      values.push(...jobs.map(({ value }) => value))
    }
  }
}

const numbered = (i: number): string => `job${i}`

/** Makes the coordinators of delayed records forget that their batches were delivered. */
function dropDeliveryMarks(): void {
  const decide = Reflect.get(ScheduleMachine.prototype, 'decide')
  spyOn(ScheduleMachine.prototype, 'decide').mockImplementation(function (this: ScheduleMachine, command, ...rest) {
    return command.kind === 'handed-over'
      ? { records: [], reply: { kind: 'nothing' } }
      : decide.call(this, command, ...rest)
  })
}

afterEach(() => mock.restore())

test('a restored topic has its offsets, its group and a paused queue, under a new id of the same lineage', () => {
  const rig = RestoreRig.withQueue().add(4, numbered).commitAsGroup(3)
  rig.settle(rig.receive(2))
  const [id, records] = [rig.idOf(), rig.records('jobs')]
  rig.backUp().add(1).delete().restore().crash()
  expect([rig.idOf() === id, lineageOf(rig.idOf()), rig.records('jobs')]).toEqual([false, lineageOf(id), records])
  expect(rig.run(rig.broker.groups.describe('g'))).toMatchObject({ places: [{ nextOffset: 3 }] })
  expect([rig.receive(), rig.drain()]).toEqual([[], ['job2', 'job3']])
  expect(() => rig.restore()).toThrow('has already been restored')
})

test('a delayed job that was cancelled and delivered, but unread at the point, does not run', () => {
  const rig = RestoreRig.withQueue()
    .delay('cancelled', 1_000, null, [['job-id', 'a']])
    .delay('kept', 1_000)
  rig
    .delay('cancelled later', DAY_MS, null, [['job-id', 'b']])
    .cancel({ id: 'a' })
    .cancel({ id: 'b' })
    .pass(2_000)
  expect(rig.values('jobs')).toEqual(['cancelled', 'kept'])
  rig.backUp().delete().restore().backUp().delete().restore().restart(DAY_MS).pass(2_000)
  expect([rig.values('jobs').length, rig.drain()]).toEqual([3, ['kept']])
})

test.each([
  [undefined, true],
  ['reuse-restored-producer', false],
] as const)(
  'a new delayed job arrives whichever coordinator the new id selects (injected bug: %s)',
  (bug, isComplete) => {
    const rig = RestoreRig.withQueue().delay('old', 1)
    rig.pass(100)
    rig.backUp()
    const arrives = (): boolean => {
      rig.delete().restore().delay('new', 1).pass(1_000)
      return rig.values('jobs').join() === 'old,new'
    }
    expect(withInjectedBug(bug, () => Array.from({ length: 100 }).every(arrives))).toBe(isComplete)
  },
)

test('a recurring schedule waits for the restore, and then writes to the topic again', () => {
  const rig = RestoreRig.withQueue().delay('delayed', HOUR_MS)
  const writer = new ScheduledRecordWriter(bunCodec, { scheduledAt: 0, topicId: rig.idOf(), partition: null })
  writer.add(toRecordSpans(createPlainRecord({ value: 'tick' })), null, 0)
  const { bytes, end } = writer.written.partFor(0)
  const rule = { cron: null, everyMs: 60_000, timeZone: 'UTC', from: null, until: null }
  rig.run(
    rig.broker.schedules.crons.put({ name: 'c', rule, missed: 'once', topic: 'jobs', record: bytes.slice(0, end) }),
  )
  rig.pass(60_000)
  rig.backUp().delete().interrupt().pass(60_000)
  rig.restore().pass(2_000)
  expect(rig.values('jobs')).toEqual(['tick', 'tick'])
  expect(rig.run(rig.broker.schedules.countPending(rig.idOf()))).toMatchObject({ count: 1 })
})

test('a leased job keeps its only attempt, unless it was cancelled', () => {
  const rig = RestoreRig.withQueue({ attemptsMax: 1 }).add(2, numbered)
  rig.receive()
  rig.cancel({ partition: 0, offset: 1 }).backUp().delete().restore().pass(HOUR_MS)
  rig.run(rig.broker.queues.setPaused(JOBS_QUEUE, false))
  expect(rig.receive()).toMatchObject([{ value: 'job0', attempt: 1 }])
})

test.each(['after the backup', 'pending at the backup'])(
  'a results topic returns without the results of a key erased %s',
  (when) => {
    const rig = new RestoreRig().start().create('jobs').create('out', 1, { keyIndex: 'on' }).put({ results: 'out' })
    rig.settle(rig.add(2, numbered).receive(), { kind: 'ack', values: ['"secret"', '"public"'] })
    if (when === 'after the backup') rig.backUp().delete('out').erase('job0')
    else {
      // The erasure cannot give its orders before the topic is deleted.
      spyOn(rig.broker.queues, 'listEverywhere').mockImplementation(() => new Promise(() => {}))
      rig.erase('job0').backUp().delete('out')
    }
    expect(rig.restore('out').values('out')).toEqual([expect.stringContaining('public')])
  },
)

test.each([
  ['appended', false],
  ['appended', true],
  ['not appended', false],
  ['not appended', true],
])('a delayed batch that was %s at the point arrives once (one key erased: %p)', (state, isErased) => {
  const rig = RestoreRig.withQueue().delay('ann', 500, 'a').delay('bob', 500, 'b')
  if (state === 'appended') dropDeliveryMarks()
  else spyOn(rig.leader, 'append').mockImplementation(() => new Promise(() => {}) as never)
  rig.pass(600)
  expect([rig.broker.schedules.dueCount > 0, rig.values('jobs').length > 0]).toEqual([true, state === 'appended'])
  rig.backUp().delete()
  mock.restore()
  if (isErased) rig.erase('ann')
  rig.restore().delay('cy', 1).pass(1_000)
  expect(rig.drain().sort()).toEqual([...(isErased ? [] : ['ann']), 'bob', 'cy'])
  expect(rig.run(rig.broker.schedules.find(rig.idOf(), { id: 'b' }))).toMatchObject({ ended: { partition: 0 } })
})

test('endings from before a data loss of the old coordinator stay unknown, and the others survive one of the new coordinator', () => {
  const rig = RestoreRig.withQueue().add(2)
  rig.run(rig.broker.queues.purge(JOBS_QUEUE))
  const id = rig.backUp().idOf()
  const point = narrowPoint(rig.run(openBackup(rig.context)), ({ name }) => name === '__queues')
  const extract = (losses: { epoch: number; offset: number }[]) => {
    const state = new TopicState(
      bunCodec,
      { ...point, partitions: point.partitions.map((copy) => ({ ...copy, losses })) },
      new Map([[id, id]]),
    )
    for (const copy of point.partitions)
      for (const file of copy.files)
        state.append({ ...copy, backup: '', bytes: rig.files.files.get(dataFileName(copy, file))! })
    const sent: StoredRecord[] = []
    rig.run(state.send(async (_, __, records) => void sent.push(...records)))
    return sent.map((one) => queueRecordCodec.decode(one))
  }
  expect(extract([{ epoch: 5, offset: 0 }]).map(({ kind }) => kind)).not.toContain('endings')
  const machine = new QueueMachine({
    freeBytes: () => Infinity,
    now: () => 0,
    queueCount: () => 0,
    stateLossEpoch: () => 9,
    topics: RESTORING_TOPICS,
  })
  const { records } = machine.decide({ kind: 'import', topicId: id, queue: 'q', records: extract([]) }, 0)
  expect(records.find(({ kind }) => kind === 'endings')).toMatchObject({ endings: { stateLossEpoch: 9 } })
})

test('a restore adds no margin to the epochs, and a producer that is ahead learns of its gap', () => {
  const rig = RestoreRig.withQueue()
  const at = rig.numbered()
  rig.produce('jobs', ['a'], at(0))
  rig.backUp().produce('jobs', ['lost'], at(1))
  rig.delete().restore().restart()
  expect(rig.broker.image.nextEpoch).toBeLessThan(RESTORE_EPOCH_MARGIN)
  expect(rig.leader.restoredEpoch).toBeGreaterThan(rig.leader.epochAt(0))
  expect(rig.produce('jobs', ['ahead'], at(2)).refusal).not.toBeNull()
  expect(rig.produce('jobs', ['ahead'], rig.numbered()(0)).refusal).toBeNull()
  expect(rig.values('jobs')).toEqual(['a', 'ahead'])
})

test.each([0, 1, 2, 3, 5, 8])('a second run that starts at request %d of the first one does no harm', (requests) => {
  const rig = new RestoreRig().start().create('jobs').create('out', 1, { keyIndex: 'on' }).put({ results: 'out' })
  rig.add(2, numbered).delay('delayed', 5_000).backUp().delete('jobs', 'out')
  const runs: Promise<unknown>[] = []
  let count = 0
  const counted =
    <Request, Result>(send: (request: Request) => Promise<Result>) =>
    async (request: Request) => {
      if (count++ === requests) runs.push(rig.restoring().catch(String))
      return send(request)
    }
  const { tool } = rig
  runs.push(
    rig
      .restoring(
        'jobs',
        {},
        {
          restore: counted(tool.restore.bind(tool)),
          append: counted(tool.append.bind(tool)),
          importState: counted(tool.importState.bind(tool)),
        },
      )
      .catch(String),
  )
  rig.run(runs[0])
  expect(rig.run(Promise.all(runs))).toContainEqual(expect.objectContaining({ topics: 2 }))
  rig.pass(6_000)
  expect([rig.values('out'), rig.drain()]).toEqual([[], ['job0', 'job1', 'delayed']])
})

test('a queue with deleteDone deletes nothing while the other queue is not imported', () => {
  const other = { topic: 'jobs', queue: 'other' }
  const rig = RestoreRig.withQueue({ deleteDone: true }, { keep: 'recent' })
  rig.run(
    rig.broker.queues.put({
      ...other,
      settings: { deleteDone: true },
      deadLetterIfNew: null,
      from: { kind: 'earliest' },
    }),
  )
  rig.settle(rig.add(2, numbered).receive())
  const importState = async (request: StateImport): Promise<void> => {
    const isOther = new TextDecoder().decode(request.bytes).includes('/other')
    if (!isOther) await rig.tool.importState(request)
  }
  const restore: RunningCluster['restore'] = (step) =>
    step.finish ? Promise.reject(new Error('killed')) : rig.tool.restore(step)
  expect(() => rig.backUp().delete().restore('jobs', {}, { importState, restore })).toThrow('killed')
  rig.pass(HOUR_MS)
  expect(rig.restore().drain(other)).toEqual(['job0', 'job1'])
})

test('a purge that was running at the point is finished', () => {
  const rig = RestoreRig.withQueue({ leaseMs: HOUR_MS })
  for (let i = 0; i < 28; i++) rig.add(5_000)
  while (rig.receive(1_000).length > 0);
  const decide = Reflect.get(QueueMachine.prototype, 'decide')
  spyOn(QueueMachine.prototype, 'decide').mockImplementation(function (this: QueueMachine, command, now) {
    const isHeld = command.kind === 'continue-purge'
    return isHeld
      ? { records: [], departures: [], reply: { kind: 'purged', isMore: false } }
      : decide.call(this, command, now)
  })
  void rig.broker.queues.purge(JOBS_QUEUE)
  rig.pass(100)
  expect(rig.broker.queues.localQueue({ topicId: rig.idOf(), queue: 'q' })!.record!.isPurging).toBe(true)
  rig.backUp().delete()
  mock.restore()
  expect(rig.restore().add(1, numbered).drain()).toEqual(['job0'])
})

test('a dead job that had no copy at the point gets one after the restore, and not before', () => {
  const rig = RestoreRig.withQueue().create('jobs.q.dead').add(1, numbered)
  const deadLetters = rig.broker.route(rig.idOf('jobs.q.dead'))!.replica(0)!
  spyOn(deadLetters, 'append').mockImplementation(() => new Promise(() => {}) as never)
  rig.settle(rig.receive(), DEATH)
  rig.backUp().delete('jobs', 'jobs.q.dead').create('jobs.q.dead').interrupt().pass(60_000)
  expect(rig.values('jobs.q.dead')).toEqual([])
  rig.restore().pass(5_000)
  expect([rig.values('jobs.q.dead'), rig.drain()]).toEqual([['job0'], []])
  expect(rig.warnings).toContain('topic "jobs.q.dead" exists, and stays as it is')
})

test('the tombstone of an erasure is no job after a restore', () => {
  const rig = RestoreRig.withQueue({}, { keyIndex: 'on' }).add(2, numbered).erase('job0')
  rig.pass(HOUR_MS)
  expect(rig.backUp().delete().restore().drain()).toEqual(['job1'])
})

test('a resized topic keeps its sets of partitions', () => {
  const rig = RestoreRig.withQueue({ order: 'key' }).add(1, () => 'old')
  rig.submit({ kind: 'resize-topic', name: 'jobs', count: 3 })
  rig.pass(5_000)
  const { resizes } = rig.add(1, () => 'new').broker.image.topicNamed('jobs')!
  expect(rig.backUp().delete().restore().drain()).toEqual(['old', 'new'])
  expect([resizes?.length, rig.broker.image.topicNamed('jobs')!.resizes]).toEqual([1, resizes])
})

test('an archived topic returns with its archived records, and is archived again', () => {
  const rig = new RestoreRig().start().create('t', 1, ARCHIVE_COPY_CONFIG)
  const values = rig.fillSegments('t', 3)
  rig.pass(60_000)
  expect(rig.localStart('t')).toBeGreaterThan(0)
  rig.backUp().delete('t').restore('t').pass(HOUR_MS)
  expect([rig.values('t'), rig.localStart('t') > 0]).toEqual([values, true])
})

test('the time since the backup does not count toward retention', () => {
  const rig = new RestoreRig().start().create('t', 1, { retentionMs: DAY_MS, segmentMs: HOUR_MS })
  rig.produce('t', ['a'])
  rig
    .backUp()
    .delete('t')
    .restart(30 * DAY_MS)
    .restore('t')
    .pass(2 * HOUR_MS)
  expect(rig.values('t')).toEqual(['a'])
  rig.restart(DAY_MS).pass(2 * HOUR_MS)
  expect(rig.values('t')).toEqual([])
})

test('delayed records of any size return in their order, although requests are repeated', () => {
  const rig = RestoreRig.withQueue({}, { recordBytesMax: 10 << 20 })
  const values = [10, 900_000, 10, 3 << 20, 200_000, 200_000].map((bytes, i) => `${i}`.padEnd(bytes, 'x'))
  for (const value of values) rig.delay(value, 60_000)
  const importState = (request: StateImport) => rig.tool.importState(request).then(() => rig.tool.importState(request))
  rig.backUp().delete().interrupt().restart(HOUR_MS).restore('jobs', {}, { importState }).pass(5_000)
  expect(rig.values('jobs').map(Bun.hash)).toEqual(values.map(Bun.hash))
})

test('an unfinished restore serves nobody, names itself to a backup, and can be abandoned although it is protected', () => {
  const rig = RestoreRig.withQueue({}, { protected: 'data' }).add(1).delay('delayed', 1_000).backUp()
  rig.interrupt('jobs', { as: 'copy' }).pass(5_000)
  const id = rig.idOf('copy')
  const refusals = [
    rig.run(rig.broker.openFetch(buildFetchRequest('copy'))),
    rig.tryOpen('copy'),
    rig.run(rig.broker.schedules.cancelAll(id)),
    (rig.run(rig.broker.queues.describe({ topic: 'copy', queue: 'q' })) as { refusal: unknown }).refusal,
  ]
  for (const refusal of refusals) expect(refusal).toMatchObject({ isRestoring: true })
  expect(() => rig.backUp()).toThrow(/restore of topic copy has not finished.*continue it.*abandon it/)
  rig.delete('copy').backUp().pass(5_000)
  expect([rig.disk.paths().join().includes(id), rig.broker.schedules.count]).toEqual([false, 0])
  expect(rig.submit({ kind: 'delete-topic', name: 'jobs' })).toBe('topic-protected')
})

test('an existing topic is never changed, and a second copy of an unfinished one is refused', () => {
  const rig = RestoreRig.withQueue().create('other').backUp()
  expect(() => rig.restore()).toThrow('topic "jobs" exists')
  expect(() => rig.restore('jobs', { as: '__queues' })).toThrow('not a valid name')
  expect(() => rig.interrupt('jobs', { as: 'copy' }).restore('other', { as: 'copy' })).toThrow(
    'another unfinished restore',
  )
})

test('the backup of another cluster is refused', () => {
  const { files } = RestoreRig.withQueue().backUp()
  const rig = new RestoreRig()
  for (const [name, bytes] of files.files) rig.files.files.set(name, bytes)
  const describe = async (names: readonly string[]) => ({ ...(await rig.tool.describe(names)), clusterId: 'other' })
  expect(() => rig.start().restore('jobs', {}, { describe })).toThrow('but this is cluster other')
})

test('the controller opens no topic after an erasure that the tool has not seen', () => {
  const rig = RestoreRig.withQueue().create('unrelated').add(2, numbered).backUp()
  const restoreWithErasureOf = (topic: string, as: string): void => {
    let erasure: Promise<unknown> | undefined
    const restore: RunningCluster['restore'] = async (step) => {
      if (step.finish) await (erasure ??= rig.erasing('job0', topic))
      return rig.tool.restore(step)
    }
    rig.pass(10)
    rig.restore('jobs', { as }, { restore })
  }
  restoreWithErasureOf('unrelated', 'first')
  expect(() => restoreWithErasureOf('jobs', 'second')).toThrow('keys were erased since this restore began')
  expect(() => rig.restore('jobs', { as: 'second' })).toThrow('keys were erased since this restore began')
  rig.delete('second').restore('jobs', { as: 'second' })
  expect([rig.values('first'), rig.values('second')]).toEqual([['job0', 'job1'], ['job1']])
})

test('a key that was erased in a copy does not return under that name', () => {
  const rig = RestoreRig.withQueue().add(2, numbered).backUp().restore('jobs', { as: 'copy' })
  expect(rig.erase('job0', 'copy').delete('copy').restore('jobs', { as: 'copy' }).values('copy')).toEqual(['job1'])
})

test('an erasure whose keys are no longer known stops the restore, unless the operator accepts their return', () => {
  const rig = RestoreRig.withQueue().add(2, numbered).backUp().erase('job0')
  rig.pass(HOUR_MS)
  rig.delete().restart(ERASURE_FINGERPRINTS_MS).pass(HOUR_MS)
  expect(() => rig.restore()).toThrow(
    `erasure ${rig.broker.image.erasures.list()[0].id}, whose keys are no longer known`,
  )
  expect(rig.restore('jobs', { restoreErased: true }).values('jobs')).toEqual(['job0', 'job1'])
})

test('a restore without room for its queues is refused in its plan, which also warns if its groups may not fit', () => {
  const rig = RestoreRig.withQueue().add(1).commitAsGroup(1).backUp()
  const plan = (changed: Parameters<typeof withLimits>[0]) =>
    withLimits(changed, () => rig.run(prepareTopicRestore(rig.context, rig.tool, 'jobs', { as: 'copy' })))
  expect(() => plan({ QUEUES_MAX: 1 })).toThrow('room for only 0')
  plan({ QUEUES_MAX: 2, GROUPS_MAX: 2 })
  expect(rig.warnings.filter((warning) => warning.includes('room'))).toEqual([])
  plan({ GROUPS_MAX: 1 })
  expect(rig.warnings.at(-1)).toContain('room for only 0 more groups')
})

test('a restore that would leave the disk low is refused before it creates a topic', () => {
  const rig = RestoreRig.withQueue().add(100).backUp().delete()
  const describe = async (names: readonly string[]) => {
    const live = await rig.tool.describe(names)
    return { ...live, disks: live.disks.map((disk) => ({ ...disk, spareBytes: 100 })) }
  }
  expect(() => rig.restore('jobs', {}, { describe })).toThrow('Free some space')
  expect(rig.broker.image.topicNamed('jobs')).toBeNull()
})

test.each([
  ['TOPICS_MAX', 'topics'],
  ['QUEUES_MAX', 'further queues'],
  ['GROUPS_MAX', 'further groups'],
  ['SCHEDULED_MAX', 'further delayed records'],
])('a restore stops at %s, and continues when there is room', (limit, what) => {
  const rig = RestoreRig.withQueue().add(1).commitAsGroup(1).delay('delayed', 10_000).backUp().delete()
  rig.run(rig.broker.groups.delete('g'))
  rig.pass(11_000)
  expect(() => withLimits({ [limit]: 0 }, () => rig.restore())).toThrow(what)
  rig.restore().pass(1_000)
  expect(rig.drain()).toEqual(['job', 'delayed'])
})

test('a coordinator accepts only the expected records of a topic that is being restored', () => {
  const rig = RestoreRig.withQueue().create('other').add(1).backUp().delete()
  const sent: StateImport[] = []
  const importState = (request: StateImport) => (sent.push(request), Promise.reject(new Error('killed')))
  expect(() => rig.restore('jobs', {}, { importState })).toThrow('killed')
  const [valid] = sent
  const refusalOf = (changes: Partial<StateImport>) => rig.run(rig.broker.backups.importState({ ...valid, ...changes }))
  const batchOf = (key: string, value: string | null): Uint8Array => {
    const encoder = new TextEncoder()
    const bytes = new StateBatchEncoder(bunCodec, rig.clock).encodeBatch([
      { key: encoder.encode(key), value: value === null ? null : encoder.encode(value) },
    ])
    writeLeaderAssignedFields(bytes, 0, 0, 0, 0)
    return bytes
  }
  const invalid: Partial<StateImport>[] = [
    { bytes: new Uint8Array(0) },
    { bytes: valid.bytes.subarray(1) },
    { state: 'group' },
    { state: 'delayed' },
    { bytes: batchOf(`queue/${valid.topicId}/q`, null) },
    { bytes: batchOf(`place/${rig.idOf('other')}/q/0`, '{"nextOffset":1}') },
    { state: 'delayed', bytes: batchOf('x/1', '{"queues":["q"]}') },
    {
      state: 'delayed',
      bytes: batchOf(`t/${valid.topicId}/0`, '{"producerId":1,"producerEpoch":1,"sequence":0,"places":[]}'),
    },
  ]
  for (const changes of invalid) expect(refusalOf(changes)).toMatchObject({ why: 'invalid' })
  expect(refusalOf({ topicId: rig.idOf('other') })).toMatchObject({ why: 'not-restoring' })
  expect(rig.restore().drain()).toEqual(['job'])
  expect([refusalOf({}), rig.halts]).toMatchObject([{ why: 'not-restoring' }, []])
})

test('a coordinator accepts no queue that would run before it is resumed', () => {
  const rig = RestoreRig.withQueue().add(1)
  rig.receive()
  const { record } = rig.broker.queues.localQueue({ topicId: rig.idOf(), queue: 'q' })!
  rig.backUp().delete().interrupt()
  const { id: topicId, restoreId } = rig.broker.image.topicNamed('jobs')!
  const bytes = new StateBatchEncoder(bunCodec, rig.clock).encodeBatch([
    queueRecordCodec.encode({ ...record!, topicId }),
  ])
  writeLeaderAssignedFields(bytes, 0, 0, 0, 0)
  const request = { backup: restoreId!, topicId, state: 'queue', before: 0, bytes } as const
  expect(rig.run(rig.broker.backups.importState(request))).toMatchObject({ why: 'invalid' })
})

test('a queue is not imported if its jobs exceed the free memory', () => {
  const rig = RestoreRig.withQueue().add(10)
  rig.settle(rig.receive(), { kind: 'postpone', delayMs: HOUR_MS })
  const decide = Reflect.get(QueueMachine.prototype, 'decide')
  const imports: Parameters<QueueMachine['decide']>[0][] = []
  spyOn(QueueMachine.prototype, 'decide').mockImplementation(function (this: QueueMachine, command, now) {
    if (command.kind === 'import') imports.push(command)
    return decide.call(this, command, now)
  })
  rig.backUp().delete().restore()
  const replyWith = (freeBytes: number): string => {
    const options = { freeBytes: () => freeBytes, now: () => 0, queueCount: () => 0, topics: RESTORING_TOPICS }
    return new QueueMachine(options).decide(imports[0], 0).reply.kind
  }
  expect([100, 100_000].map(replyWith)).toEqual(['no-state-memory', 'moved'])
})

test('a group keeps its offsets in other topics, and a deleted group returns with its own', () => {
  const rig = RestoreRig.withQueue().create('other').add(3).commitAsGroup(2).backUp().delete()
  const offsetsOf = () => {
    const reply = rig.run(rig.broker.groups.readOffsets({ group: 'g', member: null, dropsOrphans: false }))
    return 'offsets' in reply && Object.fromEntries(reply.offsets.map((one) => [one.topicId, one.nextOffset]))
  }
  rig.produce('other', ['a'])
  const offsets = [{ topicId: rig.idOf('other'), partition: 0, nextOffset: 1 }]
  rig.run(rig.broker.groups.commit({ group: 'g', member: null, generation: null, offsets }))
  rig.restore()
  expect(offsetsOf()).toEqual({ [rig.idOf()]: 2, [rig.idOf('other')]: 1 })
  rig.run(rig.broker.groups.delete('g'))
  rig.delete().restore()
  expect(offsetsOf()).toEqual({ [rig.idOf()]: 2 })
})

test('a later erasure finds the results in a restored topic, although its queue is gone', () => {
  const rig = new RestoreRig().start().create('jobs').create('out', 1, { keyIndex: 'on' }).put({ results: 'out' })
  rig.settle(rig.add(1, numbered).receive(), { kind: 'ack', values: ['"secret"'] })
  rig.backUp().delete('jobs', 'out').restore('out').erase('job0').pass(HOUR_MS)
  expect(rig.values('out').join()).not.toContain('secret')
})

test('a restore whose topic is deleted just before it opens does not report success', () => {
  const rig = RestoreRig.withQueue().backUp().delete()
  const importState = async (request: StateImport): Promise<void> => {
    await rig.tool.importState(request)
    await rig.broker.submit({ kind: 'delete-topic', name: 'jobs' })
  }
  expect(() => rig.restore('jobs', {}, { importState })).toThrow('was deleted during its restore')
})

test('the deleted results topic of another topic stays deleted', () => {
  const rig = new RestoreRig().start().create('t').create('jobs').create('out', 1, { keyIndex: 'on' })
  rig.put({ results: 'out' }).backUp().delete('t', 'jobs', 'out').restore('t')
  expect([...rig.broker.image.names]).toEqual(['t'])
})

test('a coordinator refuses more records than a request may have', () => {
  const rig = RestoreRig.withQueue().backUp().delete().interrupt()
  const { id: topicId, restoreId } = rig.broker.image.topicNamed('jobs')!
  const place = queueRecordCodec.encode({ kind: 'place', topicId, queue: 'q', partition: 0, nextOffset: 0 })
  const replyTo = (count: number): string => {
    const bytes = new StateBatchEncoder(bunCodec, rig.clock).encodeBatch(Array(count).fill(place))
    writeLeaderAssignedFields(bytes, 0, 0, 0, 0)
    return rig.run(rig.broker.backups.importState({ backup: restoreId!, topicId, state: 'queue', before: 0, bytes }))
      .kind
  }
  expect([STATE_RECORDS_MAX, STATE_RECORDS_MAX + 1].map(replyTo)).toEqual(['imported', 'backup-conflict'])
})

test.each<Partial<QueueSettings>>([{}, { order: 'key' }, { fair: true }])(
  'a restored job runs only if a lookup reports it as unfinished (settings: %j)',
  (settings) => {
    const ids = ['completed', 'failed', 'cancelled', 'untouched']
    const rig = RestoreRig.withResults(settings)
      .addWithIds(...ids)
      .backUp()
      .cancel({ id: 'cancelled' })
    const jobs = rig.receive()
    rig.settle(jobs.filter(({ value }) => value === 'completed'))
    rig.settle(
      jobs.filter(({ value }) => value === 'failed'),
      DEATH,
    )
    rig.pass(1_000)
    rig.delete().restore()
    expect(ids.map((id) => rig.stateOf(id))).toEqual(['completed', 'waiting', 'cancelled', 'waiting'])
    expect(rig.drain().sort()).toEqual(['failed', 'untouched'])
    expect(ids.map((id) => rig.stateOf(id))).toEqual(['completed', 'completed', 'cancelled', 'completed'])
    expect(rig.states()).toEqual(['next 4 backlog 0 ready 0 leased 0 waiting 0 dead 0'])
  },
)

test('a restored job runs if the result of its id is that of another job, or of an earlier topic', () => {
  const rig = RestoreRig.withResults().addWithIds('other')
  rig.drain()
  rig.delete().pass(10)
  rig.create('jobs').put({ results: 'out' }).addWithIds('other', 'first')
  rig.settle(rig.receive().slice(1))
  rig.addWithIds('first').backUp().delete().restore()
  expect(rig.drain()).toEqual(['other', 'first'])
})

test('a delayed job that has completed after the point does not run again at the same position', () => {
  const rig = RestoreRig.withResults()
    .delay('delayed', 1_000, null, [['job-id', 'a']])
    .backUp()
  rig.pass(2_000)
  expect(rig.drain()).toEqual(['delayed'])
  rig.delete().restore().pass(2_000)
  expect([rig.stateOf('a'), rig.drain()]).toEqual(['completed', []])
})

test.each(['jobs', 'other'])(
  'the delayed jobs of the queue %s run only if they have not ended after the point',
  (queue) => {
    const address = { topic: 'jobs', queue }
    const rig = new RestoreRig().start().create('jobs').create('out', 1, { keyIndex: 'on' })
    const from = { kind: 'earliest' } as const
    rig.run(rig.broker.queues.put({ ...address, settings: { results: 'out' }, deadLetterIfNew: null, from }))
    rig.addWithIds('older').drain(address)
    const delays = { completed: 1_000, cancelled: HOUR_MS, untouched: HOUR_MS, older: HOUR_MS }
    for (const [id, delayMs] of Object.entries(delays)) rig.delay(id, delayMs, null, [['job-id', id]])
    // This job takes the position at which the first delayed job arrives after the restore.
    rig.backUp().addWithIds('lost').pass(2_000)
    expect(rig.drain(address)).toEqual(['lost', 'completed'])
    rig.run(rig.broker.queues.cancel({ ...address, job: { id: 'cancelled' } }))
    rig.delete().restore().restart().pass(2_000)
    const states = () => ['completed', 'cancelled', 'untouched'].map((id) => rig.stateOf(id, address))
    expect(states()).toEqual(['completed', 'cancelled', 'delayed'])
    rig.pass(HOUR_MS)
    expect(states()).toEqual(['completed', 'cancelled', 'waiting'])
    expect(rig.drain(address).sort()).toEqual(['older', 'untouched'])
    expect(states()).toEqual(['completed', 'cancelled', 'completed'])
  },
)

test('with two names, a restored delayed job runs although other jobs with its id have ended after the point', () => {
  const rig = RestoreRig.withResults()
  const delay = (value: string, id: string, delayMs: number) => rig.delay(value, delayMs, null, [['job-id', id]])
  delay('first', 'a', 1_000)
  delay('second', 'a', HOUR_MS)
  delay('b', 'b', HOUR_MS)
  delay('c', 'c', HOUR_MS).backUp().pass(10)
  delay('c', 'c', 1_000).addWithIds('b').pass(2_000)
  expect(rig.drain().sort()).toEqual(['b', 'c', 'first'])
  rig.delete().restore().pass(HOUR_MS)
  expect(rig.drain().sort()).toEqual(['b', 'c', 'second'])
})

test('the id of a restored job that has ended after the point can be reused before its turn', () => {
  const address = { topic: 'jobs', queue: 'jobs' }
  const rig = new RestoreRig().start().create('jobs').create('out', 1, { keyIndex: 'on' })
  const from = { kind: 'earliest' } as const
  rig.run(rig.broker.queues.put({ ...address, settings: { results: 'out' }, deadLetterIfNew: null, from }))
  rig
    .addWithIds('a')
    .delay('b', 1_000, null, [['job-id', 'b']])
    .backUp()
    .pass(2_000)
  rig.drain(address)
  rig.delete().restore().addWithIds('untouched').pass(2_000)
  const settled = rig.run(rig.broker.queues.jobs.resolveSettled(address, ['a', 'b', 'untouched']))
  const gone = { job: { state: 'completed' }, queued: [] }
  expect(settled).toMatchObject({ jobs: [gone, gone, { job: { state: 'waiting' } }] })
  expect(rig.drain(address)).toEqual(['untouched'])
})

test('a restored job is not delivered, and loses no attempt, while its result cannot be read', () => {
  const rig = RestoreRig.withResults().addWithIds('a').backUp().delete().restore()
  rig.run(rig.broker.queues.setPaused(JOBS_QUEUE, false))
  spyOn(rig.broker.keys, 'read').mockImplementation(() => Promise.resolve({ kind: 'loading' }))
  expect(rig.run(rig.receiving()).kind).toBe('coordinator-loading')
  mock.restore()
  expect(rig.receive()).toMatchObject([{ value: 'a', attempt: 1 }])
})

test.each([1, 300_000])('the final job of a copy waits for the jobs of the copy (%d bytes of padding)', (bytes) => {
  const batch = { topic: 'jobs', queue: 'q', results: 'out', id: 'b', count: 2, deadlineMs: DAY_MS }
  const rig = RestoreRig.withResults().addWithIds('b.0', 'b.1')
  const final = { key: 'b', value: 'final', headers: { 'job-id': 'b', 'naru-job-after': JSON.stringify(batch) } }
  rig.produce('jobs', [final, { value: 'x'.repeat(bytes) }])
  const copy = { topic: 'copy', queue: 'q' }
  rig.backUp().drain()
  rig.restore('jobs', { as: 'copy' }).restart().run(rig.broker.queues.setPaused(copy, false))
  const receive = () => {
    const request = { recordsMax: 9, bytesMax: 8 << 20, isDone: false, onPark() {} }
    return decodeDelivery(
      rig.run(rig.broker.queues.receive(copy, { ...request, deadlineMs: rig.broker.monotonicMs() + 500 })),
    )
  }
  const receipts = receive()
  expect([...receipts, ...receive()].map(({ offset }) => offset)).toEqual([0, 1, 3])
  rig.run(rig.broker.queues.settle({ ...copy, receipts, settlement: { kind: 'ack' } }))
  expect([rig.drain(copy), rig.values('copy')]).toEqual([['final'], rig.values('jobs')])
})

test('the final job of a copy keeps the results of a batch that had finished at the point', () => {
  const batch = { topic: 'jobs', queue: 'q', results: 'out', id: 'b', count: 2, deadlineMs: DAY_MS }
  const rig = RestoreRig.withResults().addWithIds('b.0', 'b.1')
  rig.drain()
  rig.produce('jobs', [{ value: 'final', headers: { 'job-id': 'b', 'naru-job-after': JSON.stringify(batch) } }])
  expect(rig.backUp().restore('jobs', { as: 'copy' }).drain({ topic: 'copy', queue: 'q' })).toEqual(['final'])
})

test('the final job of a copy takes each result from the topic in which its job has ended', () => {
  const batch = { topic: 'jobs', queue: 'q', results: 'out', id: 'b', count: 3, deadlineMs: DAY_MS, needsSuccess: true }
  const rig = RestoreRig.withResults().addWithIds('b.0', 'b.1', 'b.2')
  rig.produce('jobs', [{ value: 'final', headers: { 'job-id': 'b', 'naru-job-after': JSON.stringify(batch) } }])
  const [completed, dead] = rig.receive(2)
  rig.settle([completed])
  rig.settle([dead], DEATH)
  const copy = { topic: 'copy', queue: 'q' }
  rig.pass(1_000)
  expect(rig.backUp().restore('jobs', { as: 'copy' }).drain(copy)).toEqual(['b.2'])
  rig.run(rig.broker.queues.settleDead(copy, 'redrive', Infinity))
  expect(rig.drain(copy)).toEqual(['b.1', 'final'])
})

test.each([
  ['jobs', false],
  ['copy', false],
  ['jobs', true],
])('a held final job runs after its batch in the restored topic %s (restart in the restore: %p)', (topic, restarts) => {
  const batch = { topic: 'jobs', queue: 'q', results: 'out', id: 'b', count: 2, deadlineMs: DAY_MS }
  const rig = RestoreRig.withResults()
  rig.produce('jobs', [{ value: 'final', headers: { 'job-id': 'b', 'naru-job-after': JSON.stringify(batch) } }])
  rig.settle(rig.addWithIds('b.0', 'b.1').receive(1))
  const options = topic === 'jobs' ? {} : { as: topic }
  rig.backUp().delete()
  if (restarts) rig.interrupt('jobs', options).restart().pass(10_000)
  expect(rig.restore('jobs', options).drain({ topic, queue: 'q' })).toEqual(['b.1', 'final'])
})

test('the plan and the refusal name the point that still has a deleted queue', () => {
  const rig = RestoreRig.withQueue().add(1).backUp()
  const { id } = rig.run(openBackup(rig.context))
  rig.run(rig.broker.queues.delete(JOBS_QUEUE))
  const advice = new RegExp(`lacks queue "q".*--point ${id}`)
  expect(() => rig.backUp().restore()).toThrow(advice)
  expect(rig.delete().restore().warnings).toContainEqual(expect.stringMatching(advice))
  rig.warnings.length = 0
  expect([rig.delete().restore('jobs', { point: id }).drain(), rig.warnings]).toEqual([['job'], []])
})

test('a topic does not count as restored because it has a copy', () => {
  const rig = RestoreRig.withQueue().backUp().restore('jobs', { as: 'copy' })
  expect(() => rig.restore('jobs', { as: 'copy' })).toThrow('topic "copy" has already been restored')
  expect(() => rig.backUp().restore()).toThrow('topic "jobs" exists')
})

test('the notice about a deleted topic ends with its restore, and not with a copy or a new topic', () => {
  const rig = RestoreRig.withQueue().add(1).backUp()
  const { changes } = rig.broker
  changes.reportDeletedWork(rig.broker.image.topicNamed('jobs')!, 1, 'Topic jobs was deleted')
  const count = (): number => [...changes.troubles.list(rig.broker.image, rig.broker.monotonicMs())].length
  rig.delete().restore('jobs', { as: 'copy' }).create('jobs')
  expect(count()).toBe(1)
  rig.delete().interrupt()
  expect(count()).toBe(1)
  rig.restore()
  expect(count()).toBe(0)
})
