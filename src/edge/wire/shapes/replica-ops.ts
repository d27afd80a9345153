// What operators ask of replicas and brokers, and how it is answered.

import { z } from '@hono/zod-openapi'

const Replicas = z.array(z.int())

export const ReassignRequestShape = z
  .strictObject({
    replicas: z.array(z.int().min(1).max(1_000_000)).min(1).max(7).describe('Brokers, the one that is to lead first.'),
  })
  .openapi('ReassignRequest')

export const MoveLeaderRequestShape = z
  .strictObject({ broker: z.int().min(1).max(1_000_000).describe('One whose replica is in sync.') })
  .openapi('MoveLeaderRequest')

export const RecoverRequestShape = z
  .strictObject({
    broker: z.int().min(1).max(1_000_000).describe('Its replica leads from now on, and what it lacks is lost.'),
    acceptDataLoss: z.literal(true),
  })
  .openapi('RecoverRequest')

export const DrainRequestShape = z
  .strictObject({ replicas: z.boolean().optional().describe('Its data moves to other brokers, too.') })
  .openapi('DrainRequest')

export const BalanceRequestShape = z
  .strictObject({
    what: z
      .enum(['leaders', 'replicas'])
      .default('leaders')
      .optional()
      .describe('`replicas` moves data from the brokers that hold most to those that hold least.'),
    dryRun: z.boolean().optional().describe('Only say what would be moved.'),
  })
  .openapi('BalanceRequest')

export const PartitionReplicasShape = z
  .object({
    topic: z.string(),
    partition: z.int(),
    leader: z.int().nullable(),
    replicas: Replicas,
    adding: Replicas.describe('Of these, the ones that do not have all data yet.'),
    removing: Replicas.describe('Of these, the ones that go as soon as all others are in sync.'),
    isr: Replicas,
  })
  .openapi('PartitionReplicas')

export const RecoveredShape = PartitionReplicasShape.extend({
  lostFrom: z
    .int()
    .nullable()
    .describe('Where the new leader goes on: what others had from there is lost. Null: it has not said.'),
}).openapi('Recovered')

const Bytes = z.int().min(0).nullable()

export const ReassignmentsShape = z
  .object({
    reassignments: z.array(
      PartitionReplicasShape.extend({
        bytes: Bytes.describe('What the new replicas are to have, all together. Null: its leader does not answer.'),
        bytesToGo: Bytes.describe('What they do not have yet.'),
      }),
    ),
  })
  .openapi('Reassignments')

export const BalanceShape = z
  .object({
    moves: z.array(z.object({ topic: z.string(), partition: z.int(), from: z.int().nullable(), to: z.int() })),
    left: z.int().describe('More than one request moves: ask again.'),
    dryRun: z.boolean(),
  })
  .openapi('Balance')

const ProcessShape = z
  .object({
    version: z.string(),
    startedAt: z.iso.datetime(),
    memoryBytes: z.int().nullable(),
    openDescriptors: z.int().nullable(),
    descriptorsMax: z.int().nullable(),
    disk: z.object({
      state: z.enum(['ok', 'low', 'refusing']).describe('Refusing: no new records are taken.'),
      freeBytes: z.int(),
      totalBytes: z.int(),
      refuseBelowBytes: z.int().describe('Free bytes below which no new records are taken.'),
    }),
  })
  .openapi('BrokerProcess', { description: 'Null: the platform does not tell.' })

export const BrokerShape = z
  .object({
    id: z.int(),
    state: z.enum(['live', 'fenced']),
    address: z.string(),
    rack: z.string().nullable(),
    drains: z.enum(['none', 'leaders', 'replicas']).describe('What an operator has taken, or takes, from it.'),
    leads: z.int().describe('Partitions it leads.'),
    replicas: z.int().describe('Partitions it holds, or is to.'),
    moving: z.int().describe('Of these, the ones that go as soon as others have their data.'),
    process: ProcessShape.nullable().optional().describe('As it tells itself. Null: it does not answer.'),
  })
  .openapi('Broker')

export const ReplaceRequestShape = z
  .strictObject({
    acceptDataLoss: z
      .boolean()
      .optional()
      .describe('Proceed even if the broker held the last up-to-date replica of a partition. Defaults to false.'),
  })
  .openapi('ReplaceRequest', { example: { acceptDataLoss: false } })

export const ReplacedShape = z
  .object({ broker: z.int().describe('The broker ID under which an empty data directory can now join.') })
  .openapi('Replaced', { example: { broker: 1 } })

export type ReplacedView = z.output<typeof ReplacedShape>

export const ForgottenShape = z
  .object({ broker: z.int(), left: z.int().describe('Partitions that still name it: ask again.') })
  .openapi('Forgotten')

export type PartitionReplicasView = z.output<typeof PartitionReplicasShape>
export type RecoveredView = z.output<typeof RecoveredShape>
export type ReassignmentsView = z.output<typeof ReassignmentsShape>
export type BalanceView = z.output<typeof BalanceShape>
export type BrokerView = z.output<typeof BrokerShape>
export type ForgottenView = z.output<typeof ForgottenShape>
