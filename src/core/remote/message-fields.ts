// Validators for two types of field in messages between brokers: fetch bounds and errors. Both types are declared in
// `contracts`. Unknown fields are ignored, so that a newer broker can add one.

import { limits, type Schema, schema, type Validator } from '../base/index.ts'
import type { BatchValidationError } from '../record/index.ts'
import type {
  FetchRefusal,
  FetchStart,
  FetchEndBound,
  RoutingRefusal,
  ProduceRefusal,
  TransactionServiceRefusal,
} from '../contracts/index.ts'

const {
  isBoolean,
  isCount,
  isPartitionNumber,
  isTimestampMs,
  isTopicIdField,
  listOf,
  nullable,
  objectWith,
  oneOf,
  stringUpTo,
  unionByKind,
} = schema

const TEXT_CHARS_MAX = 1_024

/** Accepts a name or message in a peer item or a coordinator reply. */
export const isPeerText = stringUpTo(TEXT_CHARS_MAX)

const isEntry = objectWith({
  topicId: nullable(isTopicIdField),
  partition: isPartitionNumber,
  offset: isCount,
  epoch: nullable(isCount),
})
const cursor = { entries: listOf(isEntry, 1) }
export const isFetchStart: Validator<FetchStart> = unionByKind({
  earliest: {},
  latest: {},
  offset: { offset: isCount },
  last: { count: isCount },
  time: { ms: isTimestampMs },
  cursor,
})
export const isFetchUntil: Validator<FetchEndBound> = unionByKind({
  latest: {},
  time: { ms: isTimestampMs },
  future: { ms: isTimestampMs },
  cursor,
})

const isResult = objectWith({
  partition: isPartitionNumber,
  baseOffset: isCount,
  lastOffset: isCount,
  count: isCount,
  appendedAt: isTimestampMs,
})

const FETCH_REFUSAL_SCHEMAS = {
  'unknown-topic': { topic: isPeerText, recentlyDeleted: isBoolean },
  'unknown-partition': { topic: isPeerText, partition: isPartitionNumber, partitionCount: isCount },
  'internal-topic': { topic: isPeerText },
  'invalid-name': { topic: isPeerText },
  loading: {},
  closing: {},
  busy: { topic: isPeerText },
  'not-leader': {
    topic: isPeerText,
    leader: nullable(objectWith({ nodeId: isCount, address: isPeerText })),
  },
  'leader-lost': { topic: isPeerText, partition: isPartitionNumber },
  'several-leaders': { topic: isPeerText },
  'topic-recreated': { topic: isPeerText },
  diverged: {
    topic: isPeerText,
    partition: isPartitionNumber,
    offset: isCount,
    nearestOffset: isCount,
  },
  'below-start': {
    topic: isPeerText,
    partition: isPartitionNumber,
    offset: isCount,
    logStartOffset: isCount,
  },
  'beyond-end': {
    topic: isPeerText,
    partition: isPartitionNumber,
    offset: isCount,
    highWatermark: isCount,
  },
  damaged: {
    topic: isPeerText,
    partition: isPartitionNumber,
    offset: isCount,
    nextReadableOffset: isCount,
  },
  'archive-unavailable': { topic: isPeerText, partition: isPartitionNumber, offset: isCount },
  'trim-unconfirmed': { topic: isPeerText, partition: isPartitionNumber, logStartOffset: isCount },
} satisfies { readonly [Kind in FetchRefusal['kind']]: Schema }

const BATCH_ERROR_KINDS: readonly BatchValidationError['kind'][] = [
  'cut',
  'magic',
  'version',
  'stamp',
  'body',
  'structure',
]

/** The kinds of error that only the transaction coordinator returns. A partition leader never returns them. */
type CoordinatorOnlyKind = Exclude<TransactionServiceRefusal['kind'], RoutingRefusal['kind'] | 'transaction-ended'>

const PRODUCE_REFUSAL_SCHEMAS = {
  ...FETCH_REFUSAL_SCHEMAS,
  'may-not-create': { topic: isPeerText },
  'too-many-topics': { topicsMax: isCount },
  'too-many-partitions': {
    partitions: isCount,
    asked: isCount,
    partitionsMax: isCount,
  },
  'record-too-large': {
    bytes: isCount,
    bytesMax: isCount,
    record: isCount,
  },
  'key-required': { topic: isPeerText, record: isCount },
  'outside-ticket': { field: oneOf('key', 'tags'), record: isCount },
  'ttl-unsupported': { topic: isPeerText, record: isCount, reason: oneOf('compacted', 'feature-level') },
  'bad-batch': {
    fault: objectWith({ kind: oneOf(...BATCH_ERROR_KINDS), detail: isPeerText }),
    batch: isCount,
  },
  'too-many-batches': { batches: isCount, batchesMax: isCount },
  'not-enough-replicas': {
    topic: isPeerText,
    inSyncReplicas: isCount,
    minInSyncReplicas: isCount,
  },
  'disk-low': { freeBytes: isCount, freeBytesMin: isCount },
  'partition-retiring': { topic: isPeerText, partition: isPartitionNumber },
  'offset-mismatch': { partition: isPartitionNumber, nextOffset: isCount },
  'producer-fenced': { currentEpoch: isCount },
  'sequence-gap': { expectedSequence: isCount },
  'producer-unknown': {},
  'foreign-producer': { producerId: isCount },
  'transaction-ended': { isCommitted: isBoolean, by: oneOf(null) },
  'key-conflict': { first: listOf(isResult, limits.PARTITIONS_PER_TOPIC_MAX) },
  'commit-unknown': { reason: oneOf('lead-ended', 'not-enough-replicas') },
  'ack-timeout': { timeoutMs: isCount },
} satisfies {
  readonly [Kind in Exclude<ProduceRefusal['kind'], CoordinatorOnlyKind>]: Schema
}

export const isFetchRefusal: Validator<FetchRefusal> = unionByKind(FETCH_REFUSAL_SCHEMAS)
// The cast is needed because the table includes every fetch error, and not all of those are produce errors.
export const isProduceRefusal = unionByKind(PRODUCE_REFUSAL_SCHEMAS) as Validator<ProduceRefusal>
