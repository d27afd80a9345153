// Where a fetch session stands, as a cursor for its client.

import { limits } from '../../core/base/index.ts'
import { epochBehind } from '../../core/contracts/index.ts'
import type { FetchSession } from '../../core/fetch/index.ts'
import { type CursorPlace, writeCursor } from './cursor.ts'

/**
 * `began`: where each position was at first, for a cursor that says so. A member may hold more partitions than fit: then it names only
 * those that the answer has moved on in, which are all that there is to commit.
 */
export function cursorOf(session: FetchSession, began: readonly number[] | null = null): string {
  const cursor = writeCursor(places(session, began))
  if (began === null || cursor.length <= limits.CURSOR_BYTES_MAX) return cursor
  return writeCursor([...places(session, began)].filter(({ read }) => read !== 0))
}

function* places(session: FetchSession, began: readonly number[] | null): Iterable<CursorPlace> {
  for (const [i, position] of session.positions.entries()) {
    const { topic, place, offset } = position
    // A partition whose leader has not answered yet begins where the request says.
    if (!place.isPlaced) continue
    yield {
      topicId: topic.id,
      partition: place.partition,
      offset,
      epoch: epochBehind(position),
      ...(began && { read: offset - began[i] }),
    }
  }
}

/** The brokers whose replicas are read, rising; null: leaders are, as by default. */
export function servedByOf({ positions }: FetchSession): number[] | null {
  if (!positions.some(({ isNearest }) => isNearest)) return null
  const brokers = new Set(positions.map(({ place }) => place.servedBy).filter((broker) => broker !== null))
  return [...brokers].sort((a, b) => a - b)
}
