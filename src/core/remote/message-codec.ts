// Encodes and decodes data messages between brokers:
//
//   u32       length of the header
//   header    a JSON array of items, each with the length of its `payload` if it has one
//   payloads  concatenated in item order
//
// This is the only decoder for these messages. A peer is authenticated but may be faulty, so the type and range of
// every field and the length of every payload are validated. Handlers therefore see only well-formed items. A malformed
// message closes the sender's channel. Batch payloads are validated when they are appended or read.

import { limits, readU32, writeU32 } from '../base/index.ts'
import type { BatchValidationError } from '../record/index.ts'
import type { FetchRefusal, RoutingRefusal, ProduceRefusal, TransactionsRefusal } from '../contracts/index.ts'
import type { ItemWithPayload, PeerDataItem } from './message.ts'
import {
  type FieldValidator,
  type SchemasByKind,
  type MessageSchema,
  findInvalidField,
  isBoolean,
  isNonNegativeSafeInteger,
  isValidTopicIdField,
  isObject,
  isPartitionNumber,
  isText,
  isTimestampMs,
  objectMatchingKindSchema,
  listOf,
  nullable,
  oneOf,
  optional,
  PARTITION_MAX,
  objectMatchingSchema,
  integerInRange,
} from './message-checks.ts'

const HEAD_BYTES_MAX = 1 << 20
const ITEMS_MAX = 10_000
const REPLICAS_MAX = 100
const NO_BYTES = new Uint8Array(0)

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true })

const isCredit = integerInRange(1, limits.PLACE_CREDIT_BYTES_MAX)

const isEntry = objectMatchingSchema({
  topicId: nullable(isValidTopicIdField),
  partition: isPartitionNumber,
  offset: isNonNegativeSafeInteger,
  epoch: nullable(isNonNegativeSafeInteger),
})
const cursor = { entries: listOf(isEntry, 1) }
const isStart = objectMatchingKindSchema({
  earliest: {},
  latest: {},
  offset: { offset: isNonNegativeSafeInteger },
  last: { count: isNonNegativeSafeInteger },
  time: { ms: isTimestampMs },
  cursor,
})
const isUntil = objectMatchingKindSchema({
  latest: {},
  time: { ms: isTimestampMs },
  future: { ms: isTimestampMs },
  cursor,
})
const isResult = objectMatchingSchema({
  partition: isPartitionNumber,
  baseOffset: isNonNegativeSafeInteger,
  lastOffset: isNonNegativeSafeInteger,
  count: isNonNegativeSafeInteger,
  appendedAt: isTimestampMs,
})

const FETCH_REFUSAL_SCHEMAS: { readonly [Kind in FetchRefusal['kind']]: MessageSchema } = {
  'unknown-topic': { topic: isText, recentlyDeleted: isBoolean },
  'unknown-partition': { topic: isText, partition: isPartitionNumber, partitionCount: isNonNegativeSafeInteger },
  'internal-topic': { topic: isText },
  'invalid-name': { topic: isText },
  loading: {},
  closing: {},
  busy: { topic: isText },
  'not-leader': {
    topic: isText,
    leader: nullable(objectMatchingSchema({ nodeId: isNonNegativeSafeInteger, address: isText })),
  },
  'leader-lost': { topic: isText, partition: isPartitionNumber },
  'several-leaders': { topic: isText },
  'topic-recreated': { topic: isText },
  diverged: {
    topic: isText,
    partition: isPartitionNumber,
    offset: isNonNegativeSafeInteger,
    nearestOffset: isNonNegativeSafeInteger,
  },
  'below-start': {
    topic: isText,
    partition: isPartitionNumber,
    offset: isNonNegativeSafeInteger,
    logStartOffset: isNonNegativeSafeInteger,
  },
  'beyond-end': {
    topic: isText,
    partition: isPartitionNumber,
    offset: isNonNegativeSafeInteger,
    highWatermark: isNonNegativeSafeInteger,
  },
  damaged: {
    topic: isText,
    partition: isPartitionNumber,
    offset: isNonNegativeSafeInteger,
    nextReadableOffset: isNonNegativeSafeInteger,
  },
  'archive-unavailable': { topic: isText, partition: isPartitionNumber, offset: isNonNegativeSafeInteger },
  'trim-unconfirmed': { topic: isText, partition: isPartitionNumber, logStartOffset: isNonNegativeSafeInteger },
}

