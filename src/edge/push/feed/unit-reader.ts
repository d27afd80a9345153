// Reads a fetch session in units. A unit takes stored batches of one topic from its partitions in turn until the frame is large enough to
// be worth sending, and turns them into JSON. A batch is split only when it does not fit a frame, so that bytes are read once.
//
// A position that cannot be read becomes a reset, and reading continues at the nearest readable offset. When there is none, because the
// topic is deleted, the reader ends.

import type { Lent, TopicId } from '../../../core/base/index.ts'
import type { FetchPosition, Jump, Place, Wake } from '../../../core/contracts/index.ts'
import type { FetchSession, Taken } from '../../../core/fetch/index.ts'
import { hasTtl } from '../../../core/record/index.ts'
import {
  ByteWriter,
  cursorOf,
  type InflatedBatch,
  type Problem,
  problemOf,
  type RecordsWriter,
  type ResetView,
  resetView,
} from '../../wire/index.ts'
import { type Move, UnitCache } from './unit-cache.ts'
import { frameHead, frameTail, Unit } from './unit.ts'

/** How much is read at a time: whole batches up to this size, or a single larger one. */
const READ_BYTES = 128 * 1024
/** A unit of this size is complete. */
const UNIT_BYTES = 256 * 1024
/** The stored bytes that are searched without a match before other connections have their turn. */
const SCAN_BYTES_MAX = 2 * 1024 * 1024
/** The bytes that are decompressed for one unit before other connections have their turn: a few milliseconds of work. */
const INFLATED_BYTES_MAX = 1024 * 1024
const DRAFTS_KEPT_MAX = 16

const decoder = new TextDecoder('utf-8', { ignoreBOM: true })

export interface Reset extends ResetView {
  readonly kind: 'reset'
  readonly cursor: string
}

/** Nothing can be read any more: the topic is deleted, or the reader is one that does not jump. */
export interface Gone {
  readonly kind: 'gone'
  readonly problem: Problem
}

export type Step = Unit | Reset | Gone

/** A unit under construction. */
interface Draft {
  /** The frame so far. Its records begin at `headBytes`. */
  out: ByteWriter
  headBytes: number
  topicId: TopicId | null
  topic: string
  recordCount: number
  scannedBytes: number
  inflatedBytes: number
  isFull: boolean
  /** Some of the records are handed out for a time only, so that nobody gets them from the cache later. */
  hasTtl: boolean
}

/** What all readers share. Writing is synchronous, so they can take turns. */
export class Drafts {
  readonly records: RecordsWriter
  /** A unit is larger only when a single record is. */
  readonly unitBytesMax: number
  readonly units = new UnitCache()
  readonly #outs: ByteWriter[] = []

  constructor(records: RecordsWriter, unitBytesMax: number) {
    this.records = records
    this.unitBytesMax = unitBytesMax
  }

  /** A draft with an output of its own, reused where one has been given back. */
  take(): Draft {
    const out = this.#outs.pop() ?? new ByteWriter(UNIT_BYTES)
    out.clear()
    return {
      out,
      headBytes: 0,
      topicId: null,
      topic: '',
      recordCount: 0,
      scannedBytes: 0,
      inflatedBytes: 0,
      isFull: false,
      hasTtl: false,
    }
  }

  /** The draft is finished: its output may be reused. */
  give({ out }: Draft): void {
    if (this.#outs.length < DRAFTS_KEPT_MAX && out.bytes.length <= 2 * this.unitBytesMax) this.#outs.push(out)
  }
}

/** A batch that is too large to be inflated on the loop. */
interface LargeBatch {
  /** Where it was met. */
  readonly position: FetchPosition
  /** A copy of it. */
  readonly batch: Uint8Array
  /** Its records, once they are there. */
  inflated: InflatedBatch | null
}

export class UnitReader {
  /** Two readers with the same key read the same partitions through the same filter. */
  readonly key: string
  /** The subscription that frames are made for. Frames of others are derived from them. */
  readonly #sub: string
  readonly #drafts: Drafts
  readonly #session: FetchSession
  readonly #tags: ReadonlySet<string> | null
  /** Whether it goes on at the nearest record where one cannot be read. */
  readonly #jumps: boolean
  readonly #untold: Jump[] = []
  /** The offset of each position before the latest step. */
  #before: number[] = []
  #cursor: string | null = null
  /** The cache key of the unit under way: the filter, and the position it begins at. */
  #place = ''
  #large: LargeBatch | null = null

