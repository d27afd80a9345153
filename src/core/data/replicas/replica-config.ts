// Derives the configuration of a topic's replicas from its settings and from what its Kafka clients expect.

import {
  DIRTY_RATIO_SETTING,
  resolveTopicConfig,
  type TopicConfig,
  type TopicConfigPatch,
  type TopicImage,
} from '../../cluster/metadata/index.ts'
import type { PartitionConfig } from '../../storage/partition/index.ts'

export function resolveReplicaConfig(topic: TopicImage, defaults: TopicConfigPatch): TopicConfig & PartitionConfig {
  const { config } = resolveTopicConfig(topic.config, defaults)
  const dirtyRatio = topic.kafkaSettings?.[DIRTY_RATIO_SETTING]
  return {
    ...config,
    ...(dirtyRatio !== undefined && { dirtyRatioMin: Number(dirtyRatio) }),
    // Kafka leaves the last segment of an idle partition open unless `max.compaction.lag.ms` is set, so its last record
    // stays. Clients such as Faust wait for that record when they restore a table.
    keepsFinalTombstone: config.kafkaProducers === 'on' && config.compactionLagMsMax < 0,
  }
}
