// OpenAPI definitions of the record routes. Their query parameters are defined next to the handlers.

import { z } from '@hono/zod-openapi'
import {
  CLOUD_EVENT_BATCH_MEDIA_TYPE,
  FetchResponseSchema,
  type ProblemCode,
  ProduceBodySchema,
  StreamingProduceResponseLineSchema,
  ProduceResponseSchema,
  SearchResponseLineSchema,
  PartitionReadStartSchema,
  PartitionStartPositionSchema,
  GroupPollResponseSchema,
  QueueReceiveRequestSchema,
  UnacknowledgedRecordsSchema,
  QueueReceiveResponseSchema,
  AtomicProduceResponseSchema,
  AtomicProduceRequestSchema,
} from '../../../src/edge/wire/index.ts'
import { ServerSentEventSchema } from '../../../src/edge/frontends/subscriptions/index.ts'
import { POLL_QUERY } from '../../../src/edge/frontends/api/groups/index.ts'
import {
  ADD_JOBS_QUERY,
  AddedJobsSchema,
  PEEK_QUERY,
  RECEIVE_QUERY,
} from '../../../src/edge/frontends/api/queues/index.ts'
import { WebhookDeliverySchema } from '../../../src/edge/frontends/api/webhooks/index.ts'
import { ATOMIC_PRODUCE_QUERY } from '../../../src/edge/frontends/api/transactions/index.ts'
import {
  BATCH_FETCH_QUERY,
  BATCH_PRODUCE_QUERY,
  FETCH_QUERY,
  KEY_APPEND_QUERY,
  KEY_DELETE_QUERY,
  KEY_LIST_QUERY,
  KEY_PUT_QUERY,
  KEY_READ_QUERY,
  RecordKeyListSchema,
  PRODUCE_QUERY,
  SEARCH_QUERY,
  STREAM_QUERY,
  TOPICS_QUERY,
} from '../../../src/edge/frontends/api/records/index.ts'
import {
  eventStreamHeaders,
  idempotencyKeyHeader,
  keyConditionHeaders,
  partitionProduceHeaders,
  receiverHeader,
} from './data-headers.ts'
import { listQueryParameters, type QueryParameter } from '../../../src/edge/http/index.ts'
import type { DataOperationId } from '../../../src/edge/server/index.ts'

export interface DataOperation {
  readonly tag: string
  readonly summary: string
  readonly query: readonly QueryParameter[]
  readonly headers: readonly QueryParameter[]
  /** Request body schemas by media type. */
  readonly bodies?: Readonly<Record<string, z.ZodType>>
  readonly isBodyOptional?: boolean
  readonly answers: Readonly<Record<number, { about: string; content: Readonly<Record<string, z.ZodType>> }>>
  readonly problems: readonly ProblemCode[]
}

const Binary = z.string().openapi({ type: 'string', format: 'binary' })
const Lines = z.string().openapi({
  description:
    'Newline-delimited JSON. Each line is a record value. With the query parameter `format=record`, each ' +
    'line is a complete record instead.',
})
const Line = z.unknown().openapi({
  description: 'One line of newline-delimited JSON: a record value, or a complete record with `format=record`.',
})
const CloudEvents = z.array(z.record(z.string(), z.unknown())).openapi({
  description: 'The records as CloudEvents in the JSON batch format. The cursor is in the `Naru-Cursor` header.',
})
/** On a single-partition route, `from` can also be a plain offset. */
const partitionReadStart = { ...FETCH_QUERY.from, shape: PartitionReadStartSchema.default('earliest') }
const partitionStart = { ...BATCH_FETCH_QUERY.from, shape: PartitionStartPositionSchema.default('earliest') }
const produceBodies = {
  'application/json': ProduceBodySchema,
  'application/x-ndjson': Lines,
  'application/octet-stream': Binary,
}

const acceptedResponse = {
  about: 'The batches were accepted with `acks=0` and may not be stored yet.',
  content: { 'application/json': ProduceResponseSchema },
}
const produceResponses = {
  200: {
    about: 'The records were stored.',
    content: { 'application/json': ProduceResponseSchema, 'application/x-ndjson': StreamingProduceResponseLineSchema },
  },
  202: {
    about: 'The records were scheduled for later delivery, or accepted with `acks=0` and may not be stored yet.',
    content: { 'application/json': ProduceResponseSchema },
  },
}

