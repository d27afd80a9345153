// What declaring a webhook can do to its deliveries, and to the queues that turn them into jobs.

import { isCompacted } from '../../cluster/metadata/index.ts'
import type { Harm } from './effect.ts'
import type { TopicState } from './topic-harms.ts'

type RoutingSetting = 'keyPointer' | 'tagPointer' | 'tagHeader' | 'cloudEvents'
/** The settings that give a delivery its key and tags. An unset one is null or absent. */
type RoutingSettings = Readonly<Partial<Record<RoutingSetting, unknown>>>

export interface WebhookChange {
  readonly kind: 'webhook'
  /** Null for a new webhook. */
  readonly before: RoutingSettings | null
  /** All settings after the change, including those that the request omits. */
  readonly settings: RoutingSettings
}

export function isKeylessWebhook({ keyPointer = null, cloudEvents = null }: RoutingSettings): boolean {
  return keyPointer === null && cloudEvents === null
}

export function* findWebhookHarms(topic: TopicState, { before, settings }: WebhookChange): Iterable<Harm> {
  if (isCompacted(topic) && isKeylessWebhook(settings)) {
    const message = `Topic "${topic.name}" is compacted, so it refuses every delivery without a key. Set the keyPointer of the webhook.`
    yield { kind: 'stops', code: 'key-required', on: ['topic'], isCertain: true, message }
  }
  if (before === null) return
  const [tagSettings, keySettings] = [findLostTagSettings(before, settings), findLostKeySettings(before, settings)]
  if (tagSettings.length > 0)
    yield {
      kind: 'stops',
      code: 'webhook-tags-removed',
      on: ['queue'],
      when: ({ hasTags }) => hasTags === true,
      needsEvidence: true,
      message: (who) =>
        `${who} selects its records by tag, so a delivery that no longer gets its tag does not become a job. ` +
        `Keep the ${tagSettings.join(' and ')} of the webhook.`,
    }
  if (keySettings.length > 0)
    yield {
      kind: 'reorders',
      code: 'webhook-key-removed',
      on: ['queue'],
      when: ({ isOrdered }) => isOrdered === true,
      needsEvidence: true,
      message: (who) =>
        `${who} orders its jobs by key, so deliveries that no longer get their key run in any order. ` +
        `Keep the ${keySettings.join(' and ')} of the webhook.`,
    }
}

function findLostTagSettings(before: RoutingSettings, after: RoutingSettings): RoutingSetting[] {
  const sources = ['tagPointer', 'tagHeader'] as const
  const lost = findRemoved(sources, before, after)
  // Replacing one source of tags with the other is deliberate.
  if (lost.length > findRemoved(sources, after, before).length) return lost
  return isSet(before.tagPointer) ? findLostUnwrapping('tagPointer', before, after) : []
}

function findLostKeySettings(before: RoutingSettings, after: RoutingSettings): RoutingSetting[] {
  return isSet(after.keyPointer)
    ? findLostUnwrapping('keyPointer', before, after)
    : findRemoved(['keyPointer', 'cloudEvents'], before, after)
}

/** With `cloudEvents`, a pointer starts at an event's data. Without it, the same pointer starts at the envelope. */
function findLostUnwrapping(
  pointer: RoutingSetting,
  before: RoutingSettings,
  after: RoutingSettings,
): RoutingSetting[] {
  return before[pointer] === after[pointer] ? findRemoved(['cloudEvents'], before, after) : []
}

function findRemoved(
  names: readonly RoutingSetting[],
  before: RoutingSettings,
  after: RoutingSettings,
): RoutingSetting[] {
  return names.filter((name) => isSet(before[name]) && !isSet(after[name]))
}

function isSet(value: unknown): boolean {
  return value !== null && value !== undefined
}
