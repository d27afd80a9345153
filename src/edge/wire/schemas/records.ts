// API schemas for records, used to generate the OpenAPI document. They are never applied to records at run time,
// because record bodies have dedicated byte-level parsers and writers (see bodies/).

import { z } from '@hono/zod-openapi'
import { limits } from '../../../core/foundation/base/index.ts'
import { DEBOUNCE_ID_PATTERN } from '../bodies/debounce-id.ts'
import { TIMESTAMP_IN_SECONDS_MAX, TIMESTAMP_IN_SECONDS_MIN } from '../../../core/storage/record/index.ts'
import { BODY_WARNING_CODES } from '../body-report.ts'
import { CSV_DELIMITER_NAMES } from '../decoding/csv-layout.ts'
import { ProblemSchema } from './problem-schema.ts'
import { Base64TextSchema, ResourceNameSchema } from './text-patterns.ts'
import { PartitionNumberSchema, TopicNameSchema } from './topics.ts'

const OffsetSchema = z.int().min(0).max(Number.MAX_SAFE_INTEGER)
const Milliseconds = z.int().describe('Time in Unix milliseconds.')
/**
 * A record timestamp in milliseconds. The schema accepts two ranges and rejects the values between them, because such a
 * value is probably a current time in seconds.
 */
export const TimestampSchema = z.union([
  z
    .int()
    .min(0)
    .max(TIMESTAMP_IN_SECONDS_MIN - 1),
  z.int().min(TIMESTAMP_IN_SECONDS_MAX).max(limits.TIMESTAMP_MS_MAX),
])
const Headers = z.record(z.string(), z.string()).describe('Headers of the record, as string names and values.')
const Tags = z.array(z.string().min(1).max(limits.TAG_BYTES_MAX)).max(limits.BATCH_TAGS_MAX)

const Ttl = z.int().min(1).max(limits.TTL_MS_MAX)

/** Any JSON value. Without the refinement, `unknown` would be documented as an optional field. */
const Json = z.unknown().refine((value) => value !== undefined)

const commonFields = {
  key: z.string().nullish().describe('Key of the record. Records with the same key go to the same partition.'),
  keyBase64: Base64TextSchema.nullish().describe('Binary key of the record in base64. Use it instead of `key`.'),
  headers: Headers.nullish(),
  tags: Tags.nullish().describe(
    'Tags of the record. Consumers can ask the broker to filter by tag, which does not require parsing the record value.',
  ),
  timestamp: TimestampSchema.nullish().describe(
    'Application-defined timestamp in Unix milliseconds. It does not affect retention or ordering.',
  ),
  ttlMs: Ttl.nullish().describe(
    'Time to live in milliseconds, counted from when the record is appended. Expired records are not returned to ' +
      'consumers.',
  ),
  priority: z
    .int()
    .min(1)
    .max(limits.PRIORITY_LEVELS_MAX)
    .nullish()
    .describe(
      'Level of the job in a topic with `priorities`. 1 is the most urgent, and the default is the middle level.',
    ),
  attemptsMax: z
    .int()
    .min(1)
    .max(limits.QUEUE_ATTEMPTS_MAX)
    .nullish()
    .describe("Number of failed deliveries after which the job is dead. Defaults to the queue's `attemptsMax`."),
  backoffMs: z
    .array(z.int().min(0).max(limits.QUEUE_DELAY_MS_MAX))
    .min(1)
    .max(limits.QUEUE_BACKOFFS_MAX)
    .nullish()
    .describe("Redelivery delays of the job in milliseconds, which replace the queue's `backoffMs`."),
}

const delayFields = {
  delayMs: z
    .int()
    .min(0)
    .max(limits.SCHEDULE_MS_MAX)
    .nullish()
    .describe('Deliver the record to the topic after this many milliseconds.'),
  deliverAt: Milliseconds.min(0)
    .max(Number.MAX_SAFE_INTEGER)
    .nullish()
    .describe('Deliver the record to the topic at this time, in Unix milliseconds. Cannot be combined with `delayMs`.'),
  scheduleId: ResourceNameSchema.optional().describe(
    'Id to assign to a delayed record. Use this id to replace or cancel the record before delivery.',
  ),
  debounce: z
    .string()
    .regex(DEBOUNCE_ID_PATTERN)
    .nullish()
    .describe('Debounce id. The record replaces the pending record with this debounce id and restarts the delay.'),
  delayMaxMs: z
    .int()
    .min(0)
    .max(limits.SCHEDULE_MS_MAX)
    .nullish()
    .describe('With `debounce`, the longest time from the first replaced record to the delivery, in milliseconds.'),
}

