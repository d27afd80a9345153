// Test rig that runs peer transports over real loopback sockets. Each node has its own server on an ephemeral port.

import { createWebSocketSettings } from '../../../src/edge/frontends/subscriptions/socket/socket-settings.ts'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type {
  EventLogger,
  PeerChannelName,
  Meter,
  Peer,
  PeerMessageSubject,
} from '../../../src/core/foundation/ports/index.ts'
import { systemClock, cryptoRandom } from '../../../src/edge/host/index.ts'
import {
  PeerAddressBook,
  generateNonce,
  type PeerSocketData,
  createPeerSocketHandler,
  PeerTransport,
  type PeerTransportOptions,
  upgradePeerRequest,
} from '../../../src/edge/peer/index.ts'
import { pollUntilTrue } from '../../support/broker-process.ts'

export const TEST_CLUSTER_SECRET = 'correct horse battery staple'
export const TEST_CLUSTER_ID = 'cluster-a'
const WAIT_TIMEOUT_MS = 8_000

export interface PeerNodeOptions extends Partial<PeerTransportOptions> {
  folder?: string
}

export class PeerNode {
  readonly transport: PeerTransport
  readonly address: string
  readonly folder: string
  readonly #server: Bun.Server<PeerSocketData>
  /** The peer connection events in order, such as `up 2` and `down 2`. */
  readonly news: string[] = []
  readonly complaints: string[] = []
  /** The number of rejected handshakes, by reason. */
  readonly refused = new Map<string, number>()
  readonly #meter: Meter = {
    counter: (_, { reason = '' } = {}) => ({
      add: (count) => void this.refused.set(reason, (this.refused.get(reason) ?? 0) + count),
    }),
    gauge: () => {},
    histogram: () => ({ observe: () => {} }),
  }
  readonly received: { from: Peer; subject: PeerMessageSubject; bytes: Uint8Array }[] = []
  onMessage: ((from: Peer, bytes: Uint8Array) => void) | null = null
  /** The incoming WebSockets, in the order in which they opened. */
  readonly raws: Bun.ServerWebSocket<PeerSocketData>[] = []

  constructor(nodeId: number, options: PeerNodeOptions = {}) {
    this.folder = options.folder ?? mkdtempSync(join(tmpdir(), 'naru-peer-'))
    let sockets: ReturnType<typeof createPeerSocketHandler> | null = null
    this.#server = Bun.serve<PeerSocketData>({
      hostname: '127.0.0.1',
      port: 0,
      fetch: (request, server) =>
        upgradePeerRequest(request, server) ? undefined : new Response(null, { status: 400 }),
      websocket: {
        ...createWebSocketSettings(120),
        open: (raw) => {
          this.raws.push(raw)
          void sockets!.open?.(raw)
        },
        message: (raw, message) => sockets!.message?.(raw, message),
        close: (raw, code, reason) => sockets!.close?.(raw, code, reason),
      },
    })
    this.address = `http://127.0.0.1:${this.#server.port}`
    const say = (event: string, fields: object = {}): void =>
      void this.complaints.push(`${event} ${JSON.stringify(fields)}`)
    const events: EventLogger = { info: () => {}, warn: say, error: say }
    this.transport = new PeerTransport({
      clusterId: TEST_CLUSTER_ID,
      nodeId,
      directoryId: `folder-${nodeId}`,
      address: this.address,
      currentSecrets: () => [TEST_CLUSTER_SECRET],
      tls: null,
      seeds: [],
      clock: systemClock,
      random: cryptoRandom,
      events,
      book: new PeerAddressBook(this.folder, events),
      processId: generateNonce(cryptoRandom),
      meter: this.#meter,
      directoryOf: () => null,
      ...options,
    })
    sockets = createPeerSocketHandler(this.transport, options.clock ?? systemClock)
    this.transport.listen('raft', {
      onMessage: (from, bytes) => {
        this.received.push({ from, subject: 'raft', bytes })
        this.onMessage?.(from, bytes)
      },
      onUp: ({ nodeId: peer }) => void this.news.push(`up ${peer}`),
      onDown: ({ nodeId: peer }) => void this.news.push(`down ${peer}`),
    })
    this.transport.listen('replication', {
      onMessage: (from, bytes) => void this.received.push({ from, subject: 'replication', bytes }),
    })
  }

  start(): this {
    this.transport.start()
    return this
  }

  text(to: number, lane: PeerChannelName, text: string): boolean {
    return this.transport.send(to, lane, lane === 'control' ? 'raft' : 'replication', [new TextEncoder().encode(text)])
  }

  get texts(): string[] {
    return this.received.map(({ from, bytes }) => `${from.nodeId}: ${new TextDecoder().decode(bytes)}`)
  }

  async end(): Promise<void> {
    this.transport.close()
    await this.#server.stop(true)
    rmSync(this.folder, { recursive: true, force: true })
  }
}

export function waitForCondition(probe: () => boolean, withinMs = WAIT_TIMEOUT_MS): Promise<void> {
  return pollUntilTrue(Date.now() + withinMs, async () => probe(), 2)
}

/** Calls `run` with a node factory, and shuts down all created nodes afterwards, even if `run` throws. */
export async function withPeerNodes(
  run: (make: (nodeId: number, options?: PeerNodeOptions) => PeerNode) => Promise<void>,
): Promise<void> {
  const nodes: PeerNode[] = []
  try {
    await run((nodeId, options) => {
      const node = new PeerNode(nodeId, options)
      nodes.push(node)
      return node
    })
  } finally {
    await Promise.all(nodes.map((node) => node.end()))
  }
}
