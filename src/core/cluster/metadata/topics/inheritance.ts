// The defaults that a topic inherits from its broker. It stores them, so that no later `--topic-defaults` changes it.

import { isInternalName } from '../../../foundation/base/index.ts'
import { hasFeature } from '../features.ts'
import type { ClusterImage, TopicImage } from '../image.ts'
import { resolveTopicConfig, TOPIC_SETTINGS, type TopicConfig, type TopicConfigPatch } from '../topic-config.ts'

export interface TopicDefaults {
  /** The partition count to use if the request omits it. */
  partitions: number
  replicationFactor: number
  /** The values that a topic follows if it has not stored its defaults. */
  config: TopicConfigPatch
  /** The values that a new topic stores, if they differ from `config`. */
  inheritable?: Partial<TopicConfig>
  /** The value of `keep` that a topic gets with a queue. A topic without readers would fill up under it. */
  queueKeep?: 'both'
  /** The value of `protected` that new topics get. It is not in `config`, because a topic stores it and never inherits it. */
  protection?: 'on' | 'data'
  /** A `recordBytesMax` above 1 MiB, which new topics get. Every broker must know that a topic has such records. */
  largeRecordBytes?: number
}

/** The uses of a topic that rely on the built-in retention. */
export interface RetentionUses {
  /** A queue stores its results or its progress in the topic. */
  readonly hasResults?: boolean | undefined
  /** A queue has lost waiting jobs to cleanup, so holding its jobs would soon stop the producers. */
  readonly losesJobs?: boolean | undefined
}

/** Returns what a new topic stores if its request names no setting. */
export function newTopicConfig(image: ClusterImage, { config, inheritable = config }: TopicDefaults): TopicConfigPatch {
  return hasFeature(image, 'keeping') ? { inherited: withoutPinned(inheritable) } : {}
}

/** Whether a topic from before the feature `keeping` has yet to store its defaults. */
export function lacksDefaults({ name, config }: Pick<TopicImage, 'name' | 'config'>): boolean {
  return config.inherited === undefined && !isInternalName(name)
}

/** Returns the settings of a topic once it has stored its defaults. Cleanup then deletes no more than before. */
export function adoptDefaults(
  before: TopicConfigPatch,
  brokerDefaults: TopicConfigPatch,
  { hasResults, losesJobs, isSqs }: RetentionUses & { readonly isSqs: boolean },
): TopicConfigPatch {
  const inherited = withoutPinned(before.inherited ?? brokerDefaults)
  const config = { ...before, inherited }
  // `protected` has pinned the built-in values, which no user has stated.
  if (before.inherited === undefined && before.protected === 'data')
    for (const key of ['retentionMs', 'cleanup'] as const) {
      if (before[key] !== TOPIC_SETTINGS[key].default) continue
      delete config[key]
      delete inherited[key]
    }
  const resolve = (): TopicConfig => resolveTopicConfig(config).config
  if (hasResults && resolve().cleanup === 'keys') inherited.retentionMs = resolve().retentionMs
  if (isSqs && resolve().keep === 'queues') inherited.keep = 'recent'
  // No broker would give a new topic this value, so it is the topic's own, and an export has it.
  if (losesJobs && resolve().keep === 'queues') config.keep = 'recent'
  return config
}

/** A pinned setting is never inherited. */
function withoutPinned(defaults: Partial<TopicConfig>): Partial<TopicConfig> {
  const entries = Object.entries(defaults)
  return Object.fromEntries(entries.filter(([key]) => TOPIC_SETTINGS[key as keyof TopicConfig].origin === undefined))
}
