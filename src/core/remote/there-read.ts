// A streaming fetch of one partition from another broker.
//
// The leader sends batches as they are committed, as long as it has credit, and consumed bytes are granted as new
// credit. A stalled reader therefore buffers no more than its credit, and an active reader never runs out. Batches stay
// buffered until the session has moved past them.
//
// After a connection failure or a leader change, the fetch reopens at the end of the stream with the epoch of the last
// record, so that a divergent log is detected. It retries until the session ends, and the session decides how long a
// request waits. If the position moves (a reset, a commit beyond the records read, or a fork), the fetch sends a seek
// to the leader.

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

/** Interval between attempts to find a leader. */
const AGAIN_MS = 50
/**
 * Initial timeout for opening the fetch. It doubles with each retry, because resolving the start offset can be slow.
 */
const ANSWER_MS = 1_000
const NOTHING: LogLending = { kind: 'nothing' }
const LENT: LogLending = { kind: 'lent' }

export interface ThereReadContext {
  readonly peers: PlacePeers
  readonly locator: Locator
  readonly timers: Timers
  readonly waiting: Waiting
  /** Creates another fetch of the partition with the same read mode. */
  fork(topic: TopicImage, partition: number, mode: ReadMode): ThereRead
  /** Called when the fetch ends, to return its credit to the shared budget. */
  onEnd(): void
}

/** The options of a fetch for one partition. */
export type ReadAsk = Pick<FetchRequest, 'start' | 'until' | 'clamp'> & ReadMode

/** The fields of a position that the leader's response determines. */
type Guided = Pick<FetchPosition, 'offset' | 'untilOffset' | 'jump'>

/** The start and end offsets that the leader resolved. */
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
  /**
   * Whether to read from an in-sync replica in this broker's rack. Cleared if that replica cannot serve the fetch, so
   * that the leader is used.
   */
  #isNearest: boolean
  readonly #isUncommitted: boolean
  #start: FetchStart
  /** In the `stopped` state the leader has rejected the start offset. The fetch reopens after a seek. */
  #state: 'seeking' | 'opening' | 'open' | 'stopped' | 'ended' = 'seeking'
  #id = -1
  #leader = -1
  #retry: TimerHandle | null = null
  #answerMs = ANSWER_MS
  /** Resolves the promise of `open` with the first response. Null afterwards. */
  #onPlaced: ((placed: Placed | FetchRefusal) => void) | null = null
  /** The session's position, which is updated with the offsets that the leader resolves. */
  #position: Guided | null = null
  #jump: Jump | null = null
  readonly #arrived = new ArrivedBatches()
  /** The offset at which the leader's next batches start. Negative until the start offset is known. */
  #streamOffset = -1
  /** The resolved start offset. */
  #beginOffset = 0
  #untilOffset = Infinity
  #turn = 0
  /** Bytes that were consumed but not yet granted as new credit. */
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

  /**
   * Opens the fetch. Resolves when a leader responds or `timeOutOpen` is called. In the latter case the fetch keeps
   * trying.
   */
  open(): Promise<Placed | FetchRefusal> {
    return new Promise((resolve) => {
      this.#onPlaced = resolve
      this.#seekLeader()
    })
  }

  /** Resolves a pending `open` with a timeout error. */
  settleLate(): void {
    this.#settle(this.late())
  }

  /** Opens the fetch at a known offset without waiting. `epoch` is that of the preceding record. */
  openAt(offset: number, epoch: number | null): void {
    this.presume(offset, epoch)
    this.#seekLeader()
  }

  /** Binds a position to this fetch, so that it receives the resolved offsets now or when the leader responds. */
  guides(position: Guided): void {
    this.#position = position
    if (this.#streamOffset >= 0) position.offset = this.#beginOffset
    position.untilOffset = this.#untilOffset
    position.jump = this.#jump
  }

  /** Sets a provisional start offset while the leader is unavailable. */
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

  // --- Partition reader interface ---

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

  /** Returns the readable end that the leader reported for this fetch's isolation level. */
  readableEnd(): number {
    return this.#readableEnd
  }

  epochAt(offset: number): number {
    return this.#arrived.epochAt(offset) ?? -1
  }

  bytesBetween(from: number, to: number): number {
    return this.#arrived.bytesBetween(from, to)
  }

  /** Returns the timestamp unchanged, because the leader applies time bounds. */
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

  // --- Leader communication ---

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
      // Retry, because a starting broker accepts connections before it serves fetches and drops the requests that
      // arrive meanwhile.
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

  /** The credit to offer when opening. Bytes that are still buffered count against it. */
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
      // The position moved while the leader was resolving it.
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
      // The fetch could not start or resume. A later seek reopens it.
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
    // A new leader may report lower offsets than its predecessor, so never move them backwards.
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

  // --- Position and flow control ---

  /** Discards buffered batches before `offset`, and seeks if the offset is outside the stream. */
  #align(offset: number): void {
    if (this.#streamOffset < 0 || this.#state === 'ended') return
    this.#readBytes += this.#arrived.dropBelow(offset)
    const expected = this.#arrived.fromOffset ?? this.#streamOffset
    const isWithin = this.#arrived.isEmpty ? offset === expected : offset >= expected
    if (!isWithin) this.#seek(offset)
    else if (this.#state === 'open') this.#grant()
  }

  /**
   * Grants consumed bytes as credit. A batch can exceed the maximum of one grant, so several grants may be needed to
   * resume the stream.
   */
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
