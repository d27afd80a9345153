import { describe as group, expect, test } from 'bun:test'
import { OLDEST_FEATURE_LEVEL, NEWEST_FEATURE_LEVEL } from '../../../../src/core/cluster/metadata/index.ts'
import { fc } from '../../../fast-check.ts'
import type { ClusterCommand, PartitionImage, TopicImage } from '../../../../src/core/cluster/metadata/index.ts'
import { ClusterMachineRig, serializeClusterImage } from './cluster-bench.ts'

const HEALTHY_HEARTBEAT = { isCaughtUp: true, isStopping: false }
const THREE_BROKERS = [null, null, null]

function partitionsOf(bench: ClusterMachineRig, name = 't'): readonly PartitionImage[] {
  return bench.image.topicNamed(name)!.partitions
}

/** Returns the leader of every partition, ordered by topic name. */
const leadersOf = (bench: ClusterMachineRig): (number | null)[] =>
  bench.image.names.flatMap((name) => partitionsOf(bench, name)).map(({ leader }) => leader)

/** Creates three topics, whose leaders are spread over three brokers. */
function createThreeTopics(bench: ClusterMachineRig): void {
  for (const name of ['a', 'b', 'c']) bench.submit({ kind: 'create-topic', name, partitions: 2 })
}

function registration(nodeId: number, more: object = {}): Extract<ClusterCommand, { kind: 'register-broker' }> {
  return {
    kind: 'register-broker',
    nodeId,
    incarnationId: 'another',
    directoryId: `folder-${nodeId}`,
    rack: null,
    address: `http://broker-${nodeId}`,
    isCaughtUp: false,
    epochAtLeast: 1,
    featureLevel: NEWEST_FEATURE_LEVEL,
    ...more,
  }
}

group('broker registration', () => {
  test('each registration gets a higher broker epoch than the previous one, and at least the minimum epoch that the broker requests', () => {
    const bench = new ClusterMachineRig()
    const first = bench.join(2)
    const again = bench.join(2)
    expect(again).toBeGreaterThan(first)
    const reply = bench.submit(registration(3, { epochAtLeast: 500 }))
    expect(reply).toEqual({ kind: 'registered', brokerEpoch: 500 })
    expect(bench.join(4)).toBe(501)
  })

  test('a repeated broker registration returns the same reply and writes no metadata record', () => {
    const bench = new ClusterMachineRig()
    const reply = bench.submit(registration(2))
    const { writes } = bench
    expect(bench.submit(registration(2))).toEqual(reply)
    expect(bench.writes).toBe(writes)
  })

  test('rejects a registration if the node id belongs to another data directory', () => {
    const bench = new ClusterMachineRig()
    bench.join(2)
    const { writes } = bench
    expect(bench.submit(registration(2, { directoryId: 'other' }))).toEqual({
      kind: 'foreign-directory',
      nodeId: 2,
      address: 'http://broker-2',
    })
    expect(bench.writes).toBe(writes)
  })

  test('a restarted broker leads no partition until it has caught up on metadata, then leads with new epochs', () => {
    const bench = new ClusterMachineRig()
    bench.submit({ kind: 'create-topic', name: 't', partitions: 2 })
    const before = partitionsOf(bench)
    const reply = bench.submit(registration(1))
    if (reply.kind !== 'registered') throw new Error(reply.kind)
    expect(leadersOf(bench)).toEqual([null, null])
    const { brokerEpoch } = reply
    const heartbeat = { kind: 'broker-heartbeat', nodeId: 1, brokerEpoch, ...HEALTHY_HEARTBEAT } as const
    expect(bench.submit({ ...heartbeat, isCaughtUp: false })).toEqual({ kind: 'heard', isFenced: true })
    expect(leadersOf(bench)).toEqual([null, null])
    expect(bench.submit(heartbeat)).toEqual({ kind: 'heard', isFenced: false })
    expect(leadersOf(bench)).toEqual([1, 1])
    for (const [i, { leaderEpoch, partitionEpoch, isr }] of partitionsOf(bench).entries()) {
      expect(leaderEpoch).toBeGreaterThan(before[i].leaderEpoch)
      expect(partitionEpoch).toBe(leaderEpoch)
      expect(isr).toEqual([1])
    }
  })
})

