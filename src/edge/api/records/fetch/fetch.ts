// GET …/records and GET …/batches. Both read through a `FetchSession` and differ only in their response format. A
// long-polling request waits on its partitions without holding a buffer, and is released as soon as its client
// disconnects.

import { limits } from '../../../../core/base/index.ts'
import { FetchSession } from '../../../../core/fetch/index.ts'
import { baseOffsetOf, batchBytesOf } from '../../../../core/record/index.ts'
import { Problem, problemOf } from '../../../wire/index.ts'
import { problemAnswer, type Call, type DataPath, type Address, type AnswerShare } from '../../../http/index.ts'
import { type FetchCall, readFetchCall } from './fetch-call.ts'
import { followLines } from './fetch-follow.ts'
import { Gathering } from './fetch-gathering.ts'
import { Patience } from './fetch-patience.ts'
import { placeHeaders, placeText, refusalOfAll } from './fetch-place.ts'

/**
 * How long to wait for data from a remote leader. After this time, its partitions are reported with an error and the
 * other partitions are returned normally.
 */
export const ARRIVAL_MS = 2_000
const NO_BYTES = new Uint8Array(0)
const OPEN = new TextEncoder().encode('{"records":[')

export async function fetchRecords(path: DataPath, address: Address, call: Call): Promise<Response> {
  const asked = readFetchCall(address, 'records', call.queryText, call.headers, path.broker.nowMs())
  if (asked instanceof Problem) return problemAnswer(asked)
  const session = await openSession(path, asked)
  if (session instanceof Problem) return problemAnswer(session)
  if (asked.follow) return followLines(path, asked, session, call)
  const patience = new Patience(path, session, asked, call)
  const share = path.answers.share(call)
  try {
    for (;;) {
      await patience.wait()
      const { denied } = patience
      if (denied !== null) return problemAnswer(denied)
      if (!share.admits(likelyBytes(session, asked))) return problemAnswer(share.refusal())
      const answer = await gathered(path, asked, session, patience, share)
      if (answer !== null) return answer
    }
  } finally {
    share.end()
    patience.end()
    session.close()
  }
}

async function openSession(path: DataPath, asked: FetchCall): Promise<FetchSession | Problem> {
  const session = await path.broker.openFetch({ ...asked.request, isStanding: asked.follow })
  if (!(session instanceof FetchSession)) return problemOf(session)
  const partitions = session.positions.length
  if (partitions <= limits.FETCH_PARTITIONS_MAX) return session
  session.close()
  return new Problem(
    'limit-reached',
    `The request covers ${partitions} partitions, but one fetch can read at most ${limits.FETCH_PARTITIONS_MAX}. ` +
      'Fetch fewer topics, or fetch each partition separately.',
    { partitions, partitionsMax: limits.FETCH_PARTITIONS_MAX },
  )
}

/**
 * Estimates the response size from the stored data. Returns 0 if a tag filter is set, because the size is then unknown
 * until the records are read.
 */
export function likelyBytes(session: FetchSession, { tags, recordsMax, bytesMax }: FetchCall): number {
  return tags === null ? Math.min(bytesMax, session.likelyBytes(recordsMax)) : 0
}

/**
 * Reads the available records and builds the response. Returns null if there are none yet and the fetch can keep
 * waiting.
 */
async function gathered(
  path: DataPath,
  asked: FetchCall,
  session: FetchSession,
  patience: Patience,
  share: AnswerShare,
): Promise<Response | null> {
  const out = share.buffer()
  if (asked.tags === null) out.reserve(likelyBytes(session, asked))
  if (asked.form === 'json') out.append(OPEN)
  const gathering = new Gathering(session, asked, path.records, out, share)
  await gathering.fill(asked)
  if (session.isPending) await gathering.fillWithArrivals(asked, path.broker.monotonicMs() + ARRIVAL_MS)
  if (gathering.recordCount === 0) {
    const refusal = refusalOfAll(session)
    if (refusal !== null) return problemAnswer(problemOf(refusal))
    const mayGoOn = !patience.isOver && !gathering.isSpent && !session.isComplete
    // Retry only if the read made progress or is caught up. Otherwise the same unproductive read would repeat.
    if (mayGoOn && (gathering.scannedBytes > 0 || session.isCaughtUp)) {
      share.rest()
      return null
    }
  }
  if (!share.admits(out.length)) return problemAnswer(share.refusal())
  gathering.countFor(path.broker, 'poll')
  if (asked.form !== 'json') return share.lines(placeHeaders(session))
  out.text(placeText(session, asked.isManyTopics))
  return share.json()
}

