// Request and response schemas of the replica and broker operations.

import { z } from '@hono/zod-openapi'

const Replicas = z.array(z.int())

export const ReassignRequestSchema = z
  .strictObject({
    replicas: z
      .array(z.int().min(1).max(1_000_000))
      .min(1)
      .max(7)
      .openapi({ uniqueItems: true })
      .describe('Ids of the brokers that should have the replicas. The first is the preferred leader.'),
  })
  .openapi('ReassignRequest')

export const MoveLeaderRequestSchema = z
  .strictObject({
    broker: z.int().min(1).max(1_000_000).describe('Id of the new leader. Its replica must be in sync.'),
  })
  .openapi('MoveLeaderRequest')

export const RecoverPartitionRequestSchema = z
  .strictObject({
    broker: z
      .int()
      .min(1)
      .max(1_000_000)
      .describe('Id of the broker whose replica becomes the leader. Records missing from that replica are lost.'),
    acceptDataLoss: z.literal(true).describe('Must be true, to confirm that acknowledged records may be lost.'),
  })
  .openapi('RecoverRequest')

export const DrainBrokerRequestSchema = z
  .strictObject({
    replicas: z
      .boolean()
      .optional()
      .describe('If true, also move the replicas of the broker to other brokers. By default, only leadership moves.'),
  })
  .openapi('DrainRequest')

export const BalanceRequestSchema = z
  .strictObject({
    what: z
      .enum(['leaders', 'replicas'])
      .default('leaders')
      .optional()
      .describe(
        'What to balance. `leaders` returns leadership to the preferred replicas. `replicas` moves data from the ' +
          'brokers with the most replicas to those with the fewest.',
      ),
    dryRun: z.boolean().optional().describe('If true, report the result without changing anything.'),
  })
  .openapi('BalanceRequest')

export const PartitionReplicasSchema = z
  .object({
    topic: z.string().describe('Name of the topic.'),
    partition: z.int().describe('Partition number, starting at 0.'),
    leader: z.int().nullable().describe('Id of the broker that leads the partition. Null if there is no leader.'),
    replicas: Replicas.describe('Ids of the brokers assigned to the partition. The first is the preferred leader.'),
    adding: Replicas.describe('Ids of the brokers whose new replicas are still catching up.'),
    removing: Replicas.describe(
      'Ids of the brokers whose replicas will be removed once all other replicas are in sync.',
    ),
    isr: Replicas.describe('In-sync replicas: ids of the brokers that have every committed record.'),
  })
  .openapi('PartitionReplicas')

export const RecoveredPartitionSchema = PartitionReplicasSchema.extend({
  resumedAt: z
    .int()
    .nullable()
    .describe(
      'Offset at which the new leader continues. Records that other replicas had from this offset onward are lost. ' +
        'Null if the new leader has not reported it yet.',
    ),
  lostFrom: z
    .int()
    .nullable()
    .describe('The earlier name of `resumedAt`. The `lostFrom` of a topic description corresponds to `uncertainFrom`.'),
  uncertainFrom: z
    .int()
    .optional()
    .describe(
      'Set if the new leader did not know that its records from this offset up to `resumedAt` were committed. They ' +
        'may stand in the place of other records that were acknowledged.',
    ),
}).openapi('Recovered')

const Bytes = z.int().min(0).nullable()

export const ReassignmentListSchema = z
  .object({
    reassignments: z
      .array(
        PartitionReplicasSchema.extend({
          bytes: Bytes.describe(
            'Total number of bytes to copy to the new replicas. Null if the leader did not respond.',
          ),
          bytesToGo: Bytes.describe('Number of bytes that remain to be copied. Null if the leader did not respond.'),
        }),
      )
      .describe('The partitions whose replicas are being moved or added.'),
  })
  .openapi('Reassignments')

export const BalanceResultSchema = z
  .object({
    moves: z
      .array(
        z.object({
          topic: z.string().describe('Name of the topic.'),
          partition: z.int().describe('Partition number, starting at 0.'),
          from: z
            .int()
            .nullable()
            .describe(
              'Id of the broker that gives up the leadership or replica. Null if the move has no source broker.',
            ),
          to: z.int().describe('Id of the broker that receives the leadership or replica.'),
        }),
      )
      .describe('List of moves. Each transfers a replica or the leadership of a partition to another broker.'),
    left: z
      .int()
      .describe(
        'Number of moves that have not been started yet. Each request starts only a limited number of moves. ' +
          'Repeat the request until no moves remain.',
      ),
    dryRun: z.boolean().describe('True if this was a dry run and nothing was moved.'),
  })
  .openapi('Balance')