const produceProblems: readonly ProblemCode[] = [
  'malformed',
  'unknown-parameter',
  'internal-topic',
  'unknown-topic',
  'unknown-partition',
  'upload-stalled',
  'partition-retiring',
  'topic-resizing',
  'fenced',
  'gap',
  'unknown-producer',
  'offset-mismatch',
  'body-too-large',
  'record-too-large',
  'unsupported-media-type',
  'invalid',
  'key-required',
  'key-conflict',
  'limit-reached',
  'unsupported',
  'already-delivered',
  'already-cancelled',
  'not-coordinator',
  'busy',
  'not-enough-replicas',
  'loading',
  'damaged',
  'disk-low',
  'shutting-down',
  'outcome-unknown',
]

const eventStreamResponses = {
  200: {
    about:
      'A stream of server-sent events. On a retryable error, the broker sends a `problem` event and closes the ' +
      'stream.',
    content: { 'text/event-stream': ServerSentEventSchema },
  },
}

const streamProblems: readonly ProblemCode[] = [
  'malformed',
  'unknown-parameter',
  'unknown-topic',
  'unknown-partition',
  'invalid',
  'limit-reached',
]

const fetchResponses = {
  200: {
    about: 'The fetched records (possibly an empty list) and the cursor for the next fetch.',
    content: {
      'application/json': FetchResponseSchema,
      'application/x-ndjson': Line,
      [CLOUD_EVENT_BATCH_MEDIA_TYPE]: CloudEvents,
    },
  },
}

const fetchProblems: readonly ProblemCode[] = [
  'limit-reached',
  'malformed',
  'unknown-parameter',
  'unknown-topic',
  'unknown-partition',
  'not-acceptable',
  'below-log-start',
  'topic-recreated',
  'key-index-off',
  'diverged',
  'beyond-end',
  'invalid',
  'damaged',
  'shutting-down',
]

const pollProblems: readonly ProblemCode[] = [
  ...(['malformed', 'unknown-parameter', 'unknown-partition', 'not-acceptable'] as const),
  ...([
    'fenced',
    'not-held',
    'no-position',
    'below-log-start',
    'beyond-end',
    'foreign-topic',
    'limit-reached',
  ] as const),
  ...(['damaged', 'unsupported', 'loading', 'not-coordinator', 'partition-offline'] as const),
  ...(['offsets-pending', 'unknown-transaction', 'disk-low', 'shutting-down', 'outcome-unknown'] as const),
  ...(['transaction-ended', 'transaction-expired'] as const),
]

const queueProblems: readonly ProblemCode[] = [
  ...(['malformed', 'unknown-parameter', 'internal-topic', 'unknown-topic', 'unknown-queue'] as const),
  ...(['loading', 'not-coordinator', 'partition-offline', 'shutting-down'] as const),
]

const keyProblems: readonly ProblemCode[] = [
  ...(['malformed', 'unknown-parameter', 'invalid', 'unknown-topic', 'key-index-off', 'limit-reached'] as const),
  ...(['busy', 'not-enough-replicas', 'loading', 'topic-resizing', 'damaged', 'shutting-down'] as const),
]

const keyWrite = {
  tag: 'records',
  headers: [...keyConditionHeaders, idempotencyKeyHeader],
  answers: { 200: { about: 'The records were committed.', content: { 'application/json': ProduceResponseSchema } } },
  problems: [
    ...keyProblems,
    ...(['precondition-failed', 'key-conflict', 'upload-stalled', 'body-too-large', 'record-too-large'] as const),
    ...(['unsupported-media-type', 'unsupported', 'disk-low', 'outcome-unknown'] as const),
  ],
} satisfies Partial<DataOperation>

