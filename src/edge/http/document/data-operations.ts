// The documentation of the routes on records. Their handlers read query and headers by hand, for speed, so this is written beside them. The
// conformance suite keeps both in step: it asks the document for every parameter that the handlers know.

import { z } from '@hono/zod-openapi'
import { limits } from '../../../core/base/index.ts'
import {
  durationText,
  EventShape,
  FetchedShape,
  GroupPolledShape,
  HeldRecordsShape,
  type ProblemCode,
  ProduceBodyShape,
  ProducedLineShape,
  ProducedShape,
  ReceivedShape,
  SearchLineShape,
  ProducedTopicsShape,
  TopicsBodyShape,
  TopicsText,
} from '../../wire/index.ts'
import {
  acknowledgement,
  recordParameters,
  keyHeader,
  laterParameters,
  partitionHeaders,
  place,
  ofRecords,
  ofPartition,
  whereEventsBegin,
  eventHeaders,
  ofPoll,
  ofQueueLook,
  ofReceive,
  ofSearch,
} from './data-parameters.ts'
import type { QueryParameter } from '../control/table.ts'
import type { Method } from '../address.ts'

export type DataId =
  | 'produce'
  | 'produceToPartition'
  | 'produceBatches'
  | 'produceTopics'
  | 'fetch'
  | 'fetchPartition'
  | 'fetchTopics'
  | 'stream'
  | 'streamTopics'
  | 'fetchBatches'
  | 'getRecordValue'
  | 'poll'
  | 'receive'
  | 'getQueueRecords'
  | 'search'

export interface DataOperation {
  readonly id: DataId
  readonly method: Method
  readonly path: string
  readonly tag: string
  readonly summary: string
  readonly description?: string
  readonly query: readonly QueryParameter[]
  readonly headers: readonly QueryParameter[]
  /** By media type. */
  readonly bodies?: Readonly<Record<string, z.ZodType>>
  readonly answers: Readonly<Record<number, { about: string; content: Readonly<Record<string, z.ZodType>> }>>
  readonly problems: readonly ProblemCode[]
}

const Binary = z.string().openapi({ type: 'string', format: 'binary' })
const Lines = z.string().openapi({ description: 'A JSON value a line.' })
const Line = z.unknown().openapi({ description: 'A line is a value, or with format=record a Record.' })
const produceBodies = {
  'application/json': ProduceBodyShape,
  'application/x-ndjson': Lines,
  'application/octet-stream': Binary,
}

