// What a fetch asks for, and the places in partitions that it stands at.

import { type TopicId, unreachable } from '../base/index.ts'
import type { TopicImage } from '../cluster/index.ts'
import type { Place } from './place.ts'
import type { FetchRefusal } from './refusal.ts'

export interface FetchRequest {
  topics: readonly string[]
  /** Null: all partitions of each topic. */
  partition: number | null
  start: FetchStart
  until: FetchUntil | null
  /** Jump to the nearest readable offset instead of refusing; in a topic that was made anew that is its earliest. */
  clamp: boolean
  /** The read lasts: a leader that is away is waited for, and does not end it. */
  isStanding?: boolean
  /** Reads a replica of this broker or of its rack where there is one in sync, which may be behind its leader. */
  isNearest?: boolean
  /** Reads also records of transactions that are open, or were aborted. */
  isUncommitted?: boolean
}

/** How partitions are read, wherever they are. */
export interface ReadMode {
  /** The nearest replica is read, and not the leader's. */
  readonly isNearest: boolean
  /** Also records of transactions that are open, or were aborted. */
  readonly isUncommitted: boolean
}

export function modeOf({ isNearest = false, isUncommitted = false }: Partial<ReadMode>): ReadMode {
  return { isNearest, isUncommitted }
}

export type FetchStart =
  | { kind: 'earliest' | 'latest' }
  | { kind: 'offset'; offset: number }
  | { kind: 'last'; count: number }
  | { kind: 'time'; ms: number }
  | { kind: 'cursor'; entries: readonly CursorEntry[] }

export type FetchUntil =
  | { kind: 'latest' }
  | { kind: 'time'; ms: number }
  /** A time that has not come: it bounds what is read, and does not end a read that waits. */
  | { kind: 'future'; ms: number }
  | { kind: 'cursor'; entries: readonly CursorEntry[] }

/** A place in one partition. `topicId` is null in a hand-written cursor on a one-topic URL; `epoch` null: not known. */
export interface CursorEntry {
  topicId: TopicId | null
  partition: number
  offset: number
  epoch: number | null
  /** How many offsets the poll went through that ended here. */
  read?: number
}

/** A place that moves: `offset` is the next to be read, advanced by the reader of the bytes. */
export interface FetchPosition extends ReadMode {
  readonly topic: TopicImage
  /** Another one once the partition is led elsewhere. */
  place: Place
  offset: number
  /** What the reader had read last when it came to this place, which may not have that record yet: see `epochBehind`. */
  readBefore: Pick<CursorEntry, 'offset' | 'epoch'> | null
  /** Exclusive; infinite for none. */
  untilOffset: number
  /** The first batch appended at this time or later is where `untilOffset` will be; infinite for none. */
  readonly untilMs: number
  /** Set when this partition cannot be read on; the others go on. */
  problem: FetchRefusal | null
  /** Set when reading begins or goes on elsewhere than it was to, until the reader has been told: see `FetchSession.takeJumps`. */
  jump: Jump | null
}

/**
 * The leader epoch of the last record that was read, for a cursor; null: it is not known. If the log is ever cut below it, that epoch ends
 * elsewhere, and the cursor is refused. So a replica that is behind, or a leader that has been replaced, must not put its own epoch there.
 */
export function epochBehind({
  place,
  offset,
  readBefore,
}: Pick<FetchPosition, 'place' | 'offset' | 'readBefore'>): number | null {
  const epoch = offset > place.startOffset ? place.epochAt(offset - 1) : -1
  if (epoch >= 0) return epoch
  return readBefore?.offset === offset ? readBefore.epoch : null
}

/** A place whose records cannot be read, and the nearest place that can, where reading goes on instead. */
export interface Jump {
  readonly topic: string
  /** Null: all partitions of a topic that was made anew. Then both offsets are null too. */
  readonly partition: number | null
  readonly from: number | null
  readonly to: number | null
  readonly refusal: FetchRefusal
}

/** The nearest offset that can be read where `offset` is refused; null where there is none. */
export function nearestOffset(refusal: FetchRefusal, offset: number): number | null {
  switch (refusal.kind) {
    case 'below-start':
      return refusal.logStartOffset
    case 'beyond-end':
      return refusal.highWatermark
    case 'diverged':
      return refusal.nearestOffset
    case 'damaged':
      return refusal.nextReadableOffset > offset ? refusal.nextReadableOffset : null
    case 'archive-unavailable':
    case 'busy':
    case 'closing':
    case 'internal-topic':
    case 'invalid-name':
    case 'leader-lost':
    case 'loading':
    case 'not-leader':
    case 'several-leaders':
    case 'topic-recreated':
    case 'trim-unconfirmed':
    case 'unknown-partition':
    case 'unknown-topic':
      return null
    default:
      return unreachable(refusal)
  }
}
