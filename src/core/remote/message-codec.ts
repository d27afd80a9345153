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
  isCount,
  isId,
  isObject,
  isPartition,
  isText,
  isTime,
  kindOf,
  listOf,
  nullable,
  oneOf,
  optional,
  PARTITION_MAX,
  shaped,
  whole,
} from './message-checks.ts'

const HEAD_BYTES_MAX = 1 << 20
const ITEMS_MAX = 10_000
const REPLICAS_MAX = 100
const NO_BYTES = new Uint8Array(0)

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true })

const isCredit = whole(1, limits.PLACE_CREDIT_BYTES_MAX)

const isEntry = shaped({ topicId: nullable(isId), partition: isPartition, offset: isCount, epoch: nullable(isCount) })
const cursor = { entries: listOf(isEntry, 1) }
const isStart = kindOf({
  earliest: {},
  latest: {},
  offset: { offset: isCount },
  last: { count: isCount },
  time: { ms: isTime },
  cursor,
})
const isUntil = kindOf({ latest: {}, time: { ms: isTime }, future: { ms: isTime }, cursor })
const isResult = shaped({
  partition: isPartition,
  baseOffset: isCount,
  lastOffset: isCount,
  count: isCount,
  appendedAt: isTime,
})

const FETCH_REFUSAL_SCHEMAS: { readonly [Kind in FetchRefusal['kind']]: MessageSchema } = {
  'unknown-topic': { topic: isText, recentlyDeleted: isBoolean },
  'unknown-partition': { topic: isText, partition: isPartition, partitionCount: isCount },
  'internal-topic': { topic: isText },
  'invalid-name': { topic: isText },
  loading: {},
  closing: {},
  busy: { topic: isText },
  'not-leader': { topic: isText, leader: nullable(shaped({ nodeId: isCount, address: isText })) },
  'leader-lost': { topic: isText, partition: isPartition },
  'several-leaders': { topic: isText },
  'topic-recreated': { topic: isText },
  diverged: { topic: isText, partition: isPartition, offset: isCount, nearestOffset: isCount },
  'below-start': { topic: isText, partition: isPartition, offset: isCount, logStartOffset: isCount },
  'beyond-end': { topic: isText, partition: isPartition, offset: isCount, highWatermark: isCount },
  damaged: { topic: isText, partition: isPartition, offset: isCount, nextReadableOffset: isCount },
  'archive-unavailable': { topic: isText, partition: isPartition, offset: isCount },
  'trim-unconfirmed': { topic: isText, partition: isPartition, logStartOffset: isCount },
}

const FAULT_KINDS: readonly BatchValidationError['kind'][] = ['cut', 'magic', 'version', 'stamp', 'body', 'structure']

/** The transaction coordinator's error kinds, which a partition leader never returns. */
type CoordinatorOnlyKind = Exclude<TransactionsRefusal['kind'], RoutingRefusal['kind'] | 'transaction-ended'>

const PRODUCE_REFUSAL_SCHEMAS: {
  readonly [Kind in Exclude<ProduceRefusal['kind'], CoordinatorOnlyKind>]: MessageSchema
} = {
  ...FETCH_REFUSAL_SCHEMAS,
  'may-not-create': { topic: isText },
  'too-many-topics': { topicsMax: isCount },
  'too-many-partitions': { partitions: isCount, asked: isCount, partitionsMax: isCount },
  'record-too-large': { bytes: isCount, bytesMax: isCount, record: isCount },
  'key-required': { topic: isText, record: isCount },
  'ttl-unsupported': { topic: isText, record: isCount, reason: oneOf('compacted', 'feature-level') },
  'bad-batch': { fault: shaped({ kind: oneOf(...FAULT_KINDS), detail: isText }), batch: isCount },
  'too-many-batches': { batches: isCount, batchesMax: isCount },
  'not-enough-replicas': { topic: isText, inSyncReplicas: isCount, minInSyncReplicas: isCount },
  'disk-low': { freeBytes: isCount, freeBytesMin: isCount },
  'partition-retiring': { topic: isText, partition: isPartition },
  'offset-mismatch': { partition: isPartition, nextOffset: isCount },
  'producer-fenced': { currentEpoch: isCount },
  'sequence-gap': { expectedSequence: isCount },
  'producer-unknown': {},
  'foreign-producer': { producerId: isCount },
  'transaction-ended': { isCommitted: isBoolean, by: oneOf(null) },
  'key-conflict': { first: listOf(isResult, limits.PARTITIONS_PER_TOPIC_MAX) },
  'commit-unknown': { reason: oneOf('lead-ended', 'not-enough-replicas') },
  'ack-timeout': { timeoutMs: isCount },
}

