// Takes backups of a simulated cluster, always to the same location, and notes what the cluster served at each cut.

import {
  BackupError,
  BackupRun,
  type BackupSummary,
  type ClusterBackupPoint,
} from '../../../../src/core/services/backup/index.ts'
import { isInternalName } from '../../../../src/core/foundation/base/index.ts'
import type { TopicPartitionId } from '../../../../src/core/cluster/metadata/index.ts'
import { FetchSession } from '../../../../src/core/data/fetch/index.ts'
import { appendedAtOf, batchBytesOf, ttlMsOf } from '../../../../src/core/storage/record/index.ts'
import {
  buildFetchRequest,
  decodeBatchRecords,
  type DecodedTestRecord,
  drainFetchSession,
} from '../../../support/broker-rig.ts'
import { assertGuarantee } from '../../broker/ledger.ts'
import { SimClock } from '../../clock.ts'
import type { SimRandom } from '../../random.ts'
import type { ClusterSimulation } from '../cluster.ts'
import { connectTool, createToolContext, leaderOf, MemoryBackupFiles, requestAt, requesterFor } from './tool.ts'
import type { BackupWorkload, ConsumerProgress } from './workload.ts'

/** The records that a consumer reads from a partition. */
export interface ServedPartition {
  readonly startOffset: number
  readonly leaderEpoch: number
  /** Whether some of the records are only in the archive. */
  readonly isPartlyArchived: boolean
  readonly records: readonly DecodedTestRecord[]
  /** When each record with a TTL expires, by offset. */
  readonly expiryTimes: ReadonlyMap<number, number>
}

interface ObservedCut {
  readonly cut: ClusterBackupPoint
  /** By "<topic id>/<partition>". A partition is missing if its leader changed before it could be read. */
  readonly served: ReadonlyMap<string, ServedPartition>
  readonly before: ConsumerProgress
  readonly after: ConsumerProgress
}

export interface CompletedBackup extends ObservedCut {
  readonly files: MemoryBackupFiles
  readonly summary: BackupSummary
  readonly warnings: readonly string[]
}

/** Reads a partition from its leader, as a consumer does. Resolves to null if that is not possible now. */
export function readPartition(cluster: ClusterSimulation, id: TopicPartitionId): Promise<ServedPartition | null> {
  const { topicId, partition } = id
  return requestAt(cluster, leaderOf(cluster, id), async (broker) => {
    const replica = broker.route(topicId)?.replica(partition)
    if (!replica || replica.isEndUnknown) return null
    const { leaderEpoch } = replica
    const session = await broker.openFetch(buildFetchRequest(broker.image.topicById(topicId)!.name, { partition }))
    if (!(session instanceof FetchSession)) return null
    const startOffset = session.positions[0].offset
    const isPartlyArchived = startOffset < replica.localStartOffset
    const expiryTimes = new Map<number, number>()
    const read = await drainFetchSession(session, undefined, (bytes) => noteExpiryTimes(bytes, expiryTimes)).catch(
      () => null,
    )
    return read === null || replica.hasEnded
      ? null
      : { startOffset, leaderEpoch, isPartlyArchived, records: read.get(partition) ?? [], expiryTimes }
  })
}

function noteExpiryTimes(bytes: Uint8Array, times: Map<number, number>): void {
  for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
    const ttlMs = ttlMsOf(bytes, at)
    if (ttlMs === 0) continue
    for (const { offset } of decodeBatchRecords(bytes.subarray(at, at + batchBytesOf(bytes, at))))
      times.set(offset, appendedAtOf(bytes, at) + ttlMs)
  }
}

export class BackupOperator {
  readonly completed: CompletedBackup[] = []
  readonly #cluster: ClusterSimulation
  readonly #workload: BackupWorkload
  readonly #random: SimRandom
  readonly #files = new MemoryBackupFiles()

  constructor(cluster: ClusterSimulation, workload: BackupWorkload, random: SimRandom) {
    this.#cluster = cluster
    this.#workload = workload
    this.#random = random
  }

  /** Runs one backup, whose storage fails after `writesMax` writes. Resolves to the error message if it fails. */
  async backUp(writesMax = Infinity): Promise<string | null> {
    const cluster = this.#cluster
    const clock = new SimClock(cluster.world)
    const tool = connectTool(requesterFor(cluster, this.#random), clock)
    let observed!: ObservedCut
    const takeCut = async (backup: string) => (observed = await this.#observe(() => tool.takeCut(backup))).cut
    const warnings: string[] = []
    this.#files.writesLeft = writesMax
    try {
      const context = { ...createToolContext(this.#files, clock, this.#random, warnings), filesPerMerge: 2 }
      const summary = await new BackupRun(context, { ...tool, takeCut }).run()
      this.completed.push({ ...observed, files: new MemoryBackupFiles(this.#files.files), summary, warnings })
      cluster.say(`backup completed: ${JSON.stringify({ ...summary, warnings })}`)
      return null
    } catch (error) {
      if (!(error instanceof BackupError)) throw error
      cluster.say(`backup failed: ${error.message}`)
      return error.message
    }
  }

  async #observe(takeCut: () => Promise<ClusterBackupPoint>): Promise<ObservedCut> {
    const acknowledgedEnds = new Map(this.#cluster.ledger.acknowledgedEnds)
    const before = this.#workload.progress
    const cut = await takeCut()
    const after = this.#workload.progress
    const served = new Map<string, ServedPartition>()
    const reads = cut.topics
      .filter(({ name }) => !isInternalName(name))
      .flatMap(({ id: topicId, name, partitions }) =>
        partitions.map(async ({ partition, leaderEpoch, endOffset }) => {
          const key = `${topicId}/${partition}`
          assertGuarantee(
            endOffset >= (acknowledgedEnds.get(key) ?? 0),
            `B1: the cut of ${name}/${partition} ends at ${endOffset}, below an acknowledged record`,
          )
          const read = await readPartition(this.#cluster, { topicId, partition })
          if (read?.leaderEpoch === leaderEpoch) served.set(key, read)
        }),
      )
    await Promise.all(reads)
    return { cut, served, before, after }
  }
}
