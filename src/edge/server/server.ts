// Serves the HTTP application on a port, over both HTTP/1.1 and HTTP/2. Idle connections are closed, and the
// application enforces the body size limits. Bun's parser rejects malformed framing (conflicting length headers,
// invalid chunks, oversized headers) before it reaches the application.
//
// The port opens before the broker is ready, because other brokers use the same port during startup. Until then,
// clients receive a `loading` error.

import { BrokenInvariant } from '../../core/base/index.ts'
import type { Broker } from '../../core/broker/index.ts'
import type { Events, Meter } from '../../core/ports/index.ts'
import type { Config } from '../config.ts'
import { type LimitsView, Problem } from '../wire/index.ts'
import { pathStart } from './router.ts'
import {
  jsonAnswer,
  problemAnswer,
  type Connection,
  type HeaderBag,
  type PushDoor,
  type Monitor,
  IDLE_S,
} from '../http/index.ts'
import { type App, createApp, type RequestCounts } from './app.ts'
import type { AdmissionRules } from './door/admissions.ts'
import { Door } from './door/door.ts'
import { Hosts } from './door/hosts.ts'
import { RequestLog } from './request-log.ts'
import { Listeners } from './listeners.ts'
import type { AskPeer } from './pass-on/passage.ts'
import type { Tracer } from './tracing/tracer.ts'
import { version } from '../../../package.json'

export interface ServerWorld extends AdmissionRules {
  readonly events: Events
  /** Request metrics, updated when a request reaches the broker and when it completes. */
  readonly counts: RequestCounts
  readonly meter: Meter
  readonly monitor: Monitor
  /** Renders the metrics in the format that the Accept header requests. */
  metrics(accept: string | undefined): Promise<{ readonly contentType: string; readonly text: string }>
  readonly push: PushDoor
  /** Limits derived from the resources that the operating system grants this process. */
  readonly limits: LimitsView
  /** Null if TLS is disabled. */
  readonly certificates: ServedCertificates | null
  readonly askPeer?: AskPeer | undefined
  readonly tracer?: Tracer | null
}

/** The current TLS certificates, as Bun TLS options. */
export interface ServedCertificates {
  readonly ofServer: Bun.TLSOptions
  /** TLS options for outgoing connections to other brokers. */
  readonly ofClient: Bun.TLSOptions
}

export interface HttpServer {
  readonly url: string
  readonly port: number
  /** Serves new connections with the current certificate. Throws if a new listener cannot be opened. */
  renewTls(): void
  /** Starts routing client requests to `broker`. */
  open(broker: Broker, world: ServerWorld): void
  /** Handles a request that did not arrive through the HTTP listener. */
  answer(request: Request): Response | Promise<Response>
  /**
   * Stops accepting connections, waits for in-flight requests and then calls `afterDrain`. Closes any remaining
   * connections after `drainMs`.
   */
  stop(drainMs: number, whenAnswered: () => Promise<void>): Promise<void>
}

const BODY_BYTES_PER_S = 64 * 1024
const LINGER_MS = 200
const HEARTBEAT_MS = 15_000

function appOf(broker: Broker, config: Config, door: Door, world: ServerWorld): App {
  return createApp(broker, {
    clusterId: broker.identity.clusterId,
    nodeId: broker.identity.nodeId,
    version,
    door,
    gate: world.gate,
    quotas: world.quotas ?? null,
    strangers: world.strangers ?? null,
    audit: world.audit ?? null,
    uploads: {
      requestBytesMax: config.requestBytesMax,
      bodyMs: config.bodyMs,
      bodyBytesPerS: BODY_BYTES_PER_S,
      uploadIdleMs: config.uploadIdleMs,
    },
    lingerMs: LINGER_MS,
    heartbeatMs: HEARTBEAT_MS,
    push: world.push,
    limits: world.limits,
    counts: world.counts,
    meter: world.meter,
    monitor: world.monitor,
    metrics: (accept) => world.metrics(accept),
    tlsOfClient: () => world.certificates?.ofClient,
    askPeer: world.askPeer,
    log: new RequestLog(broker.identity.nodeId, world.events, config),
    tracer: world.tracer,
    onFailure(error, requestId) {
      world.events.error('request-failed', {
        requestId: requestId ?? null,
        error: error instanceof Error ? (error.stack ?? error.message) : String(error),
      })
      // Rethrow outside the request handler, so that the error terminates the process.
      if (error instanceof BrokenInvariant) queueMicrotask(() => raise(error))
    },
  })
}

