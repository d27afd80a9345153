// What brokers say to each other about places: data of clients on its way to the leader of a partition, and records on their way back; and
// what one of them asks a coordinator on another.
//
// A message is a list of items, so that what many requests say in one turn of the loop travels together. The broker that asks draws the
// ids; an answer carries the id of what it answers. Everything goes over the lane `bulk`, in order, and nothing is sent before the
// cluster is at the feature level of places.

import type { TopicId } from '../base/index.ts'
import type { HeldKey, PartitionStatus } from '../partition/index.ts'
import type { FetchStart, FetchUntil, FetchRefusal, ProduceRefusal } from '../contracts/index.ts'

/** Batches of one request for one partition, which the leader takes in the order of their numbers, without a gap. */
export interface PipePlace {
  readonly id: number
  readonly number: number
}

/** One sealed batch, not stamped yet. Its bytes are the item's payload. */
export interface AppendItem {
  readonly kind: 'append'
  readonly id: number
  readonly topicId: TopicId
  readonly partition: number
  readonly acks: 'all' | '1' | '0'
  /** How long the leader waits for the commit. */
  readonly timeoutMs: number
  readonly expectOffset: number | null
  /** Null: the request has no other batch for this partition. */
  readonly pipe: PipePlace | null
}

/** Opens a standing read of one partition. */
export interface OpenItem {
  readonly kind: 'open'
  readonly id: number
  readonly topicId: TopicId
  readonly partition: number
  readonly start: FetchStart
  readonly until: FetchUntil | null
  readonly clamp: boolean
  /** A replica that follows will do. */
  readonly isNearest: boolean
  /** Also records of transactions that are open, or were aborted. */
  readonly isUncommitted?: boolean
  readonly creditBytes: number
}

export interface TrimItem {
  readonly kind: 'trim'
  readonly id: number
  readonly topicId: TopicId
  readonly partition: number
  readonly beforeOffset: number
}

/**
 * The read goes on at `offset`, and the credit is this from now on. Batches and stops carry the number of the latest seek that the leader
 * knew of (`turn`), so that what was under way from before is told apart.
 */
interface SeekItem {
  readonly kind: 'seek'
  readonly id: number
  readonly offset: number
  readonly creditBytes: number
  readonly turn: number
}

/**
 * Takes the turn of an Idempotency-Key at the leader of the topic's lowest partition, until `free-key`. Given only where both brokers know
 * the same number of partitions: records go to partitions by that number, and a repeat that went by another would keep them twice.
 */
export interface HoldKeyItem {
  readonly kind: 'hold-key'
  readonly id: number
  readonly topicId: TopicId
  readonly partition: number
  /** 16 bytes in hex. */
  readonly keyHash: string
  /** How many partitions the topic has ever had. */
  readonly partitionCount: number
}

/** What is held of the key in the partitions that the broker leads. */
export interface AskKeyItem {
  readonly kind: 'ask-key'
  readonly id: number
  readonly topicId: TopicId
  readonly keyHash: string
}

/** For a coordinator on the broker. The command is the payload: see `PeerCommands`. */
export interface CommandItem {
  readonly kind: 'command'
  readonly id: number
  readonly command: string
}

/** The reply of a coordinator. Its other fields are declared by the feature that owns the command. */
export interface CommandReply {
  readonly kind: string
}

/** What is said to a leader. */
export type AskItem =
  | AppendItem
  /** No more batches follow in the pipe. */
  | { readonly kind: 'end-pipe'; readonly pipe: number }
  | OpenItem
  /** So many more bytes may be sent. */
  | { readonly kind: 'grant'; readonly id: number; readonly bytes: number }
  | SeekItem
  | { readonly kind: 'end'; readonly id: number }
  | TrimItem
  | HoldKeyItem
  | { readonly kind: 'free-key'; readonly id: number }
  | AskKeyItem
  /** How the partitions of the topic are that the broker leads. */
  | { readonly kind: 'ask-status'; readonly id: number; readonly topicId: TopicId }
  | CommandItem

