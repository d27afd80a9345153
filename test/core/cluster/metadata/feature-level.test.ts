import { describe, expect, test } from 'bun:test'
import { topicIdFromRandomBytes } from '../../../../src/core/foundation/base/index.ts'
import {
  ClusterMachine,
  type ClusterRecord,
  clusterRecordCodec,
  FEATURE_LEVELS,
  NEWEST_FEATURE_LEVEL,
  ProducerIdPrefixAllocator,
} from '../../../../src/core/cluster/metadata/index.ts'
import { UnreadableRecordError } from '../../../../src/core/foundation/machine/index.ts'
import { RELEASES } from '../../../support/releases.ts'
import { ClusterMachineRig } from './cluster-bench.ts'

const encoder = new TextEncoder()
const ID = 'abcdefghijklmnopqrst'

function newMachine(): ClusterMachine {
  const defaults = { partitions: 1, replicationFactor: 3, config: {} }
  return new ClusterMachine({
    nodeId: 1,
    defaults,
    producerIdPrefix: new ProducerIdPrefixAllocator(() => 0),
    newTopicId: () => topicIdFromRandomBytes(new Uint8Array(20)),
  })
}

function decodeRecord(record: object): ClusterRecord {
  return clusterRecordCodec.decode(encoder.encode(JSON.stringify(record)))
}

test('the feature levels for replication and transactions keep their persisted values', () => {
  expect([FEATURE_LEVELS.replication, FEATURE_LEVELS.transactions]).toEqual([2, 3])
})

describe('raising the feature level', () => {
  test('raises the level only if every registered broker supports it in its current broker epoch', () => {
    const bench = new ClusterMachineRig()
    const second = bench.join(2)
    const raise = { kind: 'raise-feature-level', level: 1 } as const
    const own = { nodeId: 1, brokerEpoch: bench.image.broker(1)!.brokerEpoch, level: 1 }
    expect(bench.submit({ ...raise, able: [own] })).toMatchObject({
      kind: 'level-refused',
      unable: [{ nodeId: 2, level: null }],
    })
    expect(bench.submit({ ...raise, able: [own, { nodeId: 2, brokerEpoch: second, level: 0 }] })).toMatchObject({
      kind: 'level-refused',
      unable: [{ nodeId: 2, level: 0 }],
    })
    expect(bench.submit({ ...raise, able: [own, { nodeId: 2, brokerEpoch: second - 1, level: 1 }] })).toMatchObject({
      kind: 'level-refused',
    })
    expect(bench.image.featureLevel).toBe(0)
    const able = [own, { nodeId: 2, brokerEpoch: second, level: 1 }]
    expect(bench.submit({ ...raise, able })).toEqual({ kind: 'level-raised', level: 1, was: 0 })
    expect(bench.image.featureLevel).toBe(1)
    const { writes } = bench
    expect(bench.submit({ ...raise, able: [] })).toEqual({ kind: 'level-raised', level: 1, was: 1 })
    expect(bench.submit({ ...raise, level: 0, able })).toMatchObject({ kind: 'level-refused', was: 1 })
    expect(bench.submit({ ...raise, level: NEWEST_FEATURE_LEVEL + 1, able })).toMatchObject({ kind: 'level-refused' })
    expect(bench.writes).toBe(writes)
  })

  test('rejects the registration of a broker that does not support the current level', () => {
    const bench = new ClusterMachineRig()
    const able = [{ nodeId: 1, brokerEpoch: bench.image.broker(1)!.brokerEpoch, level: 1 }]
    bench.submit({ kind: 'raise-feature-level', level: 1, able })
    const register = { kind: 'register-broker', nodeId: 2, incarnationId: 'a', directoryId: 'b', rack: null } as const
    const old = { ...register, address: 'http://two', isCaughtUp: false, epochAtLeast: 1 }
    expect(bench.submit(old)).toEqual({ kind: 'level-too-low', nodeId: 2, knows: 0, level: 1 })
    expect(bench.image.broker(2)).toBeNull()
    expect(bench.submit({ ...old, featureLevel: 1 })).toMatchObject({ kind: 'registered' })
  })
})

