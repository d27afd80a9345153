// One run of `naru backup create`. It obtains a consistent cut, which describes the cluster's metadata and the offset
// range of every partition. It then copies the new records of every partition and writes the manifest. The cut can
// expire, for example after a leader change. The run then obtains a new cut and keeps the files that it has already
// written.

import type { ClusterBackupPoint } from '../../../core/backup/index.ts'
import { isInternalName, limits } from '../../../core/base/index.ts'
import { type ApiClient, BrokerResponseError } from '../api-client.ts'
import { CommandError, warn } from '../output.ts'
import {
  BACKUP_DATA_FILE_NAME_PATTERN,
  DATA_FILE_PREFIX,
  dataFileSizes,
  type Manifest,
  BACKUP_MANIFEST_FILE_NAME,
  type PartitionBackupManifest,
  topicPartitionMapKey,
  BACKUP_PROGRESS_FILE_NAME,
  randomId,
  readManifest,
  readBackupProgress,
  writeBackupMetadataFile,
} from './manifest.ts'
import { PartitionCopier, type PartitionCopierContext } from './partition-copier.ts'
import type { BackupStorage } from './storage.ts'
import { forEachConcurrently, TransferProgress, withRetries, withRetriesIfReachable } from './transfer.ts'

const CUTS_MAX = 20
const LEASE_RENEWAL_INTERVAL_MS = limits.BACKUP_LEASE_MS / 4
const PROGRESS_INTERVAL_MS = 10_000

export class BackupRun {
  /** The total size of the data files that this run has written. */
  copiedBytes = 0
  readonly #api: ApiClient
  readonly #storage: BackupStorage
  readonly #id = randomId()
  #clusterId = ''
  /** The latest copy of each partition, from this run or an earlier one, by `partitionKey`. */
  readonly #copies = new Map<string, PartitionBackupManifest>()
  #storedFiles = new Map<string, number>()
  /** The files that this run has written but has not yet listed in the progress file. */
  readonly #unlistedFiles = new Set<string>()
  #progressSavedAtMs = 0

  constructor(api: ApiClient, storage: BackupStorage) {
    this.#api = api
    this.#storage = storage
  }

  async run(): Promise<Manifest> {
    const previous = await readManifest(this.#storage)
    const cut = await withRetriesIfReachable(() => this.#takeCut())
    const renewal = setInterval(() => void this.#updateLease(false), LEASE_RENEWAL_INTERVAL_MS)
    let manifest: Manifest
    try {
      await this.#begin(cut.clusterId, previous)
      manifest = await this.#copyUntilComplete(cut).catch(async (error: unknown) => {
        await this.#keepOrDiscardProgress()
        throw error
      })
    } finally {
      clearInterval(renewal)
      await this.#updateLease(true)
    }
    await this.#commit(manifest)
    return manifest
  }

  #takeCut(): Promise<ClusterBackupPoint> {
    return this.#api.call('POST', '/v1/backup/cut', { backup: this.#id })
  }

