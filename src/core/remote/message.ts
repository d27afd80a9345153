// The data protocol between brokers: batches forwarded to a partition leader, records fetched from it, and commands for
// remote coordinators.
//
// A message is a list of items, so that the items of many requests in one event-loop tick are sent together. The
// requesting broker assigns the ids, and each response carries the id of its request. All messages travel in order on
// the `bulk` channel. None is sent until the cluster's feature level supports this protocol.

import type { TopicId } from '../base/index.ts'
import type { IdempotencyKeyState, PartitionStatus } from '../partition/index.ts'
import type { FetchStart, FetchUntil, FetchRefusal, ProduceRefusal } from '../contracts/index.ts'

/**
 * Identifies a forwarded batch within its pipe, which is the ordered stream of one request's batches for one partition.
 * The leader accepts the batches of a pipe in order of `number`, without gaps.
 */
export interface AppendStreamPosition {
  readonly id: number
  readonly number: number
}

/** Forwards one finished batch that has no offset or timestamp yet. The batch is the item's payload. */
export interface AppendItem {
  readonly kind: 'append'
  readonly id: number
  readonly topicId: TopicId
  readonly partition: number
  readonly acks: 'all' | '1' | '0'
  /** How long the leader waits for the commit. */
  readonly timeoutMs: number
  readonly expectOffset: number | null
  /** The batch's position in its pipe, or null if it is the request's only batch for this partition. */
  readonly pipe: AppendStreamPosition | null
}

/** Opens a streaming fetch of one partition. */
export interface OpenFetchItem {
  readonly kind: 'open'
  readonly id: number
  readonly topicId: TopicId
  readonly partition: number
  readonly start: FetchStart
  readonly until: FetchUntil | null
  readonly clamp: boolean
  /** If true, a follower replica may serve the fetch. */
  readonly isNearest: boolean
  /** Includes the records of open and aborted transactions. */
  readonly isUncommitted?: boolean
  readonly creditBytes: number
}

export interface TrimRequestItem {
  readonly kind: 'trim'
  readonly id: number
  readonly topicId: TopicId
  readonly partition: number
  readonly beforeOffset: number
}

/**
 * Moves a streaming fetch to `offset` and resets its credit. `turn` is the seek generation. Responses echo it, so that
 * those sent before the seek can be discarded.
 */
interface SeekItem {
  readonly kind: 'seek'
  readonly id: number
  readonly offset: number
  readonly creditBytes: number
  readonly turn: number
}

/**
 * Locks an Idempotency-Key at the leader of the topic's lowest partition until `free-key`. Both brokers must agree on
 * the partition count, because it determines routing, and a retry that was routed differently would store duplicates.
 */
export interface LockIdempotencyKeyItem {
  readonly kind: 'hold-key'
  readonly id: number
  readonly topicId: TopicId
  readonly partition: number
  /** The 16-byte key hash in hexadecimal. */
  readonly keyHash: string
  /** Number of partitions ever created for the topic, including removed ones. */
  readonly partitionCount: number
}

/** Requests the records stored under an Idempotency-Key in the partitions that the receiver leads. */
export interface KeyLookupRequestItem {
  readonly kind: 'ask-key'
  readonly id: number
  readonly topicId: TopicId
  readonly keyHash: string
}

/** Carries a command for a coordinator on the receiver. The command is the payload (see `PeerCommandRegistry`). */
export interface CommandItem {
  readonly kind: 'command'
  readonly id: number
  readonly command: string
}

/** The reply of a coordinator. Its other fields are declared by the feature that owns the command. */
export interface CommandReply {
  readonly kind: string
}

/** A request item sent to a partition leader or coordinator. */
export type PeerRequestItem =
  | AppendItem
  /** Ends a pipe, because its request has no more batches to forward to the leader. */
  | { readonly kind: 'end-pipe'; readonly pipe: number }
  | OpenFetchItem
  /** Grants a streaming fetch credit for this many more bytes. */
  | { readonly kind: 'grant'; readonly id: number; readonly bytes: number }
  | SeekItem
  | { readonly kind: 'end'; readonly id: number }
  | TrimRequestItem
  | LockIdempotencyKeyItem
  | { readonly kind: 'free-key'; readonly id: number }
  | KeyLookupRequestItem
  /** Requests the status of the topic's partitions that the receiver leads. */
  | { readonly kind: 'ask-status'; readonly id: number; readonly topicId: TopicId }
  | CommandItem