describe('metadata records written by a newer version', () => {
  test('decoding an unknown feature level throws an error that asks for an upgrade', () => {
    const record = { kind: 'feature-level-raised', level: NEWEST_FEATURE_LEVEL + 1, raisedAt: 1 }
    expect(() => decodeRecord(record)).toThrow(UnreadableRecordError)
    expect(() => decodeRecord(record)).toThrow('Upgrade Naru on this broker')
  })

  test('preserves unknown record fields in the image and in its snapshot', () => {
    const records = [
      {
        kind: 'broker-registered',
        nodeId: 7,
        incarnationId: ID,
        directoryId: ID,
        rack: null,
        address: 'http://a',
        brokerEpoch: 4,
        isFenced: false,
        zone: { x: 1 },
      },
      {
        kind: 'topic-created',
        id: ID,
        name: 'orders',
        partitionCount: 1,
        replicationFactor: 3,
        config: {},
        createdAt: 5,
        owner: 'ann',
      },
      {
        kind: 'partition-changed',
        id: ID,
        partition: 0,
        replicas: [7],
        adding: [],
        isr: [7],
        leader: 7,
        leaderEpoch: 4,
        partitionEpoch: 4,
        elr: [7],
      },
      { kind: 'feature-level-raised', level: 1, raisedAt: 3 },
    ]
    const machine = newMachine()
    for (const record of records) machine.apply(decodeRecord(record))
    // Applying a later record copies parts of the image. The copies must keep the unknown fields.
    machine.apply(decodeRecord({ kind: 'broker-fenced', nodeId: 7, epoch: 9 }))
    const again = newMachine()
    for (const record of machine.snapshot()) again.apply(decodeRecord(record))
    const snapshot = [...again.snapshot()]
    expect(snapshot).toEqual([...machine.snapshot()])
    expect(snapshot[0]).toMatchObject({ kind: 'feature-level-raised', level: 1 })
    const ofKind = (kind: string) => snapshot.find((record) => record.kind === kind)
    expect(ofKind('broker-registered')).toMatchObject({ zone: { x: 1 }, isFenced: true })
    expect(ofKind('topic-created')).toMatchObject({ owner: 'ann' })
    expect(ofKind('partition-changed')).toMatchObject({ elr: [7], leader: null })
  })
})

test('the formats of version 0.3.0 have a level that this build supports and version 0.2.0 does not', () => {
  expect(FEATURE_LEVELS.sqs).toBeGreaterThan(RELEASES.find(({ version }) => version === '0.2.0')!.featureLevel)
  expect(FEATURE_LEVELS.sqs).toBeLessThanOrEqual(NEWEST_FEATURE_LEVEL)
})

test.each([
  ['archive', 'off', 4],
  ['archiveRetentionMs', -1, 4],
  ['archiveRetentionBytes', -1, 4],
  ['archiveCaching', 'none', 4],
  ['writerHeader', 'on', 6],
  ['keyIndex', 'on', 7],
  ['compactionLagMs', 1, 9],
  ['compactionLagMsMax', -1, 9],
  ['kafkaProducers', 'on', 9],
  ['keep', 'both', 9],
  ['overdueBytesMax', -1, 9],
  ['protected', 'on', 11],
  ['recordBytesMax', 2 ** 20 + 1, 11],
])('creating, changing and restoring a topic with %s=%p all need level %d', (key, value, needed) => {
  const config = { [key]: value }
  const restored = { id: ID, name: 'restored', partitionCount: 1, replicationFactor: 1, config, createdAt: 1 }
  const submitAllAt = (level: number) => {
    const bench = new ClusterMachineRig()
    const able = [{ nodeId: 1, brokerEpoch: bench.image.broker(1)!.brokerEpoch, level }]
    bench.submit({ kind: 'raise-feature-level', level, able })
    bench.submit({ kind: 'create-topic', name: 'changed', config: { recordBytesMax: 2 ** 20 } })
    return [
      bench.submit({ kind: 'create-topic', name: 'created', config }),
      bench.submit({ kind: 'alter-topic', name: 'changed', config }),
      bench.submit({ kind: 'restore-topic', ...restored, removed: [], retiring: [], begins: [], epochAtLeast: 1 }),
    ]
  }
  const errors = [{ pointer: `/config/${key}`, message: expect.stringContaining(`requires feature level ${needed}`) }]
  for (const reply of submitAllAt(needed - 1)) expect(reply).toMatchObject({ kind: 'invalid-topic', errors })
  expect(submitAllAt(needed).map(({ kind }) => kind)).toEqual(['created', 'altered', 'created'])
})
