// Streaming produce for uploads of any length. Records are appended in order during the upload, up to the first
// failure. A batch is appended when it is full or `lingerMs` after its first record arrived. To bound memory, reading
// pauses above a backlog limit until the appended records are committed. With `Accept: application/x-ndjson`, each
// committed batch is reported immediately as one line.

import { type AppendedBatch, type ProduceOutcome, ProduceSession } from '../../../../core/produce/index.ts'
import type { RecordFieldSpans } from '../../../../core/record/index.ts'
import {
  type LineBodyParser,
  partialProduceProblem,
  Problem,
  refusalToProblem,
  bodyErrorToProblem,
} from '../../../wire/index.ts'
import type { PrincipalQuota } from '../../../auth/index.ts'
import {
  bodyResponse,
  problemResponse,
  type BodyMemoryReservation,
  type RequestBodyStream,
  RecordLineNumberMap,
  type HttpRequestContext,
  type DataPathDeps,
  disableIdleTimeout,
  restoreIdleTimeout,
} from '../../../http/index.ts'
import { LineResponseStream } from '../fetch/line-stream.ts'
import { produceSuccessResponse, formatProduceResultJson } from './produce-response.ts'
import type { ParsedProduceRequest } from './produce-call.ts'
import { createLineBodyParser, reportedBodyFormat, prefersNdjson } from './produce-lines.ts'

const BACKLOG_BYTES_MAX = 8 * 1024 * 1024
const encoder = new TextEncoder()

interface UploadResult {
  outcome: ProduceOutcome
  problem: Problem | null
}

/** `body` is null if the request has none. */
export async function streamProduce(
  path: DataPathDeps,
  produceCall: ParsedProduceRequest,
  call: HttpRequestContext,
  declared: number,
  body: RequestBodyStream | null,
): Promise<Response> {
  disableIdleTimeout(call)
  const upload = await openUpload(path, produceCall, call, declared, body)
  if (!(upload instanceof Response) && prefersNdjson(call.headers))
    return respondPerBatch(path, produceCall, call, upload)
  const response = upload instanceof Response ? upload : await respondAfterUpload(path, produceCall, upload)
  restoreIdleTimeout(call)
  return response
}

interface OpenUpload {
  readonly body: RequestBodyStream | null
  readonly idleMs: number
  readonly session: ProduceSession
  readonly stream: ProduceStream
}

async function openUpload(
  path: DataPathDeps,
  produceCall: ParsedProduceRequest,
  call: HttpRequestContext,
  declared: number,
  body: RequestBodyStream | null,
): Promise<OpenUpload | Response> {
  // A body with a declared length should arrive promptly. A body without one may be a log stream that is idle for long
  // periods.
  const idleMs = declared >= 0 ? path.bodies.bodyMs : path.bodies.uploadIdleMs
  const first = body === null ? null : await readFirstChunk(path, produceCall, body, idleMs)
  if (first instanceof Problem) return drainAndReject(body, first)
  const session = await path.broker.openProduce(produceCall.request)
  if (!(session instanceof ProduceSession)) return drainAndReject(body, refusalToProblem(session))
  return { body, idleMs, session, stream: new ProduceStream(path, produceCall, call, session, first) }
}

async function respondAfterUpload(
  path: DataPathDeps,
  produceCall: ParsedProduceRequest,
  upload: OpenUpload,
): Promise<Response> {
  const { outcome, problem } = await upload.stream.run(upload.body, upload.idleMs, null)
  if (problem !== null) return problemResponse(problem)
  const unacknowledged = produceCall.request.acks === '0' ? upload.session.recordCount : null
  return produceSuccessResponse(path.broker, outcome, reportedBodyFormat(produceCall), unacknowledged)
}

function respondPerBatch(
  path: DataPathDeps,
  produceCall: ParsedProduceRequest,
  call: HttpRequestContext,
  { stream, body, idleMs }: OpenUpload,
): Response {
  const lines = new LineResponseStream(path.responseMemory, () => restoreIdleTimeout(call))
  lines.writeHeartbeat()
  writeFinalLine(path, produceCall, stream.run(body, idleMs, lines), lines).catch((error: unknown) => {
    path.onFailure(error)
    lines.fail(error)
  })
  return bodyResponse(lines.readable, 'application/x-ndjson')
}

/**
 * If the topic does not exist yet, reads and validates the first chunk of the upload. This avoids creating the topic
 * for a body whose first chunk is invalid.
 */
async function readFirstChunk(
  path: DataPathDeps,
  produceCall: ParsedProduceRequest,
  body: RequestBodyStream,
  idleMs: number,
): Promise<Uint8Array | null | Problem> {
  if (!('kind' in path.broker.routeOf(produceCall.request.topic))) return null
  const piece = await body.next(idleMs)
  if (piece === null || piece instanceof Problem) return piece
  const trial = createLineBodyParser(path, produceCall, { add: () => {} })
  const error = trial.push(piece)
  return error !== null && error.record === 0 ? bodyErrorToProblem(error) : piece
}

async function drainAndReject(body: RequestBodyStream | null, problem: Problem): Promise<Response> {
  await body?.drain()
  return problemResponse(problem)
}

async function writeFinalLine(
  path: DataPathDeps,
  produceCall: ParsedProduceRequest,
  run: Promise<UploadResult>,
  lines: LineResponseStream,
): Promise<void> {
  const { outcome, problem } = await run
  const last =
    problem === null
      ? `{"done":true,${formatProduceResultJson(path.broker, outcome, reportedBodyFormat(produceCall)).slice(1)}\n`
      : `${JSON.stringify({ problem: problem.body() })}\n`
  lines.write(encoder.encode(last))
  lines.close()
}