const FAULT_KINDS: readonly BatchValidationError['kind'][] = ['cut', 'magic', 'version', 'stamp', 'body', 'structure']

/** The transaction coordinator's error kinds, which a partition leader never returns. */
type CoordinatorOnlyKind = Exclude<TransactionsRefusal['kind'], RoutingRefusal['kind'] | 'transaction-ended'>

const PRODUCE_REFUSAL_SCHEMAS: {
  readonly [Kind in Exclude<ProduceRefusal['kind'], CoordinatorOnlyKind>]: MessageSchema
} = {
  ...FETCH_REFUSAL_SCHEMAS,
  'may-not-create': { topic: isText },
  'too-many-topics': { topicsMax: isNonNegativeSafeInteger },
  'too-many-partitions': {
    partitions: isNonNegativeSafeInteger,
    asked: isNonNegativeSafeInteger,
    partitionsMax: isNonNegativeSafeInteger,
  },
  'record-too-large': {
    bytes: isNonNegativeSafeInteger,
    bytesMax: isNonNegativeSafeInteger,
    record: isNonNegativeSafeInteger,
  },
  'key-required': { topic: isText, record: isNonNegativeSafeInteger },
  'ttl-unsupported': { topic: isText, record: isNonNegativeSafeInteger, reason: oneOf('compacted', 'feature-level') },
  'bad-batch': {
    fault: objectMatchingSchema({ kind: oneOf(...FAULT_KINDS), detail: isText }),
    batch: isNonNegativeSafeInteger,
  },
  'too-many-batches': { batches: isNonNegativeSafeInteger, batchesMax: isNonNegativeSafeInteger },
  'not-enough-replicas': {
    topic: isText,
    inSyncReplicas: isNonNegativeSafeInteger,
    minInSyncReplicas: isNonNegativeSafeInteger,
  },
  'disk-low': { freeBytes: isNonNegativeSafeInteger, freeBytesMin: isNonNegativeSafeInteger },
  'partition-retiring': { topic: isText, partition: isPartitionNumber },
  'offset-mismatch': { partition: isPartitionNumber, nextOffset: isNonNegativeSafeInteger },
  'producer-fenced': { currentEpoch: isNonNegativeSafeInteger },
  'sequence-gap': { expectedSequence: isNonNegativeSafeInteger },
  'producer-unknown': {},
  'foreign-producer': { producerId: isNonNegativeSafeInteger },
  'transaction-ended': { isCommitted: isBoolean, by: oneOf(null) },
  'key-conflict': { first: listOf(isResult, limits.PARTITIONS_PER_TOPIC_MAX) },
  'commit-unknown': { reason: oneOf('lead-ended', 'not-enough-replicas') },
  'ack-timeout': { timeoutMs: isNonNegativeSafeInteger },
}

const isKeyHash: FieldValidator = (value) => typeof value === 'string' && /^[0-9a-f]{32}$/.test(value)
const isDigest: FieldValidator = (value) => typeof value === 'string' && /^\d{1,20}$/.test(value)
const isStoredKeyPart = objectMatchingSchema({
  partition: isPartitionNumber,
  partitionCount: integerInRange(1, PARTITION_MAX + 1),
  nextOrdinal: isNonNegativeSafeInteger,
  firstAppendedMs: isTimestampMs,
  ranges: (value) => isRanges(value) && (value as unknown[]).length > 0,
})
const isRanges = listOf(
  objectMatchingSchema({
    firstOrdinal: isNonNegativeSafeInteger,
    count: integerInRange(1, PARTITION_MAX + 1),
    baseOffset: isNonNegativeSafeInteger,
    lastOffset: isNonNegativeSafeInteger,
    appendedAt: isTimestampMs,
    digest: isDigest,
  }),
  limits.PLACE_KEY_RANGES_MAX,
)

const isLaggingReplicaList = listOf(
  objectMatchingSchema({ nodeId: isNonNegativeSafeInteger, left: isNonNegativeSafeInteger }),
  REPLICAS_MAX,
)
const logEnds = { startOffset: isNonNegativeSafeInteger, highWatermark: isNonNegativeSafeInteger }
const ends = {
  ...logEnds,
  readableEnd: optional(isNonNegativeSafeInteger),
  visibleEnd: optional(isNonNegativeSafeInteger),
  sealedEnd: optional(isNonNegativeSafeInteger),
  isEndUnknown: optional(isBoolean),
}

