// A place that is `there`: a standing read of one partition at the broker that leads it.
//
// The leader sends stored batches from the place's offset on, as they are committed, for as long as it has credit; what has been read is
// granted anew. So a reader that does not read holds no more than its credit, and one that does is never without. Batches lie here until
// the session has moved behind them, and are lent from here.
//
// When the link breaks or the lead moves, the read is opened again where the stream ended, with the epoch of the last record, so a log
// that took another course is noticed. That goes on until the session ends; how long a request waits for it is the session's matter. A
// position that is moved elsewhere (a reset, a commit beyond what was read, a fork) makes the leader seek.

import { limits, type TopicId, type Uses } from '../base/index.ts'
import type { TopicImage } from '../cluster/index.ts'
import type { Timed, TimerHandle, Timers } from '../timers/index.ts'
import type { LogLending } from '../log/index.ts'
import {
  type FetchPosition,
  type FetchRequest,
  type FetchStart,
  type FetchUntil,
  type Jump,
  type ReadMode,
  type Waiting,
  WaitingRoom,
  type Place,
  type FetchRefusal,
  type PlaceRefusal,
} from '../contracts/index.ts'
import { ArrivedBatches } from './arrived-batches.ts'
import type { Locator, Mover } from './locator.ts'
import type { AnswerItem, BatchesItem, Ends, PlacedItem, StoppedItem } from './message.ts'
import type { Asker, PlacePeers } from './place-peers.ts'

/** While the leader is away it is looked for this often. */
const AGAIN_MS = 50
/** A leader that has not answered by then is asked anew, and has twice as long: to find where a read begins may take it a while. */
const ANSWER_MS = 1_000
const NOTHING: LogLending = { kind: 'nothing' }
const LENT: LogLending = { kind: 'lent' }

export interface ThereReadContext {
  readonly peers: PlacePeers
  readonly locator: Locator
  readonly timers: Timers
  readonly waiting: Waiting
  /** A read of the same kind that begins elsewhere. */
  fork(topic: TopicImage, partition: number, mode: ReadMode): ThereRead
  /** Gives back what the read was granted of the budget of all reads. */
  onEnd(): void
}

/** What a session asks for, of one partition. */
export type ReadAsk = Pick<FetchRequest, 'start' | 'until' | 'clamp'> & ReadMode

/** What of a position the leader's answer decides. */
type Guided = Pick<FetchPosition, 'offset' | 'untilOffset' | 'jump'>

/** Where the read was found to begin. */
export type Placed = Readonly<Pick<FetchPosition, 'offset' | 'untilOffset'>>

export class ThereRead implements Place, Asker, Mover, Timed {
  readonly topicId: TopicId
  readonly partition: number
  readonly room = new WaitingRoom()
  startOffset = 0
  highWatermark = 0
  visibleEnd = 0
  sealedEnd = 0
  #readableEnd = 0
  /** The leader has not learned the commit point yet, so more may follow `#readableEnd`. */
  #isEndUnknown = false
  readonly #context: ThereReadContext
  readonly #topic: string
  readonly #until: FetchUntil | null
  #clamp: boolean
  /** A replica of this broker's rack is read where one is in sync. Given up where that does not serve it: then the leader does. */
  #isNearest: boolean
  readonly #isUncommitted: boolean
  #start: FetchStart
  /** `stopped`: the leader has refused where it was to begin; it is opened anew once it is moved. */
  #state: 'seeking' | 'opening' | 'open' | 'stopped' | 'ended' = 'seeking'
  #id = -1
  #leader = -1
  #retry: TimerHandle | null = null
  #answerMs = ANSWER_MS
  /** Settled with the first answer of a leader; null afterwards. */
  #onPlaced: ((placed: Placed | FetchRefusal) => void) | null = null
  /** Of the session: moved to where the leader finds the read to begin and to end. */
  #position: Guided | null = null
  #jump: Jump | null = null
  readonly #arrived = new ArrivedBatches()
  /** What the leader sends next begins here. Below 0: it is not known where the read begins. */
  #streamOffset = -1
  /** Where it was found to begin. */
  #beginOffset = 0
  #untilOffset = Infinity
  #turn = 0
  /** Read, and not granted anew yet. */
  #readBytes = 0
  #failure: { readonly offset: number; readonly refusal: FetchRefusal } | null = null

