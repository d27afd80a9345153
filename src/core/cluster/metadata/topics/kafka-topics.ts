// Validates the topic settings that Kafka clients need.

import { hasFeature } from '../features.ts'
import type { ClusterImage } from '../image.ts'
import type { InvalidField } from '../topic-config-check.ts'
import type { TopicConfigPatch } from '../topic-config.ts'

export const KAFKA_PARTITIONS_MESSAGE =
  'cannot close partitions of a topic whose kafkaProducers setting is "on", because Kafka clients would keep writing to ' +
  'them. Add partitions instead, or stop those clients and set it to "off".'

/** Older brokers cannot read a topic that has one of these settings. */
export function validateKafkaSettingsLevel(image: ClusterImage, given: TopicConfigPatch): InvalidField[] {
  if (hasFeature(image, 'kafka')) return []
  const message = 'requires feature level 9. Upgrade all brokers, then run `naru cluster upgrade`.'
  return (['kafkaProducers', 'compactionLagMs', 'compactionLagMsMax'] as const)
    .filter((key) => given[key] !== undefined)
    .map((key) => ({ pointer: `/config/${key}`, code: 'unknown', message }))
}
