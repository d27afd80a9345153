// OpenAPI definitions of the query parameters and headers of the record routes. See data-operations.ts.

import { z } from '@hono/zod-openapi'
import { limits } from '../../src/core/base/index.ts'
import {
  CSV_DELIMITER_NAMES,
  CSV_HEADER_LINE_MAX,
  CursorTextSchema,
  durationTextSchema,
  ResponseCursorSchema,
  sizeTextSchema,
  PartitionStartPositionSchema,
  StartPositionTextSchema,
  TagListTextSchema,
  AbsoluteTimeTextSchema,
  TimestampSchema,
  UntilPositionSchema,
  PartitionNumberSchema,
} from '../../src/edge/wire/index.ts'
import { UNACKNOWLEDGED_STATES } from '../../src/edge/api/queues/index.ts'
import type { QueryParameter } from '../../src/edge/http/index.ts'

const Tag = z.string().min(1).max(limits.TAG_BYTES_MAX)
const Wait = durationTextSchema(limits.FETCH_WAIT_MS_MAX)
const Size = sizeTextSchema(limits.FETCH_BYTES_MAX)
const UINT32_MAX = 0xffff_ffff

export const produceAckParameters: readonly QueryParameter[] = [
  {
    name: 'acks',
    about: 'Acknowledgement to wait for: `all` for every in-sync replica, `1` for the leader only, `0` for none.',
    shape: z.enum(['all', '1', '0']).default('all'),
  },
  {
    name: 'timeout',
    about:
      'How long to wait for the acknowledgement, such as 30s. After this time the request fails with ' +
      '`outcome-unknown`.',
    shape: durationTextSchema(limits.PRODUCE_TIMEOUT_MS_MAX),
  },
  {
    name: 'transaction',
    about: 'Transaction id from `POST /v1/transactions`. The records become visible when the transaction commits.',
    shape: z.string(),
  },
]

export const delayedDeliveryParameters: readonly QueryParameter[] = [
  {
    name: 'delay',
    about:
      'Deliver the records after this delay, such as 10m (at most one year). JSON records can set `delayMs` ' +
      'instead.',
    shape: durationTextSchema(limits.SCHEDULE_MS_MAX),
  },
  {
    name: 'at',
    about: 'Deliver the records at this time, such as @2026-12-24T08:00:00Z. JSON records can set `deliverAt` instead.',
    shape: AbsoluteTimeTextSchema,
  },
  {
    name: 'scheduleId',
    about:
      'Client-chosen id for a single delayed record. If a record with this id is still waiting for delivery, ' +
      'the new record replaces it. After delivery, the id cannot be reused for one day. The id is released ' +
      `sooner if ${limits.SCHEDULED_ENDED_MAX} more records with a \`scheduleId\` are delivered.`,
    shape: z.string().regex(/^[A-Za-z0-9._-]{1,249}$/),
  },
]

