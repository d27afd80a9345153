// Sends the requests of a plan, and saves the secrets that the broker generates.

import { accessSync, constants, lstatSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createFolderForOwner } from '../../host/index.ts'
import { type ApiClient, BrokerResponseError } from '../api-client.ts'
import { CommandError } from '../output.ts'
import { callWithRetries } from '../retried-call.ts'
import { isIntendedExpiry } from './effects.ts'
import { beginsToPush, hasTags, statesTags } from './guards.ts'
import { jobQueueCreationOf } from './job-queues.ts'
import { hasSecrets, INITIAL_QUEUE_SETTINGS, type Step } from './plan.ts'
import {
  apiPathOf,
  defaultsOf,
  differingSettings,
  filterSettings,
  groupOf,
  labelOf,
  mapValues,
  PUSH_DEFAULTS,
  type Settings,
  growsInPlace,
} from './resources.ts'
import type { PlanView } from '../../wire/index.ts'

export interface ExecuteOptions {
  /** The folder for new webhook URLs and push signing secrets. Without it, they are discarded. */
  readonly secretsDir: string | undefined
  readonly onWarning: (message: string) => void
}

const PAUSE_MARGIN_MS = 365 * 24 * 60 * 60_000

type Request = readonly [method: string, path: string, body?: Settings]

interface Reply extends Pick<PlanView, 'effects'> {
  readonly url?: string
  readonly push?: { readonly secret?: string }
  readonly warnings?: readonly (string | { readonly detail: string })[]
}

/** Runs the steps in order, and stops at the first error. A later run continues from there. */
export async function executePlan(api: ApiClient, steps: readonly Step[], options: ExecuteOptions): Promise<void> {
  const { secretsDir, onWarning } = options
  // A secret is returned only once, so its folder is checked before anything is created.
  for (const { resource } of steps.filter(generatesSecret)) {
    if (secretsDir === undefined) break
    createFolderForOwner(join(secretsDir, resource.topic))
    accessSync(join(secretsDir, resource.topic), constants.W_OK)
  }
  const statements = statementsOfTags(steps)
  for (const step of withNewPushesLast(steps)) {
    const label = labelOf(step.resource)
    try {
      if (beginsToPush(step) && hasTags(step.resource))
        for (const request of statements.get(step.resource.topic)?.splice(0) ?? [])
          await callWithRetries(api, ...request)
      for (const request of requestsOf(step)) {
        const reply = await callWithRetries<Reply>(api, ...request)
        if (request[0] === 'PUT' && generatesSecret(step)) saveSecret(step, reply.url ?? reply.push?.secret, options)
        const expected = (reply.effects ?? []).filter((effect) => isIntendedExpiry(effect, step.resource.topic, steps))
        for (const warning of reply.warnings ?? [])
          if (!expected.some(({ message }) => message === warning))
            onWarning(`${label}: ${typeof warning === 'string' ? warning : warning.detail}`)
      }
    } catch (error) {
      if (
        step.action === 'delete' &&
        error instanceof BrokerResponseError &&
        error.code === `unknown-${step.resource.kind}`
      )
        continue
      throw new CommandError(
        `${label}: ${(error as Error).message}\nThe changes before this one were applied. Fix the cause, and apply the file again.`,
        error instanceof CommandError ? error.exitCode : undefined,
      )
    }
  }
}

/**
 * The broker checks a queue that begins to push against the other queues of its topic, so their changes come first. One
 * that omits its tags comes after one that states them.
 */
function withNewPushesLast(steps: readonly Step[]): Step[] {
  const lastQueueAt = new Map<string, number>()
  for (const [i, { action, resource }] of steps.entries())
    if (resource.kind === 'queue' && action !== 'delete') lastQueueAt.set(resource.topic, i)
  return steps
    .map((step, i) => {
      const isMoved = beginsToPush(step)
      const rank = isMoved ? (statesTags(step.resource) ? 1 : 2) : 0
      return { step, at: isMoved ? lastQueueAt.get(step.resource.topic)! : i, rank }
    })
    .sort((a, b) => a.at - b.at || a.rank - b.rank)
    .map(({ step }) => step)
}

/**
 * Returns, by topic, the requests that state the tags of existing push queues without any. The broker needs them before it
 * accepts a push queue with tags, but `tags: []` is no difference in the plan, and a deletion follows its replacement.
 */
function statementsOfTags(steps: readonly Step[]): Map<string, Request[]> {
  const requests = new Map<string, Request[]>()
  for (const { action, resource, current } of steps) {
    const wasUnfiltered = groupOf(current, 'push') !== null && (current!['tags'] as string[]).length === 0
    if (wasUnfiltered && (action === 'delete' || statesTags(resource)))
      requests.getOrInsert(resource.topic, []).push(['PUT', apiPathOf(resource), { tags: resource.settings['tags'] }])
  }
  return requests
}

