// Request and response schemas of the consumer group API. Partitions are identified by topic name and number. The core
// validates the bounds of timeouts and counts, and reports them in its errors.

import { z } from '@hono/zod-openapi'
import { limits } from '../../../core/foundation/base/index.ts'
import { ProblemSchema } from '../schemas/problem-schema.ts'
import { FetchedRecordSchema, OffsetResetListSchema } from '../schemas/records.ts'
import {
  ResponseCursorSchema,
  ResourceNameSchema,
  PartitionStartPositionSchema,
  StartPositionTextSchema,
} from '../schemas/text-patterns.ts'
import { PartitionNumberSchema, TopicNameSchema } from '../schemas/topics.ts'
import { GroupStartTimeSchema } from './start-time.ts'

const ESTIMATED_LAG_DESCRIPTION =
  'True if the lag is an upper bound, because there are too many unread records to count exactly. The lag then ' +
  'includes offsets without a readable record, such as transaction markers, expired or compacted records, and ' +
  'records that the tag filter excludes.'

const Offset = z.int().min(0).max(Number.MAX_SAFE_INTEGER)
const Tag = z.string().min(1).max(limits.TAG_BYTES_MAX)
export const MemberGenerationSchema = z
  .int()
  .min(0)
  .max(Number.MAX_SAFE_INTEGER)
  .describe(
    'Generation of the member. It changes when the assignment of the member changes or another process takes ' +
      'over the member name.',
  )
const Epoch = z
  .int()
  .min(0)
  .max(Number.MAX_SAFE_INTEGER)
  .describe('Epoch of the group. It increases when the members, subscriptions or topics change.')
const Metadata = z.string().describe('Application-defined text stored with the committed offset, at most 4 KiB.')

export const GroupNameSchema = z
  .string()
  .regex(/^(?:[A-Za-z0-9._-]|~[0-9A-F]{2}){1,249}$/, 'must be a name of 1 to 249 characters from A-Z a-z 0-9 . _ -')
  .refine(
    (name) => !name.includes('~') || name.length <= 249,
    'must have at most 249 characters, including its escapes',
  )
  .openapi({ example: 'billing' })
  .describe('Name of the consumer group. In the id of a Kafka group, `~XX` stands for a byte that a name cannot have.')

const MemberName = z.string().openapi({ example: 'worker-1' }).describe('Name of the group member.')

const TopicPartitionsInputSchema = z.strictObject({
  topic: z.string().describe('Name of the topic.'),
  partitions: z.array(PartitionNumberSchema).describe('Partition numbers within the topic.'),
})
const TopicPartitionsSchema = z
  .object({
    topic: TopicNameSchema,
    partitions: z.array(PartitionNumberSchema).describe('Partition numbers within the topic.'),
  })
  .openapi('TopicPartitions', { description: 'A set of partitions of one topic.' })
const AssignmentSchema = z.array(TopicPartitionsSchema)

const StartPositionSchema = z.enum(['earliest', 'latest', 'none'])
const Delivery = z.enum(['at-least-once', 'at-most-once'])
const Assignor = z.enum(['sticky', 'range', 'leader'])
const GroupState = z
  .enum(['empty', 'assigning', 'reconciling', 'stable'])
  .describe(
    'State of the group. `empty`: it has no members. `assigning`: it is waiting for the group leader to ' +
      'submit a partition assignment. `reconciling`: partitions are moving between members. `stable`: every ' +
      'member has its target assignment.',
  )
const MemberState = z
  .enum(['stable', 'revoking', 'waiting', 'away'])
  .describe(
    'State of the member. `stable`: it has its target assignment. `revoking`: it must release the partitions in ' +
      '`revoke`. `waiting`: other members must release partitions first. `away`: it is a static member that has left.',
  )

// --- Requests ---

export const GroupJoinRequestSchema = z.strictObject({
  topics: z.array(z.string()),
  from: StartPositionSchema.optional(),
  startAt: z.string().optional(),
  delivery: Delivery.optional(),
  tags: z.array(Tag).optional(),
  assignor: Assignor.optional(),
  sessionMs: z.int().optional(),
  pollMs: z.int().optional(),
  rebalanceMs: z.int().optional(),
  static: z.string().optional(),
  takeOver: z.boolean().optional(),
})

