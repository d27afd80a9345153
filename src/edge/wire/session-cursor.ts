// Encodes the position of a fetch session as a cursor for its client.

import { type CursorPosition, PLAIN_CURSOR_BYTES_MAX, writeCursor } from '../../core/foundation/base/index.ts'
import { lastReadEpoch } from '../../core/data/contracts/index.ts'
import { type FetchSession, StateSession } from '../../core/data/fetch/index.ts'
import { writeStateSuffix } from './state-start.ts'

/**
 * Maximum number of partitions in a plain cursor. A session with more partitions uses the packed cursor format. Brokers
 * that cannot read that format do not serve such a fetch.
 */
const PLAIN_CURSOR_PARTITIONS_MAX = 400

/**
 * Returns the session's cursor. If `startOffsets` is given, the cursor also records how far each partition advanced. If
 * such a cursor would exceed the size limit, it lists only the partitions that advanced. The other partitions have
 * nothing to commit.
 */
export function fetchSessionCursor(session: FetchSession, startOffsets: readonly number[] | null = null): string {
  if (session instanceof StateSession) return changesCursor(session) + writeStateSuffix(session.progress)
  const cursor = writeCursor(
    cursorPositions(session, startOffsets),
    session.positions.length > PLAIN_CURSOR_PARTITIONS_MAX,
  )
  if (startOffsets === null || cursor.length <= PLAIN_CURSOR_BYTES_MAX) return cursor
  return writeCursor(cursorPositions(session, startOffsets).filter(({ read }) => read !== 0))
}

/** Returns the ordinary cursor at the positions of a state. Once the state is complete, its changes start there. */
export function changesCursor({ positions }: StateSession): string {
  const entries = positions.map(({ topic, reader: { partition }, offset, readBefore }): CursorPosition => {
    return { topicId: topic.id, partition, offset, epoch: readBefore!.epoch }
  })
  return writeCursor(entries, entries.length > PLAIN_CURSOR_PARTITIONS_MAX)
}

function cursorPositions(session: FetchSession, startOffsets: readonly number[] | null): CursorPosition[] {
  const { positions } = session
  const entries: CursorPosition[] = []
  for (let i = 0; i < positions.length; i++) {
    const { topic, reader, offset } = positions[i]
    // Omit a partition whose leader has not responded yet. It starts at the position given in the request.
    if (!reader.isPositioned) continue
    // The entries tell the next fetch which removed partitions the client has not been told about.
    const entry = {
      topicId: topic.id,
      partition: reader.partition,
      offset,
      epoch: lastReadEpoch(positions[i]),
      isRequired: session.readsTopic(topic.id),
    }
    entries.push(startOffsets === null ? entry : { ...entry, read: offset - startOffsets[i] })
    const removed = positions.at(i + 1)?.topic.id === topic.id ? null : session.removedEndOf(topic.id)
    if (
      removed !== null &&
      !positions.some((p, j) => p.topic.id === topic.id && (j > i || p.reader.partition >= removed.partition))
    )
      entries.push({ topicId: topic.id, ...removed, epoch: null })
  }
  return entries
}

/**
 * Returns the ids of the brokers whose replicas are being read, in ascending order. Returns null if the session reads
 * from leaders, which is the default.
 */
export function servingBrokerIds({ positions }: FetchSession): number[] | null {
  if (!positions.some(({ isNearest }) => isNearest)) return null
  const brokers = new Set(positions.map(({ reader }) => reader.servedBy).filter((broker) => broker !== null))
  return [...brokers].sort((a, b) => a - b)
}
