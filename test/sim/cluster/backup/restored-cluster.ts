// Restores a backup into a new simulated cluster, and compares that cluster with what the source served at the cut.

import { BackupError, openBackup, RestoreRun, verifyBackup } from '../../../../src/core/services/backup/index.ts'
import { isInternalName } from '../../../../src/core/foundation/base/index.ts'
import type { Broker } from '../../../../src/core/broker/index.ts'
import { ANONYMOUS_PRINCIPAL, type TopicPartitionId } from '../../../../src/core/cluster/metadata/index.ts'
import { decodeBatchRecords, type DecodedTestRecord } from '../../../support/broker-rig.ts'
import { SimArchive } from '../../archive.ts'
import { assertGuarantee } from '../../broker/ledger.ts'
import { SimClock } from '../../clock.ts'
import type { SimRandom } from '../../random.ts'
import { ClusterSimulation } from '../cluster.ts'
import { type CompletedBackup, readPartition, type ServedPartition } from './operator.ts'
import { insist, connectTool, createToolContext, requestAtAny, requesterFor } from './tool.ts'
import { GROUP, JOBS, produce, receiveJobs } from './workload.ts'
import { checkRestoredOrder } from '../resize-clients.ts'
import { JobRunClients } from '../job-run-clients.ts'
import { JobFeatureClients } from '../job-feature-clients.ts'
import { runKeptJobs } from '../kept-job-clients.ts'

/** The age of a backup when it is restored. It exceeds the sum of the clock jumps in the source. */
const BACKUP_AGE_MS = 12 * 3_600_000
/** Long enough for two rounds of retention and compaction, and for the archive to release local segments. */
const CLEANUP_MS = 25_000
const TRANSACTION_TOPICS = ['tx', 'ty']
const SCHEDULE_TOPIC = 'later'

type CutTopic = CompletedBackup['cut']['topics'][number]

export function createSimArchive() {
  const objects = new Map<string, Uint8Array>()
  return (_: number, clock: SimClock) => new SimArchive(() => clock, objects)
}

function readPartitionNow(cluster: ClusterSimulation, id: TopicPartitionId): ServedPartition {
  return insist(cluster, `reading ${id.topicId}/${id.partition}`, () => readPartition(cluster, id))
}

function readValues(cluster: ClusterSimulation, names: readonly string[]): string[] {
  return names
    .flatMap((name) => cluster.image!.topicNamed(name) ?? [])
    .flatMap(({ id: topicId, partitions }) => partitions.map(({ partition }) => ({ topicId, partition })))
    .flatMap((id) => readPartitionNow(cluster, id).records.map(({ value }) => value))
}

/** Returns the delayed records that are delivered or still scheduled. None may be due while this runs. */
function readDelayedValues(cluster: ClusterSimulation): string[] {
  const topic = cluster.image!.topicNamed(SCHEDULE_TOPIC)
  if (topic === null) return []
  const waiting = insist(cluster, 'listing the delayed records', async () => {
    for (const { life } of cluster.ready()) {
      const listed = await life!.broker!.schedules.list(topic.id, Infinity, 10_000)
      if (!('kind' in listed)) return listed.scheduled
    }
    return null
  })
  const values = waiting.flatMap(({ batch }) => decodeBatchRecords(batch).map(({ value }) => value))
  return [...values, ...readValues(cluster, [SCHEDULE_TOPIC])].sort()
}

function assertSame(found: readonly string[], expected: readonly string[], what: string): void {
  const only = (a: readonly string[], b: readonly string[]) =>
    [...new Set(a).difference(new Set(b))].slice(0, 8).join(', ')
  if (found.join() !== expected.join())
    assertGuarantee(false, `${what}. Missing: ${only(expected, found)}. Unexpected: ${only(found, expected)}`)
}

function formatRecords(records: readonly DecodedTestRecord[], isCompacted: boolean): string[] {
  const latest = new Map(records.map(({ key, offset }) => [key, offset]))
  return records
    .filter(({ key, offset, value }) => !isCompacted || key === null || (latest.get(key) === offset && value !== ''))
    .map(({ offset, key, value }) => `${offset} ${key} ${value.slice(0, 24)} ${Bun.hash(value)}`)
}

export class RestoredCluster {
  readonly cluster: ClusterSimulation
  readonly #source: ClusterSimulation
  readonly #backup: CompletedBackup
  readonly #random: SimRandom
  readonly #clock: SimClock

