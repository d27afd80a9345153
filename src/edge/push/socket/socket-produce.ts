// Implements the WebSocket `produce` operation. It behaves like POST …/records with a JSON array, and responds when the
// records are stored.

import type { Broker } from '../../../core/broker/index.ts'
import type { ProduceOutcome, ProduceRequest } from '../../../core/produce/index.ts'
import type { AuthenticatedCaller } from '../../auth/index.ts'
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
} from '../../wire/index.ts'
import { scheduleDelayedRecords, writeScheduledResponse } from '../../api/schedules/index.ts'
import { Intake, type IntakeResult } from '../../http/index.ts'
import type { PushContext } from '../context.ts'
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
  { broker, bodyMemory }: PushContext,
  caller: AuthenticatedCaller,
  op: ProduceOp,
  respond: (text: string) => void,
  onFailure: (error: unknown) => void,
): void | Promise<void> {
  const { id, records } = op
  const request = caller.allowance?.refusal('produceBytes') ?? toProduceRequest(broker, caller, op)
  if (request instanceof Problem) return respond(encodeErrorMessage(op, request))
  const intake = new Intake(bodyMemory, caller.allowance)
  intake.receive(records.length)
  const finish = (text: string): void => {
    intake.end()
    respond(text)
  }
  const fail = (error: unknown): void => {
    intake.end()
    onFailure(error)
  }
  const append = (filled: IntakeResult<'records'>): void | Promise<void> => {
    if (filled instanceof Problem) return finish(encodeErrorMessage({ id }, filled))
    if ('code' in filled) {
      if (filled.code === 'later') return produceDelayed(broker, intake, op, request).then(finish)
      return finish(encodeErrorMessage({ id }, bodyErrorToProblem({ ...filled, pointer: `/records${filled.pointer}` })))
    }
    const taken = op.acks === '0' ? filled.session.recordCount : null
    filled.session.finish().then((outcome) => finish(encodeProduceOutcome(broker, id, outcome, taken)), fail)
  }
  const read = (isReserved: boolean): void | Promise<void> => {
    if (!isReserved) return finish(encodeErrorMessage({ id }, bodyMemory.refusal()))
    const filled = intake.fill(broker, request, (sink) => readJsonBody(records, sink, broker.codec) ?? 'records')
    return filled instanceof Promise ? filled.then(append) : append(filled)
  }
  try {
    const reserved = intake.share.acquire(records.length)
    return (typeof reserved === 'boolean' ? read(reserved) : reserved.then(read))?.catch(fail)
  } catch (error) {
    return fail(error)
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

/** Schedules records that specify their own delivery time, and returns the response message. */
async function produceDelayed(
  broker: Broker,
  intake: Intake,
  { id, topic, records }: ProduceOp,
  request: ProduceRequest,
): Promise<string> {
  const stored = await scheduleDelayedRecords(
    broker,
    intake,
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
