// Reads a fetch session in chunks. A chunk collects stored batches from the partitions of one topic, encoded as JSON,
// until the frame is large enough to send. A batch is split only if it does not fit in a frame, so that its bytes are
// normally read once. If the subscriber decodes stored batches and has no filter, batches are copied instead of encoded.
//
// If an offset cannot be read, the reader reports a reset and continues at the nearest readable offset. If the topic
// has been deleted, the reader ends.
//
// A reader reserves the memory of a chunk before it builds it. If memory is short, the chunk is smaller. If not even one
// record fits, the reader waits for its turn.

import {
  type Borrowed,
  type TopicId,
  limits,
  type MemoryPool,
  type MemoryReservation,
} from '../../../../core/foundation/base/index.ts'
import type {
  FetchPosition,
  OutOfRangeOffsetReset,
  PartitionReader,
  WakeReason,
} from '../../../../core/data/contracts/index.ts'
import {
  type FetchSession,
  type FetchReadOutcome,
  readCostOf,
  type StateLagGuard,
  StateSession,
} from '../../../../core/data/fetch/index.ts'
import { hasTtl } from '../../../../core/storage/record/index.ts'
import {
  ByteWriter,
  estimateRecordMemoryBytes,
  freePrepared,
  fetchSessionCursor,
  preparedMemoryBytes,
  recordMemoryBytes,
  type InflatedBatch,
  type Problem,
  refusalToProblem,
  type RecordsJsonWriter,
  type OffsetResetView,
  toOffsetResetView,
  type RecordMatcher,
} from '../../../wire/index.ts'
import { type ChunkOffsetRange, ChunkCache } from './chunk-cache.ts'
import { recordsFramePrefix, recordsFrameSuffix, RecordChunk } from './chunk.ts'
import { appendStoredBatches } from './stored-batches.ts'

/** Target size of one read. A read returns complete batches up to this size, or a single larger batch. */
const READ_BYTES = 128 * 1024
/** Target size of a chunk. No more batches are added once it is reached. */
const CHUNK_TARGET_BYTES = 256 * 1024
/** Maximum stored bytes scanned for one chunk, so that a filter with few matches does not block the event loop. */
const SCAN_BYTES_MAX = 2 * 1024 * 1024
/** Maximum bytes decompressed for one chunk. This takes a few milliseconds. */
const INFLATED_BYTES_MAX = 1024 * 1024
const POOLED_BUFFERS_MAX = 16
/** A chunk is in memory as text and as the bytes that are sent, together with its cursor and its names. */
const CHUNK_COPIES = 2.25
/**
 * Minimum size of a read that is sent as stored batches. A smaller read is always sent as JSON, which is cheaper to
 * decode if there are only a few records.
 */
const STORED_READ_BYTES_MIN = 2 * 1024
/**
 * Approximate size of a record's JSON fields. It counts towards the target size for stored batches too, so that both
 * encodings put a similar number of records in a chunk.
 */
const RECORD_FIELDS_BYTES = 80
/**
 * Limits the work for one chunk, measured as the number of reads multiplied by the number of partitions. Every read
 * checks all partitions of the session.
 */
const PARTITION_CHECKS_MAX = 64 * 1024

/** The JSON of a record states its partition and offset within this many bytes. */
const RECORD_POSITION_BYTES = 64
const decoder = new TextDecoder('utf-8', { ignoreBOM: true })

export interface SubscriptionOffsetReset extends OffsetResetView {
  readonly kind: 'reset'
  readonly cursor: string
}

/**
 * Reports that a subscription cannot continue reading. Either the topic was deleted, or an offset is unreadable and the
 * reader is not allowed to skip it.
 */
export interface ChunkReadFailure {
  readonly kind: 'gone'
  readonly problem: Problem
}

export type ChunkReadResult = RecordChunk | SubscriptionOffsetReset | ChunkReadFailure

