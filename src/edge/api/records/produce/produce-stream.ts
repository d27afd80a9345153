// Streaming produce for uploads of any length. Records are appended in order during the upload, up to the first
// failure. A batch is appended when it is full or `lingerMs` after its first record arrived. To bound memory, reading
// pauses above a backlog limit until the appended records are committed. With `Accept: application/x-ndjson`, each
// committed batch is reported immediately as one line.

import { type AppendedBatch, type ProduceOutcome, ProduceSession } from '../../../../core/produce/index.ts'
import type { RecordSpans } from '../../../../core/record/index.ts'
import { type LinedBody, partialProblem, Problem, problemOf, problemOfFault } from '../../../wire/index.ts'
import type { Allowance } from '../../../auth/index.ts'
import {
  bodyAnswer,
  problemAnswer,
  type RoomShare,
  type Upload,
  LineNumbers,
  type Call,
  type DataPath,
  liftIdleLimit,
  setIdleLimit,
} from '../../../http/index.ts'
import { LineStream } from '../fetch/line-stream.ts'
import { producedAnswer, producedText } from './produce-answer.ts'
import type { ProduceCall } from './produce-call.ts'
import { linedBody, takenAs, wantsLines } from './produce-lines.ts'

const BACKLOG_BYTES_MAX = 8 * 1024 * 1024
const encoder = new TextEncoder()

interface StreamEnd {
  outcome: ProduceOutcome
  problem: Problem | null
}

export async function streamProduce(
  path: DataPath,
  asked: ProduceCall,
  call: Call,
  declared: number,
): Promise<Response> {
  liftIdleLimit(call)
  const upload = await openUpload(path, asked, call, declared)
  if (!(upload instanceof Response) && wantsLines(call.headers)) return toldByLines(path, asked, call, upload)
  const answer = upload instanceof Response ? upload : await toldAtTheEnd(path, asked, upload)
  setIdleLimit(call)
  return answer
}

interface OpenUpload {
  readonly body: Upload | null
  readonly idleMs: number
  readonly session: ProduceSession
  readonly stream: ProduceStream
}

async function openUpload(
  path: DataPath,
  asked: ProduceCall,
  call: Call,
  declared: number,
): Promise<OpenUpload | Response> {
  const { request } = call
  // A body with a declared length should arrive promptly. A body without one may be a log stream that is idle for long
  // periods.
  const idleMs = declared >= 0 ? path.bodies.bodyMs : path.bodies.uploadIdleMs
  const body = request.body === null ? null : path.bodies.pieces(request.body)
  const first = body === null ? null : await firstPiece(path, asked, body, idleMs)
  if (first instanceof Problem) return refused(body, first)
  const session = await path.broker.openProduce(asked.request)
  if (!(session instanceof ProduceSession)) return refused(body, problemOf(session))
  return { body, idleMs, session, stream: new ProduceStream(path, asked, call, session, first) }
}

async function toldAtTheEnd(path: DataPath, asked: ProduceCall, upload: OpenUpload): Promise<Response> {
  const { outcome, problem } = await upload.stream.run(upload.body, upload.idleMs, null)
  if (problem !== null) return problemAnswer(problem)
  const unacknowledged = asked.request.acks === '0' ? upload.session.recordCount : null
  return producedAnswer(path.broker, outcome, takenAs(asked), unacknowledged)
}

function toldByLines(path: DataPath, asked: ProduceCall, call: Call, { stream, body, idleMs }: OpenUpload): Response {
  const lines = new LineStream(path.answers, () => setIdleLimit(call))
  lines.beat()
  tellLines(path, asked, stream.run(body, idleMs, lines), lines).catch((error: unknown) => {
    path.onFailure(error)
    lines.fail(error)
  })
  return bodyAnswer(lines.readable, 'application/x-ndjson')
}

/**
 * If the topic does not exist yet, reads and validates the first chunk of the upload, so that a body that is invalid
 * from the start does not create the topic.
 */
async function firstPiece(
  path: DataPath,
  asked: ProduceCall,
  body: Upload,
  idleMs: number,
): Promise<Uint8Array | null | Problem> {
  if (!('kind' in path.broker.routeOf(asked.request.topic))) return null
  const piece = await body.next(idleMs)
  if (piece === null || piece instanceof Problem) return piece
  const trial = linedBody(path, asked, { add: () => {} })
  const fault = trial.push(piece)
  return fault !== null && fault.record === 0 ? problemOfFault(fault) : piece
}

async function refused(body: Upload | null, problem: Problem): Promise<Response> {
  await body?.drain()
  return problemAnswer(problem)
}

async function tellLines(
  path: DataPath,
  asked: ProduceCall,
  run: Promise<StreamEnd>,
  lines: LineStream,
): Promise<void> {
  const { outcome, problem } = await run
  const last =
    problem === null
      ? `{"done":true,${producedText(path.broker, outcome, takenAs(asked)).slice(1)}\n`
      : `${JSON.stringify({ problem: problem.body() })}\n`
  lines.write(encoder.encode(last))
  lines.close()
}