  constructor(
    drafts: Drafts,
    session: FetchSession,
    tags: ReadonlySet<string> | null,
    { key, sub, jumps = true }: { key: string; sub: string; jumps?: boolean },
  ) {
    this.#jumps = jumps
    this.key = key
    this.#sub = sub
    this.#drafts = drafts
    this.#session = session
    this.#tags = tags
  }

  /** The position behind the latest step. */
  get cursor(): string {
    this.#cursor ??= cursorOf(this.#session)
    return this.#cursor
  }

  /** Whether everything that is committed has been read. */
  get isCaughtUp(): boolean {
    return this.#session.isCaughtUp
  }

  /** Returns the next step, or null when there is nothing to read now. */
  next(): Step | null | Promise<Step | null> {
    this.#session.look()
    this.#before = this.#session.positions.map(({ offset }) => offset)
    const step = this.#stepOver()
    if (step !== null || this.#session.ready() === null) return step
    this.#place = this.key + this.cursor
    return this.#madeBefore() ?? this.#gather(this.#drafts.take())
  }

  /** Resolves when there may be more records. */
  wait(): Promise<Wake> {
    return this.#session.wait(Number.POSITIVE_INFINITY)
  }

  /** For a reader with more to read: resolves when others had their turn of the event loop. */
  nextTurn(): Promise<void> {
    return this.#session.nextTurn()
  }

  cancelWait(): void {
    this.#session.cancelWait()
  }

  /** Nothing is read any more. */
  close(): void {
    this.#session.close()
  }

  /** Returns another reader at the position before the latest step. */
  fork(): UnitReader {
    const session = this.#session.fork(this.#before)
    return new UnitReader(this.#drafts, session, this.#tags, { key: this.key, sub: this.#sub, jumps: this.#jumps })
  }

  /** Whether both readers are at the same position. */
  isAt({ positions: theirs }: UnitReader): boolean {
    const mine = this.positions
    return mine.length === theirs.length && mine.every((position, i) => isSame(position, theirs[i], theirs))
  }

  get positions(): readonly FetchPosition[] {
    return this.#session.positions
  }

  /** Returns the unit of this position when another reader has already made it. */
  #madeBefore(): Unit | null {
    const made = this.#drafts.units.get(this.#place)
    if (made === undefined || !made.moves.every((move) => isPossible(move, this.positions[move.index]))) return null
    for (const { index, to } of made.moves) {
      this.#session.advance(this.positions[index], { nextOffset: to, damagedUntil: -1 })
    }
    this.#cursor = made.unit.cursor
    this.#large = null
    return made.unit.asCaughtUp(this.#session.isAtEnd)
  }

  /** Takes batches from one partition after another until the unit is large enough, or nothing more is at hand. */
  #gather(draft: Draft): Step | null | Promise<Step | null> {
    while (!draft.isFull) {
      const large = this.#large
      if (large !== null && large.inflated === null) return this.#gatherInflated(draft, large)
      const position = large?.position ?? this.#session.ready()
      if (position === null || (draft.topicId !== null && draft.topicId !== position.topic.id)) break
      const taken = this.#session.read(position, READ_BYTES, (bytes): undefined => this.#take(draft, position, bytes))
      if (taken instanceof Promise) return this.#gatherLate(draft, taken)
      if (taken !== 'batches') this.#large = null
      if (taken === 'nothing') break
    }
    return this.#finish(draft)
  }

  /** Goes on with a large batch that was inflated off the event loop. */
  async #gatherInflated(draft: Draft, large: LargeBatch): Promise<Step | null> {
    large.inflated = await this.#drafts.records.inflate(large.batch)
    return this.#gather(draft)
  }

  async #gatherLate(draft: Draft, late: Promise<Taken>): Promise<Step | null> {
    const taken = await late
    if (taken !== 'batches') this.#large = null
    return taken === 'nothing' ? this.#finish(draft) : this.#gather(draft)
  }

