// What the edge can ask of queues, and what it is told. How a queue treats its records is defined in core/queue. A broker adds the records
// themselves, and the refusals of a coordinator that cannot be asked.

import type { Held } from './machine/records.ts'
import type { HeldState, QueuePlace, QueueRefusal, QueueView, Receipt, Settlement } from './machine/commands.ts'
import type { QueueSettings } from './machine/settings.ts'
import type { CoordinatorRefusal } from '../coordinator/index.ts'
import type { FetchStart, FetchRefusal } from '../contracts/index.ts'

/** Every reason for which a call about a queue is refused. The edge turns each into a problem, in one table. */
export type QueuesRefusal =
  | QueueRefusal
  | CoordinatorRefusal
  /** The topic is not there, or cannot be read at present. */
  | { readonly kind: 'unreadable'; readonly refusal: FetchRefusal }
  /** Not all brokers of the cluster know queues, or what is asked of one. */
  | { readonly kind: 'queues-need-upgrade'; readonly featureLevel: number; readonly needed: number }

export function needs(featureLevel: number, needed: number): QueuesRefusal {
  return { kind: 'queues-need-upgrade', featureLevel, needed }
}

/** A queue as its callers name it. */
export interface QueueAddress {
  readonly topic: string
  readonly queue: string
}

/** A place in every partition of the topic; an offset is that of each. */
export type QueueStart = Exclude<FetchStart, { kind: 'cursor' }>

/** Records that were appended from one place on and before another, where these are given. */
export interface AppendedRange {
  readonly from?: QueueStart
  readonly until?: QueueStart
}

export interface PutAsk extends QueueAddress {
  readonly settings: Partial<QueueSettings>
  /** The dead-letter topic of a new queue, where the settings name none. */
  readonly deadLetterIfNew: string | null
  /** Where a new queue begins. */
  readonly from: QueueStart
}

export interface ReceiveAsk {
  readonly recordsMax: number
  readonly bytesMax: number
  /** As the queue has it, where it is absent. */
  readonly leaseMs?: number
  /** At most once: what is handed out is done. */
  readonly isDone: boolean
  /** How long to wait for a record. Monotonic. */
  readonly deadlineMs: number
  /** Called once with a function that ends the wait early, for a client that has gone. What it would have got is given back. */
  readonly onPark: (cancel: () => void) => void
}

/** Records of one partition under one lease. */
export interface DeliveredPart {
  readonly partition: number
  readonly lease: string
  /** When the lease runs out, by the clock of the coordinator. */
  readonly leasedUntil: number
  /** By offset. */
  readonly attempts: ReadonlyMap<number, number>
  /** With records beyond those in `attempts`, which are not delivered. */
  readonly batches: readonly Uint8Array[]
}

export interface Delivery {
  readonly kind: 'delivery'
  readonly parts: readonly DeliveredPart[]
  /** Partitions that hand out nothing new, since as many of their records are in hand, waiting or dead as may be. */
  readonly full: readonly number[]
  /** What others could get now, counted in offsets where it was never handed out. */
  readonly ready: number
  /** Records that wait for their next attempt. */
  readonly waiting: number
}

export interface LookAsk extends QueueAddress {
  readonly state: HeldState
  readonly recordsMax: number
  readonly bytesMax: number
}

/** What is known of a record, and when its lease or its wait ends, by the wall clock. */
export interface HeldUntil extends Held {
  readonly until: number | null
}

/** Records that were handed out and are not done, as they are. */
export interface HeldPart {
  readonly partition: number
  readonly held: ReadonlyMap<number, HeldUntil>
  /** With records beyond those in `held`. */
  readonly batches: readonly Uint8Array[]
}

export interface SettleAsk extends QueueAddress {
  readonly receipts: readonly Receipt[]
  readonly settlement: Settlement
}

/** A queue in one partition, and how many records have yet to come. */
export interface DescribedPlace extends QueuePlace {
  /** Offsets between the place and the end; null: the leader of the partition does not say at present. */
  readonly backlog: number | null
}

export interface DescribedQueue extends QueueView {
  readonly places: readonly DescribedPlace[]
  /** When the oldest record was appended that is neither done nor dead; null: there is none, or no leader says. */
  readonly oldestAt: number | null
}