export const memberTimeoutFields = {
  sessionMs: boundedInt(
    limits.GROUP_SESSION_MS_MIN,
    limits.GROUP_SESSION_MS_MAX,
    limits.GROUP_SESSION_MS_DEFAULT,
  ).describe(
    'Session timeout in milliseconds. A member that sends no heartbeat, poll or commit for this long is removed.',
  ),
  pollMs: boundedInt(limits.GROUP_POLL_MS_MIN, limits.GROUP_POLL_MS_MAX, limits.GROUP_POLL_MS_DEFAULT).describe(
    'Maximum time between polls or commits, in milliseconds. A member that exceeds it is removed even if it ' +
      'sends heartbeats.',
  ),
  rebalanceMs: boundedInt(
    limits.GROUP_REBALANCE_MS_MIN,
    limits.GROUP_REBALANCE_MS_MAX,
    limits.GROUP_REBALANCE_MS_DEFAULT,
  ).describe(
    'Rebalance timeout in milliseconds. A member that has not released its revoked partitions within this time is ' +
      'removed.',
  ),
}

/** The join request as published in the OpenAPI document. Unlike `GroupJoinRequestSchema`, it includes all bounds. */
export const GroupJoinOpenApiSchema = z
  .strictObject({
    topics: z
      .array(TopicNameSchema)
      .min(1)
      .max(limits.GROUP_TOPICS_MAX)
      .describe(
        'Names of the topics to subscribe to. If a topic does not exist yet, its partitions are assigned after the ' +
          'topic is created.',
      ),
    from: StartPositionSchema.default('earliest').describe(
      'Start position for partitions without a committed offset. With `none`, reading such a partition fails ' +
        'with the error `no-position`. Must be the same for all members.',
    ),
    startAt: GroupStartTimeSchema,
    delivery: Delivery.default('at-least-once').describe(
      'Delivery guarantee. With `at-most-once`, the broker commits offsets before it sends the records. Must be ' +
        'the same for all members.',
    ),
    tags: z
      .array(Tag)
      .max(limits.BATCH_TAGS_MAX)
      .optional()
      .describe('Deliver only records that have at least one of these tags. Must be the same for all members.'),
    assignor: Assignor.default('sticky').describe(
      'Partition assignment strategy. With `leader`, one member computes the assignment. Must be the same for all ' +
        'members.',
    ),
    ...memberTimeoutFields,
    static: ResourceNameSchema.optional().describe(
      'Static membership id. A member that joins with the same id within the session timeout inherits the ' +
        'partitions without a rebalance.',
    ),
    takeOver: z
      .boolean()
      .default(false)
      .describe(
        'Set to true in the first join request after a consumer process starts. Any older process that still ' +
          'uses this member name then receives the error `fenced` with `replaced: true`. If false, the broker ' +
          'treats an identical join request as a retry by the same process.',
      ),
  })
  .openapi('GroupJoin', {
    description:
      'Request to join a consumer group. `from`, `delivery`, `tags` and `assignor` must be the same for all members.',
  })

export const GroupHeartbeatRequestSchema = z
  .strictObject({
    generation: MemberGenerationSchema.optional(),
    owned: z
      .array(TopicPartitionsInputSchema)
      .optional()
      .describe(
        'Partitions that the member is still processing. If a revoked partition is not listed, the broker can give ' +
          'it to its new owner.',
      ),
  })
  .openapi('GroupHeartbeat')

export const GroupRetryRequestSchema = z
  .strictObject({
    records: z
      .array(
        z.strictObject({
          topic: TopicNameSchema,
          partition: PartitionNumberSchema,
          offset: Offset.describe('Offset of the failed record.'),
        }),
      )
      .max(limits.GROUP_RETRIES_MAX)
      .describe('The records that failed.'),
    attemptsMax: z
      .int()
      .min(0)
      .max(limits.QUEUE_ATTEMPTS_MAX)
      .default(5)
      .describe(
        'Number of failures after which a record goes to the topic {group}.dead instead of {group}.retry. 0 means ' +
          'no limit.',
      ),
    delayMs: z
      .int()
      .min(0)
      .max(limits.QUEUE_DELAY_MS_MAX)
      .default(0)
      .describe(
        'Delay in milliseconds before a copy of the failed record is delivered to the retry topic. Use the same ' +
          'value if you repeat the request.',
      ),
    reason: z
      .string()
      .max(limits.QUEUE_REASON_CHARS_MAX)
      .optional()
      .describe(
        'Reason why processing failed. The broker copies the failed record and stores the reason in a header of the copy.',
      ),
  })
  .openapi('GroupRetry')

