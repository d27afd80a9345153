// The records of `__queues`, stored as JSON under readable keys. Each record holds the full state of its key and is
// independent of the order of other keys, apart from a patch, so the topic can be compacted.
//
//   queue/<topic id>/<queue>                     the settings, and the credentials for push requests
//   totals/<topic id>/<queue>                    the numbers of completed, failed and lost records
//   place/<topic id>/<queue>/<partition>         the queue's position and deferred keys in the partition
//   block/<topic id>/<queue>/<partition>/<n>     the unacknowledged records among the 64 offsets from n × 64
//   patch/<topic id>/<queue>/<partition>/<n>     the changes to that block since it was stored (see block-patches.ts)
//   evicted/<topic id>/<queue>/<partition>/<n>   the evicted dead records among the 1,024 offsets from n × 1,024
//   cancelled/<topic id>/<queue>/<partition>/<n> the cancelled records among the same offsets
//   endings/<topic id>/<queue>/<partition>       the jobs that have left without an acknowledgement
//   ended/<topic id>/<queue>/<partition>/<n>     the scattered ones among the 1,024 offsets from n × 1,024
//   removals/<topic id>/<queue>                  the latest losses, expiries and purges
//   reserved/<topic id>/<queue>                  the jobs that are held for the successor of the queue
//   seen/<topic id>/<queue>/<partition>/<offset> the newest delayed job that the cancellation of a job has seen
//   served/<topic id>/<queue>/<key hash>         the time of a key's latest delivery under a low rate limit
//
// Names never contain a slash. A record without a value is a tombstone. An unknown field was written by a newer version
// and makes the record unreadable.

import { type Infer, isTopicId, isValidResourceName, schema, type TopicId } from '../../../../foundation/base/index.ts'
import { type StoredRecord, parseStoredJson, UnreadableRecordError } from '../../../../foundation/machine/index.ts'
import { isEndingRange } from './ending-ranges.ts'
import { isBitmapPage, type BitmapKind } from './offset-bitmap.ts'
import { PUSH_SETTINGS, type PushCredentials } from './push-settings.ts'
import { storedSettings, storedSettingsSchema, withDefaults } from './setting-table.ts'
import { QUEUE_SETTINGS, type QueueSettings } from './settings.ts'
import { type QueueTotals, QUEUE_TOTALS_SCHEMA } from './totals.ts'
import { PACKED_BLOCK_SCHEMA, packRuns, unpackRuns } from './packed-runs.ts'
import { RUN_SCHEMA, type UnacknowledgedOffsetRange } from './unacknowledged-record.ts'
import { REMOVAL_HISTORY_SCHEMA, type RemovalHistory } from './removals.ts'
import { type BlockMask, isBlockMask, isWithinMask } from './block-patches.ts'
import { ENDING_PAGE_SCHEMA, type EndingPage, hasKnownKinds } from './ending-pages.ts'

export type { UnacknowledgedOffsetRange, UnacknowledgedRecord } from './unacknowledged-record.ts'

const { isCount, isString, listOf, nullable, oneOf, optional, strictObject } = schema

/** Number of offsets per block. It is small, because an acknowledgement rewrites the entire block. */
export const OFFSETS_PER_QUEUE_BLOCK = 64

const PUSH_SCHEMA = {
  url: isString,
  ...storedSettingsSchema(PUSH_SETTINGS),
  headerNames: listOf(isString),
  setBy: optional(isString),
  pauseReason: optional(isString),
}

const isRotatedSecret = strictObject({ secret: isString, expiresAt: isCount })

const PUSH_CREDENTIALS_SCHEMA = {
  secret: isString,
  previous: nullable(isRotatedSecret),
  earlier: optional(listOf(isRotatedSecret)),
  headers: listOf(strictObject({ name: isString, value: isString })),
}

const isOffsetList = listOf(strictObject({ partition: isCount, offset: isCount }))

const REQUEST_MARK_SCHEMA = {
  mark: isString,
  /** The id of the request's bulk operation, and the number of records that it has changed. A purge has none. */
  operation: optional(
    strictObject({
      id: isString,
      count: isCount,
      /** Number of records that a redrive has left dead, because their TTL has ended. */
      expired: optional(isCount),
      /** The offsets that the operation has skipped or not reached. Present once it has needed its request to end. */
      left: optional(listOf(strictObject({ partition: isCount, from: isCount, until: isCount }))),
    }),
  ),
}

