// Converts processed offsets to a cursor. An offset alone names a position in whichever log the topic has when the
// commit arrives. A cursor also has the topic's id and a leader epoch, so the broker does not apply it to a topic that
// was created again, or to the records that reuse its offsets after a data loss.

import { type CursorPosition, decodeCursor, type TopicId, writeCursor } from '../../core/foundation/base/index.ts'

/** The log from which a batch was read. */
export interface BatchSource {
  readonly topicId: TopicId
  /** The cursor of the message that contained the batch. Its epochs are valid for every earlier offset of that log. */
  readonly cursor: string
}

/** The position up to which a partition has been processed. */
export interface ProcessedOffset {
  readonly topic: string
  readonly partition: number
  /** The offset of the first record, which a transaction needs. */
  readonly from?: number
  /** The offset of the next record to process. */
  readonly nextOffset: number
  /** Null if the broker has not sent the topic's id, which version 0.11.0 does not. */
  readonly source: BatchSource | null
}

/** Processed positions that are waiting to be committed. */
export interface PendingCommit {
  /** The cursor of the last batch if all records before that cursor were processed, and null otherwise. */
  readonly cursor: string | null
  /** The progress beyond that cursor, if only part of a batch was processed. */
  readonly offsets: readonly ProcessedOffset[]
  /** False if the cursor only passes offsets without a record for this consumer, so that losing it repeats nothing. */
  readonly hasRecords: boolean
}

/** The fields of a commit request. */
export interface CommitFields {
  readonly cursor: string | null
  readonly offsets: Omit<ProcessedOffset, 'source'>[]
}

/** Moves each offset whose source is known into the cursor. */
export function commitFieldsOf({ cursor, offsets }: Omit<PendingCommit, 'hasRecords'>): CommitFields {
  const bare = offsets.flatMap(({ source, ...offset }) => (source === null ? offset : []))
  if (bare.length === offsets.length) return { cursor, offsets: bare }
  const positions = positionsOf(cursor)
  const sources = new Map<string, Map<string, CursorPosition>>()
  for (const { partition, from, nextOffset: offset, source } of offsets) {
    if (source === null) continue
    if (!sources.has(source.cursor)) sources.set(source.cursor, positionsOf(source.cursor))
    const { topicId } = source
    const key = keyOf(topicId, partition)
    const epoch = sources.get(source.cursor)!.get(key)?.epoch ?? null
    positions.set(key, { topicId, partition, offset, epoch, ...(from !== undefined && { read: offset - from }) })
  }
  // The positions of a topic must be adjacent.
  const sorted = [...positions.values()].sort((a, b) => Number(a.topicId > b.topicId) - Number(a.topicId < b.topicId))
  return { cursor: writeCursor(sorted), offsets: bare }
}

function positionsOf(cursor: string | null): Map<string, CursorPosition> {
  const entries = cursor === null ? [] : decodeCursor(cursor)
  if (typeof entries === 'string') throw new Error(`the cursor from the broker ${entries}`)
  return new Map(
    entries.map(({ topicId, partition, offset, epoch }) => [
      keyOf(topicId!, partition),
      { topicId: topicId!, partition, offset, epoch },
    ]),
  )
}

function keyOf(topicId: TopicId, partition: number): string {
  return `${topicId}/${partition}`
}