function requestsOf({ action, resource, current }: Step): Request[] {
  const { kind, settings } = resource
  const path = apiPathOf(resource)
  if (action === 'delete') return [['DELETE', path]]
  // Secrets cannot be compared, so they are always sent. Sending the same value again has no effect.
  if (action === 'keep' && !hasSecrets(settings)) return []
  if (kind === 'topic' && current !== null) return topicUpdates(path, settings, current)
  if (kind === 'topic') return [['PUT', path, settings]]
  if (kind === 'schedule' && current !== null && current['topic'] !== resource.topic)
    return scheduleRequests(`${path}?movesFrom=${current['topic'] as string}`, settings, false)
  if (kind === 'schedule') return scheduleRequests(path, settings, current === null)
  // Unchanged settings are omitted, because they may need further permissions or a newer broker.
  let changed = withoutUnchangedPush(differingSettings(settings, current ?? defaultsOf(resource)), current)
  if (kind === 'webhook')
    return [['PUT', path, { ...changed, ...(changed['verify'] === null && { verify: { scheme: 'none' } }) }]]
  // The broker would otherwise choose the retries of a push queue, and omit a dead-letter topic that is not permitted.
  const { attemptsMax, backoffMs, deadLetter, tags } = settings
  if (statesTags(resource) && beginsToPush({ resource, current })) changed = { ...changed, tags }
  const created = { ...changed, deadLetter, attemptsMax, backoffMs }
  if (current === null)
    return [resource.hasOneName === true ? jobQueueCreationOf(resource, created) : ['PUT', path, created]]
  const { order, ...rest } = filterSettings(changed, (_, name) => !INITIAL_QUEUE_SETTINGS.includes(name))
  const update: Request = ['PUT', path, { ...rest, attemptsMax, backoffMs }]
  if (order === undefined) return [update]
  const reorder: Request = ['POST', `${path}/order`, { order }]
  // Key order excludes `inFlightPerKeyMax`, which the update may add or remove. Merging requires that order.
  const { merge, mergeKeepsLast, ...others } = { ...rest, attemptsMax, backoffMs } as Settings
  const merging: Request[] = merge === undefined ? [] : [['PUT', path, { merge, mergeKeepsLast }]]
  const otherUpdate: Request = ['PUT', path, others]
  return order === 'key' ? [otherUpdate, reorder, ...merging] : [...merging, reorder, otherUpdate]
}

function scheduleRequests(path: string, { paused, ...settings }: Settings, isNew: boolean): Request[] {
  const put: Request = ['PUT', path, settings]
  if (paused !== true || !isNew) return [put]
  // The schedule must not run before it is paused.
  const { until: _, ...endless } = settings
  return [['PUT', path, { ...endless, from: Date.now() + PAUSE_MARGIN_MS }], ['POST', `${path}/pause`], put]
}

function topicUpdates(path: string, settings: Settings, current: Settings): Request[] {
  const { partitions: count, replicationFactor, partitioner } = differingSettings(settings, current)
  const before = groupOf(current, 'config')!
  const config = differingSettings({ ...mapValues(before, () => null), ...groupOf(settings, 'config') }, before)
  const requests: Request[] = []
  if (replicationFactor !== undefined || partitioner !== undefined || Object.keys(config).length > 0)
    requests.push(['PATCH', path, { config, replicationFactor, partitioner }])
  if (count !== undefined)
    requests.push(['POST', `${path}/${growsInPlace(settings, current) ? 'partitions' : 'resize'}`, { count }])
  return requests
}

/** Keeps the URL, which every change of the push settings requires, and the headers, whose values cannot be compared. */
function withoutUnchangedPush(changed: Settings, current: Settings | null): Settings {
  const push = groupOf(changed, 'push')
  if (push === null) return changed
  const { url, headers } = push
  return { ...changed, push: { ...differingSettings(push, groupOf(current, 'push') ?? PUSH_DEFAULTS), url, headers } }
}

function generatesSecret({ resource: { kind, settings }, current }: Step): boolean {
  return kind === 'webhook' ? current === null : groupOf(settings, 'push') !== null && groupOf(current, 'push') === null
}

/** `secret` is undefined if an earlier attempt or another client created the resource. */
function saveSecret({ resource }: Step, secret: string | undefined, { secretsDir, onWarning }: ExecuteOptions): void {
  const { kind, topic, name } = resource
  const [noun, extension, command] =
    kind === 'webhook' ? ['URL', 'url', 'webhook rotate'] : ['signing secret', 'secret', 'queue rotate-secret']
  if (secret === undefined || secretsDir === undefined)
    return onWarning(
      `${labelOf(resource)}: its ${noun} was not saved. To get one, run naru ${command} ${topic} ${name}`,
    )
  const file = join(secretsDir, topic, `${name}.${extension}`)
  // The file may have the only copy of another cluster's secret.
  if (lstatSync(file, { throwIfNoEntry: false }) !== undefined) {
    const earlier = `${file}.${Date.now()}`
    renameSync(file, earlier)
    onWarning(`${labelOf(resource)}: the ${noun} that was saved earlier is now in ${earlier}`)
  }
  writeFileSync(file, `${secret}\n`, { mode: 0o600, flag: 'wx', flush: true })
}