export const GroupRetryResponseSchema = z
  .object({
    records: z
      .array(
        z
          .object({
            topic: TopicNameSchema.describe('Topic that the record was copied to: {group}.retry or {group}.dead.'),
            attempts: z.int().min(1).describe('Number of times that the record has failed.'),
          })
          .nullable(),
      )
      .describe(
        'Result for each failed record, in request order. An entry is null if the record could not be copied because ' +
          'it no longer exists.',
      ),
  })
  .openapi('GroupRetried')

export const AssignmentPlanRequestSchema = z
  .strictObject({
    member: z
      .string()
      .describe('Name of the member that submits the partition assignment. This member must be the group leader.'),
    epoch: Epoch,
    plan: z
      .array(
        z.strictObject({
          member: z.string().describe('Name of the member.'),
          partitions: z.array(TopicPartitionsInputSchema).describe('Partitions to assign to the member, by topic.'),
        }),
      )
      .describe('The partitions assigned to each member.'),
  })
  .openapi('GroupPlan', {
    description:
      'A partition assignment. Every partition must be assigned exactly once, to a member that subscribes to its ' +
      'topic.',
  })

const OffsetCommitSchema = z.strictObject({
  topic: z.string().describe('Name of the topic.'),
  partition: PartitionNumberSchema,
  nextOffset: Offset.describe('Offset to commit, which is the offset of the next record to consume.'),
  metadata: Metadata.optional(),
})

const committerFields = {
  member: z.string().optional().describe('Name of the committing member. Required while the group has members.'),
  generation: MemberGenerationSchema.optional(),
}

export const OffsetCommitRequestSchema = z.strictObject({
  cursor: z.string().optional(),
  offsets: z.array(OffsetCommitSchema).optional(),
  ...committerFields,
})

export const OffsetCommitOpenApiSchema = z
  .union([
    z.strictObject({
      cursor: ResponseCursorSchema.describe('The offsets to commit, as a cursor from a fetch or poll response.'),
      ...committerFields,
    }),
    z.strictObject({
      offsets: z
        .array(OffsetCommitSchema)
        .max(limits.COMMIT_OFFSETS_MAX)
        .describe('Offsets to commit, one per partition.'),
      ...committerFields,
    }),
  ])
  .openapi('GroupOffsetsPut')

/** An offset that is committed as part of a transaction. */
const TransactionalOffsetSchema = OffsetCommitSchema.extend({
  from: Offset.optional().describe(
    'First offset that the transaction consumed. Must not exceed `nextOffset`. The request fails if another ' +
      'consumer has committed an offset higher than `from`. When the transaction commits, all records before ' +
      '`from` also count as consumed.',
  ),
})

export const TransactionOffsetsRequestSchema = OffsetCommitRequestSchema.extend({
  group: GroupNameSchema,
  offsets: z.array(TransactionalOffsetSchema).optional(),
})

export const TransactionOffsetsOpenApiSchema = z
  .union([
    z.strictObject({
      group: GroupNameSchema,
      cursor: ResponseCursorSchema.describe(
        'Cursor from the poll that returned the consumed records. The request fails if another consumer has ' +
          'committed an offset after the start position of that poll.',
      ),
      ...committerFields,
    }),
    z.strictObject({
      group: GroupNameSchema,
      offsets: z
        .array(TransactionalOffsetSchema)
        .max(limits.COMMIT_OFFSETS_MAX)
        .describe('Offsets to commit, one per partition.'),
      ...committerFields,
    }),
  ])
  .openapi('TransactionOffsets')

export const OffsetsDeletedSchema = z
  .object({
    group: GroupNameSchema,
    topic: TopicNameSchema,
    partition: PartitionNumberSchema.optional().describe(
      'Partition whose offset was deleted. Present only if the request named one.',
    ),
    count: z.int().describe('Number of partitions whose committed offset was deleted.'),
  })
  .openapi('GroupOffsetsDeleted')

export type OffsetsDeletedView = z.output<typeof OffsetsDeletedSchema>

const DryRun = z.boolean().optional().describe('If true, report the result without changing anything.')