const ITEM_SCHEMAS: { readonly [Kind in PeerDataItem['kind']]: MessageSchema } = {
  append: {
    id: isNonNegativeSafeInteger,
    topicId: isValidTopicIdField,
    partition: isPartitionNumber,
    acks: oneOf('all', '1', '0'),
    timeoutMs: integerInRange(0, limits.PRODUCE_TIMEOUT_MS_MAX),
    expectOffset: nullable(isNonNegativeSafeInteger),
    pipe: nullable(objectMatchingSchema({ id: isNonNegativeSafeInteger, number: isNonNegativeSafeInteger })),
  },
  'end-pipe': { pipe: isNonNegativeSafeInteger },
  open: {
    id: isNonNegativeSafeInteger,
    topicId: isValidTopicIdField,
    partition: isPartitionNumber,
    start: isStart,
    until: nullable(isUntil),
    clamp: isBoolean,
    isNearest: isBoolean,
    isUncommitted: optional(isBoolean),
    creditBytes: isCredit,
  },
  grant: { id: isNonNegativeSafeInteger, bytes: isCredit },
  seek: {
    id: isNonNegativeSafeInteger,
    offset: isNonNegativeSafeInteger,
    creditBytes: isCredit,
    turn: isNonNegativeSafeInteger,
  },
  end: { id: isNonNegativeSafeInteger },
  trim: {
    id: isNonNegativeSafeInteger,
    topicId: isValidTopicIdField,
    partition: isPartitionNumber,
    beforeOffset: isNonNegativeSafeInteger,
  },
  'hold-key': {
    id: isNonNegativeSafeInteger,
    topicId: isValidTopicIdField,
    partition: isPartitionNumber,
    keyHash: isKeyHash,
    partitionCount: integerInRange(1, PARTITION_MAX + 1),
  },
  'free-key': { id: isNonNegativeSafeInteger },
  'ask-key': { id: isNonNegativeSafeInteger, topicId: isValidTopicIdField, keyHash: isKeyHash },
  'key-held': { id: isNonNegativeSafeInteger },
  'key-told': {
    id: isNonNegativeSafeInteger,
    partitions: listOf(isPartitionNumber, limits.PARTITIONS_PER_TOPIC_MAX),
    held: listOf(isStoredKeyPart, limits.PARTITIONS_PER_TOPIC_MAX),
  },
  'ask-status': { id: isNonNegativeSafeInteger, topicId: isValidTopicIdField },
  command: { id: isNonNegativeSafeInteger, command: isText },
  reply: { id: isNonNegativeSafeInteger, reply: isObject },
  'status-told': {
    id: isNonNegativeSafeInteger,
    partitions: listOf(
      objectMatchingSchema({
        partition: isPartitionNumber,
        leaderEpoch: isNonNegativeSafeInteger,
        endOffset: isNonNegativeSafeInteger,
        epochStart: isNonNegativeSafeInteger,
        isDamaged: isBoolean,
        bytes: isNonNegativeSafeInteger,
        behind: isLaggingReplicaList,
        lastStableOffset: optional(isNonNegativeSafeInteger),
        localStartOffset: optional(isNonNegativeSafeInteger),
        ...logEnds,
      }),
      limits.PARTITIONS_PER_TOPIC_MAX,
    ),
  },
  kept: {
    id: isNonNegativeSafeInteger,
    baseOffset: isNonNegativeSafeInteger,
    lastOffset: isNonNegativeSafeInteger,
    count: isNonNegativeSafeInteger,
    appendedAt: isTimestampMs,
  },
  refused: { id: isNonNegativeSafeInteger, refusal: objectMatchingKindSchema(PRODUCE_REFUSAL_SCHEMAS) },
  placed: {
    id: isNonNegativeSafeInteger,
    offset: isNonNegativeSafeInteger,
    untilOffset: nullable(isNonNegativeSafeInteger),
    epoch: nullable(isNonNegativeSafeInteger),
    jump: nullable(
      objectMatchingSchema({
        from: isNonNegativeSafeInteger,
        refusal: objectMatchingKindSchema(FETCH_REFUSAL_SCHEMAS),
      }),
    ),
    ...ends,
  },
  batches: {
    id: isNonNegativeSafeInteger,
    turn: isNonNegativeSafeInteger,
    fromOffset: isNonNegativeSafeInteger,
    nextOffset: isNonNegativeSafeInteger,
    untilOffset: nullable(isNonNegativeSafeInteger),
    ...ends,
  },
  ends: { id: isNonNegativeSafeInteger, ...ends },
  stopped: {
    id: isNonNegativeSafeInteger,
    turn: isNonNegativeSafeInteger,
    offset: nullable(isNonNegativeSafeInteger),
    refusal: objectMatchingKindSchema(FETCH_REFUSAL_SCHEMAS),
  },
  trimmed: { id: isNonNegativeSafeInteger, logStartOffset: isNonNegativeSafeInteger },
}

