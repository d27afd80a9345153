// The metadata of an erasure. docs/internals/erasure.md describes its steps.
//
// An erasure names its keys only by salted fingerprints. Each of its orders tells the replicas of one topic which
// records to remove. An order covers only records that existed when it was given, so it is safe to repeat at any time.

import { type Infer, type InferByKind, limits, schema } from '../../../foundation/base/index.ts'

const { isBoolean, isCount, isPartitionNumber, isResourceName, isTopicIdField, listOf, objectWith, oneOf, optional } =
  schema

/** Maximum number of fingerprints in one order, and of the origins of one erasure. A record must fit in a batch. */
export const ORDER_FINGERPRINTS_MAX = 4_000
/** Maximum number of sources that the metadata names for the copies in one topic. */
export const COPY_SOURCES_MAX = 256
/** Maximum number of ends in the field `earlier` of an erasure. */
export const EARLIER_ENDS_MAX = 5_000
export const OBSTACLES_MAX = 20
export const OBSTACLE_CHARS_MAX = 1_000

/** 128 bits, in Base64 without padding. */
const isFingerprint = schema.stringMatching(/^[\w-]{22}$/)
export const isErasureId = schema.stringMatching(/^[0-9a-f]{16}$/)
export const isObstacleList = listOf(schema.stringUpTo(OBSTACLE_CHARS_MAX), OBSTACLES_MAX)

/**
 * Covers the records that were appended in an earlier leader epoch, or in `epoch` below `offset`. All records below
 * `offset` were committed. After a data loss or a restore, new records reuse offsets only in a later epoch.
 */
const END_SCHEMA = { partition: isPartitionNumber, offset: isCount, epoch: isCount }
const isEndList = listOf(objectWith(END_SCHEMA), limits.PARTITIONS_PER_TOPIC_MAX)
export type ErasureEnd = Infer<typeof END_SCHEMA>

const ORDER_DRAFT_SCHEMA = {
  /** A later order with the same name replaces this one, and covers at least the same records. */
  name: schema.stringUpTo(128),
  topicId: isTopicIdField,
  topic: isResourceName,
  /**
   * - `source`: the records with one of the keys.
   * - `copies`: those that are dead letters or retries of the source.
   * - `results`: the results of those records and copies, and of the jobs whose fingerprints are in `keys`.
   * - `delayed`: the superseded records in `__schedules`, which an ordinary compaction removes.
   */
  erases: oneOf('source', 'copies', 'results', 'delayed'),
  ends: isEndList,
  keys: optional(listOf(isFingerprint, ORDER_FINGERPRINTS_MAX)),
  /** The offsets from which new records have replaced those of the source. Their copies stay. */
  reused: optional(
    listOf(objectWith({ partition: isPartitionNumber, offset: isCount }), limits.PARTITIONS_PER_TOPIC_MAX),
  ),
}
const isOrderDraft = objectWith(ORDER_DRAFT_SCHEMA)
export type ErasureOrderDraft = Infer<typeof ORDER_DRAFT_SCHEMA>
/** `serial` is drawn from the cluster's epochs, so a later order has a higher one. */
export type ErasureOrder = ErasureOrderDraft & { readonly serial: number }

/** What identifies the records of an erasure, and their copies. */
export const ERASURE_SELECTION_SCHEMA = {
  topic: isResourceName,
  salt: isFingerprint,
  /** Empty once the fingerprints have expired. */
  keys: listOf(isFingerprint, limits.ERASURE_KEYS_MAX),
  /** The fingerprints of the hashes by which job results name those keys. They expire with `keys`. */
  keyHashes: listOf(isFingerprint, limits.ERASURE_KEYS_MAX),
  ends: isEndList,
  /** The ends of topics with copies at the request. An earlier copy is covered whatever position it names. */
  earlier: listOf(objectWith({ topicId: isTopicIdField, ends: isEndList }), EARLIER_ENDS_MAX),
  /** The number of the topic's next partition. A lower one that has no end had been removed. */
  nextPartition: isCount,
  /** The positions of copies that may have dead letters of their own, which name only that position before level 14. */
  origins: listOf(isFingerprint, ORDER_FINGERPRINTS_MAX),
}
export type ErasureSelection = Infer<typeof ERASURE_SELECTION_SCHEMA>

const COUNTS_SCHEMA = { records: isCount, jobs: isCount, delayed: isCount, results: isCount, copies: isCount }
const isErasureCounts = objectWith(COUNTS_SCHEMA)
export type ErasureCounts = Infer<typeof COUNTS_SCHEMA>

/** The recurring schedules that write one of the keys. A name can reveal a key, so `names` expires with the fingerprints. */
export const FOUND_SCHEDULES_SCHEMA = { count: isCount, names: listOf(schema.isString, OBSTACLES_MAX) }
export type FoundSchedules = Infer<typeof FOUND_SCHEDULES_SCHEMA>

