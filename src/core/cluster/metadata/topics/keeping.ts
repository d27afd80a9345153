// Validates the topic settings `keep` and `overdueBytesMax`, and derives how long unfinished records last.

import type { InvalidField } from '../topic-config-check.ts'
import { resolveTopicConfig, type TopicConfig, type TopicConfigPatch } from '../topic-config.ts'
import { isArchived } from './archiving.ts'
import { isKeyed } from './key-rules.ts'

/** Validates the explicit settings that a topic would have after a change. */
export function validateKeep(
  patch: TopicConfigPatch,
  brokerDefaults: TopicConfigPatch,
  isSqs: boolean,
): InvalidField[] {
  const { keep, cleanup, keyIndex } = resolveTopicConfig(patch, brokerDefaults).config
  const invalid = (message: string): InvalidField[] => [{ pointer: '/config/keep', code: 'bounds', message }]
  if (keep !== 'recent' && isSqs)
    return invalid('must be "recent" for an SQS queue, whose messages expire with its MessageRetentionPeriod')
  if (keep === 'unfinished' && isKeyed({ cleanup, keyIndex }))
    return invalid(
      'cannot be "unfinished" for a compacted or indexed topic, because keys would lose their values. Use "both".',
    )
  return []
}

/** Returns how long a topic keeps an unfinished record in any tier, or infinity if time does not delete it. */
export function retentionPeriodMs(config: Readonly<TopicConfig>): number {
  if (config.cleanup === 'compact' || config.keep !== 'recent') return Infinity
  return longest(config.retentionMs, isArchived(config) ? config.archiveRetentionMs : 0)
}

/** Returns how many bytes a partition keeps at least, or infinity if size does not delete its records. */
export function retentionSizeBytes(config: Readonly<TopicConfig>): number {
  return config.cleanup === 'compact'
    ? Infinity
    : longest(config.retentionBytes, isArchived(config) ? config.archiveRetentionBytes : 0)
}

function longest(a: number, b: number): number {
  return a < 0 || b < 0 ? Infinity : Math.max(a, b)
}