group('broker liveness', () => {
  test('a heartbeat renews the broker session without a write, and a session timeout fences the broker', () => {
    const bench = new ClusterMachineRig({}, THREE_BROKERS)
    createThreeTopics(bench)
    const { brokerEpoch } = bench.image.broker(2)!
    const { writes } = bench
    bench.submit({ kind: 'broker-heartbeat', nodeId: 2, brokerEpoch, ...HEALTHY_HEARTBEAT })
    expect(bench.writes).toBe(writes)
    expect(bench.timers.has('broker/2')).toBe(true)
    bench.fire('broker/2')
    expect(bench.image.broker(2)!.isFenced).toBe(true)
    expect([...bench.image.liveBrokers()].map(({ nodeId }) => nodeId)).toEqual([1, 3])
    expect(new Set(leadersOf(bench))).toEqual(new Set([1, 3]))
    expect(bench.timers.has('broker/2')).toBe(false)
  })

  test('a partition stays offline while its only in-sync replica is fenced, and recovers when that broker returns', () => {
    const bench = new ClusterMachineRig({ replicationFactor: 1 }, THREE_BROKERS)
    createThreeTopics(bench)
    const before = leadersOf(bench)
    bench.fire('broker/3')
    expect(leadersOf(bench)).toEqual(before.map((leader) => (leader === 3 ? null : leader)))
    for (const nodeId of [1, 2]) bench.join(nodeId)
    expect(leadersOf(bench)).toEqual(before.map((leader) => (leader === 3 ? null : leader)))
    bench.join(3)
    expect(leadersOf(bench)).toEqual(before)
  })

  test('the controller does not fence itself when its session timer fires', () => {
    const bench = new ClusterMachineRig()
    bench.fire('broker/1')
    expect(bench.image.broker(1)!.isFenced).toBe(false)
    expect(bench.timers.has('broker/1')).toBe(true)
  })

  test('a session timer from an earlier registration does not fence the broker', () => {
    const bench = new ClusterMachineRig({}, THREE_BROKERS)
    const late = bench.timers.get('broker/2')!
    bench.join(2)
    bench.submit(late)
    expect(bench.image.broker(2)!.isFenced).toBe(false)
  })

  test('a heartbeat with isStopping fences the broker and removes its leaderships immediately', () => {
    const bench = new ClusterMachineRig({}, THREE_BROKERS)
    createThreeTopics(bench)
    const { brokerEpoch } = bench.image.broker(2)!
    const reply = bench.submit({
      kind: 'broker-heartbeat',
      nodeId: 2,
      brokerEpoch,
      ...HEALTHY_HEARTBEAT,
      isStopping: true,
    })
    expect(reply).toEqual({ kind: 'heard', isFenced: true })
    expect(leadersOf(bench)).not.toContain(2)
  })

  test('the controller rejects a broker heartbeat with stale-broker if the node id is unknown or the broker epoch is old', () => {
    const bench = new ClusterMachineRig()
    const { brokerEpoch } = bench.image.broker(1)!
    bench.join(1)
    for (const nodeId of [1, 9]) {
      expect(bench.submit({ kind: 'broker-heartbeat', nodeId, brokerEpoch, ...HEALTHY_HEARTBEAT })).toEqual({
        kind: 'stale-broker',
      })
    }
  })
})

