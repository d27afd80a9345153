// The path from a request body to a produce session, which HTTP requests, WebSocket operations and webhooks share.
//
// Records can be far larger than their body, because each one gets a copy of the request's key and headers. An intake
// therefore charges the body memory pool for the larger of the two, and the caller's quota for the records if the body
// expands.

import { limits } from '../../../core/foundation/base/index.ts'
import type { ProduceRefusal } from '../../../core/data/contracts/index.ts'
import { type ProduceRequest, ProduceSession } from '../../../core/data/produce/index.ts'
import type { RecordFieldSpans } from '../../../core/storage/record/index.ts'
import type { PrincipalQuota } from '../../auth/index.ts'
import {
  type BodyValidationError,
  type ChunkDecoder,
  Problem,
  RecordSizeCheckSink,
  type RecordSink,
  refusalToProblem,
} from '../../wire/index.ts'
import type { Broker } from '../broker.ts'
import type { BodyMemoryBudget, BodyMemoryReservation } from './body-memory-budget.ts'
import { openWrite } from './writes.ts'

/** Parses a body into `sink`, and returns the name of its format or its first error. It can be called repeatedly. */
type BodyRecordReader<Format extends string> = (sink: RecordSink) => Format | BodyValidationError

/** A session that holds all records of a body. The caller must finish it. */
interface FilledSession<Format extends string> {
  readonly session: ProduceSession
  readonly format: Format
}

export type IntakeResult<Format extends string> = FilledSession<Format> | Problem | BodyValidationError

/**
 * Records of up to `ADMITTED_RATIO` times the size of the body, plus `ADMITTED_BYTES`, are counted even if the pool is
 * full. An ordinary request that was admitted is therefore not rejected after it has been read.
 */
const ADMITTED_RATIO = 2
const ADMITTED_BYTES = 16 * 1024
/** A body that can be appended in steps is, if its records exceed both this size and `ADMITTED_RATIO`. */
const STREAM_ABOVE_BYTES = 8 * 1024 * 1024
/** A body may become this many times its size even above `BUFFERED_RECORDS_BYTES_MAX`. */
const BUFFERED_RATIO_MAX = 4
/**
 * Records of up to `UNCHARGED_RATIO` times the size of the body, plus `UNCHARGED_BYTES`, cost only the body's quota. This
 * leaves room for the batch and record headers around small values.
 */
const UNCHARGED_RATIO = 4
const UNCHARGED_BYTES = 512
/** Maximum size of a body that `ProduceRequest.refill` may parse a second time. */
const REFILLED_BYTES_MAX = 256 * 1024

export class Intake implements RecordSink {
  readonly share: BodyMemoryReservation
  /** Set if the caller can append the records in steps. It must then check `mustStream` if `fill` returns a problem. */
  canStream = false
  /** True if the body is valid, but its records do not fit in memory together. */
  mustStream = false
  /** Set if no later request relies on being appended after this one before the session has finished. */
  mayBeOvertaken = false
  readonly #quota: PrincipalQuota | null
  #bodyBytes = 0
  #bufferedBodyBytes = 0
  /** The size of the body before decompression or conversion. Null if the body is not decoded. */
  #sentBytes: number | null = null
  #chargedBytes = 0
  #session: ProduceSession | null = null
  /** The memory that the records use, and the amount up to which it may grow without a further reservation. */
  #heldBytes = 0
  #coveredBytes = ADMITTED_BYTES
  /** Set when the records no longer fit in memory. Later records are only validated and measured. */
  #isOverflowing = false

  constructor(memory: BodyMemoryBudget, quota: PrincipalQuota | null, topic: string) {
    this.share = memory.reserve(topic)
    this.#quota = quota
  }

  /** Counts a decoded body that is entirely in memory. */
  receive(bytes: number): void {
    this.#bufferedBodyBytes = bytes
    this.#coveredBytes += ADMITTED_RATIO * bytes
    this.receiveChunk(bytes)
  }

  /** Counts one decoded chunk of a streamed body. */
  receiveChunk(bytes: number): void {
    this.#bodyBytes += bytes
    this.#chargeUpTo(this.#bodyBytes)
  }

  /** Counts bytes of the body before decoding. */
  countSent(bytes: number): void {
    this.#sentBytes = (this.#sentBytes ?? 0) + bytes
  }

