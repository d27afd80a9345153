// The records of `__schedules`. Each record holds the full state of its key and is independent of the order of other
// keys, so the topic can be compacted.
//
//   s/<position>                  a pending record (scheduled-record.ts), or its retained outcome
//   t/<topic id>/<partition>      the latest batch bound to a target partition
//   x/<position>                  the queues that have cancelled a pending record (feature level 10)
//   c/<name>                      a recurring schedule
//
// A position (`place`) is the offset of a scheduled record in this log. A record without a value is a tombstone. An
// unknown field was written by a newer version and makes the record unreadable. Snapshots contain additional record
// types (snapshot-records.ts).

import { type Infer, schema, type TopicId } from '../../../foundation/base/index.ts'
import {
  type StoredRecord,
  type ConsecutiveStoredRecords,
  parseStoredJson,
  UnreadableRecordError,
  type ConsecutiveRecordsVisitor,
} from '../../../foundation/machine/index.ts'
import { RecordFieldSpans } from '../../../storage/record/index.ts'
import { NO_DELAY, ScheduledRecordChunk } from './scheduled-record-buffer.ts'
import { isScheduledRecordValue, decodeScheduledRecord, decodeScheduledRecordMetadata } from './scheduled-record.ts'
import { decodeSnapshotRecord, encodeSnapshotRecord, type ScheduleSnapshotRecord } from './snapshot-records.ts'

const { isBoolean, isCount, isString, isTopicIdField, listOf, nullable, oneOf, optional, strictObject } = schema

/** Whether Base64 text from another broker is a scheduled record that this version can deliver. */
export function isValidBase64ScheduledRecord(text: string): boolean {
  try {
    const bytes = Uint8Array.fromBase64(text)
    decodeScheduledRecord(bytes, new RecordFieldSpans())
    decodeScheduledRecordMetadata(bytes)
    return true
  } catch {
    return false
  }
}

/** Identifies the partition to which scheduled records are delivered. */
export interface DeliveryPartitionId {
  readonly topicId: TopicId
  readonly partition: number
}

/**
 * Records that were scheduled together. Each is stored as a separate log record. Their log positions are consecutive
 * and start at `place`.
 */
export interface ScheduledRecordsAdded {
  readonly kind: 'scheduled'
  readonly place: number
  readonly topicId: TopicId
  readonly part: ScheduledRecordChunk
}

const OUTCOME_SCHEMA = {
  topicId: isTopicIdField,
  id: nullable(isString),
  endedAt: isCount,
  isCancelled: isBoolean,
  /**
   * The partition to which the record was delivered, or null if the record was cancelled. `offset` is null if the
   * record was cancelled or its offset is no longer known.
   */
  partition: nullable(isCount),
  offset: nullable(isCount),
  /** The epoch of the latest data loss in `partition` before the delivery, if there was one. */
  lossEpoch: optional(isCount),
}

/** The outcome of a scheduled record. It is retained for a day if the record had an id or was cancelled. */
export interface ScheduledOutcomeRecord extends Infer<typeof OUTCOME_SCHEMA> {
  readonly kind: 'ended'
  readonly place: number
}

const TARGET_SCHEMA = {
  producerId: isCount,
  producerEpoch: isCount,
  sequence: isCount,
  /** Log positions of the records that are assigned to this partition but not yet confirmed as delivered. */
  places: listOf(isCount),
  /** The epoch of the latest data loss in this log before the producer id was first used. */
  lossEpoch: optional(isCount),
}

/**
 * The delivery state of one target partition. Scheduled records are written to it by an idempotent producer.
 *
 * `places` lists the records of the current batch, which is sent with `producerEpoch` and the base sequence `sequence`.
 * The next batch continues that sequence.
 */
export interface DeliveryPartitionRecord extends DeliveryPartitionId, Infer<typeof TARGET_SCHEMA> {
  readonly kind: 'target'
}

