// The records of `__queues`, stored as JSON under readable keys. Each record holds the full state of its key and is
// independent of the order of other keys, so the topic can be compacted.
//
//   queue/<topic id>/<queue>                     the settings
//   place/<topic id>/<queue>/<partition>         the queue's position in the partition
//   block/<topic id>/<queue>/<partition>/<n>     the unacknowledged records among the 64 offsets from n × 64
//
// Names never contain a slash. A record without a value is a tombstone. An unknown field was written by a newer version
// and makes the record unreadable.

import { isValidResourceName, isTopicId } from '../../base/index.ts'
import {
  type StoredFieldValidators,
  type StoredRecord,
  storedFieldValidators,
  parseStoredJson,
  UnreadableRecordError,
} from '../../machine/index.ts'
import type { UnacknowledgedState, QueueName } from './commands.ts'
import type { QueueSettings } from './settings.ts'

/** Number of offsets per block. It is small, because an acknowledgement rewrites the entire block. */
export const OFFSETS_PER_QUEUE_BLOCK = 64

/** The state of a record that the queue has read but that is not acknowledged yet. */
export interface UnacknowledgedRecord {
  readonly state: UnacknowledgedState
  /** Number of counted delivery attempts, including the current one. */
  readonly attempts: number
  /**
   * The lease of the current delivery. A dead record keeps a lease name until it is copied to the dead-letter topic.
   */
  readonly lease: string | null
  /** The timer that ends the lease or the backoff, `timerMs` after it was started. */
  readonly timer: string | null
  readonly timerMs: number
  /** The reason for the last failed delivery, if one was given. */
  readonly reason: string | null
  /** The hash of the record's key, if the queue preserves key order. Keys with the same hash are treated as one key. */
  readonly keyHash?: number
}

/** A range of consecutive offsets with the same state. */
export interface UnacknowledgedRun extends UnacknowledgedRecord {
  readonly offset: number
  readonly count: number
}

export interface QueueSettingsRecord extends QueueName {
  readonly kind: 'queue'
  readonly settings: QueueSettings
  readonly createdAt: number
}

export interface QueuePositionRecord extends QueueName {
  readonly kind: 'place'
  readonly partition: number
  readonly nextOffset: number
}

export interface QueueBlockRecord extends QueueName {
  readonly kind: 'block'
  readonly partition: number
  readonly block: number
  /** The runs of the block in ascending offset order. */
  readonly runs: readonly UnacknowledgedRun[]
}

export type QueueRecord =
  | QueueSettingsRecord
  | QueuePositionRecord
  | QueueBlockRecord
  | (QueueName & { readonly kind: 'queue-removed' })
  | (QueueName & { readonly kind: 'place-removed'; readonly partition: number })
  | (QueueName & { readonly kind: 'block-removed'; readonly partition: number; readonly block: number })

const { isWhole, isFlag, isText, orNull, optional, oneOf, listOf, objectOf } = storedFieldValidators

const VALUE_CHECKS = {
  queue: {
    settings: objectOf({
      tags: listOf(isText),
      leaseMs: isWhole,
      attemptsMax: isWhole,
      backoffMs: listOf(isWhole),
      order: optional(oneOf('key')),
      deleteDone: optional(isFlag),
      deadLetter: orNull(isText),
      deadLetterExpired: optional(isFlag),
    }),
    createdAt: isWhole,
  },
  place: { nextOffset: isWhole },
  block: {
    runs: listOf(
      objectOf({
        offset: isWhole,
        count: isWhole,
        state: oneOf('ready', 'leased', 'waiting', 'dead'),
        attempts: isWhole,
        lease: orNull(isText),
        timer: orNull(isText),
        timerMs: isWhole,
        reason: orNull(isText),
        keyHash: optional(isWhole),
      }),
    ),
  },
} satisfies Record<string, StoredFieldValidators>

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true })
const NUMBER = /^\d{1,15}$/

