// The records of `__archive`, stored as JSON under readable keys. Each record holds the full state of its key and is
// independent of the order of other keys, so the topic can be compacted.
//
//   log/<topic id>/<partition>                 the archive start offset and the upload in progress
//   part/<topic id>/<partition>/<base offset>  a readable object
//   dead/<object name>                         an unreferenced object awaiting deletion
//
// A record without a value is a tombstone. An unknown field was written by a newer version and makes the record
// unreadable.

import { type Infer, isTopicId, schema } from '../../../foundation/base/index.ts'
import { type StoredRecord, parseStoredJson, UnreadableRecordError } from '../../../foundation/machine/index.ts'
import { archivedPartitionKey, type ArchivedPartitionId, isUploadAttemptId, parseArchivedObjectName } from './names.ts'

const { integerBetween, isCount, isEpochOrNone, nullable, optional, strictObject } = schema

const isTime = integerBetween(Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER)

/** The stored fields of a part. Its base offset is in the key. */
const PART_SCHEMA = {
  /** The offset after the last record, at which the next part begins. */
  nextOffset: isCount,
  /** The upload attempt id, which is the suffix of the object name. */
  attempt: isUploadAttemptId,
  /** Total size of the object. */
  bytes: isCount,
  /** Size of the batches, which precede the index and the trailer. */
  batchesBytes: isCount,
  /** Number of records visible to consumers. */
  records: isCount,
  firstAppendedAt: isTime,
  lastAppendedAt: isTime,
  /** Leader epoch of the last batch in the object. */
  epoch: isEpochOrNone,
}

/** The metadata that a reader needs to open one archived object. */
export interface ArchivedObjectMetadata extends Infer<typeof PART_SCHEMA> {
  /** The first offset served from this object. Its first batch may begin at a lower offset. */
  readonly baseOffset: number
}

const UPLOAD_SCHEMA = { baseOffset: isCount, attempt: isUploadAttemptId, startedAt: isCount }

/** An upload that a partition leader has started but not completed. */
export type ArchiveUpload = Infer<typeof UPLOAD_SCHEMA>

const FINISHED_SCHEMA = { offset: isCount, epoch: isCount }

/** The end of the jobs that cleanup has released, and the epoch of the leader that reported it. */
export type FinishedMark = Infer<typeof FINISHED_SCHEMA>

export const isFinishedMark = strictObject(FINISHED_SCHEMA)

const ERASED_SCHEMA = {
  /** No part has a record that an order of an erasure up to this serial covers. */
  serial: isCount,
  /** The same holds for `pass.serial` in the parts below `pass.offset`. */
  pass: optional(strictObject({ serial: isCount, offset: isCount })),
}

export type ErasedMark = Infer<typeof ERASED_SCHEMA>

export const isErasedMark = strictObject(ERASED_SCHEMA)

const LOG_SCHEMA = {
  /** Records below this offset are deleted, even if the first part still contains them. */
  startOffset: isCount,
  /** The highest leader epoch that has written to this archive. Commands with a lower epoch are rejected. */
  leaderEpoch: isCount,
  upload: nullable(strictObject(UPLOAD_SCHEMA)),
  /** A new queue starts here. The mark may lie past the end of the archive. */
  finished: optional(isFinishedMark),
  /** Absent until an erasure covers the partition. */
  erased: optional(isErasedMark),
}

export interface ArchivedLogRecord extends ArchivedPartitionId, Infer<typeof LOG_SCHEMA> {
  readonly kind: 'log'
}

const DELETION_SCHEMA = { until: isCount }

/**
 * Marks an archived object for deletion. An abandoned upload may recreate the object until the time `until`. The
 * coordinator therefore deletes the object immediately, and again after that time.
 */
export interface PendingObjectDeletionRecord extends Infer<typeof DELETION_SCHEMA> {
  readonly kind: 'dead'
  readonly object: string
}

export type ArchiveRecord =
  | ArchivedLogRecord
  | (ArchivedPartitionId & { readonly kind: 'log-removed' })
  | (ArchivedPartitionId & ArchivedObjectMetadata & { readonly kind: 'part' })
  | (ArchivedPartitionId & { readonly kind: 'part-removed'; readonly baseOffset: number })
  | PendingObjectDeletionRecord
  | { readonly kind: 'dead-removed'; readonly object: string }

export const isArchivedObjectMetadata = strictObject({ baseOffset: isCount, ...PART_SCHEMA })

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true })
const NUMBER = /^\d{1,16}$/

export const archiveRecordCodec = {
  encode(record: ArchiveRecord): StoredRecord {
    const value = valueOf(record)
    return { key: encoder.encode(keyOf(record)), value: value === null ? null : encoder.encode(JSON.stringify(value)) }
  },

  /** Decodes a stored record. Throws `UnreadableRecordError` if its key or value is invalid. */
  decode({ key, value }: StoredRecord): ArchiveRecord {
    const text = key === null ? '' : decoder.decode(key)
    if (text.startsWith('dead/')) return decodeDeadObject(text.slice('dead/'.length), value)
    const [kind, topicId = '', ...numbers] = text.split('/')
    const [partition, baseOffset] = numbers.map(Number)
    const isNamed = isTopicId(topicId) && numbers.every((number) => NUMBER.test(number))
    if (isNamed && kind === 'log' && numbers.length === 1) {
      if (value === null) return { kind: 'log-removed', topicId, partition }
      return { kind, topicId, partition, ...parseStoredJson(kind, value, LOG_SCHEMA) }
    }
    if (isNamed && kind === 'part' && numbers.length === 2) {
      if (value === null) return { kind: 'part-removed', topicId, partition, baseOffset }
      const part = parseStoredJson(kind, value, PART_SCHEMA)
      return { kind, topicId, partition, baseOffset, ...part }
    }
    throw new UnreadableRecordError(`key ${JSON.stringify(text)} is not known to this version`)
  },
}

function decodeDeadObject(object: string, value: Uint8Array | null): ArchiveRecord {
  if (parseArchivedObjectName(object) === null) throw new UnreadableRecordError('its key names no object')
  if (value === null) return { kind: 'dead-removed', object }
  return { kind: 'dead', object, ...parseStoredJson('dead', value, DELETION_SCHEMA) }
}

function keyOf(record: ArchiveRecord): string {
  switch (record.kind) {
    case 'log':
    case 'log-removed':
      return `log/${archivedPartitionKey(record)}`
    case 'part':
    case 'part-removed':
      return `part/${archivedPartitionKey(record)}/${record.baseOffset}`
    case 'dead':
    case 'dead-removed':
      return `dead/${record.object}`
  }
}

function valueOf(record: ArchiveRecord): object | null {
  switch (record.kind) {
    case 'log': {
      const { startOffset, leaderEpoch, upload, finished, erased } = record
      return { startOffset, leaderEpoch, upload, finished, erased }
    }
    case 'part': {
      const { kind: _, topicId: _topic, partition: _partition, baseOffset: _base, ...part } = record
      return part
    }
    case 'dead':
      return { until: record.until }
    default:
      return null
  }
}
