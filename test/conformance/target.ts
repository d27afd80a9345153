// The brokers that the conformance tests run against: the app in process, the app on a TCP port, the compiled
// executable, or a cluster. The body timeout is short, so that tests of stalled requests take about a second.

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe } from 'bun:test'
import { createCoordinatorClients } from '../../src/edge/operations/index.ts'
import { Broker, type BrokerSettings } from '../../src/core/broker/index.ts'
import { NO_PEER_NETWORK, NO_PUSH_SENDER, type PeerNetwork } from '../../src/core/foundation/ports/index.ts'
import { type Config, resolveConfig } from '../../src/edge/config.ts'
import {
  systemClock,
  bunBufferFreeing,
  bunCodec,
  cachingCronEvaluator,
  FileSystemDisk,
  cryptoRandom,
} from '../../src/edge/host/index.ts'
import { RequestAuthenticator, type ParsedApiKey, type QuotaRegistry } from '../../src/edge/auth/index.ts'
import {
  createHttpApp,
  HostOriginGuard,
  HostAllowlist,
  startHttpServer,
  RequestLog,
} from '../../src/edge/server/index.ts'
import {
  EventLog,
  HttpRequestMetrics,
  EventLoopMonitor,
  MetricsRegistry,
  registerBrokerMetrics,
} from '../../src/edge/metrics/index.ts'
import type { ServerConnectionControls } from '../../src/edge/http/index.ts'
import { startMonitoring } from '../../src/edge/node/monitoring.ts'
import { SubscriptionServer, type SubscriptionServerOptions } from '../../src/edge/frontends/subscriptions/index.ts'
import { BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { ClusterProcesses } from '../support/cluster.ts'
import { UNLIMITED_HOST } from '../support/unlimited-host.ts'

/** The timeouts for request bodies. They are long, so that a request survives a pause on a busy host. */
const BODY_TIMEOUTS = { bodyMs: 60_000, uploadIdleMs: 60_000 }
type BodyTimeouts = typeof BODY_TIMEOUTS
export const ALLOWED_ORIGIN = 'https://pages.example'
/** Host names that the broker is configured to accept. Handwritten raw requests use the Host `a`. */
const TEST_HOSTS = ['a', 'naru.example', '*.naru.example', 'naru.*']

export interface ConformanceTarget {
  readonly name: string
  /** The TCP port, or 0 for the in-process target, which has no socket. */
  readonly port: number
  fetch(path: string, init?: RequestInit): Promise<Response>
}

interface RunningTarget extends ConformanceTarget {
  stop(): Promise<void>
}

interface InProcessTarget extends RunningTarget {
  /** Handles a request as if it had arrived on `connection`. */
  fetchFrom(connection: ServerConnectionControls, path: string, init: RequestInit): Promise<Response>
}

const quiet = { info: () => {}, warn: () => {}, error: () => {} }

function config(folder: string, timeouts = BODY_TIMEOUTS): Config {
  const flags = {
    data: folder,
    port: '0',
    bodyMs: String(timeouts.bodyMs),
    uploadIdleMs: String(timeouts.uploadIdleMs),
    allowOrigins: ALLOWED_ORIGIN,
    hosts: TEST_HOSTS.join(','),
  }
  const resolved = resolveConfig(flags, {}, {})
  if (resolved.kind === 'invalid') throw new Error(resolved.problems.join('\n'))
  return resolved.config
}

function startBroker(folder: string, settings: Partial<BrokerSettings> = {}): Promise<Broker> {
  return Broker.start({
    disk: new FileSystemDisk(folder),
    clock: systemClock,
    random: cryptoRandom,
    codec: bunCodec,
    freeing: bunBufferFreeing,
    cronTimes: cachingCronEvaluator,
    // Queues can be configured with any URL, but no request is sent.
    pushSender: { ...NO_PUSH_SENDER, check: () => Promise.resolve(null) },
    meter: new MetricsRegistry(),
    events: quiet,
    settings: {
      autoCreateTopics: true,
      topicDefaults: { partitions: 1, replicationFactor: 3, config: {} },
      foreignFiles: [],
      ...settings,
    },
    halt(why, error) {
      throw new Error(`the broker halted: ${why}`, { cause: error })
    },
  })
}

/** Creates the WebSocket front end, and the coordinator clients that it shares with the HTTP API. */
export function createSubscriptions(
  broker: Broker,
  gate: RequestAuthenticator,
  { peers = NO_PEER_NETWORK, ...options }: Partial<SubscriptionServerOptions> & { peers?: PeerNetwork } = {},
) {
  const coordinators = createCoordinatorClients(broker, peers, options.clock ?? systemClock, fail)
  const subscriptions = new SubscriptionServer({
    host: UNLIMITED_HOST,
    broker,
    coordinators,
    gate,
    clock: systemClock,
    meter: new MetricsRegistry(),
    events: { ...quiet, error: (event, fields) => fail([event, fields]) },
    nodeId: broker.identity.nodeId,
    connectionsMax: 1_000,
    slowMs: 30_000,
    idleS: 60,
    heartbeatMs: 15_000,
    ...options,
  })
  return Object.assign(subscriptions, { coordinators })
}

const fail = (error: unknown): never => {
  throw new Error('the app failed', { cause: error })
}

/** Creates the HTTP API of a broker. The caller must end the monitor. */
export function createTestApp(
  broker: Broker,
  gate: RequestAuthenticator,
  options: Partial<Parameters<typeof createHttpApp>[1] & { subscriptions: ReturnType<typeof createSubscriptions> }>,
  timeouts = BODY_TIMEOUTS,
) {
  const { requestBytesMax, allowOrigins } = config('data')
  const monitor = startMonitoring(
    broker,
    new MetricsRegistry(),
    new EventLog(new MetricsRegistry(), () => {}),
    // A broker in this process has no data folder in which to save its charts.
    config('/dev/null'),
  )
  const subscriptions = options.subscriptions ?? createSubscriptions(broker, gate)
  const app = createHttpApp(broker, {
    clusterId: broker.identity.clusterId,
    nodeId: broker.identity.nodeId,
    version: 'test',
    hostOriginGuard: new HostOriginGuard({
      hosts: new HostAllowlist(TEST_HOSTS),
      allowedOrigins: allowOrigins,
      scheme: 'http',
    }),
    gate,
    uploads: { requestBytesMax, bodyBytesPerS: 64 * 1024, ...timeouts },
    lingerMs: 200,
    heartbeatMs: 15_000,
    subscriptions,
    coordinators: subscriptions.coordinators,
    counts: { recordStart() {}, recordCompletion() {}, recordError() {} },
    meter: new MetricsRegistry(),
    events: quiet,
    monitor,
    log: new RequestLog(1, quiet, { accessLog: 'off', slowRequestMs: 1 }),
    metrics: () => Promise.resolve({ text: '# HELP naru\n', contentType: 'text/plain; version=0.0.4; charset=utf-8' }),
    onFailure: fail,
    ...options,
  })
  return { app, monitor }
}

/**
 * Starts a broker that is called in process, without a socket. `adminKey` plays the role of the key in the admin key
 * file. `data` is a data folder that outlives the target.
 */
export async function startInProcessTarget(
  adminKey: ParsedApiKey | null = null,
  timeouts = BODY_TIMEOUTS,
  {
    data,
    settings,
    quotas,
  }: { data?: string; settings?: Partial<BrokerSettings>; quotas?: QuotaRegistry | undefined } = {},
): Promise<InProcessTarget> {
  const scratch = createScratchFolder('conformance')
  const broker = await startBroker(data ?? scratch.folder, settings)
  const gate = new RequestAuthenticator(broker, systemClock, adminKey)
  const { app, monitor } = createTestApp(broker, gate, { ...(quotas && { quotas }) }, timeouts)
  return {
    name: 'in process',
    port: 0,
    fetch: async (path, init) => app.fetch(new Request(`http://localhost${path}`, withContentLength(init))),
    fetchFrom: async (connection, path, init) => app.fetch(new Request(`http://localhost${path}`, init), connection),
    async stop() {
      monitor.end()
      await broker.close()
      scratch.remove()
    },
  }
}

/** Adds the Content-Length header that a real client would send for a buffered body. */
export function withContentLength(init: RequestInit = {}): RequestInit {
  const { body } = init
  const bytes = typeof body === 'string' ? Buffer.byteLength(body) : body instanceof Uint8Array ? body.length : -1
  if (bytes < 0) return init
  const headers = new Headers(init.headers)
  if (!headers.has('content-length')) headers.set('content-length', String(bytes))
  // Pass the text as bytes, because `Request` would otherwise add a Content-Type that the test did not set.
  if (!headers.has('content-type') && typeof body === 'string') return { ...init, headers, body: Buffer.from(body) }
  return { ...init, headers }
}

const standalone = (timeouts: BodyTimeouts): Promise<RunningTarget> => startInProcessTarget(null, timeouts)

async function onPort(timeouts: BodyTimeouts): Promise<RunningTarget> {
  const scratch = createScratchFolder('conformance')
  const broker = await startBroker(scratch.folder)
  const gate = new RequestAuthenticator(broker, systemClock, null)
  const metrics = new MetricsRegistry()
  const events = { ...quiet, error: (event: string, fields?: unknown) => fail([event, fields]) }
  const subscriptions = createSubscriptions(broker, gate)
  const server = startHttpServer(config(scratch.folder, timeouts), {
    websocket: subscriptions.websocket as Bun.WebSocketHandler<unknown>,
    peerPath: '/v1/peer',
    upgradePeer: () => null,
    checkConnection: () => null,
    certificates: null,
    preferNewest: () => {},
  })
  registerBrokerMetrics(metrics, broker, {
    version: 'test',
    commit: '',
    bun: Bun.version,
    rack: '',
    featureLevelNewest: 1,
    trackedNamesMax: 10,
  })
  const monitor = startMonitoring(broker, metrics, new EventLog(metrics, () => {}), config(scratch.folder))
  const app = server.open(broker, {
    gate,
    events,
    subscriptions,
    coordinators: subscriptions.coordinators,
    limits: {},
    counts: new HttpRequestMetrics(metrics, new EventLoopMonitor(metrics)),
    meter: metrics,
    monitor,
    metrics: (accept) => metrics.scrape(accept),
    certificates: null,
  })
  return {
    name: 'on a port',
    port: server.port,
    fetch: (path, init) => fetch(server.url + path, withoutImplicitContentType(init)),
    async stop() {
      monitor.end()
      broker.stopTakingWork()
      app.beginDrain(0)
      await broker.close()
      server.listeners.close()
      scratch.remove()
    },
  }
}

const brokerFlags = (timeouts: BodyTimeouts): string[] => [
  '--body-ms',
  String(timeouts.bodyMs),
  '--upload-idle-ms',
  String(timeouts.uploadIdleMs),
  '--allow-origins',
  ALLOWED_ORIGIN,
  '--hosts',
  TEST_HOSTS.join(','),
]

async function executable(timeouts: BodyTimeouts): Promise<RunningTarget> {
  const scratch = createScratchFolder('conformance')
  const broker = await BrokerProcess.start({ data: scratch.folder, flags: brokerFlags(timeouts) })
  return {
    name: 'executable',
    port: broker.port,
    fetch: (path, init) => fetch(broker.url + path, withoutImplicitContentType(init)),
    async stop() {
      await broker.kill()
      scratch.remove()
    },
  }
}

const LOADING_MS_MAX = 20_000

/**
 * Starts three brokers and rotates requests and sockets over them, so that most reach a broker that is not the leader.
 */
async function cluster(timeouts: BodyTimeouts): Promise<RunningTarget> {
  const brokers = await ClusterProcesses.start(3, brokerFlags(timeouts))
  let turn = 0
  const next = (): number => (turn++ % 3) + 1
  return {
    name: 'cluster',
    get port() {
      return brokers.broker(next()).port
    },
    async fetch(path, init) {
      const deadline = Date.now() + LOADING_MS_MAX
      for (;;) {
        const response = await fetch(brokers.urlOf(next()) + path, withoutImplicitContentType(init))
        if (response.status !== 503 || init?.body instanceof ReadableStream || Date.now() > deadline) return response
        // Retry on `loading`, as a real client does. The broker may still be opening a thousand partitions from the
        // previous test.
        const { code } = (await response.clone().json()) as { code: string }
        if (code !== 'loading') return response
      }
    },
    stop: () => brokers.end(),
  }
}

function withoutImplicitContentType(init: RequestInit = {}): RequestInit {
  return typeof init.body === 'string' && !new Headers(init.headers).has('content-type')
    ? { ...init, body: Buffer.from(init.body) }
    : init
}

const binary = process.env['NARU_BINARY'] ?? join(import.meta.dir, '../../dist/naru')
/** True if `NARU_CONFORMANCE=cluster` is set, in which case all tests run only against a three-broker cluster. */
export const isClusterOnly = process.env['NARU_CONFORMANCE'] === 'cluster'
/**
 * Test the executable if `NARU_BINARY` is set, because that is what users run. Otherwise run the sources in this
 * process, which is fastest.
 */
const standaloneTargets = process.env['NARU_BINARY'] === undefined ? [standalone, onPort] : [executable]
const targetFactories = isClusterOnly ? [cluster] : standaloneTargets

/** Declares `tests` for a three-broker cluster if the executable has been built. */
export function describeOnCluster(tests: (target: () => ConformanceTarget) => void): void {
  if (existsSync(binary)) declare(cluster, tests, BODY_TIMEOUTS)
}

/** Declares `tests` once for each target. */
export function forEachTarget(
  tests: (target: () => ConformanceTarget) => void,
  { needsPort = false, ...shorter }: Partial<BodyTimeouts> & { needsPort?: boolean } = {},
): void {
  const timeouts = { ...BODY_TIMEOUTS, ...shorter }
  for (const start of targetFactories) if (!needsPort || start !== standalone) declare(start, tests, timeouts)
}

function declare(
  start: (timeouts: BodyTimeouts) => Promise<RunningTarget>,
  tests: (target: () => ConformanceTarget) => void,
  timeouts: BodyTimeouts,
): void {
  describe(start.name, () => {
    let target: RunningTarget
    beforeAll(async () => {
      target = await start(timeouts)
    })
    afterAll(() => target.stop())
    tests(() => target)
  })
}
