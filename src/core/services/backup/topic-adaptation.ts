// The settings that a restore changes, so that a topic keeps its records and accepts writes in a different cluster.

import { isArchived, TOPIC_SETTINGS, type TopicConfig, type TopicConfigPatch } from '../../cluster/metadata/index.ts'

export interface TargetCluster {
  readonly hasArchive: boolean
  readonly brokerCount: number
  readonly hasKafkaListener?: boolean
  readonly featureLevel?: number | undefined
}

export interface Adaptation {
  /** Only the settings that get a different value. */
  readonly settings: Partial<TopicConfig>
  readonly reason: string
  /** Whether local disks take the place of the archive, so that deleting a finished job deletes its last copy. */
  readonly replacesArchive: boolean
}

/** `explicit` has the settings that the topic stores, and `config` the effective ones in the original cluster. */
export function* adaptToCluster(
  explicit: TopicConfigPatch,
  config: TopicConfig,
  { hasArchive, brokerCount }: TargetCluster,
): Iterable<Adaptation> {
  if ((explicit.minInSyncReplicas ?? 0) > brokerCount)
    yield {
      settings: { minInSyncReplicas: brokerCount },
      reason: 'this cluster has too few brokers for its original value',
      replacesArchive: false,
    }
  if (!hasArchive && isArchived(config))
    yield replaceArchive(config, 'this cluster has no archive and stores the archived records locally')
}

/** Makes the local log keep every record that the log and the archive have kept together. */
export function replaceArchive(config: TopicConfig, reason: string): Adaptation {
  const times = [config.retentionMs, config.archiveRetentionMs]
  const retentionMs = times.includes(-1) ? -1 : Math.max(...times)
  // The archive and the local log can hold different records, so their sizes add up.
  const sizes = [config.retentionBytes, config.archiveRetentionBytes]
  const retentionBytes = sizes.includes(-1) ? -1 : Math.min(sizes[0] + sizes[1], TOPIC_SETTINGS.retentionBytes.max)
  const settings: TopicConfigPatch = {
    ...(isArchived(config) && { archive: 'off' }),
    ...(retentionMs !== config.retentionMs && { retentionMs }),
    ...(retentionBytes !== config.retentionBytes && { retentionBytes }),
    ...(config.keep === 'unfinished' && { keep: 'both' }),
  }
  return { settings, reason, replacesArchive: true }
}

export function describeAdaptation(topic: string, { settings, reason }: Adaptation): string {
  const values = Object.entries(settings).map(([key, value]) => `${key}=${value}${value === -1 ? ' (unlimited)' : ''}`)
  const list = values.length === 1 ? values[0] : `${values.slice(0, -1).join(', ')} and ${values.at(-1)}`
  return `topic "${topic}" is restored with ${list}, because ${reason}`
}
