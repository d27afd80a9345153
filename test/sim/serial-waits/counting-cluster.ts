// Three simulated brokers with their HTTP APIs. If either syncs or round trips take one unit of virtual time, and
// everything else takes almost none, the duration of a request is the number of such waits in a row.

import type { Broker } from '../../../src/core/broker/index.ts'
import { ForwardingSigner } from '../../../src/edge/auth/forwarding-signer.ts'
import { RequestAuthenticator } from '../../../src/edge/auth/index.ts'
import { createSubscriptions, createTestApp, withContentLength } from '../../conformance/target.ts'
import { startHealthyCluster } from '../cluster/healthy-cluster.ts'

export type Json = ReturnType<typeof JSON.parse>
export type WaitKind = 'syncs' | 'round trips'

const UNIT_MS = 40
const INSTANT_MS = 0.001
/** Broker 1 is the controller, and this broker leads the partitions. */
export const LEADER = 2
export const OTHER = 3

export class CountingCluster {
  /** The broker that receives the requests. */
  entry = LEADER
  readonly #cluster = startHealthyCluster()
  readonly #apps = this.#cluster.brokers.map(({ life }) => {
    const gate = new RequestAuthenticator(life!.broker!, life!.clock, null, new ForwardingSigner(() => ['secret']))
    const subscriptions = createSubscriptions(life!.broker!, gate, { clock: life!.clock, peers: life!.peers })
    return createTestApp(life!.broker!, gate, {
      subscriptions,
      sendPeerRequest: (url, init) => this.#forward(url, init),
    })
  })

  constructor() {
    for (const { monitor } of this.#apps) monitor.end()
  }

  get #controller(): Broker {
    return this.#cluster.brokers[0].life!.broker!
  }

  /** Moves the leaders of all partitions to `LEADER`, but spreads those of the topic `spread` over all brokers. */
  placeLeaders(): void {
    const { image, member } = this.#controller
    for (const { name, partitions } of image.topics()) {
      for (const { partition, leader } of partitions) {
        const nodeId = name === 'spread' ? [LEADER, OTHER, 1][partition] : LEADER
        // The controller returns a partition to its first replica.
        const replicas = [nodeId, ...[1, 2, 3].filter((id) => id !== nodeId)]
        this.#cluster.finish(member.operate({ kind: 'reassign-partition', name, partition, replicas }))
        if (leader !== nodeId) this.#cluster.finish(member.operate({ kind: 'move-leader', name, partition, nodeId }))
      }
    }
    this.#cluster.pass(2_000)
  }

  /** Adds many partitions to a topic, and returns one that `LEADER` knows of but has not opened yet. */
  growSlowly(name: string): number {
    const { brokers } = this.#cluster
    this.#cluster.pass(2_000)
    brokers[LEADER - 1].extraSyncMs = 50
    void this.#controller.submit({ kind: 'add-partitions', name, count: 70 })
    const isKnown = (): boolean =>
      brokers.every(({ life }) => life!.broker!.image.topicNamed(name)!.nextPartition === 70)
    this.#cluster.until('all brokers know the partitions', 5_000, isKnown)
    return this.#controller.image.topicNamed(name)!.partitions.findLastIndex(({ leader }) => leader === LEADER)
  }

  /** Sends a request while the simulation runs. Returns the body of the response, or throws if it is an error. */
  async call(method: string, path: string, json?: unknown, headers: Record<string, string> = {}): Promise<Json> {
    const body = json instanceof Uint8Array ? json : JSON.stringify(json)
    const init =
      json === undefined
        ? { method, headers }
        : { method, body, headers: { 'content-type': 'application/json', ...headers } }
    const responding = this.#fetch(this.entry, path, init)
    const { world } = this.#cluster
    for (const endMs = world.now + 60_000; ; this.#step()) {
      // Reading a body takes turns of the real event loop, during which virtual time must stand still.
      for (let turn = 0; turn < 2; turn++) await new Promise(setImmediate)
      if (Bun.peek.status(responding) !== 'pending') break
      if (world.now > endMs) throw new Error(`${method} ${path} got no response`)
    }
    const response = await responding
    if (!response.ok) throw new Error(`${method} ${path}: ${await response.text()}`)
    return /[/-]json/.test(response.headers.get('content-type') ?? '') ? response.json() : response.bytes()
  }

  pass(ms: number): void {
    this.#cluster.pass(ms)
  }

  /** Counts the waits of `request` on an otherwise idle cluster. */
  async count(kind: WaitKind, request: () => Promise<unknown>): Promise<number> {
    const { world } = this.#cluster
    this.#cluster.pass(UNIT_MS)
    this.#slowDown(kind)
    const startMs = world.now
    await request()
    const count = Math.round((world.now - startMs) / UNIT_MS)
    this.#slowDown(null)
    this.#cluster.pass(UNIT_MS)
    return count
  }

  #step(): void {
    let checks = 0
    this.#cluster.until('an event runs', 10_000, () => checks++ > 0)
  }

  #slowDown(kind: WaitKind | null): void {
    const { links, brokers } = this.#cluster
    Object.assign(links.times, { delayMsMin: kind === 'round trips' ? UNIT_MS / 2 : INSTANT_MS })
    for (const broker of brokers) broker.extraSyncMs = kind === 'syncs' ? UNIT_MS : 0
  }

  async #fetch(nodeId: number, path: string, init: RequestInit): Promise<Response> {
    const response = await this.#apps[nodeId - 1].app.fetch(
      new Request(`http://localhost${path}`, withContentLength(init)),
    )
    return new Response(response.body && (await response.bytes()), response)
  }

  async #forward({ hostname, pathname, search }: URL, init: RequestInit): Promise<Response> {
    const { world, links } = this.#cluster
    const travel = (): Promise<void> => new Promise((resolve) => world.after(links.times.delayMsMin, resolve))
    await travel()
    // The address of a simulated broker is its id, which a URL turns into an IP address.
    const response = await this.#fetch(Number(hostname.split('.').at(-1)), pathname + search, init)
    await travel()
    return response
  }
}