/** Identifies a purge or a bulk operation whose retry must change nothing. */
export type RequestMark = Infer<typeof REQUEST_MARK_SCHEMA>

const QUEUE_SCHEMA = {
  settings: strictObject({ ...storedSettingsSchema(QUEUE_SETTINGS), push: optional(strictObject(PUSH_SCHEMA)) }),
  createdAt: isCount,
  isPurging: optional(oneOf(true)),
  requestMarks: optional(listOf(strictObject(REQUEST_MARK_SCHEMA))),
  isReordering: optional(oneOf(true)),
  compactedEnds: optional(isOffsetList),
  unknownStarts: optional(listOf(isCount)),
  skippedBefore: optional(isCount),
  ratesSince: optional(isCount),
  constantTags: optional(listOf(isString)),
  omitsTags: optional(oneOf(true)),
  pushCredentials: optional(strictObject(PUSH_CREDENTIALS_SCHEMA)),
}

export interface QueueId {
  readonly topicId: TopicId
  readonly queue: string
}

export interface QueueSettingsRecord extends QueueId {
  readonly kind: 'queue'
  readonly settings: QueueSettings
  readonly createdAt: number
  /** Present while a purge has not removed all tracked records. Stored from feature level 7. */
  readonly isPurging?: true
  /** The marks of the latest purges and bulk operations, each oldest first. Stored from feature level 16. */
  readonly requestMarks?: readonly RequestMark[]
  /** Present after a change to key order, until every tracked record has its key. Stored from feature level 9. */
  readonly isReordering?: true
  /** How far the topic was compacted when the queue was created. Those gaps are no losses. Stored from feature level 9. */
  readonly compactedEnds?: readonly { readonly partition: number; readonly offset: number }[] | undefined
  /** The partitions whose finished jobs were unknown when the queue was created. Stored from feature level 10. */
  readonly unknownStarts?: readonly number[] | undefined
  /** Older records may have been skipped because of `from` or earlier tags. Stored from feature level 9. */
  readonly skippedBefore?: number
  /** Deliveries under a low rate before this time have no `ServedTimeRecord`. Stored from feature level 9. */
  readonly ratesSince?: number
  /** Once the tags have changed, those that the queue has always selected. Stored from feature level 13. */
  readonly constantTags?: readonly string[]
  /** Present if the queue has begun to push without `tags`, until a request states them. Stored from feature level 16. */
  readonly omitsTags?: true | undefined
  /**
   * Present if and only if `settings.push` is not null. A record that contains credentials is never returned by a fetch
   * (see fetch/push-credentials.ts).
   */
  readonly pushCredentials?: PushCredentials
}

const DEFERRED_KEY_SCHEMA = {
  keyHash: isCount,
  /**
   * The offset from which the queue must read this key's records again. The key's records between this offset and the
   * queue's position have not been delivered, although the queue stores no state for them.
   */
  offset: isCount,
  /**
   * Number of records with this key that the queue has skipped. Each record is counted at the time when it is skipped.
   */
  count: isCount,
}

/** A key with a long backlog. The queue skips its records for now and reads them again when they can be delivered. */
export type DeferredKey = Infer<typeof DEFERRED_KEY_SCHEMA>

const POSITION_SCHEMA = {
  nextOffset: isCount,
  deferred: optional(listOf(strictObject(DEFERRED_KEY_SCHEMA))),
  /** The epoch of the latest data loss for which the queue has been rewound. Stored from feature level 7 on. */
  lossEpoch: optional(isCount),
  /** The leader epoch of the record before `nextOffset`, which reveals a truncated log. Stored from feature level 8. */
  epoch: optional(isCount),
  /** See `QueuePartition.cancelledEpoch`. Stored from feature level 9. */
  cancelledEpoch: optional(isCount),
}

export interface QueuePositionRecord extends QueueId, Infer<typeof POSITION_SCHEMA> {
  readonly kind: 'place'
  readonly partition: number
}

const BLOCK_SCHEMA = {
  /** The block's ranges of consecutive offsets that have the same state, in ascending offset order. */
  runs: listOf(strictObject(RUN_SCHEMA)),
}