  constructor(source: ClusterSimulation, backup: CompletedBackup, random: SimRandom) {
    this.#source = source
    this.#backup = backup
    this.#random = random
    const shape = { ...source.swarm.shape, seed: random.int(1, 2 ** 30), hasScrub: false }
    this.cluster = new ClusterSimulation(
      {
        ...source.swarm,
        shape,
        brokers: random.pick([1, 2, 3]),
        racks: [],
        hasKeys: false,
        hasPush: false,
        faults: new Map(),
      },
      {
        archive: random.chance(0.5) ? createSimArchive() : undefined,
        print: (line) => source.say(`restored: ${line}`),
      },
    )
    this.#clock = new SimClock(this.cluster.world)
    for (const clock of [this.#clock, ...this.cluster.brokers.map(({ disk }) => disk.clock)])
      clock.wallOffsetMs += BACKUP_AGE_MS
  }

  /** `isLatest` must be true only if clients have not changed the source since the backup. */
  restoreAndCheck(isLatest: boolean): void {
    const { cluster } = this
    cluster.form()
    const declareOpen = { kind: 'set-access', by: ANONYMOUS_PRINCIPAL, mode: 'open' } as const
    while (this.#source.swarm.hasKeys && cluster.image!.access.mode === null)
      cluster.finish(cluster.brokers[0].life!.broker!.member.changeAccess(declareOpen))
    // Without retention and compaction, the counts must be exact.
    const isCleanupPaused = this.#random.chance(0.7) && this.#source.keptJobs === null
    if (isCleanupPaused) for (const { life } of cluster.brokers) cluster.finish(life!.parts!.maintenance.close())
    const { records, expiredRecords } = this.#restore(!isCleanupPaused)
    cluster.pass(3_000)
    const readable = this.#checkRecords(!isCleanupPaused)
    assertGuarantee(
      isCleanupPaused ? records === readable : records >= readable,
      `B3: the restore counted ${records} records, but ${readable} can be read`,
    )
    const backedUp = this.#backup.summary.records
    assertGuarantee(backedUp === records + expiredRecords, `B3: the backup counted ${backedUp} records`)
    for (const broker of cluster.brokers) {
      broker.end(null)
      broker.start()
    }
    cluster.pass(CLEANUP_MS)
    this.#checkRecords(true)
    this.#checkTransactions(isLatest)
    this.#checkDelayedRecords(isLatest)
    this.#checkConsumers()
    this.#checkJobFeatures()
    checkRestoredOrder(cluster, (topic) => readValues(cluster, [topic]).length)
  }

  #restore(killsBroker: boolean) {
    const { cluster } = this
    const context = createToolContext(this.#backup.files, this.#clock, this.#random)
    const manifest = cluster.finish(openBackup(context))
    const verified = cluster.finish(verifyBackup(context, manifest))
    assertGuarantee(verified.records === this.#backup.summary.records, `B3: verify counted ${verified.records} records`)
    const tool = connectTool(requesterFor(cluster, this.#random), this.#clock)
    let appendsLeft = this.#random.int(1, 120)
    const append: typeof tool.append = (request) => {
      if (--appendsLeft !== 0) return tool.append(request)
      if (!killsBroker) throw new BackupError('interrupted')
      const victim = this.#random.pick(cluster.brokers)
      cluster.world.after(this.#random.between(0, 5), () => {
        victim.end(null)
        victim.start()
      })
      return tool.append(request)
    }
    for (;;) {
      const run = new RestoreRun(context, { ...tool, append }, manifest, false)
      try {
        cluster.finish(run.prepare())
        return cluster.finish(run.restore())
      } catch (error) {
        if ((error as Error).message !== 'interrupted') throw error
      }
    }
  }

  /** Compares every partition with the source, and returns the number of restored records that can be read. */
  #checkRecords(hasCleanupRun: boolean): number {
    let count = 0
    for (const topic of this.#backup.cut.topics.filter(({ name }) => !isInternalName(name))) {
      const image = this.cluster.image!.topicById(topic.id)
      assertGuarantee(image?.name === topic.name, `B2: topic ${topic.name} is not restored`)
      for (const range of topic.partitions) {
        const removeAt = topic.retiring.find(({ partition }) => partition === range.partition)?.removeAt
        const found = image!.partitions.find(({ partition }) => partition === range.partition)
        // The time between the backup and the restore does not count.
        const pauseMsMax = this.#clock.now() - this.#backup.cut.createdAt
        if (found === undefined && (removeAt ?? Infinity) + Math.min(BACKUP_AGE_MS, pauseMsMax) <= this.#clock.now())
          continue
        const pauseMs = (found?.retirement?.removeAt ?? Number.NaN) - (removeAt ?? Number.NaN)
        assertGuarantee(
          found !== undefined &&
            (removeAt === undefined ? found.retirement?.removeAt === undefined : pauseMs >= 0 && pauseMs <= pauseMsMax),
          `B2: ${topic.name}/${range.partition} is missing or has another removal time`,
        )
        count += this.#checkPartition(topic, range, hasCleanupRun)
      }
    }
    return count
  }

  #checkPartition(
    { id: topicId, name, config }: CutTopic,
    range: CutTopic['partitions'][number],
    hasCleanupRun: boolean,
  ) {
    const { partition, startOffset, stableOffset, endOffset } = range
    const restored = readPartitionNow(this.cluster, { topicId, partition })
    // Its finished jobs are deleted at any time. `#checkConsumers` looks for the others.
    if (config.keep !== undefined) return restored.records.length
    const served = this.#backup.served.get(`${topicId}/${partition}`)
    // If archiving ended before anything was uploaded, the size limit applies in the source too.
    const isArchived = config.archive === 'copy' || served?.isPartlyArchived || range.archivedOffset! > startOffset
    const hasSizeLimit = hasCleanupRun && !isArchived && (config.retentionBytes ?? -1) >= 0
    const wasTrimmed = this.#backup.warnings.some((one) => one.startsWith(`partition ${partition} of topic "${name}"`))
    assertGuarantee(
      hasSizeLimit || wasTrimmed ? restored.startOffset >= startOffset : restored.startOffset === startOffset,
      `B2: ${name}/${partition} starts at ${restored.startOffset}, but started at ${startOffset} in the source`,
    )
    if (served !== undefined) {
      const from = Math.max(served.startOffset, restored.startOffset)
      const nowMs = this.#clock.now()
      const unexpired = served.records.filter(({ offset }) => (served.expiryTimes.get(offset) ?? Infinity) > nowMs)
      const [found, expected] = [restored.records, unexpired].map((records) =>
        formatRecords(
          records.filter(({ offset }) => offset >= from && offset < stableOffset),
          config.cleanup === 'compact',
        ),
      )
      assertSame(found, expected, `B2: ${name}/${partition} differs from the source`)
    }
    return restored.records.filter(({ offset }) => offset < endOffset).length
  }

  #checkTransactions(isLatest: boolean): void {
    const attemptOf = (value: string) => value.slice(0, value.lastIndexOf('.'))
    const found = readValues(this.cluster, TRANSACTION_TOPICS).sort()
    const attempts = new Set(found.map(attemptOf))
    const expected = readValues(this.#source, TRANSACTION_TOPICS).filter(
      (value) => isLatest || attempts.has(attemptOf(value)),
    )
    assertSame(found, expected.sort(), 'B4: a transaction is not restored as it was committed')
    // These workers commit the number of each job in its transaction.
    for (const group of ['w1', 'w2']) {
      const jobs = [...attempts].filter((attempt) => attempt.startsWith(`${group}.`)).length
      const committed = Number(this.#committedOffset(group)?.metadata ?? 0)
      assertGuarantee(committed === jobs, `B4: ${jobs} jobs of ${group} are restored, but its offset says ${committed}`)
    }
  }

  #checkDelayedRecords(isLatest: boolean): void {
    const found = readDelayedValues(this.cluster)
    assertGuarantee(new Set(found).size === found.length, 'B5: a delayed record is delivered twice')
    if (isLatest) assertSame(found, readDelayedValues(this.#source), 'B5: the delayed records differ from the source')
  }

  #checkConsumers(): void {
    const { before, after } = this.#backup
    const committed = this.#committedOffset(GROUP)?.nextOffset ?? 0
    assertGuarantee(
      committed >= before.committed && committed <= after.mayBeCommitted,
      `B5: the group is at offset ${committed}, but was between ${before.committed} and ${after.mayBeCommitted}`,
    )
    if (before.kept && after.kept)
      runKeptJobs(this.cluster, before.kept.produced.difference(after.kept.mayBeAcknowledged), before.kept.acknowledged)
    if (!before.hasQueue) return
    this.#insist('producing', (broker) => produce(broker, JOBS, [{ value: 'new|' }]))
    const pending = new Set(readValues(this.cluster, [JOBS])).difference(after.mayBeAcknowledged)
    this.#insist('receiving every unfinished job', async (broker) => {
      for (const { value } of await receiveJobs(broker, 1_000, true)) {
        assertGuarantee(!before.acknowledged.has(value), `B5: the finished job ${value} is delivered again`)
        pending.delete(value)
      }
      return pending.size === 0
    })
  }

  #checkJobFeatures(): void {
    const { before, after } = this.#backup
    const history = this.#source.jobFeatures?.history.restore(before.featureTick!, after.featureTick!)
    if (history !== undefined) new JobFeatureClients(this.cluster, this.#random, history).checkRestored()
    const { jobRuns } = this.#source
    if (jobRuns !== null) new JobRunClients(this.cluster, this.#random).checkRestored(jobRuns)
  }

  #committedOffset(group: string) {
    const [place] = this.#insist(`describing group ${group}`, async ({ groups }) => {
      const described = await groups.describe(group)
      return 'places' in described ? described.places : described.kind === 'unknown-group' && []
    })
    return place as (typeof place & object) | undefined
  }

  #insist<T>(what: string, run: (broker: Broker) => Promise<T | false>): T {
    return insist(this.cluster, what, () => requestAtAny(this.cluster, this.#random, run))
  }
}
