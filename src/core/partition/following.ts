// The follower's side of replication: appends what the leader of its epoch sends, and drops what that leader does not have.
//
//   fetch place → leader → batches: both sums, contiguity and epoch order are checked, then appended byte for byte
//                          diverged: truncate to where both histories still agree, by leader epochs (KIP-101, KIP-279), and ask again
//                          below the leader's start: take its state of producers and keys there, and begin anew there
//
// There is a place to fetch from only while everything appended is synced, so that the offset that a fetch names is also the end of what
// this replica cannot lose. From that place on the leader may send more while this replica syncs what it has, and is told how far it has
// synced. The high watermark is the leader's, as far as this replica has synced.

import { isPlanted, type Serial } from '../base/index.ts'
import type { Log } from '../log/index.ts'
import type { Events } from '../ports/index.ts'
import { batchBytesOf, lastOffsetOf } from '../record/index.ts'
import type { StatePart } from './producers/state-parts.ts'
import type { StateKeeper } from './state-keeper.ts'

/** Where a follower goes on, and the leader epoch of the record before that; -1: it has none. */
export interface FetchPlace {
  readonly offset: number
  readonly lastEpoch: number
  /** How much it has of the state with which it is to begin anew; 0: it does not, or has none of it yet. */
  readonly stateBytes: number
}

/** What a leader tells of its log with every answer. */
export interface LeaderEnds {
  readonly highWatermark: number
  readonly startOffset: number
  /** Tombstones below may go when their time is over. */
  readonly stableEnd: number
}

/** How far the history of `epoch`, or of the latest before it, reaches at the leader. */
export interface EpochEnd {
  readonly epoch: number
  readonly endOffset: number
}

export interface FollowingContext {
  readonly log: Log
  readonly keeper: StateKeeper
  readonly events: Events
  /** Cuts of the log, also those that an earlier role has begun. */
  readonly cuts: Serial
  /** The leader epoch at which an operator last accepted data loss, or -1. */
  readonly lossAcceptedEpoch: number
  highWatermark(): number
  /** Copies the log from this offset on to a file. Resolves to its path, or to null if that failed. */
  setAside(from: number): Promise<string | null>
  /** Called after the log was truncated below the high watermark. */
  onCommittedLost(): void
  /** Nothing is left of what this replica had. */
  onBegun(): void
  /** The log begins or ends elsewhere. */
  onCut(): void
}

export class Following {
  readonly leaderEpoch: number
  readonly #context: FollowingContext
  #isTold = false
  #leaderWatermark = 0
  #leaderStart = 0
  #stableEnd = 0
  /** Where this log ended when the leader first had nothing more for it. */
  #reachedEnd = Infinity
  /** This replica is to begin anew where its leader's log begins, and has so much of the state there. */
  #beginning: { readonly startOffset: number; readonly bytes: number } | null = null
  /** Why this replica follows no further. */
  #stopped: string | null = null

  constructor(leaderEpoch: number, context: FollowingContext) {
    this.leaderEpoch = leaderEpoch
    this.#context = context
  }

  /** False: the log is being cut, or this replica cannot follow. */
  get takes(): boolean {
    const { log, keeper } = this.#context
    return this.#stopped === null && log.damage === null && keeper.state !== null
  }

  /** What this replica cannot lose ends here. */
  get syncedEnd(): number {
    const { endOffset, durableEnd } = this.#context.log
    return NARU_PLANTS && isPlanted('count-unsynced') ? endOffset : durableEnd
  }

