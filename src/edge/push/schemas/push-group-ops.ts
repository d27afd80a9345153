// Schemas and validation for the consumer group fields of the WebSocket `subscribe` and `commit` operations.

import { z } from '@hono/zod-openapi'
import { limits } from '../../../core/base/index.ts'
import { Problem, TopicNameSchema } from '../../wire/index.ts'
import { GroupNameSchema, memberTimeoutFields } from '../../api/groups/index.ts'

const DurationMsSchema = z.int().min(0)

/** The `subscribe` fields that join a group. The group coordinator validates the names and timeouts. */
export const groupSubscribeFields = {
  group: z
    .string()
    .optional()
    .describe('Consumer group to join. The connection is a member for as long as the subscription is open.'),
  member: z
    .string()
    .optional()
    .describe('Member name in the group. A later join with the same name replaces this member.'),
  delivery: z
    .enum(['at-least-once', 'at-most-once'])
    .optional()
    .describe(
      'Delivery guarantee. With `at-most-once`, the broker commits offsets before it sends the records. Must be ' +
        'the same for all members.',
    ),
  assignor: z
    .enum(['sticky', 'range', 'leader'])
    .optional()
    .describe(
      'Partition assignment strategy. With `leader`, one member computes the assignment. Must be the same for all ' +
        'members.',
    ),
  sessionMs: DurationMsSchema.optional(),
  pollMs: DurationMsSchema.optional().describe(
    'Processing timeout in milliseconds. A member that has uncommitted records is removed from the group if ' +
      'it sends no `commit` or `credit` message for this long.',
  ),
  rebalanceMs: DurationMsSchema.optional().describe(
    'Rebalance timeout in milliseconds. A member that has not released its revoked partitions within this time is ' +
      'removed.',
  ),
  static: z
    .string()
    .optional()
    .describe(
      'Static membership id. A member that joins with the same id within the session timeout inherits the ' +
        'partitions without a rebalance.',
    ),
}

/** The group fields as they appear in the API documentation, including all bounds. */
export const documentedGroupSubscribeFields = {
  group: GroupNameSchema.describe(
    'Consumer group to join. The connection is a member for as long as the subscription is open.',
  ),
  member: GroupNameSchema.describe('Member name in the group. A later join with the same name replaces this member.'),
  from: z
    .enum(['earliest', 'latest', 'none'])
    .optional()
    .describe(
      'Start position for partitions without a committed offset. With `none`, such a partition causes the ' +
        'error `no-position`. Must be the same for all members.',
    ),
  delivery: groupSubscribeFields.delivery,
  assignor: groupSubscribeFields.assignor,
  sessionMs: memberTimeoutFields.sessionMs,
  pollMs: memberTimeoutFields.pollMs,
  rebalanceMs: memberTimeoutFields.rebalanceMs,
  static: GroupNameSchema.optional().describe(
    'Static membership id. A member that joins with the same id within the session timeout inherits the ' +
      'partitions without a rebalance.',
  ),
}

export const CommitOffsetsSchema = z
  .array(
    z.strictObject({
      topic: TopicNameSchema,
      partition: z.int().min(0).describe('Partition number, starting at 0.'),
      nextOffset: z.int().min(0).max(Number.MAX_SAFE_INTEGER).describe('Offset of the next record to consume.'),
    }),
  )
  .max(limits.FETCH_PARTITIONS_MAX)
  .describe('Offsets to commit, one per partition.')

const OffsetInputSchema = z.strictObject({
  topic: z.string(),
  partition: z.int().min(0),
  nextOffset: z.int().min(0).max(Number.MAX_SAFE_INTEGER).describe('Offset of the next record to consume.'),
})

export const commitOpFields = {
  cursor: z.string().optional().describe('Cursor from a `records` message. Commits all records up to that position.'),
  offsets: z
    .array(OffsetInputSchema)
    .max(limits.FETCH_PARTITIONS_MAX)
    .optional()
    .describe('Offsets to commit, one per partition.'),
}

interface SubscribeInput {
  group?: string | undefined
  member?: string | undefined
  from?: string | undefined
  cursor?: string | undefined
  partition?: number | undefined
  replica?: string | undefined
}

const GROUP_ONLY_FIELDS = ['member', 'delivery', 'assignor', 'sessionMs', 'pollMs', 'rebalanceMs', 'static'] as const
const GROUP_START_POSITIONS: ReadonlySet<string> = new Set(['earliest', 'latest', 'none'])

/**
 * Checks a `subscribe` operation for missing or conflicting group fields. Returns the error, or null if it is valid.
 */
export function validateSubscribeOp(op: SubscribeInput): Problem | null {
  if (op.group === undefined) {
    const foreign = GROUP_ONLY_FIELDS.find((field) => field in op)
    return foreign === undefined ? null : Problem.at(`/${foreign}`, 'can only be used together with group')
  }
  if (op.member === undefined) return Problem.at('/member', 'is required when group is set')
  if (op.cursor !== undefined)
    return Problem.at('/cursor', 'cannot be used with group, because the group resumes from its committed offsets')
  if (op.partition !== undefined)
    return Problem.at('/partition', 'cannot be used with group, because the group assigns the partitions')
  if (op.replica !== undefined)
    return Problem.at('/replica', 'cannot be used with group, because group members read from partition leaders')
  if (op.from !== undefined && !GROUP_START_POSITIONS.has(op.from)) {
    return Problem.at('/from', 'must be earliest, latest or none when group is set')
  }
  return null
}

export function validateCommitOp({
  cursor,
  offsets,
}: {
  cursor?: string | undefined
  offsets?: unknown
}): Problem | null {
  if (cursor !== undefined || offsets !== undefined) return null
  return Problem.at('/cursor', 'a commit requires cursor or offsets')
}
