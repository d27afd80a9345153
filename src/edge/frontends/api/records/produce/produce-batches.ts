// POST …/batches: appends one or more batches that the client built in the storage format. All batches are validated
// before any is appended. They are stored byte for byte, except for the header fields that the leader assigns.

import type { ProduceRequest } from '../../../../../core/data/produce/index.ts'
import {
  baseSequenceOf,
  BATCH_HEADER_BYTES,
  batchBytesOf,
  producerEpochOf,
  producerIdOf,
} from '../../../../../core/storage/record/index.ts'
import { Problem, refusalToProblem } from '../../../../wire/index.ts'
import { Intake, writeBatches } from '../../../../operations/index.ts'
import {
  isReadIntoOwnBuffer,
  problemResponse,
  parseContentEncoding,
  parseContentLength,
  mediaTypeOf,
  type HttpRequestContext,
  type DataPathDeps,
  QueryParams,
  type RouteParams,
} from '../../../../http/index.ts'
import { produceSuccessResponse, produceErrorResponse } from './produce-response.ts'
import { parseProduceOptions } from './produce-call.ts'
import { BATCH_PRODUCE_QUERY } from './produce-parameters.ts'

const BATCH_PRODUCE_PARAMETERS = Object.keys(BATCH_PRODUCE_QUERY)
const BATCH_TYPE = 'application/vnd.naru.batch'

export async function produceBatches(
  path: DataPathDeps,
  address: RouteParams,
  call: HttpRequestContext,
): Promise<Response> {
  const declared = parseContentLength(call.headers['content-length'])
  const request = parseBatchRequest(address, call)
  if (request instanceof Problem) return path.bodies.refuse(call.request, declared, request)
  const intake = new Intake(path.bodyMemory, call.caller.allowance, address.topic)
  try {
    const body = await path.bodies.readContent(call.request, call.headers, path.bodies.requestBytesMax, intake.share)
    if (body instanceof Problem) return await path.bodies.refuse(call.request, declared, body)
    intake.receive(body.length)
    return await appendBatches(path, address, request, body, isReadIntoOwnBuffer(call.headers))
  } finally {
    intake.end()
  }
}

async function appendBatches(
  path: DataPathDeps,
  address: RouteParams,
  request: ProduceRequest,
  body: Uint8Array,
  isUnshared: boolean,
): Promise<Response> {
  const error = validateProducerHeaders(request, body)
  if (error !== null) return problemResponse(error)
  const outcome = await writeBatches(path.broker, { ...request, partition: address.partition! }, body, isUnshared)
  if ('kind' in outcome) return problemResponse(refusalToProblem(outcome))
  if (outcome.refusal !== null) return produceErrorResponse(path.broker, outcome)
  return produceSuccessResponse(path.broker, outcome, 'records', request.acks === '0' ? outcome.count : null)
}

function parseBatchRequest(address: RouteParams, call: HttpRequestContext): ProduceRequest | Problem {
  const { headers, queryText } = call
  const contentType = headers['content-type']
  if (contentType === undefined || mediaTypeOf(contentType) !== BATCH_TYPE) {
    return new Problem('unsupported-media-type', `This operation requires Content-Type: ${BATCH_TYPE}`)
  }
  const decompressor = parseContentEncoding(headers['content-encoding'])
  if (decompressor instanceof Problem) return decompressor
  if (headers['idempotency-key'] !== undefined) {
    return new Problem(
      'malformed',
      'Idempotency-Key cannot be used with binary batches. Use the producer id and sequence in the batch header ' +
        'instead.',
    )
  }
  const query = QueryParams.parse(queryText, BATCH_PRODUCE_PARAMETERS)
  return query instanceof Problem ? query : parseProduceOptions(address, query, call)
}

/** Returns an error if the Producer-* headers do not match the producer fields of the first batch. */
function validateProducerHeaders({ producer }: ProduceRequest, body: Uint8Array): Problem | null {
  if (producer === null || body.length < BATCH_HEADER_BYTES || batchBytesOf(body, 0) > body.length) return null
  const { id, epoch, sequence } = producer
  if (producerIdOf(body, 0) === id && producerEpochOf(body, 0) === epoch && baseSequenceOf(body, 0) === sequence)
    return null
  return new Problem(
    'invalid',
    'The Producer-Id, Producer-Epoch and Producer-Seq headers do not match the header of the first batch',
  )
}
