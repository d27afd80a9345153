// Determines which topics are archived. Compacted topics are never archived, because archived data is immutable.

import type { InvalidField } from '../topic-config-check.ts'
import type { TopicConfig, TopicConfigPatch } from '../topic-config.ts'

const ARCHIVE_KEYS = ['archive', 'archiveRetentionMs', 'archiveRetentionBytes', 'archiveCaching'] as const

/** Whether the topic's closed segments are copied to the archive. */
export function isArchived({ archive, cleanup }: Pick<TopicConfig, 'archive' | 'cleanup'>): boolean {
  return archive === 'copy' && cleanup === 'delete'
}

/**
 * Whether archiving is enabled for the topic or may have been enabled earlier. `patch` contains the settings that were
 * explicitly set for the topic.
 */
export function mayTopicBeArchived(patch: TopicConfigPatch, config: Pick<TopicConfig, 'archive' | 'cleanup'>): boolean {
  return isArchived(config) || patch.archive !== undefined
}

/**
 * Validates the archive settings in the requested change `given`. Archiving requires the `delete` cleanup policy.
 * `isKnown` must be true if the cluster's feature level supports archiving.
 */
export function validateArchiveSettings(
  given: TopicConfigPatch,
  { cleanup }: Pick<TopicConfig, 'cleanup'>,
  isKnown: boolean,
): InvalidField[] {
  const key = ARCHIVE_KEYS.find((one) => given[one] !== undefined)
  if (key !== undefined && !isKnown) {
    const message = 'requires feature level 4. Upgrade all brokers, then run `naru cluster upgrade`.'
    return [{ pointer: `/config/${key}`, code: 'unknown', message }]
  }
  if (given.archive !== 'copy' || cleanup === 'delete') return []
  const message = `must be "off" when cleanup is "${cleanup}", because compacted topics cannot be archived`
  return [{ pointer: '/config/archive', code: 'bounds', message }]
}