const BrokerProcessSchema = z
  .object({
    version: z.string().describe('Naru version of the broker.'),
    startedAt: z.iso.datetime().describe('Time when the broker process started.'),
    memoryBytes: z.int().nullable().describe('Resident memory of the process in bytes.'),
    openDescriptors: z.int().nullable().describe('Number of open file descriptors.'),
    descriptorsMax: z.int().nullable().describe('Limit on open file descriptors.'),
    disk: z
      .object({
        state: z
          .enum(['ok', 'low', 'refusing'])
          .describe('State of the disk. `low`: free space is running out. `refusing`: the broker rejects writes.'),
        freeBytes: z.int().describe('Free disk space in bytes.'),
        totalBytes: z.int().describe('Total disk space in bytes.'),
        refuseBelowBytes: z.int().describe('The broker rejects writes when free space falls below this many bytes.'),
      })
      .describe('Space on the volume of the data directory.'),
  })
  .openapi('BrokerProcess', {
    description: 'Resource usage of a broker process. A value is null if the platform does not report it.',
  })

export const BrokerDetailsSchema = z
  .object({
    id: z.int().describe('Node id of the broker.'),
    state: z
      .enum(['live', 'fenced'])
      .describe(
        'State of the broker. A `fenced` broker is unreachable, starting or stopping, and leads no partitions.',
      ),
    address: z.string().describe('URL of the broker. Empty for a standalone broker.'),
    rack: z.string().nullable().describe('Rack of the broker. Null if it has none.'),
    drains: z
      .enum(['none', 'leaders', 'replicas'])
      .describe('Drain mode: `none`, `leaders` if only leadership moves away, or `replicas` if data moves too.'),
    leads: z.int().describe('Number of partitions that the broker leads.'),
    replicas: z
      .int()
      .describe('Number of replicas assigned to the broker, including those that are still being copied.'),
    moving: z
      .int()
      .describe('Number of replicas that will be removed from the broker once their replacements are in sync.'),
    process: BrokerProcessSchema.nullable()
      .optional()
      .describe('Resource usage reported by the broker. Null if it did not respond.'),
  })
  .openapi('Broker')

export const ReplaceBrokerRequestSchema = z
  .strictObject({
    acceptDataLoss: z
      .boolean()
      .optional()
      .describe('Proceed even if the broker held the last up-to-date replica of a partition. Defaults to false.'),
  })
  .openapi('ReplaceRequest', { example: { acceptDataLoss: false } })

/** Maximum number of partitions that the response to the removal of a broker lists. */
export const DISCARDED_PARTITIONS_MAX = 1_000

const DiscardedSchema = z.object({
  discarded: z
    .array(
      z.object({
        topic: z.string().describe('Name of the topic.'),
        partition: z.int().describe('Partition number, starting at 0.'),
        leader: z
          .int()
          .nullable()
          .describe(
            'Id of the new leader. Null if the partition is offline until an out-of-sync replica is recovered.',
          ),
        resumedAt: z
          .int()
          .nullable()
          .describe(
            'Offset at which the partition resumed. Records from this offset onward are lost. Null if unknown.',
          ),
      }),
    )
    .optional()
    .describe(
      `Up to ${DISCARDED_PARTITIONS_MAX} partitions whose last up-to-date replica this request discarded. Absent if ` +
        'the broker had no such replica.',
    ),
  discardedCount: z.int().optional().describe('Number of such partitions, including those that are not listed.'),
})

export const ReplacedBrokerSchema = z
  .object({
    broker: z
      .int()
      .describe('ID of the replaced broker. A broker with an empty data directory can now join with this ID.'),
    ...DiscardedSchema.shape,
  })
  .openapi('Replaced', { example: { broker: 1 } })

export type ReplacedBrokerView = z.output<typeof ReplacedBrokerSchema>

export const BrokerRemovalSchema = z
  .object({
    broker: z.int().describe('Id of the broker that is being removed.'),
    left: z
      .int()
      .describe(
        'Number of partitions whose metadata still lists the broker. Repeat the removal request until this number is 0.',
      ),
    ...DiscardedSchema.shape,
  })
  .openapi('Forgotten')

export type PartitionReplicasView = z.output<typeof PartitionReplicasSchema>
export type RecoveredPartitionView = z.output<typeof RecoveredPartitionSchema>
export type ReassignmentsView = z.output<typeof ReassignmentListSchema>
export type BalanceResultView = z.output<typeof BalanceResultSchema>
export type BrokerView = z.output<typeof BrokerDetailsSchema>
export type DiscardedView = z.output<typeof DiscardedSchema>
export type BrokerRemovalView = z.output<typeof BrokerRemovalSchema>
