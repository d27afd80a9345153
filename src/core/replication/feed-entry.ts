// What one follower follows of one partition, as its leader knows it.

import type { FetchVerdict, LeaderEnds } from '../partition/index.ts'
import type { HeldPartition } from '../replicas/index.ts'
import type { AnswerEntry, FetchEntry, PartitionName } from './fetch-codec.ts'

export const NOTHING_TOLD: LeaderEnds = { highWatermark: -1, startOffset: -1, stableEnd: -1 }
/** Of a follower that has begun to begin anew. */
const BEGINS: FetchVerdict = { kind: 'below-start' }

export class FeedEntry {
  readonly held: HeldPartition | null
  place!: FetchEntry
  /** The place is not known to be one from which the follower can go on. */
  isNews = true
  /** Nothing more is sent before the follower names its place again. */
  isAnswered = false
  /** What is sent next begins here. */
  next = 0
  /** Sent, and not known to be synced: where each answer ended, and its bytes as the feed counts them. Only in a streamed session. */
  readonly unsynced: { readonly end: number; readonly bytes: number }[] = []
  /** What the follower was last told of the leader's log. */
  told = NOTHING_TOLD

  constructor(held: HeldPartition | null) {
    this.held = held
  }

  /**
   * The follower has named its place. It knows nothing of what it was told in another epoch, and in a streamed session it has passed over
   * what was under way.
   */
  goFrom(place: FetchEntry, isStreamed: boolean): void {
    if (isStreamed || place.leaderEpoch !== this.place?.leaderEpoch) this.told = NOTHING_TOLD
    this.place = place
    this.next = place.offset
    this.isNews = true
    this.isAnswered = false
  }

  /**
   * The follower is told `ends`, with batches up to `end` or without any. Behind the last batch of an earlier epoch it is owed an answer
   * without batches, by which it knows that it has all that this leader began with.
   */
  tell(ends: LeaderEnds, end: number | null): void {
    const { live } = this.held!
    const isOwed = end === live.endOffset && live.epochAt(end - 1) !== live.leaderEpoch
    this.told = isOwed ? NOTHING_TOLD : ends
  }

  /** The follower lacks batches, or is owed the ends of the log. */
  get isBehind(): boolean {
    return this.held!.live.endOffset > this.next || this.told === NOTHING_TOLD
  }

  /** The ends of the log are others than the follower was told. */
  get isStale(): boolean {
    if (this.held === null) return false
    const { highWatermark, startOffset, stableEnd } = this.held.live
    const { told } = this
    return highWatermark !== told.highWatermark || startOffset !== told.startOffset || stableEnd !== told.stableEnd
  }
}

/** What an answer has for one partition. */
export interface Gathered {
  readonly entry: FeedEntry
  /** From which it was read. */
  readonly place: FetchEntry
  readonly answer: AnswerEntry
  /** Behind the last batch of it. */
  readonly end: number
}

export type ServedEntry = FeedEntry & { readonly held: HeldPartition }

/** Whether this broker leads the partition in the epoch that the follower names, and has the follower assigned. */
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
