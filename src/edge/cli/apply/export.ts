// Builds a manifest from the resources of a cluster. It omits built-in defaults, and names a variable for each secret.

import { TOPIC_CONFIG_KEYS } from '../../../core/cluster/metadata/index.ts'
import { declaredHeaders } from './plan.ts'
import {
  defaultsOf,
  differingSettings,
  groupOf,
  mapValues,
  PUSH_DEFAULTS,
  type Resource,
  RESOURCE_KINDS,
  type Settings,
  filterSettings,
} from './resources.ts'
import { hasTags } from './guards.ts'
import { withStatedRetention } from './pinned-retention.ts'

/** A push URL often contains a token, so it counts as a secret unless `includesPushUrls` is set. */
export function buildManifest(resources: readonly Resource[], includesPushUrls: boolean): Settings {
  const variables = new Set<string>()
  const taggedTopics = new Set(resources.filter(hasTags).map(({ topic }) => topic))

  function toEntry(resource: Resource): Settings {
    const variable = (field: string): Settings => {
      const base = `${resource.topic}_${resource.name}_${field}`.toUpperCase().replaceAll(/\W|^(?=\d)/g, '_')
      let env = base
      for (let count = 2; variables.has(env); count++) env = `${base}_${count}`
      variables.add(env)
      return { env }
    }
    const { topic: _, ...entry }: Settings = {
      ...differingSettings(resource.settings, defaultsOf(resource)),
      ...(resource.isPaused === true && (resource.pausedUntil ?? null) === null && { paused: true }),
    }
    const [push, verify, record] = ['push', 'verify', 'record'].map((name) => groupOf(entry, name))
    if (verify !== null) return { ...entry, verify: { ...verify, secret: variable('secret') } }
    if (record !== null)
      return { ...entry, record: differingSettings({ ...record, headers: declaredHeaders(record) }, { headers: {} }) }
    if (push === null) return entry
    // A caller without the `push` permission receives only the origin of the URL.
    const isComplete = new URL(push['url'] as string).origin !== push['url']
    const url = includesPushUrls && isComplete ? push['url'] : variable('url')
    const headers = mapValues(groupOf(push, 'headers')!, (_value, name) => variable(name))
    const stated = taggedTopics.has(resource.topic) && { tags: resource.settings['tags'] }
    return { ...entry, ...stated, push: { url, ...differingSettings({ ...push, url, headers }, PUSH_DEFAULTS) } }
  }

  const byTopic = Map.groupBy(resources, ({ topic }) => topic)
  const topics = resources
    .filter(({ kind }) => kind === 'topic')
    .map((topic) => {
      const { config: _, ...entry }: Record<string, unknown> = toEntry(topic)
      if (entry['partitioner'] === 'naru') delete entry['partitioner']
      const config = exportedConfigOf(topic)
      if (Object.keys(config).length > 0) entry['config'] = config
      for (const kind of RESOURCE_KINDS.slice(1)) {
        const children = byTopic.get(topic.name)!.filter((child) => child.kind === kind)
        if (children.length > 0)
          entry[`${kind}s`] = Object.fromEntries(children.map((child) => [child.name, toEntry(child)]))
      }
      return [topic.name, entry] as const
    })
  return { topics: Object.fromEntries(topics) }
}

/** Includes the values from `--topic-defaults`, which another cluster may lack. */
function exportedConfigOf({ settings, brokerConfig = {}, pinnedDefaults = [] }: Resource): Settings {
  const own = groupOf(settings, 'config')!
  // A compacted topic ignores the broker's `archive`, and cannot state it.
  const isCompacted = (own['cleanup'] ?? brokerConfig['cleanup'] ?? 'delete') !== 'delete'
  const inherited = filterSettings(brokerConfig, (_, name) => name !== 'archive' || !isCompacted)
  const config = { ...inherited, ...own }
  const names = TOPIC_CONFIG_KEYS.filter((name) => name in config)
  const exported = Object.fromEntries(names.map((name) => [name, config[name]]))
  // Until the cluster is upgraded, the seven days may be those that the protection has stored.
  return pinnedDefaults.includes('retentionMs') ? exported : withStatedRetention(exported)
}
