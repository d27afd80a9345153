// The HTTP edge as a function from request to response: no socket, so that tests call it in process and the server adds only
// connections to it.
//
// Every request goes down one straight line: the door (Host, Origin), the route table, then, among other brokers, the one that leads
// what the route is about, and the handler of the route.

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
  /** A streamed upload appends what it has this long after the first record of it came. */
  readonly lingerMs: number
  readonly push: PushDoor
  /** Bounds that come of what the operating system gives this process; `GET /v1/limits` shows them. */
  readonly limits?: LimitsView
  /** Told of every request, when it comes and when it is answered. */
  readonly counts: RequestCounts
  readonly meter: Meter
  readonly monitor: Monitor
  /** A followed answer that has nothing to say says so this often. */
  readonly heartbeatMs: number
  /** The page of metrics in the format that an Accept header asks for. */
  metrics(accept: string | undefined): Promise<{ readonly contentType: string; readonly text: string }>
  /** For connections to other brokers, asked for each; absent where they need none. */
  readonly tlsOfClient?: () => Bun.TLSOptions | undefined
  readonly log: RequestLog
  /** Left out: nobody wants traces. */
  readonly tracer?: Tracer | null | undefined
  readonly askPeer?: AskPeer | undefined
  /** Told of what should not have happened; a broken invariant stops the broker. */
  onFailure(error: unknown, requestId?: string): void
}

/** What edge/metrics counts of requests. */
export interface RequestCounts {
  began(route: string, nowMs: number): void
  /** `seconds` is NaN where the request may have waited on purpose. */
  finished(route: string, status: number, seconds: number, bodyBytes: number): void
  refused(code: string): void
}

export interface App {
  fetch(request: Request, connection?: Connection | null): Response | Promise<Response>
  /** The answer to a request that failed beneath the app. */
  failed(error: unknown): Response
  /** The broker is about to stop: see `Bodies`. */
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
    // Each has a bound of its own, at which bodies of its kind are refused.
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
    // By hand: a URL object costs more than an append.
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

  /** `call` is null where it failed before it was read. The log has the same name for it as the answer. */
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

  /** A request that may have waited on purpose says nothing of how fast the broker is. */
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

  /** A page is told why, so that whoever writes it sees more than that it failed. */
  async #refused(call: Call, refusal: Problem): Promise<Response> {
    const response = await this.#refuse(call, refusal)
    const { origin } = call.headers
    return origin === undefined || refusal.code === 'forbidden-host' ? response : shareWith(response, origin)
  }

  /**
   * `held`: the request, where its caller may not do this as far as this broker knows. A preflight is answered all the same, since it
   * never carries a credential.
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

  /** Among other brokers: what another leads is passed on to it. */
  async #routeAmong(route: Route, address: Address, call: Call): Promise<Response> {
    const asked = this.#passOn.answer(route, address, call)
    const answer = asked instanceof Promise ? await asked : asked
    if (answer instanceof Response) return answer
    return this.#passOn.answered(route, address, call, await route.handle(this.#edge, address, answer))
  }

  /** Also for a method that is not known at an address that is. */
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