/** A partition's status as reported by its leader. Older brokers omit the last stable offset. */
export type ReportedPartitionStatus = Omit<PartitionStatus, 'lastStableOffset'> & {
  readonly partition: number
  readonly lastStableOffset?: number
}

/** The partition offsets that bound a streaming fetch. */
export interface ReportedOffsets {
  readonly startOffset: number
  readonly highWatermark: number
  /** The end of the readable range. Omitted if it equals the high watermark, as it does without open transactions. */
  readonly readableEnd?: number
  /** The offset after the last visible record. Omitted if it equals `readableEnd`. */
  readonly visibleEnd?: number
  /** All records below this offset are archived. Omitted if none is. */
  readonly sealedEnd?: number
  /** Present while the high watermark of a new leader is only a lower bound. Older brokers ignore it. */
  readonly isEndUnknown?: boolean
}

/** Confirms that a batch was appended, and committed if `acks` requires it. */
export interface AppendAckItem {
  readonly kind: 'kept'
  readonly id: number
  readonly baseOffset: number
  readonly lastOffset: number
  readonly count: number
  readonly appendedAt: number
}

/**
 * Reports the resolved start of a streaming fetch. `epoch` is that of the record before `offset`, or null if there is
 * none.
 */
export interface FetchPositionResolvedItem extends ReportedOffsets {
  readonly kind: 'placed'
  readonly id: number
  readonly offset: number
  readonly untilOffset: number | null
  readonly epoch: number | null
  /** Set if the requested offset `from` was unreadable and the fetch starts at the nearest readable offset instead. */
  readonly jump: { readonly from: number; readonly refusal: FetchRefusal } | null
}

/** Delivers stored batches as the item's payload. The first batch may start before `fromOffset`. */
export interface FetchBatchesItem extends ReportedOffsets {
  readonly kind: 'batches'
  readonly id: number
  readonly turn: number
  readonly fromOffset: number
  readonly nextOffset: number
  /** The end offset of a time-bounded fetch, if these batches determined it. */
  readonly untilOffset: number | null
}

/** Reports that a fetch failed at `offset` or could not start (`offset` is null), or that a trim was rejected. */
export interface FetchStoppedItem {
  readonly kind: 'stopped'
  readonly id: number
  readonly turn: number
  readonly offset: number | null
  readonly refusal: FetchRefusal
}

/** The committed records that one partition stores under an Idempotency-Key. */
export interface WireIdempotencyKeyRecords {
  readonly partition: number
  readonly partitionCount: number
  readonly nextOrdinal: number
  /** The wall-clock append time of the first record. */
  readonly firstAppendedMs: number
  /** The stored ranges, with each digest as a decimal string. */
  readonly ranges: readonly (Omit<IdempotencyKeyState['ranges'][number], 'digest'> & { readonly digest: string })[]
}

export interface KeyLookupResponseItem {
  readonly kind: 'key-told'
  readonly id: number
  /** All of the topic's partitions that the sender leads, including those with no records under the key. */
  readonly partitions: readonly number[]
  readonly held: readonly WireIdempotencyKeyRecords[]
}

export interface PartitionStatusResponseItem {
  readonly kind: 'status-told'
  readonly id: number
  readonly partitions: readonly ReportedPartitionStatus[]
}

/** A response item sent by a partition leader or coordinator. */
export type PeerResponseItem =
  | AppendAckItem
  | { readonly kind: 'refused'; readonly id: number; readonly refusal: ProduceRefusal }
  | FetchPositionResolvedItem
  | FetchBatchesItem
  | ({ readonly kind: 'ends'; readonly id: number } & ReportedOffsets)
  | FetchStoppedItem
  | { readonly kind: 'trimmed'; readonly id: number; readonly logStartOffset: number }
  | { readonly kind: 'key-held'; readonly id: number }
  | KeyLookupResponseItem
  | PartitionStatusResponseItem
  | { readonly kind: 'reply'; readonly id: number; readonly reply: CommandReply }

export type PeerDataItem = PeerRequestItem | PeerResponseItem

/** An item together with its payload, which is empty if the item's kind has none. */
export interface ItemWithPayload<Item extends PeerDataItem = PeerDataItem> {
  readonly item: Item
  readonly bytes: Uint8Array
}

export function isRequestItem(item: PeerDataItem): item is PeerRequestItem {
  switch (item.kind) {
    case 'append':
    case 'end-pipe':
    case 'open':
    case 'grant':
    case 'seek':
    case 'end':
    case 'trim':
    case 'hold-key':
    case 'free-key':
    case 'ask-key':
    case 'ask-status':
    case 'command':
      return true
    default:
      return false
  }
}
