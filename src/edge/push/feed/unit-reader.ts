// Reads a fetch session in chunks. A chunk collects stored batches from the partitions of one topic, encoded as JSON,
// until the frame is large enough to send. A batch is split only if it does not fit in a frame, so that its bytes are
// normally read once.
//
// If an offset cannot be read, the reader reports a reset and continues at the nearest readable offset. If the topic
// has been deleted, the reader ends.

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

/** Target size of one read. A read returns complete batches up to this size, or a single larger batch. */
const READ_BYTES = 128 * 1024
/** Target size of a chunk. No more batches are added once it is reached. */
const UNIT_BYTES = 256 * 1024
/** Maximum stored bytes scanned for one chunk, so that a filter with few matches does not block the event loop. */
const SCAN_BYTES_MAX = 2 * 1024 * 1024
/** Maximum bytes decompressed for one chunk. This takes a few milliseconds. */
const INFLATED_BYTES_MAX = 1024 * 1024
const DRAFTS_KEPT_MAX = 16

const decoder = new TextDecoder('utf-8', { ignoreBOM: true })

export interface Reset extends ResetView {
  readonly kind: 'reset'
  readonly cursor: string
}

/**
 * The final step of a reader. Either the topic was deleted, or an offset is unreadable and the reader may not skip it.
 */
export interface Gone {
  readonly kind: 'gone'
  readonly problem: Problem
}

export type Step = Unit | Reset | Gone

/** A chunk that is being built. */
interface Draft {
  /** The frame written so far. Its records start at `headBytes`. */
  out: ByteWriter
  headBytes: number
  topicId: TopicId | null
  topic: string
  recordCount: number
  scannedBytes: number
  inflatedBytes: number
  isFull: boolean
  /** True if some records have a TTL. Such a chunk is not cached, because it could be delivered after they expire. */
  hasTtl: boolean
}

/** The encoder, cache and output buffers that all chunk readers share. Encoding is synchronous, so sharing is safe. */
export class Drafts {
  readonly records: RecordsWriter
  /** Maximum size of a chunk. Only a chunk with a single oversized record exceeds it. */
  readonly unitBytesMax: number
  readonly units = new UnitCache()
  readonly #outs: ByteWriter[] = []

  constructor(records: RecordsWriter, unitBytesMax: number) {
    this.records = records
    this.unitBytesMax = unitBytesMax
  }

  /** Returns an empty draft, reusing a pooled output buffer if one is available. */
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

  /** Returns the output buffer of a finished draft to the pool. */
  give({ out }: Draft): void {
    if (this.#outs.length < DRAFTS_KEPT_MAX && out.bytes.length <= 2 * this.unitBytesMax) this.#outs.push(out)
  }
}

/** A batch that is too large to decompress on the event loop. */
interface LargeBatch {
  /** The fetch position at which the batch was read. */
  readonly position: FetchPosition
  /** An owned copy of the batch's bytes. */
  readonly batch: Uint8Array
  /** The decompressed records, or null until decompression finishes. */
  inflated: InflatedBatch | null
}

export class UnitReader {
  /** Identifies the partitions and the filter. Readers with the same key can share chunks. */
  readonly key: string
  /** Name of the subscription for which frames are encoded. Frames for other subscriptions are derived from them. */
  readonly #sub: string
  readonly #drafts: Drafts
  readonly #session: FetchSession
  readonly #tags: ReadonlySet<string> | null
  /** If true, the reader skips unreadable offsets and continues at the nearest readable record. */
  readonly #jumps: boolean
  readonly #untold: Jump[] = []
  /** The offset of each position before the latest step. */
  #before: number[] = []
  #cursor: string | null = null
  /** Cache key of the chunk being built, made from the reader's key and the start cursor. */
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

  /** The cursor after the latest step. */
  get cursor(): string {
    this.#cursor ??= cursorOf(this.#session)
    return this.#cursor
  }

  /** True if all committed records have been read. */
  get isCaughtUp(): boolean {
    return this.#session.isCaughtUp
  }

  /** Returns the next step, or null if there is currently nothing to read. */
  next(): Step | null | Promise<Step | null> {
    this.#session.look()
    this.#before = this.#session.positions.map(({ offset }) => offset)
    const step = this.#stepOver()
    if (step !== null || this.#session.ready() === null) return step
    this.#place = this.key + this.cursor
    return this.#madeBefore() ?? this.#gather(this.#drafts.take())
  }

  /** Resolves when more records may be available. */
  wait(): Promise<Wake> {
    return this.#session.wait(Number.POSITIVE_INFINITY)
  }

  /** Yields to the event loop, so that other connections are served before this reader continues. */
  nextTurn(): Promise<void> {
    return this.#session.nextTurn()
  }

  cancelWait(): void {
    this.#session.cancelWait()
  }

  /** Closes the underlying fetch session. */
  close(): void {
    this.#session.close()
  }

  /** Creates another reader at the position before the latest step. */
  fork(): UnitReader {
    const session = this.#session.fork(this.#before)
    return new UnitReader(this.#drafts, session, this.#tags, { key: this.key, sub: this.#sub, jumps: this.#jumps })
  }

  /** Returns true if both readers are at the same offset in every partition. */
  isAt({ positions: theirs }: UnitReader): boolean {
    const mine = this.positions
    return mine.length === theirs.length && mine.every((position, i) => isSame(position, theirs[i], theirs))
  }

  get positions(): readonly FetchPosition[] {
    return this.#session.positions
  }

  /**
   * Advances past the cached chunk for the current position and returns it. Returns null if there is no usable cached
   * chunk.
   */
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

  /** Adds batches from successive partitions until the chunk is full or no more data is available. */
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

  /** Decompresses a large batch off the event loop, then continues building the chunk. */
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
    // If a frame ends in the middle of a large batch, the batch is retained for the next frame.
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

  /** Completes the frame and returns the chunk. A chunk with no matching records still advances the cursor. */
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

  /** Lists how far the chunk advanced each position, for the cache entry. */
  #moves(): Move[] {
    const moves: Move[] = []
    for (const [index, { place, offset: to }] of this.positions.entries()) {
      const from = this.#before[index] ?? 0
      if (to > from) moves.push({ index, place, from, to })
    }
    return moves
  }

  /**
   * Returns the next unreported offset reset, or a `gone` step if a partition cannot be read. Returns null if there is
   * neither.
   */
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

/**
 * Returns true if the other reader is at the same offset in the partition of `mine`. Both lists have the same order
 * unless partitions were added, so `theirs` is tried first.
 */
function isSame(mine: FetchPosition, theirs: FetchPosition, all: readonly FetchPosition[]): boolean {
  const same = isOfOne(mine.place, theirs.place) ? theirs : all.find(({ place }) => isOfOne(mine.place, place))
  return same !== undefined && same.offset === mine.offset && same.problem === null && mine.problem === null
}

/** Compares partitions by topic id and number, because each session has its own handle for a remote partition. */
function isOfOne(mine: Place, theirs: Place): boolean {
  return mine.topicId === theirs.topicId && mine.partition === theirs.partition
}

/** Returns true if an advance recorded by another session can be applied to this position. */
function isPossible({ place: moved, from, to }: Move, position: FetchPosition | undefined): boolean {
  if (position === undefined || position.offset !== from || position.problem !== null) return false
  const { place } = position
  return isOfOne(moved, place) && !place.isRemoved && from >= place.startOffset && to <= place.highWatermark
}
