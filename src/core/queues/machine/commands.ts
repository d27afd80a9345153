// What a queue machine can be told, and what it replies. A command names its queue by the id of the topic and a name that is the queue's
// own.

import type { TopicId } from '../../base/index.ts'
import type { QueueSettings } from './settings.ts'

export interface QueueName {
  readonly topicId: TopicId
  readonly queue: string
}

/** A record of the topic, and the lease under which it was handed out. */
export interface Receipt {
  readonly partition: number
  readonly offset: number
  readonly lease: string
}

/** Creates a queue, or changes what is given. */
export interface PutQueue extends QueueName {
  readonly kind: 'put-queue'
  readonly settings: Partial<QueueSettings>
  /** The dead-letter topic of a new queue, where the settings name none. */
  readonly deadLetterIfNew: string | null
  /** Where a new queue begins in each partition that is not read from its first record. Ignored for one that is there. */
  readonly starts: readonly { readonly partition: number; readonly nextOffset: number }[]
}

/** Hands out records of one partition, under one lease. */
export interface Take extends QueueName {
  readonly kind: 'take'
  readonly partition: number
  /** Of the lease: new, and not to be guessed, because it is what a receipt is checked by. */
  readonly lease: string
  readonly leaseMs: number
  /** They count as done at once: each is handed out at most once. */
  readonly isDone: boolean
  /** How many are handed out at most. Those of `next` beyond are ready for others: more are read where the order of keys holds some up. */
  readonly recordsMax: number
  /** Records that were handed out before and are ready again. */
  readonly again: readonly number[]
  /** Records of that kind that the topic does not have any more. */
  readonly gone: readonly number[]
  /** Those of `again` and `next` whose time is over: they die, and are not handed out. */
  readonly expired: readonly number[]
  /** Records that come next in the partition; null: none of them. */
  readonly next: NextRecords | null
}

export interface NextRecords {
  /** Where the queue stood when they were read. */
  readonly from: number
  /** Everything below it that is not among `offsets` is passed over: it is no record, or has none of the wanted tags. */
  readonly nextOffset: number
  readonly offsets: readonly number[]
  /** Of the key of each, null where it has none. Empty unless the queue keeps the order of keys. */
  readonly keyHashes: readonly (number | null)[]
}

/** What becomes of records that are in hand. */
export type Settlement =
  | { readonly kind: 'ack' }
  /** Not done: to be tried again after `delayMs`, by the queue's back-off where it is null; or dead at once. */
  | { readonly kind: 'nack'; readonly delayMs: number | null; readonly isDead: boolean; readonly reason: string | null }
  /** Given back untouched: ready at once, and the delivery does not count. */
  | { readonly kind: 'release' }
  /** The lease begins anew, with `leaseMs`. */
  | { readonly kind: 'extend'; readonly leaseMs: number }

export interface Settle extends QueueName {
  readonly kind: 'settle'
  /** Names the timer that this may set: new. */
  readonly timer: string
  readonly receipts: readonly Receipt[]
  readonly settlement: Settlement
}

/** Dead records, the lowest first: ready again, as if they had never been handed out; or done for good. */
export interface SettleDead extends QueueName {
  readonly kind: 'redrive' | 'discard-dead'
  readonly limit: number
  /** Offsets by partition: only records from there on, and before the others. Null: up to the last. */
  readonly from: ReadonlyMap<number, number>
  readonly until: ReadonlyMap<number, number> | null
  /** Offsets by partition of those that nobody can be handed any more: they are done, and do not count. */
  readonly gone: ReadonlyMap<number, ReadonlySet<number>>
}

/** Nothing more is to be done for the copies of these deaths. */
export interface DeadCopied extends QueueName {
  readonly kind: 'dead-copied'
  readonly receipts: readonly Receipt[]
  /** They are in the dead-letter topic; false: it refuses them, and the queue alone tells of them. */
  readonly areThere: boolean
}

export type QueueCommand =
  | DeadCopied
  | PutQueue
  | Take
  | Settle
  | SettleDead
  | (QueueName & { readonly kind: 'delete-queue' | 'describe' })
  /** Leases and waits of this timer are over. */
  | (QueueName & { readonly kind: 'time-up'; readonly timer: string })
  /** Topics have changed: queues of topics and partitions that are gone go too. */
  | { readonly kind: 'refresh' }
  | { readonly kind: 'list'; readonly topicId: TopicId | null }

export type HeldState = 'ready' | 'leased' | 'waiting' | 'dead'

/** Where a queue stands in one partition. */
export interface QueuePlace {
  readonly partition: number
  /** The first record that was never handed out. */
  readonly nextOffset: number
  /** The lowest record that was handed out and is not done; null: there is none. */
  readonly firstHeld: number | null
  /** The lowest of those that are not dead; null: there is none. */
  readonly firstLive: number | null
  /** Records that were handed out and are not done. */
  readonly held: Readonly<Record<HeldState, number>>
}

export interface QueueView extends QueueName {
  readonly settings: QueueSettings
  readonly createdAt: number
  readonly places: readonly QueuePlace[]
}

export interface TakenRecord {
  readonly offset: number
  /** 1 for the first delivery. */
  readonly attempt: number
}

export type QueueRefusal =
  | { readonly kind: 'unknown-queue'; readonly topicId: TopicId; readonly queue: string }
  | { readonly kind: 'invalid-name'; readonly field: 'queue'; readonly name: string }
  /** What cannot be changed of a queue that is there. */
  | { readonly kind: 'queue-differs'; readonly queue: string; readonly setting: 'order' | 'deleteDone' }
  | { readonly kind: 'too-many-queues'; readonly queuesMax: number }
  /** Dead records have to be copied to the dead-letter topic first. `count`: of others it is done. */
  | { readonly kind: 'uncopied'; readonly queue: string; readonly uncopied: number; readonly count: number }

export type QueueReply =
  | QueueRefusal
  | { readonly kind: 'put'; readonly isNew: boolean; readonly view: QueueView }
  /** `nextOffset`: where the queue stands after it. */
  | { readonly kind: 'taken'; readonly records: readonly TakenRecord[]; readonly nextOffset: number }
  /** The queue has moved on since the records were read: nothing was taken. */
  | { readonly kind: 'moved' }
  /**
   * `lost`: places in `receipts` whose record is not in hand under that lease. The first `count` are settled, the rest is to be sent again.
   */
  | { readonly kind: 'settled'; readonly count: number; readonly lost: readonly number[] }
  /** `uncopied`: these have to be copied to the dead-letter topic first. `isMore`: there are more dead records. */
  | { readonly kind: 'dead-settled'; readonly count: number; readonly uncopied: number; readonly isMore: boolean }
  | { readonly kind: 'deleted' }
  /** A part of the queue is removed: the command is to be repeated. */
  | { readonly kind: 'deleting' }
  | { readonly kind: 'described'; readonly view: QueueView }
  | { readonly kind: 'listed'; readonly views: readonly QueueView[] }
  /** `isMore`: the command is to be repeated. */
  | { readonly kind: 'refreshed'; readonly isMore: boolean }
  | { readonly kind: 'time-taken' | 'copies-kept' }
