// The leader's side of replication to one follower. It tracks the partitions that the follower replicates and their
// positions.
//
// A fetch reports how far the follower has synced each listed partition. In a streaming session the leader responds
// whenever a partition has new data, and every `REPLICA_FETCH_WAIT_MS` with the high watermarks. At most two responses
// are in flight, so the follower syncs one while it receives the next. In other sessions each fetch gets one response.
//
// Batches are sent before the leader's own sync completes, so both syncs run in parallel. They are sent from memory
// without copying or decoding. In-sync replicas have priority, and the others share the rate that `CatchUpThrottle`
// allows.

import { lengthOf } from '../base/index.ts'
import type { TimerHandle, Timers } from '../timers/index.ts'
import type { StateParts } from '../partition/index.ts'
import { baseOffsetOf } from '../record/index.ts'
import type { HeldPartition } from '../replicas/index.ts'
import type { CatchUpPace } from './catch-up-pace.ts'
import {
  FeedEntry,
  type Gathered,
  isInSync,
  isServed,
  keyOf,
  nameOf,
  NOTHING_TOLD,
  type ServedEntry,
  verdictOn,
} from './feed-entry.ts'
import {
  type AnswerEntry,
  ENTRIES_MAX,
  type FetchEntry,
  type PartitionName,
  type ReplicaFetch,
  type ReplicaMessage,
} from './fetch-codec.ts'

export interface FollowerFeedContext {
  readonly timers: Timers
  readonly pace: CatchUpPace
  /** Returns the local partition, or null if it is not open on this broker. */
  heldOf(name: PartitionName): HeldPartition | null
  nextTurn(run: () => void): void
  /** Sends a message to the follower. Returns false if it was not sent. */
  send(follower: number, message: ReplicaMessage): boolean
  /**
   * Called when a follower outside the ISR, or any follower of a leader that is comparing logs, reports its position.
   */
  onBehind(held: HeldPartition): void
}

/**
 * How long a fetch waits for data before it gets an empty response, so that followers learn the high watermarks of idle
 * partitions.
 */
export const PARK_MS = 500
/** Maximum size of one response. A larger batch is sent in a response of its own. */
const ANSWER_BYTES_MAX = 1 << 20
/**
 * Maximum bytes per response for out-of-sync replicas, if an in-sync replica was served within the last
 * `BUSY_WINDOW_MS`.
 */
const BESIDE_BYTES_MAX = 64 << 10
const BESIDE_MS = 20
/**
 * Maximum number of unconfirmed responses for an in-sync replica. The follower syncs one while it receives the other.
 */
const ANSWERS_AHEAD_MAX = 2
/** Maximum unconfirmed bytes for all out-of-sync replicas of this follower together. */
const AHEAD_BYTES_MAX = 4 << 20
const AGAIN_MS = 20
/**
 * A new high watermark is sent with the next batches, or after this delay if there are none, because clients may read
 * from the follower.
 */
const TELL_MS = 20

export class FollowerFeed {
  /** Total size of the batches sent to this follower. */
  sentBytes = 0
  readonly #follower: number
  readonly #context: FollowerFeedContext
  readonly #entries = new Map<string, FeedEntry>()
  readonly #byHeld = new Map<HeldPartition, FeedEntry>()
  /**
   * The partitions that may have data to send. Each session has its own set, because a read for the previous session
   * may still be running.
   */
  #ready = new Set<FeedEntry>()
  /**
   * The state transfers in progress, by partition. They survive a session change, because a large transfer takes a
   * while.
   */
  readonly #states = new Map<string, StateParts>()
  /**
   * The partitions in the latest response, which the follower may not have applied. The next field is that response's
   * number.
   */
  #unconfirmed: FeedEntry[] = []
  #answeredNumber = 0
  #session = -1
  #isStreamed = false
  /** Number of responses sent in the current streaming session. */
  #answerCount = 0
  /** Bytes sent to out-of-sync replicas and not yet confirmed as synced. */
  #aheadBytes = 0
  #besideUntilMs = 0
  #brokerEpoch = 0
  /** The number of the fetch that is waiting for a response, or 0 if there is none. */
  #parked = 0
  #isAnswerDue = false
  #isGathering = false
  /** True if another response was requested while one was being built. */
  #isMissed = false
  /** True if a response is scheduled for the time when the catch-up throttle allows more data. */
  #isPaced = false
  #timer: TimerHandle | null = null
  /** The partitions whose new high watermark has not been sent yet. */
  readonly #untold = new Set<FeedEntry>()
  #tellTimer: TimerHandle | null = null