group('replica assignment as the cluster grows', () => {
  test('assigns replicas to joining brokers up to the replication factor without changing leaders', () => {
    const bench = new ClusterMachineRig()
    bench.submit({ kind: 'create-topic', name: 't', partitions: 4 })
    bench.submit({ kind: 'create-topic', name: 'single', partitions: 1, replicationFactor: 1 })
    expect(partitionsOf(bench).map(({ replicas }) => replicas)).toEqual([[1], [1], [1], [1]])
    for (const count of [2, 3, 4]) {
      bench.join(count)
      bench.fire('grow-replicas')
      for (const { replicas, adding, isr, leader } of partitionsOf(bench)) {
        expect(replicas).toHaveLength(Math.min(count, 3))
        expect(adding.toSorted((a, b) => a - b)).toEqual([2, 3].slice(0, count - 1))
        expect(isr).toEqual([1])
        expect(leader).toBe(1)
      }
    }
    expect(partitionsOf(bench, 'single')[0].replicas).toEqual([1])
    expect(new Set(partitionsOf(bench).flatMap(({ replicas }) => replicas))).toEqual(new Set([1, 2, 3]))
  })

  test('when a broker joins, the controller adds replicas to 3,000 partitions in steps instead of one', () => {
    const bench = new ClusterMachineRig()
    for (const name of ['a', 'b', 'c']) bench.submit({ kind: 'create-topic', name, partitions: 1_000 })
    bench.join(2)
    let steps = 0
    for (let more = true; more; steps++) {
      const { records, timers = [] } = bench.machine.decide({ kind: 'grow-replicas' }, 0)
      for (const record of records) bench.machine.apply(record)
      more = timers.length > 0
    }
    expect(steps).toBeWithin(3, 5)
    for (const { partitions } of bench.image.topics()) {
      for (const { adding } of partitions) expect(adding).toEqual([2])
    }
  })

  test('places new topics and added partitions on live brokers, if there are enough', () => {
    const bench = new ClusterMachineRig({ replicationFactor: 2 }, THREE_BROKERS)
    bench.fire('broker/2')
    bench.submit({ kind: 'create-topic', name: 't', partitions: 2 })
    bench.submit({ kind: 'add-partitions', name: 't', count: 4 })
    for (const { replicas } of partitionsOf(bench)) expect(new Set(replicas)).toEqual(new Set([1, 3]))
    expect(new Set(leadersOf(bench))).toEqual(new Set([1, 3]))
  })

  test('rejects create-topic if no broker is live', () => {
    const bench = new ClusterMachineRig({}, [])
    expect(bench.submit({ kind: 'create-topic', name: 't' })).toEqual({ kind: 'no-live-broker' })
  })
})

test('a topic created before any broker registered is led by broker 1 once it registers', () => {
  const bench = new ClusterMachineRig({}, [], undefined, 0)
  const id = bench.options.newTopicId()
  const old = { id, name: 't', replicationFactor: 3, config: {}, createdAt: 0 }
  bench.machine.apply({ kind: 'topic-created', ...old, partitionCount: 2 })
  bench.submit({ kind: 'raise-feature-level', level: OLDEST_FEATURE_LEVEL, able: [] })
  expect(leadersOf(bench)).toEqual([null, null])
  bench.submit(registration(1, { isCaughtUp: true, epochAtLeast: 17 }))
  expect(partitionsOf(bench).map(({ leader, leaderEpoch, isr }) => [leader, leaderEpoch, isr])).toEqual([
    [1, 17, [1]],
    [1, 17, [1]],
  ])
})

// Property test over random command sequences.

const nodeIdArbitrary = fc.integer({ min: 1, max: 5 })
const stepArbitrary = fc.oneof(
  fc.record({ do: fc.constant('join' as const), node: nodeIdArbitrary, isCaughtUp: fc.boolean() }),
  fc.record({
    do: fc.constant('beat' as const),
    node: nodeIdArbitrary,
    isCaughtUp: fc.boolean(),
    isStopping: fc.boolean(),
  }),
  fc.record({ do: fc.constant('fence' as const), node: nodeIdArbitrary }),
  fc.record({ do: fc.constant('grow' as const) }),
  fc.record({ do: fc.constant('create' as const), name: fc.constantFrom('a', 'b'), partitions: fc.nat(4) }),
  fc.record({ do: fc.constant('add' as const), name: fc.constantFrom('a', 'b'), count: fc.nat(8) }),
  fc.record({ do: fc.constant('delete' as const), name: fc.constantFrom('a', 'b') }),
)