const ERASURE_REQUEST_SCHEMA = {
  ...ERASURE_SELECTION_SCHEMA,
  id: isErasureId,
  topicId: isTopicIdField,
  requestedBy: schema.stringUpTo(512),
  counts: isErasureCounts,
  /** Whether the request has written tombstones, which contain the keys. */
  hasTombstones: isBoolean,
  /** The topics in which the erasure also removes the copies that it cannot trace, whoever they belong to. */
  untracedIn: optional(listOf(isResourceName, OBSTACLES_MAX)),
  /** As of the request, and then of the last round. Absent below feature level 15. */
  schedules: optional(objectWith(FOUND_SCHEDULES_SCHEMA)),
}

const isConfirmationList = listOf(objectWith({ nodeId: isCount, at: isCount }), 1_000)

/** The places outside the cluster that may have copies of archived records. */
const isOutsideList = listOf(oneOf('archive-versions', 'http-caches'), 2)

const ERASURE_SCHEMA = {
  ...ERASURE_REQUEST_SCHEMA,
  requestedAt: isCount,
  keyCount: isCount,
  /** The data folders that the cluster had at the request. */
  disks: listOf(objectWith({ nodeId: isCount, directoryId: schema.isString })),
  /** The number of searches that have ended with their orders. */
  round: isCount,
  /** Whether the latest search has found nothing, so that the current orders are the last. */
  isLastRound: isBoolean,
  /** The topics with copies that may belong to the keys, but cannot be traced. They make the erasure incomplete. */
  untraced: listOf(
    objectWith({
      topic: isResourceName,
      copies: oneOf('records', 'results'),
      count: isCount,
      /** Whether a request with `untracedIn` has room for their fingerprints. */
      isErasable: isBoolean,
      /** When retention deletes the last of them, unless a reader holds it. Absent if it never does. */
      expiresAt: optional(isCount),
    }),
    OBSTACLES_MAX,
  ),
  completion: optional(
    objectWith({
      at: isCount,
      /** When each broker had rewritten its replicas and overwritten its journal. */
      brokers: isConfirmationList,
      /** The brokers whose data folder had left the cluster by then. */
      unverified: listOf(isCount),
      outside: isOutsideList,
    }),
  ),
}
export type ErasureHeader = Infer<typeof ERASURE_SCHEMA>

export const ERASURE_RECORD_SCHEMAS = {
  /** Replaces everything but the orders and obstacles. */
  'erasure-put': ERASURE_SCHEMA,
  'erasure-ordered': { id: isErasureId, serial: isCount, ...ORDER_DRAFT_SCHEMA },
  /** Replaces the reasons why the erasure is still pending. */
  'erasure-blocked': { id: isErasureId, obstacles: isObstacleList },
  /** Drops the fingerprints, from which a guessable key could be recovered. The receipt stays. */
  'erasure-expired': { id: isErasureId },
  'erasure-removed': { id: isErasureId },
}
export type ErasureRecord = InferByKind<typeof ERASURE_RECORD_SCHEMAS>

const COPY_SOURCES_SCHEMA = {
  topicId: isTopicIdField,
  copies: oneOf('records', 'results'),
  sources: listOf(schema.isString, COPY_SOURCES_MAX + 2),
}
export const COPY_SOURCES_RECORD_SCHEMAS = { 'copy-sources-added': COPY_SOURCES_SCHEMA }
export type CopySourcesRecord = InferByKind<typeof COPY_SOURCES_RECORD_SCHEMAS>

export const ERASURE_COMMANDS = {
  /** `hadRecords` says that the topic had records before its first entry, whose sources are therefore unknown. */
  'add-copy-sources': { ...COPY_SOURCES_SCHEMA, hadRecords: isBoolean },
  /** Idempotent. */
  'request-erasure': ERASURE_REQUEST_SCHEMA,
  /** Gives orders in the round `round`, and is refused in any other. With `ended`, it also ends that round. */
  'order-erasure': {
    id: isErasureId,
    round: isCount,
    orders: listOf(isOrderDraft, limits.TOPICS_MAX),
    ended: optional(
      objectWith({
        counts: isErasureCounts,
        origins: ERASURE_SELECTION_SCHEMA.origins,
        isLastRound: isBoolean,
        untraced: ERASURE_SCHEMA.untraced,
        schedules: ERASURE_SCHEMA.schedules,
      }),
    ),
  },
  'block-erasure': { id: isErasureId, obstacles: isObstacleList },
  /** Is refused unless every registered broker is listed. */
  'complete-erasure': { id: isErasureId, round: isCount, brokers: isConfirmationList, outside: isOutsideList },
  'expire-erasure': { id: isErasureId },
}
