// The files of a backup:
//
//   naru-backup.manifest                          the metadata, and the name, size and checksum of every data file
//   naru-backup.progress                          the data files that an unfinished run has copied so far
//   points/<time>-<id>                            with a history, the manifest of each point, including the newest
//   manifests/<sequence>-<id>                     with a history and an index, a second copy of the newest manifest
//   uploads/<time>-<id>                           announces that a run is about to replace the manifest
//   batches/<topic id>/<partition>/<offset>-<id>  a data file: consecutive record batches of one partition
//
// Data files are never overwritten. A run writes the manifest last and atomically, and only then deletes the files that
// no point lists. An interrupted run therefore leaves the previous backup intact, or no backup at all.

import { type Infer, isResumedLossList, schema } from '../../../foundation/base/index.ts'
import { isStoredTopicConfig, type TopicPartitionId } from '../../../cluster/metadata/index.ts'
import type { Random } from '../../../foundation/ports/index.ts'
import { TOPIC_DEFINITION_SCHEMA } from '../cut.ts'

const { isBoolean, isCount, isPartitionNumber, isString, isTopicIdField, listOf, nullable, objectWith, optional } =
  schema

export const BACKUP_MANIFEST_FILE_NAME = 'naru-backup.manifest'
export const BACKUP_PROGRESS_FILE_NAME = 'naru-backup.progress'
export const DATA_FILE_PREFIX = 'batches/'
/** Matches the names that `dataFileName` returns. Other files are never deleted. */
export const BACKUP_DATA_FILE_NAME_PATTERN = /^batches\/[a-z2-7]{20}\/\d+\/\d{16}-[0-9a-f]{16}$/

const isRandomId = schema.stringMatching(/^[0-9a-f]{16}$/)

const DATA_FILE_SCHEMA = {
  /** A random id that makes the file's name unique. */
  id: isRandomId,
  /** The base offset of the first batch. */
  offset: isCount,
  endOffset: isCount,
  bytes: isCount,
  crc32: isCount,
  records: isCount,
  /**
   * False if the file omits records of a transaction that was still open when the backup determined its offset ranges.
   * The next run then replaces the file.
   */
  isStable: isBoolean,
  /** The leader epoch and append time of the last batch. The next run uses them to detect a truncated log. */
  lastEpoch: isCount,
  /** Null if the last batch is empty. */
  lastAppendedAt: nullable(isCount),
  /**
   * If the last batch is empty, the end offset and append time of the last batch that has records, if there is one.
   * Absent in files of version 0.2.0.
   */
  lastRecords: optional(objectWith({ endOffset: isCount, appendedAt: isCount })),
  /**
   * How far the replica that served the file had been compacted. No record below this offset replaces or deletes a
   * record in the file. Absent in files of version 0.2.0.
   */
  compactedOffset: optional(isCount),
  /** If the file has only the idempotency keys of deleted records, the append time of the last one. Since version 0.7.0. */
  lastKeyAt: optional(isCount),
  /** Present if the file has batches of several files. A merge raises it by one (see merge-plan.ts). Since version 0.8.0. */
  mergeLevel: optional(isCount),
}

export type DataFile = Infer<typeof DATA_FILE_SCHEMA>

const PARTITION_COPY_SCHEMA = {
  topicId: isTopicIdField,
  partition: isPartitionNumber,
  leaderEpoch: isCount,
  compactedOffset: isCount,
  /** The offset after the last archived record. Absent if a broker of version 0.2.0 led the partition. */
  archivedOffset: optional(isCount),
  /** The accepted data losses, if there are any. Only a backup of feature level 7 or higher has them. */
  losses: optional(isResumedLossList),
  /** Identifies the erasures that had completed when the files were copied, if any had. Since version 0.10.0. */
  erasureStamp: optional(isCount),
  /** The log start offset. The first file can begin below it. */
  startOffset: isCount,
  endOffset: isCount,
  files: listOf(objectWith(DATA_FILE_SCHEMA)),
}

export type PartitionBackupManifest = Infer<typeof PARTITION_COPY_SCHEMA>

const RUN_SCHEMA = {
  /** The id of the run that wrote the document. In a manifest, it is the id of the point. */
  id: isRandomId,
  clusterId: isString,
  /** The point that the run built on, or null if there was none. Since version 0.7.0. */
  previousId: optional(nullable(isRandomId)),
  partitions: listOf(objectWith(PARTITION_COPY_SCHEMA)),
}

