// Fills a response from a fetch session, reading batches from its partitions in rotation. Stops when the response is
// full, no data is left or the request has reached its scan limit. With `clamp`, unreadable ranges are skipped.
//
// The reservation covers the output and any batch that is being prepared. If it cannot grow, the response ends early. If
// the response is then empty, its request can call `waitForMemory` and start another one.

import { type Borrowed, limits, type MemoryReservation } from '../../../../../core/foundation/base/index.ts'
import type { FetchPosition } from '../../../../../core/data/contracts/index.ts'
import { type FetchSession, type FetchReadOutcome, readCostOf } from '../../../../../core/data/fetch/index.ts'
import type { DeliveryMode } from '../../../../../core/data/replicas/index.ts'
import { batchBytesOf, lastOffsetOf } from '../../../../../core/storage/record/index.ts'
import {
  type ByteWriter,
  estimateRecordMemoryBytes,
  freePrepared,
  type InflatedBatch,
  preparedMemoryBytes,
  recordMemoryBytes,
  type RecordsJsonWriter,
  type RecordsWriteOptions,
} from '../../../../wire/index.ts'
import type { Broker } from '../../../../operations/index.ts'
import type { ParsedFetchRequest } from './fetch-call.ts'

/**
 * Factor by which the estimated size of a read is increased, so that a second read is rarely needed. The margin is
 * small, because excess data must be validated and is then discarded.
 */
const READ_AHEAD_FACTOR = 1.125
const READ_BYTES_MIN = 64 * 1024
/** A fetch of few records starts with a smaller read. Its reads grow if the records are expired or aborted. */
const READ_BYTES_MIN_PER_RECORD = 1024
/** Maximum number of bytes to read and convert to JSON or NDJSON in one event-loop tick. */
const READ_BYTES_MAX = 256 * 1024
/**
 * Bytes per read if the fetch has a filter. It is larger than for an unfiltered fetch, because few batches may match.
 * If decompressing the matching batches takes too long, the builder yields to the event loop early.
 */
const FILTERED_READ_BYTES = 1024 * 1024
/**
 * Maximum numbers of stored bytes and of decompressed bytes to process before yielding to the event loop. The first
 * limit corresponds to about one millisecond of work, and the second to a few milliseconds.
 */
const TICK_BYTES_MAX = 512 * 1024
const TICK_INFLATED_BYTES_MAX = 1024 * 1024
/**
 * Every read checks all partitions of the session. To account for that work, each check adds this many bytes to the
 * count that is compared with `TICK_BYTES_MAX`.
 */
const PARTITION_CHECK_BYTES = 8
/** Maximum number of bytes to write in one step. A larger batch is continued in the next event-loop tick. */
const STEP_WRITTEN_BYTES = 512 * 1024

/** The time after which a request that reads from slow storage responds with the records that it has. */
export const READ_TIME_MS_MAX = 32_000
/** The time that a response gets for its reads even if a search or a long poll has used up the time of the request. */
const READ_TIME_MS_MIN = 1_000

const WRITER_FORMATS: Readonly<Record<ParsedFetchRequest['form'], RecordsWriteOptions['form']>> = {
  json: 'records',
  records: 'ndjson-records',
  values: 'ndjson-values',
  cloudevents: 'cloudevents',
}

export interface FetchResponseLimits {
  recordsMax: number
  bytesMax: number
  /**
   * Called before each read. If it returns false, the response is treated as full. By default, every read is allowed.
   */
  mayRead?: (position: FetchPosition) => boolean
}

/** A batch that is too large to decompress on the event loop. */
interface LargeBatch {
  /** The fetch position at which the batch was found. */
  readonly position: FetchPosition
  /** A copy of the batch that shares no memory with the read buffer. */
  readonly batch: Uint8Array
  /** The decompressed records, or null until decompression finishes. */
  inflated: InflatedBatch | null
}

/** The number of records and bytes written for one topic. */
interface TopicCounts {
  readonly topic: string
  records: number
  bytes: number
}

export class FetchResponseBuilder {
  recordCount = 0
  scannedBytes = 0
  #isFull = false
  #isOverdue = false
  readonly #deadlineMs: number
  #stepBytes = 0
  /** True if the last step stopped in the middle of a batch, which the next step continues. */
  #isStepFull = false
  /** Bytes decompressed in the current event-loop tick. */
  #inflatedBytes = 0
  #largeBatch: LargeBatch | null = null
  readonly #topics: TopicCounts[] = []
  readonly #session: FetchSession
  readonly #fetchCall: ParsedFetchRequest
  readonly #writer: RecordsJsonWriter
  readonly #out: ByteWriter
  readonly #memory: MemoryReservation
  /** The read that could not continue, and the memory that it needs in an empty response. */
  #lack: { readonly position: FetchPosition; readonly bytes: number } | null = null

