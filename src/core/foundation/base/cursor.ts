// Encodes a consumer's position as text that needs no escaping in URLs or headers:
//
//   <topicId>_<partition>.<offset>.<epoch>_<partition>.<offset>_…    followed by the next topic's id, and so on
//   0.42_1.17                                                        written manually, for a single-topic route
//   <topicId>_<partition>.<offset>-<read>.<epoch>                    returned by a group member's poll
//   <topicId>_p.<packed positions>                                   a topic with many partitions (packed-cursor.ts)
//
// `offset` is the next offset to read. `epoch` is the leader epoch of the preceding record, used to detect log
// divergence. An omitted partition starts at its first record, so entries at offset 0 are left out, except for the
// first of each topic. `read` is the number of offsets that the response covered. It lets the broker reject a
// transactional commit of the cursor if the group has since advanced.

import { isTopicId, type TopicId } from './ids.ts'
import * as limits from './limits.ts'
import {
  type CursorEntry,
  PACKED_CURSOR_PREFIX,
  encodePackedCursorPositions,
  decodePackedCursorPositions,
} from './packed-cursor.ts'

/**
 * Maximum size of a cursor in the plain form. Brokers that cannot read the packed form reject any cursor above this
 * size.
 */
export const PLAIN_CURSOR_BYTES_MAX = 8 * 1024
const INTEGER_PATTERN = '(0|[1-9][0-9]{0,15})'
const POSITION_PATTERN = new RegExp(
  `^${INTEGER_PATTERN}\\.${INTEGER_PATTERN}(?:-${INTEGER_PATTERN})?(?:\\.${INTEGER_PATTERN})?$`,
)

export interface CursorPosition {
  readonly topicId: TopicId
  readonly partition: number
  readonly offset: number
  /** The leader epoch of the preceding record, or null if nothing has been read. */
  readonly epoch: number | null
  /** The number of offsets that the response covered. Present only in the cursor of a poll. */
  readonly read?: number
  /** True if the entry is written even at offset 0. */
  readonly isRequired?: boolean
}

/**
 * Encodes positions as a cursor. Positions of the same topic must be adjacent, because its id is written only once. The
 * packed form is used if `prefersPacked` is set or the plain form would be too long.
 */
export function writeCursor(positions: Iterable<CursorPosition>, prefersPacked = false): string {
  const topics: CursorPosition[][] = []
  for (const position of positions) {
    const current = topics.at(-1)
    if (current?.[0].topicId !== position.topicId) topics.push([position])
    else if (position.offset !== 0 || position.isRequired === true) current.push(position)
  }
  const plain = prefersPacked ? null : topics.map(writePlainTopic).join('_')
  return plain !== null && plain.length <= PLAIN_CURSOR_BYTES_MAX ? plain : topics.map(writeShortestTopic).join('_')
}

function writePlainTopic(positions: readonly CursorPosition[]): string {
  // A join returns a flat string. A cursor that is built by appending keeps all its pieces for as long as it is cached.
  const parts: string[] = [positions[0].topicId]
  for (const { partition, offset, read = 0, epoch } of positions)
    parts.push(`${partition}.${offset}${read > 0 ? `-${read}` : ''}${epoch === null ? '' : `.${epoch}`}`)
  return parts.join('_')
}

/** Encodes a topic in the shorter of the two forms. The packed form cannot store the `read` count of a poll. */
function writeShortestTopic(positions: readonly CursorPosition[]): string {
  const plain = writePlainTopic(positions)
  if (positions.some(({ read }) => read !== undefined)) return plain
  const packed = `${positions[0].topicId}_${encodePackedCursorPositions(positions)}`
  return packed.length < plain.length ? packed : plain
}

/** Returns the entries of a cursor, or its defect as the predicate of a sentence. */
export function decodeCursor(text: string): CursorEntry[] | string {
  const entries: CursorEntry[] = []
  const seen = new Set<string>()
  let topicId: TopicId | null = null
  let isNamed = true
  for (const part of text.split('_')) {
    if (isTopicId(part)) {
      if (!isNamed || (topicId === null && entries.length > 0)) return 'is truncated or malformed'
      topicId = part
      isNamed = false
      continue
    }
    let parsed: CursorEntry[] | null
    if (topicId !== null && part.startsWith(PACKED_CURSOR_PREFIX)) {
      parsed = decodePackedCursorPositions(part, topicId)
      if (parsed === null) return 'has a truncated or malformed list of packed positions'
    } else {
      const entry = parsePosition(part, topicId)
      if (entry === null) return 'is truncated or malformed'
      parsed = [entry]
    }
    for (const entry of parsed) {
      const position = `${topicId ?? ''}/${entry.partition}`
      if (seen.has(position)) return `lists partition ${entry.partition} twice`
      seen.add(position)
      entries.push(entry)
    }
    isNamed = true
  }
  return isNamed ? entries : 'is truncated'
}

function parsePosition(part: string, topicId: TopicId | null): CursorEntry | null {
  const found = POSITION_PATTERN.exec(part)
  if (found === null) return null
  const [partition, offset, read, epoch] = found.slice(1).map((text) => (text === undefined ? null : Number(text)))
  if (!Number.isSafeInteger(offset) || partition! >= limits.LIFETIME_PARTITIONS_MAX || read! > offset!) return null
  // Other brokers accept only safe integers.
  const safeEpoch = epoch === null ? null : Math.min(epoch, Number.MAX_SAFE_INTEGER)
  return { topicId, partition: partition!, offset: offset!, epoch: safeEpoch, ...(read !== null && { read }) }
}