  /**
   * Renews or releases the backup lease. Errors are ignored. If the lease is lost, the cut (the cluster state that is
   * being backed up) expires, and the next read reports the expiry.
   */
  async #updateLease(release: boolean): Promise<void> {
    await this.#api.call('POST', '/v1/backup/lease', { backup: this.#id, release }).catch(() => {})
  }

  /** Loads the result of earlier runs, and takes ownership of the backup location by writing the progress file. */
  async #begin(clusterId: string, previous: Manifest | 'missing' | 'corrupt'): Promise<void> {
    const storage = this.#storage
    if (typeof previous === 'object' && previous.clusterId !== clusterId) {
      throw new CommandError(
        `${storage.location} has a backup of another cluster (${previous.clusterId}). Choose another location`,
      )
    }
    if (previous === 'corrupt')
      warn(`${BACKUP_MANIFEST_FILE_NAME} in ${storage.location} is corrupt, so all records are copied again`)
    this.#clusterId = clusterId
    for (const earlier of [previous, await readBackupProgress(storage)]) {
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
        if (!(error instanceof BrokerResponseError && error.code === 'backup-expired') || count === CUTS_MAX)
          throw error
      }
      cut = await withRetries(() => this.#takeCut())
      if (cut.clusterId !== this.#clusterId)
        throw new CommandError(`the broker at ${this.#api.base} is no longer in the cluster that is being backed up`)
    }
  }

  async #copy({ topics, ...cut }: ClusterBackupPoint): Promise<Manifest> {
    // The internal topics come first, because they are small and change fastest.
    const partitions = topics
      .toSorted((a, b) => Number(isInternalName(b.name)) - Number(isInternalName(a.name)))
      .flatMap(({ id, name, partitions: all }) => all.map((one) => ({ ...one, topicId: id, topic: name })))
    const progress = new TransferProgress(
      'Copying',
      partitions.reduce((sum, { bytes }) => sum + bytes, 0),
    )
    const context: PartitionCopierContext = {
      api: this.#api,
      runId: this.#id,
      storedFiles: this.#storedFiles,
      progress,
      buffers: [],
      writeFile: (name, bytes) => this.#writeFile(name, bytes),
      onCopied: (copy) => this.#onCopied(copy),
    }
    await forEachConcurrently(partitions, (one, signal) =>
      new PartitionCopier(context, one).copy(this.#copies.get(topicPartitionMapKey(one)), signal),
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
    this.copiedBytes += bytes.length
  }

  async #onCopied(copy: PartitionBackupManifest): Promise<void> {
    this.#copies.set(topicPartitionMapKey(copy), copy)
    if (performance.now() - this.#progressSavedAtMs < PROGRESS_INTERVAL_MS) return
    this.#progressSavedAtMs = performance.now()
    await this.#checkOwnership()
    await this.#writeProgress()
  }

  async #writeProgress(): Promise<void> {
    this.#progressSavedAtMs = performance.now()
    const listed = [...this.#unlistedFiles]
    const progress = { id: this.#id, clusterId: this.#clusterId, partitions: [...this.#copies.values()] }
    await writeBackupMetadataFile(this.#storage, BACKUP_PROGRESS_FILE_NAME, progress)
    for (const name of listed) this.#unlistedFiles.delete(name)
  }

  /**
   * Throws if a later run has taken ownership of the backup location. The later run may delete the files that this run
   * wrote.
   */
  async #checkOwnership(): Promise<void> {
    const progress = await readBackupProgress(this.#storage)
    if (typeof progress === 'object' && progress.id === this.#id) return
    throw new CommandError(`another backup to ${this.#storage.location} has started, so this one has stopped`)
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

  /** Replaces the manifest, and then deletes the files that the new one does not list. */
  async #commit(manifest: Manifest): Promise<void> {
    const storage = this.#storage
    const stored = await storage.list(DATA_FILE_PREFIX)
    await this.#checkOwnership()
    const required = dataFileSizes(manifest.partitions)
    for (const [name, bytes] of required) {
      if (stored.get(name) !== bytes) throw new CommandError(`${name} has disappeared from ${storage.location}. Retry`)
    }
    await writeBackupMetadataFile(storage, BACKUP_MANIFEST_FILE_NAME, manifest)
    const obsolete = [...stored.keys()].filter(
      (name) => BACKUP_DATA_FILE_NAME_PATTERN.test(name) && !required.has(name),
    )
    try {
      await this.#checkOwnership()
      await forEachConcurrently(obsolete, (name) => storage.remove(name))
      await storage.remove(BACKUP_PROGRESS_FILE_NAME)
    } catch (error) {
      if (!(error instanceof CommandError)) throw error
      warn(`the backup is complete, but obsolete files remain: ${error.message}`)
    }
  }
}