  #take(draft: Draft, position: FetchPosition, bytes: Lent<Uint8Array>): undefined {
    const { topic, place } = position
    const { records, unitBytesMax } = this.#drafts
    const { out, recordCount } = draft
    if (draft.topicId === null) {
      draft.topicId = topic.id
      draft.topic = topic.name
      out.text(frameHead(this.#sub, topic.name))
      draft.headBytes = out.length
    }
    const written = records.write(out, bytes, {
      form: 'records',
      topic: null,
      partition: place.partition,
      fromOffset: position.offset,
      untilOffset: position.untilOffset,
      recordsMax: Number.POSITIVE_INFINITY,
      bytesMax: draft.headBytes + unitBytesMax - out.length,
      recordsBefore: recordCount,
      wantedTags: this.#tags,
      inflatedBytesMax: INFLATED_BYTES_MAX - draft.inflatedBytes,
      inflated: this.#large?.position === position ? this.#large.inflated : null,
    })
    // Kept while a frame ends within the batch, for the next one.
    if (written.large !== null) this.#large = { position, batch: written.large, inflated: null }
    else if (!written.isFull) this.#large = null
    draft.inflatedBytes += written.inflatedBytes
    draft.recordCount += written.recordCount
    draft.scannedBytes += bytes.length
    draft.hasTtl ||= hasTtl(bytes)
    this.#session.advance(position, written)
    draft.isFull =
      written.isFull ||
      out.length >= draft.headBytes + UNIT_BYTES ||
      draft.scannedBytes >= SCAN_BYTES_MAX ||
      draft.inflatedBytes >= INFLATED_BYTES_MAX
  }

  /** Closes the frame. A unit without records still moves the cursor. */
  #finish(draft: Draft): Step | null {
    const { out, topic, recordCount, scannedBytes } = draft
    if (scannedBytes === 0) {
      this.#drafts.give(draft)
      return this.#stepOver()
    }
    this.#cursor = null
    const { cursor } = this
    const isCaughtUp = this.#session.isAtEnd
    const recordsBytes = out.length - draft.headBytes
    out.text(frameTail(cursor, isCaughtUp))
    const frame = recordCount === 0 ? '' : decoder.decode(out.view())
    this.#drafts.give(draft)
    const unit = new Unit({ topic, sub: this.#sub, frame, recordsBytes, recordCount, cursor, isCaughtUp })
    if (recordCount > 0 && !draft.hasTtl) this.#drafts.units.put(this.key, this.#place, { unit, moves: this.#moves() })
    return unit
  }

  /** How far the unit has moved each position, for the cache. */
  #moves(): Move[] {
    const moves: Move[] = []
    for (const [index, { place, offset: to }] of this.positions.entries()) {
      const from = this.#before[index] ?? 0
      if (to > from) moves.push({ index, place, from, to })
    }
    return moves
  }

  /** Tells of each jump since the last step, or that the topic is gone. */
  #stepOver(): Reset | Gone | null {
    if (this.#jumps && this.#session.stepOver()) this.#cursor = null
    this.#untold.push(...this.#session.takeJumps())
    const jump = this.#untold.shift()
    if (jump !== undefined) return { kind: 'reset', ...resetView(jump), cursor: this.cursor }
    for (const { problem } of this.#session.positions) {
      if (problem !== null) return { kind: 'gone', problem: problemOf(problem) }
    }
    return null
  }
}

/** Positions are in the same order unless partitions were added since. */
function isSame(mine: FetchPosition, theirs: FetchPosition, all: readonly FetchPosition[]): boolean {
  const same = isOfOne(mine.place, theirs.place) ? theirs : all.find(({ place }) => isOfOne(mine.place, place))
  return same !== undefined && same.offset === mine.offset && same.problem === null && mine.problem === null
}

/** Each session has a place of its own where a partition is led elsewhere, so places are compared by what they are of. */
function isOfOne(mine: Place, theirs: Place): boolean {
  return mine.topicId === theirs.topicId && mine.partition === theirs.partition
}

/** Whether the move that another session made is valid for this position. */
function isPossible({ place: moved, from, to }: Move, position: FetchPosition | undefined): boolean {
  if (position === undefined || position.offset !== from || position.problem !== null) return false
  const { place } = position
  return isOfOne(moved, place) && !place.isRemoved && from >= place.startOffset && to <= place.highWatermark
}