class ProduceStream {
  readonly #path: DataPath
  readonly #session: ProduceSession
  readonly #body: LinedBody
  readonly #numbers = new LineNumbers()
  /** Returns an error if the caller no longer has permission to write to the topic, otherwise null. */
  readonly #denied: () => Problem | null
  /** Registers a callback for changes to the caller's permissions and returns a function that unregisters it. */
  readonly #watch: (look: () => void) => () => void
  readonly #allowance: Allowance | null
  /** The chunk that was read before the session was opened. */
  #first: Uint8Array | null
  #kept = 0
  #linger: ReturnType<typeof setTimeout> | null = null
  #flushedCount = 0

  constructor(path: DataPath, asked: ProduceCall, call: Call, session: ProduceSession, first: Uint8Array | null) {
    this.#denied = () => call.caller.topicsRefusal('write', [asked.request.topic])
    this.#watch = (look) => path.gate.watch(call.caller, look)
    this.#allowance = call.caller.allowance
    this.#first = first
    this.#path = path
    this.#session = session
    this.#body = linedBody(path, asked, this)
  }

  add(record: RecordSpans, source: Uint8Array, start: number, end: number): void {
    this.#numbers.note(this.#body.recordCount, this.#body.lineCount)
    this.#session.add(record, source, start, end)
  }

  async run(body: Upload | null, idleMs: number, lines: LineStream | null): Promise<StreamEnd> {
    this.#session.onBatch = (batch) => this.#keep(batch, lines)
    const share = this.#path.room.share()
    const unwatch = this.#watch(() => {
      if (this.#denied() !== null) body?.hurry()
    })
    try {
      const fault = body === null ? null : await this.#read(body, idleMs, lines, share)
      if (this.#linger !== null) clearTimeout(this.#linger)
      const outcome = await this.#session.finish()
      return { outcome, problem: this.#problemOf(outcome, fault) }
    } finally {
      // This has no effect after `finish`. The session must always end, because a retry with the same Idempotency-Key
      // waits for it.
      this.#session.abandon()
      share.end()
      unwatch()
    }
  }

  async #read(body: Upload, idleMs: number, lines: LineStream | null, share: RoomShare): Promise<Problem | null> {
    const session = this.#session
    for (;;) {
      const chunk = this.#first ?? (await body.next(this.#denied() === null ? idleMs : 0))
      this.#first = null
      if (chunk instanceof Problem) return this.#denied() ?? chunk
      // Reading pauses while the quota is exceeded, which applies backpressure to the client.
      if (chunk !== null) await this.#allowance?.pace('produceBytes', chunk.length)
      const denied = this.#denied()
      if (denied !== null) {
        if (chunk !== null) await body.drain()
        return denied
      }
      const fault = chunk === null ? this.#body.end() : this.#body.push(chunk)
      if (fault !== null || session.refusal !== null) {
        if (chunk !== null) await body.drain()
        return fault === null || session.refusal !== null ? null : problemOfFault(fault)
      }
      if (chunk === null) return null
      if (this.#linger === null && session.recordCount > this.#flushedCount) this.#armLinger()
      share.set(session.backlogBytes)
      while (session.backlogBytes > (share.room.isFull ? 0 : BACKLOG_BYTES_MAX) || this.#numbers.isLong) {
        await session.drained()
        share.set(session.backlogBytes)
        this.#numbers.forgetBelow(this.#body.recordCount)
      }
      const room = lines?.hasRoom()
      if (room) await room
    }
  }

  #armLinger(): void {
    this.#linger = setTimeout(() => {
      this.#linger = null
      this.#flushedCount = this.#session.recordCount
      this.#session.flush()
    }, this.#path.lingerMs)
  }

  #keep(batch: AppendedBatch, lines: LineStream | null): void {
    this.#kept += batch.count
    lines?.write(encoder.encode(`${JSON.stringify(batch)}\n`))
  }

  #problemOf(outcome: ProduceOutcome, fault: Problem | null): Problem | null {
    const { refusal, firstUnaccepted } = outcome
    if (refusal === null && fault === null) return null
    const record = refusal === null ? this.#body.recordCount : (firstUnaccepted ?? this.#body.recordCount)
    const line = refusal === null ? faultLine(fault!, this.#body) : this.#numbers.lineOf(record)
    const problem = refusal === null ? fault! : problemOf(refusal)
    return partialProblem(this.#path.broker, problem, outcome, this.#kept, { record, line })
  }
}

/**
 * Returns the number of the line that failed to parse. After a timeout or disconnect, returns the line after the last
 * one that was read.
 */
function faultLine(fault: Problem, body: LinedBody): number {
  const { line } = fault.numbers
  return typeof line === 'number' ? line : body.lineCount + 1
}
