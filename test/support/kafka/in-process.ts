// Runs the Kafka listener on a simulated broker, and connects clients to it without sockets.

import type { Broker } from '../../../src/core/broker/index.ts'
import type { Clock, Random } from '../../../src/core/foundation/ports/index.ts'
import { AuthFailureThrottle, QuotaRegistry, RequestAuthenticator } from '../../../src/edge/auth/index.ts'
import { BodyMemoryBudget, DeadlineList } from '../../../src/edge/operations/index.ts'
import { KafkaServer, type KafkaServerDeps } from '../../../src/edge/frontends/kafka/connection/server.ts'
import { WireClient } from './wire-client.ts'

export const NO_QUOTAS = { requestsPerS: 0, produceBytesPerS: 0, fetchBytesPerS: 0, waiting: 0 }

export class InProcessListener {
  /** The exceptions that handlers have thrown. Each is a bug. */
  readonly errors: unknown[] = []
  readonly #blocked: (() => void)[] = []
  readonly #server: KafkaServer

  constructor(broker: Broker, clock: Clock, random: Random, overrides: Partial<KafkaServerDeps> = {}) {
    const nowMs = (): number => clock.monotonic()
    this.#server = new KafkaServer({
      broker,
      clock,
      random,
      gate: overrides.gate ?? new RequestAuthenticator(broker, clock, null),
      audit: null,
      events: { info() {}, warn() {}, error: (_, fields) => void this.errors.push(fields) },
      meter: { counter: () => ({ add() {} }), gauge() {}, histogram: () => ({ observe() {} }) },
      topicDefaults: { partitions: 1, replicationFactor: 3, config: {} },
      fetchCompression: 'none',
      quotas: new QuotaRegistry(NO_QUOTAS, nowMs),
      strangers: new AuthFailureThrottle(nowMs),
      bodyMemory: new BodyMemoryBudget(new DeadlineList()),
      hasRoom: () => true,
      ...overrides,
    })
  }

  /** While `isReading` returns false, the client accepts no bytes. */
  connect(isReading = () => true): WireClient {
    const close = (): void => {
      client.onClosed()
      connection?.onClosed()
    }
    const write = (bytes: Uint8Array): number => {
      if (!isReading()) {
        this.#blocked.push(() => connection?.channel.flush())
        return 0
      }
      client.onData(bytes)
      return bytes.length
    }
    const client = new WireClient((bytes) => connection?.channel.receive(bytes), close)
    const transport = { write, pause() {}, resume() {}, end: close, terminate: close }
    const connection = this.#server.accept(transport, { remoteAddress: '127.0.0.1', brokerAddress: 'localhost:9092' })
    if (connection === null) client.onClosed()
    return client
  }

  /** Closes the connections as a stopping broker does. */
  beginDrain(): void {
    this.#server.beginDrain()
  }

  /** Retries the writes that their clients did not accept. */
  drain(): void {
    for (const flush of this.#blocked.splice(0)) flush()
  }
}
