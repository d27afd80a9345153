// Schemas and validation for the consumer group fields of the WebSocket `subscribe` and `commit` operations.

import { z } from '@hono/zod-openapi'
import { limits } from '../../../../core/foundation/base/index.ts'
import {
  GroupStartTimeSchema,
  Problem,
  ResourceNameSchema,
  TopicNameSchema,
  GroupNameSchema,
  memberTimeoutFields,
} from '../../../wire/index.ts'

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
    .describe(
      'Name of this member in the group. If another client later joins with the same name, that client ' +
        'replaces this member.',
    ),
  startAt: z.string().optional(),
  delivery: z
    .enum(['at-least-once', 'at-most-once'])
    .optional()
    .describe(
      'Delivery guarantee. With `at-most-once`, the broker commits offsets before it sends the records. All ' +
        'members of the group must use the same value.',
    ),
  assignor: z
    .enum(['sticky', 'range', 'leader'])
    .optional()
    .describe(
      'Partition assignment strategy. With `leader`, one member computes the assignment. All members of the ' +
        'group must use the same value.',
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
      'Static membership id. If this member stops, its partitions stay reserved until its session times out. ' +
        'A member that joins with the same id during that time receives those partitions without a rebalance.',
    ),
  keepMember: z
    .boolean()
    .optional()
    .describe(
      `If true, the member keeps its partitions for ${limits.GROUP_SESSION_MS_MIN / 1_000} seconds after the ` +
        'connection ends, so that it can continue on another connection or over HTTP. It still leaves at once if it ' +
        'is connected without a proxy and its process or page ends. By default, it always leaves at once.',
    ),
  reconnectMs: z
    .int()
    .min(limits.GROUP_SESSION_MS_MIN)
    .max(limits.GROUP_SESSION_MS_MAX)
    .optional()
    .describe(
      'How long the member has to reconnect after its broker has stopped, or after a standalone broker has restarted. ' +
        'By default, and if `sessionMs` or `static` is set, it has its whole session.',
    ),
}

/** The group fields as they appear in the API documentation, including all bounds. */
export const documentedGroupSubscribeFields = {
  group: GroupNameSchema.describe(
    'Consumer group to join. The connection is a member for as long as the subscription is open.',
  ),
  member: ResourceNameSchema.describe(
    'Name of this member in the group. If another client later joins with the same name, that client ' +
      'replaces this member.',
  ),
  from: z
    .enum(['earliest', 'latest', 'none'])
    .optional()
    .describe(
      'Start position for partitions without a committed offset. With `none`, such a partition causes the ' +
        'error `no-position`. All members of the group must use the same value.',
    ),
  startAt: GroupStartTimeSchema,
  delivery: groupSubscribeFields.delivery,
  assignor: groupSubscribeFields.assignor,
  sessionMs: memberTimeoutFields.sessionMs,
  pollMs: memberTimeoutFields.pollMs,
  rebalanceMs: memberTimeoutFields.rebalanceMs,
  static: ResourceNameSchema.optional().describe(
    'Static membership id. If this member stops, its partitions stay reserved until its session times out. ' +
      'A member that joins with the same id during that time receives those partitions without a rebalance.',
  ),
  keepMember: groupSubscribeFields.keepMember,
  reconnectMs: groupSubscribeFields.reconnectMs,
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
  keys?: readonly string[] | undefined
}

const GROUP_ONLY_FIELDS = [
  'member',
  'startAt',
  'delivery',
  'assignor',
  'sessionMs',
  'pollMs',
  'rebalanceMs',
  'static',
  'keepMember',
  'reconnectMs',
] as const
const GROUP_START_POSITIONS: ReadonlySet<string> = new Set(['earliest', 'latest', 'none'])

/**
 * Checks a `subscribe` operation for missing or conflicting group fields. Returns the error, or null if it is valid.
 */
export function validateSubscribeOp(op: SubscribeInput): Problem | null {
  if (op.group === undefined) {
    const foreign = GROUP_ONLY_FIELDS.find((field) => field in op)
    return foreign === undefined ? null : Problem.at(`/${foreign}`, 'can only be used together with the "group" field')
  }
  if (op.member === undefined) return Problem.at('/member', 'is required when the "group" field is set')
  if (op.cursor !== undefined)
    return Problem.at(
      '/cursor',
      'cannot be used with the "group" field, because the group resumes from its committed offsets',
    )
  if (op.partition !== undefined)
    return Problem.at('/partition', 'cannot be used with the "group" field, because the group assigns the partitions')
  if (op.keys !== undefined)
    return Problem.at(
      '/keys',
      'cannot be used with the "group" field. To filter the records of a group, use tags instead.',
    )
  if (op.replica !== undefined)
    return Problem.at(
      '/replica',
      'cannot be used with the "group" field, because group members read from partition leaders',
    )
  if (op.from !== undefined && !GROUP_START_POSITIONS.has(op.from)) {
    return Problem.at('/from', 'must be "earliest", "latest" or "none" when the "group" field is set')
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
  return Problem.at('/cursor', 'a "commit" message requires the "cursor" field or the "offsets" field')
}