  constructor(follower: number, context: FollowerFeedContext) {
    this.#follower = follower
    this.#context = context
  }

  onFetch(asked: ReplicaFetch): void {
    if (asked.isWhole) this.#begin(asked.session)
    else if (asked.session !== this.#session) return this.refuse(asked)
    this.#isStreamed = asked.isStreamed
    this.#brokerEpoch = asked.brokerEpoch
    if (this.#isStreamed && asked.number !== this.#parked + 1) {
      this.#begin(-1)
      return this.refuse(asked)
    }
    // Resend the last response if the follower did not apply it.
    if (!this.#isStreamed && asked.answered !== this.#answeredNumber) this.#answerAgain(this.#unconfirmed)
    this.#unconfirmed = []
    for (const place of asked.entries) {
      if (place.what === 'synced') this.#noteSynced(place)
      else this.#note(place)
    }
    this.#parked = asked.number
    if (!this.#isStreamed || asked.isWhole) this.#park()
    if (this.#ready.size > 0) this.#answerSoon()
  }

  /** Called when the partition has new data for followers, or its role changes. */
  wake(held: HeldPartition): void {
    const entry = this.#byHeld.get(held)
    if (entry === undefined || entry.isAnswered) return
    this.#ready.add(entry)
    if (this.#parked !== 0) this.#answerSoon()
  }

  /** Called when the partition's high watermark advances. */
  committed(held: HeldPartition): void {
    const entry = this.#byHeld.get(held)
    if (entry !== undefined && !entry.isAnswered) this.#tellSoon(entry)
  }

  #tellSoon(entry: FeedEntry): void {
    this.#untold.add(entry)
    if (this.#tellTimer !== null) return
    const { timers } = this.#context
    const expire = (): void => {
      this.#tellTimer = null
      for (const one of this.#untold) if (!one.isAnswered && one.isStale) this.#ready.add(one)
      this.#untold.clear()
      if (this.#ready.size > 0) void this.#answer(true)
    }
    this.#tellTimer = timers.at(timers.nowMs() + TELL_MS, { expire })
  }

  /** Discards the session after the connection fails. The follower will start a new one. */
  down(): void {
    this.#begin(-1)
    this.#states.clear()
  }

  #begin(session: number): void {
    this.#session = session
    this.#entries.clear()
    this.#byHeld.clear()
    this.#ready = new Set()
    this.#untold.clear()
    this.#unconfirmed = []
    this.#answeredNumber = 0
    this.#answerCount = 0
    this.#aheadBytes = 0
    this.#parked = 0
    this.#disarm()
  }

  /** Rejects a fetch, which makes the follower start a new session. */
  refuse({ session, number }: ReplicaFetch): void {
    this.#context.send(this.#follower, { kind: 'unknown', session, number })
  }

  #note(place: FetchEntry): void {
    const key = keyOf(place)
    const known = this.#entries.get(key)
    if (known !== undefined) {
      this.#forget(known, Infinity)
      for (const waiting of [this.#ready, this.#untold]) waiting.delete(known)
      if (known.held !== null) this.#byHeld.delete(known.held)
      this.#entries.delete(key)
    }
    if (place.what === 'goes') return
    const held = this.#context.heldOf(place)
    const entry = known?.held === held ? known : new FeedEntry(held)
    entry.goFrom(place, this.#isStreamed)
    this.#entries.set(key, entry)
    if (held !== null) this.#byHeld.set(held, entry)
    this.#ready.add(entry)
    // Record the follower's progress now instead of at response time, because producers are waiting for it.
    if (!isServed(entry, this.#follower) || verdictOn(entry).kind !== 'good') return
    entry.isNews = false
    this.#count(entry, place)
  }

  /** Records the follower's sync progress. Only records that were sent after a validated position count. */
  #noteSynced(synced: FetchEntry): void {
    const entry = this.#entries.get(keyOf(synced))
    if (entry === undefined || entry.isNews || !isServed(entry, this.#follower)) return
    if (entry.place.leaderEpoch !== synced.leaderEpoch || synced.offset > entry.next) return
    this.#forget(entry, synced.offset)
    this.#count(entry, synced)
    // A partition in the response that is being built continues after that response is sent.
    if (!entry.isAnswered && entry.isBehind) this.#ready.add(entry)
  }

  /** Removes the responses that end at or before `end` from the in-flight accounting. */
  #forget({ unsynced }: FeedEntry, end: number): void {
    while (unsynced.length > 0 && unsynced[0].end <= end) this.#aheadBytes -= unsynced.shift()!.bytes
  }

  /**
   * Queues partitions again after their response failed to reach the follower. Skips entries that have since been
   * replaced.
   */
  #answerAgain(entries: readonly FeedEntry[]): void {
    for (const entry of entries) {
      if (this.#entries.get(keyOf(entry.place)) !== entry) continue
      entry.isAnswered = false
      entry.told = NOTHING_TOLD
      this.#ready.add(entry)
    }
  }

  #park(): void {
    this.#disarm()
    const { timers } = this.#context
    const expire = (): void => {
      this.#timer = null
      for (const entry of this.#entries.values()) if (!entry.isAnswered && entry.isStale) this.#ready.add(entry)
      if (this.#isStreamed) this.#park()
      void this.#answer(true)
    }
    this.#timer = timers.at(timers.nowMs() + PARK_MS, { expire })
  }

  /** Schedules a response for the next tick, so that all appends of the current tick share it. */
  #answerSoon(): void {
    if (this.#isAnswerDue) return
    this.#isAnswerDue = true
    this.#context.nextTurn(() => {
      this.#isAnswerDue = false
      void this.#answer(false)
    })
  }

  /** Schedules a response for the time when the throttle allows more data to out-of-sync replicas. */
  #answerLater(waitMs: number): void {
    if (this.#isPaced) return
    this.#isPaced = true
    const { timers } = this.#context
    const expire = (): void => {
      this.#isPaced = false
      this.#answerSoon()
    }
    timers.at(timers.nowMs() + waitMs, { expire })
  }

  /** Builds and sends a response. If `isDue` is true, it is sent even if it is empty. */
  async #answer(isDue: boolean): Promise<void> {
    if (this.#parked === 0) return
    if (this.#isGathering) {
      this.#isMissed = true
      return
    }
    const session = this.#session
    const number = this.#parked
    this.#isGathering = true
    const gathered = await this.#gather(isDue)
    this.#isGathering = false
    if (this.#isMissed) this.#answerSoon()
    this.#isMissed = false
    if (session !== this.#session || (number !== this.#parked && !this.#isStreamed)) {
      // Another fetch arrived while the response was being built.
      if (session === this.#session) this.#answerAgain(gathered.map(({ entry }) => entry))
      if (this.#parked !== 0) this.#answerSoon()
      return
    }
    const answered = gathered.filter(({ entry, place }) => entry.place === place)
    const renamed = gathered.filter(({ entry, place }) => entry.place !== place)
    this.#answerAgain(renamed.map(({ entry }) => entry))
    if (answered.length === 0 && !isDue) return
    const entries = answered.map(({ answer }) => answer)
    const count = this.#isStreamed ? this.#answerCount + 1 : 0
    if (this.#context.send(this.#follower, { kind: 'answer', session, number: this.#parked, count, entries })) {
      this.#answerCount = count
      if (this.#isStreamed) this.#goOn(answered)
      else this.#sent(answered)
      return
    }
    // The channel is full, so retry later. If the connection fails meanwhile, the follower starts a new session.
    this.#answerAgain(answered.map(({ entry }) => entry))
    const { timers } = this.#context
    timers.at(timers.nowMs() + AGAIN_MS, { expire: () => this.#answerSoon() })
  }

  /** Records that the waiting fetch of a non-streaming session has received its response. */
  #sent(answered: readonly Gathered[]): void {
    this.#unconfirmed = answered.map(({ entry }) => entry)
    this.#answeredNumber = this.#parked
    this.#parked = 0
    this.#disarm()
  }

  /** Advances the positions of a streaming session past the batches that were sent. */
  #goOn(answered: readonly Gathered[]): void {
    for (const { entry, answer, end } of answered) {
      if (answer.kind !== 'batches' || end === entry.next) continue
      const bytes = isInSync(entry, this.#follower) ? 0 : lengthOf(answer.pieces)
      entry.next = end
      entry.unsynced.push({ end, bytes })
      entry.isAnswered = false
      this.#aheadBytes += bytes
      if (entry.isBehind) this.#ready.add(entry)
    }
    if (this.#ready.size > 0) this.#answerSoon()
  }

  async #gather(tellsEnds: boolean): Promise<Gathered[]> {
    const ready = this.#ready
    const gathered: Gathered[] = []
    const lagging = new Set<FeedEntry>()
    let left = ANSWER_BYTES_MAX
    const put = (one: Gathered | null): number => {
      if (one === null) return 0
      const { entry, answer } = one
      const bytes = answer.kind === 'batches' ? lengthOf(answer.pieces) : 0
      entry.isAnswered = answer.kind !== 'batches' || bytes > 0
      // An append during the read may have queued the partition again, but its position is about to change.
      if (entry.isAnswered) ready.delete(entry)
      gathered.push(one)
      return bytes
    }
    const { pace, timers } = this.#context
    for (const entry of ready) {
      if (left <= 0 || gathered.length === ENTRIES_MAX) break
      ready.delete(entry)
      lagging.delete(entry)
      const { place, next } = entry
      const refused = this.#judge(entry)
      if (refused !== null) put({ entry, place, answer: refused, end: next })
      else if (!isInSync(entry, this.#follower)) lagging.add(entry)
      else if (entry.unsynced.length < ANSWERS_AHEAD_MAX) left -= put(await this.#read(entry, left, tellsEnds))
    }
    // Limit the catch-up data while in-sync replicas are active, so that it does not delay their responses.
    if (left < ANSWER_BYTES_MAX) this.#besideUntilMs = timers.nowMs() + BESIDE_MS
    const isBeside = timers.nowMs() < this.#besideUntilMs
    if (isBeside) left = Math.min(left, BESIDE_BYTES_MAX)
    const aheadBytesMax = isBeside ? ANSWERS_AHEAD_MAX * BESIDE_BYTES_MAX : AHEAD_BYTES_MAX
    for (const entry of lagging) {
      const waitMs = pace.waitMs(timers.nowMs())
      if (waitMs > 0) this.#answerLater(waitMs)
      if (waitMs > 0 || left <= 0 || this.#aheadBytes >= aheadBytesMax || gathered.length === ENTRIES_MAX) {
        ready.add(entry)
        continue
      }
      const bytes = put(await this.#read(entry, Math.min(left, pace.bytesMax), tellsEnds))
      pace.note(bytes, timers.nowMs())
      left -= bytes
    }
    return gathered
  }

  /**
   * Validates the follower's position. Returns null if replication can continue from it, and the response entry
   * otherwise.
   */
  #judge(entry: FeedEntry): AnswerEntry | null {
    const { topicId, partition } = entry.place
    if (!isServed(entry, this.#follower)) return { topicId, partition, kind: 'refused' }
    if (!entry.isNews) return null
    const verdict = verdictOn(entry)
    // No follower is truncated until the leader has compared logs, because it may have the records that the leader
    // lacks.
    if (verdict.kind === 'diverged' && entry.held.isAsking) {
      this.#count(entry, entry.place, entry.place.lastEpoch)
      return { topicId, partition, kind: 'refused' }
    }
    if (verdict.kind === 'diverged') return { topicId, partition, kind: 'diverged', ...verdict.end }
    if (verdict.kind === 'below-start') return this.#beginAnew(entry, entry.held.live)
    entry.isNews = false
    this.#count(entry, entry.place)
    return null
  }

  /** Reports the follower's synced offset to the partition. */
  #count(entry: ServedEntry, { offset: syncedEnd, startOffset }: FetchEntry, divergentEpoch?: number): void {
    const { held, place } = entry
    if (this.#states.size > 0) this.#states.delete(keyOf(place))
    held.live.noteFollower(this.#follower, { syncedEnd, startOffset, divergentEpoch }, this.#brokerEpoch)
    if (held.isAsking || !isInSync(entry, this.#follower)) this.#context.onBehind(held)
  }

  /** Reads the next batches for one partition. Returns null if there is nothing to send. */
  async #read(entry: FeedEntry, bytesMax: number, tellsEnds: boolean): Promise<Gathered | null> {
    const { live } = entry.held!
    const { place, next } = entry
    const pieces: Uint8Array[] = []
    let left = bytesMax
    let end = next
    for (;;) {
      const read = await live.readForFollower(end, left)
      if (read.kind !== 'batches') {
        // The log is corrupt, or was truncated or trimmed during the read. The follower will retry.
        if (pieces.length === 0) return { entry, place, answer: { ...nameOf(entry), kind: 'refused' }, end }
        break
      }
      // A batch that exceeds the limit is sent only if it is the first one.
      if (read.bytes.length === 0 || (pieces.length > 0 && read.bytes.length > left)) break
      pieces.push(read.bytes)
      left -= read.bytes.length
      end = read.nextOffset
      // The next batch is probably as large, so reading it would be wasted I/O.
      if (left < read.bytes.length) break
    }
    const answer = this.#answerOf(entry, next, end, pieces, tellsEnds)
    return answer === null ? null : { entry, place, answer, end }
  }

  /**
   * Returns the next part of the state at the log start offset. Restarts the transfer if the follower's partial state
   * is outdated.
   */
  #beginAnew(entry: FeedEntry, live: HeldPartition['live']): AnswerEntry {
    const { topicId, partition, stateBytes } = entry.place
    const key = keyOf(entry.place)
    const begun = stateBytes > 0 ? this.#states.get(key) : undefined
    let part = begun?.startOffset === live.startOffset ? begun.at(stateBytes) : null
    if (part === null) {
      const state = live.stateAtStart()
      if (state !== null) this.#states.set(key, state)
      part = state?.at(0) ?? null
    }
    return part === null ? { topicId, partition, kind: 'refused' } : { topicId, partition, kind: 'begins', part }
  }

  #answerOf(entry: FeedEntry, from: number, end: number, pieces: Uint8Array[], tellsEnds: boolean): AnswerEntry | null {
    const { live } = entry.held!
    // The follower's log may end inside a batch that compaction merged from several empty ones, which requires a reset.
    // An empty follower instead accepts the entire batch that contains the log start offset.
    const isEmpty = entry.place.lastEpoch < 0 && from === entry.place.offset
    if (pieces.length > 0 && baseOffsetOf(pieces[0], 0) < from && !isEmpty) return this.#beginAnew(entry, live)
    const isTold = live.startOffset !== entry.told.startOffset || (tellsEnds && entry.isStale)
    if (pieces.length === 0 && !isTold) {
      if (entry.isStale) this.#tellSoon(entry)
      return null
    }
    const ends = live.leaderEnds
    entry.tell(ends, pieces.length > 0 ? end : null)
    this.sentBytes += lengthOf(pieces)
    return { ...nameOf(entry), kind: 'batches', ends, pieces }
  }

  #disarm(): void {
    if (this.#timer !== null) this.#context.timers.cancel(this.#timer)
    this.#timer = null
  }
}
