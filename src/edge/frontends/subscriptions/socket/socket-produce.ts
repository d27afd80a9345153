// Implements the WebSocket `produce` operation. It behaves like POST …/records with a JSON array, and responds when the
// records are stored.

import type { ClusterImage } from '../../../../core/cluster/metadata/index.ts'
import type { ProduceOutcome, ProduceRequest, ProduceSession } from '../../../../core/data/produce/index.ts'
import type { AuthenticatedCaller } from '../../../auth/index.ts'
import {
  ByteWriter,
  parseOwnedTransactionId,
  formatProduceResultJsonFields,
  partialProduceProblem,
  Problem,
  refusalToProblem,
  bodyErrorToProblem,
  readJsonBody,
  hashIdempotencyKey,
  writeScheduledResponse,
} from '../../../wire/index.ts'
import {
  scheduleDelayedRecords,
  confirmTopicError,
  Intake,
  type IntakeResult,
  isTopicError,
  type Broker,
} from '../../../operations/index.ts'
import type { SubscriptionContext } from '../context.ts'
import type { ProduceOp } from '../schemas/client-ops.ts'

/**
 * Body parameters for the idempotency fingerprint. They match the HTTP defaults for JSON, so that a request can be
 * retried over either transport.
 */
const JSON_BODY_FINGERPRINT = JSON.stringify(['json', 'none', null, null, null])

/** The socket on which a `produce` operation arrived. */
export interface ProduceResponder {
  /** Sends the response to an operation whose frame had `frameBytes` bytes. Called once for each operation. */
  respondToProduce(op: ProduceOp, result: string | Problem, frameBytes: number, startedMs?: number): void
}

/**
 * Appends the records of a `produce` operation. Returns or resolves as soon as their order in the log is fixed, so that
 * the next operation can append after them. Responds when the outcome is known.
 */
export function handleSocketProduce(
  context: SubscriptionContext,
  caller: AuthenticatedCaller,
  op: ProduceOp,
  frameBytes: number,
  socket: ProduceResponder,
): void | Promise<void> {
  const request = toProduceRequest(context.broker, caller, op)
  if (request instanceof Problem) return socket.respondToProduce(op, request, frameBytes)
  const intake = new Intake(context.bodyMemory, caller.allowance, op.topic)
  return new SocketProduce(context, caller, op, request, intake, frameBytes, socket).start()
}

/** One `produce` operation in progress. It is a class because a closure for each step would allocate much more. */
class SocketProduce {
  readonly #context: SubscriptionContext
  readonly #caller: AuthenticatedCaller
  readonly #op: ProduceOp
  readonly #request: ProduceRequest
  readonly #intake: Intake
  readonly #frameBytes: number
  readonly #socket: ProduceResponder
  /** The metadata at the start of the operation. */
  readonly #image: ClusterImage
  readonly #startedMs: number

  constructor(
    context: SubscriptionContext,
    caller: AuthenticatedCaller,
    op: ProduceOp,
    request: ProduceRequest,
    intake: Intake,
    frameBytes: number,
    socket: ProduceResponder,
  ) {
    this.#context = context
    this.#caller = caller
    this.#op = op
    this.#request = request
    this.#intake = intake
    this.#frameBytes = frameBytes
    this.#socket = socket
    this.#image = context.broker.image
    this.#startedMs = context.monotonicMs()
  }

  start(): void | Promise<void> {
    const bytes = this.#op.records.length
    this.#intake.receive(bytes)
    try {
      const { share } = this.#intake
      const mayWait = bytes <= share.memory.smallBytesMax || !this.#context.frames.isExhausted
      const reserved = mayWait ? share.acquire(bytes) : share.tryExtend(bytes)
      const ordered = typeof reserved === 'boolean' ? this.#read(reserved) : reserved.then(this.#read.bind(this))
      return ordered?.catch(this.#fail.bind(this))
    } catch (error) {
      return this.#fail(error)
    }
  }

  #read(isReserved: boolean): void | Promise<void> {
    const { broker, bodyMemory } = this.#context
    if (!isReserved) return this.#respond(bodyMemory.refusal())
    const denied = this.#caller.userDenial
    if (denied !== null) return this.#respond(denied)
    const { records } = this.#op
    const filled = this.#intake.fill(
      broker,
      this.#request,
      (sink) => readJsonBody(records, sink, broker.codec) ?? 'records',
    )
    return filled instanceof Promise ? filled.then(this.#append.bind(this)) : this.#append(filled)
  }

