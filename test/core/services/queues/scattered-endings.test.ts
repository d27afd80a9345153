// Scattered discards, deaths and expiries erase no answer. The nightly suite `endings` runs the first test with five
// million jobs.

import { expect, test } from 'bun:test'
import { BackupRun, openBackup, RestoreRun } from '../../../../src/core/services/backup/index.ts'
import { connectTool, createToolContext, MemoryBackupFiles, requesterFor } from '../../../sim/cluster/backup/tool.ts'
import type { SimClock } from '../../../sim/clock.ts'
import { startHealthyCluster } from '../../../sim/cluster/healthy-cluster.ts'
import type { SimBroker } from '../../../sim/cluster/sim-broker.ts'
import { loseAllUnsynced } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'
import { withLimits } from '../../../sim/small-limits.ts'
import { CAPACITIES } from '../../../../src/core/health/capacities.ts'
import { JOBS_QUEUE, QueueRig, type ReceivedQueueRecord } from './queue-rig.ts'
import type { EndingRange } from '../../../../src/core/services/queues/machine/stored/ending-ranges.ts'
import type { QueueState } from '../../../../src/core/services/queues/machine/state/queue.ts'
import { findEndingRange } from '../../../../src/core/services/queues/machine/decisions/endings.ts'
import { packEndings, unpackEndings } from '../../../../src/core/services/queues/machine/stored/ending-pages.ts'
import { queueRecordCodec } from '../../../../src/core/services/queues/index.ts'

const JOB_COUNT = Number(process.env.NARU_JOBS ?? 20_000)
const JOBS_PER_ROUND = 5_000
const DEATH = { kind: 'nack', delayMs: null, isDead: true, reason: null } as const

type Fate = 'completed' | 'discarded' | 'dead-lettered' | 'expired'

/** Runs the queue on three brokers. `broker` is its coordinator. */
class ClusterQueueRig extends QueueRig {
  readonly cluster = startHealthyCluster()

  override get clock(): SimClock {
    return (this.#coordinator ?? this.cluster.brokers[0]).disk.clock
  }

  get #coordinator(): SimBroker | undefined {
    return this.cluster.ready().find(({ life }) => life!.broker!.queues.remoteCoordinator(JOBS_QUEUE) === null)
  }

  override run<T>(promise: Promise<T>): T {
    return this.cluster.finish(promise)
  }

  override pass(ms: number): void {
    this.cluster.pass(ms)
  }

  override start(): this {
    this.broker = this.cluster.brokers[0].life!.broker!
    this.create('jobs').run(this.broker.queues.ensureTopic())
    return this.#follow()
  }

  /** Kills the coordinator, and continues with its successor. */
  override crash(): this {
    this.#coordinator!.end(null)
    return this.#follow()
  }

  #follow(): this {
    this.pass(30_000)
    this.broker = this.#coordinator!.life!.broker!
    return this
  }
}

function stateOf({ broker }: QueueRig): QueueState {
  return broker.queues.localQueue({ topicId: broker.image.topicNamed('jobs')!.id, queue: 'q' })!
}

function discardDead(rig: QueueRig): void {
  while (rig.describe().places[0].held.dead > 0)
    rig.run(rig.broker.queues.settleDead(JOBS_QUEUE, 'discard-dead', Infinity))
}

/** Sends jobs that end as `fates` says, from the offset `from` on. */
function runJobs(rig: QueueRig, fates: readonly Fate[], from = 0): void {
  rig.produce(
    'jobs',
    fates.map((fate) => ({ value: 'v', ttlMs: fate === 'expired' ? 1_000 : 0 })),
  )
  rig.pass(1_500)
  const received: ReceivedQueueRecord[] = []
  for (let some; (some = rig.receive(1_000)).length > 0;) received.push(...some)
  const byFate = Object.groupBy(received, ({ offset }) => fates[offset - from])
  rig.settle(byFate.completed ?? [])
  rig.put({ keepDead: false }).settle(byFate['dead-lettered'] ?? [], DEATH)
  while (rig.describe().places[0].held.dead > 0) rig.pass(100)
  rig.put({ keepDead: true }).settle(byFate.discarded ?? [], DEATH)
  discardDead(rig)
}

function lookUp(rig: QueueRig, offset: number): string | undefined {
  const found = rig.run(rig.broker.queues.jobs.findAt(JOBS_QUEUE, { partition: 0, offset }))
  return 'job' in found ? (found.job?.ending?.why ?? found.job?.ending?.cause ?? found.job?.state) : found.kind
}

/** Compares the stored ending of every job, and the whole lookup of a sample. */
function expectExact(rig: QueueRig, fates: readonly Fate[]): void {
  rig.describe()
  const queue = stateOf(rig)
  expect(fates.findIndex((fate, i) => (findEndingRange(queue, 0, i)?.[2] ?? 'completed') !== fate)).toBe(-1)
  for (let i = 0; i < fates.length; i += Math.ceil(fates.length / 200)) expect(lookUp(rig, i)).toBe(fates[i])
}

function restore(source: QueueRig): QueueRig {
  const [files, random] = [new MemoryBackupFiles(), new SimRandom(1, 'tool')]
  const toolOf = (rig: QueueRig) =>
    connectTool(
      rig instanceof ClusterQueueRig ? requesterFor(rig.cluster, random) : (_, run) => run(rig.broker),
      rig.clock,
    )
  source.run(new BackupRun(createToolContext(files, source.clock, random, []), toolOf(source)).run())
  const target = new QueueRig({ seed: 2 })
  target.clock.wallOffsetMs += source.clock.now() - target.clock.now()
  const context = createToolContext(files, target.start().clock, random, [])
  const run = new RestoreRun(context, toolOf(target), target.run(openBackup(context)), true)
  target.run(run.prepare())
  target.run(run.restore())
  target.pass(5_000)
  return target
}