export const recordFieldParameters: readonly QueryParameter[] = [
  {
    name: 'ttl',
    about:
      'Time to live of the records, such as 10m, counted from when they are appended. Expired records are not ' +
      'returned to consumers. JSON records can set `ttlMs` instead.',
    shape: durationTextSchema(limits.TTL_MS_MAX, 1),
  },
  {
    name: 'key',
    about: 'Key of the record. Not allowed if the body contains record objects, which have their own `key` field.',
    shape: z.string(),
  },
  {
    name: 'tags',
    about:
      'Comma-separated tags of the record. Not allowed if the body contains record objects, which have their own ' +
      '`tags` field.',
    shape: TagListTextSchema,
  },
  {
    name: 'tag',
    about:
      'A tag to attach to the record. The tag may contain commas. Repeat the parameter for more tags. Not allowed ' +
      'if the body contains record objects.',
    shape: z.array(Tag).min(1).max(limits.BATCH_TAGS_MAX),
  },
  {
    name: 'timestamp',
    about: 'Timestamp of the record in Unix milliseconds. Not allowed if the body contains record objects.',
    shape: TimestampSchema,
  },
  {
    name: 'tombstone',
    about:
      'Produce a tombstone (a record without a value) for the key in the `key` parameter. In a compacted ' +
      'topic, the tombstone deletes that key. The body must be empty.',
    shape: z.boolean(),
  },
  {
    name: 'format',
    about:
      'How to read the body. `value`: JSON that becomes the record value. `record`: record objects with fields such ' +
      'as `key` and `value`. `raw`: bytes that are stored exactly. `csv`: one JSON object per row, with the field ' +
      'names from the header row. Defaults to `record` for `application/json`, to `value` for ' +
      '`application/x-ndjson` and types that end in `+json`, and to `raw` for other types.',
    shape: z.enum(['value', 'record', 'raw', 'csv']),
  },
  {
    name: 'split',
    about:
      'Set to `lines` to stream the body and store each line as a record. Set to `array` to store each element of ' +
      'a JSON array as a record value.',
    shape: z.enum(['lines', 'array']),
  },
  {
    name: 'splitPointer',
    about: 'JSON Pointer to an array in a JSON body, such as /alerts. Each element is stored as a record value.',
    shape: z.string(),
  },
  {
    name: 'keyPointer',
    about: 'JSON Pointer that selects the record key from each value or CSV row, such as /user/id.',
    shape: z.string(),
  },
  { name: 'tagPointer', about: 'JSON Pointer that selects a tag from each value or CSV row.', shape: z.string() },
  {
    name: 'delimiter',
    about: 'Field delimiter for `format=csv`. By default, the broker detects it from the first rows.',
    shape: z.enum(CSV_DELIMITER_NAMES),
  },
  {
    name: 'headerLine',
    about:
      'Line number of the header row for `format=csv`. Earlier lines are skipped. By default, the broker skips ' +
      'blank lines and single-field title lines.',
    shape: z.int().min(1).max(CSV_HEADER_LINE_MAX),
  },
]

export const idempotencyKeyHeader: QueryParameter = {
  name: 'Idempotency-Key',
  about:
    'Unique key that makes the request safe to retry. A retry with the same key and body returns the original ' +
    'result, or completes an interrupted request, without duplicates.',
  shape: z.string().min(1).max(limits.IDEMPOTENCY_KEY_CHARS_MAX),
}

export const partitionProduceHeaders: readonly QueryParameter[] = [
  {
    name: 'If-Match',
    about:
      'Expected next offset of the partition, in quotes, such as "42". If the actual next offset differs, ' +
      'nothing is appended and the request fails with `offset-mismatch`.',
    shape: z.string().regex(/^"(0|[1-9][0-9]{0,15})"$/),
  },
  {
    name: 'Producer-Id',
    about: 'Producer id from `POST /v1/producers`. Send it together with `Producer-Epoch` and `Producer-Seq`.',
    shape: z.int().min(0).max(Number.MAX_SAFE_INTEGER),
  },
  {
    name: 'Producer-Epoch',
    about: 'Epoch of the producer. A higher epoch fences all lower epochs of the same producer id.',
    shape: z.int().min(0).max(UINT32_MAX),
  },
  {
    name: 'Producer-Seq',
    about:
      'Sequence number of the first record in the request. The broker uses it to detect duplicates and gaps in this ' +
      'partition.',
    shape: z.int().min(0).max(UINT32_MAX),
  },
]

const isolation: QueryParameter = {
  name: 'isolation',
  about:
    'Isolation level. With `committed`, reading stops before the first record of an open transaction. The ' +
    'response then marks the blocked partition with the `heldBy` field or the `Naru-Held-By` header. ' +
    'The records of a committed transaction can become visible in one partition slightly earlier than in ' +
    'another. With `uncommitted`, the response also includes records of open transactions, and aborted ' +
    'records that compaction or archiving has not removed yet.',
  shape: z.enum(['committed', 'uncommitted']).default('committed'),
}