export const queueRecordCodec = {
  encode(record: QueueRecord): StoredRecord {
    return { key: encoder.encode(keyOf(record)), value: valueOf(record) }
  },

  /** Decodes a stored record. Throws `UnreadableRecordError` if its key or value is invalid. */
  decode({ key, value }: StoredRecord): QueueRecord {
    const names = key === null ? [] : decoder.decode(key).split('/')
    const [kind, topicId, queue, ...numbers] = names
    if (topicId === undefined || !isTopicId(topicId) || queue === undefined || !isValidResourceName(queue)) {
      throw new UnreadableRecordError('the key contains no queue name')
    }
    if (!numbers.every((number) => NUMBER.test(number)))
      throw new UnreadableRecordError('the key contains no valid position')
    const [partition, block] = numbers.map(Number)
    if (kind === 'queue' && numbers.length === 0) {
      if (value === null) return { kind: 'queue-removed', topicId, queue }
      const { settings, createdAt } = parseValue<QueueSettingsRecord>(kind, value)
      return { kind, topicId, queue, settings: { ...OPTIONAL_SETTING_DEFAULTS, ...settings }, createdAt }
    }
    if (kind === 'place' && numbers.length === 1) {
      if (value === null) return { kind: 'place-removed', topicId, queue, partition }
      return { kind, topicId, queue, partition, ...parseValue<QueuePositionRecord>(kind, value) }
    }
    if (kind === 'block' && numbers.length === 2) {
      if (value === null) return { kind: 'block-removed', topicId, queue, partition, block }
      const { runs } = parseValue<QueueBlockRecord>(kind, value)
      if (!areWithin(runs, block)) throw new UnreadableRecordError('the offset ranges do not match their block')
      return { kind, topicId, queue, partition, block, runs }
    }
    throw new UnreadableRecordError(`key ${JSON.stringify(names.join('/'))} is not known to this version`)
  },
}

function keyOf(record: QueueRecord): string {
  const name = `${record.topicId}/${record.queue}`
  switch (record.kind) {
    case 'queue':
    case 'queue-removed':
      return `queue/${name}`
    case 'place':
    case 'place-removed':
      return `place/${name}/${record.partition}`
    case 'block':
    case 'block-removed':
      return `block/${name}/${record.partition}/${record.block}`
  }
}

function valueOf(record: QueueRecord): Uint8Array | null {
  switch (record.kind) {
    case 'queue-removed':
    case 'place-removed':
    case 'block-removed':
      return null
    case 'queue':
      return encoder.encode(JSON.stringify({ settings: storedSettings(record.settings), createdAt: record.createdAt }))
    case 'place':
      return encoder.encode(JSON.stringify({ nextOffset: record.nextOffset }))
    case 'block':
      return encoder.encode(JSON.stringify({ runs: record.runs }))
  }
}

const OPTIONAL_SETTING_DEFAULTS = { order: 'none', deleteDone: false, deadLetterExpired: false } as const

/**
 * Omits newer settings that have their default values, so that brokers at an earlier feature level can read the record.
 */
function storedSettings({ order, deleteDone, deadLetterExpired, ...settings }: QueueSettings): object {
  return {
    ...settings,
    ...(order === 'none' ? null : { order }),
    ...(deleteDone ? { deleteDone } : null),
    ...(deadLetterExpired ? { deadLetterExpired } : null),
  }
}

function areWithin(runs: readonly UnacknowledgedRun[], block: number): boolean {
  let end = block * OFFSETS_PER_QUEUE_BLOCK
  const blockEnd = end + OFFSETS_PER_QUEUE_BLOCK
  for (const { offset, count } of runs) {
    if (offset < end || count === 0) return false
    end = offset + count
  }
  return end <= blockEnd
}

type KeyFields = 'kind' | 'topicId' | 'queue' | 'partition' | 'block'

function parseValue<Rec>(kind: keyof typeof VALUE_CHECKS, bytes: Uint8Array): Omit<Rec, KeyFields> {
  return parseStoredJson(kind, bytes, VALUE_CHECKS[kind]) as Omit<Rec, KeyFields>
}
