// Request and response schemas of the backup and restore operations.

import { z } from '@hono/zod-openapi'

export const BackupIdSchema = z
  .string()
  .regex(/^[A-Za-z0-9-]{1,64}$/, { error: 'expected 1 to 64 letters, digits or hyphens' })
export const TopicIdSchema = z.string().regex(/^[a-z2-7]{20}$/, { error: 'expected a topic id of 20 characters' })
export const BatchesSchema = z.string().openapi({ type: 'string', format: 'binary' })

const backup = BackupIdSchema.describe('A unique id that the client chooses for this run of the backup.')
const settings = z.record(z.string(), z.union([z.number(), z.string()]))

export const BackupCutRequestSchema = z.strictObject({ backup }).openapi('BackupCutRequest')

const PartitionCutSchema = z.object({
  partition: z.int().describe('Partition number.'),
  leaderEpoch: z.int().describe('Leader epoch at the time of the cut.'),
  startOffset: z.int().describe('Offset of the first record.'),
  stableOffset: z
    .int()
    .describe(
      'First offset of the oldest open transaction, or `endOffset`. A later cut has the same records below this offset.',
    ),
  endOffset: z.int().describe('Offset after the last record of the cut.'),
  compactedOffset: z.int().describe('Compaction has processed the records below this offset.'),
  bytes: z.int().describe('Estimated size of the records, in bytes.'),
})

const TopicCutSchema = z.object({
  id: z.string().describe('Topic id.'),
  name: z.string().describe('Topic name.'),
  partitionCount: z.int().describe('Number of partitions, including removed ones.'),
  replicationFactor: z.int().describe('Requested number of replicas.'),
  config: settings.describe('The settings that the topic sets explicitly.'),
  createdAt: z.int().describe('Creation time of the topic, in Unix milliseconds.'),
  removed: z.array(z.int()).describe('Numbers of the removed partitions.'),
  retiring: z
    .array(
      z.object({
        partition: z.int().describe('Partition number.'),
        retiredAt: z.int().describe('Time when the partition stopped accepting records, in Unix milliseconds.'),
        removeAt: z.int().describe('Time when the partition will be removed, in Unix milliseconds.'),
      }),
    )
    .describe('The partitions that are being retired.'),
  partitions: z.array(PartitionCutSchema).describe('The offset range of each partition.'),
})

export const BackupCutSchema = z
  .object({
    clusterId: z.string().describe('Id of the cluster.'),
    createdAt: z.int().describe('Time of the cut, in Unix milliseconds.'),
    featureLevel: z.int().describe('Feature level of the cluster.'),
    nextEpoch: z.int().describe('All leader epochs of the cut are below this value.'),
    topicDefaults: settings.describe("The topic settings in the broker's `--topic-defaults`."),
    metadata: z.array(z.string()).describe('Opaque records of the other metadata, such as API keys and secrets.'),
    topics: z.array(TopicCutSchema).describe('All topics, and the internal topics of groups, queues and schedules.'),
  })
  .openapi('BackupCut')

export const BackupLeaseRequestSchema = z
  .strictObject({ backup, release: z.boolean().optional().describe('If true, ends the lease instead of renewing it.') })
  .openapi('BackupLeaseRequest')

export const RestoreStepSchema = z
  .strictObject({
    backup: BackupIdSchema.describe('The id of the backup. An interrupted restore continues only with the same id.'),
    topics: z
      .array(z.record(z.string(), z.unknown()))
      .max(100)
      .optional()
      .describe(
        'Topics to create. Each is a topic of the cut, with `begins` (the first offset of each partition), ' +
          "`defaults` (the cut's `topicDefaults`) and the cut's `nextEpoch`.",
      ),
    metadata: z.array(z.string()).max(1_000).optional().describe("Records from the cut's `metadata`."),
    finish: z.array(TopicIdSchema).max(1_000).optional().describe('Ids of the complete topics to open for writes.'),
  })
  .openapi('RestoreStep')

export const RestoreStepResultSchema = z
  .object({ warnings: z.array(z.string()).describe('The settings that this cluster could not keep.') })
  .openapi('RestoreStepResult')

export type RestoreStepResultView = z.infer<typeof RestoreStepResultSchema>

export const RestoreAppendResultSchema = z
  .object({
    endOffset: z.int().nullable().describe('Offset at which the next batch must start. Null if no batches are needed.'),
  })
  .openapi('RestoreAppendResult')

export type RestoreAppendResultView = z.infer<typeof RestoreAppendResultSchema>