const idempotencyKey = z
  .string()
  .min(1)
  .max(limits.IDEMPOTENCY_KEY_CHARS_MAX)
  .nullish()
  .describe(
    'The record is not stored if the topic has stored one with this key within its `idempotencyMs`. Cannot be combined ' +
      'with a delay, a transaction or a condition.',
  )

export const ProduceRecordSchema = produceRecordSchema('RecordIn', { ...commonFields, ...delayFields, idempotencyKey })
/**
 * A record without scheduling fields. It is used by operations that do not support delays, and by operations that set
 * one delay for the entire request.
 */
export const NonDelayedRecordSchema = produceRecordSchema('RecordNow', commonFields)

/**
 * A record of an atomic produce request. It cannot be an intersection with `RecordNow`, because that schema rejects
 * additional fields.
 */
export const ProduceRecordWithTopicSchema = produceRecordSchema('TopicRecord', {
  topic: TopicNameSchema,
  partition: PartitionNumberSchema.optional().describe(
    'Partition to write to. If omitted, the broker chooses it from the key.',
  ),
  ...commonFields,
})

function produceRecordSchema(name: string, members: z.ZodRawShape) {
  return z
    .union([
      z.strictObject({
        value: Json.describe('Value of the record: any JSON value, including null. It is stored as sent.'),
        ...members,
      }),
      z.strictObject({
        valueBase64: Base64TextSchema.describe('Binary value of the record in base64. Use it instead of `value`.'),
        ...members,
      }),
      z.strictObject({
        tombstone: z
          .literal(true)
          .describe(
            'Marks the record as a tombstone, which deletes its key from a compacted topic. A tombstone has no value.',
          ),
        ...members,
      }),
    ])
    .openapi(name, {
      description:
        'A record to produce. It has exactly one of `value`, `valueBase64` and `tombstone`. Other fields that are null count as absent.',
      not: { properties: { key: {}, keyBase64: {} }, required: ['key', 'keyBase64'] },
    })
}

export const ProduceBodySchema = z
  .union([
    z.strictObject({ records: z.array(ProduceRecordSchema).describe('The records to produce.') }),
    z.array(ProduceRecordSchema),
    ProduceRecordSchema,
  ])
  .openapi('ProduceBody')

export const PartitionResultSchema = z
  .object({
    partition: z.int().describe('Partition that the records were appended to.'),
    baseOffset: OffsetSchema.describe('Offset of the first appended record.'),
    lastOffset: OffsetSchema.describe('Offset of the last appended record.'),
    count: z.int().describe('Number of records appended to the partition.'),
    appendedAt: Milliseconds.describe('Time when the broker appended the records, in Unix milliseconds.'),
  })
  .openapi('PartitionResult')

/** The id and delivery time of a delayed record. */
export const DelayedRecordSchema = z.object({
  id: z
    .string()
    .describe('Id of the delayed record: the `scheduleId` from the producer, or an id that the broker generated.')
    .openapi({ example: 'reminder-17' }),
  topic: TopicNameSchema,
  deliverAt: Milliseconds.describe('Time when the record is due for delivery, in Unix milliseconds.'),
})

/** The fields of a produce response that are present if records have an `idempotencyKey`. */
export const deduplicationFields = {
  duplicates: z
    .int()
    .optional()
    .describe('Number of accepted records that repeated an `idempotencyKey` and were not stored again.'),
  records: z
    .array(
      z.object({
        record: z.int().describe('Index of the record in the request.'),
        partition: z.int().describe('Partition that contains the record.'),
        offset: OffsetSchema.describe('Offset of the record.'),
        appendedAt: Milliseconds.describe('Time when the broker appended the record, in Unix milliseconds.'),
        duplicate: z
          .boolean()
          .describe('Whether the key was already stored. The position is then that of the first record.'),
      }),
    )
    .optional()
    .describe('Position of each record that has an `idempotencyKey`. Absent for a streamed upload.'),
}