export const fetchRangeParameters: readonly QueryParameter[] = [
  {
    name: 'cursor',
    about:
      'Position to resume from: the cursor of an earlier response, or partition.offset pairs joined by ' +
      'underscores. For example, `0.42_1.17` means offset 42 in partition 0 and offset 17 in partition 1. ' +
      'Cannot be combined with `from`.',
    shape: CursorTextSchema,
  },
  {
    name: 'from',
    about:
      'Start position. `earliest` starts at the oldest record, and `latest` reads only new records. A ' +
      'negative number such as `-10` starts at the last 10 records of each partition. A time such as ' +
      '`@2026-12-24T08:00:00Z` starts at that time. When reading one partition, an offset such as `42` is ' +
      'also allowed.',
    shape: StartPositionTextSchema.default('earliest'),
  },
  {
    name: 'until',
    about:
      'Position at which reading stops: `latest` for the current end of each partition, a time such as ' +
      '`@2026-12-24T08:00:00Z`, or a cursor from an earlier response.',
    shape: UntilPositionSchema,
  },
  {
    name: 'clamp',
    about:
      'If the start position is out of range, continue at the nearest record instead of failing. The response ' +
      'reports the new position in its `resets` field or `Naru-Resets` header.',
    shape: z.boolean().default(false),
  },
  {
    name: 'maxBytes',
    about:
      'Maximum size of the stored data to read, such as 1MiB. If the first record is larger than this size, ' +
      'the broker still returns that record.',
    shape: Size.default('1MiB'),
  },
  {
    name: 'minBytes',
    about: 'With `wait`, delay the response until this much data is available, such as 64KiB.',
    shape: Size,
  },
  { name: 'wait', about: 'How long to wait if no records are available (long polling), at most 60s.', shape: Wait },
  {
    name: 'replica',
    about:
      'Replica to read from. `nearest` prefers a replica on the broker that receives the request, or in the ' +
      'same rack. That replica may lag behind the leader, so the leader may have newer records even if the ' +
      'response has `caughtUp: true`. The `servedBy` field or the `Naru-Served-By` header identifies the ' +
      'broker that was read.',
    shape: z.enum(['leader', 'nearest']).default('leader'),
  },
  isolation,
]

export const recordFetchParameters: readonly QueryParameter[] = [
  ...fetchRangeParameters,
  {
    name: 'limit',
    about: 'Maximum number of records to return.',
    shape: z.int().min(1).max(limits.FETCH_RECORDS_MAX).default(limits.FETCH_RECORDS_DEFAULT),
  },
  {
    name: 'key',
    about: 'Return only records with this key. Repeat the parameter to match any of several keys.',
    shape: z.array(z.string()).min(1).max(limits.FILTER_KEYS_MAX),
  },
  {
    name: 'tags',
    about: 'Return only records that have at least one of these comma-separated tags.',
    shape: TagListTextSchema,
  },
  {
    name: 'tag',
    about:
      'Return only records with this tag, which may contain commas. Repeat the parameter to match any of ' +
      'several tags. If `tags` is also set, a record can match a tag from either parameter.',
    shape: z.array(Tag).min(1).max(limits.BATCH_TAGS_MAX),
  },
  {
    name: 'follow',
    about:
      'Keep the response open and stream new records as they arrive. Blank lines are keep-alives. Requires ' +
      '`Accept: application/x-ndjson`.',
    shape: z.boolean(),
  },
  {
    name: 'format',
    about:
      'Content of each line in an NDJSON response: the record value, or the complete record. Requires `Accept: ' +
      'application/x-ndjson`.',
    shape: z.enum(['value', 'record']).default('value'),
  },
  {
    name: 'preview',
    about:
      'Truncate values larger than this size (at most 64KiB). Such a record has `valuePreview` and ' +
      '`valueBytes` instead of `value`. Get the full value with `GET ' +
      '/v1/topics/{topic}/partitions/{partition}/records/{offset}`.',
    shape: Size,
  },
]

/** Adapts `query` for a single-partition route, on which `from` can also be a plain offset. */
export function toPartitionRouteParameters(query: readonly QueryParameter[]): readonly QueryParameter[] {
  return query.map((one) =>
    one.name === 'from' ? { ...one, shape: PartitionStartPositionSchema.default('earliest') } : one,
  )
}

