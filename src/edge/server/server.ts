// The app on a port: HTTP/1.1 and HTTP/2 side by side, connections that fall silent are closed, bodies are bounded by the app
// and not here. Malformed framing (both lengths, bad chunks, headers too large) is refused by Bun's parser before the app.
//
// The port opens before the broker is there: other brokers speak to it over the same port while it starts. Until then clients
// are told so.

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
  /** Told of every request that reaches the broker, when it comes and when it is answered. */
  readonly counts: RequestCounts
  readonly meter: Meter
  readonly monitor: Monitor
  /** The page of metrics in the format that an Accept header asks for. */
  metrics(accept: string | undefined): Promise<{ readonly contentType: string; readonly text: string }>
  readonly push: PushDoor
  /** Bounds that come of what the operating system gives this process. */
  readonly limits: LimitsView
  /** Null: this broker serves no TLS. */
  readonly certificates: ServedCertificates | null
  readonly askPeer?: AskPeer | undefined
  readonly tracer?: Tracer | null
}

/** What is served at the moment, in the form that Bun takes. */
export interface ServedCertificates {
  readonly ofServer: Bun.TLSOptions
  /** For connections to other brokers. */
  readonly ofClient: Bun.TLSOptions
}

export interface HttpServer {
  readonly url: string
  readonly port: number
  /** Connections from now on are served with the certificate as it is now. Throws where the port cannot be opened again. */
  renewTls(): void
  /** From here on requests reach the broker. */
  open(broker: Broker, world: ServerWorld): void
  /** A request that did not come over a connection of this port. */
  answer(request: Request): Response | Promise<Response>
  /** Takes nothing new, finishes what is under way, does `whenAnswered`, and cuts what is left after `drainMs`. */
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
      // Outside of the request, where it stops the process.
      if (error instanceof BrokenInvariant) queueMicrotask(() => raise(error))
    },
  })
}

export interface Listening {
  /** Handles the sockets of clients and of other brokers. */
  readonly websocket: Bun.WebSocketHandler<unknown>
  readonly peerPath: string
  /** Another broker asks for a socket there. Null: it is one now. */
  upgradePeer(request: Request, connection: Connection): Problem | null
  /** Asked of every request of a client: null where its connection may stay. */
  connectionRefusalOf(request: Request, connection: Connection): Problem | null
  /** Explains why the start is blocked and how to unblock it. Returns null if the start needs no intervention. */
  startBlocker?(): string | null
  readonly certificates: ServedCertificates | null
  /** Of so many listeners on a port the last one is to get all connections. */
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
      // A starting broker does not know the access mode yet, and serves nothing but 503.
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
      // A streamed upload has no bound; buffered ones are bounded where they are read.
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

/** Answers liveness probes only, since the process runs and the broker does not yet. */
function whileStarting(request: Request, door: Door, listening: Listening): Response {
  const refusal = door.refusalOf(request, headersOf(request))
  if (refusal !== null) return problemAnswer(refusal)
  if (isLivenessProbe(request)) return jsonAnswer({ status: 'ok' })
  const blocker = listening.startBlocker?.() ?? null
  if (blocker !== null) return problemAnswer(new Problem('loading', `${blocker} The request had no effect.`))
  return problemAnswer(new Problem('loading', 'The broker is starting. The request had no effect. Retry shortly.'))
}

/**
 * Answers a request over a connection beyond the bound. A liveness probe is answered all the same, because an orchestrator would kill a
 * broker that fails one and is only busy.
 */
function overBound(request: Request, door: Door, refusal: Problem): Response {
  const isProbe = isLivenessProbe(request) && door.refusalOf(request, headersOf(request)) === null
  return isProbe ? jsonAnswer({ status: 'ok' }, 200, { connection: 'close' }) : problemAnswer(refusal)
}

function isLivenessProbe({ method, url }: Request): boolean {
  return method === 'GET' && new URL(url).pathname === '/healthz'
}

/** Looks at the end first, which differs for nearly every request. */
function isAt(path: string, url: string): boolean {
  return url.endsWith(path) && url.length === pathStart(url) + path.length
}

function headersOf(request: Request): HeaderBag {
  return request.headers.toJSON() as HeaderBag
}

function raise(error: BrokenInvariant): never {
  throw error
}
