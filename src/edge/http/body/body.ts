// Reads request bodies. A buffered body has a size limit, which is enforced regardless of Content-Length, and a
// deadline that grows with its size. A streamed body may have any length but has an idle timeout.
//
// The remainder of a rejected body is briefly drained, because an HTTP/2 client that is still sending would otherwise
// see a reset instead of the response. If draining takes too long, the response has `Connection: close`.

import { limits } from '../../../core/foundation/base/index.ts'
import { type ChunkDecoder, type DecoderMemory, Problem } from '../../wire/index.ts'
import { problemResponse } from '../responses.ts'
import {
  type BodyMemoryReservation,
  Deadline,
  type DeadlineList,
  type RequestBodyStream,
} from '../../operations/index.ts'
import { parseContentEncoding } from './content-encoding.ts'
import { DecompressedRequestBody } from './decompressed-request-body.ts'
import type { ReadAheadMemory } from './read-ahead-memory.ts'

export interface UploadLimits {
  /** Maximum size of a buffered body. */
  requestBytesMax: number
  /** Base timeout for a buffered body, extended by one second for each `bodyBytesPerS` bytes. */
  bodyMs: number
  bodyBytesPerS: number
  /** Idle timeout for a streamed body. */
  uploadIdleMs: number
}

/** Idle timeout for uploads while the broker is shutting down. */
const STOPPING_QUIET_MS = 250
/** Limits for draining a rejected body: total bytes, total time and idle time. */
const DRAIN_BYTES = 32 * 1024 * 1024
const DRAIN_MS = 2_000
const DRAIN_QUIET_MS = 250
/**
 * A body up to this size reserves all of its memory before it is read, which is faster. The limit equals the maximum
 * size of one batch. A larger body reserves memory chunk by chunk.
 */
const UPFRONT_RESERVATION_BYTES_MAX = limits.BATCH_BYTES_MAX
/** A smaller chunk shows that its client sends too slowly to fill Bun's buffer while the broker processes that chunk. */
const FAST_CHUNK_BYTES_MIN = 16 * 1024
const NO_BYTES = new Uint8Array(0)
const CLOSE = { connection: 'close' }

const disconnectedProblem = new Problem('malformed', 'The connection closed before the request body was complete')
const noRoomProblem = new Problem(
  'busy',
  'The broker is short of memory, because many request bodies are arriving faster than it can store them. Retry shortly.',
)

/** Parses a Content-Length header. Returns -1 if it is absent. */
export function parseContentLength(contentLength: string | null | undefined): number {
  return contentLength === null || contentLength === undefined ? -1 : Number(contentLength)
}

/**
 * Whether `readContent` returns this body in a buffer that nothing else refers to. The chunks of other bodies may be
 * views of a stream's or a decompressor's memory.
 */
export function isReadIntoOwnBuffer(headers: Readonly<Record<string, string | undefined>>): boolean {
  const declared = parseContentLength(headers['content-length'])
  return headers['content-encoding'] === undefined && declared >= 0 && declared <= UPFRONT_RESERVATION_BYTES_MAX
}

/** The streamed uploads in progress. */
interface OpenUploads {
  readonly all: Set<StreamedUpload>
  isStopping: boolean
}

/** A property costs each request less than an entry in a `WeakMap`. */
const KEPT_BODY = Symbol('kept body')
type ReadRequest = Request & { [KEPT_BODY]?: Uint8Array }

export class RequestBodyReader {
  readonly #deadlines: DeadlineList
  readonly #limits: UploadLimits
  readonly #readAhead: ReadAheadMemory
  readonly #reserveWindow: DecoderMemory | undefined
  readonly #open: OpenUploads = { all: new Set(), isStopping: false }
  /** The bodies that are read whole. A stop does not end them early, because they would have stored nothing. */
  readonly #whole: OpenUploads = { all: new Set(), isStopping: false }

  constructor(
    deadlines: DeadlineList,
    limits: UploadLimits,
    readAhead: ReadAheadMemory,
    reserveWindow?: DecoderMemory,
  ) {
    this.#readAhead = readAhead
    this.#reserveWindow = reserveWindow
    this.#deadlines = deadlines
    this.#limits = limits
  }

  get requestBytesMax(): number {
    return this.#limits.requestBytesMax
  }

  get uploadIdleMs(): number {
    return this.#limits.uploadIdleMs
  }

  get bodyMs(): number {
    return this.#limits.bodyMs
  }

