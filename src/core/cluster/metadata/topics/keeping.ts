// Validates the topic settings `keep` and `overdueBytesMax`, and derives how long unfinished records last.

import { hasFeature } from '../features.ts'
import type { ClusterImage } from '../image.ts'
import type { InvalidField } from '../topic-config-check.ts'
import { TOPIC_SETTINGS, resolveTopicConfig, type TopicConfig, type TopicConfigPatch } from '../topic-config.ts'
import { isArchived } from './archiving.ts'
import { isCompacted, isKeyed } from './key-rules.ts'
import { isLower } from './protection.ts'

/** Validates the explicit settings that a topic would have after a change. */
export function validateKeep(
  image: ClusterImage,
  patch: TopicConfigPatch,
  brokerDefaults: TopicConfigPatch,
  isSqs: boolean,
): InvalidField[] {
  const { keep, cleanup, keyIndex } = resolveTopicConfig(patch, brokerDefaults).config
  const invalid = (message: string): InvalidField[] => [{ pointer: '/config/keep', code: 'bounds', message }]
  if (!hasFeature(image, 'keeping') && (keep === 'queues' || cleanup === 'keys')) {
    const [key, value, other] = keep === 'queues' ? ['keep', keep, 'keep=both'] : ['cleanup', cleanup, 'retentionMs=-1']
    const message = `cannot be "${value}" until the cluster has been upgraded. Set ${other} meanwhile, or run naru cluster upgrade`
    return [{ pointer: `/config/${key}`, code: 'bounds', message }]
  }
  if (keep !== 'recent' && isSqs)
    return invalid('must be "recent" for an SQS queue, whose messages expire with its MessageRetentionPeriod')
  if (keep === 'unfinished' && isKeyed({ cleanup, keyIndex }))
    return invalid(
      'cannot be "unfinished" for a compacted or indexed topic, because keys would lose their values. Use "both".',
    )
  return []
}

/**
 * Stores the default `keep` and `cleanup` that a change would end, unless it shortens a time limit. A request to keep
 * records for longer therefore never deletes a job or a key.
 */
export function withPinnedKeeping(before: TopicConfigPatch, after: TopicConfigPatch): TopicConfigPatch {
  if (before.inherited === undefined) return after
  const [from, to] = [before, after].map((patch) => resolveTopicConfig(patch).config)
  const isShorter =
    retentionPeriodMs({ ...to, keep: 'recent' }) < retentionPeriodMs({ ...from, keep: 'recent' }) ||
    (to.cleanup !== 'delete' && isLower(to.compactionLagMsMax, from.compactionLagMsMax))
  if (isShorter) return after
  const endsHold = before.keep === undefined && from.keep === 'queues' && to.keep !== 'queues'
  const endsKeys = before.cleanup === undefined && from.cleanup === 'keys' && to.cleanup !== 'keys'
  return {
    ...(endsHold && { keep: 'queues' }),
    ...(endsKeys && to.keyIndex === 'on' && { cleanup: 'keys' }),
    ...after,
  }
}

/** Whether `keep` holds records for groups and for future queues, and not only for the queues that exist. */
export function holdsForAllReaders({ keep }: Pick<TopicConfigPatch, 'keep'>): boolean {
  return keep === 'both' || keep === 'unfinished'
}

/** Returns how long a topic keeps an unfinished job of a queue, or infinity if time does not delete it. */
export function jobRetentionMs(config: Readonly<TopicConfig>): number {
  return config.keep === 'queues' ? Infinity : retentionPeriodMs(config)
}

/** Returns how long a topic keeps a record that a group has not read, or infinity if time does not delete it. */
export function retentionPeriodMs(config: Readonly<TopicConfig>): number {
  if (config.cleanup === 'compact' || holdsForAllReaders(config)) return Infinity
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

/**
 * Returns the settings by which the hold of `keep: queues` is measured. A queue also holds back compaction, so a compacted
 * topic without a time limit counts the built-in one. Otherwise an abandoned queue would let it grow without a bound.
 */
export function withHoldAge(config: TopicConfig): TopicConfig {
  const isUnbounded = config.keep === 'queues' && isCompacted(config) && config.retentionMs < 0
  return isUnbounded ? { ...config, cleanup: 'compact', retentionMs: TOPIC_SETTINGS.retentionMs.default } : config
}
