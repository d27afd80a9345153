// Bounds the memory that answers take until their clients have received them. An answer to a client that does not read stays in memory, so
// there is one budget for all answers and a bound for each connection. Beyond either a read is refused with `busy`, and nothing was done.
//
// Bun tells when a single answer was sent only if the answer is a stream: it pulls the next piece when the socket has taken the one before,
// and cancels the stream when the connection ends. Of other answers it tells how many are not sent yet, but not which. Whole answers are
// faster, though, and nearly all are sent at once. So answers go whole while few are unsent, and each of those is counted as if it were as
// large as the largest; every other answer goes as a stream, and is counted exactly.

import { Budget, limits } from '../../core/base/index.ts'
import type { Allowance, Caller } from '../auth/index.ts'
import { type ByteWriter, Problem } from '../wire/index.ts'
import { bodyAnswer, jsonText } from './answer.ts'
import type { AnswerBuffers } from './answer-buffers.ts'

/** The part of the budget that is set aside for answers that go whole. */
const ALL_WHOLE_BYTES_MAX = 64 * 1024 * 1024
/** An answer up to this size always goes whole: a stream would take more memory than the answer. */
const SMALL_BYTES_MAX = 16 * 1024
const PIECE_BYTES = 256 * 1024
/** What Bun sends together with its head, whenever it is answered. */
const JOINED_BYTES_MAX = 15 * 1024
/** Of larger answers the copy would cost more than a head in many packets. */
const DIRECT_BYTES_MAX = 1024 * 1024
const JSON_TYPE = 'application/json'
const LINES_TYPE = 'application/x-ndjson'

/** What Bun's server knows about its connections. */
export interface Receivers {
  /** Requests of all connections that are not wholly answered. */
  readonly pendingRequests: number
  requestIP(request: Request): { readonly address: string; readonly port: number } | null
}

/** The request that is answered. */
interface Answered {
  readonly request: Request
  readonly connection: Receivers | null
  readonly caller: Caller
}

export class AnswersInFlight {
  readonly #counted = new Budget('answers in flight', limits.ANSWER_BYTES_MAX - ALL_WHOLE_BYTES_MAX)
  readonly #ofConnections = new Map<string, number>()
  /** The server that the requests come from; null in process, where an answer is received at once. */
  #connection: Receivers | null = null
  /** Requests whose handler has not answered yet. Bun counts them as unsent too, so they are subtracted. */
  #handled = 0
  /** Streams of this room that are open, which Bun counts as unsent as well. */
  #streams = 0
  readonly buffers: AnswerBuffers
  readonly #pushedStreams: () => number
  /** At least as large as any answer that went whole and may be unsent. */
  #largestWhole = 0
  #latest: Request | null = null

  /** `pushedStreams`: how many event streams are open, which Bun counts as requests that are not answered. */
  constructor(buffers: AnswerBuffers, pushedStreams: () => number) {
    this.buffers = buffers
    this.#pushedStreams = pushedStreams
  }

  /** Bytes that all unsent answers take, at most. */
  get usedBytes(): number {
    return this.#counted.used + Math.min(ALL_WHOLE_BYTES_MAX, this.#unsentCount() * this.#largestWhole)
  }

  /** Whether any answer is counted exactly. That is rare, and asking is cheaper than finding the key of a connection. */
  get hasCounted(): boolean {
    return this.#counted.used > 0
  }

  began(request: Request): void {
    this.#handled++
    this.#latest = request
  }

  /** Whether others have come since: then it is answered in a later turn of the loop than it came in. */
  isLate(request: Request): boolean {
    return this.#latest !== request
  }

  ended(): void {
    this.#handled--
  }

  streamOpened(): void {
    this.#streams++
  }

  streamClosed(): void {
    this.#streams--
  }

  share({ request, connection, caller }: Answered): AnswerShare {
    if (connection !== null) this.#connection = connection
    return new AnswerShare(this, request, connection, caller.allowance)
  }

