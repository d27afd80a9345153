// The settings that a manifest changes only if it names them, because a broker or the SQS API chose them, or because
// the manifest may be older than they are.

import { TOPIC_CONFIG_KEYS } from '../../../core/cluster/metadata/index.ts'
import { limits } from '../../../core/foundation/base/index.ts'
import type { Difference } from './losses.ts'
import { filterSettings, groupOf, labelOf, losesPartitions, type Resource, differingSettings } from './resources.ts'

const SQS_TOPIC_CONFIG = ['retentionMs', 'retentionBytes', 'segmentMs', 'cleanup', 'recordBytesMax', 'idempotencyMs']
const SQS_QUEUE_SETTINGS = [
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

/** Whether a topic setting belongs in a manifest. A setting of a newer broker does not. */
function isDeclarable(name: string): boolean {
  return TOPIC_CONFIG_KEYS.some((key) => key === name)
}

/** Whether a manifest for version 0.6.0 cannot declare the value. Its omission therefore does not ask for a reset. */
function isNewerThanManifests(name: string, value: unknown): boolean {
  if (name === 'recordBytesMax') return Number(value) > limits.RECORD_BYTES_MAX
  if (name === 'priorities') return true
  if (name === 'tickets') return value === 'filtered'
  return name === 'protected' && value !== 'off'
}

/** Gives those settings their current values instead of their defaults, if the declaration omits them. */
export function withKeptSettings(declared: Resource, existing: ReadonlyMap<string, Resource>): Resource {
  const found = existing.get(labelOf(declared))
  if (found === undefined) return declared
  const { settings: current, pinnedDefaults = [] } = found
  const { settings, given = {} } = declared
  const isSqs = isOwnedBySqs(declared, existing)
  if (declared.kind !== 'topic') {
    const kept = filterSettings(current, (_, name) => isSqs && SQS_QUEUE_SETTINGS.includes(name) && !(name in given))
    return { ...declared, settings: { ...settings, ...kept } }
  }
  // The default of `minInSyncReplicas` depends on the replication factor.
  const keepsReplicas = differingSettings(settings, current)['replicationFactor'] === undefined
  // Only a resize can remove partitions, and `kafkaProducers` would block it.
  const keepsKafka = found.isKafkaDeclared !== true && !losesPartitions(settings, current)
  const isKeptIfOmitted = (name: string, value: unknown): boolean =>
    name === 'kafkaProducers' ? keepsKafka && value === 'on' : !isDeclarable(name)
  const kept = filterSettings(
    groupOf(current, 'config')!,
    (value, name) =>
      (isKeptIfOmitted(name, value) && groupOf(given, 'config')?.[name] === undefined) ||
      isNewerThanManifests(name, value) ||
      // In YAML, a setting is null once its value is lost.
      (name === 'writerHeader' && value === 'on') ||
      declared.hasOneName === true ||
      (keepsReplicas && pinnedDefaults.includes(name)) ||
      (isSqs && SQS_TOPIC_CONFIG.includes(name)),
  )
  return {
    ...declared,
    settings: { partitioner: current['partitioner'], ...settings, config: { ...kept, ...groupOf(settings, 'config') } },
  }
}

/** Whether a declaration adds a topic setting with the value that the topic has already stored from `--topic-defaults`. */
export function restatesStoredDefault({ setting, from, to }: Difference, found: Resource | undefined): boolean {
  const name = setting.replace(/^config\./, '')
  return from === null && found?.pinnedDefaults?.includes(name) === true && found.brokerConfig?.[name] === to
}
