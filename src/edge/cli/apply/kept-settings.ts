// The settings that the SQS API chooses for its queues. A manifest changes them only if it names them.

import { filterSettings, groupOf, labelOf, type Resource } from './resources.ts'

const TOPIC_CONFIG = ['retentionMs', 'retentionBytes', 'segmentMs', 'cleanup', 'recordBytesMax', 'idempotencyMs']
const QUEUE_SETTINGS = [
  'attemptsMax',
  'backoffMs',
  'deadLetter',
  'deleteDone',
  'keepDead',
  'redeliverAlone',
  'order',
  'fair',
]

/** Whether a resource is the topic or the native queue of an SQS queue. `existing` has the cluster's resources by label. */
export function isOwnedBySqs({ kind, topic, name }: Resource, existing: ReadonlyMap<string, Resource>): boolean {
  return (kind === 'topic' || kind === 'queue') && name === topic && existing.get(`topic ${topic}`)?.isSqsQueue === true
}

/** Gives the omitted settings of a declared SQS queue their current values instead of their defaults. */
export function keepSqsSettings(declared: Resource, existing: ReadonlyMap<string, Resource>): Resource {
  const current = existing.get(labelOf(declared))?.settings
  if (current === undefined || !isOwnedBySqs(declared, existing)) return declared
  const { settings, given = {} } = declared
  if (declared.kind === 'queue') {
    const kept = filterSettings(current, (_, name) => QUEUE_SETTINGS.includes(name) && !(name in given))
    return { ...declared, settings: { ...settings, ...kept } }
  }
  const kept = filterSettings(groupOf(current, 'config')!, (_, name) => TOPIC_CONFIG.includes(name))
  return { ...declared, settings: { ...settings, config: { ...kept, ...groupOf(settings, 'config') } } }
}
