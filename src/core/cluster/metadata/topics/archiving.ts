// Determines which topics are archived. Compacted topics are never archived, because archived data is immutable.

import type { InvalidField } from '../topic-config-check.ts'
import type { TopicConfig, TopicConfigPatch } from '../topic-config.ts'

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

/** Validates the requested change `given`. Archiving requires the `delete` cleanup policy. */
export function validateArchiveSettings(
  given: TopicConfigPatch,
  { cleanup }: Pick<TopicConfig, 'cleanup'>,
): InvalidField[] {
  if (given.archive !== 'copy' || cleanup === 'delete') return []
  const message = `must be "off" when cleanup is "${cleanup}", because compacted topics cannot be archived`
  return [{ pointer: '/config/archive', code: 'bounds', message }]
}
