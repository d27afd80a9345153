// A simulated broker with a Kafka listener and one client.

import type { Grant } from '../../../../src/core/foundation/access/index.ts'
import { AuthenticatedCaller, RequestAuthenticator } from '../../../../src/edge/auth/index.ts'
import type { KafkaServerDeps } from '../../../../src/edge/frontends/kafka/connection/server.ts'
import { ErrorCode } from '../../../../src/edge/frontends/kafka/protocol/errors.ts'
import type { ApiName } from '../../../../src/edge/frontends/kafka/protocol/frames.ts'
import { QueueRig } from '../../../core/services/queues/queue-rig.ts'
import { SimRandom } from '../../../sim/random.ts'
import { decodeBatches, encodeBatch } from '../../../support/kafka/batches.ts'
import { InProcessListener } from '../../../support/kafka/in-process.ts'
import {
  addPartitionsRequest,
  firstError,
  type Session,
  transactionalProduceRequest,
} from '../../../support/kafka/transactions.ts'
import type { Request, Response, WireClient } from '../../../support/kafka/wire-client.ts'

export function errorOf({ errorCode }: { errorCode: number }): string | null {
  return errorCode === 0 ? null : Object.entries(ErrorCode).find(([, code]) => code === errorCode)![0]
}

/** Replaces properties of an object, including getters, until the result is disposed. */
export function override(target: object, values: object): Disposable {
  const restore = new DisposableStack()
  for (const [name, value] of Object.entries(values)) {
    const own = Object.getOwnPropertyDescriptor(target, name)
    Object.defineProperty(target, name, { value, configurable: true, writable: true })
    restore.defer(() => {
      if (own) Object.defineProperty(target, name, own)
      else Reflect.deleteProperty(target, name)
    })
  }
  return restore
}

export class KafkaRig extends QueueRig {
  listener!: InProcessListener
  readonly #random = new SimRandom(1, 'kafka')
  #client: WireClient | null = null

  override start(): this {
    return super.start().listen()
  }

  listen(overrides: Partial<KafkaServerDeps> = {}): this {
    this.listener = new InProcessListener(this.broker, this.clock, this.#random, overrides)
    this.#client = null
    return this
  }

  /** Makes the following requests come from an API key with these grants. */
  actAs(name: string, grants: Grant[]): this {
    const gate = new RequestAuthenticator(this.broker, this.clock, null)
    gate.callerForIdentity = () => AuthenticatedCaller.fixed(`key:${name}`, grants, false)
    return this.listen({ gate })
  }

  /** Reconnects if necessary. */
  get client(): WireClient {
    if (this.#client?.isClosed !== false) this.#client = this.listener.connect()
    return this.#client
  }

  send<Api extends ApiName>(api: Api, body: Request<Api>, version?: number): Response<Api> {
    return this.run(this.client.send(api, body, version))
  }

  /** Sends a request, and returns the name of the first error at any depth of its response. */
  errorFrom<Api extends ApiName>(api: Api, body: Request<Api>, version?: number): string | null {
    return errorOf(firstError(this.send(api, body, version)))
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.clock.wakeAt(this.clock.monotonic() + ms, resolve))
  }

  newProducerId(): number {
    return this.send('InitProducerId', { transactionalId: null }).producerId
  }

  /** Writes a batch to partition 0. Returns its offset, or the name of the error. */
  write(topic: string, ...batch: Parameters<typeof encodeBatch>): number | string {
    const response = this.run(this.client.produce(topic, encodeBatch(...batch)))
    return errorOf(response) ?? response.baseOffset
  }

  /** Writes a transaction to partition 0, in a new session of the transactional id `app`. */
  transact(topic: string, values: readonly string[], end: 'commit' | 'abort' | 'leave open'): Session {
    const named = { transactionalId: 'app', transactionTimeoutMs: 60_000 }
    const session = { ...named, ...this.send('InitProducerId', named) }
    this.send('AddPartitionsToTxn', addPartitionsRequest(session, topic, [0]))
    if (values.length > 0) this.send('Produce', transactionalProduceRequest(session, topic, values, {}))
    if (end !== 'leave open') this.send('EndTxn', { ...session, committed: end === 'commit' })
    this.pass(100)
    return session
  }

  /** Sends one fetch for partition 0. */
  read(topic: string, offset = 0): ReturnType<typeof decodeBatches> {
    const response = this.run(this.client.fetch(topic, offset))
    if (response.errorCode !== 0) throw new Error(errorOf(response)!)
    return decodeBatches(response.records, offset)
  }
}