const CRON_RULE_SCHEMA = {
  cron: nullable(isString),
  everyMs: nullable(isCount),
  timeZone: isString,
  /** The inclusive start of the period in which the schedule is active. `until` is the exclusive end of that period. */
  from: nullable(isCount),
  until: nullable(isCount),
}

/**
 * Defines the occurrences of a schedule, either by a cron expression or by a fixed interval counted from the Unix
 * epoch.
 */
export type CronRule = Infer<typeof CRON_RULE_SCHEMA>

/** The policy for occurrences that were missed while no broker was running. */
export type MissedOccurrencePolicy = CronScheduleRecord['missed']

const CRON_SCHEMA = {
  rule: strictObject(CRON_RULE_SCHEMA),
  missed: oneOf('skip', 'once', 'all'),
  topic: isString,
  /** The template record in its stored format (scheduled-record.ts), encoded as Base64. */
  record: isString,
  isPaused: isBoolean,
  /** The next occurrence, or null if there is none or the schedule is paused. */
  nextAt: nullable(isCount),
  /** The last occurrence that produced a record. */
  lastAt: nullable(isCount),
  createdAt: isCount,
  /** The principal that has created or last changed the definition. Stored from feature level 10. */
  setBy: schema.optional(isString),
  /** While the previous job waits in this queue, an occurrence is skipped. Stored with the feature `skippingSchedules`. */
  skipsFor: schema.optional(isString),
}

/** The stored state of a recurring schedule. */
export interface CronScheduleRecord extends Infer<typeof CRON_SCHEMA> {
  readonly kind: 'cron'
  readonly name: string
}

/** The queues that skip a pending record once it is delivered. Without queues, it is a tombstone. */
export interface QueueCancellationRecord {
  readonly kind: 'cancelled-in'
  readonly place: number
  readonly queues: readonly string[]
}

export type ScheduleRecord =
  | QueueCancellationRecord
  | ScheduledRecordsAdded
  | ScheduledOutcomeRecord
  | { readonly kind: 'removed'; readonly place: number }
  | DeliveryPartitionRecord
  | ({ readonly kind: 'target-removed' } & DeliveryPartitionId)
  | CronScheduleRecord
  | { readonly kind: 'cron-removed'; readonly name: string }
  | ScheduleSnapshotRecord

/** Maximum key length of a scheduled record: `s/` and 16 digits. */
const KEY_BYTES_MAX = 18
const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true })
const CANCELLATION_KEY = /^x\/\d{1,16}$/
const KEY = /^(?:s\/(\d{1,16})|t\/([a-z2-7]{20})\/(\d{1,5})|c\/([A-Za-z0-9._-]{1,249}))$/