const takenAnswer = { about: 'With acks=0: taken.', content: { 'application/json': ProducedShape } }
const producedAnswers = {
  200: { about: 'Kept.', content: { 'application/json': ProducedShape, 'application/x-ndjson': ProducedLineShape } },
  202: {
    about: 'Kept, and delivered later. With acks=0: taken.',
    content: { 'application/json': ProducedShape },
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

const eventAnswers = {
  200: {
    about: 'Events without an end. What can be tried again is told as a problem event, and the stream ends.',
    content: { 'text/event-stream': EventShape },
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

const fetchedAnswers = {
  200: {
    about: 'Records, maybe none, and where to go on.',
    content: { 'application/json': FetchedShape, 'application/x-ndjson': Line },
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

export const dataOperations: readonly DataOperation[] = [
  {
    id: 'produce',
    method: 'POST',
    path: '/v1/topics/{topic}/records',
    tag: 'records',
    summary: 'Append records; the topic is created where that is allowed',
    description:
      'The partition is chosen by key. Any other Content-Type is one raw value. A batch is atomic, a request of several is not.',
    query: [...acknowledgement, ...laterParameters, ...recordParameters],
    headers: [keyHeader],
    bodies: produceBodies,
    answers: producedAnswers,
    problems: produceProblems,
  },
  {
    id: 'produceToPartition',
    method: 'POST',
    path: '/v1/topics/{topic}/partitions/{partition}/records',
    tag: 'records',
    summary: 'Append records to one partition',
    query: [...acknowledgement, ...laterParameters, ...recordParameters],
    headers: [keyHeader, ...partitionHeaders],
    bodies: produceBodies,
    answers: producedAnswers,
    problems: produceProblems,
  },
  {
    id: 'produceBatches',
    method: 'POST',
    path: '/v1/topics/{topic}/partitions/{partition}/batches',
    tag: 'records',
    summary: 'Append batches as a client builds them; what is read of a topic is copied as records',
    query: acknowledgement,
    headers: partitionHeaders,
    bodies: { 'application/vnd.naru.batch': Binary },
    answers: { 200: { about: 'Kept.', content: { 'application/json': ProducedShape } }, 202: takenAnswer },
    problems: [...produceProblems, 'bad-batch'],
  },
  {
    id: 'produceTopics',
    method: 'POST',
    path: '/v1/records',
    tag: 'transactions',
    summary:
      'A transaction in one request: records for several topics, and what a group has consumed, all of it or nothing',
    query: [
      {
        name: 'timeout',
        about: 'How long it may take until every partition has all of it. What takes longer is aborted.',
        shape: durationText(limits.TRANSACTION_MS_MAX).default('15s'),
      },
    ],
    headers: [keyHeader],
    bodies: { 'application/json': TopicsBodyShape },
    answers: { 200: { about: 'Committed.', content: { 'application/json': ProducedTopicsShape } } },
    problems: [
      ...produceProblems,
      ...(['unsupported', 'transaction-pending', 'transaction-ended', 'not-coordinator', 'partition-offline'] as const),
      ...(['unknown-group', 'beyond-end', 'foreign-topic', 'not-held', 'group-not-empty', 'offsets-pending'] as const),
      'not-in-time',
    ],
  },
  {
    id: 'fetch',
    method: 'GET',
    path: '/v1/topics/{topic}/records',
    tag: 'records',
    summary: 'Read a topic',
    query: ofRecords,
    headers: [],
    answers: fetchedAnswers,
    problems: fetchProblems,
  },
  {
    id: 'fetchPartition',
    method: 'GET',
    path: '/v1/topics/{topic}/partitions/{partition}/records',
    tag: 'records',
    summary: 'Read a partition',
    query: ofPartition(ofRecords),
    headers: [],
    answers: fetchedAnswers,
    problems: fetchProblems,
  },
  {
    id: 'fetchTopics',
    method: 'GET',
    path: '/v1/records',
    tag: 'records',
    summary: 'Read several topics as one',
    query: [
      { name: 'topics', about: 'Names, separated by commas.', shape: TopicsText, isRequired: true },
      ...ofRecords,
    ],
    headers: [],
    answers: fetchedAnswers,
    problems: fetchProblems,
  },
  {
    id: 'stream',
    method: 'GET',
    path: '/v1/topics/{topic}/records/stream',
    tag: 'records',
    summary: 'Records of a topic as they come, for EventSource',
    query: whereEventsBegin,
    headers: eventHeaders,
    answers: eventAnswers,
    problems: streamProblems,
  },
  {
    id: 'streamTopics',
    method: 'GET',
    path: '/v1/records/stream',
    tag: 'records',
    summary: 'Records of several topics as they come, for EventSource',
    query: [
      { name: 'topics', about: 'Names, separated by commas.', shape: TopicsText, isRequired: true },
      ...whereEventsBegin,
    ],
    headers: eventHeaders,
    answers: eventAnswers,
    problems: streamProblems,
  },
  {
    id: 'search',
    method: 'GET',
    path: '/v1/topics/{topic}/search',
    tag: 'records',
    summary: 'Look through a topic for records, as the broker reads it',
    description:
      'Lines come as records are found. All that is given has to be so. One request looks through up to 1 GiB; the last line has ' +
      'a cursor where there is more.',
    query: ofSearch,
    headers: [],
    answers: {
      200: { about: 'Records, progress, and the end.', content: { 'application/x-ndjson': SearchLineShape } },
    },
    problems: [...fetchProblems, 'busy'],
  },
  {
    id: 'fetchBatches',
    method: 'GET',
    path: '/v1/topics/{topic}/partitions/{partition}/batches',
    tag: 'records',
    summary: 'Read a partition as stored batches; the first may begin below the place asked for',
    query: ofPartition(place),
    headers: [],
    answers: {
      200: { about: 'Whole batches, maybe none.', content: { 'application/vnd.naru.batch': Binary } },
      304: { about: 'Archived batches that the client has by this ETag: see `archiveCaching` of topics.', content: {} },
    },
    problems: fetchProblems,
  },
  {
    id: 'getRecordValue',
    method: 'GET',
    path: '/v1/topics/{topic}/partitions/{partition}/records/{offset}',
    tag: 'records',
    summary: 'One value, as it was sent',
    query: [],
    headers: [],
    answers: {
      200: {
        about: 'The bytes; application/json where the value is JSON.',
        content: { 'application/octet-stream': Binary, 'application/json': z.unknown() },
      },
      204: { about: 'The record is a tombstone.', content: {} },
    },
    problems: [
      ...(['invalid', 'unknown-topic', 'unknown-partition', 'below-log-start', 'beyond-end', 'damaged'] as const),
      'transaction-pending',
    ],
  },
  {
    id: 'poll',
    method: 'POST',
    path: '/v1/groups/{group}/members/{member}/poll',
    tag: 'groups',
    summary: 'Alive, commit, and what comes next of what the member holds, in one',
    description:
      'Only what `commit` names is committed: asking again without it gives the same records, so a lost answer loses none. ' +
      'It waits like a fetch, and ends at once when the standing of the member changes. Lines tell the standing in ' +
      'Naru-Member-State and Naru-Generation.',
    query: ofPoll,
    headers: [],
    answers: {
      200: {
        about: 'Records, maybe none, and how the member stands.',
        content: { 'application/json': GroupPolledShape, 'application/x-ndjson': Line },
      },
    },
    problems: pollProblems,
  },
  {
    id: 'receive',
    method: 'POST',
    path: '/v1/topics/{topic}/queues/{queue}/receive',
    tag: 'queues',
    summary: 'Records for one receiver, which has them until it acknowledges them or its lease runs out',
    query: ofReceive,
    headers: [],
    answers: {
      200: {
        about: 'Records, maybe none; lines are records too, and tell `full` in Naru-Full.',
        content: { 'application/json': ReceivedShape, 'application/x-ndjson': Line },
      },
    },
    problems: [...queueProblems, 'not-acceptable', 'busy', 'disk-low', 'outcome-unknown'],
  },
  {
    id: 'getQueueRecords',
    method: 'GET',
    path: '/v1/topics/{topic}/queues/{queue}/records',
    tag: 'queues',
    summary: 'Look at records that were handed out and are not done, without taking any',
    query: ofQueueLook,
    headers: [],
    answers: { 200: { about: 'The lowest of each partition.', content: { 'application/json': HeldRecordsShape } } },
    problems: [...queueProblems, 'busy'],
  },
]