const CreateGroup = z
  .boolean()
  .optional()
  .describe('Create the group if it does not exist. A new group requires `topic`.')

export const OffsetResetRequestSchema = z.strictObject({
  to: z.union([z.string(), Offset]),
  topic: z.string().optional(),
  partition: PartitionNumberSchema.optional(),
  dryRun: DryRun,
  create: CreateGroup,
})

export const OffsetResetOpenApiSchema = z
  .union([
    z.strictObject({
      to: StartPositionTextSchema.describe(
        'New position: `earliest`, `latest`, a negative count such as `-10` (the last 10 records of each ' +
          'partition), or a time such as `@-1h` (one hour ago) or `@2026-12-24T08:00:00Z`.',
      ),
      topic: z
        .string()
        .optional()
        .describe(
          'Reset only this topic. By default, resets all topics that the group subscribes to or has offsets for.',
        ),
      dryRun: DryRun,
      create: CreateGroup,
    }),
    z.strictObject({
      to: z
        .union([PartitionStartPositionSchema, Offset])
        .describe(
          'New position: an offset, `earliest`, `latest`, a negative count such as `-10` (the last 10 records), or ' +
            'a time such as `@-1h` (one hour ago) or `@2026-12-24T08:00:00Z`.',
        ),
      topic: z.string().describe('Topic of the partition to reset.'),
      partition: PartitionNumberSchema.describe('Reset only this partition of `topic`.'),
      dryRun: DryRun,
      create: CreateGroup,
    }),
  ])
  .openapi('GroupReset')

// --- Responses ---

const AssignmentPlanInputSchema = z
  .object({
    epoch: Epoch,
    members: z
      .array(
        z.object({
          member: MemberName,
          topics: z.array(TopicNameSchema).describe('Topics that the member subscribes to.'),
        }),
      )
      .describe('The current members of the group.'),
    partitions: AssignmentSchema.describe('The partitions to assign, by topic.'),
  })
  .openapi('PlanRequest', {
    description:
      'The data needed to compute a partition assignment. The group leader receives it when the group needs ' +
      'a new assignment, and submits the result with `PUT /v1/groups/{group}/plan`.',
  })

export const GroupMembershipSchema = z
  .object({
    generation: MemberGenerationSchema,
    state: MemberState,
    assignment: AssignmentSchema.describe('Partitions assigned to the member, excluding those being revoked.'),
    revoke: AssignmentSchema.optional().describe(
      'Partitions that the member must release. The member can still commit offsets for these partitions until ' +
        'it releases them.',
    ),
    leader: MemberName.nullable().describe(
      'Name of the member that computes the assignment if `assignor` is `leader`. Otherwise null.',
    ),
    heartbeatMs: z
      .int()
      .describe(
        'Recommended interval between heartbeats or polls, in milliseconds. A waiting poll or heartbeat keeps the ' +
          'session alive.',
      ),
    plan: AssignmentPlanInputSchema.optional(),
  })
  .openapi('GroupMembership')

export const TopicIdsSchema = z
  .record(z.string(), z.string())
  .openapi({ example: { orders: 'k3v7q2m4x6a5b2c7d4ef' } })
  .describe(
    'The id of each topic, by name. To commit only some of the records, keep only the entries of their partitions in the cursor, ' +
      'and lower their offsets and counts. Unlike `offsets`, such a cursor cannot apply to a topic that was created again, or to ' +
      'records that were written after a data loss.',
  )

export const GroupPollResponseSchema = z
  .object({
    state: MemberState,
    generation: MemberGenerationSchema,
    records: z.array(FetchedRecordSchema).describe('Records from the partitions assigned to the member.'),
    cursor: z
      .string()
      .describe(
        'Cursor that points past the returned records. After you process the records, pass the cursor as ' +
          '`commit` in the next poll. Empty if there is nothing to commit.',
      ),
    caughtUp: z.boolean().describe('True if the response reaches the end of every assigned partition.'),
    partitions: z
      .array(
        z.object({
          topic: TopicNameSchema,
          partition: PartitionNumberSchema,
          nextOffset: Offset.describe('Offset of the next record to read.'),
          highWatermark: Offset.describe('Offset after the last committed record of the partition.'),
          logStartOffset: Offset.describe('Offset of the oldest retained record.'),
          problem: ProblemSchema.optional(),
        }),
      )
      .describe(
        'Position in each partition that was read. Empty if the state or assignment of the member has just changed.',
      ),
    resets: OffsetResetListSchema.optional(),
    topicIds: TopicIdsSchema.optional(),
    plan: AssignmentPlanInputSchema.optional(),
  })
  .openapi('GroupPolled')