export const searchParameters: readonly QueryParameter[] = [
  { name: 'key', about: 'Match records with exactly this key.', shape: z.string() },
  { name: 'contains', about: 'Match records whose stored value contains this text.', shape: z.string().min(1) },
  {
    name: 'pointer',
    about:
      'JSON Pointer to a field in JSON values, such as /user/id. Records match if that field has the value in ' +
      '`equals`.',
    shape: z.string(),
  },
  {
    name: 'equals',
    about:
      'Value to compare with the JSON field that the `pointer` parameter selects. Write a string without ' +
      'quotes, such as `alice`. Write any other value as JSON, such as `42` or `true`.',
    shape: z.string(),
  },
  {
    name: 'limit',
    about: 'Maximum number of matching records to return.',
    shape: z.int().min(1).max(10_000).default(100),
  },
  ...recordFetchParameters.filter(({ name }) =>
    ['cursor', 'from', 'until', 'isolation', 'tags', 'tag', 'preview'].includes(name),
  ),
]

export const eventStreamParameters: readonly QueryParameter[] = [
  ...fetchRangeParameters.filter(({ name }) => ['cursor', 'from', 'replica', 'isolation'].includes(name)),
  {
    name: 'lastEventId',
    about:
      'Alternative to the `Last-Event-ID` header for EventSource polyfills that cannot set headers. An empty value ' +
      'is ignored.',
    shape: z.union([CursorTextSchema, z.literal('')]),
  },
  { name: '_', about: 'Ignored. EventSource polyfills add this parameter to bypass caches.', shape: z.string() },
  ...recordFetchParameters.filter(({ name }) => ['key', 'tags', 'tag'].includes(name)),
]

export const eventStreamHeaders: readonly QueryParameter[] = [
  {
    name: 'Last-Event-ID',
    about: 'Id of the last event received. Browsers send it when they reconnect. It overrides `cursor` and `from`.',
    shape: CursorTextSchema,
  },
]

export const groupPollParameters: readonly QueryParameter[] = [
  {
    name: 'commit',
    about:
      'Cursor from an earlier poll. Commits the offsets of all records up to that cursor. An empty or outdated ' +
      'cursor commits nothing.',
    shape: z.literal('').or(ResponseCursorSchema),
  },
  {
    name: 'generation',
    about: 'Expected generation of the member. If the current generation differs, the request fails with `fenced`.',
    shape: z.int().min(0).max(Number.MAX_SAFE_INTEGER),
  },
  {
    name: 'transaction',
    about:
      'Id of the open transaction in which the client processes the records. If that transaction ' +
      'contains pending offset commits, the poll starts at those offsets. ' +
      'Cannot be combined with `commit`.',
    shape: z.string(),
  },
  ...recordFetchParameters.filter(({ name }) => ['limit', 'maxBytes', 'wait', 'isolation', 'format'].includes(name)),
]

const queueSizeParameters: readonly QueryParameter[] = recordFetchParameters.filter(({ name }) => name === 'maxBytes')

export const queueReceiveParameters: readonly QueryParameter[] = [
  {
    name: 'limit',
    about: 'Maximum number of records to receive.',
    shape: z.int().min(1).max(limits.QUEUE_RECORDS_MAX).default(1),
  },
  {
    name: 'lease',
    about:
      'How long the records stay leased to this receiver, at least 1s. Defaults to the `leaseMs` setting of ' +
      'the queue.',
    shape: durationTextSchema(limits.QUEUE_LEASE_MS_MAX, limits.QUEUE_LEASE_MS_MIN),
  },
  {
    name: 'ack',
    about: '`later` leases the records until you acknowledge them. `now` acknowledges them on delivery (at most once).',
    shape: z.enum(['later', 'now']).default('later'),
  },
  ...recordFetchParameters.filter(({ name }) => name === 'wait'),
  ...queueSizeParameters,
]

export const queuePeekParameters: readonly QueryParameter[] = [
  { name: 'state', about: 'State of the records to return.', shape: z.enum(UNACKNOWLEDGED_STATES).default('dead') },
  { name: 'partition', about: 'Return only records of this partition.', shape: PartitionNumberSchema },
  {
    name: 'offset',
    about: 'Return only records at or after this offset. Use it with `partition` to get one record or the next page.',
    shape: z.int().min(0).max(Number.MAX_SAFE_INTEGER),
  },
  {
    name: 'limit',
    about: 'Maximum number of records to return.',
    shape: z.int().min(1).max(limits.QUEUE_RECORDS_MAX).default(100),
  },
  ...queueSizeParameters,
]
