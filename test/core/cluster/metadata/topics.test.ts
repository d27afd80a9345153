import { describe as group, expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import { limits, topicIdFromRandomBytes } from '../../../../src/core/foundation/base/index.ts'
import type {
  ClusterCommand,
  ClusterReply,
  TopicImage,
  ClusterCommandOf,
} from '../../../../src/core/cluster/metadata/index.ts'
import { ClusterMachineRig, serializeClusterImage } from './cluster-bench.ts'

function topicOf(reply: ClusterReply): TopicImage {
  if (!('topic' in reply) || typeof reply.topic === 'string') throw new Error(`no topic in ${reply.kind}`)
  return reply.topic
}

const DAY_MS = 86_400_000

group('topic creation', () => {
  test('create-topic stores the given settings and uses defaults for the rest', () => {
    const bench = new ClusterMachineRig({ partitions: 2 })
    const reply = bench.submit({ kind: 'create-topic', name: 'orders', config: { retentionMs: DAY_MS } })
    expect(reply).toEqual({
      kind: 'created',
      topic: {
        id: topicOf(reply).id,
        name: 'orders',
        partitions: [0, 1].map((partition) => ({
          partition,
          state: 'active',
          replicas: [1],
          adding: [],
          removing: [],
          isr: [1],
          elr: [],
          leader: 1,
          lastKnownLeader: null,
          leaderEpoch: 3,
          partitionEpoch: 3,
        })),
        nextPartition: 2,
        replicationFactor: 3,
        config: { retentionMs: DAY_MS, inherited: {} },
        createdAt: bench.nowMs,
      },
    })
    expect(bench.image.topicNamed('orders')).toEqual(topicOf(reply))
    expect(bench.image.topicById(topicOf(reply).id)).toEqual(topicOf(reply))
  })

  const given = { partitions: 4, replicationFactor: 2, config: { retentionMs: DAY_MS, flush: 'os' } }
  const repeats: [string, Partial<ClusterCommandOf<'create-topic'>>, 'exists' | string[]][] = [
    ['no settings', {}, 'exists'],
    ['the same settings', given, 'exists'],
    ['a value equal to the effective default', { config: { segmentMs: DAY_MS } }, 'exists'],
    ['a different partition count', { partitions: 3 }, ['/partitions']],
    ['a different replication factor', { replicationFactor: 3 }, ['/replicationFactor']],
    ['a different config value', { config: { flush: 'group', retentionMs: DAY_MS } }, ['/config/flush']],
    ['a config value that differs from the default', { config: { segmentMs: 5_000 } }, ['/config/segmentMs']],
  ]
  test.each(repeats)(
    'create-topic for an existing topic writes nothing and reports any settings that differ (second request has: %s)',
    (_, again, expected) => {
      const bench = new ClusterMachineRig()
      const topic = topicOf(bench.submit({ kind: 'create-topic', name: 't', ...given }))
      const reply = bench.submit({ kind: 'create-topic', name: 't', ...again })
      expect(bench.writes).toBe(1)
      if (expected === 'exists') {
        expect(reply).toEqual({ kind: 'exists', topic })
      } else {
        if (reply.kind !== 'exists-differently') throw new Error(reply.kind)
        expect(reply.topic).toEqual(topic)
        expect(reply.differences.map((d) => d.pointer)).toEqual(expected as string[])
      }
    },
  )

  test('create-topic for an existing topic with a different partition count reports both the requested and the existing count', () => {
    const bench = new ClusterMachineRig()
    bench.submit({ kind: 'create-topic', name: 't', partitions: 2 })
    const reply = bench.submit({ kind: 'create-topic', name: 't', partitions: 5 })
    expect(reply).toMatchObject({ differences: [{ pointer: '/partitions', given: 5, existing: 2 }] })
  })

  test.each(['', '.', '..', 'a/b', 'a\0b', 'ü', 'a b', 'x'.repeat(250)])(
    'create-topic rejects the invalid name %p',
    (name) => {
      const bench = new ClusterMachineRig()
      expect(bench.submit({ kind: 'create-topic', name })).toEqual({ kind: 'invalid-name', name })
      expect(bench.writes).toBe(0)
    },
  )

  test('rejects creating or deleting a topic with an internal name', () => {
    const bench = new ClusterMachineRig()
    expect(bench.submit({ kind: 'create-topic', name: '__groups' })).toMatchObject({ kind: 'internal-name' })
    expect(bench.submit({ kind: 'delete-topic', name: '__groups' })).toMatchObject({ kind: 'internal-name' })
  })

  test('a deleted topic cannot be auto-created for 60 seconds, but can be created explicitly', () => {
    const bench = new ClusterMachineRig()
    bench.submit({ kind: 'create-topic', name: 't' })
    bench.submit({ kind: 'delete-topic', name: 't' })
    const deletedAt = bench.nowMs
    bench.nowMs += 59_999
    expect(bench.submit({ kind: 'create-topic', name: 't', isAuto: true })).toEqual({
      kind: 'recently-deleted',
      name: 't',
      deletedAt,
      allowedAt: deletedAt + 60_000,
    })
    bench.nowMs += 1
    expect(bench.submit({ kind: 'create-topic', name: 't', isAuto: true }).kind).toBe('created')
    bench.submit({ kind: 'delete-topic', name: 't' })
    expect(bench.submit({ kind: 'create-topic', name: 't' }).kind).toBe('created')
  })

  test('auto-creation accepts an existing topic with a different partition count', () => {
    const bench = new ClusterMachineRig()
    bench.submit({ kind: 'create-topic', name: 't', partitions: 4 })
    expect(bench.submit({ kind: 'create-topic', name: 't', partitions: 1, isAuto: true }).kind).toBe('exists')
  })

  test('rejects create-topic once TOPICS_MAX topics exist', () => {
    const bench = new ClusterMachineRig()
    for (let i = 0; i < limits.TOPICS_MAX; i++) {
      const id = bench.options.newTopicId()
      const name = `t${i}`
      bench.machine.apply({
        kind: 'topic-created',
        id,
        name,
        partitionCount: 1,
        replicationFactor: 1,
        config: {},
        createdAt: 0,
      })
    }
    expect(bench.machine.decide({ kind: 'create-topic', name: 'x' }, 0)).toEqual({
      records: [],
      reply: { kind: 'too-many-topics', topicsMax: limits.TOPICS_MAX },
    })
  })
})

group('topic field validation', () => {
  const cases: [string, Partial<ClusterCommandOf<'create-topic'>>, [string, string][]][] = [
    ['an unknown config key', { config: { retention: 1 } }, [['/config/retention', 'unknown']]],
    ['a config key with a slash', { config: { 'a/b~c': 1 } }, [['/config/a~1b~0c', 'unknown']]],
    [
      'config keys named after Object.prototype properties',
      { config: { toString: 1, constructor: 2 } },
      [
        ['/config/toString', 'unknown'],
        ['/config/constructor', 'unknown'],
      ],
    ],
    ['a string in a numeric setting', { config: { retentionMs: '7d' } }, [['/config/retentionMs', 'type']]],
    ['a fraction in an integer setting', { config: { segmentBytes: 1e6 + 0.5 } }, [['/config/segmentBytes', 'type']]],
    ['a null setting', { config: { retentionMs: null } }, [['/config/retentionMs', 'type']]],
    ['a value below the minimum', { config: { segmentBytes: 1 } }, [['/config/segmentBytes', 'bounds']]],
    ['-1 for a setting that cannot be unlimited', { config: { segmentMs: -1 } }, [['/config/segmentMs', 'bounds']]],
    [
      'a value above the maximum',
      { config: { recordBytesMax: limits.LARGE_RECORD_BYTES_MAX + 1 } },
      [['/config/recordBytesMax', 'bounds']],
    ],
    [
      'invalid enum values',
      { config: { flush: 'never', compression: 7 } },
      [
        ['/config/flush', 'bounds'],
        ['/config/compression', 'type'],
      ],
    ],
    ['zero partitions', { partitions: 0 }, [['/partitions', 'bounds']]],
    [
      'too many partitions',
      { partitions: 1025, replicationFactor: 9 },
      [
        ['/partitions', 'bounds'],
        ['/replicationFactor', 'bounds'],
      ],
    ],
    ['a fractional partition count', { partitions: 1.5 }, [['/partitions', 'type']]],
    [
      'minInSyncReplicas above the replication factor',
      { replicationFactor: 2, config: { minInSyncReplicas: 3 } },
      [['/config/minInSyncReplicas', 'bounds']],
    ],
  ]
  test.each(cases)('create-topic reports every invalid field and writes nothing: %s', (_, fields, expected) => {
    const bench = new ClusterMachineRig()
    const reply = bench.submit({ kind: 'create-topic', name: 't', ...fields })
    if (reply.kind !== 'invalid-topic') throw new Error(reply.kind)
    expect(reply.errors.map((e): [string, string] => [e.pointer, e.code])).toEqual(expected)
    for (const error of reply.errors) expect(error.message.length).toBeGreaterThan(5)
    expect(bench.writes).toBe(0)
  })

  test('alter-topic rejects a minInSyncReplicas above the replication factor', () => {
    const bench = new ClusterMachineRig()
    bench.submit({ kind: 'create-topic', name: 't', replicationFactor: 1 })
    const reply = bench.submit({ kind: 'alter-topic', name: 't', config: { minInSyncReplicas: 2 } })
    expect(reply.kind).toBe('invalid-topic')
  })
})

group('topic changes and producer id allocation', () => {
  test('alter-topic merges settings, resets null fields to their defaults and writes nothing for a no-op', () => {
    const bench = new ClusterMachineRig()
    bench.submit({ kind: 'create-topic', name: 't', config: { retentionMs: DAY_MS, flush: 'os' } })
    const reply = bench.submit({ kind: 'alter-topic', name: 't', config: { flush: null, segmentMs: 9_000 } })
    expect(topicOf(reply).config).toEqual({ retentionMs: DAY_MS, segmentMs: 9_000, inherited: {} })
    expect(bench.image.topicNamed('t')).toEqual(topicOf(reply))
    bench.submit({ kind: 'alter-topic', name: 't', config: { flush: null, segmentMs: 9_000 } })
    expect(bench.writes).toBe(2)
  })

  test('add-partitions accepts a higher or equal count and rejects a lower or excessive one', () => {
    const bench = new ClusterMachineRig()
    bench.submit({ kind: 'create-topic', name: 't', partitions: 2 })
    expect(topicOf(bench.submit({ kind: 'add-partitions', name: 't', count: 4 })).partitions).toHaveLength(4)
    expect(bench.submit({ kind: 'add-partitions', name: 't', count: 4 }).kind).toBe('grown')
    expect(bench.submit({ kind: 'add-partitions', name: 't', count: 3 })).toMatchObject({
      kind: 'cannot-shrink',
      given: 3,
    })
    expect(bench.submit({ kind: 'add-partitions', name: 't', count: 1025 }).kind).toBe('invalid-topic')
    expect(bench.writes).toBe(2)
  })

  test('returns unknown-topic when altering, growing or deleting a missing topic', () => {
    const bench = new ClusterMachineRig()
    const refused: ClusterReply = { kind: 'unknown-topic', name: 't' }
    expect(bench.submit({ kind: 'alter-topic', name: 't', config: {} })).toEqual(refused)
    expect(bench.submit({ kind: 'add-partitions', name: 't', count: 2 })).toEqual(refused)
    expect(bench.submit({ kind: 'delete-topic', name: 't' })).toEqual(refused)
  })

  test('the cluster metadata keeps the id and name of a deleted topic, and drops them after 31 days', () => {
    const bench = new ClusterMachineRig()
    const { id } = topicOf(bench.submit({ kind: 'create-topic', name: 't' }))
    bench.submit({ kind: 'delete-topic', name: 't' })
    expect(bench.image.isDeleted(id)).toBe(true)
    expect(bench.image.deletedAt('t')).toBe(bench.nowMs)
    bench.nowMs += 31 * DAY_MS
    bench.submit({ kind: 'create-topic', name: 'u' })
    bench.submit({ kind: 'delete-topic', name: 'u' })
    expect(bench.image.isDeleted(id)).toBe(false)
    expect(bench.image.deletedAt('t')).toBeNull()
  })

  test('allocates producer ids in blocks that do not overlap', () => {
    const bench = new ClusterMachineRig()
    const firstId = 2 ** 40
    expect(bench.submit({ kind: 'allocate-producer-ids', count: 100 })).toEqual({
      kind: 'producer-ids',
      firstId,
      count: 100,
    })
    expect(bench.submit({ kind: 'allocate-producer-ids', count: 5 })).toMatchObject({ firstId: firstId + 100 })
    const isKnown = [0, 1, firstId - 1, firstId, firstId + 104, firstId + 105].map((id) => bench.image.isProducerId(id))
    expect(isKnown).toEqual([false, false, false, true, true, false])
  })

  test('the controller starts a new producer id range if the current range is partly used or has too few ids left', () => {
    const bench = new ClusterMachineRig()
    const start = 2 ** 40
    bench.put({ kind: 'producer-ids-allocated', nextProducerId: start + 7 })
    expect(bench.submit({ kind: 'allocate-producer-ids', count: 5 })).toMatchObject({ firstId: start + 2 ** 24 })
    bench.put({ kind: 'producer-ids-allocated', nextProducerId: start + 2 * 2 ** 24 - 3 })
    expect(bench.submit({ kind: 'allocate-producer-ids', count: 4 })).toMatchObject({ firstId: start + 2 * 2 ** 24 })
    bench.put({ kind: 'producer-ids-allocated', nextProducerId: start + 3 * 2 ** 24 })
    expect(bench.submit({ kind: 'allocate-producer-ids', count: 1 })).toMatchObject({ firstId: start + 3 * 2 ** 24 })
  })

  test('small producer ids allocated by an earlier version stay valid, and new producer ids start at 2^40', () => {
    const bench = new ClusterMachineRig()
    bench.put({ kind: 'producer-ids-allocated', nextProducerId: 20_000_001 })
    const reply = bench.submit({ kind: 'allocate-producer-ids', count: 1 })
    expect(reply).toMatchObject({ firstId: 2 ** 40 })
    const known = [1, 20_000_000, 20_000_001].map((id) => bench.image.isProducerId(id))
    expect(known).toEqual([true, true, false])
  })

  test.each([-1, 0, 0.5, Number.NaN, Number.MAX_SAFE_INTEGER])(
    'clamps a request for %p producer ids to a valid block size',
    (count) => {
      const reply = new ClusterMachineRig().submit({ kind: 'allocate-producer-ids', count })
      expect(reply).toMatchObject({ kind: 'producer-ids', count: count > 1 ? 2 ** 16 : 1 })
    },
  )
})

group('internal topics', () => {
  test('creates an internal topic once, compacted and with unlimited retention, regardless of broker defaults', () => {
    const bench = new ClusterMachineRig({ partitions: 3, config: { flush: 'os', retentionMs: 1_000 } })
    const reply = bench.submit({ kind: 'create-internal-topic', name: '__groups' })
    expect(reply).toMatchObject({ kind: 'created', topic: { name: '__groups', config: { flush: 'group' } } })
    const { partitions, config } = topicOf(reply)
    expect(partitions).toHaveLength(16)
    expect(config).toMatchObject({ cleanup: 'compact', retentionMs: -1, retentionBytes: -1 })
    bench.nowMs += 1
    expect(bench.submit({ kind: 'create-internal-topic', name: '__groups' })).toEqual({
      kind: 'exists',
      topic: topicOf(reply),
    })
    expect(bench.writes).toBe(1)
  })

  test('clients cannot create, alter or delete an internal topic, and topic counts and lists exclude it', () => {
    const bench = new ClusterMachineRig()
    bench.submit({ kind: 'create-internal-topic', name: '__groups' })
    bench.submit({ kind: 'create-topic', name: 'orders' })
    for (const command of [
      { kind: 'create-topic', name: '__naru' },
      { kind: 'create-topic', name: '__groups' },
      { kind: 'alter-topic', name: '__groups', config: { retentionMs: 1_000 } },
      { kind: 'add-partitions', name: '__groups', count: 32 },
      { kind: 'delete-topic', name: '__groups' },
    ] as const) {
      expect(bench.submit(command).kind).toBe('internal-name')
    }
    expect(bench.image.topicCount).toBe(1)
    expect(bench.image.names).toEqual(['orders'])
    expect(bench.image.internalNames).toEqual(['__groups'])
  })
})

const topicNameArbitrary = fc.constantFrom('a', 'b', 'c', '__naru', 'no/name')
const topicConfigArbitrary = fc.record(
  {
    retentionMs: fc.constantFrom(-1, 5_000, 'bad', null),
    flush: fc.constantFrom('os', 'group', null),
    cleanup: fc.constantFrom('delete', 'both'),
  },
  { requiredKeys: [] },
)
const commandArbitrary: fc.Arbitrary<ClusterCommand> = fc.oneof(
  fc.record({
    kind: fc.constant('create-topic' as const),
    name: topicNameArbitrary,
    partitions: fc.integer({ min: 0, max: 5 }),
    config: topicConfigArbitrary,
    isAuto: fc.boolean(),
  }),
  fc.constant({ kind: 'create-internal-topic' as const, name: '__groups' as const }),
  fc.record({ kind: fc.constant('alter-topic' as const), name: topicNameArbitrary, config: topicConfigArbitrary }),
  fc.record({ kind: fc.constant('delete-topic' as const), name: topicNameArbitrary }),
  fc.record({
    kind: fc.constant('add-partitions' as const),
    name: topicNameArbitrary,
    count: fc.integer({ min: 0, max: 9 }),
  }),
  fc.record({
    kind: fc.constant('retire-partition' as const),
    name: topicNameArbitrary,
    partition: fc.integer({ min: 0, max: 6 }),
    afterMs: fc.integer({ min: -1, max: 100_000 }),
  }),
  fc.record({ kind: fc.constant('allocate-producer-ids' as const), count: fc.integer({ min: 1, max: 9 }) }),
)

test('after random topic commands, rebuilding the metadata from the log, a snapshot or deltas gives the live metadata, and earlier images are unchanged', async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.tuple(commandArbitrary, fc.integer({ min: 0, max: 50_000 })), { maxLength: 40, size: 'max' }),
      (commands) => {
        const bench = new ClusterMachineRig()
        const past: { image: ClusterMachineRig['image']; was: string }[] = []
        for (const [next, waitMs] of commands) {
          const before = bench.image
          past.push({ image: before, was: serializeClusterImage(before) })
          bench.submit(next)
          bench.nowMs += waitMs
          for (const timer of [...bench.timers.keys()]) if (timer.startsWith('retire/')) bench.fire(timer)
          for (const { partitions, nextPartition } of bench.image.topics()) {
            const numbers = partitions.map(({ partition }) => partition)
            expect([...new Set([...numbers, nextPartition])].sort((a, b) => a - b)).toEqual([...numbers, nextPartition])
            expect(partitions.some(({ state }) => state === 'active')).toBe(true)
            for (const { retirement } of partitions)
              expect(retirement?.removeAt ?? Infinity).toBeGreaterThan(bench.nowMs)
          }
          const delta = bench.image.deltaSince(before)
          const followed = new Map([...before.topics()].map((topic) => [topic.id, topic]))
          for (const topic of delta.changed) followed.set(topic.id, topic)
          for (const id of delta.removed) followed.delete(id)
          expect(followed).toEqual(new Map([...bench.image.topics()].map((topic) => [topic.id, topic])))
        }
        for (const { image, was } of past) expect(serializeClusterImage(image)).toBe(was)
        expect(serializeClusterImage(bench.replayed().view())).toBe(serializeClusterImage(bench.image))
        expect(serializeClusterImage(bench.replayed(bench.machine.snapshot()).view())).toBe(
          serializeClusterImage(bench.image),
        )
      },
    ),
    { numRuns: 200 },
  )
})

