import { describe, expect, test } from 'bun:test'
import { topicIdFromRandomBytes } from '../../../../src/core/foundation/base/index.ts'
import {
  ClusterMachine,
  type ClusterRecord,
  clusterRecordCodec,
  NEWEST_FEATURE_LEVEL as NEWEST,
  OLDEST_FEATURE_LEVEL as OLDEST,
  ProducerIdPrefixAllocator,
} from '../../../../src/core/cluster/metadata/index.ts'
import { UnreadableRecordError } from '../../../../src/core/foundation/machine/index.ts'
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

describe('raising the feature level', () => {
  test('raises the level only if every registered broker supports it in its current broker epoch', () => {
    const bench = new ClusterMachineRig({}, [null], undefined, OLDEST)
    const second = bench.join(2)
    const raise = { kind: 'raise-feature-level', level: NEWEST } as const
    const own = { nodeId: 1, brokerEpoch: bench.image.broker(1)!.brokerEpoch, level: NEWEST }
    expect(bench.submit({ ...raise, able: [own] })).toMatchObject({
      kind: 'level-refused',
      unable: [{ nodeId: 2, level: null }],
    })
    expect(bench.submit({ ...raise, able: [own, { nodeId: 2, brokerEpoch: second, level: OLDEST }] })).toMatchObject({
      kind: 'level-refused',
      unable: [{ nodeId: 2, level: OLDEST }],
    })
    expect(
      bench.submit({ ...raise, able: [own, { nodeId: 2, brokerEpoch: second - 1, level: NEWEST }] }),
    ).toMatchObject({
      kind: 'level-refused',
    })
    expect(bench.image.featureLevel).toBe(OLDEST)
    const able = [own, { nodeId: 2, brokerEpoch: second, level: NEWEST }]
    expect(bench.submit({ ...raise, able })).toEqual({ kind: 'level-raised', level: NEWEST, was: OLDEST })
    expect(bench.image.featureLevel).toBe(NEWEST)
    const { writes } = bench
    expect(bench.submit({ ...raise, able: [] })).toEqual({ kind: 'level-raised', level: NEWEST, was: NEWEST })
    expect(bench.submit({ ...raise, level: OLDEST, able })).toMatchObject({ kind: 'level-refused', was: NEWEST })
    const newer = able.map((one) => ({ ...one, level: NEWEST + 1 }))
    expect(bench.submit({ ...raise, level: NEWEST + 1, able: newer })).toMatchObject({ kind: 'level-refused' })
    expect(bench.writes).toBe(writes)
  })

  test('rejects the registration of a broker that does not support the current level', () => {
    const bench = new ClusterMachineRig({}, [null], undefined, OLDEST)
    const able = [{ nodeId: 1, brokerEpoch: bench.image.broker(1)!.brokerEpoch, level: NEWEST }]
    bench.submit({ kind: 'raise-feature-level', level: NEWEST, able })
    const register = { kind: 'register-broker', nodeId: 2, incarnationId: 'a', directoryId: 'b', rack: null } as const
    const old = { ...register, address: 'http://two', isCaughtUp: false, epochAtLeast: 1 }
    expect(bench.submit(old)).toEqual({ kind: 'level-too-low', nodeId: 2, knows: 0, level: NEWEST })
    expect(bench.image.broker(2)).toBeNull()
    expect(bench.submit({ ...old, featureLevel: NEWEST })).toMatchObject({ kind: 'registered' })
  })

  test('decides nothing below the oldest level but the raise to it, which a stopped broker does not block', () => {
    const bench = new ClusterMachineRig({}, [], undefined, OLDEST - 1)
    const site = { directoryId: 'd', rack: null, address: '' }
    bench.put({ kind: 'broker-registered', nodeId: 2, incarnationId: 'i', ...site, brokerEpoch: 1, isFenced: false })
    expect(() => bench.submit({ kind: 'create-topic', name: 't' })).toThrow('no record is of a level above')
    const raise = (level: number) => bench.submit({ kind: 'raise-feature-level', level, able: [] }).kind
    expect([raise(NEWEST), raise(OLDEST), raise(NEWEST)]).toEqual(['level-refused', 'level-raised', 'level-refused'])
  })

  test('a later raise does not change since when the cluster has a feature, also in a snapshot', () => {
    const bench = new ClusterMachineRig({}, [], undefined, 0)
    for (const level of [8, 14, OLDEST, NEWEST])
      bench.put({ kind: 'feature-level-raised', level, raisedAt: 100 * level })
    for (const image of [bench.image, bench.replayed(bench.machine.snapshot()).view()])
      expect(
        (['markedResults', 'erasure', 'erasureLeftovers'] as const).map((one) => image.hasFeatureSince(one)),
      ).toEqual([800, 1_400, 1_500])
  })
})

describe('metadata records written by a newer version', () => {
  test('decoding an unknown feature level throws an error that asks for an upgrade', () => {
    const record = { kind: 'feature-level-raised', level: NEWEST + 1, raisedAt: 1 }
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
