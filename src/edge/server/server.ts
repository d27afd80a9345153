// Serves the HTTP application on a port, over both HTTP/1.1 and HTTP/2. Idle connections are closed, and the
// application enforces the body size limits. Bun's parser rejects malformed framing (conflicting length headers,
// invalid chunks, oversized headers) before it reaches the application.
//
// The port opens before the broker is ready, because other brokers use the same port during startup. Until then,
// clients receive a `loading` error.

import { findBearerTicket } from '../auth/index.ts'
import { InvariantViolationError } from '../../core/foundation/base/index.ts'
import { limits } from '../../core/foundation/base/index.ts'
import type { Broker } from '../../core/broker/index.ts'
import { convertUnavailableResponse, isSqsRequest } from '../frontends/sqs/index.ts'
import type { Config } from '../config.ts'
import { type LimitsView, Problem } from '../wire/index.ts'
import { urlPathStartIndex } from './router.ts'
import {
  jsonResponse,
  problemResponse,
  type ServerConnectionControls,
  type RequestHeaderMap,
  type ProcessMonitor,
  CONNECTION_IDLE_TIMEOUT_S,
  FORWARDED_HEADER,
} from '../http/index.ts'
import { type HttpApplication, type HttpAppOptions, createHttpApp, type RequestMetricsRecorder } from './app.ts'
import type { AdmissionDeps } from './admission/admission-control.ts'
import { addCorsHeaders, corsPreflightResponse, isCorsPreflight } from './admission/cors.ts'
import { keepEventSourceOpen } from './admission/event-source.ts'
import { LoginHeader } from './admission/login-header.ts'
import { HostOriginGuard } from './admission/host-origin-guard.ts'
import { HostAllowlist } from './admission/hosts.ts'
import { RequestLog } from './request-log.ts'
import { PortListeners } from './listeners.ts'
import type { PeerRequestSender } from './forwarding/forwarded-request.ts'
import type { Tracer } from './tracing/tracer.ts'
import { version } from '../../../package.json'

export interface HttpServerDeps extends AdmissionDeps, Pick<HttpAppOptions, 'searches' | 'coordinators' | 'host'> {
  /** Request metrics, updated when a request reaches the broker and when it completes. */
  readonly counts: RequestMetricsRecorder
  readonly monitor: ProcessMonitor
  /** Renders the metrics in the format that the Accept header requests. */
  metrics(accept: string | undefined): Promise<{ readonly contentType: string; readonly text: string }>
  readonly subscriptions: HttpAppOptions['subscriptions']
  /** Limits derived from the resources that the operating system grants this process. */
  readonly limits: LimitsView
  readonly sendPeerRequest?: PeerRequestSender | undefined
  readonly tracer?: Tracer | null
}

/** The current TLS certificates, as Bun TLS options. */
export interface ActiveTlsCertificates {
  readonly serverTls: Bun.TLSOptions
}

export interface HttpServer {
  readonly url: string
  readonly port: number
  /** Serves new connections with the current certificate. Throws if a new listener cannot be opened. */
  renewTls(): void
  /** Starts routing client requests to `broker`. */
  open(broker: Broker, deps: HttpServerDeps): HttpApplication
  /** Handles a request that another broker forwarded, or rejects it if `isOverLimit` is true. */
  handleRequest(request: Request, isOverLimit: boolean): Response | Promise<Response>
  /** Responds to clients as a starting broker does, until the returned function is called. */
  holdClients(): () => void
  readonly listeners: Pick<PortListeners, 'pendingCount' | 'stop' | 'close'>
}

const LINGER_MS = 200
const HEARTBEAT_MS = 15_000
const TOO_MANY_FORWARDED = new Problem(
  'busy',
  'The leader has too many forwarded requests in flight. The request had no effect. Retry shortly.',
)

