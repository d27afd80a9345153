// Implements the WebSocket `produce` operation. It behaves like POST …/records with a JSON array, and responds when the
// records are stored.

import type { Broker } from '../../../core/broker/index.ts'
import { type ProduceOutcome, type ProduceRequest, ProduceSession } from '../../../core/produce/index.ts'
import type { ProduceRefusal } from '../../../core/contracts/index.ts'
import type { Caller } from '../../auth/index.ts'
import {
  type BodyFault,
  ByteWriter,
  heldTransaction,
  keptMembers,
  partialProblem,
  Problem,
  problemOf,
  problemOfFault,
  readJsonBody,
  requestKeyOf,
  SizeCheck,
} from '../../wire/index.ts'
import { keepLater, writeKept } from '../../api/schedules/index.ts'
import type { ProduceOp } from '../schemas/push-ops.ts'
import { errorMessage } from '../messages.ts'

/**
 * Body parameters for the idempotency fingerprint. They match the HTTP defaults for JSON, so that a request can be
 * retried over either transport.
 */
const MEANING = JSON.stringify(['json', 'none', null, null, null])

/**
 * Appends the records of a `produce` operation. Returns or resolves once their order is fixed, so that the next
 * operation can append after them. Calls `respond` once, when the outcome is known.
 */
export function produceOver(
  broker: Broker,
  caller: Caller,
  op: ProduceOp,
  answer: (text: string) => void,
  onFailure: (error: unknown) => void,
): void | Promise<void> {
  const over = caller.allowance?.refusal('produceBytes') ?? null
  if (over !== null) return answer(errorMessage(op, over))
  caller.allowance?.take('produceBytes', op.records.length)
  const request = requestOf(broker, caller, op)
  if (request instanceof Problem) return answer(errorMessage(op, request))
  if (broker.image.topicNamed(op.topic) === null) {
    const check = new SizeCheck()
    const fault = readJsonBody(op.records, check, broker.codec)
    if (fault !== null) return answerFault(broker, op, request, fault, answer, onFailure)
    if (check.problem !== null) return answer(errorMessage({ id: op.id }, check.problem))
  }
  const opened = broker.openProduce(request)
  if (opened instanceof Promise) return opened.then((late) => append(broker, op, request, late, answer, onFailure))
  return append(broker, op, request, opened, answer, onFailure)
}

function requestOf(
  broker: Broker,
  caller: Caller,
  { topic, partition, acks, transaction: name, idempotencyKey, records }: ProduceOp,
): ProduceRequest | Problem {
  const { codec } = broker
  const transaction = name === undefined ? null : heldTransaction(name, caller)
  if (transaction instanceof Problem) return transaction
  const key =
    idempotencyKey === undefined
      ? null
      : requestKeyOf({ topic, transaction }, caller.idempotencyScope, idempotencyKey, MEANING, codec)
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
    mayCreate: () => caller.mayOnTopic('create', topic),
  }
}

function append(
  broker: Broker,
  op: ProduceOp,
  request: ProduceRequest,
  session: ProduceSession | ProduceRefusal,
  answer: (text: string) => void,
  onFailure: (error: unknown) => void,
): void | Promise<void> {
  const { id } = op
  if (!(session instanceof ProduceSession)) return answer(errorMessage({ id }, problemOf(session)))
  let fault: ReturnType<typeof readJsonBody> | undefined
  try {
    fault = readJsonBody(op.records, session, broker.codec)
  } finally {
    // Abandon the session on an exception too, because retries with the same idempotency key wait for it to end.
    if (fault !== null) session.abandon()
  }
  if (fault !== null) return answerFault(broker, op, request, fault, answer, onFailure)
  const taken = op.acks === '0' ? session.recordCount : null
  session.finish().then((outcome) => answer(outcomeMessage(broker, id, outcome, taken)), onFailure)
}

function answerFault(
  broker: Broker,
  op: ProduceOp,
  request: ProduceRequest,
  fault: BodyFault,
  answer: (text: string) => void,
  onFailure: (error: unknown) => void,
): void | Promise<void> {
  if (fault.code === 'later') return produceLater(broker, op, request).then(answer, onFailure)
  answer(errorMessage({ id: op.id }, problemOfFault({ ...fault, pointer: `/records${fault.pointer}` })))
}

/** Schedules records that specify their own delivery time, and returns the response message. */
async function produceLater(
  broker: Broker,
  { id, topic, records }: ProduceOp,
  request: ProduceRequest,
): Promise<string> {
  const kept = await keepLater(
    broker,
    request,
    null,
    records,
    (sink) => readJsonBody(records, sink, broker.codec) ?? 'records',
  )
  if (kept instanceof Problem) return errorMessage({ id }, kept)
  const created = kept.created ? ',"created":true' : ''
  const head = `{"op":"produced","id":${JSON.stringify(id)},"topic":"${topic}"${created}`
  const out = new ByteWriter()
  writeKept(out, `${head},"count":${kept.count}${kept.replayed ? ',"replayed":true' : ''}`, kept)
  return new TextDecoder().decode(out.view())
}

function outcomeMessage(broker: Broker, id: string, outcome: ProduceOutcome, taken: number | null): string {
  const { refusal, topic, created, replayed } = outcome
  if (refusal !== null) {
    const kept = refusal.kind === 'key-conflict' ? 0 : outcome.count
    const first = { record: outcome.firstUnaccepted, line: null }
    return errorMessage({ id }, partialProblem(broker, problemOf(refusal), outcome, kept, first))
  }
  const head = `{"op":"produced","id":${JSON.stringify(id)},"topic":"${topic.name}"${created ? ',"created":true' : ''}`
  if (taken !== null) return `${head},"count":${taken}}`
  const repeated = replayed ? ',"replayed":true' : ''
  return `${head},"count":${outcome.count}${repeated},${keptMembers(broker, outcome)}}`
}
