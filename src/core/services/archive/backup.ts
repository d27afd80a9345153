// Backs up the metadata that a new cluster needs to replace this one. Changed objects are written about once a minute.
//
//   cluster      Topic metadata without secrets, written by the controller. It is also written within seconds
//                of a new partition, because objects that it does not describe cannot be restored.
//   groups/<n>   Committed offsets of the groups in partition n of `__groups`, written by their coordinator.
//   starts/<n>   Start offsets that fall inside an object and ends of finished jobs, written by the archive coordinator.
//   seen         The time at which the cluster was last alive, written by the controller.

import { forEachTimeSliced, type TopicId } from '../../foundation/base/index.ts'
import {
  ARCHIVE_TOPIC,
  topicBackupRecords,
  type ClusterImage,
  clusterRecordCodec,
  LossObserver,
} from '../../cluster/metadata/index.ts'
import { PeriodicTask, type Timers } from '../../foundation/timers/index.ts'
import { ArchiveError, type Clock, type Codec } from '../../foundation/ports/index.ts'
import { firstUnreadOffset, type GroupCoordinator, type GroupService } from '../groups/index.ts'
import type { ArchiveCoordinator } from './archive-coordinator.ts'
import type { ArchiveStore } from './archive-store.ts'
import { encodeLineDelimitedObject } from './line-objects.ts'

export const CLUSTER_METADATA_OBJECT_NAME = 'cluster'
export const CLUSTER_LAST_SEEN_OBJECT_NAME = 'seen'
export const GROUP_OFFSETS_OBJECT_PREFIX = 'groups/'
export const START_OFFSETS_OBJECT_PREFIX = 'starts/'
/**
 * Interval between metadata backups. It is ten seconds short of a minute, which leaves time for the timer and the
 * writes, so that every change reaches the archive within a minute.
 */
const BACKUP_INTERVAL_MS = 50_000
const TICK_MS = 2_000
const CREATE_RETRY_MS = 10_000

/** One committed group offset, stored as a line of `groups/<n>`. */
export interface BackedUpGroupOffset {
  readonly group: string
  readonly topicId: TopicId
  readonly partition: number
  readonly nextOffset: number
}

export interface MetadataBackupContext {
  readonly store: ArchiveStore
  readonly clock: Clock
  readonly codec: Codec
  readonly timers: Timers
  readonly groups: Pick<GroupService, 'coordinators'>
  readonly archived: () => Iterable<Pick<ArchiveCoordinator, 'partition' | 'starts'>>
  readonly image: () => ClusterImage
  readonly isController: () => boolean
  /** Whether this broker leads a partition with `archive: copy`. */
  readonly leadsArchivedPartition: () => boolean
  readonly createArchiveTopic: () => Promise<unknown>
  /** Checks, without using the cached result, whether this cluster owns the storage. Rejects with `ArchiveError`. */
  readonly isStillOurs: () => Promise<boolean>
}

const encoder = new TextEncoder()

export class MetadataBackup {
  readonly #context: MetadataBackupContext
  /** Checksum of the last content written to each object, by object name. */
  readonly #written = new Map<string, number>()
  #image: ClusterImage | null = null
  readonly #task: PeriodicTask
  /** Time of the next full backup. */
  #dueMs: number
  #createDueMs = 0
  readonly #losses = new LossObserver()

  constructor(context: MetadataBackupContext) {
    this.#context = context
    this.#task = new PeriodicTask(context.timers, TICK_MS, () => this.#tick())
    this.#dueMs = context.image().topicNamed(ARCHIVE_TOPIC) === null ? 0 : context.timers.nowMs() + BACKUP_INTERVAL_MS
  }

  start(): void {
    this.#task.start()
  }