  /** Begins shutdown. Idle uploads are ended, and their responses report the records stored so far. */
  stop(): void {
    this.#open.isStopping = true
    for (const upload of this.#open.all) upload.shortenDeadline()
  }

  /** Ends the bodies that are still arriving when the drain is over. */
  abortAll(): void {
    for (const deadline of [...this.#deadlines]) if (deadline instanceof BodyWait) deadline.abort(stopping())
  }

  /**
   * Rejects a request whose body has not been read. Drains part of the body first, so that the client receives the
   * response.
   */
  async refuse(request: Request, declared: number, problem: Problem): Promise<Response> {
    if (request.body === null || declared === 0 || request.bodyUsed) return problemResponse(problem)
    return problemResponse((await this.openStream(request.body).drain()) ? problem : withConnectionClose(problem))
  }

  /**
   * Reads the entire body. `declared` is its Content-Length, or -1 if there is none. If `share` is given, the memory
   * for the body is reserved from that share of the memory budget.
   */
  readAll(
    request: Request,
    declared: number,
    bytesMax: number,
    share: BodyMemoryReservation | null = null,
  ): Promise<Uint8Array | Problem> | Uint8Array | Problem {
    if (declared > bytesMax) return tooLarge(declared, bytesMax)
    const kept = (request as ReadRequest)[KEPT_BODY]
    if (kept !== undefined) return share === null ? kept : awaitReserved(kept, share, share.acquire(kept.length))
    if (declared >= 0 && (share === null || declared <= limits.TRANSFER_ALLOWANCE_BYTES))
      return this.#buffered(request, declared, share).promise
    if (declared >= 0 && declared <= UPFRONT_RESERVATION_BYTES_MAX) return this.#readReserved(request, declared, share!)
    if (request.body === null) return NO_BYTES
    return this.#readChunked(this.openStream(request.body, this.#whole), bytesMax, share).then((body) =>
      body instanceof Problem ? body : keep(request, body),
    )
  }

  /** Whether `readAll` has read the body, and would return it again for another attempt of the request. */
  hasKept(request: Request): boolean {
    return KEPT_BODY in request
  }

  /**
   * Like `readAll`, but decompresses the body according to its Content-Encoding header, and `bytesMax` limits the
   * decompressed size. A body with an unsupported coding is returned as sent.
   */
  readContent(
    request: Request,
    headers: Readonly<Record<string, string | undefined>>,
    bytesMax: number,
    share: BodyMemoryReservation,
  ): Promise<Uint8Array | Problem> | Uint8Array | Problem {
    const decompressor = parseContentEncoding(headers['content-encoding'])
    return decompressor === null || decompressor instanceof Problem
      ? this.readAll(request, parseContentLength(headers['content-length']), bytesMax, share)
      : this.readDecoded(request, [decompressor], bytesMax, share)
  }

  /** Reads the entire body through `decoders`. `bytesMax` limits the decoded size. */
  readDecoded(
    { body }: Pick<Request, 'body'>,
    decoders: readonly ChunkDecoder[],
    bytesMax: number,
    share: BodyMemoryReservation,
  ): Promise<Uint8Array | Problem> | Uint8Array {
    return body === null ? NO_BYTES : this.#readChunked(this.openDecoded(body, decoders, this.#whole), bytesMax, share)
  }

  /** Opens a body for reading chunk by chunk through `decoders`. */
  openDecoded(
    body: ReadableStream<Uint8Array>,
    decoders: readonly ChunkDecoder[],
    among = this.#open,
  ): DecompressedRequestBody {
    return new DecompressedRequestBody(
      this.openStream(body, among),
      decoders,
      this.#limits.requestBytesMax,
      this.#reserveWindow,
    )
  }

  async #readReserved(request: Request, declared: number, share: BodyMemoryReservation): Promise<Uint8Array | Problem> {
    const entered = this.#readAhead.tryAdd(share, declared) ? share.acquire(declared) : share.tryExtend(declared)
    const hasMemory = typeof entered === 'boolean' ? entered : await entered
    this.#readAhead.delete(share)
    if (!hasMemory) return share.memory.refusal()
    const wait = this.#buffered(request, declared, null)
    return share.waitForClient(wait.promise, declared, () => this.#deadlines.bringForward(wait, performance.now()))
  }

  /** If `share` is given, the body is reserved once it has arrived, so that stalled clients leave room for others. */
  #buffered(request: Request, declared: number, share: BodyMemoryReservation | null): BodyWait {
    const { bodyMs, bodyBytesPerS } = this.#limits
    const wait = new BodyWait(this.#deadlines, performance.now() + bodyMs + (declared / bodyBytesPerS) * 1_000)
    request.arrayBuffer().then(
      (buffer) => {
        // A request that has timed out has ended its reservation.
        if (wait.hasExpired) return
        const body = keep(request, new Uint8Array(buffer))
        const entered = share?.acquire(body.length) ?? true
        wait.end(entered === true ? body : awaitReserved(body, share!, entered))
      },
      () => wait.end(disconnectedProblem),
    )
    return wait
  }

  async #readChunked(
    upload: RequestBodyStream,
    bytesMax: number,
    share: BodyMemoryReservation | null,
  ): Promise<Uint8Array | Problem> {
    const { bodyMs, bodyBytesPerS } = this.#limits
    const startMs = performance.now()
    const chunks: Uint8Array[] = []
    let bytes = 0
    let reservedBytes = 0
    for (;;) {
      const leftMs = startMs + bodyMs + (bytes / bodyBytesPerS) * 1_000 - performance.now()
      const chunk = await (share === null ? upload.next(leftMs) : share.readChunk(upload, leftMs))
      if (chunk instanceof Problem) return chunk
      if (chunk === null) {
        const body = chunks.length === 1 ? chunks[0] : Buffer.concat(chunks, bytes)
        return share === null || bytes === reservedBytes ? body : awaitReserved(body, share, share.acquire(bytes))
      }
      bytes += chunk.length
      if (bytes > bytesMax) {
        const problem = tooLarge(null, bytesMax)
        return (await upload.drain()) ? problem : withConnectionClose(problem)
      }
      chunks.push(chunk)
      if (share === null || bytes <= limits.TRANSFER_ALLOWANCE_BYTES) continue
      if (!(await share.acquire(bytes - reservedBytes))) {
        // Release the memory for other requests before draining the rest of the body.
        share.end()
        const problem = share.memory.refusal()
        return (await upload.drain()) ? problem : withConnectionClose(problem)
      }
      reservedBytes = bytes
    }
  }

  /** Opens a body for reading chunk by chunk. */
  openStream(body: ReadableStream<Uint8Array>, among = this.#open): StreamedUpload {
    return new StreamedUpload(body.getReader(), this.#deadlines, this.#readAhead, among)
  }
}

function keep(request: ReadRequest, body: Uint8Array): Uint8Array {
  return (request[KEPT_BODY] = body)
}

async function awaitReserved(
  body: Uint8Array,
  share: BodyMemoryReservation,
  entered: boolean | Promise<boolean>,
): Promise<Uint8Array | Problem> {
  return (await entered) ? body : share.memory.refusal()
}

/**
 * Waits for a body or chunk until a deadline. Every request creates one, so it avoids allocating closures and set
 * entries.
 */
class BodyWait<Arrived = Uint8Array> extends Deadline {
  readonly promise: Promise<Arrived | Problem>
  hasExpired = false
  readonly #resolve: (arrived: Arrived | Problem | Promise<Arrived | Problem>) => void
  readonly #deadlines: DeadlineList
  readonly #upload: StreamedUpload | null

  /** If `upload` is given, it is aborted when the deadline expires. */
  constructor(deadlines: DeadlineList, atMs: number, upload: StreamedUpload | null = null) {
    super(atMs)
    const { promise, resolve } = Promise.withResolvers<Arrived | Problem>()
    this.promise = promise
    this.#resolve = resolve
    this.#deadlines = deadlines
    this.#upload = upload
    deadlines.add(this)
  }

  end(arrived: Arrived | Problem | Promise<Arrived | Problem>): void {
    this.#deadlines.delete(this)
    this.#resolve(arrived)
  }

  abort(problem: Problem): void {
    this.end(problem)
    this.expire()
  }

  override expire(): void {
    this.hasExpired = true
    this.#resolve(this.#upload === null ? stalled() : this.#upload.abort())
  }
}

/** The subset of a stream reader that an upload uses. */
interface ChunkReader {
  read(): Promise<{ done: boolean; value?: Uint8Array | undefined }>
  cancel(): Promise<void>
}

class StreamedUpload implements RequestBodyStream {
  readonly #reader: ChunkReader
  readonly #deadlines: DeadlineList
  readonly #readAhead: ReadAheadMemory
  readonly #open: OpenUploads
  #wait: BodyWait<Uint8Array | null> | null = null

  constructor(reader: ChunkReader, deadlines: DeadlineList, readAhead: ReadAheadMemory, open: OpenUploads) {
    this.#readAhead = readAhead
    this.#reader = reader
    this.#deadlines = deadlines
    this.#open = open
    open.all.add(this)
  }

  /** Resolves to the next chunk, to null at the end, or to a problem on a timeout, a disconnect or a lack of memory. */
  next(withinMs: number): Promise<Uint8Array | null | Problem> {
    this.#readAhead.delete(this)
    const waitMs = this.#open.isStopping ? Math.min(withinMs, STOPPING_QUIET_MS) : withinMs
    const wait = new BodyWait<Uint8Array | null>(this.#deadlines, performance.now() + waitMs, this)
    this.#wait = wait
    this.#reader.read().then(
      ({ done, value }) => this.#arrived(wait, done || value === undefined ? null : value),
      () => this.#arrived(wait, disconnectedProblem),
    )
    return wait.promise
  }

  /**
   * Shortens the deadline of the pending read. Called when the broker is shutting down or accepts no more data from
   * this client.
   */
  shortenDeadline(): void {
    if (this.#wait !== null) this.#deadlines.bringForward(this.#wait, performance.now() + STOPPING_QUIET_MS)
  }

  /**
   * Reads and discards the rest of a rejected body. Returns false if it exceeds the drain limits, in which case the
   * connection must be closed.
   */
  async drain(): Promise<boolean> {
    const untilMs = performance.now() + DRAIN_MS
    for (let bytes = 0; bytes < DRAIN_BYTES;) {
      const chunk = await this.next(Math.min(DRAIN_QUIET_MS, untilMs - performance.now()))
      // Bun discards the rest of a cancelled body by itself.
      if (chunk === null || chunk === noRoomProblem) return true
      if (chunk instanceof Problem) return false
      bytes += chunk.length
    }
    this.abort()
    return false
  }

  /** Cancels the body stream and returns the problem to report. */
  abort(): Problem {
    this.#wait = null
    this.#open.all.delete(this)
    this.#readAhead.delete(this)
    this.#reader.cancel().catch(() => {})
    return this.#open.isStopping ? stopping() : stalled()
  }

  #arrived(wait: BodyWait<Uint8Array | null>, arrived: Uint8Array | null | Problem): void {
    this.#wait = null
    if (arrived === null || arrived instanceof Problem) {
      this.#open.all.delete(this)
    } else if (arrived.length >= FAST_CHUNK_BYTES_MIN && !this.#readAhead.tryAdd(this)) {
      this.abort()
      return wait.end(noRoomProblem)
    }
    wait.end(arrived)
  }
}

function withConnectionClose({ code, detail, numbers, outcome, headers }: Problem): Problem {
  return new Problem(code, detail, numbers, outcome, { ...headers, ...CLOSE })
}

function stalled(): Problem {
  return new Problem('upload-stalled', 'Timed out waiting for the request body. Retry the request.', {}, 'none', CLOSE)
}

function stopping(): Problem {
  return new Problem(
    'shutting-down',
    'The broker is shutting down and stopped reading the request body. Retry on another broker or after the ' +
      'restart.',
    {},
    'none',
    CLOSE,
  )
}

/** Replaces the advice of a `body-too-large` problem, for an operation whose body cannot be split into lines. */
export function withSizeAdvice(problem: Problem, advice: string): Problem {
  const { code, numbers } = problem
  if (code !== 'body-too-large' || typeof numbers['bytesMax'] !== 'number') return problem
  return new Problem(code, `The request body exceeds the limit of ${numbers['bytesMax']} bytes. ${advice}`, numbers)
}

/** For the operations whose bodies are limited to `CONTROL_REQUEST_BYTES_MAX`. */
export const CONTROL_SIZE_ADVICE =
  'Send less in each request. If the result of a job or the record of a schedule is this large, produce it to a topic ' +
  'and send a reference to it instead.'

function tooLarge(bytes: number | null, bytesMax: number): Problem {
  return new Problem(
    'body-too-large',
    `The request body exceeds the limit of ${bytesMax} bytes. To send a larger body to one topic, put one ` +
      'record value on each line. Then set Content-Type: application/x-ndjson, or add the query parameter ' +
      'split=lines.',
    bytes === null ? { bytesMax } : { bytes, bytesMax },
  )
}