  /** Returns `decoders`, preceded by a step that counts their input. */
  countInputOf(decoders: readonly ChunkDecoder[]): ChunkDecoder[] {
    return [(chunks) => this.#countChunks(chunks), ...decoders]
  }

  /** Charges the quota for the request's records so far, if they are much larger than its body or it has none. */
  charge(storedBytes: number): void {
    if (this.#bodyBytes === 0 || storedBytes > UNCHARGED_RATIO * this.#bodyBytes + UNCHARGED_BYTES)
      this.#chargeUpTo(storedBytes)
  }

  /** Charges the quota for `totalBytes`, minus what the request has been charged already. */
  #chargeUpTo(totalBytes: number): void {
    if (totalBytes <= this.#chargedBytes) return
    this.#quota?.take('produceBytes', totalBytes - this.#chargedBytes)
    this.#chargedBytes = totalBytes
  }

  /** Charges memory and quota for records that are not in a produce session. The caller limits their size. */
  hold(bytes: number): void {
    this.share.extend(bytes)
    this.charge(bytes)
  }

  /**
   * Opens a session and adds the records of a body to it. Nothing is stored after an error, and an invalid body does not
   * create its topic. In the common case, the result is synchronous.
   */
  fill<Format extends string>(
    broker: Broker,
    request: ProduceRequest,
    read: BodyRecordReader<Format>,
  ): IntakeResult<Format> | Promise<IntakeResult<Format>> {
    if (broker.image.topicNamed(request.topic) === null) {
      const check = new RecordSizeCheckSink()
      const format = read(check)
      if (typeof format !== 'string') return format
      const problem = check.problem ?? this.sizeProblem(check.storedBytes)
      if (problem !== null) return problem
    }
    const mayRefill = request.idempotency !== null && this.mayBeOvertaken && this.#bodyBytes <= REFILLED_BYTES_MAX
    const opened = openWrite(broker, mayRefill ? { ...request, refill: read } : request)
    return opened instanceof Promise
      ? this.#fillOnceOpened(opened, request, read)
      : this.#fillOpened(opened, request, read)
  }

  add(record: RecordFieldSpans, source: Uint8Array, start: number, end: number): void {
    this.addTo(this.#session!, record, source, start, end)
  }

  /** Adds a record to one of the request's sessions. Call `settle` after the last record. */
  addTo(session: ProduceSession, record: RecordFieldSpans, source: Uint8Array, start: number, end: number): void {
    const before = session.heldBytes
    if (this.#isOverflowing) session.measure(record)
    else session.add(record, source, start, end)
    this.#heldBytes += session.heldBytes - before
    if (this.#heldBytes > this.#coveredBytes) this.#reserveMore()
  }

  /** Returns an error if the records did not fit in memory. The caller must then abandon its sessions. */
  settle(): Problem | null {
    if (this.#isOverflowing) return this.sizeProblem(this.#heldBytes) ?? this.share.memory.refusal()
    if (this.#heldBytes > ADMITTED_BYTES) this.share.extend(this.#heldBytes)
    return null
  }

  /** Returns an error if the request may not become records of this size. */
  sizeProblem(recordsBytes: number): Problem | null {
    const bufferedBytesMax = this.#bufferedBytesMax
    if (recordsBytes <= bufferedBytesMax) return null
    const ratioMax = limits.STORED_EXPANSION_RATIO_MAX
    const bytesMax = this.canStream
      ? Math.max(bufferedBytesMax, ratioMax * (this.#sentBytes ?? this.#bodyBytes))
      : bufferedBytesMax
    if (recordsBytes <= bytesMax) return null
    const ratio = this.canStream ? ` and are more than ${ratioMax} times as large as the data that was sent` : ''
    return new Problem(
      'body-too-large',
      `The records of this request exceed ${bufferedBytesMax} bytes${ratio}. Each record has its own copy of the key ` +
        'and headers. Shorten them, or send fewer records in each request.',
      { bytesMax },
    )
  }

  /** Charges the quota for the stored records and releases the memory. */
  end(): void {
    if (this.#session !== null) this.charge(this.#session.storedBytes)
    this.share.end()
  }

  get #bufferedBytesMax(): number {
    return Math.max(limits.BUFFERED_RECORDS_BYTES_MAX, BUFFERED_RATIO_MAX * this.#bufferedBodyBytes)
  }

  async *#countChunks(chunks: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
    for await (const chunk of chunks) {
      this.countSent(chunk.length)
      yield chunk
    }
  }

  async #fillOnceOpened<Format extends string>(
    opening: Promise<ProduceSession | ProduceRefusal>,
    request: ProduceRequest,
    read: BodyRecordReader<Format>,
  ): Promise<IntakeResult<Format>> {
    return this.#fillOpened(await opening, request, read)
  }

  #fillOpened<Format extends string>(
    session: ProduceSession | ProduceRefusal,
    request: ProduceRequest,
    read: BodyRecordReader<Format>,
  ): IntakeResult<Format> {
    if (!(session instanceof ProduceSession)) return refusalToProblem(session)
    this.#session = session
    let filled: FilledSession<Format> | null = null
    try {
      const format = read(this)
      if (typeof format !== 'string') return format
      // A session that has rejected a record stores nothing, and reports the error when it is finished.
      const problem = session.refusal === null ? this.settle() : null
      if (problem === null) return (filled = { session, format })
      if (session.created) request.isTopicNew = true
      this.mustStream = this.canStream && problem.code === 'busy'
      return problem
    } finally {
      // Also abandon the session after an exception, because a retry with the same Idempotency-Key waits for it.
      if (filled === null) session.abandon()
      if (filled === null || session.refusal !== null) this.#session = null
    }
  }

  #reserveMore(): void {
    const bytesMax = this.canStream ? STREAM_ABOVE_BYTES : this.#bufferedBytesMax
    const wantedBytes = Math.min(bytesMax, Math.ceil(1.25 * this.#heldBytes))
    this.#isOverflowing = this.#heldBytes > bytesMax || !this.share.tryExtend(wantedBytes)
    this.#coveredBytes = this.#isOverflowing ? Number.POSITIVE_INFINITY : wantedBytes
  }
}
