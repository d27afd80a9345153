// One request on its way to the broker that leads what it is about, and the answer on its way back. The body is bounded and timed as
// where it is read for good; a leader that falls silent is given up within the time the client allows, and when this broker stops.
//
// Nothing is sent twice: what failed before it was sent has not been done, what failed later may have been.

import type { Gate } from '../../auth/index.ts'
import { durationMs, Problem } from '../../wire/index.ts'
import {
  problemAnswer,
  type BodyRoom,
  type Bodies,
  declaredBytes,
  Deadline,
  type Deadlines,
  type Call,
  liftIdleLimit,
  setIdleLimit,
  traceparentOf,
  PASSED_ON,
} from '../../http/index.ts'
import { Relay } from './relay.ts'

/** Asks another broker over its lane. Null: an HTTP request is as good. */
export type AskPeer = (url: URL, init: RequestInit) => Promise<Response> | null

export interface PassageContext {
  readonly bodies: Bodies
  readonly room: BodyRoom
  readonly deadlines: Deadlines
  readonly gate: Gate
  /** What is shown to other brokers, and whom they may be. */
  readonly tlsOfClient: (() => Bun.TLSOptions | undefined) | undefined
  readonly askPeer: AskPeer | undefined
}

/** Codes of errors that come before a byte of the request is sent. */
const NEVER_SENT = new Set([
  'ConnectionRefused',
  'FailedToOpenSocket',
  'DEPTH_ZERO_SELF_SIGNED_CERT',
  'SELF_SIGNED_CERT_IN_CHAIN',
  'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
  'ERR_TLS_CERT_ALTNAME_INVALID',
  'CERT_HAS_EXPIRED',
])
/** Headers of one connection, those that this broker has judged, and credentials, which are for this broker alone. */
const OWN_HEADERS = [
  'host',
  'connection',
  'origin',
  'transfer-encoding',
  'content-length',
  'keep-alive',
  'upgrade',
  'te',
  'authorization',
  'cookie',
  'proxy-authorization',
  'proxy-connection',
  'sec-websocket-protocol',
]
const ANSWER_HEADERS = ['connection', 'transfer-encoding', 'keep-alive']
/** A leader that answers at all answers within this, beside the time that it is asked to wait. */
const READ_MS = 5_000
const WRITE_MS = 15_000
/** How often it is looked whether the leader still leads. */
const LOOK_MS = 500
/** While this broker stops, a write under way has this long before its outcome is unknown. */
const STOPPING_MS = 1_000
/** An answer that streams says something at least every 15 s. */
const SILENCE_MS = 40_000

/** Answers what stands in its way with nothing done, or not known to be done. */
export class Passage extends Deadline {
  readonly #context: PassageContext
  readonly #call: Call
  readonly #address: string
  readonly #abort = new AbortController()
  readonly #isWrite: boolean
  #relay: Relay | null = null
  /** Why it was given up, where that is more than a broken connection. */
  #refusal: Problem | null = null
  #isSent = false
  readonly #isLed: () => boolean
  /** When it is given up. */
  #untilMs = Number.POSITIVE_INFINITY

  /** `isLed` says whether the broker at `address` leads, by the metadata of this broker, what the request is about. */
  constructor(context: PassageContext, call: Call, address: string, isLed: () => boolean) {
    super(Number.POSITIVE_INFINITY)
    this.#isLed = isLed
    this.#context = context
    this.#call = call
    this.#address = address
    this.#isWrite = call.request.method !== 'GET' && call.request.method !== 'HEAD'
  }

