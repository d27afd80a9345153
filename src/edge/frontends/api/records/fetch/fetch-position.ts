// Serializes the position that a fetch has reached, either as the end of a JSON response or as response headers.

import { writeCursor } from '../../../../../core/foundation/base/index.ts'
import type { CursorEntry, FetchPosition } from '../../../../../core/data/contracts/index.ts'
import { type FetchSession, StateSession } from '../../../../../core/data/fetch/index.ts'
import {
  changesCursor,
  fetchSessionCursor,
  refusalToProblem,
  toOffsetResetView,
  servingBrokerIds,
} from '../../../../wire/index.ts'

/**
 * Returns the closing JSON of a response that starts with `{"records":[`. Pass `coversAllPartitions: false` if this
 * session reads only some of the requested partitions.
 */
export function formatFetchPositionJson(
  session: FetchSession,
  isManyTopics: boolean,
  coversAllPartitions = true,
  cursor = responseCursor(session),
): string {
  let partitions = ''
  for (const position of session.positions) {
    if (partitions !== '') partitions += ','
    partitions += formatPartitionJson(position, isManyTopics)
  }
  const resets = formatResetsJson(session)
  const optionalField = resets === null ? '' : `,"resets":${resets}`
  const stateField = session instanceof StateSession ? `,"stateComplete":${session.isComplete}` : ''
  const pageFields = session.historyPage === null ? '' : `,${JSON.stringify(historyCursors(session)).slice(1, -1)}`
  const searchField = (session.isSearchTruncated ? ',"searchTruncated":true' : '') + pageFields
  const isCaughtUp = coversAllPartitions && session.isAtEnd
  return `],"cursor":"${cursor}","caughtUp":${isCaughtUp}${stateField},"partitions":[${partitions}]${optionalField}${searchField}}`
}

/**
 * Returns the fetch position as response headers. A fetch from a single partition also includes that partition's
 * offsets.
 */
export function fetchPositionHeaders(
  session: FetchSession,
  coversAllPartitions = true,
  cursor = responseCursor(session),
): Record<string, string> {
  const headers: Record<string, string> = {
    'naru-cursor': cursor,
    'naru-caught-up': String(coversAllPartitions && session.isAtEnd),
  }
  if (session instanceof StateSession) headers['naru-state-complete'] = String(session.isComplete)
  if (session.isSearchTruncated) headers['naru-search-truncated'] = 'true'
  if (session.historyPage !== null)
    for (const [name, text] of Object.entries(historyCursors(session)))
      if (text !== null) headers[`naru-${name}`] = text
  const only = session.positions.length === 1 ? session.positions[0] : null
  if (only !== null) {
    headers['naru-next-offset'] = String(only.offset)
    headers['naru-high-watermark'] = String(only.reader.highWatermark)
    headers['naru-log-start-offset'] = String(only.reader.startOffset)
  }
  if (session.positions.some(isBlockedByTransaction)) headers['naru-held-by'] = 'transaction'
  const servedBy = servingBrokerIds(session)
  if (servedBy !== null) headers['naru-served-by'] = servedBy.join(', ')
  const resets = formatResetsJson(session)
  if (resets !== null) headers['naru-resets'] = resets
  return headers
}

/** Returns the cursors of a page of history. `until` is needed only to finish a page that has ended early. */
function historyCursors({ historyPage, isAtEnd }: FetchSession): { before: string | null; until?: string } {
  const { before, until } = historyPage!
  const write = (entries: readonly CursorEntry[]): string =>
    writeCursor(
      entries.map((entry) => ({ ...entry, topicId: entry.topicId!, isRequired: true })),
      true,
    )
  return { before: before && write(before), ...(!isAtEnd && { until: write(until) }) }
}

/** The response that completes a state has an ordinary cursor, so that the next fetch returns the changes. */
function responseCursor(session: FetchSession): string {
  return session instanceof StateSession && session.isComplete ? changesCursor(session) : fetchSessionCursor(session)
}

/**
 * Serializes the offset resets of the session. Returns null if the read started at the requested position and skipped
 * no records.
 */
function formatResetsJson(session: FetchSession): string | null {
  const jumps = session.takeJumps()
  return jumps.length === 0 ? null : JSON.stringify(jumps.map(toOffsetResetView))
}

/** Returns true if an open transaction prevents the reader from reaching the high watermark. */
function isBlockedByTransaction({ reader, isUncommitted }: FetchPosition): boolean {
  return reader.readableEnd(isUncommitted) < reader.highWatermark
}

function formatPartitionJson(position: FetchPosition, isManyTopics: boolean): string {
  const { topic, reader, offset, problem, isNearest } = position
  const { highWatermark, startOffset, servedBy } = reader
  const named = isManyTopics ? `"topic":"${topic.name}",` : ''
  const by = isNearest && servedBy !== null ? `,"servedBy":${servedBy}` : ''
  const blockedByJson = isBlockedByTransaction(position) ? ',"heldBy":"transaction"' : ''
  const optionalField = problem === null ? '' : `,"problem":${JSON.stringify(refusalToProblem(problem).body())}`
  return (
    `{${named}"partition":${reader.partition},"nextOffset":${offset},"highWatermark":${highWatermark},` +
    `"logStartOffset":${startOffset}${by}${blockedByJson}${optionalField}}`
  )
}