const GroupStatsSchema = z
  .object({
    topics: z.int().describe('Number of topics for which the group has committed offsets.'),
    lagRecords: z
      .int()
      .describe('Total number of records that the group has yet to read, including partitions without a commit.'),
    isEstimate: z.boolean().describe(ESTIMATED_LAG_DESCRIPTION),
    lagMs: z
      .int()
      .nullable()
      .describe(
        'Age of the oldest unconsumed record, in milliseconds. 0 if the group has no lag, null if the age is ' +
          'unknown.',
      ),
    coordinator: z.int().describe('Id of the broker that coordinates the group.'),
  })
  .openapi('GroupStats')
  .describe('Lag of a consumer group. Included with `stats=true`.')

/** Sort orders of the group list. `name` is ascending, and `lag` is descending. */
export const GROUP_SORT_ORDERS = ['name', 'lag'] as const

export const GroupListSchema = z
  .object({
    groups: z
      .array(
        z.object({
          group: GroupNameSchema,
          state: GroupState,
          members: z.int().describe('Number of members.'),
          stats: GroupStatsSchema.optional(),
        }),
      )
      .describe('The groups on this page.'),
    after: z
      .string()
      .nullable()
      .describe('Pagination token to pass as `after` for the next page. Null on the last page.'),
  })
  .openapi('GroupList')

const GroupMemberSchema = z
  .object({
    member: MemberName,
    state: MemberState,
    generation: MemberGenerationSchema,
    topics: z.array(TopicNameSchema).describe('Topics that the member subscribes to.'),
    assignment: AssignmentSchema.describe('Partitions assigned to the member, excluding those being revoked.'),
    revoke: AssignmentSchema.describe('Partitions that the member must release.'),
    target: AssignmentSchema.describe('Partitions that the member will have when the rebalance completes.'),
    static: GroupNameSchema.nullable().describe('Static membership id. Null if the member is not static.'),
    sessionMs: z.int().describe('Session timeout of the member, in milliseconds.'),
    pollMs: z.int().describe('Maximum time between polls or commits, in milliseconds.'),
    rebalanceMs: z.int().describe('Time that the member has to release revoked partitions, in milliseconds.'),
    joinedAt: z.iso.datetime().describe('Time when the member joined.'),
  })
  .openapi('GroupMember')

const Time = z.iso.datetime()

const GroupPartitionSchema = z
  .object({
    topic: TopicNameSchema,
    partition: PartitionNumberSchema,
    member: MemberName.nullable().describe(
      'Name of the member that the partition is assigned to. Null if it is unassigned.',
    ),
    nextOffset: Offset.nullable().describe(
      'Committed offset, which is the offset of the next record to consume. Null if the group has never committed ' +
        'one.',
    ),
    waitingFor: PartitionNumberSchema.optional().describe(
      'A partition that the group must finish before it reads this one. Present only after the topic was resized.',
    ),
    lag: Offset.nullable().describe(
      'Number of records that the group has yet to read. If the group has no committed offset, the count starts at ' +
        'the first record. Null if the number is unknown.',
    ),
    isEstimate: z.boolean().describe(ESTIMATED_LAG_DESCRIPTION),
    highWatermark: Offset.nullable().describe(
      'Offset after the last committed record of the partition. Null if it is currently unknown.',
    ),
    logStartOffset: Offset.nullable().describe(
      'Offset of the oldest retained record. Null if it is currently unknown.',
    ),
    committedAt: Time.nullable().describe('Time of the last commit. Null if there has been none.'),
    metadata: Metadata.nullable(),
    pending: z
      .object({
        nextOffset: Offset.describe('Offset that is committed if the transaction commits.'),
        producerId: z.int().describe('Producer id of the transaction.'),
        producerEpoch: z.int().describe('Producer epoch of the transaction.'),
        heldAt: Time.describe('Time when the offset was added to the transaction.'),
      })
      .nullable()
      .describe(
        'Offset that an open transaction will commit. Other consumers cannot read the partition for this group ' +
          'until the transaction ends. Null if there is none.',
      ),
  })
  .openapi('GroupPartition')

