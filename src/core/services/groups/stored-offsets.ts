// The offsets of a group in the form that a Kafka client fetches. Any broker can ask the coordinator for them, because
// librdkafka reads nothing if its first OffsetFetch after an assignment fails with NOT_COORDINATOR (its issue 5586).

import { schema, type TopicId } from '../../foundation/base/index.ts'
import type { CommittedOffset } from './machine/commands.ts'

const { isCount, isNumber, isPartitionNumber, isString, isTopicIdField, listOf, nullable, objectWith, optional } =
  schema

export interface ReadOffsetsRequest {
  readonly group: string
  /** The member whose generation the reply reports. */
  readonly member: string | null
  /** Whether to start discarding the pending offsets of transactions that have ended. */
  readonly dropsOrphans: boolean
}

export interface StoredOffset extends Omit<CommittedOffset, 'committedAt' | 'lossEpoch'> {
  /** The start of the log, if only deleted offsets without records lie between it and `nextOffset`. */
  readonly movedTo?: number | undefined
}

export interface StoredOffsets {
  readonly kind: 'stored-offsets'
  /** Null if the member is unknown. Absent if the group does not exist or uses the classic protocol. */
  readonly generation?: number | null | undefined
  readonly offsets: readonly StoredOffset[]
  readonly pending: readonly { readonly topicId: TopicId; readonly partition: number }[]
}

/** A larger reply would not fit in a peer message. */
const REPLY_BYTES_MAX = 512 << 10
const PARTITION_FIELDS = { topicId: isTopicIdField, partition: isPartitionNumber }

export const STORED_OFFSETS_SCHEMA = {
  generation: optional(nullable(isCount)),
  offsets: listOf(
    objectWith({
      ...PARTITION_FIELDS,
      nextOffset: isNumber,
      leaderEpoch: nullable(isCount),
      kafkaEpoch: optional(isCount),
      metadata: nullable(isString),
      movedTo: optional(isCount),
    }),
  ),
  pending: listOf(objectWith(PARTITION_FIELDS)),
}

export function fitsInReply({ offsets, pending }: StoredOffsets): boolean {
  // An entry has about 200 bytes, and JSON can need six for one character of its metadata.
  const metadataChars = offsets.reduce((sum, { metadata }) => sum + (metadata?.length ?? 0), 0)
  return (offsets.length + pending.length) * 200 + metadataChars * 6 <= REPLY_BYTES_MAX
}
