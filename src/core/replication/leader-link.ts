// The follower's side of replication from one leader. One session covers all partitions that this broker replicates
// from it. A fetch sets a partition's position. The leader then streams batches, and the follower reports how far it
// has synced:
//
//   fetch (start offset) → response (batches, appended) → sync → fetch (synced offset)
//                          response ...                   (the leader keeps sending)
//
// An unexpected event, such as a mismatched batch or a truncation, stops the partition's stream until it sends a new
// position. Stale responses are recognized by the number of the last fetch that the leader processed, and are ignored.
//
// Below `REPLICATION_STREAMING_LEVEL` each fetch has one response. Only the response to the latest fetch is applied,
// and the leader resends the data of the others. A partition sends its new position once the response is synced.

import type { TimerHandle, Timers } from '../timers/index.ts'
import type { Random } from '../ports/index.ts'
import type { HeldPartition } from '../replicas/index.ts'
import {
  type AnswerEntry,
  ENTRIES_MAX,
  type FetchEntry,
  type ReplicaAnswer,
  type ReplicaMessage,
  type UnknownSession,
} from './fetch-codec.ts'
import { PARK_MS } from './follower-feed.ts'

export interface LeaderLinkContext {
  readonly timers: Timers
  /** Whether all brokers in the cluster support streaming sessions. */
  mayStream(): boolean
  readonly random: Random
  /** Returns this broker's current broker epoch. */
  brokerEpoch(): number
  heldOf(entry: AnswerEntry): HeldPartition | null
  /** Sends a message to the leader. Returns false if it was not sent. */
  send(leader: number, message: ReplicaMessage): boolean
  /** Called if a response is invalid. No part of it was applied. */
  onFault(held: HeldPartition, why: string): void
  /** Overrides the limit on message numbers, for tests. */
  readonly numbersMax?: number
}

/**
 * Limit on message numbers. They have 32 bits, which a busy session exhausts in weeks, so a new session starts at this
 * limit.
 */
const NUMBERS_MAX = 2 ** 31

/** If the leader is silent for this long, the session or a response is assumed lost, and a new session starts. */
const LOST_MS = PARK_MS + 1_500
/** Delay before retrying a failed fetch. */
const AGAIN_MS = 50
/** Delay before retrying after the disk was full. */
const NO_ROOM_MS = 1_000

/** Marks a partition that has no valid position at the leader. */
const NOT_PLACED = Infinity

const NOWHERE = { leaderEpoch: 0, offset: 0, lastEpoch: -1, startOffset: 0, stateBytes: 0 }

export class LeaderLink {
  /** Total size of the batches fetched from this leader. */
  fetchedBytes = 0
  readonly #leader: number
  readonly #context: LeaderLinkContext
  readonly #followed = new Set<HeldPartition>()
  /** The partitions to include in the next fetch. */
  readonly #changed = new Set<HeldPartition>()
  /** The partitions to remove from the session in the next fetch. */
  readonly #gone: HeldPartition[] = []
  /** For each partition, the number of the fetch that last sent its position. */
  readonly #placed = new Map<HeldPartition, number>()
  #session = 0
  #isStreamed = false
  #number = 0
  #answered = 0
  /** Number of responses received in the current streaming session. */
  #answerCount = 0
  #heardMs = 0
  #isWhole = true
  #isOut = false
  #isUp = false
  #isAskDue = false
  #timer: TimerHandle | null = null
  #isClosed = false

  constructor(leader: number, context: LeaderLinkContext) {
    this.#leader = leader
    this.#context = context
  }

  get isIdle(): boolean {
    return this.#followed.size === 0
  }

  /** Starts replicating the partition in its current leader epoch. */
  follow(held: HeldPartition): void {
    this.#followed.add(held)
    this.placeAnew(held)
  }

