// The leader's side towards one follower: what that broker follows here, and from where.
//
// A fetch tells how far the follower has synced each partition that it names. In a streamed session it is answered as often as one of its
// partitions has more, and every `PARK_MS` with what is known of high watermarks; the follower syncs one answer while it gets the next, and
// no more than that is under way. Else a fetch gets one answer. Batches are handed out before this broker's own sync of them has ended, so
// both syncs run side by side. They go out from where they lie in memory, the same for every follower; no record is looked at. Replicas in
// sync come first, and those that catch up or move share what `CatchUpPace` leaves them.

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
  /** Null: it is not open here. */
  heldOf(name: PartitionName): HeldPartition | null
  nextTurn(run: () => void): void
  /** False: it was not sent. */
  send(follower: number, message: ReplicaMessage): boolean
  /** Called when a follower outside the ISR, or any follower of a leader that is comparing logs, reports its position. */
  onBehind(held: HeldPartition): void
}

/** A fetch for which there is nothing is answered after this, so that followers learn the high watermark of partitions at rest. */
export const PARK_MS = 500
/** Of one answer. A batch that is larger goes alone. */
const ANSWER_BYTES_MAX = 1 << 20
/** Of it, for replicas that are not in sync where others were served within the last `BESIDE_MS`. */
const BESIDE_BYTES_MAX = 64 << 10
const BESIDE_MS = 20
/** Of a replica in sync, not known to be synced: the follower syncs one and gets the other. */
const ANSWERS_AHEAD_MAX = 2
/** Of those that are not in sync, all partitions together. */
const AHEAD_BYTES_MAX = 4 << 20
const AGAIN_MS = 20
/** What is committed is told with the next batches, or after this if none come: clients may read the follower. */
const TELL_MS = 20

export class FollowerFeed {
  /** Of batches, ever. */
  sentBytes = 0
  readonly #follower: number
  readonly #context: FollowerFeedContext
  readonly #entries = new Map<string, FeedEntry>()
  readonly #byHeld = new Map<HeldPartition, FeedEntry>()
  /** May have something for the follower. Each session has its own, since what is read for the one before may take until then. */
  #ready = new Set<FeedEntry>()
  /** By partition, with what the follower begins anew there. Kept from session to session, for a large one takes a while. */
  readonly #states = new Map<string, StateParts>()
  /** Of the latest answer, which the follower may not have taken, and its number. */
  #unconfirmed: FeedEntry[] = []
  #answeredNumber = 0
  #session = -1
  #isStreamed = false
  /** Of this session, if it is streamed. */
  #answerCount = 0
  /** Sent to replicas that are not in sync, and not known to be synced. */
  #aheadBytes = 0
  #besideUntilMs = 0
  #brokerEpoch = 0
  /** The number of the fetch that is parked; 0: none. */
  #parked = 0
  #isAnswerDue = false
  #isGathering = false
  /** There was more to answer while an answer was gathered. */
  #isMissed = false
  /** An answer is due once more may be sent to replicas that are not in sync. */
  #isPaced = false
  #timer: TimerHandle | null = null
  /** More is committed than the follower has been told. */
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
    // What the follower did not take of the last answer is answered again.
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

