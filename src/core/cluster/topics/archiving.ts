// Which topics are archived. Those that are compacted never are: what the archive has does not change any more.

import type { InvalidField } from '../topic-config-check.ts'
import type { TopicConfig, TopicConfigPatch } from '../topic-config.ts'

const ARCHIVE_KEYS = ['archive', 'archiveRetentionMs', 'archiveRetentionBytes', 'archiveCaching'] as const

/** Its closed segments are copied. */
export function isArchived({ archive, cleanup }: Pick<TopicConfig, 'archive' | 'cleanup'>): boolean {
  return archive === 'copy' && cleanup === 'delete'
}

/** They are, or may have been before it was turned off: `patch` is what was set for the topic itself. */
export function mayBeArchived(patch: TopicConfigPatch, config: Pick<TopicConfig, 'archive' | 'cleanup'>): boolean {
  return isArchived(config) || patch.archive !== undefined
}

/** `given` is what somebody wants to set, `config` what would be in force then. */
export function archivingErrors(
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
