// Encodes the position of a fetch session as a cursor for its client.

import { limits } from '../../core/base/index.ts'
import { epochBehind } from '../../core/contracts/index.ts'
import type { FetchSession } from '../../core/fetch/index.ts'
import { type CursorPlace, writeCursor } from './cursor.ts'

/**
 * Returns the session's cursor. If `startOffsets` is given, the cursor also records how far each partition advanced. If
 * that exceeds the size limit, it lists only the partitions that advanced, which are the only ones to commit.
 */
export function cursorOf(session: FetchSession, began: readonly number[] | null = null): string {
  const cursor = writeCursor(places(session, began))
  if (began === null || cursor.length <= limits.CURSOR_BYTES_MAX) return cursor
  return writeCursor([...places(session, began)].filter(({ read }) => read !== 0))
}

function* places(session: FetchSession, began: readonly number[] | null): Iterable<CursorPlace> {
  for (const [i, position] of session.positions.entries()) {
    const { topic, place, offset } = position
    // Omit a partition whose leader has not responded yet. It starts at the position given in the request.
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

/**
 * Returns the ids of the brokers whose replicas are being read, in ascending order. Returns null if the session reads
 * from leaders, which is the default.
 */
export function servedByOf({ positions }: FetchSession): number[] | null {
  if (!positions.some(({ isNearest }) => isNearest)) return null
  const brokers = new Set(positions.map(({ place }) => place.servedBy).filter((broker) => broker !== null))
  return [...brokers].sort((a, b) => a - b)
}
