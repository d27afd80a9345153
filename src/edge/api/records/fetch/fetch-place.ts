// Serializes the position that a fetch has reached, either as the end of a JSON response or as response headers.

import type { FetchPosition, FetchRefusal } from '../../../../core/contracts/index.ts'
import type { FetchSession } from '../../../../core/fetch/index.ts'
import { cursorOf, problemOf, resetView, servedByOf } from '../../../wire/index.ts'

/**
 * Returns the JSON that completes a response starting with `{"records":[`. Pass `coversAllPartitions` as false if there
 * are partitions to read outside this session.
 */
export function placeText(
  session: FetchSession,
  isManyTopics: boolean,
  isWhole = true,
  cursor = cursorOf(session),
): string {
  let partitions = ''
  for (const position of session.positions) {
    if (partitions !== '') partitions += ','
    partitions += partitionText(position, isManyTopics)
  }
  const resets = resetsText(session)
  const told = resets === null ? '' : `,"resets":${resets}`
  return `],"cursor":"${cursor}","caughtUp":${isWhole && isAtEnd(session)},"partitions":[${partitions}]${told}}`
}

/**
 * Returns the fetch position as response headers. A fetch from a single partition also includes that partition's
 * offsets.
 */
export function placeHeaders(
  session: FetchSession,
  isWhole = true,
  cursor = cursorOf(session),
): Record<string, string> {
  const headers: Record<string, string> = {
    'naru-cursor': cursor,
    'naru-caught-up': String(isWhole && isAtEnd(session)),
  }
  const only = session.positions.length === 1 ? session.positions[0] : null
  if (only !== null) {
    headers['naru-next-offset'] = String(only.offset)
    headers['naru-high-watermark'] = String(only.place.highWatermark)
    headers['naru-log-start-offset'] = String(only.place.startOffset)
  }
  if (session.positions.some(isHeld)) headers['naru-held-by'] = 'transaction'
  const servedBy = servedByOf(session)
  if (servedBy !== null) headers['naru-served-by'] = servedBy.join(', ')
  const resets = resetsText(session)
  if (resets !== null) headers['naru-resets'] = resets
  return headers
}

/**
 * Serializes the offset resets of the session. Returns null if the read started at the requested position and skipped
 * no records.
 */
function resetsText(session: FetchSession): string | null {
  const jumps = session.takeJumps()
  return jumps.length === 0 ? null : JSON.stringify(jumps.map(resetView))
}

/**
 * Returns true if every partition was read to its end. A partition with a read error does not qualify, because a client
 * that stopped here would miss the later records.
 */
function isAtEnd(session: FetchSession): boolean {
  return session.isAtEnd && session.positions.every(({ problem }) => problem === null)
}

/** Returns the first partition's error if every partition has a read error, otherwise null. */
export function refusalOfAll(session: FetchSession): FetchRefusal | null {
  for (const { problem } of session.positions) if (problem === null) return null
  return session.positions[0]?.problem ?? null
}

/** Returns true if an open transaction prevents the reader from reaching the high watermark. */
function isHeld({ place, isUncommitted }: FetchPosition): boolean {
  return place.readableEnd(isUncommitted) < place.highWatermark
}

function partitionText(position: FetchPosition, isManyTopics: boolean): string {
  const { topic, place, offset, problem, isNearest } = position
  const { highWatermark, startOffset, servedBy } = place
  const named = isManyTopics ? `"topic":"${topic.name}",` : ''
  const by = isNearest && servedBy !== null ? `,"servedBy":${servedBy}` : ''
  const held = isHeld(position) ? ',"heldBy":"transaction"' : ''
  const told = problem === null ? '' : `,"problem":${JSON.stringify(problemOf(problem).body())}`
  return (
    `{${named}"partition":${place.partition},"nextOffset":${offset},"highWatermark":${highWatermark},` +
    `"logStartOffset":${startOffset}${by}${held}${told}}`
  )
}
