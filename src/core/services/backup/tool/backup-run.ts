// One run of `naru backup create`. It obtains a consistent cut, which describes the cluster's metadata and the offset
// range of every partition. It then copies the new records of every partition and writes the manifest. The cut can
// expire, for example after a leader change. The run then obtains a new cut and keeps the files that it has already
// written.

import { isInternalName, limits } from '../../../foundation/base/index.ts'
import { hasFeature, resolveTopicConfig } from '../../../cluster/metadata/index.ts'
import type { ClusterBackupPoint } from '../cut.ts'
import { forEachConcurrently } from './concurrency.ts'
import { type BackupCluster, BackupError, type BackupFiles, type BackupToolContext } from './context.ts'
import { findDroppedTopics, findObsoleteFiles, pointsOf, readNewestPoint, withHistory, writePoints } from './history.ts'
import {
  DATA_FILE_PREFIX,
  dataFileSizes,
  type Manifest,
  BACKUP_MANIFEST_FILE_NAME,
  type PartitionBackupManifest,
  topicPartitionMapKey,
  BACKUP_PROGRESS_FILE_NAME,
  randomId,
  readBackupProgress,
  writeBackupMetadataFile,
} from './manifest.ts'
import { PartitionCopier, type PartitionCopierContext } from './partition-copier.ts'
import { type BackupSummary, countRecords, summarizeBackup, userTopicIds } from './summary.ts'
import { damagedBackupError, readDataFile } from './verify.ts'

const CUTS_MAX = 20
const LEASE_RENEWAL_INTERVAL_MS = limits.BACKUP_LEASE_MS / 4
const PROGRESS_INTERVAL_MS = 10_000

interface HistoryChange {
  /** The number of points that the location now has. */
  readonly points: number
  /** The deleted topics of which the location no longer has a copy. */
  readonly droppedTopics: readonly string[]
}

export class BackupRun {
  /** The total size of the data files that this run has written. */
  #copiedBytes = 0
  readonly #context: BackupToolContext
  readonly #cluster: BackupCluster
  readonly #storage: BackupFiles
  readonly #id: string
  #clusterId = ''
  /** The latest copy of each partition, from this run or an earlier one, by `partitionKey`. */
  readonly #copies = new Map<string, PartitionBackupManifest>()
  #storedFiles = new Map<string, number>()
  /** The files that this run has written but has not yet listed in the progress file. */
  readonly #unlistedFiles = new Set<string>()
  #progressSavedAtMs = 0

  constructor(context: BackupToolContext, cluster: BackupCluster) {
    this.#context = context
    this.#cluster = cluster
    this.#storage = context.files
    this.#id = randomId(context.random)
  }

