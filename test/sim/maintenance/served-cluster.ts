// Simulated brokers with their HTTP and WebSocket front ends, behind a load balancer that repeats nothing.

import type { Broker } from '../../../src/core/broker/index.ts'
import type { PushSender } from '../../../src/core/foundation/ports/index.ts'
import { ForwardingSigner } from '../../../src/edge/auth/forwarding-signer.ts'
import { RequestAuthenticator } from '../../../src/edge/auth/index.ts'
import { MetricsRegistry } from '../../../src/edge/metrics/index.ts'
import { shutDown } from '../../../src/edge/node/shutdown.ts'
import { createSubscriptions, createTestApp, withContentLength } from '../../conformance/target.ts'
import type { ClusterSimulation } from '../cluster/cluster.ts'
import { startHealthyCluster } from '../cluster/healthy-cluster.ts'
import type { SimBroker } from '../cluster/sim-broker.ts'
import type { SimClock } from '../clock.ts'
import { SimRandom } from '../random.ts'

export type Json = ReturnType<typeof JSON.parse>

const DRAIN_MS = 10_000

export interface ServedClusterOptions {
  readonly brokers?: number
  readonly pushSender?: (clock: SimClock) => PushSender
  readonly print?: ((line: string) => void) | undefined
}

/** The front ends of one broker process. */
class FrontEnds {
  readonly broker: Broker
  readonly gate: RequestAuthenticator
  readonly subscriptions: ReturnType<typeof createSubscriptions>
  readonly app: ReturnType<typeof createTestApp>['app']
  readonly crashed = Promise.withResolvers<void>()
  requestsInFlight = 0
  isStopping = false
  isListening = true

  constructor({ life }: SimBroker, sendPeerRequest: (url: URL, init: RequestInit) => Promise<Response>) {
    const { clock, peers } = life!
    const meter = new MetricsRegistry()
    meter.gauge = (...gauge) => life!.meter.gauge(...gauge)
    this.broker = life!.broker!
    this.gate = new RequestAuthenticator(this.broker, clock, null, new ForwardingSigner(() => ['secret']))
    this.subscriptions = createSubscriptions(this.broker, this.gate, { clock, peers, meter })
    const { app, monitor } = createTestApp(this.broker, this.gate, {
      subscriptions: this.subscriptions,
      sendPeerRequest,
      meter,
      limits: { ...this.broker.budgets },
    })
    monitor.end()
    this.app = app
  }

  /** Resolves before the body of the response has been read. */
  async open(path: string, init: RequestInit): Promise<Response> {
    return this.app.fetch(new Request(new URL(path, 'http://localhost/v1/'), withContentLength(init)))
  }

  async fetch(path: string, init: RequestInit): Promise<Response> {
    this.requestsInFlight++
    try {
      const response = await this.open(path, init)
      return new Response(response.body && (await response.bytes()), response)
    } finally {
      this.requestsInFlight--
    }
  }
}

export class ServedCluster {
  readonly sim: ClusterSimulation
  readonly random: SimRandom
  /** The trace of the simulation, which includes the log events of all brokers. */
  log = ''
  readonly #fronts = new Map<number, FrontEnds>()

  constructor(seed: number, { print, ...options }: ServedClusterOptions = {}) {
    this.random = new SimRandom(seed, 'maintenance')
    const record = (line: string): void => {
      this.log += `${line}\n`
      print?.(line)
    }
    this.sim = startHealthyCluster(seed, { ...options, print: record })
    for (const broker of this.sim.brokers) this.#serve(broker)
  }

  frontOf(nodeId: number): FrontEnds {
    return this.#fronts.get(nodeId)!
  }