export interface QueueBlockRecord extends QueueId, Infer<typeof BLOCK_SCHEMA> {
  readonly kind: 'block'
  readonly partition: number
  readonly block: number
}

/** Replaces the offsets of `mask` in a block. Stored from feature level 9. */
interface BlockPatchRecord extends Omit<QueueBlockRecord, 'kind'> {
  readonly kind: 'patch'
  readonly mask: BlockMask
}

/** A page of `OffsetBitmap`, or its tombstone if `bits` is null. `evicted` needs feature level 8, and `cancelled` 9. */
export interface BitmapPageRecord extends QueueId {
  readonly kind: BitmapKind
  readonly partition: number
  readonly page: number
  readonly bits: string | null
}

/** An entry of `QueueState.servedAt`, or its tombstone if `at` is null. Stored from feature level 9. */
export interface ServedTimeRecord extends QueueId {
  readonly kind: 'served'
  readonly keyHash: number
  readonly at: number | null
}

const CANCELLED_JOB_SCHEMA = { idHash: isCount, sentAt: isCount, appendedAt: isCount }

/** Describes a job that was cancelled by its id, because cleanup may delete its record. Stored from feature level 12. */
type CancelledJob = Infer<typeof CANCELLED_JOB_SCHEMA>

/** An entry of `QueueState.cancellations`, or its tombstone if `until` is null. Stored from feature level 11. */
export interface SeenJobsRecord extends QueueId {
  readonly kind: 'seen'
  readonly job: string
  readonly until: number | null
  readonly cancelled?: CancelledJob | undefined
}

/** An entry of `Reservations`, or its tombstone if `starts` is null. Stored from feature level 9. */
export interface ReservationRecord extends QueueId {
  readonly kind: 'reserved'
  readonly starts: readonly { readonly partition: number; readonly offset: number }[] | null
}

const ENDINGS_SCHEMA = {
  ranges: listOf(isEndingRange),
  /** Below this offset, only a record with one of the `constantTags` is known to have been a job. */
  retaggedUntil: isCount,
  /** See `QueueState.stateLossEpoch`. Endings from another epoch may be incomplete. */
  stateLossEpoch: isCount,
}

/** See endings.ts. Stored from feature level 13. */
export type PartitionEndings = Infer<typeof ENDINGS_SCHEMA>

/** A page of exact endings, or its tombstone if `content` is null. Stored from feature level 14. */
export interface EndingPageRecord extends QueueId {
  readonly kind: 'ended'
  readonly partition: number
  readonly page: number
  readonly content: EndingPage | null
}

export type QueueRecord =
  | EndingPageRecord
  | (QueueId & { readonly kind: 'endings'; readonly partition: number; readonly endings: PartitionEndings | null })
  | ReservationRecord
  | ServedTimeRecord
  | SeenJobsRecord
  | (QueueId & { readonly kind: 'removals'; readonly history: RemovalHistory | null })
  | BitmapPageRecord
  | QueueSettingsRecord
  | QueuePositionRecord
  | QueueBlockRecord
  | BlockPatchRecord
  | (QueueId & { readonly kind: 'patch-removed'; readonly partition: number; readonly block: number })
  | (QueueId & { readonly kind: 'totals'; readonly totals: QueueTotals })
  | (QueueId & { readonly kind: 'queue-removed' })
  | (QueueId & { readonly kind: 'totals-removed' })
  | (QueueId & { readonly kind: 'place-removed'; readonly partition: number })
  | (QueueId & { readonly kind: 'block-removed'; readonly partition: number; readonly block: number })

