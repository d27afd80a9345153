// Reads the resources of a cluster through its API.

import type { Queue, ScheduleList, Topic, TopicList, WebhookList } from '../../../../openapi/client/types.gen.ts'
import { CronPutOpenApiSchema } from '../../frontends/api/schedules/index.ts'
import { type ApiClient, BrokerResponseError } from '../api-client.ts'
import { callWithRetries } from '../retried-call.ts'
import { CommandError, EXIT_CODES } from '../output.ts'
import {
  defaultsOf,
  filterSettings,
  HIDDEN,
  labelOf,
  PUSH_DEFAULTS,
  type Resource,
  type Settings,
  withDefaults,
} from './resources.ts'

const CONCURRENT_TOPICS = 16

export async function listTopicNames(api: ApiClient): Promise<string[]> {
  const names: string[] = []
  for (let after: string | null = ''; after !== null;) {
    const page: TopicList = await callWithRetries(
      api,
      'GET',
      `/v1/topics?limit=1000${after && `&after=${encodeURIComponent(after)}`}`,
    )
    names.push(...page.topics.map(({ topic }) => topic))
    after = page.after
  }
  return names
}

/** Returns those of the topics that exist, with their queues and webhooks, and all schedules that the caller can see. */
export async function readClusterResources(api: ApiClient, topics: readonly string[]): Promise<Resource[]> {
  const resources: Resource[] = []
  for (let at = 0; at < topics.length; at += CONCURRENT_TOPICS) {
    const read = await Promise.all(topics.slice(at, at + CONCURRENT_TOPICS).map((topic) => readTopic(api, topic)))
    resources.push(...read.flat())
  }
  const { schedules } = await callWithRetries<ScheduleList>(api, 'GET', '/v1/schedules')
  for (const schedule of schedules) {
    const { name, topic } = schedule
    const settings = pickFields(schedule, CronPutOpenApiSchema.shape)
    resources.push({ kind: 'schedule', topic, name, settings, isPaused: schedule.state === 'paused' })
  }
  return resources.map(withDefaults)
}

/** Throws if the caller may not see the topics that a queue writes to. */
export function requireVisibleSettings(resources: readonly Resource[]): void {
  const queue = resources.find(({ settings }) =>
    ['deadLetter', 'results', 'progress'].some((name) => settings[name] === HIDDEN),
  )
  if (queue === undefined) return
  throw new CommandError(
    `cannot read the settings of ${labelOf(queue)}: the API key needs access to its dead-letter, results and progress topics`,
    EXIT_CODES.notAllowed,
  )
}

async function readTopic(api: ApiClient, topic: string): Promise<Resource[]> {
  const path = `/v1/topics/${encodeURIComponent(topic)}`
  const view = await callWithRetries<Topic>(api, 'GET', path).catch((error: unknown) => {
    if (error instanceof BrokerResponseError && error.code === 'unknown-topic') return null
    throw error
  })
  if (view === null) return []
  const [{ queues }, { webhooks }] = await Promise.all([
    callWithRetries<{ queues: Queue[] }>(api, 'GET', `${path}/queues`),
    callWithRetries<WebhookList>(api, 'GET', `${path}/webhooks`),
  ])
  const selectConfig = (...sources: string[]): Settings => {
    const selected = Object.entries(view.config).filter(([, { source }]) => sources.includes(source))
    return Object.fromEntries(selected.map(([name, { value }]) => [name, value]))
  }
  const settings = {
    partitions: view.partitions.filter(({ state }) => state === 'active').length,
    replicationFactor: view.replicationFactor,
    partitioner: view.partitioner ?? 'naru',
    config: selectConfig('topic'),
  }
  return [
    {
      kind: 'topic',
      topic,
      name: topic,
      settings,
      inheritedConfig: { ...selectConfig('broker', 'default'), ...view.overriddenDefaults },
      brokerConfig: selectConfig('broker'),
      partitions: view.partitions,
      pinnedDefaults: view.pinnedDefaults ?? [],
      isKafkaDeclared: view.kafkaProducersDeclared === true,
      isSqsQueue: view.sqs === true,
      usesAppendTime: view.kafkaSettings?.['message.timestamp.type'] === 'LogAppendTime',
    },
    ...queues.map(toQueueResource),
    ...webhooks.map(({ name, verify, ...rest }) =>
      withoutStatus({
        kind: 'webhook',
        topic,
        name,
        settings: { ...rest, verify: verify && { ...verify, secret: '' } },
      }),
    ),
  ]
}

function toQueueResource({ topic, queue: name, push: view, ...rest }: Queue): Resource {
  // A broker that lacks the setting `merge` also lacks `progress`.
  const { deadLetter = HIDDEN, results = HIDDEN, progress = Object.hasOwn(rest, 'merge') ? HIDDEN : null } = rest
  const push = view && {
    ...pickFields(view, PUSH_DEFAULTS),
    url: view.url,
    headers: Object.fromEntries(view.headerNames.map((header) => [header, ''])),
  }
  return withoutStatus({
    kind: 'queue',
    isPaused: rest.paused,
    pausedUntil: rest.pausedUntil,
    topic,
    name,
    settings: { ...rest, deadLetter, results, progress, push: push ?? null },
  })
}

function withoutStatus(resource: Resource): Resource {
  return { ...resource, settings: pickFields(resource.settings, defaultsOf(resource)) }
}

function pickFields(view: Settings, known: object): Settings {
  return filterSettings(view, (_, name) => Object.hasOwn(known, name))
}
