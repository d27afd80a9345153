// The one read path. A fetch session stands at a position in each partition it reads. `read` lends stored batches that are committed
// to a callback, `next` returns them in memory of their own; partitions take turns. `advance` moves a position behind what
// was taken of it, and `wait` parks until a partition advances. Long polls, followed answers, pushes and stored-bytes reads differ
// only in what waits and in what the bytes are turned into.

import { limits, type TopicId, unreachable, type Uses } from '../base/index.ts'
import { appendedAtOf, baseOffsetOf, batchBytesOf } from '../record/index.ts'
import type { TopicImage } from '../cluster/index.ts'
import type { Codec } from '../ports/index.ts'
import {
  type Lending,
  type Place,
  type FetchRefusal,
  epochBehind,
  type FetchPosition,
  type FetchRequest,
  type Jump,
  modeOf,
  nearestOffset,
  type Waiting,
  type WaitingRoom,
  type Wake,
} from '../contracts/index.ts'
import type { TopicRoute } from '../replicas/index.ts'
import { type Bounds, positionAtStart } from './positions.ts'
import { withoutExpired } from './expiry.ts'

const NO_JUMPS: readonly Jump[] = []

export interface FetchSlice {
  position: FetchPosition
  /** Whole batches, the receiver's to keep; the first may begin below `position.offset`. */
  bytes: Uint8Array
  /** Behind the last batch: where `position.offset` goes when all of it was read. */
  nextOffset: number
}

/** What became of one read: `use` was called, there is nothing yet, or the position has a problem now. */
export type Taken = 'batches' | 'nothing' | 'problem'

/** How far a reader came in what it was lent; `damagedUntil` below 0: all of it could be read. */
export interface Advance {
  readonly nextOffset: number
  readonly damagedUntil: number
}

/** What a session needs of the broker around it. */
export interface FetchHost {
  readonly waiting: Waiting
  readonly codec: Codec
  nowMs(): number
  monotonicMs(): number
  /** Whether this broker is sure of who leads: the controller has heard it lately. */
  hasLease(): boolean
  /** Over all partitions of the topic. Null: it is gone, or nothing of it is open. */
  route(topicId: TopicId): TopicRoute | null
  /** The lead of a partition has moved: the place where it is read on. Null: the request ends there. */
  placeAt(position: FetchPosition): Place | null
  /** Where a request stands in one partition. The caller ends the place, or gives it to a session. */
  positionIn(route: TopicRoute, partition: number, request: FetchRequest): Promise<FetchPosition | FetchRefusal>
  /** In a partition that is new and led elsewhere: at its first record. */
  newPosition(topic: TopicImage, partition: number, bounds: Bounds): FetchPosition
}

export class FetchSession {
  readonly positions: FetchPosition[]
  /** Set by a reader that decides itself what becomes of records whose time is over. */
  seesExpired = false
  readonly #host: FetchHost
  readonly #picksUpNew: boolean
  /** What `positions` were made of. */
  readonly #routes: TopicRoute[]
  /** Where else it parks, for something other than records. */
  readonly #besides: WaitingRoom | null
  /** Of all rooms together when they were last looked at. */
  #wakesSeen: number
  #turn = 0
  #cancelWait: (() => void) | null = null

  constructor(
    host: FetchHost,
    positions: FetchPosition[],
    routes: readonly TopicRoute[],
    picksUpNew: boolean,
    besides: WaitingRoom | null = null,
  ) {
    this.#host = host
    this.positions = positions
    this.#picksUpNew = picksUpNew
    this.#routes = [...routes]
    this.#besides = besides
    this.#wakesSeen = this.#wakes()
    this.#turn = firstTurn(positions)
  }

