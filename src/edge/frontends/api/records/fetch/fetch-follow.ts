// Streams an NDJSON response for `follow=true`. Records are sent as they arrive, a blank line serves as a heartbeat
// while idle, and a slow reader causes backpressure. The stream ends at `limit` or `until`, or when the client
// disconnects or the broker stops. If a partition becomes unreadable, the stream is aborted, because the line format
// cannot carry an error.

import type { FetchSession } from '../../../../../core/data/fetch/index.ts'
import type { AuthenticatedCaller } from '../../../../auth/index.ts'
import { refusalToProblem } from '../../../../wire/index.ts'
import {
  bodyResponse,
  problemResponse,
  type HttpRequestContext,
  type DataPathDeps,
  disableIdleTimeout,
  restoreIdleTimeout,
  type ResponseMemoryReservation,
} from '../../../../http/index.ts'
import type { ParsedFetchRequest } from './fetch-call.ts'
import { FetchResponseBuilder } from './fetch-response-builder.ts'
import { fetchPositionHeaders } from './fetch-position.ts'
import { LineResponseStream } from './line-stream.ts'
import { waitForStreamMemory } from './stream-memory.ts'

const CHUNK_BYTES_MAX = 256 * 1024

export function streamFollowResponse(
  path: DataPathDeps,
  fetchCall: ParsedFetchRequest,
  session: FetchSession,
  call: HttpRequestContext,
): Response {
  const denied = call.permit.denial
  if (denied !== null) {
    session.close()
    return problemResponse(denied)
  }
  const unreadable = session.problemOfAll
  if (unreadable !== null) {
    session.close()
    return problemResponse(refusalToProblem(unreadable))
  }
  const share = path.responseMemory.reserve(call, session.positions[0]?.topic.name ?? '')
  disableIdleTimeout(call)
  const lines = new LineResponseStream(path.responseMemory, () => restoreIdleTimeout(call))
  lines.onDisconnect = () => session.cancelWait()
  const release = call.permit.hold(() => {
    lines.fail(new Error('the caller no longer has permission to read the topic'))
    session.cancelWait()
  })
  // The headers carry the start position, so that a client that disconnects before its first record can resume from
  // there.
  const response = bodyResponse(lines.readable, 'application/x-ndjson', fetchPositionHeaders(session))
  runFollowLoop(path, fetchCall, session, lines, share, call.caller)
    .catch((error: unknown) => {
      path.onFailure(error)
      lines.fail(error)
    })
    .finally(() => {
      release()
      share.release()
      session.close()
    })
  return response
}

async function runFollowLoop(
  path: DataPathDeps,
  fetchCall: ParsedFetchRequest,
  session: FetchSession,
  lines: LineResponseStream,
  share: ResponseMemoryReservation,
  caller: AuthenticatedCaller,
): Promise<void> {
  lines.writeHeartbeat()
  let recordCount = 0
  while (!lines.isClosed && recordCount < fetchCall.recordsMax) {
    const gathered = await gatherNextChunk(path, fetchCall, session, lines, share, fetchCall.recordsMax - recordCount)
    if (caller.userDenial !== null) return lines.fail(new Error('the ticket has ended'))
    share.writeTo(lines)
    recordCount += gathered.recordCount
    if (session.positions.some((position) => position.problem !== null)) {
      lines.fail(new Error('a partition can no longer be read'))
      return
    }
    if (gathered.lacksMemory) {
      await waitForStreamMemory(path, gathered, lines)
      continue
    }
    const drained = lines.waitForCapacity()
    if (drained !== null) {
      session.dropBuffered()
      await drained
    }
    await caller.allowance?.throttle('fetchBytes', lines.takeWrittenBytes(), () => lines.isClosed)
    if (session.isComplete) break
    // Skip the wait only if this read scanned data or more data is ready. If the loop never waited, it would block the
    // event loop and prevent data from other brokers from arriving.
    if (gathered.scannedBytes > 0 || session.ready() !== null) continue
    const wake = await session.wait(path.broker.monotonicMs() + path.heartbeatMs)
    if (wake === 'deadline' && !path.broker.member.isWithdrawn) lines.writeHeartbeat()
    else if (wake !== 'advanced') break
  }
  lines.close()
}

async function gatherNextChunk(
  path: DataPathDeps,
  fetchCall: ParsedFetchRequest,
  session: FetchSession,
  lines: LineResponseStream,
  share: ResponseMemoryReservation,
  recordsMax: number,
): Promise<FetchResponseBuilder> {
  const out = share.buffer()
  const deadlineMs = path.broker.monotonicMs() + path.heartbeatMs
  const gathering = new FetchResponseBuilder(session, fetchCall, path.records, out, share.memory, deadlineMs)
  await gathering.fill({ recordsMax, bytesMax: CHUNK_BYTES_MAX })
  gathering.recordMetrics(path.broker, 'follow')
  if (out.length === 0 && gathering.isScanLimitReached) lines.writeHeartbeat()
  return gathering
}