  /** Reading stops at the monotonic time `deadlineMs`. */
  constructor(
    session: FetchSession,
    fetchCall: ParsedFetchRequest,
    writer: RecordsJsonWriter,
    out: ByteWriter,
    memory: MemoryReservation,
    deadlineMs: number,
  ) {
    this.#deadlineMs = Math.max(deadlineMs, session.host.monotonicMs() + READ_TIME_MS_MIN)
    this.#session = session
    this.#fetchCall = fetchCall
    this.#writer = writer
    this.#out = out
    this.#memory = memory
  }

  /**
   * Adds the written records to the fetch metrics. Call this only when the response is sent, so that discarded data is
   * not counted.
   */
  recordMetrics({ throughput }: Broker, way: DeliveryMode): void {
    for (const { topic, records, bytes } of this.#topics) throughput.recordFetch(way, topic, records, bytes)
  }

  /** True if the response is empty because memory is short. */
  get lacksMemory(): boolean {
    return this.#lack !== null && this.recordCount === 0
  }

  /** Waits for the memory that the next response needs. Returns false if the wait was abandoned. */
  waitForMemory(isAbandoned: () => boolean): Promise<boolean> {
    const { position, bytes } = this.#lack!
    return this.#session.waitForMemory(position, this.#memory, bytes, isAbandoned)
  }

  /** True if the request has reached its scan limit, in bytes or in time. */
  get isScanLimitReached(): boolean {
    return (this.#isOverdue && this.#largeBatch === null) || this.scannedBytes >= limits.FETCH_SCAN_BYTES_MAX
  }

  /** Whether the response has room for data that is in flight. */
  awaitsRemoteLeaders({ recordsMax }: FetchResponseLimits): boolean {
    // The session is asked last, because it then requests more batches from the leaders.
    return !this.#isFull && this.recordCount < recordsMax && !this.isScanLimitReached && this.#session.isPending
  }

  /** Like `fill`, but waits until `deadlineMs` for data that is in flight from remote leaders. */
  async fillFromRemoteLeaders(bounds: FetchResponseLimits, deadlineMs: number): Promise<void> {
    const start = this.#out.length
    while (this.awaitsRemoteLeaders(bounds) && (await this.#session.waitForInFlight(deadlineMs))) {
      const bytesMax = bounds.bytesMax - (this.#out.length - start)
      if (bytesMax <= 0) return
      await this.fill({ ...bounds, bytesMax })
    }
  }

  async fill(bounds: FetchResponseLimits): Promise<void> {
    const start = this.#out.length
    this.#isFull = false
    let tickBytes = 0
    let hasYielded = false
    while (this.recordCount < bounds.recordsMax && !this.isScanLimitReached) {
      const position = this.#largeBatch?.position ?? this.#session.ready()
      if (position === null) {
        if (this.#fetchCall.request.clamp && this.#session.skipUnreadable()) continue
        return
      }
      if (bounds.mayRead?.(position) === false) return
      const likelyBytes = this.#largeBatch === null ? estimateRecordMemoryBytes(position) : 0
      // The requests that arrive together must not all encode a large record in the same tick.
      if (likelyBytes > 0 && !hasYielded) {
        hasYielded = true
        await this.#session.yieldToEventLoop()
        continue
      }
      if (!this.#reserve(position, likelyBytes)) return
      this.#stepBytes = 0
      const readBytes = this.#estimateReadBytes(position, bounds)
      const reading = this.#session.read(position, readBytes, (bytes): undefined =>
        this.#writeBatches(position, bytes, bounds, this.#out.length - start),
      )
      const isAsync = reading instanceof Promise
      const taken = isAsync ? await this.#awaitRead(reading) : reading
      // An asynchronous read has already yielded to the event loop.
      if (isAsync) tickBytes = 0
      if (taken !== 'batches') this.#setLargeBatch(null)
      if (taken === 'problem') continue
      if (taken === 'nothing' || this.#isFull) return this.#setLargeBatch(null)
      if (this.#largeBatch !== null && this.#largeBatch.inflated === null) {
        tickBytes = 0
        this.#largeBatch.inflated = await this.#writer.inflate(this.#largeBatch.batch, this.#fetchCall.match)
        continue
      }
      tickBytes += this.#stepBytes + this.#session.positions.length * PARTITION_CHECK_BYTES
      const isPaused = this.#largeBatch !== null || this.#isStepFull
      if (isPaused || tickBytes >= TICK_BYTES_MAX || this.#inflatedBytes >= TICK_INFLATED_BYTES_MAX) {
        tickBytes = 0
        this.#inflatedBytes = 0
        await this.#session.yieldToEventLoop()
      }
    }
  }

  /** Reserves `bytes` in addition to the output so far. If that fails, the response is full. */
  #reserve(position: FetchPosition, bytes: number): boolean {
    if (this.#memory.tryGrow(this.#out.length + bytes)) return true
    this.#lack = { position, bytes: this.#out.length + bytes }
    this.#isFull = true
    this.#setLargeBatch(null)
    this.#session.returnTo(position)
    return false
  }

  #setLargeBatch(large: LargeBatch | null): void {
    freePrepared(this.#largeBatch?.inflated)
    this.#largeBatch = large
  }

  async #awaitRead(reading: Promise<FetchReadOutcome>): Promise<FetchReadOutcome> {
    const taken = await reading
    this.#isOverdue = this.#session.host.monotonicMs() >= this.#deadlineMs
    return taken
  }

  /** Estimates how many bytes to read for the remaining records, based on the partition's average record size. */
  #estimateReadBytes({ offset, reader }: FetchPosition, { recordsMax, bytesMax }: FetchResponseLimits): number {
    if (this.#fetchCall.tags !== null || this.#fetchCall.match !== null) return Math.min(bytesMax, FILTERED_READ_BYTES)
    const likely = reader.bytesBetween(offset, offset + recordsMax - this.recordCount) * READ_AHEAD_FACTOR
    const bytesMin = Math.min(READ_BYTES_MIN, recordsMax * READ_BYTES_MIN_PER_RECORD + this.scannedBytes)
    return Math.min(bytesMax, READ_BYTES_MAX, Math.max(bytesMin, Math.ceil(likely)))
  }

  #writeBatches(
    position: FetchPosition,
    bytes: Borrowed<Uint8Array>,
    { recordsMax, bytesMax }: FetchResponseLimits,
    filledBytes: number,
  ): undefined {
    const { topic, reader } = position
    const inflated = this.#largeBatch?.position === position ? this.#largeBatch.inflated : null
    const preparedBytes = preparedMemoryBytes(inflated?.batch)
    if (inflated === null && !this.#reserve(position, recordMemoryBytes(bytes))) return
    // The buffer may double when it grows.
    const roomBytes = Math.floor((this.#memory.roomBytes - preparedBytes) / 2) - this.#out.length
    const leftBytes = Math.min(bytesMax - filledBytes, roomBytes)
    const options = {
      form: WRITER_FORMATS[this.#fetchCall.form],
      topic: this.#fetchCall.isMultiTopic || this.#fetchCall.form === 'cloudevents' ? topic.name : null,
      partition: reader.partition,
      fromOffset: position.offset,
      untilOffset: position.untilOffset,
      recordsMax: recordsMax - this.recordCount,
      bytesMax: Math.min(leftBytes, STEP_WRITTEN_BYTES),
      recordsBefore: this.recordCount,
      wantedTags: this.#fetchCall.tags,
      inflatedBytesMax: TICK_INFLATED_BYTES_MAX - this.#inflatedBytes,
      inflated,
      previewBytes: this.#fetchCall.previewBytes,
      match: this.#fetchCall.match,
    }
    const lengthBefore = this.#out.length
    let written = this.#writer.write(this.#out, bytes, options)
    let isStepFull = written.isFull && options.bytesMax < leftBytes && written.recordCount < options.recordsMax
    if (isStepFull && written.recordCount === 0) {
      // A single record exceeds the step size, so write it without that limit.
      written = this.#writer.write(this.#out, bytes, { ...options, bytesMax: leftBytes })
      isStepFull = false
    }
    const end = this.#out.length
    // Escapes can make a record larger than any estimate. The step is then undone.
    this.#out.length = lengthBefore
    const keptBytes = preparedMemoryBytes(written.largeBatch ?? (isStepFull ? inflated?.batch : null))
    if (!this.#reserve(position, end - lengthBefore + keptBytes)) return
    this.#out.length = end
    if (written.largeBatch !== null) this.#setLargeBatch({ position, batch: written.largeBatch, inflated: null })
    else if (!isStepFull) this.#setLargeBatch(null)
    const isPaused =
      isStepFull ||
      written.largeBatch !== null ||
      this.#inflatedBytes + written.inflatedBytes >= TICK_INFLATED_BYTES_MAX
    // If writing paused in the middle of the data, the next step reads the remainder again. Count only the batches that
    // were consumed.
    const stepBytes = isPaused ? consumedBatchBytes(bytes, written.nextOffset) : bytes.length
    this.#stepBytes = isPaused ? stepBytes : readCostOf(bytes)
    this.#inflatedBytes += written.inflatedBytes
    this.scannedBytes += stepBytes
    this.recordCount += written.recordCount
    this.#addTopicCounts(topic.name, written.recordCount, this.#out.length - lengthBefore)
    this.#session.advance(position, written)
    this.#isFull = written.isFull && !isStepFull
    this.#isStepFull = isStepFull
    // A large record fits only at the start of a response, which a busy partition would otherwise always take.
    if (this.#isFull && written.recordCount === 0) this.#session.returnTo(position)
  }

  #addTopicCounts(topic: string, records: number, bytes: number): void {
    let share = this.#topics.find((known) => known.topic === topic)
    if (share === undefined) this.#topics.push((share = { topic, records: 0, bytes: 0 }))
    share.records += records
    share.bytes += bytes
  }
}

/** Returns the total size of the batches that end below `nextOffset`. */
function consumedBatchBytes(batches: Uint8Array, nextOffset: number): number {
  let at = 0
  while (at < batches.length && lastOffsetOf(batches, at) < nextOffset) at += batchBytesOf(batches, at)
  return at
}
