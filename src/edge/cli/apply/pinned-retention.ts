// Version 0.11.0 stored the built-in `retentionMs` and `cleanup` in a topic with `protected: data`, so its exports have
// them. No user has stated those values. A manifest therefore gets what such a topic gets at the upgrade (see
// `adoptDefaults`): the seven days delete neither keys nor unfinished jobs.

import { adoptDefaults, resolveTopicConfig, TOPIC_SETTINGS } from '../../../core/cluster/metadata/index.ts'
import { type ApiClient, BrokerResponseError } from '../api-client.ts'
import { callWithRetries } from '../retried-call.ts'
import {
  apiPathOf,
  differingSettings,
  filterSettings,
  groupOf,
  labelOf,
  type Resource,
  type Settings,
} from './resources.ts'
import type { Manifest } from './schema.ts'

const BUILT_IN_RETENTION_MS = TOPIC_SETTINGS.retentionMs.default

/** Whether a topic of a manifest, before its amounts are expanded, has the lines of such an export. */
export function hasPinnedRetention({ topics }: Manifest, topic: string): boolean {
  return isPinned(topics?.[topic]?.config ?? {})
}

function isPinned(config: Settings): boolean {
  const hasAll = config['protected'] === 'data' && 'retentionBytes' in config && 'cleanup' in config
  return hasAll && config['retentionMs'] === BUILT_IN_RETENTION_MS
}

/** Writes seven days that a user has stated with a unit, which the exports of version 0.11.0 never have. */
export function withStatedRetention(config: Settings): Settings {
  return isPinned(config) ? { ...config, retentionMs: '7d' } : config
}

/** Returns the declarations with the values that replace the pinned ones. */
export async function adoptPinnedRetention(
  api: ApiClient,
  declared: readonly Resource[],
  cluster: readonly Resource[],
  onWarning: (message: string) => void,
): Promise<Resource[]> {
  const existing = new Map(cluster.map((resource) => [labelOf(resource), resource]))
  const results = new Set(declared.flatMap(({ settings }) => [settings['results'], settings['progress']]))
  const adopted: Resource[] = []
  for (const resource of declared) {
    if (resource.kind !== 'topic') {
      adopted.push(resource)
      continue
    }
    const found = existing.get(labelOf(resource))
    const before = groupOf(resource.settings, 'config')!
    const config =
      found === undefined
        ? await configOfNewTopic(api, resource, results.has(resource.name))
        : configOfExistingTopic(resource, found)
    if (before['cleanup'] === 'delete' && (config['cleanup'] ?? found?.inheritedConfig?.['cleanup']) === 'keys')
      onWarning(
        `${labelOf(resource)}: cleanup is "keys" instead of "delete", so that protected keys do not expire. ` +
          'Write cleanup: keys, or export the topic again',
      )
    adopted.push({ ...resource, settings: { ...resource.settings, config } })
  }
  return adopted
}

/** The protection would refuse to let keys expire, so this also covers a manifest that a user has written. */
function configOfExistingTopic({ settings, hasPinnedRetention: isExport }: Resource, found: Resource): Settings {
  const [config, own] = [groupOf(settings, 'config')!, groupOf(found.settings, 'config')!]
  const staysProtected = own['protected'] === 'data' && (config['protected'] ?? 'data') === 'data'
  if (!staysProtected && isExport !== true) return config
  const { retentionMs, cleanup } = found.inheritedConfig ?? {}
  const isDefault = (value: unknown, name: string): boolean =>
    name === 'retentionMs'
      ? value === BUILT_IN_RETENTION_MS && retentionMs === value
      : name === 'cleanup' && value === 'delete' && (cleanup === value || cleanup === 'keys')
  return {
    ...filterSettings(config, (value, name) => name in own || !isDefault(value, name)),
    ...(config['cleanup'] === 'delete' && own['cleanup'] === 'keys' && { cleanup: 'keys' }),
  }
}

/** States the adopted values, because the brokers' `--topic-defaults` could shorten an omitted retention. */
async function configOfNewTopic(api: ApiClient, topic: Resource, hasResults: boolean): Promise<Settings> {
  const config = groupOf(topic.settings, 'config')!
  if (topic.hasPinnedRetention !== true) return config
  const { keep, cleanup } = resolveTopicConfig(adoptDefaults(config, {}, { hasResults, isSqs: false })).config
  const added = differingSettings({ keep, cleanup }, { ...resolveTopicConfig(config).config })
  // A cluster below feature level 16 refuses these values, and adopts them at its upgrade.
  const isKnown = await callWithRetries(api, 'PUT', `${apiPathOf(topic)}?dryRun=true`, { config: added }).then(
    () => true,
    (error: unknown) => {
      if (error instanceof BrokerResponseError) return error.code === 'not-allowed'
      throw error
    },
  )
  return isKnown ? { ...config, ...added } : config
}
