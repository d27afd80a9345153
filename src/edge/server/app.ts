// The HTTP application as a function from request to response. It owns no socket, so tests can call it in process, and
// the server only adds connection handling.
//
// Every request passes through the same stages: the Host and Origin checks, authorization, forwarding to the
// responsible leader in a cluster, and the route handler.

import { Budget, limits } from '../../core/base/index.ts'
import type { Broker } from '../../core/broker/index.ts'
import type { Meter } from '../../core/ports/index.ts'
import { type LimitsView, limitsView, Problem, RecordsWriter } from '../wire/index.ts'
import {
  problemAnswer,
  problemIn,
  BodyRoom,
  Bodies,
  declaredBytes,
  type UploadLimits,
  Deadlines,
  BodyKinds,
  type Call,
  type Connection,
  type HeaderBag,
  type PushDoor,
  isLater,
  AnswerBuffers,
  AnswersInFlight,
  type Monitor,
  type Address,
  type Method,
  type RouteLabel,
} from '../http/index.ts'
import { type AdmissionRules, Admissions, mayLast } from './door/admissions.ts'
import { type Shown, ticketIn, withoutTicket } from './door/authorise.ts'
import type { Door } from './door/door.ts'
import { preflight, shareWith } from './door/origin.ts'
import type { AskPeer } from './pass-on/passage.ts'
import { PassOn } from './pass-on/pass-on.ts'
import type { Edge, Found, Route } from './route.ts'
import { pathStart, Router } from './router.ts'
import { REQUEST_ID, type RequestLog } from './request-log.ts'
import { routes } from './routes.ts'
import type { Tracer } from './tracing/tracer.ts'

export interface AppOptions extends AdmissionRules {
  readonly clusterId: string
  readonly nodeId: number
  readonly version: string
  readonly door: Door
  readonly uploads: UploadLimits
  /** How long a streaming upload buffers records, measured from the first one, before it appends them. */
  readonly lingerMs: number
  readonly push: PushDoor
  /** Limits derived from the resources that the operating system grants this process. `GET /v1/limits` reports them. */
  readonly limits?: LimitsView
  /** Request metrics, updated when a request starts and when it completes. */
  readonly counts: RequestCounts
  readonly meter: Meter
  readonly monitor: Monitor
  /** Interval between heartbeat lines in an idle `follow=true` response. */
  readonly heartbeatMs: number
  /** Renders the metrics in the format that the Accept header requests. */
  metrics(accept: string | undefined): Promise<{ readonly contentType: string; readonly text: string }>
  /**
   * Returns the TLS options for a connection to another broker. Called for each connection. Absent if TLS is not used.
   */
  readonly tlsOfClient?: () => Bun.TLSOptions | undefined
  readonly log: RequestLog
  /** Absent if tracing is disabled. */
  readonly tracer?: Tracer | null | undefined
  readonly askPeer?: AskPeer | undefined
  /** Called for unexpected errors. A broken invariant stops the broker. */
  onFailure(error: unknown, requestId?: string): void
}

/** The request metrics that edge/metrics collects. */
export interface RequestCounts {
  began(route: string, nowMs: number): void
  /** Records a completed request. `seconds` is NaN for long polls and streams. */
  finished(route: string, status: number, seconds: number, bodyBytes: number): void
  refused(code: string): void
}

export interface App {
  fetch(request: Request, connection?: Connection | null): Response | Promise<Response>
  /** Builds the response for a request that failed with an unexpected error. */
  failed(error: unknown): Response
  /** Prepares for broker shutdown by stopping uploads and forwarded requests. See `Bodies`. */
  stop(drainMs: number): void
}

export function createApp(broker: Broker, options: AppOptions): App {
  return new HttpApp(broker, options)
}

class HttpApp implements App {
  readonly #broker: Broker
  readonly #options: AppOptions
  readonly #router = new Router(routes)
  readonly #bodies: Bodies
  readonly #answers: AnswersInFlight
  readonly #edge: Edge
  readonly #passOn: PassOn
  readonly #admissions: Admissions

