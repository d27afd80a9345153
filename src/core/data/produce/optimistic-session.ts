// Saves a round trip for a request with an Idempotency-Key, if another broker leads the topic's only partition.
// Most keys are new, so the session sends its batch without locking the key or looking it up. The leader does
// both in the same step as the append, and rejects the batch if the key is in use. The request then starts again in an
// ordinary session, as does a request that needs several batches.

import type { ProduceRefusal } from '../contracts/index.ts'
import type { TopicRoutingTable } from '../replicas/index.ts'
import { PreviousProduceAttempt } from './idempotency.ts'
import type { ProduceOutcome, ProduceRequest, ProduceSessionDependencies } from './request.ts'
import { ProduceSession } from './session.ts'

interface OptimisticSessionDependencies extends ProduceSessionDependencies {
  open(request: ProduceRequest): ProduceSession | ProduceRefusal | Promise<ProduceSession | ProduceRefusal>
}

export class OptimisticProduceSession extends ProduceSession {
  readonly #host: OptimisticSessionDependencies
  readonly #request: ProduceRequest
  /** True if the batch was resent, so that this request itself may have used the key. */
  #mayBeAppended = false

  constructor(
    host: OptimisticSessionDependencies,
    request: ProduceRequest,
    route: TopicRoutingTable,
    created: boolean,
  ) {
    const { keyHash } = request.idempotency!
    const ifKeyUnused = { keyHash, onResend: () => void (this.#mayBeAppended = true) }
    const noAttempt = new PreviousProduceAttempt([], route.topic.nextPartition, keyHash)
    super(host, { ...request, ifKeyUnused }, route, created, noAttempt)
    this.#host = host
    this.#request = request
  }

  override async finish(): Promise<ProduceOutcome> {
    const startMs = this.#host.monotonicMs()
    if (this.isOneOpenBatch) {
      const outcome = await super.finish()
      if (outcome.refusal?.kind !== 'key-conflict') return outcome
    }
    this.abandon()
    const outcome = await this.#repeatUnderLock(this.#host.monotonicMs() - startMs)
    const { refusal } = outcome
    if (refusal?.kind === 'ack-timeout')
      return { ...outcome, refusal: { ...refusal, timeoutMs: this.#request.timeoutMs ?? refusal.timeoutMs } }
    if (refusal === null || refusal.kind === 'key-conflict' || !this.#mayBeAppended) return outcome
    const { name, partitions } = this.topic
    return { ...outcome, refusal: { kind: 'leader-lost', topic: name, partition: partitions[0].partition } }
  }

  async #repeatUnderLock(elapsedMs: number): Promise<ProduceOutcome> {
    const { topic, created } = this
    const { refill, timeoutMs, ...request } = this.#request
    const leftMs = timeoutMs === null ? null : Math.max(0, Math.ceil(timeoutMs - elapsedMs))
    this.storedBytes = 0
    const session = await this.#host.open({ ...request, timeoutMs: leftMs, isTopicNew: created })
    if (!(session instanceof ProduceSession))
      return { topic, created, replayed: false, count: 0, partitions: [], refusal: session, firstUnaccepted: 0 }
    try {
      refill!(session)
      return await session.finish()
    } finally {
      session.abandon()
      this.storedBytes = session.storedBytes
    }
  }
}