export const scheduleRecordCodec = {
  encode(record: ScheduleRecord): StoredRecord {
    switch (record.kind) {
      case 'scheduled':
        return { key: null, value: null, run: new ScheduledRun(record) }
      case 'ended': {
        const { kind: _, place, ...value } = record
        return encodeJsonRecord(`s/${place}`, value)
      }
      case 'removed':
        return encodeJsonRecord(`s/${record.place}`, null)
      case 'cancelled-in':
        return encodeJsonRecord(`x/${record.place}`, record.queues.length === 0 ? null : { queues: record.queues })
      case 'target': {
        const { kind: _, topicId, partition, ...value } = record
        return encodeJsonRecord(`t/${topicId}/${partition}`, value)
      }
      case 'target-removed':
        return encodeJsonRecord(`t/${record.topicId}/${record.partition}`, null)
      case 'cron': {
        const { kind: _, name, ...value } = record
        return encodeJsonRecord(`c/${name}`, value)
      }
      case 'cron-removed':
        return encodeJsonRecord(`c/${record.name}`, null)
      default:
        return encodeSnapshotRecord(record)
    }
  },

  /** Decodes a stored record. Throws `UnreadableRecordError` if its key or value is invalid. */
  decode({ key, value }: StoredRecord): ScheduleRecord {
    const scheduledPosition =
      key !== null && value !== null && isScheduledRecordValue(value) ? parsePositionKey(key) : -1
    if (scheduledPosition >= 0) {
      const { topicId, id, deliverAt, debounce } = decodeScheduledRecordMetadata(value!)
      const part = new ScheduledRecordChunk(value!)
      part.add(value!.length, id, deliverAt, NO_DELAY, debounce)
      return { kind: 'scheduled', place: scheduledPosition, topicId, part }
    }
    const text = key === null ? '' : decoder.decode(key)
    if (CANCELLATION_KEY.test(text)) {
      const queues = value === null ? [] : parseStoredJson('cancelled-in', value, { queues: listOf(isString) }).queues
      return { kind: 'cancelled-in', place: Number(text.slice('x/'.length)), queues }
    }
    const found = KEY.exec(text)
    if (found === null && value !== null) return decodeSnapshotRecord(text, value)
    if (found === null) throw new UnreadableRecordError(`key ${JSON.stringify(text)} is not known to this version`)
    const [, positionText, topicText, partitionText, name] = found as unknown as (string | undefined)[]
    if (name !== undefined) {
      if (value === null) return { kind: 'cron-removed', name }
      return { kind: 'cron', name, ...parseStoredJson('cron', value, CRON_SCHEMA) }
    }
    if (positionText === undefined) {
      const topicId = topicText as TopicId
      const partition = Number(partitionText)
      if (value === null) return { kind: 'target-removed', topicId, partition }
      const target = parseStoredJson('target', value, TARGET_SCHEMA)
      return { kind: 'target', topicId, partition, ...target }
    }
    const place = Number(positionText)
    if (value === null) return { kind: 'removed', place }
    return { kind: 'ended', place, ...parseStoredJson('ended', value, OUTCOME_SCHEMA) }
  },
}

/** Adapts a chunk of scheduled records, so that the log encoder can write each of them as a separate log record. */
class ScheduledRun implements ConsecutiveStoredRecords {
  readonly count: number
  readonly bytes: number
  readonly #position: number
  readonly #part: ScheduledRecordChunk

  constructor({ place, part }: ScheduledRecordsAdded) {
    this.#position = place
    this.#part = part
    this.count = part.count
    this.bytes = part.end + part.count * KEY_BYTES_MAX
  }

  each(visit: ConsecutiveRecordsVisitor): void {
    const part = this.#part
    const key = new Uint8Array(KEY_BYTES_MAX)
    for (let i = 0; i < this.count; i++) {
      visit(key, writePositionKey(key, this.#position + i), part.bytes, part.startOf(i), part.endOf(i))
    }
  }
}

/**
 * Writes the key for a position and returns its length. It avoids string conversion, because it runs for every
 * scheduled record.
 */
function writePositionKey(key: Uint8Array, position: number): number {
  let length = 3
  for (let above = position; above >= 10; above = Math.floor(above / 10)) length++
  key[0] = 0x73
  key[1] = 0x2f
  for (let at = length - 1; at > 1; at--) {
    const rest = Math.floor(position / 10)
    key[at] = 0x30 + position - rest * 10
    position = rest
  }
  return length
}

/** Parses the position from a key. Returns -1 if it is not the key of a scheduled record. */
function parsePositionKey(key: Uint8Array): number {
  if (key.length < 3 || key.length > KEY_BYTES_MAX || key[0] !== 0x73 || key[1] !== 0x2f) return -1
  let position = 0
  for (let at = 2; at < key.length; at++) {
    const digit = key[at] - 0x30
    if (digit < 0 || digit > 9) return -1
    position = position * 10 + digit
  }
  return position
}

function encodeJsonRecord(key: string, value: object | null): StoredRecord {
  return { key: encoder.encode(key), value: value === null ? null : encoder.encode(JSON.stringify(value)) }
}
