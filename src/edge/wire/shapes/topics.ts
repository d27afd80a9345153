// Topics as clients see them: the bodies that they send, and the views that they get. Names, bounds and texts of settings come from the
// table of core/cluster.

import { z } from '@hono/zod-openapi'
import { limits } from '../../../core/base/index.ts'
import type { PartitionStatus, TopicRoute } from '../../../core/broker/index.ts'
import {
  type ClusterImage,
  healthOf,
  type PartitionImage,
  TOPIC_CONFIG_KEYS,
  TOPIC_SETTINGS,
  type TopicConfigKey,
  type TopicImage,
} from '../../../core/cluster/index.ts'
import { NameText } from './text-patterns.ts'

export { TOPIC_CONFIG_KEYS }

export const TopicName = NameText.openapi({ example: 'orders' })

export const PartitionNumber = z.int().min(0).max(Number.MAX_SAFE_INTEGER)
const OffsetShape = z.int().min(0).max(Number.MAX_SAFE_INTEGER)
const count = z.int().min(1).max(limits.PARTITIONS_PER_TOPIC_MAX)

/** Values are checked by the core, all at once, and refused with what each may be. */
const GivenConfig = z.record(z.string(), z.unknown())

export const TopicCreate = z.strictObject({
  partitions: z.int().optional(),
  replicationFactor: z.int().optional(),
  config: GivenConfig.optional(),
})

export const TopicAlter = z
  .strictObject({ config: GivenConfig.optional(), replicationFactor: z.int().optional() })
  .refine((given) => Object.keys(given).length > 0, { error: 'config or replicationFactor is required' })
export const PartitionsAdd = z.strictObject({ count: z.int() })
export const TopicTrim = z
  .strictObject({ partition: PartitionNumber, beforeOffset: OffsetShape })
  .openapi('TopicTrim', { description: 'Records of the partition below `beforeOffset` go; whole segments are freed.' })

export const PartitionRetire = z
  .strictObject({
    afterMs: z.int().min(0).max(limits.PARTITION_RETIRE_MS_MAX).describe('How long it can still be read.'),
  })
  .openapi('PartitionRetire')

// --- as documented: the same bodies with every setting spelled out -------------------------------------------------------

const TopicConfigShape = z
  .strictObject(settingShapes((shape) => shape.optional()))
  .openapi('TopicConfigPatch', { description: 'What is given for this topic; the rest are the defaults.' })

export const PartitionsAddShape = z.strictObject({ count }).openapi('PartitionsAdd')

export const TopicCreateShape = z
  .strictObject({
    partitions: count.optional(),
    replicationFactor: z.int().min(1).max(7).optional(),
    config: TopicConfigShape.optional(),
  })
  .openapi('TopicCreate')

export const TopicAlterShape = z
  .strictObject({
    config: z
      .strictObject(settingShapes((shape) => shape.nullable().optional()))
      .optional()
      .openapi('TopicConfigChange', {
        description: 'Merged into what the topic has; null takes a value back to the default.',
      }),
    replicationFactor: z
      .int()
      .min(1)
      .max(7)
      .optional()
      .describe('More replicas catch up first, in the background; of too many, those that are not in sync go first.'),
  })
  .openapi('TopicAlter', { minProperties: 1 })

function settingShapes(wrap: (shape: z.ZodType) => z.ZodType): Record<TopicConfigKey, z.ZodType> {
  const shapes = TOPIC_CONFIG_KEYS.map((key) => [key, wrap(settingShape(key))] as const)
  return Object.fromEntries(shapes) as Record<TopicConfigKey, z.ZodType>
}

function settingShape(key: TopicConfigKey): z.ZodType {
  const setting = TOPIC_SETTINGS[key]
  const description = setting.about
  if (setting.kind === 'choice') {
    return z.enum(setting.choices as [string, ...string[]]).openapi({ description, default: setting.default })
  }
  const { min, max, orNone } = setting
  const within = z.int().min(min).max(max)
  // -1 stands for none.
  const shape = orNone && min > 0 ? z.union([z.literal(-1), within]) : orNone ? z.int().min(-1).max(max) : within
  return shape.openapi({ description, default: setting.default })
}

/** Null where another broker leads the partition: only the leader knows its offsets. */
const Known = OffsetShape.nullable()

