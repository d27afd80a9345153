// POST …/records. A body of known length that fits memory is read whole, turned into records, and appended when all of it was read. A
// body of lines that is long, or whose length is not known, is appended as it comes (produce-stream.ts).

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

/** Bodies of lines up to this length are taken whole, so that all of it is kept or nothing: it fits one batch in each partition. */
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
      // Records may say themselves that they are delivered later.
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
 * A session for the body, or what is wrong with it. `later`: its records say that they are delivered later, and their topic is not there.
 * Synchronous where nothing has to be awaited, as nearly always.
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

/** Gives the records of the body to the session, which is over where the body has a fault. */
function take(path: DataPath, asked: ProduceCall, body: Uint8Array, session: ProduceSession): TakenAs | BodyFault {
  let taken: TakenAs | BodyFault | null = null
  try {
    taken = readBody(path, asked, body, session)
    return taken
  } finally {
    // Also when reading throws: a repeat under the same Idempotency-Key waits for the end of this request.
    if (typeof taken !== 'string') session.abandon()
  }
}

/** Whether an empty body is a mistake. It is none for a tombstone, for lines, and where a Content-Type says that it is a value. */
function isBodyDue({ kind, lines, parameters }: ProduceCall, contentType: string | undefined): boolean {
  if (lines !== 'none' || parameters.isTombstone) return false
  return kind === 'form' || (kind === 'raw' && contentType === undefined)
}

/** A value may be empty, but then its Content-Type says that it is one: a missing body is mostly a mistake. */
function nothingSent(): Problem {
  return Problem.at(
    '',
    'the request has no body. To store an empty value, set a Content-Type. To delete a key, pass tombstone=true ' +
      'and the key.',
  )
}

/** Where a stream is cut into batches depends on when its pieces arrive, so a repeat would have other batches under the same numbers. */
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
