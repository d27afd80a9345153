// Where a fetch has come to: as the end of a JSON answer, and as headers.

import type { FetchPosition, FetchRefusal } from '../../../../core/contracts/index.ts'
import type { FetchSession } from '../../../../core/fetch/index.ts'
import { cursorOf, problemOf, resetView, servedByOf } from '../../../wire/index.ts'

/** Closes what began with `{"records":[`. `isWhole` is false where something is to be read beside the session. */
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

/** Of one partition its offsets too. */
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

/** Null where the read began where it was to, and lost nothing on the way. */
function resetsText(session: FetchSession): string | null {
  const jumps = session.takeJumps()
  return jumps.length === 0 ? null : JSON.stringify(jumps.map(resetView))
}

/** A partition that cannot be read on is not read to its end: whoever stops here would miss what lies behind. */
function isAtEnd(session: FetchSession): boolean {
  return session.isAtEnd && session.positions.every(({ problem }) => problem === null)
}

/** The refusal of the first, where no partition can be read on. */
export function refusalOfAll(session: FetchSession): FetchRefusal | null {
  for (const { problem } of session.positions) if (problem === null) return null
  return session.positions[0]?.problem ?? null
}

/** An open transaction holds back what is committed behind it. */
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