/** Returns the stored batches of one partition unchanged. Batches that start at or after `until` are omitted. */
export async function fetchBatches(path: DataPath, address: Address, call: Call): Promise<Response> {
  const asked = readFetchCall(address, 'batches', call.queryText, call.headers, path.broker.nowMs())
  if (asked instanceof Problem) return problemAnswer(asked)
  const session = await openSession(path, asked)
  if (session instanceof Problem) return problemAnswer(session)
  const patience = new Patience(path, session, asked, call)
  const share = path.answers.share(call)
  try {
    await patience.wait()
    const { denied } = patience
    if (denied !== null) return problemAnswer(denied)
    if (!share.admits(likelyBytes(session, asked))) return problemAnswer(share.refusal())
    return await batchesAnswer(path, session, asked, share, call.headers['if-none-match'])
  } finally {
    share.end()
    patience.end()
    session.close()
  }
}

async function batchesAnswer(
  path: DataPath,
  session: FetchSession,
  asked: FetchCall,
  share: AnswerShare,
  known: string | undefined,
): Promise<Response> {
  const arrivalByMs = path.broker.monotonicMs() + ARRIVAL_MS
  for (;;) {
    const position = session.ready()
    if (position === null) {
      if (session.isPending && (await session.arrival(arrivalByMs))) continue
      if (asked.request.clamp && session.stepOver()) continue
      const refusal = refusalOfAll(session)
      return refusal === null ? storedAnswer(session, NO_BYTES, share) : problemAnswer(problemOf(refusal))
    }
    let answer: Response | null = null
    const from = position.offset
    const reading = session.read(position, asked.bytesMax, (bytes, nextOffset): undefined => {
      const batches = wholeBelow(bytes, position.untilOffset)
      if (!share.admits(batches.length)) {
        answer = problemAnswer(share.refusal())
        return
      }
      const end = Math.min(nextOffset, position.untilOffset)
      path.broker.traffic.fetched('poll', position.topic.name, Math.max(0, end - position.offset), batches.length)
      session.advance(position, { nextOffset: end, damagedUntil: -1 })
      const cached = cachedHeaders(asked, position, from, end)
      answer =
        known !== undefined && known === cached?.etag
          ? new Response(null, { status: 304, headers: cached })
          : storedAnswer(session, batches, share, cached ?? {})
    })
    // An asynchronous read uses a separate buffer, so count it against the memory budget.
    if (reading instanceof Promise) share.set(asked.bytesMax)
    const taken = await reading
    if (answer !== null) return answer
    if (taken === 'nothing') return storedAnswer(session, NO_BYTES, share)
  }
}

/** Builds a response of stored batches. Copies `bytes`. */
function storedAnswer(session: FetchSession, bytes: Uint8Array, share: AnswerShare, more = {}): Response {
  return share.send(bytes, 'application/vnd.naru.batch', { ...placeHeaders(session), ...more })
}

/**
 * Returns the caching headers for an immutable response, if the topic allows public caching. Returns null if the
 * response must not be cached.
 */
function cachedHeaders(
  { request: { start } }: FetchCall,
  { topic, place }: FetchSession['positions'][number],
  from: number,
  end: number,
): { readonly etag: string; readonly 'cache-control': string } | null {
  const isFixed = start.kind === 'offset' || start.kind === 'cursor'
  if (topic.config.archiveCaching !== 'public' || !isFixed || end <= from || end > place.sealedEnd) return null
  return {
    etag: `"${topic.id}.${place.partition}.${from}-${end}"`,
    'cache-control': 'public, max-age=31536000, immutable',
  }
}

function wholeBelow(batches: Uint8Array, untilOffset: number): Uint8Array {
  if (untilOffset === Infinity) return batches
  let at = 0
  while (at < batches.length && baseOffsetOf(batches, at) < untilOffset) at += batchBytesOf(batches, at)
  return batches.subarray(0, at)
}
