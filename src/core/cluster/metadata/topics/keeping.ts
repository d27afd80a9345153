// Validates the topic settings `keep` and `overdueBytesMax`.

import { FEATURE_LEVELS, hasFeature } from '../features.ts'
import type { InvalidField } from '../topic-config-check.ts'
import { resolveTopicConfig, type TopicConfigPatch } from '../topic-config.ts'

/** Validates the explicit settings that a topic would have after a change. */
export function validateKeep(
  featureLevel: number,
  patch: TopicConfigPatch,
  brokerDefaults: TopicConfigPatch,
  isSqs: boolean,
): InvalidField[] {
  const given = (['keep', 'overdueBytesMax'] as const).find((name) => patch[name] !== undefined)
  if (given !== undefined && !hasFeature(featureLevel, 'keepUnfinished')) {
    const message = `requires feature level ${FEATURE_LEVELS.keepUnfinished}. Upgrade all brokers, then run \`naru cluster upgrade\`.`
    return [{ pointer: `/config/${given}`, code: 'unknown', message }]
  }
  const { keep, cleanup, keyIndex } = resolveTopicConfig(patch, brokerDefaults).config
  const invalid = (message: string): InvalidField[] => [{ pointer: '/config/keep', code: 'bounds', message }]
  if (keep !== 'recent' && isSqs)
    return invalid('must be "recent" for an SQS queue, whose messages expire with its MessageRetentionPeriod')
  if (keep === 'unfinished' && (cleanup !== 'delete' || keyIndex === 'on'))
    return invalid(
      'cannot be "unfinished" for a compacted or indexed topic, because keys would lose their values. Use "both".',
    )
  return []
}
