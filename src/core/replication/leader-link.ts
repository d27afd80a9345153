// The follower's side towards one leader: one session that covers every partition this broker follows there. A fetch names the place from
// which a partition goes on. From there the leader sends whatever comes, and is told in turn how far it is synced here:
//
//   fetch: from here on → answer: batches are appended → their sync → fetch: synced up to there
//                         answer: …                     (the leader goes on meanwhile)
//
// What is not as expected (a batch that does not fit, a log that was cut) ends that, until the partition names a place again: answers that
// were under way are known by the number of the last fetch that the leader had taken, and are passed over.
//
// Below `STREAMS_LEVEL` each fetch has one answer. Only that to the latest fetch is taken, and what the leader had answered before is
// answered again. The partitions of an answer name their place once it is synced.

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
  /** Whether every broker of the cluster knows streamed sessions. */
  mayStream(): boolean
  readonly random: Random
  /** Of this broker's registration. */
  brokerEpoch(): number
  heldOf(entry: AnswerEntry): HeldPartition | null
  /** False: it was not sent. */
  send(leader: number, message: ReplicaMessage): boolean
  /** The answer was not what a leader sends, and nothing of it was taken. */
  onFault(held: HeldPartition, why: string): void
  /** Tests have their own. */
  readonly numbersMax?: number
}

/** Messages of a session are numbered in 32 bits, which a busy one has used up after some weeks: another begins before that. */
const NUMBERS_MAX = 2 ** 31

/** A leader that is silent for longer has lost the session, or its answer was lost: the session begins again. */
const LOST_MS = PARK_MS + 1_500
/** What could not be fetched is asked for again after this. */
const AGAIN_MS = 50
/** What the disk had no room for. */
const NO_ROOM_MS = 1_000

/** Of a partition that has no place at the leader. */
const NOT_PLACED = Infinity

const NOWHERE = { leaderEpoch: 0, offset: 0, lastEpoch: -1, startOffset: 0, stateBytes: 0 }

export class LeaderLink {
  /** Of batches, ever. */
  fetchedBytes = 0
  readonly #leader: number
  readonly #context: LeaderLinkContext
  readonly #followed = new Set<HeldPartition>()
  /** To be named in the next fetch. */
  readonly #changed = new Set<HeldPartition>()
  /** Named so far and not followed here any more. */
  readonly #gone: HeldPartition[] = []
  /** By the number of the fetch that named its place last. */
  readonly #placed = new Map<HeldPartition, number>()
  #session = 0
  #isStreamed = false
  #number = 0
  #answered = 0
  /** Of the session, if it is streamed. */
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

  /** Follows the partition under its present epoch. */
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

  /** There was no room for what the leader sent. There may be some again after a while, and until then it would only be sent again. */
  refused(held: HeldPartition): void {
    this.#unplace(held)
    this.#later(held, NO_ROOM_MS)
  }

  /** The partition goes on from where its log ends. */
  placeAnew(held: HeldPartition): void {
    this.#unplace(held)
    this.changed(held)
  }

  /** The partition has synced more. */
  changed(held: HeldPartition): void {
    if (!this.#followed.has(held)) return
    this.#changed.add(held)
    this.#askSoon()
  }

  up(): void {
    this.#isUp = true
    this.#beginAnew()
  }

  /** What was under way is lost. */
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
    // Whoever keeps it from taking anything tells when it can go on.
    else if (live.following?.takes !== true) return this.#unplace(held)
    const isAppended = this.#take(held, entry) && live.endOffset > endOffset
    if (entry.kind === 'batches' && entry.pieces[0].length > 0 && !isAppended) this.#unplace(held)
  }

  /** What the leader sends is passed over until a place is named again. */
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
    // What was appended is named once it is synced; should that take long, the other partitions do not wait for it.
    if (!mustWait || this.#changed.size > 0) this.#askSoon()
    else this.#arm(AGAIN_MS, () => this.#ask())
  }

  /** Whether the place of the partition changes in a while, without this being called again. */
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

  /** Another session: every partition is named. */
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

  /** Partitions that sync in one round are named in one fetch: all of them are told before this goes on. */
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

  /** Begins the session anew once the leader has been silent for too long, or has not taken a fetch. */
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

  /** Takes what is to be named out of the queues. A partition without a place stays unnamed until it has one. */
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