  /** Starts the next backup early if the topic has lost records, because the copied offsets may now skip new ones. */
  topicChanged(name: string): void {
    if (this.#losses.hasNewLoss(this.#context.image().topicNamed(name))) this.#dueMs = 0
  }

  close(): Promise<void> {
    return this.#task.close()
  }

  #tick(): Promise<void> {
    return this.#write().catch((error: unknown) => {
      // The store has already logged the error.
      if (!(error instanceof ArchiveError)) throw error
    })
  }

  async #write(): Promise<void> {
    const { store, clock, timers, isController, isStillOurs } = this.#context
    const image = this.#context.image()
    if (image.topicNamed(ARCHIVE_TOPIC) === null) return this.#startArchiving()
    const isDue = timers.nowMs() >= this.#dueMs
    if (isDue) this.#dueMs = timers.nowMs() + BACKUP_INTERVAL_MS
    // Back up immediately if `nextEpoch` has changed, because a partition may have been created. Creating a partition
    // always increases `nextEpoch`. An outdated access mode would let a restore expose the records.
    const isUrgent =
      isController() && (image.nextEpoch !== this.#image?.nextEpoch || image.access.mode !== this.#image.access.mode)
    if (!(isDue || isUrgent) || !(await isStillOurs())) return
    if (isDue) await this.#writePositions()
    if (this.#task.isClosed || !isController()) return
    if (image !== this.#image) await this.#put(CLUSTER_METADATA_OBJECT_NAME, await encodeClusterMetadata(image, clock))
    await store.put(CLUSTER_LAST_SEEN_OBJECT_NAME, encoder.encode(`${clock.now()}\n`))
    this.#image = image
  }

  /**
   * Takes ownership of the archive storage and creates `__archive` as soon as any topic has archiving enabled. This
   * does not wait for the first upload, which happens only when a segment closes and can take days. Topic metadata and
   * group offsets would otherwise have no backup until then.
   */
  async #startArchiving(): Promise<void> {
    const { timers, leadsArchivedPartition, isStillOurs, createArchiveTopic } = this.#context
    if (timers.nowMs() < this.#createDueMs || !leadsArchivedPartition()) return
    this.#createDueMs = timers.nowMs() + CREATE_RETRY_MS
    if ((await isStillOurs()) && !this.#task.isClosed) await createArchiveTopic()
  }

  async #writePositions(): Promise<void> {
    for (const coordinator of this.#context.groups.coordinators.all()) {
      // Skip a coordinator that is still loading, because its offsets are incomplete.
      if (this.#task.isClosed || !('view' in (await coordinator.view()))) continue
      await this.#put(
        `${GROUP_OFFSETS_OBJECT_PREFIX}${coordinator.partition}`,
        encodeGroupOffsets(coordinator.committed(), this.#context.image()),
      )
    }
    for (const coordinator of this.#context.archived()) {
      const starts = Array.from(coordinator.starts(), (start) => encoder.encode(JSON.stringify(start)))
      if (starts.length > 0) await this.#put(`${START_OFFSETS_OBJECT_PREFIX}${coordinator.partition}`, starts)
    }
  }

  async #put(name: string, lines: Iterable<Uint8Array>): Promise<void> {
    const { store, clock, codec } = this.#context
    const bytes = await encodeLineDelimitedObject(lines, clock, codec)
    const crc = codec.crc32(bytes)
    if (this.#written.get(name) === crc) return
    await store.put(name, bytes)
    this.#written.set(name, crc)
  }
}

async function encodeClusterMetadata(image: ClusterImage, clock: Clock): Promise<Uint8Array[]> {
  const lines: Uint8Array[] = []
  await forEachTimeSliced(
    clock,
    topicBackupRecords(image),
    (record) => void lines.push(clusterRecordCodec.encode(record)),
  )
  return lines
}

type Committed = ReturnType<GroupCoordinator['committed']>

/** Encodes each offset as it applies after all accepted data losses, because the copy has no leader epochs. */
function* encodeGroupOffsets(committed: Committed, image: ClusterImage): Iterable<Uint8Array> {
  for (const { group, offsets } of committed) {
    for (const offset of offsets) {
      const { topicId, partition } = offset
      const nextOffset = firstUnreadOffset(offset, image)
      yield encoder.encode(JSON.stringify({ group, topicId, partition, nextOffset } satisfies BackedUpGroupOffset))
    }
  }
}
