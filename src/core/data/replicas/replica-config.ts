// Derives the configuration of a topic's replicas from its settings and from what its Kafka clients expect.

import { isInternalName } from '../../foundation/base/index.ts'
import {
  DIRTY_RATIO_SETTING,
  resolveTopicConfig,
  SCHEDULES_TOPIC,
  type TopicConfig,
  type TopicConfigPatch,
  type TopicImage,
} from '../../cluster/metadata/index.ts'
import type { PartitionConfig } from '../../storage/partition/index.ts'

/**
 * Bounds how long a deleted value stays in an internal topic. Tombstones are small, so they would rarely start a
 * compaction by their size. It is not a stored setting, so that it also applies to existing topics.
 */
const INTERNAL_COMPACTION_LAG_MS_MAX = 7 * 24 * 60 * 60_000

export function resolveReplicaConfig(topic: TopicImage, defaults: TopicConfigPatch): TopicConfig & PartitionConfig {
  const { config } = resolveTopicConfig(topic.config, defaults)
  const dirtyRatio = topic.kafkaSettings?.[DIRTY_RATIO_SETTING]
  return {
    ...config,
    ...resolveCleanup(config),
    agePause: topic.config.agePause,
    ...(isInternalName(topic.name) && { compactionLagMsMax: internalLagMsMax(config) }),
    // The compaction that removes tombstones also finds the next ones. It would recur daily, and each backup would then
    // copy all delayed records again.
    ...(topic.name === SCHEDULES_TOPIC && { defersTombstones: true }),
    ...(dirtyRatio !== undefined && { dirtyRatioMin: Number(dirtyRatio) }),
    // Kafka leaves the last segment of an idle partition open unless `max.compaction.lag.ms` is set, so its last record
    // stays. Clients such as Faust wait for that record when they restore a table.
    keepsFinalTombstone: config.kafkaProducers === 'on' && config.compactionLagMsMax < 0 && config.cleanup !== 'keys',
  }
}

/** `cleanup: keys` is a compaction that begins where retention would delete. */
function resolveCleanup(config: TopicConfig): Partial<PartitionConfig> & Pick<PartitionConfig, 'cleanup'> {
  const { cleanup, retentionMs } = config
  if (cleanup !== 'keys') return { cleanup }
  if (retentionMs < 0) return { cleanup: 'delete' }
  const compactionLagMs = Math.max(retentionMs, config.compactionLagMs)
  return {
    cleanup: config.retentionBytes < 0 ? 'compact' : 'both',
    retentionMs: -1,
    keepsOnlyValues: true,
    compactionLagMs,
    compactionLagMsMax: compactionLagMs + config.segmentMs,
  }
}

function internalLagMsMax({ compactionLagMsMax }: TopicConfig): number {
  return Math.min(compactionLagMsMax < 0 ? Infinity : compactionLagMsMax, INTERNAL_COMPACTION_LAG_MS_MAX)
}