/** A partly built message of JSON records for a subscriber. */
interface ChunkDraft {
  /** The frame written so far. Its records start at `headBytes`. */
  out: ByteWriter
  headBytes: number
  /**
   * The buffer for the stored batches and the frame headers that precede them. Null until the first stored batch is
   * added.
   */
  sections: ByteWriter | null
  /** Number of records in `sections`. */
  storedRecordCount: number
  readCount: number
  topicId: TopicId | null
  topic: string
  /** Number of records in `out`. */
  recordCount: number
  scannedBytes: number
  inflatedBytes: number
  isFull: boolean
  /** True if some records have a TTL. Such a chunk is not cached, because it could be delivered after they expire. */
  hasTtl: boolean
  /** The read that could not continue, and the memory that it needs. */
  lack: { readonly position: FetchPosition; readonly bytes: number } | null
}

/** The encoder, cache and output buffers that all chunk readers share. Encoding is synchronous, so sharing is safe. */
export class SharedChunkEncodingResources {
  readonly records: RecordsJsonWriter
  /** Maximum size of a chunk. Only a chunk with a single oversized record exceeds it. */
  readonly chunkBytesMax: number
  readonly chunkCache = new ChunkCache()
  readonly pool: MemoryPool
  readonly #freeBuffers: ByteWriter[] = []

  constructor(records: RecordsJsonWriter, chunkBytesMax: number, pool: MemoryPool) {
    this.pool = pool
    this.records = records
    this.chunkBytesMax = chunkBytesMax
  }

  /** Returns an empty message to fill with records, reusing a pooled output buffer if one is available. */
  acquire(): ChunkDraft {
    return {
      out: this.acquireBuffer(),
      sections: null,
      storedRecordCount: 0,
      readCount: 0,
      headBytes: 0,
      topicId: null,
      topic: '',
      recordCount: 0,
      scannedBytes: 0,
      inflatedBytes: 0,
      isFull: false,
      hasTtl: false,
      lack: null,
    }
  }

  acquireBuffer(): ByteWriter {
    const buffer = this.#freeBuffers.pop() ?? new ByteWriter(CHUNK_TARGET_BYTES)
    buffer.clear()
    return buffer
  }

  /** Returns the output buffers of a finished message to the pool. */
  release({ out, sections }: ChunkDraft): void {
    this.#releaseBuffer(out)
    if (sections !== null) this.#releaseBuffer(sections)
  }

