// Tests the topic setting `protected` in the metadata state machine.

import { expect, test } from 'bun:test'
import { type ClusterCommand, type TopicConfigPatch } from '../../../../src/core/cluster/metadata/index.ts'
import { withPinnedRetention } from '../../../../src/core/cluster/metadata/topics/protection.ts'
import { ClusterMachineRig } from './cluster-bench.ts'

const name = 't'

function createRig(isProtected: boolean): ClusterMachineRig {
  return new ClusterMachineRig(isProtected ? { protection: 'on' } : {})
}

test.each([
  [false, {}, 'deleted'],
  [false, { protected: 'on' }, 'topic-protected'],
  [true, {}, 'topic-protected'],
  [true, { protected: 'off' }, 'deleted'],
] as const)('with the default %p, deleting a topic created with %j gives %s', (isDefault, config, kind) => {
  const rig = createRig(isDefault)
  rig.submit({ kind: 'create-topic', name, config })
  expect(rig.submit({ kind: 'delete-topic', name }).kind).toBe(kind)
  expect(rig.image.topicNamed(name) === null).toBe(kind === 'deleted')
})

test.each([
  [{ retentionMs: -1 }, 'topic-protected'],
  [{ protected: null }, 'topic-protected'],
  [{ protected: 'off' }, 'deleted'],
] as const)('after the change %j, deleting a protected topic gives %s', (config, kind) => {
  const rig = createRig(true)
  rig.submit({ kind: 'create-topic', name })
  expect(rig.submit({ kind: 'alter-topic', name, config }).kind).toBe('altered')
  expect(rig.submit({ kind: 'delete-topic', name }).kind).toBe(kind)
})

test.each<[ClusterCommand, string]>([
  [{ kind: 'delete-topic', name }, 'topic-protected'],
  [{ kind: 'retire-partition', name, partition: 0, afterMs: 0 }, 'topic-protected'],
  [{ kind: 'alter-topic', name, config: { retentionMs: 60_000 } }, 'topic-protected'],
  [{ kind: 'alter-topic', name, config: { retentionMs: 60_000 }, mayUnprotect: true }, 'topic-protected'],
  [{ kind: 'alter-topic', name, config: { retentionMs: -1 } }, 'altered'],
  [{ kind: 'alter-topic', name, config: { protected: 'on' } }, 'topic-protected'],
  [{ kind: 'alter-topic', name, config: { protected: 'on', retentionMs: 60_000 }, mayUnprotect: true }, 'altered'],
])('with protected=data, %j gives %s', (command, kind) => {
  const rig = createRig(false)
  rig.submit({ kind: 'create-topic', name, partitions: 2, config: { protected: 'data' } })
  expect(rig.submit(command).kind).toBe(kind as never)
})

test.each<[TopicConfigPatch, string[]]>([
  [{}, []],
  [{ cleanup: 'compact' }, ['compactionLagMs']],
  [{ archive: 'copy' }, ['archive', 'archiveRetentionMs', 'archiveRetentionBytes']],
])('with the defaults %j, protected=data stores the retention and %j', (defaults, more) => {
  const stored = Object.keys(withPinnedRetention({ protected: 'data' }, defaults))
  expect(stored).toEqual(['retentionMs', 'retentionBytes', 'cleanup', ...more, 'protected'])
  expect(withPinnedRetention({ protected: 'on' }, defaults)).toEqual({ protected: 'on' })
})