  /** `keepMs` replaces the period of the location's history, and 0 ends the history. */
  async run(keepMs?: number): Promise<BackupSummary & HistoryChange & { readonly copiedBytes: number }> {
    const previous = await readNewestPoint(this.#context)
    const cut = await this.#cluster.takeCut(this.#id)
    const stopRenewing = this.#startRenewingLease()
    let manifest: Manifest
    try {
      await this.#begin(cut.clusterId, previous)
      manifest = await this.#copyUntilComplete(cut).catch(async (error: unknown) => {
        await this.#keepOrDiscardProgress()
        throw error
      })
    } finally {
      stopRenewing()
      await this.#updateLease(true)
    }
    const change = await this.#commit(manifest, keepMs)
    const records = await this.#countRecords(manifest)
    if (hasFeature(manifest, 'backupTimes'))
      await this.#cluster.reportCompletion(this.#id, manifest.createdAt).catch((error: Error) => {
        this.#context.warn(`the backup is complete, but the cluster has not recorded its time: ${error.message}`)
      })
    return {
      ...summarizeBackup(this.#context, manifest, records),
      copiedBytes: this.#copiedBytes,
      ...change,
    }
  }

  /** Renews the lease periodically. Returns a function that stops the renewals. */
  #startRenewingLease(): () => void {
    const { clock } = this.#context
    const schedule = (): (() => void) =>
      clock.wakeAt(clock.monotonic() + LEASE_RENEWAL_INTERVAL_MS, () => {
        cancel = schedule()
        void this.#updateLease(false)
      })
    let cancel = schedule()
    return () => cancel()
  }

  /** Counts the records at or above each log start offset. Reads a file only if its offsets do not give the answer. */
  async #countRecords(manifest: Manifest): Promise<number> {
    const counted = userTopicIds(manifest)
    let records = 0
    for (const copy of manifest.partitions.filter(({ topicId }) => counted.has(topicId))) {
      for (const file of copy.files) {
        const deleted = Math.max(0, copy.startOffset - file.offset)
        const hasGaps = file.records < file.endOffset - file.offset
        const bytes = deleted > 0 && hasGaps ? await readDataFile(this.#context, copy, file) : null
        if (typeof bytes === 'string') throw damagedBackupError(this.#storage, [bytes])
        records += bytes === null ? file.records - deleted : countRecords(bytes, copy.startOffset, this.#context.codec)
      }
    }
    return records
  }

  /**
   * Renews or releases the backup lease. Errors are ignored. If the lease is lost, the cut (the cluster state that is
   * being backed up) expires, and the next read reports the expiry.
   */
  async #updateLease(release: boolean): Promise<void> {
    await this.#cluster.updateLease(this.#id, release).catch(() => {})
  }

  /** Loads the result of earlier runs, and takes ownership of the backup location by writing the progress file. */
  async #begin(clusterId: string, previous: Manifest | 'missing' | 'corrupt'): Promise<void> {
    const storage = this.#storage
    if (typeof previous === 'object' && previous.clusterId !== clusterId) {
      throw new BackupError(
        `${storage.location} has a backup of another cluster (${previous.clusterId}). Choose another location`,
      )
    }
    if (previous === 'corrupt')
      this.#context.warn(
        `${BACKUP_MANIFEST_FILE_NAME} in ${storage.location} is corrupt, so all records are copied again`,
      )
    this.#clusterId = clusterId
    for (const earlier of [previous, await readBackupProgress(this.#context)]) {
      if (typeof earlier !== 'object' || earlier.clusterId !== clusterId) continue
      for (const copy of earlier.partitions) this.#copies.set(topicPartitionMapKey(copy), copy)
    }
    await this.#writeProgress()
    this.#storedFiles = await storage.list(DATA_FILE_PREFIX)
  }

  async #copyUntilComplete(first: ClusterBackupPoint): Promise<Manifest> {
    for (let cut = first, count = 1; ; count++) {
      try {
        return await this.#copy(cut)
      } catch (error) {
        if (!(error instanceof BackupError && error.code === 'cut-expired') || count === CUTS_MAX) throw error
      }
      cut = await this.#cluster.takeCut(this.#id)
      if (cut.clusterId !== this.#clusterId)
        throw new BackupError(
          `the broker at ${this.#cluster.address} is no longer in the cluster that is being backed up`,
        )
    }
  }

  async #copy({ topics, ...cut }: ClusterBackupPoint): Promise<Manifest> {
    // The internal topics come first, because they are small and change fastest.
    const partitions = topics
      .toSorted((a, b) => Number(isInternalName(b.name)) - Number(isInternalName(a.name)))
      .flatMap(({ id, name, config, partitions: all }) => {
        const isCompacted = resolveTopicConfig(config, cut.topicDefaults).config.cleanup !== 'delete'
        return all.map((one) => ({ ...one, topicId: id, topic: name, isCompacted }))
      })
    const progress = this.#context.startTransfer(
      'Copying',
      partitions.reduce((sum, { bytes }) => sum + bytes, 0),
    )
    const context: PartitionCopierContext = {
      ...this.#context,
      cluster: this.#cluster,
      runId: this.#id,
      storedFiles: this.#storedFiles,
      progress,
      buffers: [],
      writeFile: (name, bytes) => this.#writeFile(name, bytes),
      onCopied: (copy) => this.#onCopied(copy),
    }
    await forEachConcurrently(partitions, (one, throwIfFailed) =>
      new PartitionCopier(context, one).copy(this.#copies.get(topicPartitionMapKey(one)), throwIfFailed),
    ).finally(() => progress.end())
    return {
      id: this.#id,
      ...cut,
      topics: topics.map((topic) => {
        const { partitions: _, ...definition } = topic
        return definition
      }),
      partitions: partitions.map((one) => this.#copies.get(topicPartitionMapKey(one))!),
    }
  }

  async #writeFile(name: string, bytes: Uint8Array): Promise<void> {
    await this.#storage.put(name, bytes)
    this.#storedFiles.set(name, bytes.length)
    this.#unlistedFiles.add(name)
    this.#copiedBytes += bytes.length
  }

  async #onCopied(copy: PartitionBackupManifest): Promise<void> {
    this.#copies.set(topicPartitionMapKey(copy), copy)
    if (this.#context.clock.monotonic() - this.#progressSavedAtMs < PROGRESS_INTERVAL_MS) return
    this.#progressSavedAtMs = this.#context.clock.monotonic()
    await this.#checkOwnership()
    await this.#writeProgress()
  }

  async #writeProgress(): Promise<void> {
    this.#progressSavedAtMs = this.#context.clock.monotonic()
    const listed = [...this.#unlistedFiles]
    const progress = { id: this.#id, clusterId: this.#clusterId, partitions: [...this.#copies.values()] }
    await writeBackupMetadataFile(this.#context, BACKUP_PROGRESS_FILE_NAME, progress)
    for (const name of listed) this.#unlistedFiles.delete(name)
  }

  /**
   * Throws if a later run has taken ownership of the backup location. The later run may delete the files that this run
   * wrote.
   */
  async #checkOwnership(): Promise<void> {
    const progress = await readBackupProgress(this.#context)
    if (typeof progress === 'object' && progress.id === this.#id) return
    throw new BackupError(`another backup to ${this.#storage.location} has started, so this one has stopped`)
  }

  /** After a failure, saves the progress for the next run. If that fails too, deletes the files that no run can use. */
  async #keepOrDiscardProgress(): Promise<void> {
    try {
      await this.#checkOwnership()
      await this.#writeProgress()
    } catch {
      await forEachConcurrently([...this.#unlistedFiles], (name) => this.#storage.remove(name)).catch(() => {})
    }
  }

  /** Replaces the manifest, and then deletes the files that no point lists. */
  async #commit(copied: Manifest, keepMs: number | undefined): Promise<HistoryChange> {
    // Another run may have added a point before this one took ownership.
    const newest = await readNewestPoint(this.#context)
    const previous = typeof newest === 'object' ? newest : null
    const manifest = withHistory(copied, previous, keepMs)
    const droppedTopics = previous === null ? [] : await findDroppedTopics(this.#context, previous, manifest)
    const storage = this.#storage
    const stored = await storage.list(DATA_FILE_PREFIX)
    await this.#checkOwnership()
    const required = dataFileSizes(manifest.partitions)
    for (const [name, bytes] of required) {
      if (stored.get(name) !== bytes) throw new BackupError(`${name} has disappeared from ${storage.location}. Retry`)
    }
    const advice = manifest.history === undefined ? '. To keep deleted topics in future, pass --keep 7d' : ''
    for (const name of droppedTopics)
      this.#context.warn(`dropping the last copy of the deleted topic "${name}"${advice}`)
    await writePoints(this.#context, previous, manifest)
    try {
      const obsolete = await findObsoleteFiles(this.#context, manifest, stored.keys())
      await this.#checkOwnership()
      for (const names of obsolete) await forEachConcurrently(names, (name) => storage.remove(name))
      await storage.remove(BACKUP_PROGRESS_FILE_NAME)
    } catch (error) {
      if (!(error instanceof Error)) throw error
      this.#context.warn(`the backup is complete, but obsolete files remain: ${error.message}`)
    }
    return { points: pointsOf(manifest).length, droppedTopics }
  }
}