export const GroupSchema = z
  .object({
    group: GroupNameSchema,
    state: GroupState,
    epoch: Epoch,
    from: StartPositionSchema.describe('Start position for partitions without a committed offset.'),
    delivery: Delivery.describe('Delivery guarantee of the group.'),
    tags: z
      .array(Tag)
      .describe('The group receives only records with at least one of these tags. Empty if there is no filter.'),
    assignor: Assignor.describe('Partition assignment strategy of the group.'),
    leader: MemberName.nullable().describe(
      'Name of the member that computes the assignment if `assignor` is `leader`. Otherwise null.',
    ),
    emptySince: Time.nullable().describe('Time when the last member left. Null while the group has members.'),
    members: z.array(GroupMemberSchema).describe('The current members of the group.'),
    partitions: z
      .array(GroupPartitionSchema)
      .describe(
        'All partitions that belong to a subscribed topic, are assigned to a member, or have a committed offset.',
      ),
    kafka: z
      .object({
        protocolType: z.string().describe('Kind of application, such as `consumer` or `connect`.'),
        protocol: z.string().nullable().describe('Assignment strategy that the members have chosen, if any.'),
        generation: z.int().describe('Generation of the group.'),
      })
      .optional()
      .describe('Present while the members are Kafka clients. They ignore `from`, `delivery`, `tags` and `assignor`.'),
    lost: z
      .int()
      .min(0)
      .optional()
      .describe('Total number of offsets that were deleted before the group read them. Absent if there are none.'),
    losses: z
      .array(
        z.object({
          at: Time.describe('Time when the loss was noticed.'),
          topic: TopicNameSchema,
          partition: PartitionNumberSchema,
          from: z.int().min(0).describe('First lost offset.'),
          until: z.int().min(0).describe('Offset after the last lost one.'),
        }),
      )
      .optional()
      .describe('The latest of these losses, oldest first.'),
  })
  .openapi('Group')

export const GroupOffsetsSchema = z
  .object({
    group: GroupNameSchema,
    offsets: z.array(GroupPartitionSchema).describe('Partitions that have a committed or pending offset.'),
    cursor: z
      .string()
      .describe('The committed offsets as a cursor. Use it to fetch from these offsets or to commit them again later.'),
  })
  .openapi('GroupOffsets')

export const OffsetCommitResponseSchema = z
  .object({ group: GroupNameSchema, count: z.int().describe('Number of offsets in the commit.') })
  .openapi('GroupCommitted')

export const OffsetResetResponseSchema = z
  .object({
    group: GroupNameSchema,
    dryRun: z.boolean().describe('True if this was a dry run and no offsets were changed.'),
    offsets: z
      .array(
        z.object({
          topic: TopicNameSchema,
          partition: PartitionNumberSchema,
          before: Offset.nullable().describe('Committed offset before the reset. Null if there was none.'),
          nextOffset: Offset.describe('Committed offset after the reset.'),
        }),
      )
      .describe('The previous and the new offset of each partition.'),
    warnings: z
      .array(z.string())
      .optional()
      .describe('One for each topic with `protected=data` and `keep` in which the reset skips unread records.'),
  })
  .openapi('GroupResetDone')

export const GroupDeletedSchema = z.object({ group: GroupNameSchema }).openapi('GroupDeleted')
export const LeaveGroupResponseSchema = z.object({ group: GroupNameSchema, member: MemberName }).openapi('GroupLeft')
export const AssignmentPlanResponseSchema = z.object({ group: GroupNameSchema, epoch: Epoch }).openapi('GroupPlanned')

export type AssignmentView = z.output<typeof AssignmentSchema>
export type GroupMembershipView = z.output<typeof GroupMembershipSchema>
export type GroupListView = z.output<typeof GroupListSchema>
export type GroupPartitionView = z.output<typeof GroupPartitionSchema>
export type GroupDetailsView = z.output<typeof GroupSchema>
export type GroupOffsetResetView = z.output<typeof OffsetResetResponseSchema>
export type AssignmentPlanInputView = z.output<typeof AssignmentPlanInputSchema>

function boundedInt(min: number, max: number, fallback: number): z.ZodDefault<z.ZodInt> {
  return z.int().min(min).max(max).default(fallback)
}