/** The item kinds that carry a non-empty payload. All other kinds have none. */
const HAS_PAYLOAD: Partial<Record<PeerDataItem['kind'], true>> = { append: true, batches: true, command: true }

export type DecodedPeerItems = { kind: 'items'; items: ItemWithPayload[] } | { kind: 'malformed'; why: string }

export const peerDataCodec = {
  /** Encodes items as a list of buffers. Payloads are not copied. */
  encode(items: readonly ItemWithPayload[]): Uint8Array[] {
    const head = encoder.encode(JSON.stringify(items.map(headOf)))
    const length = new Uint8Array(4)
    writeU32(length, 0, head.length)
    const parts: Uint8Array[] = [length, head]
    for (const { bytes } of items) if (bytes.length > 0) parts.push(bytes)
    return parts
  },

  /**
   * Decodes a message. The payloads are views of `bytes`. `replies` lists the valid coordinator replies, and any other
   * reply is malformed.
   */
  decode(bytes: Uint8Array, replies: SchemasByKind = {}): DecodedPeerItems {
    if (bytes.length < 4) return malformed('the header is missing')
    const headBytes = readU32(bytes, 0)
    if (headBytes > HEAD_BYTES_MAX || 4 + headBytes > bytes.length) return malformed('the header is truncated')
    let head: unknown
    try {
      head = JSON.parse(decoder.decode(bytes.subarray(4, 4 + headBytes)))
    } catch {
      return malformed('the header is not valid JSON')
    }
    if (!Array.isArray(head) || head.length > ITEMS_MAX) return malformed('the header is not an array')
    const items: ItemWithPayload[] = []
    let at = 4 + headBytes
    for (const value of head as unknown[]) {
      if (!isObject(value)) return malformed('an item is not an object')
      const wrong = findInvalidField(value, ITEM_SCHEMAS)
      if (wrong !== null) return malformed(`${wrong} is invalid or unsupported by this version`)
      const item = value as unknown as PeerDataItem
      if (item.kind === 'reply' && !objectMatchingKindSchema(replies)(item.reply)) {
        return malformed('reply of reply is invalid or unsupported by this version')
      }
      const payloadBytes = value['payload'] ?? 0
      if (HAS_PAYLOAD[item.kind] === true ? !isPayload(payloadBytes) : payloadBytes !== 0) {
        return malformed(`the payload length of ${item.kind} is invalid`)
      }
      const end = at + Number(payloadBytes)
      if (end > bytes.length) return malformed('a payload is truncated')
      items.push({ item, bytes: payloadBytes === 0 ? NO_BYTES : bytes.subarray(at, end) })
      at = end
    }
    return at === bytes.length ? { kind: 'items', items } : malformed('unexpected bytes after the last payload')
  },
}

function headOf({ item, bytes }: ItemWithPayload): PeerDataItem & { readonly payload?: number } {
  if (bytes.length === 0) return item
  const payload = bytes.length
  if (item.kind !== 'append') return { ...item, payload }
  // This is a hot path, because every forwarded produce request has an `append` item. Copying the fields by name is
  // faster than object spread.
  const { kind, id, topicId, partition, acks, timeoutMs, expectOffset, pipe } = item
  return { kind, id, topicId, partition, acks, timeoutMs, expectOffset, pipe, payload }
}

const isPayload = integerInRange(1, limits.FETCH_BYTES_MAX)

function malformed(why: string): DecodedPeerItems {
  return { kind: 'malformed', why }
}