/** Measures work as the number of map nodes created or compared, since images share all unchanged nodes. */
test.each([1_000, 4_000, 10_000])(
  'a topic change creates or compares fewer than 60 nodes of the metadata tree in a cluster with %i topics',
  (topics) => {
    const work = { nodes: 0 }
    const bench = new ClusterMachineRig({}, [null], work)
    for (let i = 0; i < topics - 1; i++) {
      bench.put({
        kind: 'topic-created',
        id: topicIdFromRandomBytes(new Uint8Array(20).map((_, at) => (at < 4 ? (i >> (at * 5)) & 31 : 31))),
        name: `topic-${i}`,
        partitionCount: 1,
        replicationFactor: 1,
        config: {},
        createdAt: 1,
      })
    }
    const changes: ClusterCommand[] = [
      { kind: 'create-topic', name: 'another' },
      { kind: 'add-partitions', name: 'another', count: 2 },
      { kind: 'alter-topic', name: 'topic-17', config: { retentionMs: 60_000 } },
      { kind: 'retire-partition', name: 'another', partition: 0, afterMs: 0 },
      { kind: 'delete-topic', name: 'another' },
      { kind: 'allocate-producer-ids', count: 10 },
    ]
    for (const change of changes) {
      const before = bench.image
      work.nodes = 0
      const { records } = bench.machine.decide(change, bench.nowMs)
      expect(records.length).toBeGreaterThan(0)
      for (const record of records) bench.machine.apply(record)
      const { changed, removed } = bench.image.deltaSince(before)
      expect(changed.length + removed.length).toBeLessThanOrEqual(1)
      expect(work.nodes).toBeLessThan(60)
    }
  },
)
