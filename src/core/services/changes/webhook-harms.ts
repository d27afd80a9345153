// What declaring a webhook can do to its deliveries, and to the queues that turn them into jobs.

import { isCompacted } from '../../cluster/metadata/index.ts'
import type { Harm } from './effect.ts'
import type { TopicState } from './topic-harms.ts'

/** The settings that give a delivery its key and tags. An unset one is null or absent. */
type RoutingSettings = Readonly<Partial<Record<'keyPointer' | 'tagPointer' | 'tagHeader' | 'cloudEvents', unknown>>>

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
  const [had, has] = [tagSourcesOf(before), tagSourcesOf(settings)]
  // Replacing one source of tags with the other is deliberate.
  if (has.length < had.length)
    yield {
      kind: 'stops',
      code: 'webhook-tags-removed',
      on: ['queue'],
      when: ({ hasTags }) => hasTags === true,
      needsEvidence: true,
      message: (who) =>
        `${who} selects its records by tag, so a delivery that no longer gets its tag does not become a job. ` +
        `Keep the ${had.filter((name) => !has.includes(name)).join(' and ')} of the webhook.`,
    }
  if ((before.keyPointer ?? null) !== null && (settings.keyPointer ?? null) === null)
    yield {
      kind: 'reorders',
      code: 'webhook-key-removed',
      on: ['queue'],
      when: ({ isOrdered }) => isOrdered === true,
      needsEvidence: true,
      message: (who) =>
        `${who} orders its jobs by key, so deliveries that no longer get their key run in any order. ` +
        'Keep the keyPointer of the webhook.',
    }
}

function tagSourcesOf(settings: RoutingSettings): string[] {
  return (['tagPointer', 'tagHeader'] as const).filter((name) => (settings[name] ?? null) !== null)
}
