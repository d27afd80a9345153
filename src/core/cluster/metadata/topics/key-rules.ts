// What compaction and the key index mean for a topic's writers and queues. Validation, plans and health share these rules.

import type { TopicConfig } from '../topic-config.ts'

type KeySettings = Partial<Pick<TopicConfig, 'cleanup' | 'keyIndex'>>

/** A compacted topic refuses records without a key or with a TTL. */
export function isCompacted({ cleanup = 'delete' }: KeySettings): boolean {
  return cleanup === 'compact' || cleanup === 'both'
}

/** Whether a record replaces the earlier ones with its key. */
export function isKeyed(config: KeySettings): boolean {
  return (config.cleanup ?? 'delete') !== 'delete' || config.keyIndex === 'on'
}

export function compactsJobs(config: TopicConfig): boolean {
  return isCompacted(config) && config.keep === 'recent'
}

/** Returns which dead letters and retried records the topic cannot take. */
export function refusedCopies(config: KeySettings): 'all' | 'keyless' | 'none' {
  if (config.keyIndex === 'on') return 'all'
  return isCompacted(config) ? 'keyless' : 'none'
}