  /** Whether every partition has been read as far as it can be, or to where the read is bound to end. */
  get isCaughtUp(): boolean {
    for (const p of this.positions) {
      if (this.#canRead(p) && (p.offset < endOf(p) || p.place.isPending(p.offset))) return false
    }
    return true
  }

  /**
   * Whether a client may be told that there is no more. A broker that is cut off does not know that, for another may lead by now. Who reads
   * the nearest replica is told of what that one knows. Who reads up to a bound has not come to it while a transaction holds records back.
   */
  get isAtEnd(): boolean {
    if (!this.isCaughtUp || this.positions.some(isHeldBelowBound)) return false
    return this.#host.hasLease() || this.positions.every(({ isNearest }) => isNearest)
  }

  /** Whether something may be on its way from another broker to a position that can be read. */
  get isPending(): boolean {
    for (const p of this.positions) if (this.#canRead(p) && p.place.isPending(p.offset)) return true
    return false
  }

  /** Whether the read is bound and has come to its end everywhere. */
  get isComplete(): boolean {
    for (const p of this.positions) if (p.problem === null && p.offset < p.untilOffset) return false
    return this.positions.length > 0
  }

  /**
   * Takes up partitions that were added and lets go of those that were removed: positions come and go here only, and where
   * bytes are waited for.
   */
  look(): void {
    const there = this.positions.filter((position) => !this.#isDropped(position))
    if (there.length < this.positions.length) {
      for (const position of this.positions) if (this.#isDropped(position)) position.place.leave()
      this.positions.splice(0, this.positions.length, ...there)
    }
    this.#look()
  }

  /** Stored bytes waiting between the positions and their ends, roughly: what `minBytes` is held against. */
  availableBytes(): number {
    this.look()
    let bytes = 0
    for (const p of this.positions) if (this.#canRead(p)) bytes += p.place.bytesBetween(p.offset, endOf(p))
    return bytes
  }

  /** Stored bytes that the next `recordsMax` records take, roughly: of one partition where that has enough, of several otherwise. */
  likelyBytes(recordsMax: number): number {
    let bytes = 0
    for (const p of this.positions) {
      if (this.#canRead(p)) bytes += p.place.bytesBetween(p.offset, Math.min(endOf(p), p.offset + recordsMax))
    }
    return bytes
  }

  /** The next stored batches of the partition whose turn it is; null when all are caught up or have a problem. */
  next(bytesMax: number): FetchSlice | null | Promise<FetchSlice | null> {
    for (let position = this.ready(); position !== null; position = this.ready()) {
      const of = position
      let slice: FetchSlice | null = null
      const taken = this.read(of, bytesMax, (bytes, nextOffset): undefined => {
        slice = { position: of, bytes: bytes.slice(), nextOffset }
      })
      if (taken instanceof Promise) return this.#lateNext(taken, () => slice, bytesMax)
      if (taken !== 'problem') return slice
    }
    return null
  }

  async #lateNext(
    taking: Promise<Taken>,
    slice: () => FetchSlice | null,
    bytesMax: number,
  ): Promise<FetchSlice | null> {
    return (await taking) === 'problem' ? this.next(bytesMax) : slice()
  }

  /** Whose turn it is, for readers that look before they read. It stays so until that is read. */
  ready(): FetchPosition | null {
    this.#look()
    const count = this.positions.length
    for (let i = 0; i < count; i++) {
      const at = (this.#turn + i) % count
      const position = this.positions[at]
      if (!this.#canRead(position) || position.offset >= endOf(position)) continue
      if (!position.place.isAtHand(position.offset)) continue
      this.#turn = at
      return position
    }
    return null
  }

  /** For a reader that has worked for a while: resolves when others had their turn of the loop. */
  nextTurn(): Promise<void> {
    return this.#host.waiting.turns.next()
  }

  /** Lends stored batches of the position that is `ready` to `use`, at once or in a later turn, and passes the turn on. */
  read(position: FetchPosition, bytesMax: number, use: Uses<Uint8Array>): Taken | Promise<Taken> {
    this.passTurn()
    const shown: Uses<Uint8Array> = (bytes, nextOffset): undefined => {
      if (position.untilMs !== Infinity) boundBy(position, bytes)
      const { codec } = this.#host
      const live = this.seesExpired ? bytes : withoutExpired(bytes, position.place, this.#host.nowMs(), codec)
      use(live as typeof bytes, nextOffset)
    }
    const lending = position.place.lend(
      position.offset,
      Math.min(bytesMax, limits.FETCH_BYTES_MAX),
      shown,
      position.isUncommitted,
    )
    return lending instanceof Promise ? this.#late(position, lending) : this.#taken(position, lending)
  }

  /** Moves a position behind what was taken of it; where that ended at a batch that cannot be read, the position has a problem. */
  advance(position: FetchPosition, { nextOffset, damagedUntil }: Advance): void {
    position.offset = nextOffset
    if (damagedUntil < 0) return
    const { topic, place, offset } = position
    const { partition } = place
    position.problem = { kind: 'damaged', topic: topic.name, partition, offset, nextReadableOffset: damagedUntil }
  }

  /** Moves every position with a problem to the nearest offset that can be read. False where there was no such position. */
  stepOver(): boolean {
    let isAny = false
    for (const position of this.positions) {
      const { topic, place, offset, problem } = position
      const to = problem === null ? null : nearestOffset(problem, offset)
      if (problem === null || to === null) continue
      const from = position.jump?.from ?? offset
      position.jump = { topic: topic.name, partition: place.partition, from, to, refusal: problem }
      position.offset = to
      position.problem = null
      isAny = true
    }
    return isAny
  }

  /** The jumps since the last call. A reader that goes on at the nearest record has to be told of each once. */
  takeJumps(): readonly Jump[] {
    let jumps: Jump[] | null = null
    for (const position of this.positions) {
      if (position.jump === null) continue
      jumps ??= []
      jumps.push(position.jump)
      position.jump = null
    }
    return jumps ?? NO_JUMPS
  }

  /** The next partition has its turn: for a reader that needs no bytes of the one that is `ready`, because it has some left. */
  passTurn(): void {
    this.#turn = (this.#turn + 1) % this.positions.length
  }

  /** A read off the loop may find its files gone, when the topic is deleted meanwhile. */
  async #late(position: FetchPosition, lending: Promise<Lending>): Promise<Taken> {
    try {
      const read = await lending
      if (!this.#noteRemoved(position)) return this.#taken(position, read)
    } catch (error) {
      if (!this.#noteRemoved(position)) throw error
    }
    return 'problem'
  }

  #taken(position: FetchPosition, read: Lending): Taken {
    if (read.kind === 'lent') return 'batches'
    if (read.kind === 'nothing') return 'nothing'
    this.#noteFailure(position, read)
    return 'problem'
  }

  /** Another session over the same partitions, each at its place in `offsets`. */
  fork(offsets: readonly number[]): FetchSession {
    // A place elsewhere ends with the session that it is of.
    const positions = this.positions.map((position, i) => {
      const offset = offsets[i] ?? 0
      return { ...position, place: position.place.fork(position.topic, offset), offset, jump: null }
    })
    const session = new FetchSession(this.#host, positions, this.#routes, this.#picksUpNew, this.#besides)
    session.#wakesSeen = this.#wakesSeen
    session.seesExpired = this.seesExpired
    return session
  }

  /**
   * Parks until a partition advances, and not at all when one has since it was last looked at, or none can advance any more:
   * a problem says why. `deadlineMs` is monotonic; infinite for none.
   */
  wait(deadlineMs: number): Promise<Wake> {
    const rooms = this.positions.filter((p) => this.#canRead(p)).map((p) => p.place.room)
    const canAdvance = rooms.length > 0 || (this.positions.length === 0 && this.#besides !== null)
    if (this.#wakes() !== this.#wakesSeen || !canAdvance) return Promise.resolve('advanced')
    if (this.#besides !== null) rooms.push(this.#besides)
    return this.#host.waiting.wait(rooms, deadlineMs, (cancel) => {
      this.#cancelWait = cancel
    })
  }

  /**
   * Waits for some of what is pending: how a request waits that answers with what there is. False: nothing came by the deadline, and the
   * leaders that are late have a problem now; or the wait was ended.
   */
  async arrival(deadlineMs: number): Promise<boolean> {
    const wake = this.#host.monotonicMs() < deadlineMs ? await this.wait(deadlineMs) : 'deadline'
    if (wake === 'deadline') {
      for (const p of this.positions) if (this.#canRead(p) && p.place.isPending(p.offset)) p.problem = p.place.late()
    }
    return wake === 'advanced'
  }

  /** The session is over. Every session is closed by who opened it: what other brokers send for it ends with it. */
  close(): void {
    this.cancelWait()
    for (const { place } of this.positions) place.leave()
  }

  /** Ends a `wait` that is under way: the client is gone. */
  cancelWait(): void {
    this.#cancelWait?.()
    this.#cancelWait = null
  }

  #noteFailure(position: FetchPosition, read: LendingFailure): void {
    position.problem = refusalOfRead(position, read)
  }

  /** Notes which topics are gone. Partitions added while the session is open are read from their first record. */
  #look(): void {
    if (this.#picksUpNew) this.#pickUpNew()
    for (const position of this.positions) this.#noteRemoved(position)
    this.#wakesSeen = this.#wakes()
  }

  /** Of all rooms together, ever. */
  #wakes(): number {
    let count = this.#besides?.wakeCount ?? 0
    for (const { place } of this.positions) count += place.room.wakeCount
    return count
  }

  /** True: what was read of it now is void. */
  #noteRemoved(position: FetchPosition): boolean {
    const removal = position.place.removal(position.topic)
    if (removal === null) {
      position.problem ??= position.place.problemAt(position.offset)
      return false
    }
    const next = removal.kind === 'not-leader' && position.problem === null ? this.#host.placeAt(position) : null
    if (next !== null) {
      position.readBefore = { offset: position.offset, epoch: epochBehind(position) }
      position.place.leave()
      position.place = next
    } else if (!this.#isDropped(position)) {
      position.problem ??= removal
    }
    return true
  }

  /** A partition that came to the end of its retirement is no problem to who reads the whole topic, or what it is given. */
  #isDropped({ place }: FetchPosition): boolean {
    return place.isRetired && (this.#picksUpNew || this.#besides !== null)
  }

  #canRead(position: FetchPosition): boolean {
    return position.problem === null && !this.#isDropped(position)
  }

  #pickUpNew(): void {
    const { untilMs, ...mode } = this.positions[0] ?? { untilMs: Infinity }
    const bounds = { untilMs, ...modeOf(mode) }
    for (const [i, known] of this.#routes.entries()) {
      const route = this.#host.route(known.topic.id)
      if (route === known || route === null) continue
      this.#routes[i] = route
      const last = known.topic.partitions.at(-1)?.partition ?? -1
      const { topic } = route
      for (const { partition } of topic.partitions) {
        if (partition <= last) continue
        const place = route.replica(partition)
        this.positions.push(
          place === null ? this.#host.newPosition(topic, partition, bounds) : positionAtStart(topic, place, bounds),
        )
      }
    }
  }
}

/**
 * Who reads page after page has a session for each, and would never get beyond a partition that always has more. So another one begins when
 * the places are others.
 */
function firstTurn(positions: readonly FetchPosition[]): number {
  let sum = 0
  for (const { offset } of positions) sum = (sum + offset) % 2 ** 31
  return (Math.imul(sum, 0x9e3779b1) >>> 8) % Math.max(1, positions.length)
}

/** The read ends at the first of `batches` that was appended at `untilMs` or later. */
export function boundBy(position: FetchPosition, batches: Uint8Array): void {
  for (let at = 0; at < batches.length; at += batchBytesOf(batches, at)) {
    if (position.place.wallMsOf(appendedAtOf(batches, at)) < position.untilMs) continue
    position.untilOffset = Math.min(position.untilOffset, baseOffsetOf(batches, at))
    return
  }
}

/** Why nothing was lent. */
type LendingFailure = Exclude<Lending, { kind: 'lent' | 'nothing' }>

export function refusalOfRead(
  { topic: { name: topic }, place, offset }: FetchPosition,
  read: LendingFailure,
): FetchRefusal {
  const { partition, highWatermark } = place
  switch (read.kind) {
    case 'below-start':
      return { kind: 'below-start', topic, partition, offset, logStartOffset: read.startOffset }
    case 'beyond-end':
      return { kind: 'beyond-end', topic, partition, offset, highWatermark }
    case 'damaged':
      return { ...read, topic, partition }
    case 'archive-unavailable':
      return { ...read, topic, partition, offset }
    default:
      return unreachable(read)
  }
}

function isHeldBelowBound({ place, offset, untilOffset, isUncommitted }: FetchPosition): boolean {
  if (untilOffset === Infinity || offset >= untilOffset) return false
  return place.readableEnd(isUncommitted) < place.highWatermark
}

function endOf(position: FetchPosition): number {
  return Math.min(position.place.readableEnd(position.isUncommitted), position.untilOffset)
}