  /** The partition has more for its followers, or leads no more. */
  wake(held: HeldPartition): void {
    const entry = this.#byHeld.get(held)
    if (entry === undefined || entry.isAnswered) return
    this.#ready.add(entry)
    if (this.#parked !== 0) this.#answerSoon()
  }

  /** More of the partition is committed. */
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

  /** The link is down: the follower begins another session. */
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

  /** The follower begins another session. */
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
    // Producers wait for what it has synced, so that counts now and not only when this fetch is answered.
    if (!isServed(entry, this.#follower) || verdictOn(entry).kind !== 'good') return
    entry.isNews = false
    this.#count(entry, place)
  }

  /** The follower has synced more of what it was sent since it named a good place: of what else it has nothing counts. */
  #noteSynced(synced: FetchEntry): void {
    const entry = this.#entries.get(keyOf(synced))
    if (entry === undefined || entry.isNews || !isServed(entry, this.#follower)) return
    if (entry.place.leaderEpoch !== synced.leaderEpoch || synced.offset > entry.next) return
    this.#forget(entry, synced.offset)
    this.#count(entry, synced)
    // One that is in the answer which is gathered at present goes on when that is sent.
    if (!entry.isAnswered && entry.isBehind) this.#ready.add(entry)
  }

  /** Nothing below `end` is under way to the follower any more. */
  #forget({ unsynced }: FeedEntry, end: number): void {
    while (unsynced.length > 0 && unsynced[0].end <= end) this.#aheadBytes -= unsynced.shift()!.bytes
  }

  /** What was gathered for them did not reach the follower, unless they have been named again since. */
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

  /** Partitions that are appended to in one turn are answered together. */
  #answerSoon(): void {
    if (this.#isAnswerDue) return
    this.#isAnswerDue = true
    this.#context.nextTurn(() => {
      this.#isAnswerDue = false
      void this.#answer(false)
    })
  }

  /** What is left for replicas that are not in sync may go then. */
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

  /** `isDue`: answers even with nothing. */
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
      // Another fetch came meanwhile.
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
    // The lane is full. A fetch that is lost with it begins another session.
    this.#answerAgain(answered.map(({ entry }) => entry))
    const { timers } = this.#context
    timers.at(timers.nowMs() + AGAIN_MS, { expire: () => this.#answerSoon() })
  }

  /** The fetch is answered. */
  #sent(answered: readonly Gathered[]): void {
    this.#unconfirmed = answered.map(({ entry }) => entry)
    this.#answeredNumber = this.#parked
    this.#parked = 0
    this.#disarm()
  }

  /** The follower is about to stand behind what was sent. */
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
      // More may have been appended while this was read, and the follower does not stand there any more.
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
    // Those in sync came first, and what they wait for is not made long by others.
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

  /** What keeps the follower from going on where it is; null: nothing. */
  #judge(entry: FeedEntry): AnswerEntry | null {
    const { topicId, partition } = entry.place
    if (!isServed(entry, this.#follower)) return { topicId, partition, kind: 'refused' }
    if (!entry.isNews) return null
    const verdict = verdictOn(entry)
    // No follower is truncated until the leader has compared logs, because it may have the records that the leader lacks.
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

  /** Takes note of how far the follower has synced. */
  #count(entry: ServedEntry, { offset: syncedEnd, startOffset }: FetchEntry, divergentEpoch?: number): void {
    const { held, place } = entry
    if (this.#states.size > 0) this.#states.delete(keyOf(place))
    held.live.noteFollower(this.#follower, { syncedEnd, startOffset, divergentEpoch }, this.#brokerEpoch)
    if (held.isAsking || !isInSync(entry, this.#follower)) this.#context.onBehind(held)
  }

  /** Null: there is nothing for the follower. */
  async #read(entry: FeedEntry, bytesMax: number, tellsEnds: boolean): Promise<Gathered | null> {
    const { live } = entry.held!
    const { place, next } = entry
    const pieces: Uint8Array[] = []
    let left = bytesMax
    let end = next
    for (;;) {
      const read = await live.readForFollower(end, left)
      if (read.kind !== 'batches') {
        // Damaged here, or cut or trimmed meanwhile: the follower asks again.
        if (pieces.length === 0) return { entry, place, answer: { ...nameOf(entry), kind: 'refused' }, end }
        break
      }
      // One batch may be larger than what was asked for, and then goes alone.
      if (read.bytes.length === 0 || (pieces.length > 0 && read.bytes.length > left)) break
      pieces.push(read.bytes)
      left -= read.bytes.length
      end = read.nextOffset
      // What follows is likely as large, and would be read from the disk in vain.
      if (left < read.bytes.length) break
    }
    const answer = this.#answerOf(entry, next, end, pieces, tellsEnds)
    return answer === null ? null : { entry, place, answer, end }
  }

  /** The next part of what is known where the log begins; from the front where the follower has a part of something else. */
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
    // One batch stands for several that compaction has emptied, and the follower ends in the midst of them. One that is empty takes the
    // batch whole, within which this log was trimmed.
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