const isKeyHash: FieldValidator = (value) => typeof value === 'string' && /^[0-9a-f]{32}$/.test(value)
const isDigest: FieldValidator = (value) => typeof value === 'string' && /^\d{1,20}$/.test(value)
const isStoredKeyPart = shaped({
  partition: isPartition,
  partitionCount: whole(1, PARTITION_MAX + 1),
  nextOrdinal: isCount,
  firstAppendedMs: isTime,
  ranges: (value) => isRanges(value) && (value as unknown[]).length > 0,
})
const isRanges = listOf(
  shaped({
    firstOrdinal: isCount,
    count: whole(1, PARTITION_MAX + 1),
    baseOffset: isCount,
    lastOffset: isCount,
    appendedAt: isTime,
    digest: isDigest,
  }),
  limits.PLACE_KEY_RANGES_MAX,
)

const isLaggingReplicaList = listOf(shaped({ nodeId: isCount, left: isCount }), REPLICAS_MAX)
const logEnds = { startOffset: isCount, highWatermark: isCount }
const ends = {
  ...logEnds,
  readableEnd: optional(isCount),
  visibleEnd: optional(isCount),
  sealedEnd: optional(isCount),
  isEndUnknown: optional(isBoolean),
}

const ITEM_SCHEMAS: { readonly [Kind in PeerDataItem['kind']]: MessageSchema } = {
  append: {
    id: isCount,
    topicId: isId,
    partition: isPartition,
    acks: oneOf('all', '1', '0'),
    timeoutMs: whole(0, limits.PRODUCE_TIMEOUT_MS_MAX),
    expectOffset: nullable(isCount),
    pipe: nullable(shaped({ id: isCount, number: isCount })),
  },
  'end-pipe': { pipe: isCount },
  open: {
    id: isCount,
    topicId: isId,
    partition: isPartition,
    start: isStart,
    until: nullable(isUntil),
    clamp: isBoolean,
    isNearest: isBoolean,
    isUncommitted: optional(isBoolean),
    creditBytes: isCredit,
  },
  grant: { id: isCount, bytes: isCredit },
  seek: { id: isCount, offset: isCount, creditBytes: isCredit, turn: isCount },
  end: { id: isCount },
  trim: { id: isCount, topicId: isId, partition: isPartition, beforeOffset: isCount },
  'hold-key': {
    id: isCount,
    topicId: isId,
    partition: isPartition,
    keyHash: isKeyHash,
    partitionCount: whole(1, PARTITION_MAX + 1),
  },
  'free-key': { id: isCount },
  'ask-key': { id: isCount, topicId: isId, keyHash: isKeyHash },
  'key-held': { id: isCount },
  'key-told': {
    id: isCount,
    partitions: listOf(isPartition, limits.PARTITIONS_PER_TOPIC_MAX),
    held: listOf(isStoredKeyPart, limits.PARTITIONS_PER_TOPIC_MAX),
  },
  'ask-status': { id: isCount, topicId: isId },
  command: { id: isCount, command: isText },
  reply: { id: isCount, reply: isObject },
  'status-told': {
    id: isCount,
    partitions: listOf(
      shaped({
        partition: isPartition,
        leaderEpoch: isCount,
        endOffset: isCount,
        epochStart: isCount,
        isDamaged: isBoolean,
        bytes: isCount,
        behind: isLaggingReplicaList,
        lastStableOffset: optional(isCount),
        localStartOffset: optional(isCount),
        ...logEnds,
      }),
      limits.PARTITIONS_PER_TOPIC_MAX,
    ),
  },
  kept: { id: isCount, baseOffset: isCount, lastOffset: isCount, count: isCount, appendedAt: isTime },
  refused: { id: isCount, refusal: kindOf(PRODUCE_REFUSAL_SCHEMAS) },
  placed: {
    id: isCount,
    offset: isCount,
    untilOffset: nullable(isCount),
    epoch: nullable(isCount),
    jump: nullable(shaped({ from: isCount, refusal: kindOf(FETCH_REFUSAL_SCHEMAS) })),
    ...ends,
  },
  batches: {
    id: isCount,
    turn: isCount,
    fromOffset: isCount,
    nextOffset: isCount,
    untilOffset: nullable(isCount),
    ...ends,
  },
  ends: { id: isCount, ...ends },
  stopped: { id: isCount, turn: isCount, offset: nullable(isCount), refusal: kindOf(FETCH_REFUSAL_SCHEMAS) },
  trimmed: { id: isCount, logStartOffset: isCount },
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
      if (item.kind === 'reply' && !kindOf(replies)(item.reply)) {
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

const isPayload = whole(1, limits.FETCH_BYTES_MAX)

function malformed(why: string): DecodedPeerItems {
  return { kind: 'malformed', why }
}