function buildApp(broker: Broker, config: Config, guard: HostOriginGuard, deps: HttpServerDeps): HttpApplication {
  return createHttpApp(broker, {
    clusterId: broker.identity.clusterId,
    nodeId: broker.identity.nodeId,
    version,
    hostOriginGuard: guard,
    loginHeader: config.jwtHeader === '' ? null : new LoginHeader(config),
    gate: deps.gate,
    quotas: deps.quotas ?? null,
    strangers: deps.strangers ?? null,
    proxies: deps.proxies ?? null,
    audit: deps.audit ?? null,
    searches: deps.searches,
    uploads: {
      requestBytesMax: config.requestBytesMax,
      bodyMs: config.bodyMs,
      bodyBytesPerS: limits.TRANSFER_BYTES_PER_S_MIN,
      uploadIdleMs: config.uploadIdleMs,
    },
    lingerMs: LINGER_MS,
    heartbeatMs: HEARTBEAT_MS,
    subscriptions: deps.subscriptions,
    coordinators: deps.coordinators,
    limits: deps.limits,
    host: deps.host,
    counts: deps.counts,
    meter: deps.meter,
    events: deps.events,
    monitor: deps.monitor,
    metrics: (accept) => deps.metrics(accept),
    sendPeerRequest: deps.sendPeerRequest,
    log: new RequestLog(broker.identity.nodeId, deps.events, config),
    tracer: deps.tracer,
    onFailure(error, requestId) {
      deps.events.error('request-failed', {
        requestId: requestId ?? null,
        error: error instanceof Error ? (error.stack ?? error.message) : String(error),
      })
      // Rethrow outside the request handler, so that the error terminates the process.
      if (error instanceof InvariantViolationError) queueMicrotask(() => raise(error))
    },
  })
}

export interface HttpListenOptions {
  /** Handles the WebSockets of clients and of other brokers. */
  readonly websocket: Bun.WebSocketHandler<unknown>
  readonly peerPath: string
  /** Upgrades another broker's request on `peerPath` to a WebSocket. Returns null on success. */
  upgradePeer(request: Request, connection: ServerConnectionControls): Problem | null
  /** Called for every client request. Returns an error if its connection must be closed, otherwise null. */
  checkConnection(request: Request, connection: ServerConnectionControls): Problem | null
  /** Explains why the start is blocked and how to unblock it. Returns null if the start needs no intervention. */
  startBlocker?(): string | null
  readonly certificates: ActiveTlsCertificates | null
  /**
   * Directs all new connections on `port` to the newest listener. `listeners` is the number of listeners on that port.
   */
  preferNewest(port: number, listeners: number): void
}

export function startHttpServer(config: Config, listening: HttpListenOptions): HttpServer {
  const { certificates } = listening
  let app: HttpApplication | null = null
  let areClientsHeld = false
  let gate: HttpServerDeps['gate'] | null = null
  const guard = new HostOriginGuard({
    hosts: HostAllowlist.fromConfig(config),
    allowedOrigins: config.allowOrigins,
    scheme: certificates === null ? 'http' : 'https',
    needsCredential(headers) {
      // A starting broker has not loaded the cluster's access mode yet, so use the local settings. This is safe because
      // the broker only responds with 503 during startup.
      if (gate === null) return config.adminKeyFile !== '' && config.access !== 'open'
      if (gate.requiresCredentials) return true
      // Any page can sign a ticket of the anonymous principal, so a ticket does not show that it knows a secret.
      const { authorization } = headers
      return !gate.isOpen && authorization !== undefined && findBearerTicket(authorization) === null
    },
  })
  const peer = (request: Request, connection: ServerConnectionControls): Response => {
    const refusal = guard.checkPeerRequest(request, headersOf(request)) ?? listening.upgradePeer(request, connection)
    return refusal === null ? new Response(null) : problemResponse(refusal)
  }
  const listeners = new PortListeners({
    settings: {
      hostname: config.host,
      port: config.port,
      http2: config.http2,
      idleTimeout: CONNECTION_IDLE_TIMEOUT_S,
      // Streaming uploads have no size limit. Buffered bodies are limited by the code that reads them.
      maxRequestBodySize: Number.MAX_SAFE_INTEGER,
      error: (error) => {
        if (app === null) throw error
        return app.failed(error)
      },
      websocket: listening.websocket,
    },
    tls: certificates && (() => certificates.serverTls),
    preferNewest: (port, count) => listening.preferNewest(port, count),
    fetch: (request, connection) => {
      if (hasPath(listening.peerPath, request.url)) return peer(request, connection)
      const refusal = listening.checkConnection(request, connection)
      if (refusal !== null) return convertIfSqs(request, respondOverConnectionLimit(request, guard, refusal))
      return app === null || (areClientsHeld && !request.headers.has(FORWARDED_HEADER))
        ? convertIfSqs(request, respondWhileStarting(request, guard, listening))
        : app.fetch(request, connection)
    },
  })
  const { port, url } = listeners
  return {
    port,
    url,
    renewTls: () => listeners.renew(),
    open(broker, deps) {
      gate = deps.gate
      app = buildApp(broker, config, guard, deps)
      return app
    },
    handleRequest(request, isOverLimit) {
      if (isOverLimit) return problemResponse(TOO_MANY_FORWARDED)
      return app === null ? respondWhileStarting(request, guard, listening) : app.fetch(request)
    },
    holdClients() {
      areClientsHeld = true
      return () => void (areClientsHeld = false)
    },
    listeners,
  }
}

