// One run of `naru backup restore`. It verifies the entire backup before it changes the cluster. Every request is
// idempotent, so a second run continues an interrupted one. `core/backup/restore-target.ts` describes the steps.

import { GroupLogRepair, type RestoredTopic, type TopicDefinition } from '../../../core/backup/index.ts'
import { isInternalName, limits } from '../../../core/base/index.ts'
import { GROUPS_TOPIC, isArchived, NEWEST_FEATURE_LEVEL, resolveTopicConfig } from '../../../core/cluster/index.ts'
import { batchBytesOf } from '../../../core/record/index.ts'
import type { RestoreAppendResultView, RestoreStepResultView } from '../../api/backup/index.ts'
import { systemClock, bunCodec } from '../../host/index.ts'
import type { ApiClient } from '../api-client.ts'
import { CommandError, appendOutcomeToError, EXIT_CODES, warn } from '../output.ts'
import { type Manifest, type PartitionBackupManifest, topicPartitionMapKey } from './manifest.ts'
import type { BackupStorage } from './storage.ts'
import {
  forEachConcurrently,
  summarizeBackup,
  TransferProgress,
  withRetries,
  withRetriesIfReachable,
} from './transfer.ts'
import { damagedBackupError, findDamagedFiles, readDataFile } from './verify.ts'

const TOPICS_PER_STEP = 20
const ITEMS_PER_STEP = 500
/**
 * A restore step is full once its JSON has this many characters. This keeps each step well below the size limits of a
 * request and of a metadata batch.
 */
const STEP_CHARS = 128 * 1024

export class RestoreRun {
  readonly #api: ApiClient
  readonly #storage: BackupStorage
  readonly #manifest: Manifest
  readonly #keepsExpired: boolean
  readonly #copies: ReadonlyMap<string, PartitionBackupManifest>

  constructor(api: ApiClient, storage: BackupStorage, manifest: Manifest, keepsExpired: boolean) {
    this.#keepsExpired = keepsExpired
    this.#api = api
    this.#storage = storage
    this.#manifest = manifest
    this.#copies = new Map(manifest.partitions.map((copy) => [topicPartitionMapKey(copy), copy]))
  }

