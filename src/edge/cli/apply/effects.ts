// Plans the steps of a manifest with the state and the uses that the cluster reports. Unlike a dry run on the broker,
// this needs no permission to make the changes, and each step sees the topic as the earlier steps leave it.

import {
  resolveTopicConfig,
  effectiveMinInSyncReplicas,
  TOPIC_SETTINGS,
  type TopicConfigKey,
  withPinnedKeeping,
} from '../../../core/cluster/metadata/index.ts'
import {
  type Change,
  planChange,
  type TopicState,
  UNKNOWN_USAGE,
  type Usage,
  type Effect,
  countInSyncReplicas,
} from '../../../core/services/changes/index.ts'
import { DEFAULT_QUEUE_SETTINGS, type QueueSettings } from '../../../core/services/queues/index.ts'
import type { PlanView } from '../../wire/index.ts'
import { type ApiClient, BrokerResponseError } from '../api-client.ts'
import { callWithRetries } from '../retried-call.ts'
import { beginsToPush, requireStatedTagsOfOthers } from './guards.ts'
import { targetsOf } from './job-queues.ts'
import type { Step } from './plan.ts'
import { apiPathOf, groupOf, growsInPlace, HIDDEN, labelOf, type Resource, type Settings } from './resources.ts'

type TopicUsage = Usage & Pick<TopicState, 'queueKeep'>

export async function addEffects(
  api: ApiClient,
  steps: readonly Step[],
  cluster: readonly Resource[],
): Promise<Step[]> {
  const existing = new Map(cluster.map((resource) => [labelOf(resource), resource]))
  const declared = new Map(steps.map(({ resource }) => [labelOf(resource), resource.settings]))
  const resources = steps.map(({ resource }) => resource)
  const usages = new Map<Resource, TopicUsage>()
  const planned: Step[] = []
  for (const step of steps) {
    const label = `topic ${step.resource.topic}`
    const topic = existing.get(label)
    if (topic === undefined) {
      planned.push({ ...step, effects: await planOnNewTopic(api, step, declared.get(label)!) })
      continue
    }
    if (step.action === 'keep') {
      planned.push(step)
      continue
    }
    const usage = usages.get(topic) ?? (await readUsage(api, topic))
    if (beginsToPush(step)) requireStatedTagsOfOthers(step.resource, resources, usage)
    const changes = changesOf(step, topic, declared.get(label)!, usage.queueKeep)
    const uses = step.resource.kind === 'webhook' ? usesAfterQueueSteps(topic, steps, usage.uses) : usage.uses
    const effects = changes.flatMap((change) => planChange(change, { ...usage, uses }, { isDryRun: true }))
    planned.push({ ...step, effects })
    usages.set(topic, { ...usage, uses: usesAfter(step, usage.uses) })
  }
  return planned
}

/** The keys of results and progress are meant to expire. The broker cannot know that before their queue exists. */
export function isIntendedExpiry({ code }: Pick<Effect, 'code'>, topic: string, steps: readonly Step[]): boolean {
  if (code !== 'keys-expire') return false
  return steps.some(({ action, resource, current }) => {
    if (resource.kind !== 'queue' || action === 'delete') return false
    const { results, progress } = targetsOf(resource, current === null)
    return results === topic || progress === topic
  })
}

function usesAfter({ action, resource: { kind, name, settings } }: Step, uses: Usage['uses']): Usage['uses'] {
  if (kind !== 'queue') return uses
  const old = uses.find((use) => use.kind === kind && use.name === name)
  const others = uses.filter((use) => use !== old)
  return action === 'delete'
    ? others
    : [...others, { ...old, kind, name, deletesDone: settings['deleteDone'] === true }]
}

/** A webhook feeds the queues as the whole manifest leaves them, although deletions come last. */
function usesAfterQueueSteps(topic: Resource, steps: readonly Step[], uses: Usage['uses']): Usage['uses'] {
  const own = steps.filter(({ resource }) => resource.kind === 'queue' && resource.topic === topic.name)
  const names = new Set<string | undefined>(own.map(({ resource }) => resource.name))
  const declared = own
    .filter(({ action }) => action !== 'delete')
    .map(({ resource: { name, settings } }) => {
      const hasTags = (settings['tags'] as string[]).length > 0
      return { kind: 'queue', name, hasTags, isOrdered: settings['order'] === 'key' } as const
    })
  return [...uses.filter(({ kind, name }) => kind !== 'queue' || !names.has(name)), ...declared]
}