  /** `onEnd` is called once, when the last byte of the answer has gone or nothing more will. */
  async run(onEnd: () => void): Promise<Response> {
    const { request, headers } = this.#call
    const share = this.#context.room.share()
    let isAnswered = false
    try {
      const body = await this.#body(share)
      if (body instanceof Problem) {
        return await this.#context.bodies.refuse(request, declaredBytes(headers['content-length']), body)
      }
      const answer = await this.#ask(body)
      isAnswered = true
      return this.#answered(answer, onEnd)
    } catch (error) {
      return problemAnswer(this.#refusal ?? this.#broken(error))
    } finally {
      share.end()
      if (!isAnswered || this.#relay === null) {
        this.#end(onEnd)
      }
    }
  }

  /** This broker stops, within `drainMs`. */
  stop(drainMs: number): void {
    if (this.#relay !== null) this.#relay.stop(drainMs)
    else if (this.#isWrite) this.#arm(STOPPING_MS)
    else
      this.#giveUp(
        new Problem(
          'shutting-down',
          'The broker is shutting down. The request had no effect. Retry on another broker or after the restart.',
        ),
      )
  }

  override expire(): void {
    // A leader that is waited for and has lost its lead, because it is paused or cut off, will hardly answer any more.
    const isWaited = this.#relay !== null || this.#isLed()
    if (performance.now() < this.#untilMs && isWaited) return this.#armUntil(this.#untilMs)
    if (this.#relay !== null) this.#relay.fail(new Error('the leader stopped responding'))
    else this.#giveUp(this.#isWrite && this.#isSent ? this.#unknown() : this.#unreached())
    this.#abort.abort()
  }

  /** The whole of a body that is short enough, or what it is passed on from piece by piece. */
  #body(
    share: ReturnType<BodyRoom['share']>,
  ): Promise<Uint8Array | Problem> | Uint8Array | Problem | ReadableStream<Uint8Array> | null {
    const { bodies } = this.#context
    const { request, headers } = this.#call
    if (!this.#isWrite || request.body === null) return null
    const declared = declaredBytes(headers['content-length'])
    if (declared < 0 || declared > bodies.requestBytesMax) return this.#pieces(request.body, declared)
    return bodies.whole(request, declared, bodies.requestBytesMax, share)
  }

  #pieces(body: ReadableStream<Uint8Array>, declared: number): ReadableStream<Uint8Array> {
    const { bodies } = this.#context
    const upload = bodies.pieces(body)
    const idleMs = declared < 0 ? bodies.uploadIdleMs : bodies.bodyMs
    return new ReadableStream<Uint8Array>({
      pull: async (controller) => {
        this.#disarm()
        const piece = await upload.next(idleMs)
        if (piece instanceof Problem) {
          // The leader may have kept what came before.
          this.#refusal = piece.with({}, 'unknown')
          controller.error(new Error(piece.detail))
          return
        }
        // From here on the leader has to take what it was given, or to answer.
        this.#arm(piece === null ? this.#patienceMs() : bodies.uploadIdleMs)
        if (piece === null) controller.close()
        else controller.enqueue(piece)
      },
    })
  }

  async #ask(body: Uint8Array | ReadableStream<Uint8Array> | null): Promise<Response> {
    const { request, caller, path, queryText } = this.#call
    const headers = new Headers(request.headers)
    const ofConnection = headers.get('connection')?.match(/[\w-]+/g) ?? []
    for (const name of [...OWN_HEADERS, ...ofConnection]) headers.delete(name)
    const url = new URL(path, this.#address)
    url.search = queryText
    const passed = { method: request.method, target: url.pathname + url.search }
    headers.set(PASSED_ON, this.#call.headers[PASSED_ON] ?? this.#context.gate.markOf(caller, passed))
    const { span } = this.#call
    if (span !== null) {
      headers.set('traceparent', traceparentOf(span))
      span.passedOnTo = this.#address
    }
    const tls = this.#context.tlsOfClient?.()
    // From here on the silence of the leader is bounded, and not that of the connection to the client.
    liftIdleLimit(this.#call)
    if (!(body instanceof ReadableStream)) this.#arm(this.#patienceMs())
    request.signal.addEventListener('abort', () => this.#abort.abort())
    this.#isSent = true
    const init = {
      method: request.method,
      headers,
      body,
      signal: this.#abort.signal,
      redirect: 'manual',
      decompress: false,
      timeout: false,
      ...(tls && { tls }),
    }
    return this.#context.askPeer?.(url, init as RequestInit) ?? fetch(url, init as RequestInit)
  }

  #answered(answer: Response, onEnd: () => void): Response {
    const headers = new Headers(answer.headers)
    for (const name of ANSWER_HEADERS) headers.delete(name)
    headers.set('naru-leader', this.#address)
    this.#disarm()
    if (answer.body === null) return new Response(null, { status: answer.status, headers })
    this.#relay = new Relay(answer.body, headers.get('content-type') ?? '', {
      waits: () => this.#arm(SILENCE_MS),
      goesOn: () => this.#disarm(),
      ended: () => {
        this.#abort.abort()
        this.#end(onEnd)
      },
    })
    return new Response(this.#relay.readable, { status: answer.status, headers })
  }

  /** A write with `timeout` has that long; what waits has as long as it waits, and the time of an answer. */
  #patienceMs(): number {
    const query = new URLSearchParams(this.#call.queryText)
    const timeoutMs = durationMs(query.get('timeout') ?? '')
    if (timeoutMs !== null) return timeoutMs
    return (durationMs(query.get('wait') ?? '') ?? 0) + (this.#isWrite ? WRITE_MS : READ_MS)
  }

  #end(onEnd: () => void): void {
    this.#disarm()
    setIdleLimit(this.#call)
    onEnd()
  }

  #giveUp(problem: Problem): void {
    this.#refusal ??= problem
    this.#abort.abort()
  }

  #broken(error: unknown): Problem {
    const isUnsent = error instanceof Error && 'code' in error && NEVER_SENT.has(String(error.code))
    return this.#isWrite && !isUnsent ? this.#unknown() : this.#unreached()
  }

  #unknown(): Problem {
    const detail =
      `The request was forwarded to the leader at ${this.#address}, which did not send a complete response. It may ` +
      'or may not have taken effect.'
    return new Problem('outcome-unknown', detail, {}, 'unknown', { 'naru-leader': this.#address })
  }

  #unreached(): Problem {
    const detail = `The leader at ${this.#address} is unreachable. The request had no effect. Retry shortly.`
    return new Problem('not-leader', detail, {}, 'none', { 'naru-leader': this.#address })
  }

  #arm(ms: number): void {
    this.#armUntil(performance.now() + ms)
  }

  #armUntil(untilMs: number): void {
    this.#disarm()
    this.#untilMs = untilMs
    this.atMs = Math.min(untilMs, performance.now() + LOOK_MS)
    this.#context.deadlines.add(this)
  }

  #disarm(): void {
    this.#context.deadlines.delete(this)
  }
}