export const dataOperations: Readonly<Record<DataOperationId, DataOperation>> = {
  produce: {
    tag: 'records',
    summary: 'Produce records to a topic',
    query: listQueryParameters(PRODUCE_QUERY),
    headers: [idempotencyKeyHeader],
    bodies: produceBodies,
    answers: produceResponses,
    problems: produceProblems,
  },
  produceToPartition: {
    tag: 'records',
    summary: 'Produce records to a partition',
    query: listQueryParameters(PRODUCE_QUERY),
    headers: [idempotencyKeyHeader, ...partitionProduceHeaders],
    bodies: produceBodies,
    answers: produceResponses,
    problems: produceProblems,
  },
  produceBatches: {
    tag: 'records',
    summary: 'Produce binary record batches to a partition',
    query: listQueryParameters(BATCH_PRODUCE_QUERY),
    headers: partitionProduceHeaders,
    bodies: { 'application/vnd.naru.batch': Binary },
    answers: {
      200: { about: 'The batches were stored.', content: { 'application/json': ProduceResponseSchema } },
      202: acceptedResponse,
    },
    problems: [...produceProblems, 'bad-batch'],
  },
  deliverWebhook: {
    tag: 'webhooks',
    summary: 'Deliver an event to an inbound webhook',
    query: [],
    headers: [],
    bodies: { 'application/json': z.unknown(), 'application/octet-stream': Binary },
    answers: {
      200: {
        about: 'The event is stored. The response to a Slack `url_verification` request is its challenge, as text.',
        content: { 'application/json': WebhookDeliverySchema, 'text/plain': z.string() },
      },
      204: { about: 'The request is an empty batch of CloudEvents.', content: {} },
    },
    problems: [...produceProblems, 'unknown-webhook', 'signature-invalid', 'delivery-replayed'],
  },
  produceTopics: {
    tag: 'transactions',
    summary: 'Produce records to several topics atomically',
    query: listQueryParameters(ATOMIC_PRODUCE_QUERY),
    headers: [idempotencyKeyHeader],
    bodies: { 'application/json': AtomicProduceRequestSchema },
    answers: {
      200: { about: 'The transaction was committed.', content: { 'application/json': AtomicProduceResponseSchema } },
    },
    problems: [
      ...produceProblems,
      ...(['unsupported', 'transaction-pending', 'transaction-ended', 'not-coordinator', 'partition-offline'] as const),
      ...(['unknown-group', 'beyond-end', 'foreign-topic', 'not-held', 'group-not-empty', 'offsets-pending'] as const),
      'not-in-time',
      'result-lost',
      'key-not-found',
    ],
  },
  fetch: {
    tag: 'records',
    summary: 'Fetch records from a topic',
    query: listQueryParameters(FETCH_QUERY),
    headers: [],
    answers: fetchResponses,
    problems: fetchProblems,
  },
  fetchPartition: {
    tag: 'records',
    summary: 'Fetch records from a partition',
    query: listQueryParameters({ ...FETCH_QUERY, from: partitionReadStart }),
    headers: [],
    answers: fetchResponses,
    problems: fetchProblems,
  },
  fetchTopics: {
    tag: 'records',
    summary: 'Fetch records from several topics',
    query: listQueryParameters({ ...TOPICS_QUERY, ...FETCH_QUERY }),
    headers: [],
    answers: fetchResponses,
    problems: fetchProblems,
  },
  stream: {
    tag: 'records',
    summary: 'Stream records from a topic as server-sent events',
    query: listQueryParameters(STREAM_QUERY),
    headers: eventStreamHeaders,
    answers: eventStreamResponses,
    problems: streamProblems,
  },
  streamTopics: {
    tag: 'records',
    summary: 'Stream records from several topics as server-sent events',
    query: listQueryParameters({ ...TOPICS_QUERY, ...STREAM_QUERY }),
    headers: eventStreamHeaders,
    answers: eventStreamResponses,
    problems: streamProblems,
  },
  search: {
    tag: 'records',
    summary: 'Search a topic for matching records',
    query: listQueryParameters(SEARCH_QUERY),
    headers: [],
    answers: {
      200: {
        about:
          'Newline-delimited JSON. Lines contain matching records or report the progress of the search. The last ' +
          'line is `done` if the request succeeded, or `problem` if it failed.',
        content: { 'application/x-ndjson': SearchResponseLineSchema },
      },
    },
    problems: [...fetchProblems, 'busy'],
  },
  fetchBatches: {
    tag: 'records',
    summary: 'Fetch binary record batches from a partition',
    query: listQueryParameters({ ...BATCH_FETCH_QUERY, from: partitionStart }),
    headers: [],
    answers: {
      200: { about: 'Zero or more complete batches.', content: { 'application/vnd.naru.batch': Binary } },
      304: {
        about:
          'Not modified: the requested batches are archived and their ETag matches `If-None-Match`, so the cached ' +
          'copy is valid. See the topic setting `archiveCaching`.',
        content: {},
      },
    },
    problems: fetchProblems,
  },
  getRecordValue: {
    tag: 'records',
    summary: 'Get the value of one record',
    query: [],
    headers: [],
    answers: {
      200: {
        about:
          'The record value as it was produced. Its media type is taken from the `content-type` header of the record. Without ' +
          'that header, the media type is `application/json` for a JSON value and otherwise `application/octet-stream`.',
        content: { 'application/octet-stream': Binary, 'application/json': z.unknown(), '*/*': Binary },
      },
      204: { about: 'The record is a tombstone and has no value.', content: {} },
    },
    problems: [
      ...(['invalid', 'unknown-topic', 'unknown-partition', 'below-log-start', 'beyond-end', 'damaged'] as const),
      'transaction-pending',
    ],
  },
  listRecordKeys: {
    tag: 'records',
    summary: 'List the keys of an indexed topic',
    query: listQueryParameters(KEY_LIST_QUERY),
    headers: [],
    answers: { 200: { about: 'One page of keys.', content: { 'application/json': RecordKeyListSchema } } },
    problems: [...keyProblems, 'topic-recreated'],
  },
  getKeyValue: {
    tag: 'records',
    summary: 'Get the newest value of a key',
    query: listQueryParameters(KEY_READ_QUERY),
    headers: keyConditionHeaders,
    answers: {
      200: {
        about: 'The value as it was produced, with the same media type as when it is read by offset.',
        content: { 'application/octet-stream': Binary, 'application/json': z.unknown(), '*/*': Binary },
      },
      304: { about: 'The key still has an ETag that `If-None-Match` lists.', content: {} },
    },
    problems: [...keyProblems, 'key-not-found', 'precondition-failed'],
  },
  putKeyValue: {
    ...keyWrite,
    summary: 'Set the value of a key',
    query: listQueryParameters(KEY_PUT_QUERY),
    bodies: { 'application/json': z.unknown(), 'application/octet-stream': Binary },
  },
  deleteKeyValue: { ...keyWrite, summary: 'Delete a key', query: listQueryParameters(KEY_DELETE_QUERY) },
  produceToKey: {
    ...keyWrite,
    summary: 'Produce records to a key',
    query: listQueryParameters(KEY_APPEND_QUERY),
    bodies: produceBodies,
  },
  poll: {
    tag: 'groups',
    summary: 'Poll a group member: heartbeat, commit and fetch in one request',
    query: listQueryParameters(POLL_QUERY),
    headers: [],
    answers: {
      200: {
        about: 'The fetched records (possibly an empty list) and the state of the group member.',
        content: { 'application/json': GroupPollResponseSchema, 'application/x-ndjson': Line },
      },
    },
    problems: pollProblems,
  },
  receive: {
    tag: 'queues',
    summary: 'Receive records from a queue',
    query: listQueryParameters(RECEIVE_QUERY),
    headers: [receiverHeader],
    bodies: { 'application/json': QueueReceiveRequestSchema },
    isBodyOptional: true,
    answers: {
      200: {
        about:
          'The leased records. The list can be empty. An NDJSON response has one record per line. The queue ' +
          'limits how many unacknowledged and dead-lettered records each partition can have. The `Naru-Full` ' +
          'header of an NDJSON response lists the partitions that have reached this limit.',
        content: { 'application/json': QueueReceiveResponseSchema, 'application/x-ndjson': Line },
      },
    },
    problems: [
      ...queueProblems,
      'invalid',
      'not-acceptable',
      'busy',
      'disk-low',
      'outcome-unknown',
      'queue-differs',
      'results-unavailable',
      'record-too-large',
      'unsupported',
    ],
  },
  addJobs: {
    tag: 'queues',
    summary: 'Add jobs to a queue with one name',
    query: listQueryParameters(ADD_JOBS_QUERY),
    headers: [
      {
        name: 'Idempotency-Key',
        about:
          'Makes the request safe to repeat. The jobs without an `id` get ids that derive from the key and the body. ' +
          'A repeat does not report its own jobs with an `id` as duplicates.',
        shape: z.string().min(1),
      },
    ],
    bodies: { 'application/json': z.unknown(), 'application/x-ndjson': Lines, 'application/octet-stream': Binary },
    answers: {
      200: {
        about: 'Every job was a duplicate, so nothing was stored.',
        content: { 'application/json': AddedJobsSchema },
      },
      201: { about: 'The jobs are stored, except duplicates.', content: { 'application/json': AddedJobsSchema } },
    },
    problems: [
      ...queueProblems,
      ...(['key-conflict', 'queue-differs', 'record-too-large', 'limit-reached', 'results-unavailable'] as const),
      ...(['busy', 'work-overdue', 'key-required'] as const),
    ],
  },
  getQueueRecords: {
    tag: 'queues',
    summary: 'Inspect the dead or unacknowledged records of a queue',
    query: listQueryParameters(PEEK_QUERY),
    headers: [],
    answers: {
      200: {
        about: 'The records that are in the requested state, starting at the lowest offset in each partition.',
        content: { 'application/json': UnacknowledgedRecordsSchema },
      },
    },
    problems: [...queueProblems, 'busy'],
  },
}
