// Streams an NDJSON response for `follow=true`. Records are sent as they arrive, a blank line serves as a heartbeat
// while idle, and a slow reader causes backpressure. The stream ends at `limit` or `until`, or when the client
// disconnects or the broker stops. If a partition becomes unreadable, the stream is aborted, because the line format
// cannot carry an error.

import type { FetchSession } from '../../../../core/fetch/index.ts'
import type { Allowance } from '../../../auth/index.ts'
import { problemOf } from '../../../wire/index.ts'
import {
  bodyAnswer,
  problemAnswer,
  type Call,
  type DataPath,
  liftIdleLimit,
  setIdleLimit,
  type AnswerShare,
} from '../../../http/index.ts'
import type { FetchCall } from './fetch-call.ts'
import { Gathering } from './fetch-gathering.ts'
import { placeHeaders, refusalOfAll } from './fetch-place.ts'
import { readsRefusal } from './fetch-patience.ts'
import { LineStream } from './line-stream.ts'

const CHUNK_BYTES_MAX = 256 * 1024

export function followLines(path: DataPath, asked: FetchCall, session: FetchSession, call: Call): Response {
  const refusal = refusalOfAll(session)
  const share = path.answers.share(call)
  if (refusal !== null || share.isFull) {
    session.close()
    return problemAnswer(refusal === null ? share.refusal() : problemOf(refusal))
  }
  liftIdleLimit(call)
  const lines = new LineStream(path.answers, () => setIdleLimit(call))
  lines.onGone = () => session.cancelWait()
  const unwatch = path.gate.watch(call.caller, () => {
    if (readsRefusal(call, session) === null) return
    lines.fail(new Error('the caller no longer has permission to read the topic'))
    session.cancelWait()
  })
  // The headers carry the start position, so that a client that disconnects before its first record can resume from
  // there.
  const response = bodyAnswer(lines.readable, 'application/x-ndjson', placeHeaders(session))
  follow(path, asked, session, lines, share, call.caller.allowance)
    .catch((error: unknown) => {
      path.onFailure(error)
      lines.fail(error)
    })
    .finally(() => {
      unwatch()
      share.end()
      session.close()
    })
  return response
}

async function follow(
  path: DataPath,
  asked: FetchCall,
  session: FetchSession,
  lines: LineStream,
  share: AnswerShare,
  allowance: Allowance | null,
): Promise<void> {
  lines.beat()
  let recordCount = 0
  while (!lines.isGone && recordCount < asked.recordsMax) {
    const gathered = await chunk(path, asked, session, lines, share, asked.recordsMax - recordCount)
    recordCount += gathered.recordCount
    if (session.positions.some((position) => position.problem !== null)) {
      lines.fail(new Error('a partition can no longer be read'))
      return
    }
    const room = lines.hasRoom()
    share.set(lines.queuedBytes)
    if (room !== null) await room
    share.set(lines.queuedBytes)
    await allowance?.pace('fetchBytes', lines.takeWrittenBytes(), () => lines.isGone)
    if (session.isComplete) break
    // Continue immediately only if data is already available. Looping without a wait would prevent data from other
    // brokers from arriving.
    if (gathered.scannedBytes > 0 || session.ready() !== null) continue
    const wake = await session.wait(path.broker.monotonicMs() + path.heartbeatMs)
    if (wake === 'deadline') lines.beat()
    else if (wake !== 'advanced') break
  }
  lines.close()
}

async function chunk(
  path: DataPath,
  asked: FetchCall,
  session: FetchSession,
  lines: LineStream,
  share: AnswerShare,
  recordsMax: number,
): Promise<Gathering> {
  const out = path.buffers.take()
  try {
    const gathering = new Gathering(session, asked, path.records, out, share)
    await gathering.fill({ recordsMax, bytesMax: CHUNK_BYTES_MAX })
    gathering.countFor(path.broker, 'follow')
    lines.write(out.view().slice())
    return gathering
  } finally {
    path.buffers.give(out)
  }
}