export const PartitionShape = z
  .object({
    topic: TopicName,
    partition: z.int(),
    state: z.enum(['active', 'retiring']),
    logStartOffset: Known.describe('The first record that is kept.'),
    localStartOffset: Known.describe(
      'The first that its leader has on disk; those before it are read from the archive.',
    ),
    highWatermark: Known.describe('All below is committed.'),
    logEndOffset: Known.describe('The offset the next record gets.'),
    lastStableOffset: Known.describe(
      'Consumers see what is below. Lower than the high watermark while a transaction is open.',
    ),
    leader: z.int().nullable().describe('A broker. Null: nobody leads it at present.'),
    leaderUrl: z
      .string()
      .nullable()
      .describe('Of that broker, for clients that would rather go there. Null: of none, or the broker is alone.'),
    leaderEpoch: z.int(),
    partitionEpoch: z.int().describe('Rises with every change of its replicas.'),
    replicas: z.array(z.int()).describe('Brokers that hold it, or are to. The first is to lead it.'),
    adding: z.array(z.int()).describe('Of these, the ones that do not have all data yet.'),
    removing: z.array(z.int()).describe('Of these, the ones that go as soon as all others are in sync.'),
    isr: z.array(z.int()).describe('In sync: they have every committed record.'),
    elr: z.array(z.int()).describe('Not in sync, and may still be elected if nobody in sync is left.'),
    health: z
      .enum(['ok', 'under-replicated', 'under-min-isr', 'offline', 'damaged'])
      .describe('under-min-isr: fewer are in sync than minInSyncReplicas. damaged: stored bytes of its leader.'),
    damaged: z.boolean().describe('Whether stored bytes are damaged: produce is refused, reading steps over it.'),
  })
  .openapi('Partition')

export const TopicShape = z
  .object({
    topic: TopicName,
    topicId: z.string(),
    createdAt: z.iso.datetime(),
    replicationFactor: z.int(),
    partitions: z.array(PartitionShape),
    config: z
      .record(
        z.enum(TOPIC_CONFIG_KEYS as [TopicConfigKey, ...TopicConfigKey[]]),
        z.object({ value: z.union([z.int(), z.string()]), source: z.enum(['topic', 'broker', 'default']) }),
      )
      .describe('In force, and where each value comes from.'),
  })
  .openapi('Topic')

export const TopicDeletedShape = z.object({ topic: TopicName, topicId: z.string() }).openapi('TopicDeleted')
export const TrimmedShape = z
  .object({ topic: TopicName, partition: z.int(), logStartOffset: OffsetShape })
  .openapi('Trimmed')

export type PartitionView = z.output<typeof PartitionShape>
export type TopicView = z.output<typeof TopicShape>
export type TrimmedView = z.output<typeof TrimmedShape>

/** `status` is null where the leader of the partition is away. */
export function partitionView(
  cluster: ClusterImage,
  topic: TopicImage,
  image: PartitionImage,
  status: PartitionStatus | null,
): PartitionView {
  const { partition, state, leader, leaderEpoch, partitionEpoch, replicas, adding, removing, isr, elr } = image
  const isDamaged = status?.isDamaged ?? false
  // A new leader's high watermark is only a lower bound until it reaches the offset at which its epoch began.
  const committed = status !== null && status.highWatermark >= status.epochStart ? status : null
  return {
    topic: topic.name,
    partition,
    state,
    logStartOffset: status?.startOffset ?? null,
    localStartOffset: status?.localStartOffset ?? status?.startOffset ?? null,
    highWatermark: committed?.highWatermark ?? null,
    logEndOffset: status?.endOffset ?? null,
    lastStableOffset: committed?.lastStableOffset ?? null,
    leader,
    leaderUrl: (leader === null ? null : cluster.broker(leader)?.address) || null,
    leaderEpoch,
    partitionEpoch,
    replicas: [...replicas],
    adding: [...adding],
    removing: [...removing],
    isr: [...isr],
    elr: [...elr],
    health: isDamaged ? 'damaged' : healthOf(topic, image),
    damaged: isDamaged,
  }
}

export function topicView(
  cluster: ClusterImage,
  topic: TopicImage,
  picture: TopicRoute,
  statuses: ReadonlyMap<number, PartitionStatus>,
): TopicView {
  const { resolved } = picture
  const config = Object.fromEntries(
    TOPIC_CONFIG_KEYS.map((key) => [key, { value: resolved.config[key], source: resolved.sources[key] }]),
  ) as TopicView['config']
  return {
    topic: topic.name,
    topicId: topic.id,
    createdAt: new Date(topic.createdAt).toISOString(),
    replicationFactor: topic.replicationFactor,
    partitions: topic.partitions.map((one) => partitionView(cluster, topic, one, statuses.get(one.partition) ?? null)),
    config,
  }
}