export interface Listening {
  /** Handles the WebSockets of clients and of other brokers. */
  readonly websocket: Bun.WebSocketHandler<unknown>
  readonly peerPath: string
  /** Upgrades another broker's request on `peerPath` to a WebSocket. Returns null on success. */
  upgradePeer(request: Request, connection: Connection): Problem | null
  /** Called for every client request. Returns an error if its connection must be closed, otherwise null. */
  connectionRefusalOf(request: Request, connection: Connection): Problem | null
  /** Explains why the start is blocked and how to unblock it. Returns null if the start needs no intervention. */
  startBlocker?(): string | null
  readonly certificates: ServedCertificates | null
  /** Directs all new connections to the newest of the `listeners` listeners on `port`. */
  preferNewest(port: number, listeners: number): void
}

export function listen(config: Config, listening: Listening): HttpServer {
  const { certificates } = listening
  let app: App | null = null
  let gate: ServerWorld['gate'] | null = null
  const door = new Door({
    hosts: Hosts.of(config),
    allowedOrigins: config.allowOrigins,
    scheme: certificates === null ? 'http' : 'https',
    needsCredential(headers) {
      // A starting broker has not loaded the access mode yet, and only responds with 503.
      if (gate === null) return config.adminKeyFile !== '' && config.access !== 'open'
      return gate.requiresCredentials || (!gate.isOpen && headers['authorization'] !== undefined)
    },
  })
  const peer = (request: Request, connection: Connection): Response => {
    const refusal = door.peerRefusalOf(request, headersOf(request)) ?? listening.upgradePeer(request, connection)
    return refusal === null ? new Response(null) : problemAnswer(refusal)
  }
  const listeners = new Listeners({
    settings: {
      hostname: config.host,
      port: config.port,
      http2: config.http2,
      idleTimeout: IDLE_S,
      // Streaming uploads have no size limit. Buffered bodies are limited by the code that reads them.
      maxRequestBodySize: Number.MAX_SAFE_INTEGER,
      error: (error) => {
        if (app === null) throw error
        return app.failed(error)
      },
      websocket: listening.websocket,
    },
    tls: certificates && (() => certificates.ofServer),
    preferNewest: (port, count) => listening.preferNewest(port, count),
    fetch: (request, connection) => {
      if (isAt(listening.peerPath, request.url)) return peer(request, connection)
      const refusal = listening.connectionRefusalOf(request, connection)
      if (refusal !== null) return overBound(request, door, refusal)
      return app === null ? whileStarting(request, door, listening) : app.fetch(request, connection)
    },
  })
  const { port, url } = listeners
  return {
    port,
    url,
    renewTls: () => listeners.renew(),
    open(broker, world) {
      gate = world.gate
      app = appOf(broker, config, door, world)
    },
    answer: (request) => (app === null ? whileStarting(request, door, listening) : app.fetch(request)),
    stop(drainMs, whenAnswered) {
      app?.stop(drainMs)
      return listeners.stop(drainMs, whenAnswered)
    },
  }
}

/** Handles a request while the broker is starting. Only liveness probes succeed. */
function whileStarting(request: Request, door: Door, listening: Listening): Response {
  const refusal = door.refusalOf(request, headersOf(request))
  if (refusal !== null) return problemAnswer(refusal)
  if (isLivenessProbe(request)) return jsonAnswer({ status: 'ok' })
  const blocker = listening.startBlocker?.() ?? null
  if (blocker !== null) return problemAnswer(new Problem('loading', `${blocker} The request had no effect.`))
  return problemAnswer(new Problem('loading', 'The broker is starting. The request had no effect. Retry shortly.'))
}

/**
 * Handles a request on a connection that exceeds the connection limit. Liveness probes still succeed, so that an
 * orchestrator does not kill a broker that is merely busy.
 */
function overBound(request: Request, door: Door, refusal: Problem): Response {
  const isProbe = isLivenessProbe(request) && door.refusalOf(request, headersOf(request)) === null
  return isProbe ? jsonAnswer({ status: 'ok' }, 200, { connection: 'close' }) : problemAnswer(refusal)
}

function isLivenessProbe({ method, url }: Request): boolean {
  return method === 'GET' && new URL(url).pathname === '/healthz'
}

/** Returns true if `url` has exactly this path. Compares the suffix first, which rules out almost every request. */
function isAt(path: string, url: string): boolean {
  return url.endsWith(path) && url.length === pathStart(url) + path.length
}

function headersOf(request: Request): HeaderBag {
  return request.headers.toJSON() as HeaderBag
}

function raise(error: BrokenInvariant): never {
  throw error
}
