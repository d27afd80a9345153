// The common form of the resources in a manifest and in a cluster, and the defaults of their settings.

import {
  DEFAULT_PUSH_RETRIES,
  PUSH_SETTINGS,
  QUEUE_SETTINGS,
  type SettingTable,
} from '../../../core/services/queues/index.ts'
import { PutWebhookRequestSchema } from '../../frontends/api/webhooks/index.ts'
import type { Topic } from '../../../../openapi/client/types.gen.ts'

/** The kinds of resources, in the order in which they are created. */
export const RESOURCE_KINDS = ['topic', 'queue', 'webhook', 'schedule'] as const

export type Settings = Readonly<Record<string, unknown>>

/** Stands for a value that is secret, or that a dry run cannot read. */
export const HIDDEN = '(hidden)'

export interface ResourceName {
  readonly kind: (typeof RESOURCE_KINDS)[number]
  readonly topic: string
  readonly name: string
}

export interface Resource extends ResourceName {
  /** The fields of the request that creates the resource. A secret that was read from a cluster is an empty string. */
  readonly settings: Settings
  /** The settings as a manifest spells them, without defaults. */
  readonly given?: Settings
  /** The guards that the manifest omits, and that keep a value other than their default. */
  readonly kept?: Settings
  /** True for the resources that a manifest declares as a queue with one name. */
  readonly hasOneName?: boolean
  /** The values that a topic in a cluster has without settings of its own. */
  readonly inheritedConfig?: Settings
  /** The values that a topic in a cluster has from `--topic-defaults`. */
  readonly brokerConfig?: Settings
  /** True for a topic whose declaration has the seven days that version 0.11.0 has stored for `protected: data`. */
  readonly hasPinnedRetention?: boolean
  /** The settings of a topic in a cluster that a reset would not change. */
  readonly pinnedDefaults?: readonly string[]
  /** True for a topic in a cluster whose `kafkaProducers` a user has turned on, rather than a broker. */
  readonly isKafkaDeclared?: boolean
  /** True for a topic in a cluster that was created through the SQS API. */
  readonly isSqsQueue?: boolean
  /** True for a topic in a cluster on which a Kafka client has set `LogAppendTime`. */
  readonly usesAppendTime?: boolean
  /** The replicas and offsets of a topic in a cluster. */
  readonly partitions?: Topic['partitions']
  /** Set for a queue or a schedule in a cluster. */
  readonly isPaused?: boolean
  /** Set for a queue in a cluster whose pause ends by itself. */
  readonly pausedUntil?: string | null | undefined
}

/** Returns the name of a resource in messages. It is unique in a cluster. */
export function labelOf({ kind, topic, name }: ResourceName): string {
  return kind === 'topic' || kind === 'schedule' ? `${kind} ${name}` : `${kind} ${topic}/${name}`
}

export function apiPathOf({ kind, topic, name }: ResourceName): string {
  return kind === 'topic' || kind === 'schedule' ? `/v1/${kind}s/${name}` : `/v1/topics/${topic}/${kind}s/${name}`
}

/** Returns a group of settings such as `config` or `push`, or null if it is absent. */
export function groupOf(settings: Settings | null, name: string): Settings | null {
  return (settings?.[name] ?? null) as Settings | null
}

/** Whether a topic gains partitions without a resize, because it has Kafka writers or their partitioner. */
export function growsInPlace(topic: Settings, current: Settings): boolean {
  if (losesPartitions(topic, current)) return false
  const stated = groupOf(topic, 'config')?.['kafkaProducers']
  return stated === undefined ? (topic['partitioner'] ?? 'naru') !== 'naru' : stated === 'on'
}

export function losesPartitions(topic: Settings, current: Settings): boolean {
  return Number(topic['partitions']) < Number(current['partitions'])
}

export function mapValues<From, To>(
  object: Readonly<Record<string, From>>,
  convert: (value: From, name: string) => To,
): Record<string, To> {
  return Object.fromEntries(Object.entries(object).map(([name, value]) => [name, convert(value, name)]))
}

export function filterSettings(settings: Settings, isKept: (value: unknown, name: string) => boolean): Settings {
  return Object.fromEntries(Object.entries(settings).filter(([name, value]) => isKept(value, name)))
}

function tableDefaults(table: SettingTable): Settings {
  const writable = Object.entries(table).filter(([, { access }]) => access !== 'read-only')
  return Object.fromEntries(writable.map(([name, setting]) => [name, setting.default]))
}

export const PUSH_DEFAULTS: Settings = { ...tableDefaults(PUSH_SETTINGS), headers: {} }

/** Returns the values that omitted settings take. The defaults of a topic are known only to the brokers. */
export function defaultsOf({ kind, topic, name, settings }: Resource): Settings {
  switch (kind) {
    case 'topic':
      return { config: {} }
    case 'queue':
      return {
        ...tableDefaults(QUEUE_SETTINGS),
        ...(groupOf(settings, 'push') && DEFAULT_PUSH_RETRIES),
        ...(settings['merge'] === true && { mergeKeepsLast: true }),
        deadLetter: `${topic}.${name}.dead`,
        push: null,
      }
    case 'webhook':
      return { ...mapValues(PutWebhookRequestSchema.shape, () => null), keepHeaders: [] }
    case 'schedule':
      return { timeZone: 'UTC', missed: 'once', ifWaiting: 'add' }
  }
}

export function withDefaults(resource: Resource): Resource {
  const push = groupOf(resource.settings, 'push')
  const settings = {
    ...defaultsOf(resource),
    ...resource.settings,
    ...(push && { push: { ...PUSH_DEFAULTS, ...push } }),
  }
  return { ...resource, settings }
}

/** Returns the settings that differ from those in `base`. */
export function differingSettings(settings: Settings, base: Settings): Settings {
  return filterSettings(settings, (value, name) => !Bun.deepEquals(value, base[name]))
}