export const ProduceResponseSchema = z
  .object({
    topic: TopicNameSchema,
    count: z.int().describe('Number of records accepted.'),
    as: z
      .enum(['raw', 'json', 'records'])
      .describe(
        'How the broker interpreted the body: as raw bytes, as JSON record values, or as record objects with fields ' +
          'such as `key` and `value`.',
      ),
    created: z.literal(true).optional().describe('Present if this request created the topic.'),
    ...deduplicationFields,
    routing: z
      .string()
      .optional()
      .describe(
        'Identifies how the topic assigns records to partitions, for the parameter `routing`. ' +
          'Present if a JSON body has records with an `idempotencyKey`, or no records.',
      ),
    placement: z
      .object({
        batches: z
          .array(
            PartitionResultSchema.pick({ partition: true, baseOffset: true, appendedAt: true }).openapi('PlacedBatch'),
          )
          .describe('The batches that contain the records. The records of a batch have consecutive offsets.'),
        records: z.array(z.int()).describe('Index in `batches` for each record, in request order.'),
      })
      .optional()
      .describe(
        'Position of each record of a request with a `sendId`, unless records are delayed or have an `idempotencyKey`.',
      ),
    csv: z
      .object({
        delimiter: z.enum(CSV_DELIMITER_NAMES).describe('The field delimiter.'),
        headerLine: z.int().describe('Line number of the header row.'),
        skippedLines: z.array(z.int()).describe('Numbers of the lines before the header row that contain text.'),
      })
      .optional()
      .describe('How the broker read a CSV body.'),
    warnings: z
      .array(
        z.object({
          code: z
            .enum(BODY_WARNING_CODES)
            .describe(
              '`keyPointer` or `tagPointer` selected no value in some records, a CSV body had only a header row or one ' +
                'that looks like data, a CSV file was stored whole, or `If-None-Match` was ignored.',
            ),
          count: z.int().describe('Number of affected records.'),
          detail: z.string().describe('Explanation for people.'),
        }),
      )
      .optional()
      .describe('Present if the records were stored, but possibly not as intended.'),
    partitions: z
      .array(PartitionResultSchema)
      .optional()
      .describe('Offsets assigned in each partition. Omitted with `acks=0`.'),
    scheduled: z
      .array(DelayedRecordSchema)
      .optional()
      .describe('Id and delivery time of each delayed record, in request order.'),
    cursor: z.string().optional().describe('Position after the last stored record in each partition that was written.'),
  })
  .openapi('Produced')

export const StreamingProduceResponseLineSchema = z
  .union([
    PartitionResultSchema.extend({
      duplicate: z
        .literal(true)
        .optional()
        .describe('Present if the record repeated an `idempotencyKey` and was not stored again.'),
      firstRecord: z
        .int()
        .describe(
          'Zero-based index, within the streaming upload, of the first record that this result line reports on.',
        ),
    }),
    z.object({
      done: z.literal(true).describe('Marks the last line of a successful upload.'),
      ...ProduceResponseSchema.shape,
    }),
    z.object({ problem: ProblemSchema }),
  ])
  .openapi('ProducedLine', {
    description:
      'One line of the NDJSON response to a streaming upload. The last line has a `done` field on success or a ' +
      '`problem` field on failure.',
  })

export const FetchedRecordSchema = z
  .object({
    topic: TopicNameSchema.optional().describe(
      'Topic of the record. Present when the request reads more than one topic.',
    ),
    partition: z.int().describe('Partition of the record.'),
    offset: OffsetSchema.describe('Offset of the record in its partition.'),
    timestamp: Milliseconds.describe(
      'Timestamp of the record in Unix milliseconds: the value set by the producer, or else the time when the ' +
        'broker received it.',
    ),
    appendedAt: Milliseconds.describe('Time when the broker appended the record, in Unix milliseconds.'),
    key: z.string().optional().describe('Key of the record, if it has one that is valid UTF-8.'),
    keyBase64: Base64TextSchema.optional().describe('Key of the record in base64, if it is binary.'),
    value: z.unknown().optional().describe('Value of the record, if it is JSON or text.'),
    valueBase64: Base64TextSchema.optional().describe('Value of the record in base64, if it is binary.'),
    valueBytes: z
      .int()
      .optional()
      .describe(
        'Full size of the value in bytes. Present if the value was truncated because of the `preview` parameter.',
      ),
    valuePreview: z
      .string()
      .optional()
      .describe(
        'First part of a value that was truncated because of the `preview` parameter. For a JSON value, this field ' +
          'holds the start of the JSON text.',
      ),
    valuePreviewBase64: Base64TextSchema.optional().describe(
      'Base64-encoded first part of a binary value that was truncated because of the `preview` parameter.',
    ),
    tombstone: z.literal(true).optional().describe('Present if the record is a tombstone, which has no value.'),
    headers: Headers.optional(),
    tags: Tags.optional().describe('Tags of the record.'),
    ttlMs: Ttl.optional().describe('Time to live in milliseconds, counted from when the record is appended.'),
  })
  .openapi('Record')

const SearchProgressSchema = z.object({
  matches: z.int().describe('Number of matching records found so far.'),
  scannedRecords: z.int().describe('Number of records scanned so far.'),
  leftRecords: z.int().describe('Number of records that remain to be searched.'),
  scannedBytes: z.int().describe('Number of bytes scanned so far.'),
  cursor: z.string().describe('Position from which to continue the search.'),
})

