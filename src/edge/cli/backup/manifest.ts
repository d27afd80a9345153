// The files of a backup:
//
//   naru-backup.manifest                          the metadata, and the name, size and checksum of every data file
//   naru-backup.progress                          the data files that an unfinished run has copied so far
//   batches/<topic id>/<partition>/<offset>-<id>  a data file: consecutive record batches of one partition
//
// Data files are never overwritten. A run writes the manifest last and atomically, and only then deletes the files that
// it no longer lists. An interrupted run therefore leaves the previous backup intact, or no backup at all.
//
// The manifest and the progress file consist of the CRC-32 of a JSON document in hexadecimal, a newline and the
// document. Fields may be added to the documents. A change that older versions cannot ignore needs a new `format`.

import { TOPIC_DEFINITION_SCHEMA } from '../../../core/backup/index.ts'
import { type Infer, schema, type Validator } from '../../../core/base/index.ts'
import { isStoredTopicConfig, type TopicPartitionId } from '../../../core/cluster/index.ts'
import { bunCodec } from '../../host/index.ts'
import { CommandError } from '../output.ts'
import type { BackupStorage } from './storage.ts'

const { isBoolean, isCount, isPartitionNumber, isString, isTopicIdField, listOf, nullable, objectWith } = schema

export const BACKUP_MANIFEST_FILE_NAME = 'naru-backup.manifest'
export const BACKUP_PROGRESS_FILE_NAME = 'naru-backup.progress'
export const DATA_FILE_PREFIX = 'batches/'
/** Matches the names that `dataFileName` returns. Other files are never deleted. */
export const BACKUP_DATA_FILE_NAME_PATTERN = /^batches\/[a-z2-7]{20}\/\d+\/\d{16}-[0-9a-f]{16}$/

const FORMAT = 1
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
}

export type DataFile = Infer<typeof DATA_FILE_SCHEMA>

const PARTITION_COPY_SCHEMA = {
  topicId: isTopicIdField,
  partition: isPartitionNumber,
  leaderEpoch: isCount,
  compactedOffset: isCount,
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
}

export type Manifest = Infer<typeof MANIFEST_SCHEMA>

const encoder = new TextEncoder()
const decoder = new TextDecoder()

export function randomId(): string {
  return crypto.getRandomValues(new Uint8Array(8)).toHex()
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

export function writeBackupMetadataFile(storage: BackupStorage, name: string, document: BackupProgress): Promise<void> {
  const json = `${JSON.stringify({ format: FORMAT, ...document })}\n`
  return storage.put(name, encoder.encode(checksumLine(encoder.encode(json)) + json))
}

export function readManifest(storage: BackupStorage): Promise<Manifest | 'missing' | 'corrupt'> {
  return readDocument(storage, BACKUP_MANIFEST_FILE_NAME, objectWith(MANIFEST_SCHEMA))
}

export function readBackupProgress(storage: BackupStorage): Promise<BackupProgress | 'missing' | 'corrupt'> {
  return readDocument(storage, BACKUP_PROGRESS_FILE_NAME, objectWith(PROGRESS_SCHEMA))
}

/** Reads a checksummed document. Throws `CommandError` if it is intact but this version cannot interpret it. */
async function readDocument<Document>(
  storage: BackupStorage,
  name: string,
  isValid: Validator<Document>,
): Promise<Document | 'missing' | 'corrupt'> {
  const bytes = await storage.readAll(name)
  if (bytes === null) return 'missing'
  const json = bytes.subarray(CHECKSUM_LINE_BYTES)
  if (json.length === 0 || decoder.decode(bytes.subarray(0, CHECKSUM_LINE_BYTES)) !== checksumLine(json))
    return 'corrupt'
  const document = schema.parseJson(json)
  if (schema.isObject(document) && document['format'] === FORMAT && isValid(document)) return document
  throw new CommandError(`a newer version of Naru wrote the backup in ${storage.location}. Upgrade Naru to use it`)
}

function checksumLine(bytes: Uint8Array): string {
  return `${bunCodec.crc32(bytes).toString(16).padStart(8, '0')}\n`
}