  /** Returns a broker that is not stopping. */
  pick(): FrontEnds {
    return this.random.pick([...this.#fronts.values()].filter(({ isStopping }) => !isStopping))
  }

  /** Sends one request. Returns the JSON of the response, or throws if it is an error. */
  async call(method: string, path: string, json?: unknown, more: object = {}, front = this.pick()): Promise<Json> {
    const headers = { ...(json !== undefined && { 'content-type': 'application/json' }), ...more }
    const response = await front.fetch(path, { method, headers, body: JSON.stringify(json) })
    const text = await response.text()
    if (!response.ok) throw new Error(`${method} ${path} at ${front.broker.identity.nodeId}: ${text}`)
    return text === '' ? null : JSON.parse(text)
  }

  /** Stops a broker as SIGTERM does. */
  async stop(nodeId: number, drainMs = DRAIN_MS, hasProxies = false, hasKafkaClients = () => false): Promise<void> {
    const { sim } = this
    const front = this.frontOf(nodeId)
    const simBroker = sim.brokerOf(nodeId)!
    const { broker, subscriptions, app } = front
    const { clock } = simBroker.life!
    front.isStopping = true
    sim.say(`${nodeId} SIGTERM`)
    const close = broker.close.bind(broker)
    broker.close = () => {
      simBroker.life!.isClosing = true
      return close()
    }
    const listeners = {
      get pendingCount() {
        return front.requestsInFlight
      },
      async stop() {
        front.isListening = false
      },
      close() {},
    }
    const kafka = {
      connectionCount: Number(hasKafkaClients()),
      beginDrain: () => (kafka.connectionCount = 0),
      close() {},
    }
    const say = (event: string, fields: object): void => sim.say(`${nodeId} ${event} ${JSON.stringify(fields)}`)
    await shutDown({
      settings: { drainMs, stopNoticeMs: 'auto', trustedProxies: hasProxies ? ['proxy'] : [] },
      broker,
      router: subscriptions.coordinators.router,
      app,
      listeners,
      subscriptions,
      kafka,
      link: { requests: { activeCount: 0 }, transport: { close: () => this.#fronts.delete(nodeId) } },
      connections: { drain() {} },
      clock,
      events: { info: say, warn: say },
    })
    if (front.requestsInFlight > 0)
      sim.fail(`broker ${nodeId} exited with ${front.requestsInFlight} requests in flight`)
    simBroker.end(null)
  }

  crash(nodeId: number): void {
    const front = this.frontOf(nodeId)
    front.isListening = false
    front.crashed.resolve()
    this.#fronts.delete(nodeId)
    this.sim.brokerOf(nodeId)!.end(null)
  }

  async start(nodeId: number): Promise<void> {
    const broker = this.sim.brokerOf(nodeId)!
    broker.start()
    while (!broker.isReady) await this.sim.sleep(0.1)
    this.#serve(broker)
  }

  #serve(broker: SimBroker): void {
    this.#fronts.set(broker.nodeId, new FrontEnds(broker, (url, init) => this.#forward(url, init)))
  }

  async #forward(
    { hostname, pathname, search }: URL,
    { endWait, ...init }: RequestInit & { endWait?: AbortSignal },
  ): Promise<Response> {
    const served = new AbortController()
    const travel = (): Promise<void> => this.sim.sleep(this.sim.links.times.delayMsMin)
    const { promise, resolve, reject } = Promise.withResolvers<Response>()
    // The forwarder's deadline uses the real clock. It can fire after the run has ended with this request still travelling.
    promise.catch(() => {})
    init.signal?.addEventListener('abort', () => reject(new Error('the request was cancelled')))
    for (const signal of [init.signal, endWait])
      signal?.addEventListener('abort', () => void travel().then(() => served.abort()))
    await travel()
    if (endWait?.aborted) void travel().then(() => served.abort())
    // The address of a simulated broker is its id, which a URL turns into an IP address.
    const front = this.#fronts.get(Number(hostname.split('.').at(-1)))
    if (front === undefined) throw Object.assign(new Error('no connection'), { code: 'ConnectionRefused' })
    void front.crashed.promise.then(() => reject(new Error('the connection was lost')))
    front
      .fetch(pathname + search, { ...init, signal: served.signal })
      .then((response) => travel().then(() => resolve(response)), reject)
    return promise
  }
}