  unfollow(held: HeldPartition): void {
    if (!this.#followed.delete(held)) return
    this.#changed.delete(held)
    if (this.#placed.delete(held)) this.#gone.push(held)
    this.#askSoon()
  }

  /**
   * Pauses the partition after the disk was full, so that the leader does not keep resending data that cannot be
   * stored.
   */
  refused(held: HeldPartition): void {
    this.#unplace(held)
    this.#later(held, NO_ROOM_MS)
  }

  /** Restarts the partition's fetch from its log end offset. */
  placeAnew(held: HeldPartition): void {
    this.#unplace(held)
    this.changed(held)
  }

  /** Includes the partition in the next fetch, for example after it has synced more records. */
  changed(held: HeldPartition): void {
    if (!this.#followed.has(held)) return
    this.#changed.add(held)
    this.#askSoon()
  }

  up(): void {
    this.#isUp = true
    this.#beginAnew()
  }

  /** Called when the connection fails. In-flight messages are lost. */
  down(): void {
    this.#isUp = false
    this.#isOut = false
    this.#disarm()
  }

  close(): void {
    this.#isClosed = true
    this.#disarm()
  }

  onUnknown({ session, number }: UnknownSession): void {
    if (session === this.#session && number === this.#number) this.#beginAnewLater()
  }

  onAnswer(answer: ReplicaAnswer): void {
    if (answer.session !== this.#session || this.#isClosed || answer.count > 0 !== this.#isStreamed) return
    if (this.#isStreamed) this.#onStreamed(answer)
    else if (answer.number === this.#number && this.#isOut) this.#onAnswered(answer)
  }

  #onStreamed({ number, count, entries }: ReplicaAnswer): void {
    if (count !== ++this.#answerCount) return this.#beginAnew()
    this.#heardMs = this.#context.timers.nowMs()
    this.#answered = number
    for (const entry of entries) {
      const held = this.#context.heldOf(entry)
      if (held !== null && number >= (this.#placed.get(held) ?? NOT_PLACED)) this.#takeStreamed(held, entry)
    }
  }

  #takeStreamed(held: HeldPartition, entry: AnswerEntry): void {
    const { live } = held
    const { endOffset } = live
    if (entry.kind !== 'batches') this.#unplace(held)
    // The operation that blocks appends will signal when fetching can resume.
    else if (live.following?.takes !== true) return this.#unplace(held)
    const isAppended = this.#take(held, entry) && live.endOffset > endOffset
    if (entry.kind === 'batches' && entry.pieces[0].length > 0 && !isAppended) this.#unplace(held)
  }

  /** Ignores responses for the partition until it sends a new position. */
  #unplace(held: HeldPartition): void {
    if (this.#placed.has(held)) this.#placed.set(held, NOT_PLACED)
  }

  #onAnswered({ number, entries }: ReplicaAnswer): void {
    this.#isOut = false
    this.#answered = number
    this.#disarm()
    let mustWait = false
    for (const entry of entries) {
      const held = this.#context.heldOf(entry)
      if (held !== null && this.#followed.has(held) && this.#take(held, entry)) mustWait = true
    }
    // Appended partitions are fetched again after their sync. The timer keeps a slow sync from delaying the others.
    if (!mustWait || this.#changed.size > 0) this.#askSoon()
    else this.#arm(AGAIN_MS, () => this.#ask())
  }

  /** Applies one response entry. Returns true if the partition's position will change asynchronously as a result. */
  #take(held: HeldPartition, entry: AnswerEntry): boolean {
    const { live } = held
    const { following } = live
    if (following === null) return false
    switch (entry.kind) {
      case 'batches': {
        const [bytes] = entry.pieces
        this.fetchedBytes += bytes.length
        const fault = live.takeFromLeader(bytes, entry.ends)
        if (fault !== null) {
          this.#context.onFault(held, fault)
          this.#unplace(held)
          this.#later(held)
        }
        return fault === null && bytes.length > 0
      }
      case 'diverged':
        void following.truncate(entry)
        return true
      case 'begins': {
        const begun = following.begin(entry.part)
        if (begun === 'no-room') this.#later(held)
        else if (begun === 'asks-on') this.changed(held)
        return begun instanceof Promise
      }
      case 'refused':
        this.#later(held)
        return false
    }
  }

  #later(held: HeldPartition, ms = AGAIN_MS): void {
    const { timers } = this.#context
    timers.at(timers.nowMs() + ms, { expire: () => this.changed(held) })
  }

  #beginAnewLater(): void {
    this.#isOut = false
    this.#arm(AGAIN_MS, () => this.#beginAnew())
  }

  /** Starts a new session with a full fetch of all partitions. */
  #beginAnew(): void {
    if (!this.#isUp || this.#isClosed) return
    this.#session = this.#context.random.u32()
    this.#isStreamed = this.#context.mayStream()
    this.#number = 0
    this.#answered = 0
    this.#answerCount = 0
    this.#isWhole = true
    this.#isOut = false
    this.#gone.length = 0
    this.#placed.clear()
    for (const held of this.#followed) this.#changed.add(held)
    this.#askSoon()
  }

  /** Schedules a fetch in a microtask, so that all partitions synced in one round share it. */
  #askSoon(): void {
    if (this.#isAskDue) return
    this.#isAskDue = true
    void Promise.resolve().then(() => {
      this.#isAskDue = false
      this.#ask()
    })
  }

  #ask(): void {
    if (!this.#isUp || this.#isClosed) return
    if (this.#isWhole && this.#followed.size === 0) return
    const { numbersMax = NUMBERS_MAX } = this.#context
    const isUsedUp = Math.max(this.#number, this.#answerCount) >= numbersMax
    if (isUsedUp || (!this.#isStreamed && this.#context.mayStream())) return this.#beginAnew()
    const entries = this.#entries(this.#number + 1)
    if (entries.length === 0 && !this.#isWhole && (this.#isOut || this.#isStreamed)) return
    this.#number++
    const isSent = this.#context.send(this.#leader, {
      kind: 'fetch',
      isStreamed: this.#isStreamed,
      session: this.#session,
      number: this.#number,
      answered: this.#answered,
      brokerEpoch: this.#context.brokerEpoch(),
      isWhole: this.#isWhole,
      entries,
    })
    if (!isSent) return this.#beginAnewLater()
    if (!this.#isStreamed) this.#arm(LOST_MS, () => this.#beginAnew())
    else if (this.#isWhole) this.#listen()
    this.#isWhole = false
    this.#isOut = true
    if (this.#changed.size > 0 && entries.length === ENTRIES_MAX) this.#askSoon()
  }

  /** Starts a watchdog that restarts the session if the leader stays silent or does not process a fetch. */
  #listen(): void {
    this.#heardMs = this.#context.timers.nowMs()
    let sent = this.#number
    const look = (): void => {
      const silentMs = this.#context.timers.nowMs() - this.#heardMs
      if (silentMs >= LOST_MS || this.#answered < sent) return this.#beginAnew()
      sent = this.#number
      this.#arm(LOST_MS - silentMs, look)
    }
    this.#arm(LOST_MS, look)
  }

  /** Drains the queues into fetch entries. A partition is omitted until it has a position. */
  #entries(number: number): FetchEntry[] {
    const entries: FetchEntry[] = []
    for (const { topicId, partition } of this.#gone.splice(0, ENTRIES_MAX)) {
      entries.push({ topicId, partition, what: 'goes', ...NOWHERE })
    }
    for (const held of this.#changed) {
      if (entries.length >= ENTRIES_MAX) break
      this.#changed.delete(held)
      const { topicId, partition, live } = held
      const { following, startOffset } = live
      if (following === null) continue
      const { leaderEpoch } = following
      if (this.#isStreamed && (this.#placed.get(held) ?? NOT_PLACED) !== NOT_PLACED) {
        const offset = following.syncedEnd
        entries.push({
          topicId,
          partition,
          what: 'synced',
          leaderEpoch,
          offset,
          lastEpoch: -1,
          startOffset,
          stateBytes: 0,
        })
        continue
      }
      const { place } = following
      if (place === null) continue
      this.#placed.set(held, number)
      entries.push({ topicId, partition, what: 'follows', leaderEpoch, startOffset, ...place })
    }
    return entries
  }

  #arm(ms: number, run: () => void): void {
    this.#disarm()
    const { timers } = this.#context
    this.#timer = timers.at(timers.nowMs() + ms, { expire: run })
  }

  #disarm(): void {
    if (this.#timer !== null) this.#context.timers.cancel(this.#timer)
    this.#timer = null
  }
}