  /** Null: something appended is not synced yet, or nothing is taken at present. */
  get place(): FetchPlace | null {
    const { log } = this.#context
    const { endOffset, startOffset } = log
    if (!this.takes || this.syncedEnd < endOffset) return null
    const lastEpoch = endOffset > startOffset ? log.epochAt(endOffset - 1) : -1
    return { offset: endOffset, lastEpoch, stateBytes: this.#beginning?.bytes ?? 0 }
  }

  /** Why this replica follows no further; null: it does. */
  get stopped(): string | null {
    return this.#stopped
  }

  /** The leader's high watermark, as far as this replica has synced. */
  get committedEnd(): number {
    return Math.min(this.#leaderWatermark, this.#context.log.durableEnd)
  }

  /** This replica has synced all that is committed, as far as its leader has told. */
  get isWhole(): boolean {
    if (this.#beginning !== null || this.#context.log.durableEnd < this.#leaderWatermark) return false
    return this.#isTold && this.#hasEarlierEpochs
  }

  /**
   * This replica has synced all that its leader had when it came to lead, and so all that earlier leaders have committed. The high
   * watermark does not tell: that of a new leader waits for the replicas in sync, this one among them.
   */
  get #hasEarlierEpochs(): boolean {
    const { log } = this.#context
    const { durableEnd } = log
    if (durableEnd >= this.#reachedEnd) return true
    return durableEnd > log.startOffset && log.epochAt(durableEnd - 1) === this.leaderEpoch
  }

  /** Up to here the leader's log has been trimmed, or retention has taken it, as far as this replica knows it to be committed. */
  get startToReach(): number {
    return Math.min(this.#leaderStart, this.committedEnd)
  }

  /** Tombstones below may go when their time is over. */
  get stableEnd(): number {
    return this.#stableEnd
  }

  note({ highWatermark, startOffset, stableEnd }: LeaderEnds): void {
    this.#isTold = true
    this.#leaderWatermark = Math.max(this.#leaderWatermark, highWatermark)
    this.#leaderStart = Math.max(this.#leaderStart, startOffset)
    this.#stableEnd = stableEnd
  }

  /** The bytes become the log's. Returns what is wrong with the first batch that was not appended; null: all were. */
  append(bytes: Uint8Array): string | null {
    const { log, keeper } = this.#context
    if (bytes.length === 0) {
      this.#reachedEnd = Math.min(this.#reachedEnd, log.endOffset)
      return null
    }
    if (!this.takes) return 'the log is not ready for appends'
    let nextOffset = log.endOffset
    const appended = log.appendReplicated(bytes)
    if (appended.kind === 'unavailable') return `the log is ${appended.why}`
    if (appended.kind === 'begins-within') {
      void this.#beginWithin(appended.baseOffset, bytes)
      return null
    }
    for (let at = 0; nextOffset < appended.endOffset;) {
      const batchBytes = batchBytesOf(bytes, at)
      if (!(NARU_PLANTS && isPlanted('forget-producers'))) keeper.apply(bytes, at, batchBytes)
      nextOffset = lastOffsetOf(bytes, at) + 1
      at += batchBytes
    }
    return appended.kind === 'refused' ? appended.detail : null
  }

  /** The leader does not have all of what this replica has: the log is cut back to where both agree. */
  async truncate(leader: EpochEnd): Promise<void> {
    const { log } = this.#context
    const highWatermark = this.#context.highWatermark()
    let offset = log.agreedEnd(leader)
    if (NARU_PLANTS && isPlanted('truncate-to-watermark')) offset = Math.max(highWatermark, log.startOffset)
    const { lossAcceptedEpoch } = this.#context
    if (offset >= highWatermark && offset >= log.startOffset) await this.#cut(() => log.truncateTo(offset), offset)
    else if (lossAcceptedEpoch <= Math.max(0, log.epochAt(highWatermark - 1))) this.#stop(offset, highWatermark)
    else await this.#cut(() => this.#giveUpCommitted(offset, highWatermark), offset)
  }

  /** Truncates committed records whose loss an operator has accepted, after copying them to a file. */
  async #giveUpCommitted(offset: number, highWatermark: number): Promise<void> {
    const { log, events } = this.#context
    const from = Math.max(offset, log.startOffset)
    if (from < log.endOffset) {
      const path = await this.#context.setAside(from)
      if (path === null) return this.#stop(offset, highWatermark)
      events.warn('committed-records-set-aside', { folder: log.folder, from, highWatermark, path })
    }
    // If the logs diverge below the start of this one, it is fetched again from the leader's start.
    await (offset < log.startOffset ? log.resetTo(0) : log.truncateTo(offset))
    this.#context.onCommittedLost()
  }

  /**
   * This replica cannot go on from where it ends: all of it goes, and it begins where the leader's log does. What the leader knows there
   * of producers and keys comes first, in parts, and is synced before anything goes: without it, a repeat of what was sent before would be
   * taken for new once this replica leads. `no-room`: a part was not kept, and is to be asked for again after a while.
   */
  begin(part: StatePart): 'asks-on' | 'no-room' | Promise<void> {
    const { startOffset, stateBytes, position, bytes } = part
    const had = this.#beginning?.startOffset === startOffset ? this.#beginning.bytes : 0
    this.#beginning = null
    // It has begun from the front again, or the leader's start has moved meanwhile.
    if (position !== had && position !== 0) return 'asks-on'
    if (!this.#context.keeper.takePart(part)) return 'no-room'
    const taken = position + bytes.length
    if (taken === stateBytes) return this.#beginAt(startOffset)
    this.#beginning = { startOffset, bytes: taken }
    return 'asks-on'
  }

  async #beginAt(startOffset: number): Promise<void> {
    const { log, keeper } = this.#context
    await this.#cut(async () => {
      if (!(await keeper.adopt(startOffset))) return
      await log.resetTo(startOffset)
      this.#context.onBegun()
    }, startOffset)
  }

  /** The leader's log was trimmed within its first batch: this one, which is empty, takes the batch whole and is trimmed there, too. */
  async #beginWithin(baseOffset: number, bytes: Uint8Array): Promise<void> {
    const { log } = this.#context
    const { startOffset } = log
    const begin = async (): Promise<void> => {
      await log.resetTo(baseOffset)
      log.appendReplicated(bytes)
      await log.startAt(startOffset)
    }
    await this.#cut(begin, baseOffset)
  }

  /**
   * Every record below the high watermark is on each replica that may lead. So this leader was elected by hand, or has lost its records,
   * and what this replica has may be the last copy: it keeps that and follows no further.
   */
  #stop(offset: number, highWatermark: number): void {
    const { log, events } = this.#context
    this.#stopped =
      `the leader in epoch ${this.leaderEpoch} has no records from offset ${offset}, but the high watermark is ` +
      `${highWatermark}`
    events.error('leader-lacks-committed-records', { folder: log.folder, offset, highWatermark })
  }

  #cut(cut: () => Promise<unknown>, keptEnd: number): Promise<void> {
    const { cuts, keeper } = this.#context
    // Until the state has been read again there is no place to fetch from, and a new leader takes nothing.
    const cutting = keeper.cut(keptEnd, cut)
    return cuts.run(async () => {
      await cutting
      this.#context.onCut()
    })
  }
}