/** Builds a position record. It has no `deferred` field if the list is empty. */
export function queuePositionRecord(
  { topicId, queue }: QueueId,
  partition: number,
  nextOffset: number,
  deferred: readonly DeferredKey[],
  epoch: number | undefined,
): QueuePositionRecord {
  return {
    kind: 'place',
    topicId,
    queue,
    partition,
    nextOffset,
    epoch,
    ...(deferred.length === 0 ? null : { deferred }),
  }
}

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true })
const PACKED_PREFIX = encoder.encode('{"packed"')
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
      const {
        settings,
        createdAt,
        isPurging,
        requestMarks,
        isReordering,
        compactedEnds,
        unknownStarts,
        skippedBefore,
        ratesSince,
        constantTags,
        omitsTags,
        pushCredentials,
      } = parseStoredJson(kind, value, QUEUE_SCHEMA)
      const { push: stored } = settings
      const push = stored && {
        url: stored.url,
        ...withDefaults(PUSH_SETTINGS, stored),
        headerNames: stored.headerNames,
        ...(stored.setBy !== undefined && { setBy: stored.setBy }),
        ...(stored.pauseReason !== undefined && { pauseReason: stored.pauseReason }),
      }
      const complete = { ...withDefaults(QUEUE_SETTINGS, settings), push: push ?? null }
      if ((complete.push === null) !== (pushCredentials === undefined))
        throw new UnreadableRecordError('the push settings and their credentials are not stored together')
      return {
        kind,
        topicId,
        queue,
        settings: complete,
        createdAt,
        ...(isPurging && { isPurging }),
        ...(requestMarks && { requestMarks }),
        ...(isReordering && { isReordering }),
        ...(compactedEnds && { compactedEnds }),
        ...(unknownStarts && { unknownStarts }),
        ...(skippedBefore !== undefined && { skippedBefore }),
        ...(ratesSince !== undefined && { ratesSince }),
        ...(constantTags && { constantTags }),
        ...(omitsTags && { omitsTags }),
        ...(pushCredentials && { pushCredentials }),
      }
    }
    if (kind === 'totals' && numbers.length === 0) {
      if (value === null) return { kind: 'totals-removed', topicId, queue }
      return { kind, topicId, queue, totals: parseStoredJson(kind, value, QUEUE_TOTALS_SCHEMA) }
    }
    if (kind === 'place' && numbers.length === 1) {
      if (value === null) return { kind: 'place-removed', topicId, queue, partition }
      return { kind, topicId, queue, partition, ...parseStoredJson(kind, value, POSITION_SCHEMA) }
    }
    if (kind === 'block' && numbers.length === 2) {
      if (value === null) return { kind: 'block-removed', topicId, queue, partition, block }
      const runs = PACKED_PREFIX.every((byte, i) => value[i] === byte)
        ? unpackRuns(parseStoredJson(kind, value, PACKED_BLOCK_SCHEMA))
        : parseStoredJson(kind, value, BLOCK_SCHEMA).runs
      if (!areWithin(runs, block)) throw new UnreadableRecordError('the offset ranges do not match their block')
      return { kind, topicId, queue, partition, block, runs }
    }
    if (kind === 'patch' && numbers.length === 2) {
      if (value === null) return { kind: 'patch-removed', topicId, queue, partition, block }
      const { mask, ...packed } = parseStoredJson(kind, value, { ...PACKED_BLOCK_SCHEMA, mask: isBlockMask })
      const runs = unpackRuns(packed)
      if (!areWithin(runs, block) || !isWithinMask(runs, mask))
        throw new UnreadableRecordError('the offset ranges do not match their patch')
      return { kind, topicId, queue, partition, block, runs, mask }
    }
    if (kind === 'endings' && numbers.length === 1)
      return { kind, topicId, queue, partition, endings: value && parseStoredJson(kind, value, ENDINGS_SCHEMA) }
    if (kind === 'ended' && numbers.length === 2) {
      const content = value && parseStoredJson(kind, value, ENDING_PAGE_SCHEMA)
      if (content !== null && !hasKnownKinds(content)) throw new UnreadableRecordError('an ending has no cause')
      return { kind, topicId, queue, partition, page: block, content }
    }
    if (kind === 'reserved' && numbers.length === 0)
      return { kind, topicId, queue, starts: value && parseStoredJson(kind, value, { starts: isOffsetList }).starts }
    if (kind === 'removals' && numbers.length === 0)
      return { kind, topicId, queue, history: value && parseStoredJson(kind, value, REMOVAL_HISTORY_SCHEMA) }
    if ((kind === 'evicted' || kind === 'cancelled') && numbers.length === 2) {
      const bits = value === null ? null : parseStoredJson(kind, value, { bits: isBitmapPage }).bits
      return { kind, topicId, queue, partition, page: block, bits }
    }
    if (kind === 'seen' && numbers.length === 2) {
      const fields = { until: isCount, cancelled: optional(strictObject(CANCELLED_JOB_SCHEMA)) }
      const { until = null, cancelled } = value === null ? {} : parseStoredJson(kind, value, fields)
      return { kind, topicId, queue, job: numbers.join('/'), until, ...(cancelled && { cancelled }) }
    }
    if (kind === 'served' && numbers.length === 1) {
      const at = value === null ? null : parseStoredJson(kind, value, { at: isCount }).at
      return { kind, topicId, queue, keyHash: Number(numbers[0]), at }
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
    case 'totals':
    case 'totals-removed':
      return `totals/${name}`
    case 'place':
    case 'place-removed':
      return `place/${name}/${record.partition}`
    case 'block':
    case 'block-removed':
      return `block/${name}/${record.partition}/${record.block}`
    case 'patch':
    case 'patch-removed':
      return `patch/${name}/${record.partition}/${record.block}`
    case 'endings':
      return `endings/${name}/${record.partition}`
    case 'seen':
      return `seen/${name}/${record.job}`
    case 'served':
      return `served/${name}/${record.keyHash}`
    case 'removals':
    case 'reserved':
      return `${record.kind}/${name}`
    case 'cancelled':
    case 'ended':
    case 'evicted':
      return `${record.kind}/${name}/${record.partition}/${record.page}`
  }
}