/** Handles a request while the broker is starting. Only liveness probes and CORS preflights succeed. */
function respondWhileStarting(request: Request, guard: HostOriginGuard, listening: HttpListenOptions): Response {
  const blocker = listening.startBlocker?.() ?? null
  const detail =
    blocker === null
      ? 'The broker is starting. The request had no effect. Retry shortly.'
      : `${blocker} The request had no effect.`
  return respondUnavailable(request, guard, new Problem('loading', detail))
}

/**
 * Handles a request on a connection that exceeds the connection limit. Liveness probes still succeed, so that an
 * orchestrator does not kill a broker that is merely busy.
 */
function respondOverConnectionLimit(request: Request, guard: HostOriginGuard, refusal: Problem): Response {
  const response = respondUnavailable(request, guard, refusal)
  response.headers.set('connection', 'close')
  return response
}

/**
 * Rejects a request that cannot reach the application. Handles the Host and Origin headers and CORS in the same way as
 * the application.
 */
function respondUnavailable(request: Request, guard: HostOriginGuard, unavailable: Problem): Response {
  const { method } = request
  const headers = headersOf(request)
  const { origin, host } = headers
  const refusal = guard.checkRequest(request, headers)
  if (refusal !== null) {
    const response = problemResponse(refusal)
    return origin === undefined || refusal.code === 'forbidden-host' ? response : addCorsHeaders(response, origin)
  }
  if (origin !== undefined && isCorsPreflight(method, headers))
    return corsPreflightResponse(origin, headers['access-control-request-headers'] ?? null)
  const response = isLivenessProbe(request)
    ? jsonResponse({ status: 'ok' })
    : keepEventSourceOpen(method, headers, problemResponse(unavailable))
  return origin !== undefined && guard.isTrustedOrigin(origin, host) ? addCorsHeaders(response, origin) : response
}

function convertIfSqs(request: Request, response: Response): Response | Promise<Response> {
  const { method, url } = request
  const headers = headersOf(request)
  const [path] = url.slice(urlPathStartIndex(url)).split('?', 1)
  return isSqsRequest(method, path, headers) ? convertUnavailableResponse(request, headers, response) : response
}

function isLivenessProbe({ method, url }: Request): boolean {
  return (method === 'GET' || method === 'HEAD') && hasPath('/healthz', url.split('?', 1)[0])
}

/** Returns true if `url` has exactly this path. Compares the suffix first, which rules out almost every request. */
function hasPath(path: string, url: string): boolean {
  return url.endsWith(path) && url.length === urlPathStartIndex(url) + path.length
}

function headersOf(request: Request): RequestHeaderMap {
  return request.headers.toJSON() as RequestHeaderMap
}

function raise(error: InvariantViolationError): never {
  throw error
}
