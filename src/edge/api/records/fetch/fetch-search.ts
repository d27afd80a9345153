// GET …/search: scans a topic on the broker and streams the matching records, so that clients need not download the
// topic to find one. To protect other traffic, only a few searches run concurrently, and each works in short steps for
// at most half of the time.
//
// The NDJSON response contains the matching records, periodic `{"progress":…}` lines and a final `{"done":…}` line with
// a cursor for continuing the search.

import { limits } from '../../../../core/base/index.ts'
import { FetchSession } from '../../../../core/fetch/index.ts'
import { cursorOf, Problem, problemOf, RecordMatch } from '../../../wire/index.ts'
import {
  bodyAnswer,
  problemAnswer,
  type Call,
  type DataPath,
  type Address,
  liftIdleLimit,
  setIdleLimit,
  Query,
  type AnswerShare,
} from '../../../http/index.ts'
import { type FetchCall, isUncommittedIn, previewOf, startOf, tagsOf, untilOf } from './fetch-call.ts'
import { Gathering } from './fetch-gathering.ts'
import { readsRefusal } from './fetch-patience.ts'
import { refusalOfAll } from './fetch-place.ts'
import { LineStream } from './line-stream.ts'

const KNOWN = ['key', 'contains', 'pointer', 'equals', 'tags', 'tag', 'from', 'cursor', 'until', 'isolation']
const LIMIT_DEFAULT = 100
const LIMIT_MAX = 10_000
/** Maximum number of bytes that one search request scans. */
const SCAN_BYTES_MAX = 1024 * 1024 * 1024
const CHUNK_BYTES_MAX = 256 * 1024
const PROGRESS_MS = 500
/** The search ends if a remote leader sends no data within this time. */
const ARRIVAL_MS = 10_000
const encoder = new TextEncoder()

export async function searchRecords(path: DataPath, address: Address, call: Call): Promise<Response> {
  const asked = readSearchCall(address, call.queryText, path.broker.nowMs())
  if (asked instanceof Problem) return problemAnswer(asked)
  if (!path.searches.tryTake(1)) {
    const searchesMax = limits.SEARCHES_MAX
    return problemAnswer(
      new Problem('busy', `The broker has reached its limit of ${searchesMax} concurrent searches. Retry shortly.`, {
        searchesMax,
      }),
    )
  }
  let isAnswered = false
  try {
    const session = await path.broker.openFetch(asked.request)
    if (!(session instanceof FetchSession)) return problemAnswer(problemOf(session))
    isAnswered = true
    return answer(path, asked, session, call)
  } finally {
    if (!isAnswered) path.searches.release(1)
  }
}

function readSearchCall({ topic }: Address, queryText: string, nowMs: number): FetchCall | Problem {
  const query = Query.parse(queryText, [...KNOWN, 'limit', 'preview'])
  if (query instanceof Problem) return query
  const [key, contains, pointer, equals] = ['key', 'contains', 'pointer', 'equals'].map((name) => query.get(name))
  const match = RecordMatch.of({ key, contains, pointer, equals })
  if (match instanceof Problem) return match
  const tags = tagsOf(query)
  if (tags instanceof Problem) return tags
  if (match === null && tags === null) {
    return new Problem(
      'malformed',
      'A search requires at least one filter: key, contains, tags, or pointer with equals',
    )
  }
  const start = startOf(query, true, false, nowMs)
  if (start instanceof Problem) return start
  const until = untilOf(query, nowMs)
  if (until instanceof Problem) return until
  const isUncommitted = isUncommittedIn(query)
  if (isUncommitted instanceof Problem) return isUncommitted
  const recordsMax = query.integer('limit', LIMIT_DEFAULT, 1, LIMIT_MAX)
  if (recordsMax instanceof Problem) return recordsMax
  const previewBytes = previewOf(query, 'records')
  if (previewBytes instanceof Problem) return previewBytes
  const place = { topics: [topic], partition: null, start, until: until ?? { kind: 'latest' }, clamp: true } as const
  return {
    request: { ...place, isStanding: true, isUncommitted },
    recordsMax,
    bytesMax: CHUNK_BYTES_MAX,
    bytesMin: 1,
    waitMs: 0,
    follow: true,
    isManyTopics: false,
    form: 'records',
    tags,
    match,
    previewBytes,
  }
}