const isDataFile = objectWith(DATA_FILE_SCHEMA)
/** Positions in the previous point's list of the partition's files. `to` is exclusive. */
const isFileRange = objectWith({ from: isCount, to: isCount })

const PROGRESS_SCHEMA = {
  ...RUN_SCHEMA,
  /** The broker's time when the run started. Since version 0.12.0. */
  startedAt: optional(isCount),
  /** Since version 0.7.0, this takes the place of `partitions`, which is then empty. */
  changes: optional(
    listOf(
      objectWith({ ...PARTITION_COPY_SCHEMA, files: listOf((one: unknown) => isDataFile(one) || isFileRange(one)) }),
    ),
  ),
}

export type BackupProgress = Infer<typeof PROGRESS_SCHEMA>
export const isBackupProgress = objectWith(PROGRESS_SCHEMA)

/** Exactly the points from `first` to `last` use the file. `last` is absent while the newest point uses it. */
const INDEXED_FILE_SCHEMA = { first: isCount, last: optional(isCount), file: isDataFile }
/** The entries are ordered by offset. */
const INDEXED_PARTITION_SCHEMA = {
  topicId: isTopicIdField,
  partition: isPartitionNumber,
  entries: listOf(objectWith(INDEXED_FILE_SCHEMA)),
}

export type IndexedFile = Infer<typeof INDEXED_FILE_SCHEMA>
export type FileIndex = readonly Infer<typeof INDEXED_PARTITION_SCHEMA>[]

const MANIFEST_SCHEMA = {
  ...RUN_SCHEMA,
  /** The number of the point in the index. Absent if the point lists its own files. */
  sequence: optional(isCount),
  /** The files of all kept points. Only the newest manifest and its copy have the index. */
  index: optional(listOf(objectWith(INDEXED_PARTITION_SCHEMA))),
  createdAt: isCount,
  featureLevel: isCount,
  nextEpoch: isCount,
  topicDefaults: isStoredTopicConfig,
  metadata: listOf(isString),
  /** The metadata records of the erasures that only older points still need. Since version 0.10.0. */
  erasures: optional(listOf(isString)),
  topics: listOf(objectWith(TOPIC_DEFINITION_SCHEMA)),
  history: optional(
    objectWith({
      /** How long a point stays after the next one was created. */
      keepMs: isCount,
      /** Set if no run has stated a duration. `keepMs` then only tells older versions how long to keep the points. */
      isDefault: optional(schema.isBoolean),
      /** The other points of the location, newest first. */
      earlier: listOf(
        objectWith({
          id: isRandomId,
          createdAt: isCount,
          /** The number of dropped points that directly followed this one. */
          skipped: optional(isCount),
          /** Set if the default rule drops the point before it expires. */
          isSpare: optional(schema.isBoolean),
        }),
      ),
    }),
  ),
}

export type Manifest = Infer<typeof MANIFEST_SCHEMA>
export const isManifest = objectWith(MANIFEST_SCHEMA)

export type Point = NonNullable<Manifest['history']>['earlier'][number]
export type NumberedFolder = 'points' | 'manifests' | 'uploads'

export function randomId(random: Random): string {
  const bytes = new Uint8Array(8)
  random.fill(bytes)
  return bytes.toHex()
}

export function topicPartitionMapKey({ topicId, partition }: TopicPartitionId): string {
  return `${topicId}/${partition}`
}

export function dataFileName(partition: TopicPartitionId, { offset, id }: Pick<DataFile, 'offset' | 'id'>): string {
  return `${DATA_FILE_PREFIX}${topicPartitionMapKey(partition)}/${String(offset).padStart(16, '0')}-${id}`
}

/** Returns the size of each data file in `partitions`, by name. */
export function dataFileSizes(partitions: readonly PartitionBackupManifest[]): Map<string, number> {
  return new Map(
    partitions.flatMap((copy) => copy.files.map((file) => [dataFileName(copy, file), file.bytes] as const)),
  )
}

export function numberedFileName(folder: NumberedFolder, number: number, id: string): string {
  return `${folder}/${String(number).padStart(16, '0')}-${id}`
}

export function pointFileName({ createdAt, id }: Point): string {
  return numberedFileName('points', createdAt, id)
}

export function manifestCopyName({ sequence = 0, id }: Manifest): string {
  return numberedFileName('manifests', sequence, id)
}
