// Implements the WebSocket `produce` operation. It behaves like POST …/records with a JSON array, and responds when the
// records are stored.

import type { Broker } from '../../../core/broker/index.ts'
import { type ProduceOutcome, type ProduceRequest, ProduceSession } from '../../../core/produce/index.ts'
import type { ProduceRefusal } from '../../../core/contracts/index.ts'
import type { AuthenticatedCaller } from '../../auth/index.ts'
import {
  type BodyValidationError,
  ByteWriter,
  parseOwnedTransactionId,
  formatProduceResultJsonFields,
  partialProduceProblem,
  Problem,
  refusalToProblem,
  bodyErrorToProblem,
  readJsonBody,
  hashIdempotencyKey,
  RecordSizeCheckSink,
} from '../../wire/index.ts'
import { scheduleDelayedRecords, writeScheduledResponse } from '../../api/schedules/index.ts'
import type { ProduceOp } from '../schemas/push-ops.ts'
import { encodeErrorMessage } from '../messages.ts'

/**
 * Body parameters for the idempotency fingerprint. They match the HTTP defaults for JSON, so that a request can be
 * retried over either transport.
 */
const JSON_BODY_FINGERPRINT = JSON.stringify(['json', 'none', null, null, null])

/**
 * Appends the records of a `produce` operation. Returns or resolves as soon as their order in the log is fixed, so that
 * the next operation can append after them. Calls `respond` once, when the outcome is known.
 */
export function handleSocketProduce(
  broker: Broker,
  caller: AuthenticatedCaller,
  op: ProduceOp,
  respond: (text: string) => void,
  onFailure: (error: unknown) => void,
): void | Promise<void> {
  const quotaError = caller.allowance?.refusal('produceBytes') ?? null
  if (quotaError !== null) return respond(encodeErrorMessage(op, quotaError))
  caller.allowance?.take('produceBytes', op.records.length)
  const request = toProduceRequest(broker, caller, op)
  if (request instanceof Problem) return respond(encodeErrorMessage(op, request))
  if (broker.image.topicNamed(op.topic) === null) {
    const check = new RecordSizeCheckSink()
    const error = readJsonBody(op.records, check, broker.codec)
    if (error !== null) return handleBodyError(broker, op, request, error, respond, onFailure)
    if (check.problem !== null) return respond(encodeErrorMessage({ id: op.id }, check.problem))
  }
  const opened = broker.openProduce(request)
  if (opened instanceof Promise) return opened.then((late) => append(broker, op, request, late, respond, onFailure))
  return append(broker, op, request, opened, respond, onFailure)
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

function append(
  broker: Broker,
  op: ProduceOp,
  request: ProduceRequest,
  session: ProduceSession | ProduceRefusal,
  respond: (text: string) => void,
  onFailure: (error: unknown) => void,
): void | Promise<void> {
  const { id } = op
  if (!(session instanceof ProduceSession)) return respond(encodeErrorMessage({ id }, refusalToProblem(session)))
  let error: ReturnType<typeof readJsonBody> | undefined
  try {
    error = readJsonBody(op.records, session, broker.codec)
  } finally {
    // Abandon the session on an exception too, because retries with the same idempotency key wait for it to end.
    if (error !== null) session.abandon()
  }
  if (error !== null) return handleBodyError(broker, op, request, error, respond, onFailure)
  const taken = op.acks === '0' ? session.recordCount : null
  session.finish().then((outcome) => respond(encodeProduceOutcome(broker, id, outcome, taken)), onFailure)
}

function handleBodyError(
  broker: Broker,
  op: ProduceOp,
  request: ProduceRequest,
  error: BodyValidationError,
  respond: (text: string) => void,
  onFailure: (error: unknown) => void,
): void | Promise<void> {
  if (error.code === 'later') return produceDelayed(broker, op, request).then(respond, onFailure)
  respond(encodeErrorMessage({ id: op.id }, bodyErrorToProblem({ ...error, pointer: `/records${error.pointer}` })))
}

/** Schedules records that specify their own delivery time, and returns the response message. */
async function produceDelayed(
  broker: Broker,
  { id, topic, records }: ProduceOp,
  request: ProduceRequest,
): Promise<string> {
  const stored = await scheduleDelayedRecords(
    broker,
    request,
    null,
    records,
    (sink) => readJsonBody(records, sink, broker.codec) ?? 'records',
  )
  if (stored instanceof Problem) return encodeErrorMessage({ id }, stored)
  const created = stored.created ? ',"created":true' : ''
  const head = `{"op":"produced","id":${JSON.stringify(id)},"topic":"${topic}"${created}`
  const out = new ByteWriter()
  writeScheduledResponse(out, `${head},"count":${stored.count}${stored.replayed ? ',"replayed":true' : ''}`, stored)
  return new TextDecoder().decode(out.view())
}

function encodeProduceOutcome(broker: Broker, id: string, outcome: ProduceOutcome, taken: number | null): string {
  const { refusal, topic, created, replayed } = outcome
  if (refusal !== null) {
    const stored = refusal.kind === 'key-conflict' ? 0 : outcome.count
    const first = { record: outcome.firstUnaccepted, line: null }
    return encodeErrorMessage({ id }, partialProduceProblem(broker, refusalToProblem(refusal), outcome, stored, first))
  }
  const head = `{"op":"produced","id":${JSON.stringify(id)},"topic":"${topic.name}"${created ? ',"created":true' : ''}`
  if (taken !== null) return `${head},"count":${taken}}`
  const repeated = replayed ? ',"replayed":true' : ''
  return `${head},"count":${outcome.count}${repeated},${formatProduceResultJsonFields(broker, outcome)}}`
}