export const SearchResponseLineSchema = z
  .union([
    FetchedRecordSchema,
    z.object({ progress: SearchProgressSchema.describe('Progress of a search that is still running.') }),
    z.object({
      done: SearchProgressSchema.extend({
        isComplete: z
          .boolean()
          .describe(
            'True if the search reached the end. If false, continue the search by repeating the request with the returned' +
              ' `cursor`.',
          ),
        includesExpired: z.literal(true).optional().describe('Present if expired records were searched too.'),
      }).describe('Final totals of the search request.'),
    }),
    z.object({ problem: ProblemSchema }),
  ])
  .openapi('SearchLine', {
    description:
      'One line of a search response: a matching record or a progress report. The last line has a `done` field on ' +
      'success or a `problem` field on failure.',
  })

/**
 * The fields of an offset reset. If the requested records are unavailable, a reset reports the offset at which reading
 * continues.
 */
export const offsetResetFields = {
  topic: TopicNameSchema.describe('Topic whose position was reset.'),
  partition: z
    .int()
    .nullable()
    .describe('Partition whose position was reset. Null if the reset applies to the entire topic.'),
  from: OffsetSchema.nullable().describe(
    'Offset that the consumer requested but could not read. Null if the reset applies to the entire topic.',
  ),
  to: OffsetSchema.nullable().describe(
    'Offset at which reading continues. Null if the reset applies to the entire topic.',
  ),
  reason: z
    .enum(['below-log-start', 'beyond-end', 'diverged', 'damaged', 'topic-recreated'])
    .describe('Error code that explains why the requested offset could not be read.'),
}

export const OffsetResetListSchema = z
  .array(z.strictObject(offsetResetFields))
  .min(1)
  .describe(
    'Offset resets. If a requested offset is unavailable, the broker moves the read position to the nearest readable record. ' +
      'Each reset is reported once. Unfinished jobs that remain within its range are still returned.',
  )

export const SearchTruncated = z
  .boolean()
  .optional()
  .describe('True if `from=last:N` stopped at its limit or skipped corrupt records, so matches may be missing.')

export const FetchResponseSchema = z
  .object({
    records: z.array(FetchedRecordSchema).describe('The fetched records, in offset order within each partition.'),
    cursor: z.string().describe('Position after the returned records. Pass it as `cursor` in the next fetch.'),
    caughtUp: z
      .boolean()
      .describe(
        'True if the response reaches the end of the readable records, or the end position given in the `until` ' +
          'parameter. It can be true while an open transaction blocks further records in a partition. In that case, ' +
          'the `heldBy` field of that partition is set.',
      ),
    searchTruncated: SearchTruncated,
    before: z
      .string()
      .nullable()
      .optional()
      .describe(
        'Present if the request has `from=last:N` and `until`. Pass it as `until` to get the next older page. Null if ' +
          'there are no older records.',
      ),
    until: z
      .string()
      .optional()
      .describe(
        'Present with `before` if the page has ended early. Fetch with `cursor` and this `until` until `caughtUp` is ' +
          'true, to get the rest of the page.',
      ),
    stateComplete: z
      .boolean()
      .optional()
      .describe(
        'Present while a fetch that began with `from=state` reads the state. If true, this response completes the ' +
          'state, and `cursor` leads to the changes.',
      ),
    partitions: z
      .array(
        z.object({
          topic: TopicNameSchema.optional(),
          partition: z.int().describe('Partition number, starting at 0.'),
          nextOffset: OffsetSchema.describe('Offset of the next record to read.'),
          highWatermark: OffsetSchema.describe('Offset after the last committed record of the partition.'),
          logStartOffset: OffsetSchema.describe('Offset of the oldest retained record.'),
          servedBy: z
            .int()
            .optional()
            .describe('Id of the broker whose replica was read. Present with `replica=nearest`.'),
          heldBy: z
            .literal('transaction')
            .optional()
            .describe(
              'Present if an open transaction blocks the partition. Consumers cannot read past the first record of ' +
                'that transaction until it commits or aborts.',
            ),
          problem: ProblemSchema.optional(),
        }),
      )
      .describe('Position in each partition that was read.'),
    resets: OffsetResetListSchema.optional(),
  })
  .openapi('Fetched')

export const ProducerIdResponseSchema = z
  .object({
    producerId: z.int().describe('Value for the `Producer-Id` header.'),
    producerEpoch: z.int().describe('Value for the `Producer-Epoch` header.'),
  })
  .openapi('Producer', {
    description:
      'Identity of an idempotent producer. Send it in the `Producer-Id` and `Producer-Epoch` headers, together with ' +
      '`Producer-Seq`.',
  })