  isFullFor(key: string | null): boolean {
    if (this.#counted.isFull) return true
    return key !== null && (this.#ofConnections.get(key) ?? 0) >= limits.CONNECTION_ANSWER_BYTES_MAX
  }

  fits(key: string | null, bytes: number): boolean {
    if (this.#counted.used > 0 && this.#counted.used + bytes > this.#counted.limit) return false
    if (key === null) return true
    const used = this.#ofConnections.get(key) ?? 0
    return used === 0 || used + bytes <= limits.CONNECTION_ANSWER_BYTES_MAX
  }

  /** Counts `bytes` more of a connection, or fewer when negative. */
  add(key: string | null, bytes: number): void {
    if (bytes > 0) this.#counted.take(bytes)
    else this.#counted.release(-bytes)
    if (key === null) return
    const left = (this.#ofConnections.get(key) ?? 0) + bytes
    if (left > 0) this.#ofConnections.set(key, left)
    else this.#ofConnections.delete(key)
  }

  mayGoWhole(bytes: number): boolean {
    if (bytes <= SMALL_BYTES_MAX) return true
    const unsent = this.#unsentCount()
    if (unsent === 0) this.#largestWhole = 0
    return (unsent + 1) * Math.max(this.#largestWhole, bytes) <= ALL_WHOLE_BYTES_MAX
  }

  goesWhole(bytes: number): void {
    this.#largestWhole = Math.max(this.#largestWhole, bytes)
  }

  #unsentCount(): number {
    if (this.#connection === null) return 0
    const onPurpose = this.#handled + this.#streams + this.#pushedStreams()
    return Math.max(0, this.#connection.pendingRequests - onPurpose)
  }
}

/** The memory of one answer, from when it begins to be written until it was sent. */
export class AnswerShare {
  readonly #answers: AnswersInFlight
  readonly #request: Request
  readonly #connection: Receivers | null
  /** Address and port of the client. It is found out only when something has to be counted. */
  #key: string | null = null
  #bytes = 0
  #buffer: ByteWriter | null = null
  #isSending = false
  readonly #allowance: Allowance | null

  constructor(answers: AnswersInFlight, request: Request, connection: Receivers | null, allowance: Allowance | null) {
    this.#allowance = allowance
    this.#answers = answers
    this.#request = request
    this.#connection = connection
  }

  /** Whether nothing more should be written for this connection, or for any. */
  get isFull(): boolean {
    return this.#answers.hasCounted && this.#answers.isFullFor(this.#keyOf())
  }

  /** Counts what is written so far, whether it fits or not. Called at the end of each turn while an answer is written. */
  set(bytes: number): void {
    if (bytes === this.#bytes) return
    const key = this.#keyOf()
    this.#answers.add(key, bytes - this.#bytes)
    this.#bytes = bytes
  }

  /** Whether an answer of about `bytes` may be made, or one of `bytes` sent. */
  admits(bytes: number): boolean {
    if (this.isFull || this.#isOver()) return false
    return this.#answers.mayGoWhole(bytes) || this.#answers.fits(this.#keyOf(), bytes - this.#bytes)
  }

  refusal(): Problem {
    const over = this.#allowance?.refusal('fetchBytes') ?? null
    if (over !== null) return over
    const bytesMax = limits.ANSWER_BYTES_MAX
    const connectionBytesMax = limits.CONNECTION_ANSWER_BYTES_MAX
    return new Problem(
      'busy',
      `Responses that clients have not read yet have reached the limit of ${bytesMax} bytes per broker or ` +
        `${connectionBytesMax} bytes per connection. The request had no effect. Retry shortly.`,
      { bytesMax, connectionBytesMax },
    )
  }

  /** Empty memory to write the answer into. It goes back when the answer was sent, or by `rest` or `end`. */
  buffer(): ByteWriter {
    this.#buffer ??= this.#answers.buffers.take()
    this.#buffer.clear()
    return this.#buffer
  }

  /** Gives the memory back while the request waits. */
  rest(): void {
    if (this.#buffer !== null) this.#answers.buffers.give(this.#buffer)
    this.#buffer = null
    this.set(0)
  }

  /** Answers with what stands in the buffer. */
  json(): Response {
    const bytes = this.#buffer!.view()
    const body = this.#goesWhole(bytes.length) ? this.#whole(bytes) : this.#stream(bytes)
    return body === bytes ? jsonText(bytes) : bodyAnswer(body, JSON_TYPE)
  }

  lines(headers: Readonly<Record<string, string>>): Response {
    const bytes = this.#buffer!.view()
    return bodyAnswer(this.#goesWhole(bytes.length) ? this.#whole(bytes) : this.#stream(bytes), LINES_TYPE, headers)
  }

  /** `bytes` are copied. */
  send(bytes: Uint8Array, contentType: string, headers: Readonly<Record<string, string>>): Response {
    const body = this.#goesWhole(bytes.length) ? this.#whole(bytes) : this.#stream(bytes.slice())
    return bodyAnswer(body, contentType, headers)
  }

  /** Must be called when the handler ends; does nothing once the answer is on its way. */
  end(): void {
    if (!this.#isSending) this.rest()
  }

  #isOver(): boolean {
    return this.#allowance !== null && this.#allowance.waitMs('fetchBytes') > 0
  }

  /** Called once, with the bytes that are sent. */
  #goesWhole(bytes: number): boolean {
    this.#allowance?.take('fetchBytes', bytes)
    if (!this.#answers.mayGoWhole(bytes)) return false
    this.#answers.goesWhole(bytes)
    return true
  }

  /**
   * The body of an answer that goes whole; `bytes` are copied. In a later turn than the request's own Bun sends the head of a large answer
   * word by word, in some thirty packets, unless the body is a direct stream.
   */
  #whole(bytes: Uint8Array): Uint8Array | ReadableStream<Uint8Array> {
    if (bytes.length <= JOINED_BYTES_MAX || bytes.length > DIRECT_BYTES_MAX) return bytes
    if (!this.#answers.isLate(this.#request)) return bytes
    const copy = bytes.slice() as Uint8Array<ArrayBuffer>
    return new ReadableStream<Uint8Array>({
      type: 'direct',
      pull(controller) {
        void controller.write(copy)
        void controller.end()
      },
    })
  }

  /** `bytes` must not change until the last of them was taken; Bun copies what a socket does not take at once. */
  #stream(bytes: Uint8Array): ReadableStream<Uint8Array> {
    let at = 0
    this.#isSending = true
    this.set(this.#buffer?.bytes.length ?? bytes.length)
    this.#answers.streamOpened()
    return new ReadableStream<Uint8Array>(
      {
        pull: (controller) => {
          if (at < bytes.length) {
            const end = Math.min(at + PIECE_BYTES, bytes.length)
            controller.enqueue(bytes.subarray(at, end))
            at = end
            return
          }
          // Bun pulls once more after the socket has taken the last piece.
          controller.close()
          this.#sent()
        },
        cancel: () => this.#sent(),
      },
      { highWaterMark: 0 },
    )
  }

  #sent(): void {
    if (!this.#isSending) return
    this.#isSending = false
    this.#answers.streamClosed()
    this.rest()
  }

  #keyOf(): string | null {
    if (this.#key !== null || this.#connection === null) return this.#key
    const from = this.#connection.requestIP(this.#request)
    this.#key = from === null ? '' : `${from.address} ${from.port}`
    return this.#key
  }
}
