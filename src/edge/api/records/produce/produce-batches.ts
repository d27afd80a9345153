// POST …/batches: appends one or more batches that the client built in the storage format. All batches are validated
// before any is appended. They are stored byte for byte, except for the header fields that the leader assigns.

import type { ProduceRequest } from '../../../../core/produce/index.ts'
import {
  baseSequenceOf,
  BATCH_HEADER_BYTES,
  batchBytesOf,
  producerEpochOf,
  producerIdOf,
} from '../../../../core/record/index.ts'
import { Problem, problemOf } from '../../../wire/index.ts'
import {
  problemAnswer,
  declaredBytes,
  mediaTypeOf,
  type Call,
  type DataPath,
  Query,
  type Address,
} from '../../../http/index.ts'
import { producedAnswer, refusedAnswer } from './produce-answer.ts'
import { produceRequest } from './produce-call.ts'

const BATCH_TYPE = 'application/vnd.naru.batch'

export async function produceBatches(path: DataPath, address: Address, call: Call): Promise<Response> {
  const declared = declaredBytes(call.headers['content-length'])
  const request = readRequest(address, call)
  if (request instanceof Problem) return path.bodies.refuse(call.request, declared, request)
  const share = path.room.share()
  try {
    const body = await path.bodies.whole(call.request, declared, path.bodies.requestBytesMax, share)
    if (body instanceof Problem) return await path.bodies.refuse(call.request, declared, body)
    call.caller.allowance?.take('produceBytes', body.length)
    return await admit(path, address, request, body)
  } finally {
    share.end()
  }
}

async function admit(path: DataPath, address: Address, request: ProduceRequest, body: Uint8Array): Promise<Response> {
  const fault = producerFault(request, body)
  if (fault !== null) return problemAnswer(fault)
  const outcome = await path.broker.produceBatches({ ...request, partition: address.partition! }, body)
  if ('kind' in outcome) return problemAnswer(problemOf(outcome))
  if (outcome.refusal !== null) return refusedAnswer(path.broker, outcome)
  return producedAnswer(path.broker, outcome, 'records', request.acks === '0' ? outcome.count : null)
}

function readRequest(address: Address, call: Call): ProduceRequest | Problem {
  const { headers, queryText } = call
  const contentType = headers['content-type']
  if (contentType === undefined || mediaTypeOf(contentType) !== BATCH_TYPE) {
    return new Problem('unsupported-media-type', `This operation requires Content-Type: ${BATCH_TYPE}`)
  }
  if (headers['content-encoding'] !== undefined && headers['content-encoding'] !== 'identity') {
    return new Problem(
      'unsupported-media-type',
      'Content-Encoding is not supported. Compress the records inside the batch instead.',
    )
  }
  if (headers['idempotency-key'] !== undefined) {
    return new Problem(
      'malformed',
      'Idempotency-Key cannot be used with binary batches. Use the producer id and sequence in the batch header ' +
        'instead.',
    )
  }
  const query = Query.parse(queryText, ['acks', 'timeout', 'transaction'])
  return query instanceof Problem ? query : produceRequest(address, query, call)
}

/** Returns an error if the Producer-* headers do not match the producer fields of the first batch. */
function producerFault({ producer }: ProduceRequest, body: Uint8Array): Problem | null {
  if (producer === null || body.length < BATCH_HEADER_BYTES || batchBytesOf(body, 0) > body.length) return null
  const { id, epoch, sequence } = producer
  if (producerIdOf(body, 0) === id && producerEpochOf(body, 0) === epoch && baseSequenceOf(body, 0) === sequence)
    return null
  return new Problem(
    'invalid',
    'The Producer-Id, Producer-Epoch and Producer-Seq headers do not match the header of the first batch',
  )
}
