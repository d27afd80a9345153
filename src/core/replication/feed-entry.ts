// The leader's replication state for one follower and one partition.

import type { FetchVerdict, LeaderEnds } from '../partition/index.ts'
import type { HeldPartition } from '../replicas/index.ts'
import type { AnswerEntry, FetchEntry, PartitionName } from './fetch-codec.ts'

export const NOTHING_TOLD: LeaderEnds = { highWatermark: -1, startOffset: -1, stableEnd: -1 }
/** The result for a follower that is partway through a state transfer. */
const BEGINS: FetchVerdict = { kind: 'below-start' }

export class FeedEntry {
  readonly held: HeldPartition | null
  place!: FetchEntry
  /** True until the follower's position has been validated against the leader's log. */
  isNews = true
  /** If true, nothing more is sent until the follower reports its position again. */
  isAnswered = false
  /** The next offset to send. */
  next = 0
  /**
   * The end offset and accounted size of each response that the follower has not yet confirmed as synced. Used only in
   * streaming sessions.
   */
  readonly unsynced: { readonly end: number; readonly bytes: number }[] = []
  /** The leader's offsets as last sent to the follower. */
  told = NOTHING_TOLD

  constructor(held: HeldPartition | null) {
    this.held = held
  }

  /**
   * Restarts from a position that the follower reported. The offsets must be sent again if the epoch changed, or if the
   * session is streaming, because the follower then discards in-flight responses.
   */
  goFrom(place: FetchEntry, isStreamed: boolean): void {
    if (isStreamed || place.leaderEpoch !== this.place?.leaderEpoch) this.told = NOTHING_TOLD
    this.place = place
    this.next = place.offset
    this.isNews = true
    this.isAnswered = false
  }

  /**
   * Records that `ends` was sent, with batches up to `end` or with none. If the log ends with a batch of an earlier
   * epoch, an empty response must follow, from which the follower learns that it has reached the start of this leader's
   * epoch.
   */
  tell(ends: LeaderEnds, end: number | null): void {
    const { live } = this.held!
    const isOwed = end === live.endOffset && live.epochAt(end - 1) !== live.leaderEpoch
    this.told = isOwed ? NOTHING_TOLD : ends
  }

  /** Whether there are batches or log offsets that must still be sent to the follower. */
  get isBehind(): boolean {
    return this.held!.live.endOffset > this.next || this.told === NOTHING_TOLD
  }

  /** Whether the leader's offsets have changed since they were last sent. */
  get isStale(): boolean {
    if (this.held === null) return false
    const { highWatermark, startOffset, stableEnd } = this.held.live
    const { told } = this
    return highWatermark !== told.highWatermark || startOffset !== told.startOffset || stableEnd !== told.stableEnd
  }
}

/** The part of a response that was prepared for one partition. */
export interface Gathered {
  readonly entry: FeedEntry
  /** The follower's position from which the data was read. */
  readonly place: FetchEntry
  readonly answer: AnswerEntry
  /** The offset after the last batch. */
  readonly end: number
}

export type ServedEntry = FeedEntry & { readonly held: HeldPartition }

/** Whether this broker leads the partition in the follower's epoch, and the follower is an assigned replica. */
export function isServed(entry: FeedEntry, follower: number): entry is ServedEntry {
  const { held, place } = entry
  if (held === null || held.isClosed || held.live.leaderEpoch !== place.leaderEpoch) return false
  return held.live.inSync?.has(follower) ?? false
}

export function isInSync({ held }: FeedEntry, follower: number): boolean {
  return held?.live.inSync?.isr.includes(follower) ?? false
}

export function verdictOn({ held, place }: ServedEntry): FetchVerdict {
  return place.stateBytes > 0 ? BEGINS : held.live.judgeFetch(place)
}

export function nameOf({ place: { topicId, partition } }: FeedEntry): PartitionName {
  return { topicId, partition }
}

export function keyOf({ topicId, partition }: PartitionName): string {
  return `${topicId} ${partition}`
}