  constructor(context: ThereReadContext, { id, name }: TopicImage, partition: number, ask: ReadAsk) {
    this.#context = context
    this.topicId = id
    this.#topic = name
    this.partition = partition
    this.#start = ask.start
    this.#until = ask.until
    this.#clamp = ask.clamp
    this.#isNearest = ask.isNearest
    this.#isUncommitted = ask.isUncommitted
    context.locator.attend(this)
  }

  /** Opens the read. Resolves when a leader has answered; `settleLate` ends the wait for that, and the read goes on looking. */
  open(): Promise<Placed | FetchRefusal> {
    return new Promise((resolve) => {
      this.#onPlaced = resolve
      this.#seekLeader()
    })
  }

  /** The leader is late. */
  settleLate(): void {
    this.#settle(this.late())
  }

  /** Opens the read at an offset that is known, without waiting. `epoch` is that of the record before it. */
  openAt(offset: number, epoch: number | null): void {
    this.presume(offset, epoch)
    this.#seekLeader()
  }

  /** The leader's answer moves this position, now if it is there already. */
  guides(position: Guided): void {
    this.#position = position
    if (this.#streamOffset >= 0) position.offset = this.#beginOffset
    position.untilOffset = this.#untilOffset
    position.jump = this.#jump
  }

  /** The leader is away, and the read begins at this offset unless it says otherwise. */
  presume(offset: number, epoch: number | null): void {
    if (this.#streamOffset >= 0) return
    this.#arrived.beginAt(offset, epoch)
    this.#resumeAt(offset, epoch)
    if (this.#position !== null) this.#position.offset = offset
  }

  get servedBy(): number | null {
    return this.#leader < 0 ? null : this.#leader
  }

  get isPlaced(): boolean {
    return this.#streamOffset >= 0
  }

  late(): PlaceRefusal {
    if (this.#state === 'open' && this.#isEndUnknown) return { kind: 'loading' }
    return this.#context.locator.notLed(this.topicId, this.#topic, this.partition)
  }

  // --- as a place ------------------------------------------------------------------------------------------------------

  get isRemoved(): boolean {
    return this.#gone() !== null
  }

  get isRetired(): boolean {
    return this.#gone()?.kind === 'unknown-partition'
  }

  removal(): PlaceRefusal | null {
    return this.#gone()
  }

  problemAt(offset: number): FetchRefusal | null {
    return this.#failure !== null && this.#failure.offset === offset && !this.isAtHand(offset)
      ? this.#failure.refusal
      : null
  }

  isAtHand(offset: number): boolean {
    this.#align(offset)
    return this.#arrived.holds(offset)
  }

  isPending(offset: number): boolean {
    if (this.isAtHand(offset) || this.#state === 'ended') return false
    if (this.#state === 'seeking' || this.#state === 'opening') return true
    return this.#failure === null && (offset < this.#readableEnd || this.#isEndUnknown)
  }

  /** As its leader says, for the mode in which the read was opened. */
  readableEnd(): number {
    return this.#readableEnd
  }

  epochAt(offset: number): number {
    return this.#arrived.epochAt(offset) ?? -1
  }

  bytesBetween(from: number, to: number): number {
    return this.#arrived.bytesBetween(from, to)
  }

  /** The leader binds reads by time. */
  wallMsOf(appendedAt: number): number {
    return appendedAt
  }

  lend(from: number, bytesMax: number, use: Uses<Uint8Array>): LogLending {
    if (!this.isAtHand(from)) return NOTHING
    this.#arrived.lend(from, bytesMax, use)
    return LENT
  }

  fork(topic: TopicImage, offset: number): ThereRead {
    const fork = this.#context.fork(topic, this.partition, {
      isNearest: this.#isNearest,
      isUncommitted: this.#isUncommitted,
    })
    fork.startOffset = this.startOffset
    fork.highWatermark = this.highWatermark
    fork.visibleEnd = this.visibleEnd
    fork.#readableEnd = this.#readableEnd
    fork.openAt(offset, this.#arrived.epochAt(offset - 1))
    return fork
  }

  leave(): void {
    if (this.#state === 'ended') return
    const { timers, locator } = this.#context
    if (this.#state === 'opening' || this.#state === 'open') this.#endAtLeader()
    if (this.#retry !== null) timers.cancel(this.#retry)
    this.#retry = null
    locator.leave(this)
    this.#state = 'ended'
    this.#arrived.clear()
    this.#settle({ kind: 'closing' })
    this.#context.onEnd()
  }

  // --- the leader ------------------------------------------------------------------------------------------------------

  onAnswer(item: AnswerItem, bytes: Uint8Array): void {
    switch (item.kind) {
      case 'placed':
        return this.#placed(item)
      case 'batches':
        return this.#took(item, bytes)
      case 'stopped':
        return this.#stopped(item)
      case 'ends':
        this.#heard(item)
        return this.#wake()
      default:
    }
  }

  onLost(): void {
    if (this.#state !== 'ended') this.#seekAgain()
  }

  topicChanged(): void {
    if (this.#state === 'ended') return
    const location = this.#locate()
    if (location.kind === 'gone') {
      this.#settle(location.refusal)
      return this.#wake()
    }
    if (this.#state === 'seeking') return this.#seekLeader()
    if (this.#state === 'stopped' || (location.kind === 'led' && location.nodeId === this.#leader)) return
    this.#endAtLeader()
    this.#seekAgain()
  }

  #endAtLeader(): void {
    const { peers } = this.#context
    peers.forget(this.#id)
    peers.send(this.#leader, { kind: 'end', id: this.#id })
  }

  #seekAgain(): void {
    this.#state = 'seeking'
    this.#wake()
    this.#seekLeader()
  }

  #seekLeader(): void {
    const { peers } = this.#context
    const location = this.#locate()
    if (location.kind === 'gone') return this.#settle(location.refusal)
    if (location.kind === 'led' && peers.isUp(location.nodeId)) return this.#openAt(location.nodeId)
    this.#later(AGAIN_MS)
  }

  #later(ms: number): void {
    const { timers } = this.#context
    if (this.#retry !== null) timers.cancel(this.#retry)
    this.#retry = timers.at(timers.nowMs() + ms, this)
  }

  expire(): void {
    this.#retry = null
    if (this.#state === 'opening') {
      // A broker that starts has links before it serves reads, and never hears of those that are opened meanwhile.
      this.#answerMs *= 2
      this.#endAtLeader()
      this.#state = 'seeking'
    }
    if (this.#state === 'seeking') this.#seekLeader()
  }

  #openAt(nodeId: number): void {
    const { peers } = this.#context
    this.#state = 'opening'
    this.#leader = nodeId
    this.#id = peers.ask(nodeId, this)
    this.#turn = 0
    this.#readBytes = 0
    peers.send(nodeId, {
      kind: 'open',
      id: this.#id,
      topicId: this.topicId,
      partition: this.partition,
      start: this.#start,
      until: this.#until,
      clamp: this.#clamp,
      creditBytes: this.#creditBytes,
      isNearest: this.#isNearest,
      isUncommitted: this.#isUncommitted,
    })
    this.#later(this.#answerMs)
  }

  /** What lies here still counts against the credit. */
  get #creditBytes(): number {
    return Math.max(1, limits.PLACE_CREDIT_BYTES_MAX - this.#arrived.bytes)
  }

  #placed({ offset, untilOffset, epoch, jump, ...ends }: PlacedItem): void {
    this.#state = 'open'
    this.#answerMs = ANSWER_MS
    this.#heard(ends)
    if (!this.isPlaced) {
      this.#arrived.beginAt(offset, epoch)
      this.#resumeAt(offset, epoch)
      if (jump !== null) this.#jump = { topic: this.#topic, partition: this.partition, to: offset, ...jump }
      if (this.#position !== null) this.guides(this.#position)
    } else if (offset !== this.#streamOffset) {
      // It was moved while the leader looked for it.
      this.#seek(this.#streamOffset)
    }
    this.#bound(untilOffset)
    this.#settle({ offset, untilOffset: untilOffset ?? Infinity })
    this.#wake()
  }

  #took({ turn, fromOffset, nextOffset, untilOffset, ...ends }: BatchesItem, bytes: Uint8Array): void {
    this.#heard(ends)
    if (turn !== this.#turn || fromOffset !== this.#streamOffset) return
    if (!this.#arrived.add(bytes, fromOffset, nextOffset)) return
    this.#streamOffset = nextOffset
    this.#start = this.#resumption(nextOffset, this.#arrived.epochAt(nextOffset - 1))
    this.#bound(untilOffset)
    this.#wake()
  }

  #stopped({ turn, offset, refusal }: StoppedItem): void {
    if (turn !== this.#turn) return
    if (refusal.kind === 'not-leader' || refusal.kind === 'loading' || refusal.kind === 'closing') {
      this.#context.peers.forget(this.#id)
      this.#state = 'seeking'
      this.#isNearest = false
      this.#wake()
      return this.#later(AGAIN_MS)
    }
    if (offset === null) {
      // The read never began, or cannot go on where it broke off. A later seek opens it anew.
      this.#context.peers.forget(this.#id)
      this.#state = 'stopped'
    }
    this.#failure = { offset: offset ?? Math.max(0, this.#streamOffset), refusal }
    this.#settle(refusal)
    this.#wake()
  }

  #heard({ highWatermark, readableEnd = highWatermark, visibleEnd = readableEnd, ...ends }: Ends): void {
    this.startOffset = ends.startOffset
    this.sealedEnd = ends.sealedEnd ?? 0
    this.#isEndUnknown = ends.isEndUnknown === true
    // A new leader may not know yet how far the one before had come.
    this.highWatermark = Math.max(this.highWatermark, highWatermark)
    this.#readableEnd = Math.max(this.#readableEnd, readableEnd)
    this.visibleEnd = Math.max(this.visibleEnd, visibleEnd)
  }

  #bound(untilOffset: number | null): void {
    if (untilOffset === null) return
    this.#untilOffset = untilOffset
    if (this.#position !== null) this.#position.untilOffset = untilOffset
  }

  #wake(): void {
    this.#context.waiting.wake(this.room)
  }

  #settle(placed: Placed | FetchRefusal): void {
    this.#onPlaced?.(placed)
    this.#onPlaced = null
  }

  // --- where it stands -------------------------------------------------------------------------------------------------

  /** Lets go of what lies before `offset`, and makes the leader seek where the position was moved elsewhere. */
  #align(offset: number): void {
    if (this.#streamOffset < 0 || this.#state === 'ended') return
    this.#readBytes += this.#arrived.dropBelow(offset)
    const expected = this.#arrived.fromOffset ?? this.#streamOffset
    const isWithin = this.#arrived.isEmpty ? offset === expected : offset >= expected
    if (!isWithin) this.#seek(offset)
    else if (this.#state === 'open') this.#grant()
  }

  /** A batch may be larger than all credit, and one message grants no more than that: then it takes several, or no more would come. */
  #grant(): void {
    while (this.#readBytes >= limits.PLACE_CREDIT_BYTES_MAX / 2) {
      const bytes = Math.min(this.#readBytes, limits.PLACE_CREDIT_BYTES_MAX)
      this.#readBytes -= bytes
      this.#context.peers.send(this.#leader, { kind: 'grant', id: this.#id, bytes })
    }
  }

  #seek(offset: number): void {
    this.#arrived.clear()
    this.#failure = null
    this.#resumeAt(offset, this.#arrived.epochAt(offset - 1))
    this.#readBytes = 0
    if (this.#state === 'stopped') return this.#seekAgain()
    if (this.#state !== 'open') return
    const creditBytes = limits.PLACE_CREDIT_BYTES_MAX
    this.#context.peers.send(this.#leader, { kind: 'seek', id: this.#id, offset, creditBytes, turn: ++this.#turn })
  }

  #resumeAt(offset: number, epoch: number | null): void {
    if (this.#streamOffset < 0) this.#beginOffset = offset
    this.#streamOffset = offset
    this.#start = this.#resumption(offset, epoch)
    this.#clamp = false
  }

  #resumption(offset: number, epoch: number | null): FetchStart {
    return { kind: 'cursor', entries: [{ topicId: this.topicId, partition: this.partition, offset, epoch }] }
  }

  #locate(): ReturnType<Locator['locate']> {
    const { locator, peers } = this.#context
    const location = locator.locate(this.topicId, this.#topic, this.partition)
    if (!this.#isNearest || location.kind === 'gone') return location
    const nodeId = locator.nearest(this.topicId, this.partition, (one) => peers.isUp(one))
    return nodeId === null ? location : { kind: 'led', nodeId }
  }

  #gone(): PlaceRefusal | null {
    const location = this.#locate()
    return location.kind === 'gone' ? location.refusal : null
  }
}