const everyTenth = (length: number): Fate[] =>
  Array.from({ length }, (_, i) => (i % 10 === 0 ? 'discarded' : 'completed'))

test.each([
  ['crash', () => new QueueRig().start().create('jobs')],
  ['failover', () => new ClusterQueueRig().start()],
])(
  'every answer is exact if 7%% of the jobs are exceptions, also after a %s and a restore',
  (_, start) => {
    const rig = start().put({ leaseMs: 3_600_000 })
    const random = new SimRandom(1, 'fates')
    const fates = Array.from({ length: JOB_COUNT }, (): Fate => {
      const unit = random.unit()
      return unit < 0.01 ? 'discarded' : unit < 0.02 ? 'dead-lettered' : unit < 0.07 ? 'expired' : 'completed'
    })
    let writtenBytes = 0
    const encode = queueRecordCodec.encode.bind(queueRecordCodec)
    queueRecordCodec.encode = (record) => {
      const stored = encode(record)
      if (record.kind === 'ended' || record.kind === 'endings')
        writtenBytes += stored.key!.length + stored.value!.length
      return stored
    }
    try {
      for (let from = 0; from < JOB_COUNT; from += JOBS_PER_ROUND)
        runJobs(rig, fates.slice(from, from + JOBS_PER_ROUND), from)
    } finally {
      queueRecordCodec.encode = encode
    }
    const exceptions = fates.filter((fate) => fate !== 'completed').length
    const { endingPageBytes, bytes } = stateOf(rig)
    if (process.env.NARU_JOBS) console.log({ exceptions, endingPageBytes, bytes, writtenBytes })
    expect(endingPageBytes / exceptions).toBeLessThan(12)
    expect(writtenBytes / exceptions).toBeLessThan(50)
    expectExact(rig, fates)
    expectExact(rig.crash(), fates)
    expectExact(restore(rig), fates)
  },
  30_000 + JOB_COUNT,
)

test('at its limit, a queue gives up its oldest answers after a notice, and calls none of them completed', () =>
  withLimits({ QUEUE_ENDING_BYTES_MAX: 3_000 }, () => {
    const rig = new QueueRig().start().create('jobs').put()
    for (let from = 0; from < 8_000; from += 1_000) runJobs(rig, everyTenth(1_000), from)
    expect(stateOf(rig).endingPageBytes).toBeWithin(2_000, 3_001)
    const answers = [0, 1, 3_000, 7_000, 7_001].map((offset) => lookUp(rig.crash(), offset))
    expect(answers).toEqual(['overflow', 'overflow', 'overflow', 'discarded', 'completed'])
    const [use] = CAPACITIES.queueEndingBytesMax.measure(rig.broker)
    expect(use).toMatchObject({ max: 3_000, subject: JOBS_QUEUE })
  }))

test('the pages of deleted records are dropped, and their jobs become unknown', () => {
  const rig = new QueueRig().start().create('jobs').put()
  runJobs(rig, everyTenth(3_000))
  rig.run(rig.broker.trim('jobs', 0, 2_500))
  rig.pass(60_000)
  expect(stateOf(rig).partitions.get(0)!.endingPages.numbers).toEqual([2])
  expect([10, 11, 2_040].map((offset) => findEndingRange(stateOf(rig), 0, offset)?.[2])).toEqual(
    Array(3).fill('unreadable'),
  )
  expect([2_500, 2_501].map((offset) => lookUp(rig, offset))).toEqual(['discarded', 'completed'])
})

test('the jobs that reuse the offsets of a lost tail do not inherit its endings', () => {
  const rig = new QueueRig().start().create('jobs', 1, { flush: 'os' }).put()
  runJobs(rig, everyTenth(200))
  expect(rig.crash(loseAllUnsynced).values('jobs')).toEqual([])
  runJobs(rig, Array(200).fill('completed'))
  expect(lookUp(rig, 10)).toBe('completed')
  expect(stateOf(rig).endingPageBytes).toBe(0)
})

test('keeps the jobs unknown whose endings overflowed before feature level 14', () => {
  const rig = new QueueRig().startOnOldFolder('level 13: every tenth of 2,000 jobs is discarded')
  const before = [0, 1, 1_990].map((offset) => lookUp(rig, offset))
  expect([stateOf(rig).endingPageBytes, before]).toEqual([0, ['overflow', 'overflow', 'discarded']])
  runJobs(rig, everyTenth(2_000), 2_000)
  expect([0, 1, 1_990, 2_000, 2_001].map((offset) => lookUp(rig, offset))).toEqual([
    ...before,
    'discarded',
    'completed',
  ])
})

test('a deleted queue leaves no page behind', () => {
  const rig = new QueueRig().start().create('jobs').put()
  runJobs(rig, everyTenth(200))
  rig.run(rig.broker.queues.delete(JOBS_QUEUE))
  expect(rig.broker.queues.stateBytes).toBe(0)
})

test('a page returns its ranges, and forgets the times of a purge last', () => {
  const ranges = Array.from({ length: 20 }, (_, i): EndingRange => [1_024 + 2 * i, 1_025 + 2 * i, 'discarded', i + 1])
  const purged: EndingRange = [1_100, 2_048, 'purged-waiting', 7]
  const roundTrip = (list: EndingRange[]) => unpackEndings(1, packEndings(list, 0)!)
  expect(roundTrip([...ranges.slice(5), purged])).toEqual([...ranges.slice(5), purged])
  expect(roundTrip([...ranges, purged])).toEqual([...ranges.map((range) => range.with(3, 0) as never), purged])
})