function valueOf(record: QueueRecord): Uint8Array | null {
  switch (record.kind) {
    case 'queue-removed':
    case 'totals-removed':
    case 'place-removed':
    case 'patch-removed':
    case 'block-removed':
      return null
    case 'patch': {
      const { packed, strings } = packRuns(record.runs)
      return encoder.encode(JSON.stringify({ packed, strings, mask: record.mask }))
    }
    case 'seen':
      return record.until === null
        ? null
        : encoder.encode(JSON.stringify({ until: record.until, cancelled: record.cancelled }))
    case 'served':
      return record.at === null ? null : encoder.encode(JSON.stringify({ at: record.at }))
    case 'reserved':
      return record.starts && encoder.encode(JSON.stringify({ starts: record.starts }))
    case 'endings':
      return record.endings && encoder.encode(JSON.stringify(record.endings))
    case 'ended':
      return record.content && encoder.encode(JSON.stringify(record.content))
    case 'removals':
      return record.history && encoder.encode(JSON.stringify(record.history))
    case 'cancelled':
    case 'evicted':
      return record.bits === null ? null : encoder.encode(JSON.stringify({ bits: record.bits }))
    case 'totals':
      return encoder.encode(JSON.stringify(record.totals))
    case 'queue': {
      const {
        settings,
        createdAt,
        isPurging,
        requestMarks,
        isReordering,
        compactedEnds,
        unknownStarts,
        skippedBefore,
        ratesSince,
        constantTags,
        omitsTags,
        pushCredentials,
      } = record
      return encoder.encode(
        JSON.stringify({
          settings: storedQueueSettings(settings),
          createdAt,
          isPurging,
          requestMarks,
          isReordering,
          compactedEnds,
          unknownStarts,
          skippedBefore,
          ratesSince,
          constantTags,
          omitsTags,
          pushCredentials,
        }),
      )
    }
    case 'place': {
      const { nextOffset, deferred, lossEpoch, epoch, cancelledEpoch } = record
      return encoder.encode(JSON.stringify({ nextOffset, deferred, lossEpoch, epoch, cancelledEpoch }))
    }
    case 'block':
      return encoder.encode(JSON.stringify(packRuns(record.runs)))
  }
}

function storedQueueSettings({ push, ...settings }: QueueSettings): object {
  const stored = storedSettings(QUEUE_SETTINGS, settings)
  if (push === null) return stored
  const { url, headerNames, setBy, pauseReason, ...rest } = push
  return { ...stored, push: { url, ...storedSettings(PUSH_SETTINGS, rest), headerNames, setBy, pauseReason } }
}

function areWithin(runs: readonly UnacknowledgedOffsetRange[], block: number): boolean {
  let end = block * OFFSETS_PER_QUEUE_BLOCK
  const blockEnd = end + OFFSETS_PER_QUEUE_BLOCK
  for (const { offset, count } of runs) {
    if (offset < end || count === 0) return false
    end = offset + count
  }
  return end <= blockEnd
}