  #releaseBuffer(out: ByteWriter): void {
    if (this.#freeBuffers.length < POOLED_BUFFERS_MAX && out.bytes.length <= 2 * this.chunkBytesMax)
      this.#freeBuffers.push(out)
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

export class ChunkReader {
  /** Identifies the partitions and the filter. Readers with the same key can share chunks. */
  readonly key: string
  /** Covers the chunk that `next` has returned, until `releaseChunk` or `release` is called. */
  readonly memory: MemoryReservation
  /** True while `next` waits for memory. The cursor is valid meanwhile. */
  isWaitingForMemory = false
  /**
   * The subscription name that this reader writes into its WebSocket frames. Other subscriptions that receive the same
   * records get a copy of the frame with their own name.
   */
  readonly #sub: string
  readonly #drafts: SharedChunkEncodingResources
  #session: FetchSession
  /** Set while the reader is open and follows the changes to a state. */
  #guard: StateLagGuard | null
  readonly #tags: ReadonlySet<string> | null
  /** The key filter, or null if there is none. */
  readonly #match: RecordMatcher | null
  /** If true, the reader skips unreadable offsets and continues at the nearest readable record. */
  readonly #skipsUnreadable: boolean
  /** If true, chunks may contain stored batches. */
  readonly #sendsBatches: boolean
  readonly #unreportedJumps: OutOfRangeOffsetReset[] = []
  /** The read offset of each partition before the latest call to `next`. */
  #previousOffsets: number[] = []
  #cursor: string | null = null
  /** Cache key of the chunk being built, made from the reader's key and the start cursor. Null for a sole reader. */
  #cacheKey: string | null = null
  #large: LargeBatch | null = null
  readonly #isAbandoned: () => boolean
  #isClosed = false

  constructor(
    drafts: SharedChunkEncodingResources,
    session: FetchSession,
    tags: ReadonlySet<string> | null,
    {
      key,
      sub,
      jumps = true,
      match = null,
      acceptsBatches = false,
      guard = null,
      isAbandoned = () => false,
    }: {
      key: string
      sub: string
      jumps?: boolean
      match?: RecordMatcher | null
      acceptsBatches?: boolean
      guard?: StateLagGuard | null
      /** Ends a wait for memory, after which `next` returns null. */
      isAbandoned?: () => boolean
    },
  ) {
    this.#skipsUnreadable = jumps
    this.#isAbandoned = isAbandoned
    this.memory = drafts.pool.reserve(session.positions[0]?.topic.name ?? '')
    this.key = key
    this.#sub = sub
    this.#drafts = drafts
    this.#session = session
    this.#guard = guard
    this.#tags = tags
    this.#match = match
    // A stored batch would also reveal the records that a filter or a narrowed ticket excludes.
    this.#sendsBatches = acceptsBatches && tags === null && match === null
  }

  /** The cursor after the records that the latest call to `next` read. */
  get cursor(): string {
    this.#cursor ??= fetchSessionCursor(this.#session)
    return this.#cursor
  }

  /** The session if it reads the state of a topic, and otherwise null. Such a reader cannot be forked or shared. */
  get state(): StateSession | null {
    return this.#session instanceof StateSession ? this.#session : null
  }

  /** True if all committed records have been read. */
  get isCaughtUp(): boolean {
    return this.#session.isCaughtUp
  }

  /** True if the client may be told that it has all records before `cursor`, and that no others exist yet. */
  get isAtEnd(): boolean {
    return this.#session.isAtEnd && this.#unreportedJumps.length === 0 && this.state === null
  }

  /**
   * Returns the next chunk of records, offset reset or final error. Returns null if there is currently nothing to read.
   */
  next(): ChunkReadResult | null | Promise<ChunkReadResult | null> {
    this.releaseChunk()
    const step = this.#read()
    if (this.#guard === null) return step
    return step instanceof Promise ? step.then((late) => this.#checkLag(late)) : this.#checkLag(step)
  }

  /** Returns `step`, unless its read may have missed a tombstone. The records are then read again after a reset. */
  #checkLag(step: ChunkReadResult | null): ChunkReadResult | null | Promise<ChunkReadResult | null> {
    if (step?.kind === 'reset') this.#guard?.noteReset()
    const checking = step?.kind === 'gone' ? null : (this.#guard?.check() ?? null)
    if (checking === null) return step
    return checking.then((stale) => {
      if (stale === null || this.#guard === null) return step
      const session = this.#session.fork(this.#previousOffsets)
      this.#session.close()
      this.#session = session
      this.#guard = this.#guard.fork(session)
      this.#cursor = null
      this.#setLarge(null)
      if ('kind' in stale) return { kind: 'gone', problem: refusalToProblem(stale) }
      this.#guard.noteReset()
      return { kind: 'reset', ...toOffsetResetView(stale), cursor: this.cursor }
    })
  }

  /** A large record is read only in a tick of its own, because many readers can reach it at once. */
  #read(hasYielded = false): ChunkReadResult | null | Promise<ChunkReadResult | null> {
    this.#session.refreshPartitions()
    if (this.#session.skipsRecords) this.#cursor = null
    this.#previousOffsets = this.#session.positions.map(({ offset }) => offset)
    const step = this.#nextResetOrEnd()
    const position = step === null ? this.#session.ready() : null
    if (position === null || this.#isClosed) return step
    this.#cacheKey = this.#drafts.chunkCache.isShared(this.key) ? this.key + this.cursor : null
    const cached = this.#takeFromCache()
    if (cached !== null) return cached
    const likelyBytes = this.#large === null ? estimateRecordMemoryBytes(position) : 0
    if (likelyBytes > 0 && !hasYielded) return this.#session.yieldToEventLoop().then(() => this.#read(true))
    return this.memory.tryGrow(likelyBytes)
      ? this.#gather(this.#drafts.acquire())
      : this.#readAfterWait(position, likelyBytes)
  }

  async #readAfterWait(position: FetchPosition, bytes: number): Promise<ChunkReadResult | null> {
    const isOver = (): boolean => this.#isClosed || this.#isAbandoned()
    this.#setLarge(null)
    this.isWaitingForMemory = true
    const isReserved = await this.#session.waitForMemory(position, this.memory, bytes, isOver)
    this.isWaitingForMemory = false
    if (isReserved && !this.#isClosed) return this.#read(true)
    this.release()
    return null
  }

  #setLarge(large: LargeBatch | null): void {
    freePrepared(this.#large?.inflated)
    this.#large = large
  }

  /** Releases the memory of the latest chunk, which has been sent. */
  releaseChunk(): void {
    this.memory.shrink(preparedMemoryBytes(this.#large?.batch))
  }

  /** Also drops what the reader keeps for its next chunk. Call it before any wait for the client or for records. */
  release(): void {
    this.#setLarge(null)
    this.#session.dropBuffered()
    this.memory.release()
  }

  /** Moves past the records that the filter has excluded since the last read. No read may be in progress. */
  skipExcluded(): void {
    if (!this.#session.skipsRecords) return
    this.#session.skipExcluded()
    this.#cursor = null
  }

  get isAheadOfDispatcher(): boolean {
    return this.#session.isAheadOfDispatcher
  }

  /** Resolves when more records may be available. */
  wait(): Promise<WakeReason> {
    this.release()
    const isCaughtUp = this.#guard !== null && this.isCaughtUp
    const waking = this.#session.wait(Number.POSITIVE_INFINITY)
    return isCaughtUp ? waking.finally(() => this.#guard?.noteCaughtUp()) : waking
  }

  /** Yields to the event loop, so that other connections are served before this reader continues. */
  yieldToEventLoop(): Promise<void> {
    return this.#session.yieldToEventLoop()
  }

  cancelWait(): void {
    this.#session.cancelWait()
  }

  /** Closes the underlying fetch session. */
  close(): void {
    this.#isClosed = true
    this.#guard = null
    this.release()
    this.#session.close()
  }

  /** Creates another reader that starts where this one was before the latest call to `next`. */
  fork(): ChunkReader {
    const session = this.#session.fork(this.#previousOffsets)
    return new ChunkReader(this.#drafts, session, this.#tags, {
      key: this.key,
      sub: this.#sub,
      jumps: this.#skipsUnreadable,
      match: this.#match,
      acceptsBatches: this.#sendsBatches,
      guard: this.#guard?.fork(session) ?? null,
    })
  }

  /** Returns true if both readers are at the same offset in every partition. */
  isAt({ positions: theirs }: ChunkReader): boolean {
    const mine = this.positions
    return mine.length === theirs.length && mine.every((position, i) => isSamePosition(position, theirs[i], theirs))
  }

  get positions(): readonly FetchPosition[] {
    return this.#session.positions
  }

  /**
   * Advances past the cached chunk for the current position and returns it. Returns null if there is no usable cached
   * chunk.
   */
  #takeFromCache(): RecordChunk | null {
    const cached = this.#cacheKey === null ? undefined : this.#drafts.chunkCache.get(this.#cacheKey)
    if (cached === undefined || !cached.moves.every((move) => canApplyAdvance(move, this.positions[move.index])))
      return null
    if (!this.memory.tryGrow(cached.chunk.memoryBytes)) return null
    for (const { index, to } of cached.moves) {
      this.#session.advance(this.positions[index], { nextOffset: to, corruptUntilOffset: -1 })
    }
    this.#cursor = cached.chunk.cursor
    this.#setLarge(null)
    return cached.chunk.asCaughtUp(this.#session.isAtEnd)
  }

  /** Adds batches from successive partitions until the chunk is full or no more data is available. */
  #gather(draft: ChunkDraft): ChunkReadResult | null | Promise<ChunkReadResult | null> {
    while (!draft.isFull) {
      const large = this.#large
      if (large !== null && large.inflated === null) return this.#gatherInflated(draft, large)
      const position = large?.position ?? this.#session.ready()
      if (position === null || (draft.topicId !== null && draft.topicId !== position.topic.id)) break
      if (position.announcedBytes && !this.#reserve(draft, position, estimateRecordMemoryBytes(position))) break
      const taken = this.#session.read(position, READ_BYTES, (bytes): undefined =>
        this.#appendBatches(draft, position, bytes),
      )
      if (taken instanceof Promise) return this.#gatherAfterRead(draft, taken)
      if (taken !== 'batches') this.#setLarge(null)
      if (taken === 'nothing') break
    }
    if (draft.lack !== null && draft.scannedBytes === 0) {
      this.#drafts.release(draft)
      return this.#isClosed ? null : this.#readAfterWait(draft.lack.position, draft.lack.bytes)
    }
    return draft.out.length > limits.SOCKET_FRAME_BYTES_MAX ? this.#finishLarge(draft) : this.#finish(draft)
  }

  /** Encoding a large record and sending it are separate steps of the event loop. */
  async #finishLarge(draft: ChunkDraft): Promise<ChunkReadResult | null> {
    await this.#session.yieldToEventLoop()
    return this.#finish(draft)
  }

  /** Decompresses a large batch off the event loop, then continues building the chunk. */
  async #gatherInflated(draft: ChunkDraft, large: LargeBatch): Promise<ChunkReadResult | null> {
    large.inflated = await this.#drafts.records.inflate(large.batch)
    return this.#gather(draft)
  }

  async #gatherAfterRead(draft: ChunkDraft, late: Promise<FetchReadOutcome>): Promise<ChunkReadResult | null> {
    const taken = await late
    if (taken !== 'batches') this.#setLarge(null)
    return taken === 'nothing' ? this.#finish(draft) : this.#gather(draft)
  }

  #appendBatches(draft: ChunkDraft, position: FetchPosition, bytes: Borrowed<Uint8Array>): undefined {
    if (this.#large === null && !this.#reserve(draft, position, recordMemoryBytes(bytes))) return
    const { topic } = position
    const { out } = draft
    if (draft.topicId === null) {
      draft.topicId = topic.id
      draft.topic = topic.name
      out.text(recordsFramePrefix(this.#sub, topic.name))
      draft.headBytes = out.length
    }
    const copiesBatches = this.#sendsBatches && bytes.length >= STORED_READ_BYTES_MIN && this.#large === null
    const copiedBytes = copiesBatches ? this.#appendStored(draft, position, bytes) : 0
    const offsetBefore = position.offset
    if (copiedBytes < bytes.length)
      this.#appendJson(draft, position, copiedBytes === 0 ? bytes : bytes.subarray(copiedBytes))
    // The batch is read again once it has been prepared, or once there is memory for it.
    if (
      copiedBytes === 0 &&
      position.offset === offsetBefore &&
      (draft.lack !== null || this.#large?.inflated === null)
    )
      return
    draft.scannedBytes += readCostOf(bytes)
    draft.hasTtl ||= hasTtl(bytes)
    draft.isFull ||=
      payloadBytes(draft) + draft.storedRecordCount * RECORD_FIELDS_BYTES >= CHUNK_TARGET_BYTES ||
      draft.scannedBytes >= SCAN_BYTES_MAX ||
      draft.inflatedBytes >= INFLATED_BYTES_MAX ||
      ++draft.readCount * this.positions.length >= PARTITION_CHECKS_MAX
  }

  /** Reserves `bytes` in addition to the memory of the chunk so far. If that fails, the chunk is full. */
  #reserve(draft: ChunkDraft, position: FetchPosition, bytes: number): boolean {
    const totalBytes = Math.ceil(CHUNK_COPIES * payloadBytes(draft) + bytes)
    if (!this.#isClosed && this.memory.tryGrow(totalBytes)) return true
    draft.lack = { position, bytes: totalBytes }
    this.#setLarge(null)
    this.#endBefore(draft, position)
    return false
  }

  /** The size of the records that the chunk can still take. */
  #roomIn(draft: ChunkDraft): number {
    const memoryBytes = this.memory.roomBytes - preparedMemoryBytes(this.#large?.batch)
    return Math.min(this.#drafts.chunkBytesMax, Math.floor(memoryBytes / CHUNK_COPIES)) - payloadBytes(draft)
  }

  /** Copies the leading batches that can be sent as stored, and returns the number of bytes consumed. */
  #appendStored(draft: ChunkDraft, position: FetchPosition, bytes: Uint8Array): number {
    draft.sections ??= this.#drafts.acquireBuffer()
    const { consumedBytes, recordCount, nextOffset } = appendStoredBatches(draft.sections, bytes, position, {
      recordsBefore: draft.recordCount,
      bytesMax: this.#roomIn(draft),
    })
    this.memory.tryGrow(Math.ceil(CHUNK_COPIES * payloadBytes(draft)))
    draft.storedRecordCount += recordCount
    this.#session.advance(position, { nextOffset, corruptUntilOffset: -1 })
    return consumedBytes
  }

  #appendJson(draft: ChunkDraft, position: FetchPosition, bytes: Uint8Array): void {
    const { reader } = position
    const { records, chunkBytesMax } = this.#drafts
    const { out, recordCount } = draft
    const lengthBefore = out.length
    const written = records.write(out, bytes, {
      form: 'records',
      topic: null,
      partition: reader.partition,
      fromOffset: position.offset,
      untilOffset: position.untilOffset,
      recordsMax: Number.POSITIVE_INFINITY,
      bytesMax: this.#roomIn(draft),
      recordsBefore: recordCount,
      wantedTags: this.#tags,
      match: this.#match,
      inflatedBytesMax: INFLATED_BYTES_MAX - draft.inflatedBytes,
      inflated: this.#large?.position === position ? this.#large.inflated : null,
    })
    // The first JSON record is written even if it does not fit. If the chunk already contains stored batches, that
    // record must wait for the next chunk instead.
    if (draft.storedRecordCount > 0 && payloadBytes(draft) > chunkBytesMax) {
      out.length = lengthBefore
      return this.#endBefore(draft, position)
    }
    // Escapes can make a record larger than any estimate. The write is then undone.
    const kept = written.largeBatch ?? (written.isFull ? this.#large?.batch : null)
    if (!this.#reserve(draft, position, preparedMemoryBytes(kept))) return void (out.length = lengthBefore)
    // If a frame ends in the middle of a large batch, the batch is retained for the next frame.
    if (written.largeBatch !== null) this.#setLarge({ position, batch: written.largeBatch, inflated: null })
    else if (!written.isFull) this.#setLarge(null)
    draft.inflatedBytes += written.inflatedBytes
    draft.recordCount += written.recordCount
    this.#session.advance(position, written)
    draft.isFull = written.isFull
    if (written.isFull && written.recordCount === 0) this.#endBefore(draft, position)
  }

  /** A record that does not fit starts the next chunk. Otherwise another partition could keep it out of every chunk. */
  #endBefore(draft: ChunkDraft, position: FetchPosition): undefined {
    draft.isFull = true
    this.#session.returnTo(position)
  }

  /** Completes the frame and returns the chunk. A chunk with no matching records still advances the cursor. */
  #finish(draft: ChunkDraft): ChunkReadResult | null {
    const { out, topic, storedRecordCount, scannedBytes } = draft
    const recordCount = draft.recordCount + storedRecordCount
    if (scannedBytes === 0) {
      this.#drafts.release(draft)
      return this.#nextResetOrEnd()
    }
    this.#cursor = null
    const { cursor } = this
    const isCaughtUp = this.#session.isAtEnd
    const recordsBytes = out.length - draft.headBytes
    const largeRecord = recordsBytes > limits.SOCKET_FRAME_BYTES_MAX ? detachLargeRecord(draft) : null
    out.text(recordsFrameSuffix(cursor, isCaughtUp))
    const frame = recordCount === 0 ? '' : decoder.decode(out.view())
    const sections = storedRecordCount === 0 ? null : draft.sections!.view()
    const chunk = new RecordChunk({
      topic,
      sub: this.#sub,
      frame,
      sections,
      largeRecord,
      recordsBytes,
      recordCount,
      cursor,
      isCaughtUp,
    })
    this.#drafts.release(draft)
    // A reader that takes the chunk from the cache would not learn of its gaps.
    if (
      recordCount > 0 &&
      !draft.hasTtl &&
      !this.#session.hasPassedGaps &&
      this.state === null &&
      this.#cacheKey !== null
    )
      this.#drafts.chunkCache.put(this.key, this.#cacheKey, { chunk, moves: this.#listAdvances() })
    return chunk
  }

  /**
   * Lists the range of offsets that the new chunk of records covers in each partition. The list is cached with the
   * chunk.
   */
  #listAdvances(): ChunkOffsetRange[] {
    const moves: ChunkOffsetRange[] = []
    for (const [index, { reader, offset: to }] of this.positions.entries()) {
      const from = this.#previousOffsets[index] ?? 0
      if (to > from) moves.push({ index, place: reader, from, to })
    }
    return moves
  }

  /**
   * Returns the next unreported offset reset, or a `gone` result if a partition cannot be read. Returns null if there
   * is neither.
   */
  #nextResetOrEnd(): SubscriptionOffsetReset | ChunkReadFailure | null {
    if (this.#skipsUnreadable && this.#session.skipUnreadable()) this.#cursor = null
    this.#unreportedJumps.push(...this.#session.takeJumps())
    const jump = this.#unreportedJumps.shift()
    // The partition of the reset may have been removed.
    if (jump !== undefined) this.#cursor = null
    if (jump !== undefined) return { kind: 'reset', ...toOffsetResetView(jump), cursor: this.cursor }
    for (const { problem } of this.#session.positions) {
      if (problem !== null) return { kind: 'gone', problem: refusalToProblem(problem) }
    }
    const refusal = this.state?.refusal ?? null
    return refusal && { kind: 'gone', problem: refusalToProblem(refusal) }
  }
}

/** Returns the size of the JSON records and stored batches in a partly built message. */
function payloadBytes({ out, headBytes, sections }: ChunkDraft): number {
  return out.length - headBytes + (sections?.length ?? 0)
}

/**
 * Returns true if another reader has the same offset as `mine` in the same partition. `theirs` is the other reader's
 * position at the same list index, and is checked first. It is usually the right partition, because both readers list
 * their partitions in the same order unless partitions were added.
 */
function isSamePosition(mine: FetchPosition, theirs: FetchPosition, all: readonly FetchPosition[]): boolean {
  const same = isSamePartition(mine.reader, theirs.reader)
    ? theirs
    : all.find(({ reader }) => isSamePartition(mine.reader, reader))
  return same !== undefined && same.offset === mine.offset && same.problem === null && mine.problem === null
}

/** Compares partitions by topic id and number, because each session has its own handle for a remote partition. */
function isSamePartition(mine: PartitionReader, theirs: PartitionReader): boolean {
  return mine.topicId === theirs.topicId && mine.partition === theirs.partition
}

/**
 * Checks whether this fetch position can reuse a cached chunk that another fetch session has read. Returns true if the
 * position can advance past the chunk's offset range.
 */
function canApplyAdvance({ place: moved, from, to }: ChunkOffsetRange, position: FetchPosition | undefined): boolean {
  if (position === undefined || position.offset !== from || position.problem !== null) return false
  const { reader } = position
  return isSamePartition(moved, reader) && !reader.isRemoved && from >= reader.startOffset && to <= reader.highWatermark
}

/** Takes the only record of a draft together with its buffer, and leaves the start of the record in a new buffer. */
function detachLargeRecord({ out, headBytes }: ChunkDraft): Uint8Array {
  const record = out.view().subarray(headBytes)
  out.length = headBytes + RECORD_POSITION_BYTES
  out.bytes = out.view().slice()
  return record
}
