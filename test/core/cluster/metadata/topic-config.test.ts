import { expect, test } from 'bun:test'
import {
  checkTopicConfig,
  effectiveMinInSyncReplicas,
  resolveTopicConfig,
  TOPIC_CONFIG_KEYS,
  TOPIC_SETTINGS,
  resetSettings,
} from '../../../../src/core/cluster/metadata/index.ts'
import { ClusterMachineRig } from './cluster-bench.ts'

test('the topic config keys are exactly those of the public API', () => {
  expect<string[]>([...TOPIC_CONFIG_KEYS].sort()).toEqual(
    (
      'retentionMs retentionBytes segmentBytes segmentMs cleanup deleteRetentionMs minInSyncReplicas recordBytesMax ' +
      'replicaLagMessagesMax replicaLagMsMax flush compression idempotencyMs archive archiveCaching archiveRetentionMs ' +
      'archiveRetentionBytes writerHeader keyIndex compactionLagMs compactionLagMsMax kafkaProducers keep overdueBytesMax ' +
      'protected priorities tickets'
    )
      .split(' ')
      .sort(),
  )
})

test.each(TOPIC_CONFIG_KEYS)(
  'the topic setting %s has a description and a valid default, and enforces its bounds',
  (key) => {
    const setting = TOPIC_SETTINGS[key]
    expect(setting.about.length).toBeGreaterThan(30)
    expect(checkTopicConfig({ [key]: setting.default }, '', false).errors).toEqual([])
    if (setting.kind !== 'integer') return
    for (const value of [setting.min, setting.max, ...(setting.orNone ? [-1] : [])]) {
      expect(checkTopicConfig({ [key]: value }, '', false).patch).toEqual({ [key]: value })
    }
    for (const value of [setting.min - (setting.min === 0 ? 2 : 1), setting.max + 1, Number.NaN, Infinity]) {
      if (value === -1 && setting.orNone) continue
      expect(checkTopicConfig({ [key]: value }, '', false).errors).toHaveLength(1)
    }
  },
)

test('a topic setting overrides the broker setting, which overrides the default', () => {
  const resolved = resolveTopicConfig({ retentionMs: 5_000, flush: 'os' }, { retentionMs: 9_000, segmentMs: 7_000 })
  expect(resolved.config).toMatchObject({ retentionMs: 5_000, flush: 'os', segmentMs: 7_000, retentionBytes: -1 })
  expect(resolved.sources).toMatchObject({
    retentionMs: 'topic',
    flush: 'topic',
    segmentMs: 'broker',
    retentionBytes: 'default',
  })
})

test('the default minInSyncReplicas is capped at the replica count, but an explicit value is not', () => {
  expect(effectiveMinInSyncReplicas(resolveTopicConfig({}), 1)).toBe(1)
  expect(effectiveMinInSyncReplicas(resolveTopicConfig({}), 3)).toBe(2)
  expect(effectiveMinInSyncReplicas(resolveTopicConfig({ minInSyncReplicas: 2 }), 1)).toBe(2)
})

test.each([{ minInSyncReplicas: 3 }, { keyIndex: 'on' }] as const)(
  'the broker default %j is not shown for a topic, because only its metadata is enforced',
  (defaults) => expect(resolveTopicConfig({}, defaults)).toEqual(resolveTopicConfig({})),
)

test.each([1, 2, 3])(
  'a reset gives a topic with %d replicas the minInSyncReplicas of a new topic',
  (replicationFactor) => {
    const rig = new ClusterMachineRig({ config: { minInSyncReplicas: 3 } })
    rig.submit({ kind: 'create-topic', name: 't', replicationFactor, config: { minInSyncReplicas: 1 } })
    rig.submit({ kind: 'alter-topic', name: 't', config: { minInSyncReplicas: null } })
    expect(rig.image.topicNamed('t')?.config).toEqual({ minInSyncReplicas: replicationFactor, inherited: {} })
  },
)

test('resetting a minInSyncReplicas that was never stored does not raise it', () => {
  expect(resetSettings({ config: {}, replicationFactor: 3 }, ['minInSyncReplicas'], { minInSyncReplicas: 3 })).toEqual(
    {},
  )
})

test('a topic inherits kafkaProducers from the broker', () => {
  expect(resolveTopicConfig({}, { kafkaProducers: 'on' }).config.kafkaProducers).toBe('on')
})

test('a reset minInSyncReplicas follows the replication factor until a user sets it', () => {
  const rig = new ClusterMachineRig({ config: { minInSyncReplicas: 3 } })
  rig.submit({ kind: 'create-topic', name: 't', replicationFactor: 3 })
  rig.submit({ kind: 'alter-topic', name: 't', config: { minInSyncReplicas: null } })
  rig.submit({ kind: 'alter-topic', name: 't', config: {}, replicationFactor: 1 })
  expect(rig.image.topicNamed('t')).toMatchObject({ config: { minInSyncReplicas: 1 }, settingMarks: ['min-isr-reset'] })
  rig.submit({ kind: 'alter-topic', name: 't', config: { minInSyncReplicas: 1 } })
  expect(rig.image.topicNamed('t')).not.toHaveProperty('settingMarks')
})