  #append(filled: IntakeResult<'records'>): void | Promise<void> {
    if (filled instanceof Problem) return this.#respond(filled)
    if (!('code' in filled)) return this.#commit(filled.session)
    if (filled.code !== 'later')
      return this.#respond(bodyErrorToProblem({ ...filled, pointer: `/records${filled.pointer}` }))
    return produceDelayed(this.#context.broker, this.#intake, this.#op, this.#request).then(this.#respond.bind(this))
  }

  #commit(session: ProduceSession): void | Promise<void> {
    const taken = this.#op.acks === '0' ? session.recordCount : null
    session.finish().then(
      (outcome) => this.#respond(encodeProduceOutcome(this.#context.broker, this.#op.id, outcome, taken)),
      (error: unknown) => this.#fail(error),
    )
    // `finish` reports a failure.
    return session.postponed?.catch(() => {})
  }

  #fail(error: unknown): void {
    this.#context.onFailure(error)
    this.#respond(
      new Problem('internal', 'An unexpected error occurred. See the broker log for details.', {}, 'unknown'),
    )
  }

  #respond(result: string | Problem): void {
    if (typeof result === 'string' || !isTopicError(this.#context.broker, result)) return this.#send(result)
    confirmTopicError(this.#context.broker, this.#image, result).then(this.#send.bind(this), this.#fail.bind(this))
  }

  #send(result: string | Problem): void {
    this.#intake.end()
    this.#socket.respondToProduce(this.#op, result, this.#frameBytes, this.#startedMs)
  }
}

function toProduceRequest(
  broker: Broker,
  caller: AuthenticatedCaller,
  { topic, partition, acks, transaction: name, idempotencyKey, records }: ProduceOp,
): ProduceRequest | Problem {
  const { codec } = broker
  const transaction = name === undefined ? null : parseOwnedTransactionId(name, caller)
  if (transaction instanceof Problem) return transaction
  const key =
    idempotencyKey === undefined
      ? null
      : hashIdempotencyKey(
          { topic, transaction },
          caller.idempotencyScope,
          idempotencyKey,
          JSON_BODY_FINGERPRINT,
          codec,
        )
  if (key !== null) key.bodySeed = codec.xxHash64(records, key.bodySeed)
  return {
    topic,
    partition: partition ?? null,
    acks,
    timeoutMs: null,
    streaming: false,
    expectOffset: null,
    producer: null,
    idempotency: key,
    transaction,
    author: caller,
    mayCreate: () => caller.mayOnTopic('create', topic),
  }
}

/** Schedules records that specify their own delivery time, and returns the response message or an error. */
async function produceDelayed(
  broker: Broker,
  intake: Intake,
  { id, topic, records }: ProduceOp,
  request: ProduceRequest,
): Promise<string | Problem> {
  const stored = await scheduleDelayedRecords(
    broker,
    intake,
    request,
    null,
    records,
    (sink) => readJsonBody(records, sink, broker.codec) ?? 'records',
  )
  if (stored instanceof Problem) return stored
  const created = stored.created ? ',"created":true' : ''
  const head = `{"op":"produced","id":${JSON.stringify(id)},"topic":"${topic}"${created}`
  const out = new ByteWriter()
  writeScheduledResponse(out, `${head},"count":${stored.count}${stored.replayed ? ',"replayed":true' : ''}`, stored)
  return new TextDecoder().decode(out.view())
}

function encodeProduceOutcome(
  broker: Broker,
  id: string,
  outcome: ProduceOutcome,
  taken: number | null,
): string | Problem {
  const { refusal, topic, created, replayed } = outcome
  if (refusal !== null) {
    const stored = refusal.kind === 'key-conflict' ? 0 : outcome.count
    const first = { record: outcome.firstUnaccepted, line: null }
    return partialProduceProblem(broker, refusalToProblem(refusal), outcome, stored, first)
  }
  const head = `{"op":"produced","id":${JSON.stringify(id)},"topic":"${topic.name}"${created ? ',"created":true' : ''}`
  if (taken !== null) return `${head},"count":${taken}}`
  const repeated = replayed ? ',"replayed":true' : ''
  return `${head},"count":${outcome.count}${repeated},${formatProduceResultJsonFields(broker, outcome)}}`
}