class ProduceStream {
  readonly #path: DataPathDeps
  readonly #session: ProduceSession
  readonly #body: LineBodyParser
  readonly #lineNumbers = new RecordLineNumberMap()
  /** Returns an error if the caller no longer has permission to write to the topic, otherwise null. */
  readonly #authorize: () => Problem | null
  /** Registers a callback for changes to the caller's permissions and returns a function that unregisters it. */
  readonly #watchPermissions: (onChange: () => void) => () => void
  readonly #allowance: PrincipalQuota | null
  /** The chunk that was read before the session was opened. */
  #firstChunk: Uint8Array | null
  #storedCount = 0
  #linger: ReturnType<typeof setTimeout> | null = null
  #flushedCount = 0

  constructor(
    path: DataPathDeps,
    produceCall: ParsedProduceRequest,
    call: HttpRequestContext,
    session: ProduceSession,
    first: Uint8Array | null,
  ) {
    this.#authorize = () => call.caller.topicsRefusal('write', [produceCall.request.topic])
    this.#watchPermissions = (onChange) => path.authenticator.watch(call.caller, onChange)
    this.#allowance = call.caller.allowance
    this.#firstChunk = first
    this.#path = path
    this.#session = session
    this.#body = createLineBodyParser(path, produceCall, this)
  }

  add(record: RecordFieldSpans, source: Uint8Array, start: number, end: number): void {
    this.#lineNumbers.note(this.#body.recordCount, this.#body.lineCount)
    this.#session.add(record, source, start, end)
  }

  async run(body: RequestBodyStream | null, idleMs: number, lines: LineResponseStream | null): Promise<UploadResult> {
    this.#session.onBatch = (batch) => this.#onBatchStored(batch, lines)
    const share = this.#path.bodyMemory.reserve()
    const unwatch = this.#watchPermissions(() => {
      if (this.#authorize() !== null) body?.shortenDeadline()
    })
    try {
      const error = body === null ? null : await this.#read(body, idleMs, lines, share)
      if (this.#linger !== null) clearTimeout(this.#linger)
      const outcome = await this.#session.finish()
      return { outcome, problem: this.#buildProblem(outcome, error) }
    } finally {
      // Abandon the produce session unless it has already finished. It must always end, because a retry with the same
      // Idempotency-Key waits for it.
      this.#session.abandon()
      share.end()
      unwatch()
    }
  }

  async #read(
    body: RequestBodyStream,
    idleMs: number,
    lines: LineResponseStream | null,
    share: BodyMemoryReservation,
  ): Promise<Problem | null> {
    const session = this.#session
    for (;;) {
      const chunk = this.#firstChunk ?? (await body.next(this.#authorize() === null ? idleMs : 0))
      this.#firstChunk = null
      if (chunk instanceof Problem) return this.#authorize() ?? chunk
      // Reading pauses while the quota is exceeded, which applies backpressure to the client.
      if (chunk !== null) await this.#allowance?.throttle('produceBytes', chunk.length)
      const denied = this.#authorize()
      if (denied !== null) {
        if (chunk !== null) await body.drain()
        return denied
      }
      const error = chunk === null ? this.#body.end() : this.#body.push(chunk)
      if (error !== null || session.refusal !== null) {
        if (chunk !== null) await body.drain()
        return error === null || session.refusal !== null ? null : bodyErrorToProblem(error)
      }
      if (chunk === null) return null
      if (this.#linger === null && session.recordCount > this.#flushedCount) this.#armLinger()
      share.set(session.backlogBytes)
      while (session.backlogBytes > (share.memory.isFull ? 0 : BACKLOG_BYTES_MAX) || this.#lineNumbers.isFull) {
        await session.drained()
        share.set(session.backlogBytes)
        this.#lineNumbers.forgetBelow(this.#body.recordCount)
      }
      const capacity = lines?.waitForCapacity()
      if (capacity) await capacity
    }
  }

  #armLinger(): void {
    this.#linger = setTimeout(() => {
      this.#linger = null
      this.#flushedCount = this.#session.recordCount
      this.#session.flush()
    }, this.#path.lingerMs)
  }

  #onBatchStored(batch: AppendedBatch, lines: LineResponseStream | null): void {
    this.#storedCount += batch.count
    lines?.write(encoder.encode(`${JSON.stringify(batch)}\n`))
  }

  #buildProblem(outcome: ProduceOutcome, error: Problem | null): Problem | null {
    const { refusal, firstUnaccepted } = outcome
    if (refusal === null && error === null) return null
    const record = refusal === null ? this.#body.recordCount : (firstUnaccepted ?? this.#body.recordCount)
    const line = refusal === null ? failedLineNumber(error!, this.#body) : this.#lineNumbers.lineOf(record)
    const problem = refusal === null ? error! : refusalToProblem(refusal)
    return partialProduceProblem(this.#path.broker, problem, outcome, this.#storedCount, { record, line })
  }
}

/**
 * Returns the number of the line that failed to parse. After a timeout or disconnect, returns the line after the last
 * one that was read.
 */
function failedLineNumber(error: Problem, body: LineBodyParser): number {
  const { line } = error.numbers
  return typeof line === 'number' ? line : body.lineCount + 1
}