/** The broker's defaults are unknown here, so the notes that depend on them are left to the responses. */
async function planOnNewTopic(api: ApiClient, step: Step, settings: Settings): Promise<readonly Effect[]> {
  const { resource } = step
  if (resource.kind !== 'topic') {
    const changes = changesOf(step, { ...resource, name: resource.topic, settings }, settings)
    return changes
      .flatMap((change) => planChange(change, { ...UNKNOWN_USAGE, isComplete: true }, { isDryRun: true }))
      .filter(({ kind }) => kind !== 'note')
  }
  if (Object.keys(groupOf(settings, 'config')!).length === 0) return []
  // A queue or schedule may name the topic already, which only the brokers know.
  const plan = await api
    .call<PlanView>('PUT', `${apiPathOf(resource)}?dryRun=true`, settings)
    .catch((error: unknown): PlanView => {
      if (error instanceof BrokerResponseError) return {}
      throw error
    })
  return plan.effects ?? []
}

/** The next run would undo a setting that a command has changed, so the remedy must be made in the file. */
export function adviseForManifest(message: string): string {
  return message
    .replace(/run `naru topic alter \S+ --config keep=(\w+)`/, "set keep: $1 in the topic's config in the manifest")
    .replace(/or give it tags\.$/, '$& If it is meant to receive every record, write tags: [] in the manifest.')
}

function readUsage(api: ApiClient, topic: Resource): Promise<TopicUsage> {
  return callWithRetries<TopicUsage>(api, 'GET', `${apiPathOf(topic)}/uses`)
}

function changesOf(
  { action, resource, current }: Step,
  existing: Resource,
  declared: Settings,
  queueKeep?: 'both',
): Change[] {
  const [before, topic] = [stateOf(existing, {}), stateOf(existing, declared)]
  const { kind, name: queue, settings } = resource
  if (kind === 'topic') {
    const changes: Change[] = [{ kind: 'settings', topic: before, after: topic }]
    if (topic.partitions !== before.partitions)
      changes.push({ kind: growsInPlace(settings, existing.settings) ? 'grow' : 'resize', topic })
    return changes
  }
  if (kind === 'webhook' && action !== 'delete') return [{ kind, topic, before: current, settings }]
  if (kind !== 'queue') return []
  if (action === 'delete') return [{ kind: 'delete-queue', topic, queue }]
  const startsLate = (settings['from'] ?? 'earliest') !== 'earliest'
  const takesDefault = !topic.isSqs && groupOf(declared, 'config')!['keep'] === undefined
  const update = { before: current && queueSettingsOf(current, settings), after: queueSettingsOf(settings, current) }
  return [{ kind, topic: takesDefault ? { ...topic, queueKeep } : topic, queue, ...update, startsLate }]
}

function stateOf(
  { name, settings, inheritedConfig, isSqsQueue = false, partitions = [] }: Resource,
  declared: Settings,
): TopicState {
  const merged = { ...settings, ...declared }
  const own = groupOf(merged, 'config')!
  const defaults = storedDefaultsOf(inheritedConfig)
  const { config } = resolveTopicConfig(
    withPinnedKeeping({ ...defaults, ...groupOf(settings, 'config') }, { ...defaults, ...own }),
  )
  const { sources } = resolveTopicConfig(own)
  return {
    ...config,
    minInSyncReplicas: effectiveMinInSyncReplicas({ config, sources }, partitions.at(0)?.replicas.length ?? 1),
    name,
    partitions: Number(merged['partitions']),
    replicationFactor: Number(merged['replicationFactor']),
    partitioner: merged['partitioner'] as TopicState['partitioner'],
    isSqs: isSqsQueue,
    inSyncReplicas: countInSyncReplicas(partitions),
  }
}

/** Leaves out the defaults that depend on other settings, so that they are derived from the declared ones. */
function storedDefaultsOf(inheritedConfig: Settings = {}): Settings {
  if (inheritedConfig['keep'] !== 'queues') return inheritedConfig
  const { keep: _, ...values } = inheritedConfig
  const isGiven = ([key, value]: [string, unknown]): boolean =>
    value !== 'keys' && value !== TOPIC_SETTINGS[key as TopicConfigKey]?.default
  return { inherited: Object.fromEntries(Object.entries(values).filter(isGiven)) }
}

/** A value that a dry run cannot read counts as equal to that in `other`. */
function queueSettingsOf(settings: Settings, other: Settings | null): QueueSettings {
  const known = { ...settings }
  for (const name of ['results', 'progress']) if (known[name] === HIDDEN) known[name] = other?.[name]
  const push = groupOf(groupOf(settings, 'push')?.['url'] === HIDDEN ? other : settings, 'push')
  const headerNames: readonly string[] = Object.keys(groupOf(groupOf(settings, 'push'), 'headers') ?? {})
  const target = push && { url: new URL(push['url'] as string).href, headerNames }
  return { ...DEFAULT_QUEUE_SETTINGS, ...known, push: target } as QueueSettings
}