  constructor(broker: Broker, options: AppOptions) {
    const { uploads, lingerMs, heartbeatMs, push } = options
    const deadlines = new Deadlines()
    const buffers = new AnswerBuffers()
    const room = new BodyRoom(deadlines)
    this.#broker = broker
    this.#options = options
    this.#admissions = new Admissions(options, () => broker.isAlone)
    this.#bodies = new Bodies(deadlines, uploads)
    this.#passOn = new PassOn(broker, {
      bodies: this.#bodies,
      room,
      deadlines,
      gate: options.gate,
      tlsOfClient: options.tlsOfClient,
      askPeer: options.askPeer,
    })
    this.#answers = new AnswersInFlight(buffers, () => push.streamCount)
    const askOther: Edge['data']['askOther'] = (...asked) => this.#passOn.ask(...asked)
    this.#edge = {
      data: {
        broker,
        gate: options.gate,
        bodies: this.#bodies,
        kinds: new BodyKinds(),
        room,
        records: new RecordsWriter(broker.codec),
        buffers,
        answers: this.#answers,
        searches: new Budget('searches', limits.SEARCHES_MAX),
        lingerMs,
        heartbeatMs,
        askOther,
        onFailure: (error) => options.onFailure(error),
      },
      control: {
        broker,
        gate: options.gate,
        clusterId: options.clusterId,
        nodeId: options.nodeId,
        version: options.version,
        limits: limitsView({ ...uploads, lingerMs, partitionsMax: broker.partitionsMax, ...options.limits }),
        monitor: options.monitor,
        askOther,
        metrics: (accept) => options.metrics(accept),
      },
      push,
    }
    meterPool(options.meter, 'answers', limits.ANSWER_BYTES_MAX, () => this.#answers.usedBytes)
    // Small and large request bodies have separate memory budgets. A body is rejected if its budget is exhausted.
    const [small, large] = room.budgets
    meterPool(options.meter, 'small-bodies', small.limit, () => small.used)
    meterPool(options.meter, 'bodies', large.limit, () => large.used)
  }

  fetch(request: Request, connection: Connection | null = null): Response | Promise<Response> {
    const startedMs = performance.now()
    const options = this.#options
    const { counts, door } = options
    this.#answers.began(request)
    const headers = request.headers.toJSON() as HeaderBag
    const { url } = request
    const start = pathStart(url)
    const mark = url.indexOf('?', start)
    // Split the URL manually, because constructing a `URL` costs more than an append.
    const path = mark < 0 ? url.slice(start) : url.slice(start, mark)
    const wholeQuery = mark < 0 ? '' : url.slice(mark + 1)
    const ticket = ticketIn(wholeQuery)
    const queryText = ticket === null ? wholeQuery : withoutTicket(wholeQuery)
    const found = this.#router.find(request.method, path)
    const shown = { method: request.method, path, queryText, headers, ticket, request, connection }
    const { caller, denied } = this.#admissions.now(found, shown)
    const span = options.tracer?.begin(headers) ?? null
    const call: Call = { request, caller, headers, path, queryText, connection, span }
    counts.began(labelOf(found), startedMs)
    try {
      const refusal = door.refusalOf(request, headers)
      const held = denied === null ? null : shown
      const answer = refusal === null ? this.#answer(found, call, held) : this.#refused(call, refusal)
      return answer instanceof Promise
        ? this.#countedLater(answer, found, call, startedMs)
        : this.#counted(answer, found, call, startedMs)
    } catch (error) {
      return this.#counted(this.failed(error, call), found, call, startedMs)
    }
  }

  /**
   * Logs an unexpected error and builds its response, both with the same request id. `call` is null if the request
   * failed before it was parsed.
   */
  failed(error: unknown, call: Call | null = null): Response {
    const requestId = this.#options.log.idOf(call ?? { headers: {} })
    this.#options.onFailure(error, requestId)
    const answer = problemAnswer(
      new Problem('internal', 'An unexpected error occurred. See the broker log for details.', {}, 'unknown'),
    )
    answer.headers.set(REQUEST_ID, requestId)
    return answer
  }

  stop(drainMs: number): void {
    this.#bodies.stop()
    this.#passOn.stop(drainMs)
  }

  async #countedLater(
    answer: Promise<Response>,
    found: Found | null,
    call: Call,
    startedMs: number,
  ): Promise<Response> {
    let response: Response
    try {
      response = await answer
    } catch (error) {
      response = this.failed(error, call)
    }
    return this.#counted(response, found, call, startedMs)
  }

  /**
   * Records metrics, logs and traces for a completed request. Long polls and streams are excluded from latency metrics.
   */
  #counted(response: Response, found: Found | null, call: Call, startedMs: number): Response {
    const { counts, log, tracer } = this.#options
    this.#answers.ended()
    const hasWaited = mayLast(found, call.queryText)
    const seconds = hasWaited ? Number.NaN : (performance.now() - startedMs) / 1_000
    const bodyBytes = Number(call.headers['content-length'] ?? 0)
    counts.finished(labelOf(found), response.status, seconds, bodyBytes)
    const code = problemIn(response)?.code ?? null
    if (code !== null) counts.refused(code)
    log.answered(found, call, response, code, seconds)
    if (call.span !== null) {
      const { method } = call.request
      tracer?.end(call.span, { method, found, status: response.status, code, startedMs })
    }
    this.#admissions.answered(found, call, response, code)
    return response
  }

  /**
   * Rejects a request that failed the Host or Origin check. Adds CORS headers, except for a forbidden host, so that a
   * web developer can read the reason.
   */
  async #refused(call: Call, refusal: Problem): Promise<Response> {
    const response = await this.#refuse(call, refusal)
    const { origin } = call.headers
    return origin === undefined || refusal.code === 'forbidden-host' ? response : shareWith(response, origin)
  }

  /**
   * Handles a request that passed the Host and Origin checks. `unauthorized` is set if the first authorization attempt
   * failed. A CORS preflight succeeds regardless, because it never carries credentials.
   */
  #answer(found: Found | null, call: Call, held: Shown | null): Response | Promise<Response> {
    const { origin } = call.headers
    return origin === undefined ? this.#admitted(found, call, held) : this.#fromPage(found, call, held, origin)
  }

  async #fromPage(found: Found | null, call: Call, held: Shown | null, origin: string): Promise<Response> {
    const { request, headers } = call
    const isPreflight = request.method === 'OPTIONS' && headers['access-control-request-method'] !== undefined
    if (isPreflight) return preflight(origin, headers['access-control-request-headers'] ?? null)
    let response: Response
    try {
      response = await this.#admitted(found, call, held)
    } catch (error) {
      response = this.failed(error, call)
    }
    return this.#options.door.trusts(origin, headers['host']) ? shareWith(response, origin) : response
  }

  #admitted(found: Found | null, call: Call, held: Shown | null): Response | Promise<Response> {
    return held === null ? this.#route(found, call) : this.#judgeAgain(found, call, held)
  }

  async #judgeAgain(found: Found | null, call: Call, shown: Shown): Promise<Response> {
    const { caller, denied } = await this.#admissions.late(found, shown)
    call.caller = caller
    return denied === null ? this.#route(found, call) : this.#refuse(call, denied)
  }

  #route(found: Found | null, call: Call): Response | Promise<Response> {
    if (found === null) return this.#notFound(call)
    const { route, address } = found
    if (address instanceof Problem) return this.#refuse(call, address)
    return this.#broker.isAlone ? route.handle(this.#edge, address, call) : this.#routeAmong(route, address, call)
  }

  /** Routes a request in a cluster, forwarding it if another broker leads the resource. */
  async #routeAmong(route: Route, address: Address, call: Call): Promise<Response> {
    const asked = this.#passOn.answer(route, address, call)
    const answer = asked instanceof Promise ? await asked : asked
    if (answer instanceof Response) return answer
    return this.#passOn.answered(route, address, call, await route.handle(this.#edge, address, answer))
  }

  /** Responds to a request that matches no route, including a known path with an unsupported method. */
  #notFound(call: Call): Response | Promise<Response> {
    const { path } = call
    const { method } = call.request
    const methods = this.#router.methodsAt(path)
    if (methods.length > 0) {
      const allow = { allow: [...methods, 'OPTIONS'].join(', ') }
      if (method === 'OPTIONS') return new Response(null, { status: 204, headers: allow })
      return this.#refuse(call, wrongMethod(method, methods, allow))
    }
    if (isLater(path)) return this.#refuse(call, new Problem('unsupported', 'This operation is not supported'))
    const nothing = new Problem(
      'not-found',
      'No route matches this path. See /docs or GET /openapi.json for the available routes.',
    )
    return this.#refuse(call, nothing)
  }

  #refuse({ request, headers }: Call, problem: Problem): Promise<Response> {
    return this.#bodies.refuse(request, declaredBytes(headers['content-length']), problem)
  }
}

function labelOf(found: Found | null): RouteLabel {
  return found?.route.label ?? 'control'
}

function meterPool(meter: Meter, pool: string, bytesMax: number, usedBytes: () => number): void {
  meter.gauge('naru_budget_used_bytes', usedBytes, { pool })
  meter.gauge('naru_budget_limit_bytes', () => bytesMax, { pool })
}

function wrongMethod(method: string, known: readonly Method[], allow: Readonly<Record<string, string>>): Problem {
  return new Problem(
    'method-not-allowed',
    `Method ${method} is not allowed. Allowed methods: ${known.join(', ')}`,
    {},
    'none',
    allow,
  )
}
