// The queues with one name in a manifest. Each becomes a topic, a queue and its schedules. The broker creates such a
// queue, so its defaults and refusals are the same as everywhere else.

import { jobQueueTopicsOf } from '../../../core/foundation/base/index.ts'
import { type ApiClient, BrokerResponseError } from '../api-client.ts'
import { CommandError } from '../output.ts'
import { callWithRetries } from '../retried-call.ts'
import { filterSettings, groupOf, labelOf, type Resource, type Settings } from './resources.ts'

/** The settings whose defaults the broker chooses when it creates the queue. They stay as they are if omitted. */
const CHOSEN_AT_CREATION = ['results', 'progress', 'stallsMax']
const IMPLIED_BY_MERGE = ['order', 'mergeKeepsLast']

export function listJobQueueResources(name: string, entry: Settings | null): Resource[] {
  const { priorities, schedules, ...settings } = entry ?? {}
  const common = { topic: name, hasOneName: true }
  return [
    { ...common, kind: 'topic', name, settings: { config: priorities === undefined ? {} : { priorities } } },
    { ...common, kind: 'queue', name, settings },
    ...Object.entries((schedules ?? {}) as Record<string, Settings>).map(([schedule, given]): Resource => ({
      ...common,
      kind: 'schedule',
      name: `${name}.${schedule}`,
      settings: given,
    })),
  ]
}

/** Returns the path in the manifest at which a resource of such a queue is declared. */
export function jobQueueEntryOf({ kind, topic, name }: Resource): string[] {
  return ['queues', topic, ...(kind === 'schedule' ? ['schedules', name.slice(topic.length + 1)] : [])]
}

/** Keeps the topic's other settings and what the broker has chosen, and adds what creation and merging imply. */
export function withJobQueueSettings(declared: Resource, existing: ReadonlyMap<string, Resource>): Resource {
  const { kind, topic, settings, given = {} } = declared
  const queue = existing.get(labelOf({ kind: 'queue', topic, name: topic }))?.settings
  if (kind === 'topic') {
    const current = existing.get(labelOf(declared))?.settings
    const config = {
      ...(queue === undefined && { keep: 'both' }),
      ...groupOf(current ?? null, 'config'),
      ...groupOf(given, 'config'),
    }
    return { ...declared, settings: { ...settings, config } }
  }
  if (kind !== 'queue') return declared
  const implied = {
    ...filterSettings(queue ?? {}, (_, name) => CHOSEN_AT_CREATION.includes(name)),
    ...(given['merge'] === true && { order: 'key' }),
    ...(given['merge'] === true &&
      queue !== undefined && { mergeKeepsLast: !queue['merge'] || queue['mergeKeepsLast'] }),
  }
  return { ...declared, settings: { ...settings, ...filterSettings(implied, (_, name) => !(name in given)) } }
}

/** Adds the topics that the broker chooses when it creates a queue with one name. */
export function targetsOf({ topic, settings, given, hasOneName }: Resource, isNew: boolean): Settings {
  if (hasOneName !== true || !isNew) return settings
  const { results, progress } = jobQueueTopicsOf(topic)
  return { ...settings, results, progress, ...given }
}

/** `changed` has the settings that differ from the defaults of a queue with two names. */
export function jobQueueCreationOf({ name, given = {} }: Resource, changed: Settings): ['PUT', string, Settings] {
  const named = filterSettings(given, (_, setting) => [...CHOSEN_AT_CREATION, ...IMPLIED_BY_MERGE].includes(setting))
  return ['PUT', `/v1/queues/${name}`, { ...changed, ...named }]
}

/** Throws if the broker would refuse to create one of the queues. Their topics would otherwise be changed first. */
export async function checkNewJobQueues(
  api: ApiClient,
  steps: readonly { readonly action: string; readonly resource: Resource }[],
): Promise<void> {
  for (const { action, resource } of steps) {
    if (action !== 'create' || resource.kind !== 'queue' || resource.hasOneName !== true) continue
    const [method, path, body] = jobQueueCreationOf(resource, { from: resource.settings['from'] })
    const checked = filterSettings(body, (_, name) => !IMPLIED_BY_MERGE.includes(name))
    await callWithRetries(api, method, `${path}?dryRun=true`, checked).catch((error: unknown) => {
      if (!(error instanceof BrokerResponseError)) throw error
      // A key that may only read can still compare a manifest with the cluster.
      if (error.code === 'not-allowed') return
      throw new CommandError(`cannot apply the file; nothing was changed:\n  queues/${resource.name}: ${error.message}`)
    })
  }
}
