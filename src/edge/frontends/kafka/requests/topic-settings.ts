// Converts between Kafka's topic settings and Naru's.
//
// Every standard setting is accepted, even one without a counterpart. Some tools only log a failed creation, and the topic
// would then be created automatically, without the settings that matter.

import {
  type IntegerTopicSetting,
  type TopicConfig,
  type TopicConfigKey,
  TOPIC_SETTINGS,
} from '../../../../core/cluster/metadata/index.ts'
import { Failure } from '../protocol/errors.ts'

export const ConfigType = { boolean: 1, string: 2, int: 3, long: 5, list: 7 } as const

interface MappedSetting {
  readonly key: TopicConfigKey
  readonly type: keyof typeof ConfigType
  /** Returns the nearest value that Naru supports, or undefined if Kafka would reject the text. */
  parse(text: string): string | number | undefined
  format(config: TopicConfig): string
}

const INTEGER = /^[+-]?\d{1,19}$/
const COUNT = /^\+?\d{1,19}$/
const BOOLEAN = /^(?:true|false)$/i
const REPLICA_LIST = /^[\d\s:,*]*$/

function integerSetting(key: TopicConfigKey, type: 'int' | 'long', kafkaMin: number): MappedSetting {
  const { min, max, orNone } = TOPIC_SETTINGS[key] as IntegerTopicSetting
  return {
    key,
    type,
    parse(text) {
      const value = Number(text)
      if (!INTEGER.test(text) || value < kafkaMin) return undefined
      return orNone && (value < 0 || value > max) ? -1 : Math.min(Math.max(value, min), max)
    },
    format: (config) => String(config[key]),
  }
}

const CLEANUP_POLICIES = new Map([
  ['delete', 'delete'],
  ['compact', 'compact'],
  ['compact,delete', 'both'],
])
const COMPRESSION_TYPES = new Map(
  Object.entries({
    producer: 'producer',
    uncompressed: 'none',
    gzip: 'gzip',
    zstd: 'zstd',
    snappy: 'zstd',
    lz4: 'zstd',
  }),
)

export const MAPPED_SETTINGS: ReadonlyMap<string, MappedSetting> = new Map(
  Object.entries<MappedSetting>({
    'cleanup.policy': {
      key: 'cleanup',
      type: 'list',
      parse: (text) => CLEANUP_POLICIES.get([...splitList(text)].sort().join()),
      format: ({ cleanup }) => (cleanup === 'both' ? 'compact,delete' : cleanup),
    },
    'compression.type': {
      key: 'compression',
      type: 'string',
      parse: (text) => COMPRESSION_TYPES.get(text),
      format: ({ compression }) => (compression === 'none' ? 'uncompressed' : compression),
    },
    'delete.retention.ms': integerSetting('deleteRetentionMs', 'long', 0),
    'max.compaction.lag.ms': {
      ...integerSetting('compactionLagMsMax', 'long', 1),
      // Kafka rejects -1 for this setting.
      format: ({ compactionLagMsMax }) => String(compactionLagMsMax < 0 ? 2n ** 63n - 1n : compactionLagMsMax),
    },
    'max.message.bytes': integerSetting('recordBytesMax', 'int', 0),
    'min.compaction.lag.ms': integerSetting('compactionLagMs', 'long', 0),
    'min.insync.replicas': integerSetting('minInSyncReplicas', 'int', 1),
    'retention.bytes': integerSetting('retentionBytes', 'long', -Infinity),
    'retention.ms': integerSetting('retentionMs', 'long', -1),
    'segment.bytes': integerSetting('segmentBytes', 'int', 1),
    'segment.ms': integerSetting('segmentMs', 'long', 1),
  }),
)

/** The settings whose value is the same for every topic. */
export const FIXED_SETTINGS = [
  { name: 'message.timestamp.type', value: 'CreateTime', configType: ConfigType.string },
  { name: 'unclean.leader.election.enable', value: 'false', configType: ConfigType.boolean },
]

/** The settings that have no effect, each with its accepted values. */
const IGNORED_SETTINGS: ReadonlyMap<string, RegExp> = new Map(
  Object.entries({
    'compression.gzip.level': INTEGER,
    'compression.lz4.level': COUNT,
    'compression.zstd.level': INTEGER,
    'errors.deadletterqueue.group.enable': BOOLEAN,
    'file.delete.delay.ms': COUNT,
    'flush.messages': COUNT,
    'flush.ms': COUNT,
    'follower.replication.throttled.replicas': REPLICA_LIST,
    'index.interval.bytes': COUNT,
    'leader.replication.throttled.replicas': REPLICA_LIST,
    'local.retention.bytes': INTEGER,
    'local.retention.ms': INTEGER,
    'max.decompressed.message.bytes': COUNT,
    'message.downconversion.enable': BOOLEAN,
    'message.format.version': /^[\w.-]+$/,
    'message.timestamp.after.max.ms': COUNT,
    'message.timestamp.before.max.ms': COUNT,
    'message.timestamp.difference.max.ms': COUNT,
    'message.timestamp.type': /^CreateTime$/,
    'min.cleanable.dirty.ratio': /^(?:0|0?\.\d+|1(?:\.0+)?|\d(?:\.\d+)?e-\d+)$/i,
    preallocate: BOOLEAN,
    'remote.copy.lag.bytes': INTEGER,
    'remote.copy.lag.ms': INTEGER,
    'remote.log.copy.disable': BOOLEAN,
    'remote.log.delete.on.disable': BOOLEAN,
    'remote.storage.enable': BOOLEAN,
    'segment.index.bytes': COUNT,
    'segment.jitter.ms': COUNT,
    'unclean.leader.election.enable': BOOLEAN,
  }),
)

export interface GivenSetting {
  readonly name: string
  /** Null resets the setting. */
  readonly value: string | null
}

export interface ConvertedSettings {
  readonly config: Record<string, string | number | null>
  /** Describes each setting that was ignored or changed. */
  readonly adjustments: readonly string[]
}

export function convertSettings(
  given: readonly GivenSetting[],
  replicationFactor: number,
): ConvertedSettings | Failure {
  const config: ConvertedSettings['config'] = {}
  const adjustments = new Map<string, string>()
  for (const { name, value } of given) {
    const text = value?.trim() ?? null
    const invalid = (): Failure =>
      new Failure('INVALID_CONFIG', `The value "${text}" of ${name} is invalid or not supported`)
    const setting = MAPPED_SETTINGS.get(name)
    if (setting === undefined) {
      const accepted = IGNORED_SETTINGS.get(name)
      if (accepted === undefined) return new Failure('INVALID_CONFIG', `Unknown topic config name: ${name}`)
      if (text === null || FIXED_SETTINGS.some((fixed) => fixed.name === name && fixed.value === text)) continue
      if (!accepted.test(text)) return invalid()
      adjustments.set(name, `${name} is ignored`)
      continue
    }
    let parsed = text === null ? null : setting.parse(text)
    if (parsed === undefined) return invalid()
    if (setting.key === 'minInSyncReplicas' && parsed !== null) parsed = Math.min(Number(parsed), replicationFactor)
    config[setting.key] = parsed
    const stored = setting.format(config as unknown as TopicConfig)
    if (text !== null && setting.type !== 'list' && stored !== text)
      adjustments.set(name, `${name} is ${stored}, not ${text}`)
  }
  return { config, adjustments: [...adjustments.values()] }
}

export function splitList(text: string): Set<string> {
  return new Set(text.split(',').map((item) => item.trim()))
}