/** A broker of an earlier version leaves out the last stable offset. */
export type ToldStatus = Omit<PartitionStatus, 'lastStableOffset'> & {
  readonly partition: number
  readonly lastStableOffset?: number
}

/** How far a standing read can go. */
export interface Ends {
  readonly startOffset: number
  readonly highWatermark: number
  /** Left out where it is the high watermark, as without transactions. */
  readonly readableEnd?: number
  /** Left out where it is the end that can be read. */
  readonly visibleEnd?: number
  /** All below is archived. Left out where nothing is. */
  readonly sealedEnd?: number
  /** Present while the high watermark of a new leader is only a lower bound. Older brokers ignore it. */
  readonly isEndUnknown?: boolean
}

/** The batch is appended, and committed where `acks` asks for that. */
export interface KeptItem {
  readonly kind: 'kept'
  readonly id: number
  readonly baseOffset: number
  readonly lastOffset: number
  readonly count: number
  readonly appendedAt: number
}

/** Where a standing read begins. `epoch` is that of the record before `offset`; null: there is none. */
export interface PlacedItem extends Ends {
  readonly kind: 'placed'
  readonly id: number
  readonly offset: number
  readonly untilOffset: number | null
  readonly epoch: number | null
  /** The read was to begin at `from`, which is refused, and begins at the nearest offset that can be read. */
  readonly jump: { readonly from: number; readonly refusal: FetchRefusal } | null
}

/** Stored batches, the item's payload; the first may begin below `fromOffset`. */
export interface BatchesItem extends Ends {
  readonly kind: 'batches'
  readonly id: number
  readonly turn: number
  readonly fromOffset: number
  readonly nextOffset: number
  /** Known now, where the read is bound by a time. */
  readonly untilOffset: number | null
}

/** A read does not go on at `offset`, or never began (`offset` null); or a trim was refused. */
export interface StoppedItem {
  readonly kind: 'stopped'
  readonly id: number
  readonly turn: number
  readonly offset: number | null
  readonly refusal: FetchRefusal
}

/** What one partition holds of a key, all of it committed. */
export interface HeldKeyPart {
  readonly partition: number
  readonly partitionCount: number
  readonly nextOrdinal: number
  /** By the wall clock. */
  readonly firstAppendedMs: number
  /** As in `HeldKey`; the digests in decimal. */
  readonly ranges: readonly (Omit<HeldKey['ranges'][number], 'digest'> & { readonly digest: string })[]
}

export interface KeyToldItem {
  readonly kind: 'key-told'
  readonly id: number
  /** All partitions of the topic that the broker leads, whether they hold anything or not. */
  readonly partitions: readonly number[]
  readonly held: readonly HeldKeyPart[]
}

export interface StatusToldItem {
  readonly kind: 'status-told'
  readonly id: number
  readonly partitions: readonly ToldStatus[]
}

/** What a leader says. */
export type AnswerItem =
  | KeptItem
  | { readonly kind: 'refused'; readonly id: number; readonly refusal: ProduceRefusal }
  | PlacedItem
  | BatchesItem
  | ({ readonly kind: 'ends'; readonly id: number } & Ends)
  | StoppedItem
  | { readonly kind: 'trimmed'; readonly id: number; readonly logStartOffset: number }
  | { readonly kind: 'key-held'; readonly id: number }
  | KeyToldItem
  | StatusToldItem
  | { readonly kind: 'reply'; readonly id: number; readonly reply: CommandReply }

export type PlaceItem = AskItem | AnswerItem

/** An item with its payload; empty where its kind has none. */
export interface Carried<Item extends PlaceItem = PlaceItem> {
  readonly item: Item
  readonly bytes: Uint8Array
}

export function isAsk(item: PlaceItem): item is AskItem {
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