  async run(): Promise<void> {
    const { id, featureLevel } = this.#manifest
    if (featureLevel > NEWEST_FEATURE_LEVEL) {
      throw new CommandError(`the backup has feature level ${featureLevel}. Upgrade Naru to restore it`)
    }
    // Send a restore step without content, to check that the cluster can receive the backup.
    await withRetriesIfReachable(() => this.#api.call('POST', '/v1/backup/restore', { backup: id }))
    const damaged = await findDamagedFiles(this.#storage, this.#manifest)
    if (damaged.length > 0) throw damagedBackupError(this.#storage, damaged)
    if (!this.#keepsExpired) this.#warnIfExpired()
    await this.#restore().catch((error: unknown) => {
      throw appendOutcomeToError(error, 'the restore is incomplete; run the same command again to continue it')
    })
  }

  /** Warns if the backup is so old that, in some topics, retention will delete every restored record. */
  #warnIfExpired(): void {
    const { topics, topicDefaults, createdAt } = this.#manifest
    const expired = topics.filter((topic) => {
      const { config } = resolveTopicConfig(topic.config, topicDefaults)
      const periods = isArchived(config) ? [config.retentionMs, config.archiveRetentionMs] : [config.retentionMs]
      return config.cleanup !== 'compact' && periods.every((ms) => ms >= 0 && createdAt + ms < Date.now())
    })
    if (expired.length === 0) return
    const others = expired.length === 1 ? '' : ` and ${expired.length - 1} more`
    warn(
      `the backup is older than the retention time of topic "${expired[0].name}"${others}, so retention will delete ` +
        'the restored records. To keep them, restore into a new cluster with --keep-expired',
    )
  }

  async #restore(): Promise<void> {
    const { topics, metadata, partitions } = this.#manifest
    const internal = topics.filter(({ name }) => isInternalName(name))
    const others = topics.filter(({ name }) => !isInternalName(name))
    // Create the internal topics first, so that a client request cannot auto-create them. Finish their restore last.
    const definitions = [...internal, ...others].map((topic) => this.#define(topic))
    for (const page of paginate(definitions, TOPICS_PER_STEP)) await this.#step({ topics: page })
    for (const page of paginate(metadata, ITEMS_PER_STEP)) await this.#step({ metadata: page })
    const progress = new TransferProgress('Restoring', summarizeBackup(this.#manifest).bytes)
    const groupsId = internal.find(({ name }) => name === GROUPS_TOPIC)?.id
    await forEachConcurrently(partitions, (copy, signal) =>
      this.#restorePartition(copy, copy.topicId === groupsId ? this.#createGroupRepair() : null, progress, signal),
    ).finally(() => progress.end())
    for (const list of [others, internal]) {
      for (const page of paginate(list, ITEMS_PER_STEP)) await this.#step({ finish: page.map(({ id }) => id) })
    }
  }

  #define(topic: TopicDefinition): RestoredTopic {
    const begins = Array.from({ length: topic.partitionCount }, (_, partition) => {
      const copy = this.#copies.get(topicPartitionMapKey({ topicId: topic.id, partition }))
      return copy?.files[0]?.offset ?? copy?.endOffset ?? 0
    })
    const isUnlimited = this.#keepsExpired && !isInternalName(topic.name)
    const config = isUnlimited ? { ...topic.config, retentionMs: -1, archiveRetentionMs: -1 } : topic.config
    return { ...topic, config, begins, defaults: this.#manifest.topicDefaults, nextEpoch: this.#manifest.nextEpoch }
  }

  #createGroupRepair(): GroupLogRepair {
    return new GroupLogRepair(
      bunCodec,
      systemClock,
      (topicId, partition) => this.#copies.get(topicPartitionMapKey({ topicId, partition }))?.endOffset ?? Infinity,
    )
  }

  async #step(content: object): Promise<void> {
    const body = { backup: this.#manifest.id, ...content }
    const result = await withRetries(() => this.#api.call<RestoreStepResultView>('POST', '/v1/backup/restore', body))
    for (const warning of result.warnings) warn(warning)
  }

  async #restorePartition(
    copy: PartitionBackupManifest,
    repair: GroupLogRepair | null,
    progress: TransferProgress,
    signal: AbortSignal,
  ): Promise<void> {
    let endOffset = await this.#append(copy, null)
    if (endOffset === null) return
    for (const file of copy.files) {
      signal.throwIfAborted()
      if (file.endOffset <= endOffset && repair === null) {
        progress.skip(file.bytes)
        continue
      }
      const bytes = await readDataFile(this.#storage, copy, file)
      if (typeof bytes === 'string') throw damagedBackupError(this.#storage, [bytes])
      repair?.read(bytes)
      for (const batches of splitIntoRequests(bytes)) {
        endOffset = await this.#append(copy, batches)
        if (endOffset === null) return
        progress.add(batches.length)
      }
    }
    if (endOffset < copy.endOffset) {
      throw new CommandError(
        `partition ${topicPartitionMapKey(copy)} ends at offset ${endOffset} instead of ${copy.endOffset}`,
      )
    }
    for (const batch of repair?.batches() ?? []) await this.#append(copy, batch)
    if (copy.startOffset > (copy.files[0]?.offset ?? Infinity)) await this.#append(copy, null, copy.startOffset)
  }

  /** Appends batches, if any. Resolves to the partition's end offset, or to null if it needs no batches. */
  #append(
    { topicId, partition }: PartitionBackupManifest,
    batches: Uint8Array | null,
    startOffset = 0,
  ): Promise<number | null> {
    const query = `backup=${this.#manifest.id}&topicId=${topicId}&partition=${partition}&startOffset=${startOffset}`
    const headers = { 'content-type': 'application/vnd.naru.batch' }
    return withRetries(async () => {
      const body = batches as Uint8Array<ArrayBuffer> | null
      const response = await this.#api.send(`/v1/backup/batches?${query}`, { method: 'POST', headers, body })
      const result = await response.json().catch(() => {
        throw new CommandError(`the response from ${this.#api.base} was interrupted`, EXIT_CODES.tryAgain)
      })
      return (result as RestoreAppendResultView).endOffset
    })
  }
}

/** Splits batches into pieces that each fit one request. */
function* splitIntoRequests(bytes: Uint8Array): Iterable<Uint8Array> {
  let start = 0
  for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
    if (at + batchBytesOf(bytes, at) - start <= limits.RESTORE_REQUEST_BYTES_MAX) continue
    yield bytes.subarray(start, at)
    start = at
  }
  yield bytes.subarray(start)
}

/** Splits items into pages of at most `countMax` items. A page also ends once its JSON exceeds `STEP_CHARS`. */
function* paginate<Item>(items: readonly Item[], countMax: number): Iterable<Item[]> {
  let page: Item[] = []
  let chars = 0
  for (const item of items) {
    page.push(item)
    chars += JSON.stringify(item).length
    if (page.length < countMax && chars < STEP_CHARS) continue
    yield page
    page = []
    chars = 0
  }
  if (page.length > 0) yield page
}
