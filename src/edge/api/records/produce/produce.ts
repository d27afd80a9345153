// POST …/records. A body of known length that fits in memory is read completely, parsed into records and then appended.
// A line-based body that is large or of unknown length is appended as it arrives (see produce-stream.ts).

import { limits } from '../../../../core/base/index.ts'
import { ProduceSession } from '../../../../core/produce/index.ts'
import {
  type BodyFault,
  Problem,
  problemOf,
  problemOfFault,
  readFormBody,
  readJsonBody,
  readRawBody,
  type RecordSink,
  SizeCheck,
} from '../../../wire/index.ts'
import { problemAnswer, declaredBytes, type Call, type DataPath, type Address } from '../../../http/index.ts'
import { producedAnswer, refusedAnswer, type TakenAs } from './produce-answer.ts'
import { type ProduceCall, readProduceCall } from './produce-call.ts'
import { produceLater } from './produce-later.ts'
import { linedBody, takenAs, wantsLines } from './produce-lines.ts'
import { streamProduce } from './produce-stream.ts'

/**
 * Line-based bodies up to this size are buffered and stored all-or-nothing, because they fit in one batch per
 * partition.
 */
const LINES_WHOLE_BYTES_MAX = limits.BATCH_BYTES_MAX

export async function produce(path: DataPath, address: Address, call: Call): Promise<Response> {
  const { headers } = call
  const declared = declaredBytes(headers['content-length'])
  const asked = readCall(path, address, call)
  if (asked instanceof Problem) return path.bodies.refuse(call.request, declared, asked)
  const { request } = asked
  if (asked.lines !== 'none' && asked.later === null) {
    const isWhole = declared >= 0 && declared <= LINES_WHOLE_BYTES_MAX
    if (!isWhole || wantsLines(headers)) {
      if (request.producer !== null) return path.bodies.refuse(call.request, declared, unnumbered())
      request.streaming = true
      return streamProduce(path, asked, call, declared)
    }
  }
  const place = path.broker.routeOf(request.topic)
  const isThere = !('kind' in place)
  if (!isThere && place.kind !== 'unknown-topic' && place.kind !== 'loading')
    return path.bodies.refuse(call.request, declared, problemOf(place))
  const share = path.room.share()
  try {
    const body = await path.bodies.whole(call.request, declared, path.bodies.requestBytesMax, share)
    if (body instanceof Problem) return await path.bodies.refuse(call.request, declared, body)
    call.caller.allowance?.take('produceBytes', body.length)
    const readInto = (sink: RecordSink): TakenAs | BodyFault => readBody(path, asked, body, sink)
    if (asked.later !== null) return await produceLater(path, asked, body, readInto)
    const opened = open(path, asked, body, headers['content-type'], isThere)
    const session = opened instanceof Promise ? await opened : opened
    if (session === 'later') return await produceLater(path, asked, body, readInto)
    if (session instanceof Response) return session
    if (!(session instanceof ProduceSession)) return problemAnswer(problemOf(session))
    const taken = take(path, asked, body, session)
    if (typeof taken !== 'string') {
      // Individual records can request delayed delivery.
      if (taken.code === 'later') return await produceLater(path, asked, body, readInto)
      return problemAnswer(problemOfFault(taken))
    }
    const outcome = await session.finish()
    if (outcome.refusal !== null) return refusedAnswer(path.broker, outcome)
    return producedAnswer(path.broker, outcome, taken, request.acks === '0' ? session.recordCount : null)
  } finally {
    share.end()
  }
}

/**
 * Opens a produce session for the body, or returns the error. Returns `later` if the topic does not exist and the
 * records request delayed delivery. In the common case, the result is synchronous.
 */
function open(
  path: DataPath,
  asked: ProduceCall,
  body: Uint8Array,
  contentType: string | undefined,
  isThere: boolean,
): Response | 'later' | ReturnType<DataPath['broker']['openProduce']> {
  const { request } = asked
  if (body.length === 0 && isBodyDue(asked, contentType)) return problemAnswer(nothingSent())
  if (request.idempotency !== null && asked.lines === 'none') {
    request.idempotency.bodySeed = path.broker.codec.xxHash64(body, request.idempotency.bodySeed)
  }
  if (!isThere) {
    const check = new SizeCheck()
    const fault = readBody(path, asked, body, check)
    if (typeof fault !== 'string') return fault.code === 'later' ? 'later' : problemAnswer(problemOfFault(fault))
    if (check.problem !== null) return problemAnswer(check.problem)
  }
  return path.broker.openProduce(request)
}

/** Adds the records in the body to the session. Abandons the session if the body is invalid. */
function take(path: DataPath, asked: ProduceCall, body: Uint8Array, session: ProduceSession): TakenAs | BodyFault {
  let taken: TakenAs | BodyFault | null = null
  try {
    taken = readBody(path, asked, body, session)
    return taken
  } finally {
    // Abandon the session even if parsing throws, because a retry with the same Idempotency-Key waits for this request
    // to end.
    if (typeof taken !== 'string') session.abandon()
  }
}

/**
 * Returns true if an empty body is an error. An empty body is valid for a tombstone, for a line-based format, or if the
 * Content-Type declares it as a value.
 */
function isBodyDue({ kind, lines, parameters }: ProduceCall, contentType: string | undefined): boolean {
  if (lines !== 'none' || parameters.isTombstone) return false
  return kind === 'form' || (kind === 'raw' && contentType === undefined)
}

/**
 * Builds the error for a missing body, which is usually a client mistake. An intentionally empty value must have a
 * Content-Type.
 */
function nothingSent(): Problem {
  return Problem.at(
    '',
    'the request has no body. To store an empty value, set a Content-Type. To delete a key, pass tombstone=true ' +
      'and the key.',
  )
}

/**
 * Builds the error for Producer-* headers on a streamed upload. Batch boundaries depend on when the chunks arrive, so a
 * retry would send different batches with the same sequence numbers.
 */
function unnumbered(): Problem {
  return new Problem(
    'malformed',
    'Producer-* headers cannot be used with a streamed upload. Send a Content-Length of at most ' +
      `${LINES_WHOLE_BYTES_MAX} and do not request an NDJSON response.`,
    { bytesMax: LINES_WHOLE_BYTES_MAX },
  )
}

function readCall(path: DataPath, address: Address, call: Call): ProduceCall | Problem {
  const encoding = call.headers['content-encoding']
  if (encoding !== undefined && encoding !== 'identity') {
    return new Problem(
      'unsupported-media-type',
      `Content-Encoding ${encoding.slice(0, 32)} is not supported. Send the body uncompressed.`,
    )
  }
  const kind = path.kinds.of(call.headers['content-type'])
  if (kind instanceof Problem) return kind
  return readProduceCall(address, kind, call, path.broker.codec)
}

function readBody(path: DataPath, asked: ProduceCall, body: Uint8Array, sink: RecordSink): TakenAs | BodyFault {
  const { codec } = path.broker
  if (asked.lines !== 'none') {
    const lined = linedBody(path, asked, sink)
    return lined.push(body) ?? lined.end() ?? takenAs(asked)
  }
  switch (asked.kind) {
    case 'json':
      return readJsonBody(body, sink, codec) ?? 'records'
    case 'form': {
      const taken = readFormBody(body, asked.parameters, sink, codec)
      return 'as' in taken ? taken.as : taken
    }
    default:
      return readRawBody(body, asked.parameters, sink) ?? 'raw'
  }
}