function answer(path: DataPath, asked: FetchCall, session: FetchSession, call: Call): Response {
  const share = path.answers.share(call)
  liftIdleLimit(call)
  const lines = new LineStream(path.answers, () => setIdleLimit(call))
  lines.onGone = () => session.cancelWait()
  const unwatch = path.gate.watch(call.caller, () => {
    if (readsRefusal(call, session) === null) return
    lines.fail(new Error('the caller no longer has permission to read the topic'))
    session.cancelWait()
  })
  new Search(path, asked, session, lines, share)
    .run()
    .catch((error: unknown) => {
      path.onFailure(error)
      lines.fail(error)
    })
    .finally(() => {
      unwatch()
      share.end()
      session.close()
      path.searches.release(1)
    })
  return bodyAnswer(lines.readable, 'application/x-ndjson')
}

class Search {
  readonly #path: DataPath
  readonly #asked: FetchCall
  readonly #session: FetchSession
  readonly #lines: LineStream
  readonly #share: AnswerShare
  readonly #beganAt: readonly number[]
  #matches = 0
  #scannedBytes = 0
  #toldAtMs: number

  constructor(path: DataPath, asked: FetchCall, session: FetchSession, lines: LineStream, share: AnswerShare) {
    this.#path = path
    this.#asked = asked
    this.#session = session
    this.#lines = lines
    this.#share = share
    this.#beganAt = session.positions.map(({ offset }) => offset)
    this.#toldAtMs = path.broker.monotonicMs()
  }

  async run(): Promise<void> {
    const { broker } = this.#path
    const lines = this.#lines
    const session = this.#session
    lines.beat()
    while (!lines.isGone && !session.isComplete && !this.#isFull) {
      const beganMs = broker.monotonicMs()
      const scannedBytes = await this.#step()
      const workedMs = broker.monotonicMs() - beganMs
      const room = lines.hasRoom()
      this.#share.set(lines.queuedBytes)
      if (room !== null) await this.#untilRead(room)
      const refusal = refusalOfAll(session)
      if (refusal !== null) return this.#end({ problem: problemOf(refusal).body() })
      if (scannedBytes === 0 && session.ready() === null && !session.isComplete) {
        if (!session.isPending || !(await session.arrival(broker.monotonicMs() + ARRIVAL_MS))) break
      }
      const nowMs = broker.monotonicMs()
      if (nowMs - this.#toldAtMs >= PROGRESS_MS) {
        this.#toldAtMs = nowMs
        this.#write({ progress: this.#place() })
      }
      // Sleep for as long as the step took, which limits a search to half of the CPU time.
      await new Promise((resolve) => setTimeout(resolve, workedMs))
    }
    this.#end({ done: { ...this.#place(), isComplete: session.isComplete } })
  }

  /**
   * Waits for the client to read the buffered output. Releases the search slot in the meantime, so that a slow client
   * does not block other searches.
   */
  async #untilRead(room: Promise<void>): Promise<void> {
    const { searches } = this.#path
    searches.release(1)
    await room
    await searches.wait(1).taken
  }

  get #isFull(): boolean {
    return this.#matches >= this.#asked.recordsMax || this.#scannedBytes >= SCAN_BYTES_MAX
  }

  async #step(): Promise<number> {
    const { buffers, records } = this.#path
    const out = buffers.take()
    try {
      const gathering = new Gathering(this.#session, this.#asked, records, out, this.#share)
      await gathering.fill({ recordsMax: this.#asked.recordsMax - this.#matches, bytesMax: CHUNK_BYTES_MAX })
      this.#lines.write(out.view().slice())
      this.#matches += gathering.recordCount
      this.#scannedBytes += gathering.scannedBytes
      return gathering.scannedBytes
    } finally {
      buffers.give(out)
    }
  }

  #place(): object {
    let scannedRecords = 0
    let leftRecords = 0
    for (const [i, { offset, place, untilOffset }] of this.#session.positions.entries()) {
      scannedRecords += offset - this.#beganAt[i]
      leftRecords += Math.max(0, Math.min(untilOffset, place.highWatermark) - offset)
    }
    const cursor = cursorOf(this.#session)
    return { matches: this.#matches, scannedRecords, leftRecords, scannedBytes: this.#scannedBytes, cursor }
  }

  #write(line: object): void {
    this.#lines.write(encoder.encode(`${JSON.stringify(line)}\n`))
  }

  #end(line: object): void {
    this.#write(line)
    this.#lines.close()
  }
}
