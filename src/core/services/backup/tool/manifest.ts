// The files of a backup:
//
//   naru-backup.manifest                          the metadata, and the name, size and checksum of every data file
//   naru-backup.progress                          the data files that an unfinished run has copied so far
//   points/<time>-<id>                            with a history, the manifest of each point, including the newest
//   batches/<topic id>/<partition>/<offset>-<id>  a data file: consecutive record batches of one partition
//
// Data files are never overwritten. A run writes the manifest last and atomically, and only then deletes the files that
// no point lists. An interrupted run therefore leaves the previous backup intact, or no backup at all.
//
// The manifest and the progress file consist of the CRC-32 of a JSON document in hexadecimal, a newline and the
// document. Fields may be added to the documents. A change that older versions cannot ignore needs a new `format`.

import { type Infer, isResumedLossList, schema, type Validator } from '../../../foundation/base/index.ts'
import { isStoredTopicConfig, type TopicPartitionId } from '../../../cluster/metadata/index.ts'
import type { Codec, Random } from '../../../foundation/ports/index.ts'
import { TOPIC_DEFINITION_SCHEMA } from '../cut.ts'
import { BackupError, type BackupToolContext } from './context.ts'

const { isBoolean, isCount, isPartitionNumber, isString, isTopicIdField, listOf, nullable, objectWith, optional } =
  schema

export const BACKUP_MANIFEST_FILE_NAME = 'naru-backup.manifest'
export const BACKUP_PROGRESS_FILE_NAME = 'naru-backup.progress'
export const DATA_FILE_PREFIX = 'batches/'
/** Matches the names that `dataFileName` returns. Other files are never deleted. */
export const BACKUP_DATA_FILE_NAME_PATTERN = /^batches\/[a-z2-7]{20}\/\d+\/\d{16}-[0-9a-f]{16}$/

const FORMAT = 1
/** The format of a manifest with a history. Versions before 0.6.0 reject it, and would otherwise delete earlier points. */
const HISTORY_FORMAT = 2
const CHECKSUM_LINE_BYTES = 9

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
  /** The log start offset. The first file can begin below it. */
  startOffset: isCount,
  endOffset: isCount,
  files: listOf(objectWith(DATA_FILE_SCHEMA)),
}

export type PartitionBackupManifest = Infer<typeof PARTITION_COPY_SCHEMA>

const PROGRESS_SCHEMA = {
  /** The id of the run that wrote the document. In a manifest, it is the id of the backup. */
  id: isRandomId,
  clusterId: isString,
  partitions: listOf(objectWith(PARTITION_COPY_SCHEMA)),
}

export type BackupProgress = Infer<typeof PROGRESS_SCHEMA>

const MANIFEST_SCHEMA = {
  ...PROGRESS_SCHEMA,
  createdAt: isCount,
  featureLevel: isCount,
  nextEpoch: isCount,
  topicDefaults: isStoredTopicConfig,
  metadata: listOf(isString),
  topics: listOf(objectWith(TOPIC_DEFINITION_SCHEMA)),
  history: optional(
    objectWith({
      /** How long a point stays after the next one was created. */
      keepMs: isCount,
      /** The other points of the location, newest first. */
      earlier: listOf(objectWith({ id: isRandomId, createdAt: isCount })),
    }),
  ),
}

export type Manifest = Infer<typeof MANIFEST_SCHEMA>

const encoder = new TextEncoder()
const decoder = new TextDecoder()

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

export function writeBackupMetadataFile(
  { files, codec }: BackupToolContext,
  name: string,
  document: BackupProgress | Manifest,
): Promise<void> {
  const json = `${JSON.stringify({ ...document, format: 'history' in document ? HISTORY_FORMAT : FORMAT })}\n`
  return files.put(name, encoder.encode(checksumLine(encoder.encode(json), codec) + json))
}

export function readManifest(
  context: BackupToolContext,
  name = BACKUP_MANIFEST_FILE_NAME,
): Promise<Manifest | 'missing' | 'corrupt'> {
  return readDocument(context, name, objectWith(MANIFEST_SCHEMA))
}

export function readBackupProgress(context: BackupToolContext): Promise<BackupProgress | 'missing' | 'corrupt'> {
  return readDocument(context, BACKUP_PROGRESS_FILE_NAME, objectWith(PROGRESS_SCHEMA))
}

/** Reads a checksummed document. Throws `BackupError` if it is intact but this version cannot interpret it. */
async function readDocument<Document>(
  { files, codec }: BackupToolContext,
  name: string,
  isValid: Validator<Document>,
): Promise<Document | 'missing' | 'corrupt'> {
  const bytes = await files.readAll(name)
  if (bytes === null) return 'missing'
  const json = bytes.subarray(CHECKSUM_LINE_BYTES)
  if (json.length === 0 || decoder.decode(bytes.subarray(0, CHECKSUM_LINE_BYTES)) !== checksumLine(json, codec))
    return 'corrupt'
  const document = schema.parseJson(json)
  const format = schema.isObject(document) && document['format']
  if ((format === FORMAT || format === HISTORY_FORMAT) && isValid(document)) return document
  throw new BackupError(`a newer version of Naru wrote the backup in ${files.location}. Upgrade Naru to use it`)
}

function checksumLine(bytes: Uint8Array, codec: Codec): string {
  return `${codec.crc32(bytes).toString(16).padStart(8, '0')}\n`
}