function applyStep(
  bench: ClusterMachineRig,
  next: typeof stepArbitrary extends fc.Arbitrary<infer Step> ? Step : never,
  at: number,
): void {
  switch (next.do) {
    case 'join': {
      const { node: nodeId, isCaughtUp } = next
      bench.submit(registration(nodeId, { incarnationId: `${at}`, rack: `${nodeId % 2}`, isCaughtUp }))
      return
    }
    case 'beat': {
      const { node: nodeId, isCaughtUp, isStopping } = next
      const brokerEpoch = bench.image.broker(nodeId)?.brokerEpoch ?? 0
      bench.submit({ kind: 'broker-heartbeat', nodeId, brokerEpoch, isCaughtUp, isStopping })
      return
    }
    case 'fence':
      if (bench.timers.has(`broker/${next.node}`)) bench.fire(`broker/${next.node}`)
      return
    case 'grow':
      bench.submit({ kind: 'grow-replicas' })
      return
    case 'create':
      bench.submit({ kind: 'create-topic', name: next.name, partitions: next.partitions })
      return
    case 'add':
      bench.submit({ kind: 'add-partitions', name: next.name, count: next.count })
      return
    case 'delete':
      bench.submit({ kind: 'delete-topic', name: next.name })
      return
  }
}

function assertInvariants(bench: ClusterMachineRig, before: ReadonlyMap<string, TopicImage>): void {
  for (const topic of bench.image.topics()) {
    for (const [i, now] of topic.partitions.entries()) {
      const { replicas, adding, isr, elr, leader } = now
      expect(new Set(replicas).size).toBe(replicas.length)
      expect(replicas).toEqual(expect.arrayContaining([...isr, ...adding, ...elr]))
      expect(new Set([...isr, ...adding, ...elr]).size).toBe(isr.length + adding.length + elr.length)
      expect(isr.filter((nodeId) => bench.image.broker(nodeId)!.isFenced)).toEqual([])
      if (leader !== null) {
        expect(isr).toContain(leader)
        expect(bench.image.broker(leader)!.isFenced).toBe(false)
      }
      const was = before.get(topic.id)?.partitions[i]
      if (was === undefined || was === now) continue
      expect(now.partitionEpoch).toBeGreaterThan(was.partitionEpoch)
      expect([...was.isr, ...was.elr]).toEqual(expect.arrayContaining([...now.isr]))
      expect(now.replicas).toEqual(expect.arrayContaining([...was.replicas]))
      expect(now.leaderEpoch).toBeGreaterThanOrEqual(was.leaderEpoch)
      if (now.leader !== was.leader) expect(now.leaderEpoch).toBeGreaterThan(was.leaderEpoch)
    }
  }
}

test('after random broker and topic commands, every leader is a live in-sync replica, only eligible replicas join the ISR, and no epoch decreases', async () => {
  await fc.assert(
    fc.property(fc.array(stepArbitrary, { maxLength: 50, size: 'max' }), (steps) => {
      const bench = new ClusterMachineRig({ partitions: 2 })
      for (const [at, next] of steps.entries()) {
        const before = new Map([...bench.image.topics()].map((topic) => [String(topic.id), topic]))
        applyStep(bench, next, at)
        assertInvariants(bench, before)
        for (const { nodeId, isFenced } of bench.image.brokers()) {
          expect(bench.timers.has(`broker/${nodeId}`)).toBe(!isFenced)
        }
      }
      expect(serializeClusterImage(bench.replayed().view())).toBe(serializeClusterImage(bench.image))
      expect(serializeClusterImage(bench.replayed(bench.machine.snapshot()).view())).toBe(
        serializeClusterImage(bench.image),
      )
    }),
    { numRuns: 200 },
  )
})

test('the no-op controller command "look" succeeds and writes no metadata record', () => {
  const bench = new ClusterMachineRig()
  expect(bench.submit({ kind: 'look' })).toEqual({ kind: 'done' })
  expect(bench.writes).toBe(0)
})
