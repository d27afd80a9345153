// Tests ISR changes, leader elections and alter-partition in the cluster state machine.

import { describe as group, expect, test } from 'bun:test'
import { NEWEST_FEATURE_LEVEL, OLDEST_FEATURE_LEVEL } from '../../../../src/core/cluster/metadata/index.ts'
import type { PartitionImage, ClusterCommandOf } from '../../../../src/core/cluster/metadata/index.ts'
import { replicasChangedRecord } from '../../../../src/core/cluster/metadata/placement/alter-partition.ts'
import { ClusterMachineRig, serializeClusterImage } from './cluster-bench.ts'

const THREE_BROKERS = [null, null, null]

/** Creates a cluster with the topic `t`. */
function createReplicatedCluster(
  partitions = 1,
  config: object = {},
  racks: readonly null[] = THREE_BROKERS,
): ClusterMachineRig {
  const bench = new ClusterMachineRig({}, racks)
  bench.submit({ kind: 'create-topic', name: 't', partitions, replicationFactor: 3, config: { ...config } })
  return bench
}

/** Fences a broker by applying the record directly, which also works for the controller. */
const fence = (bench: ClusterMachineRig, nodeId: number): void =>
  bench.put({ kind: 'broker-fenced', nodeId, epoch: bench.image.nextEpoch })

const partitionAt = (bench: ClusterMachineRig, partition = 0, name = 't'): PartitionImage =>
  bench.image.topicNamed(name)!.partitions[partition]

function proposeIsr(
  bench: ClusterMachineRig,
  isr: readonly number[],
  more: Partial<ClusterCommandOf<'alter-partition'>> = {},
) {
  const { leader, leaderEpoch, partitionEpoch, partition } = partitionAt(bench)
  const nodeId = more.nodeId ?? leader ?? 1
  return bench.submit({
    kind: 'alter-partition',
    nodeId,
    brokerEpoch: bench.image.broker(nodeId)!.brokerEpoch,
    topicId: bench.image.topicNamed('t')!.id,
    partition,
    leaderEpoch,
    partitionEpoch,
    isr,
    ...more,
  })
}

group('ISR of new partitions', () => {
  test('a new topic has all replicas in the ISR and its leaders spread evenly over the brokers', () => {
    const bench = createReplicatedCluster(6)
    const partitions = bench.image.topicNamed('t')!.partitions
    for (const { isr, replicas, adding, elr, leader } of partitions) {
      expect(new Set(replicas)).toEqual(new Set([1, 2, 3]))
      expect({ isr, adding, elr, leader }).toEqual({ isr: replicas, adding: [], elr: [], leader: replicas[0] })
    }
    for (const nodeId of [1, 2, 3]) expect(partitions.filter(({ leader }) => leader === nodeId).length).toBe(2)
  })

  test('a fenced broker receives replicas of a new topic but is neither in the ISR nor the leader', () => {
    const bench = createReplicatedCluster()
    fence(bench, 3)
    bench.submit({ kind: 'create-topic', name: 'later', partitions: 3 })
    for (const one of bench.image.topicNamed('later')!.partitions) {
      expect(new Set(one.replicas)).toEqual(new Set([1, 2, 3]))
      expect(new Set(one.isr)).toEqual(new Set([1, 2]))
      expect(one.leader).not.toBe(3)
    }
  })

  test('a new partition has a leader even if most brokers are fenced', () => {
    const bench = createReplicatedCluster(1, {}, [null, null, null, null, null])
    for (const nodeId of [2, 3, 4, 5]) fence(bench, nodeId)
    bench.submit({ kind: 'create-topic', name: 'one', partitions: 8, replicationFactor: 1 })
    expect(bench.image.topicNamed('one')!.partitions.map(({ leader }) => leader)).toEqual(
      Array.from({ length: 8 }, () => 1),
    )
  })

  test("create-topic stores the broker's default minInSyncReplicas in the topic config", () => {
    const bench = new ClusterMachineRig({ config: { minInSyncReplicas: 1 } }, THREE_BROKERS)
    bench.submit({ kind: 'create-topic', name: 't' })
    expect(bench.image.topicNamed('t')!.config).toEqual({ minInSyncReplicas: 1, inherited: {} })
  })
})

group('failover', () => {
  test('fencing a leader removes it from the ISR and elects the next replica in a single write', () => {
    const bench = createReplicatedCluster(3)
    const before = bench.image.topicNamed('t')!.partitions
    const { writes } = bench
    const records = bench.log.length
    bench.fire('broker/2')
    expect(bench.writes - writes).toBe(1)
    expect(bench.log.slice(records).map(({ kind }) => kind)).toEqual(['broker-fenced', 'broker-condition-set'])
    for (const [i, one] of bench.image.topicNamed('t')!.partitions.entries()) {
      expect(one.isr).toEqual(before[i].isr.filter((nodeId) => nodeId !== 2))
      expect(one.leader).toBe(one.isr[0])
      expect(one.elr).toEqual([])
      expect(one.partitionEpoch).toBeGreaterThan(before[i].partitionEpoch)
      const changed = before[i].leader === 2
      expect(one.leaderEpoch > before[i].leaderEpoch).toBe(changed)
    }
  })

  test('a replica that leaves the ISR becomes an eligible leader replica (ELR) if the ISR falls below its minimum size', () => {
    const bench = createReplicatedCluster()
    const [first, second, third] = partitionAt(bench).replicas
    fence(bench, first)
    bench.fire(`broker/${second === 1 ? third : second}`)
    expect(partitionAt(bench).isr.length).toBe(1)
    expect(partitionAt(bench).elr.length).toBe(1)
  })

  test('if the ISR is empty, an eligible leader replica that comes back online becomes the leader and the only ISR member', () => {
    const bench = createReplicatedCluster(1, { minInSyncReplicas: 2 }, [null, null, null, null])
    const [a, b, c] = partitionAt(bench).isr
    fence(bench, c)
    fence(bench, a)
    expect(partitionAt(bench)).toMatchObject({ leader: b, isr: [b], elr: [a] })
    fence(bench, b)
    expect(partitionAt(bench)).toMatchObject({ leader: null, isr: [], lastKnownLeader: b })
    expect(partitionAt(bench).elr).toEqual([a, b])
    bench.join(a)
    expect(partitionAt(bench)).toMatchObject({ leader: a, isr: [a], elr: [b], lastKnownLeader: null })
  })

  test('never elects a replica that is in neither the ISR nor the ELR', () => {
    const bench = createReplicatedCluster(1, { minInSyncReplicas: 1 })
    const [leader, ...followers] = partitionAt(bench).replicas
    proposeIsr(bench, [leader])
    expect(partitionAt(bench)).toMatchObject({ isr: [leader], elr: [] })
    fence(bench, leader)
    for (const nodeId of followers) bench.join(nodeId)
    expect(partitionAt(bench).leader).toBeNull()
    bench.join(leader)
    expect(partitionAt(bench).leader).toBe(leader)
  })

  test('a broker that restarts before its session expires is removed from the ISR', () => {
    const bench = createReplicatedCluster(3)
    bench.join(2)
    for (const { isr, leader } of bench.image.topicNamed('t')!.partitions) {
      expect(isr).not.toContain(2)
      expect(leader).not.toBe(2)
    }
  })

  test('the only broker of a cluster leads again after a restart, with its new broker epoch as leader epoch', () => {
    const bench = createReplicatedCluster(2, {}, [null])
    const epoch = bench.join(1)
    for (const one of bench.image.topicNamed('t')!.partitions) {
      expect(one).toMatchObject({ leader: 1, isr: [1], elr: [], leaderEpoch: epoch })
    }
  })
})

group('alter-partition', () => {
  test('shrinking or expanding the ISR raises the partition epoch and keeps the leader epoch', () => {
    const bench = createReplicatedCluster()
    const before = partitionAt(bench)
    const [leader, second] = before.replicas
    const reply = proposeIsr(bench, [second, leader])
    expect(reply).toMatchObject({ kind: 'partition-altered', partition: { isr: [leader, second] } })
    expect(partitionAt(bench).leaderEpoch).toBe(before.leaderEpoch)
    expect(partitionAt(bench).partitionEpoch).toBeGreaterThan(before.partitionEpoch)
    expect(proposeIsr(bench, before.replicas)).toMatchObject({ kind: 'partition-altered' })
    expect(partitionAt(bench).isr).toEqual(before.replicas)
  })

  test.each<[string, Partial<ClusterCommandOf<'alter-partition'>>, object]>([
    ['an earlier partition epoch', { partitionEpoch: 1 }, { kind: 'stale-partition' }],
    ['a later partition epoch', { partitionEpoch: 1_000 }, { kind: 'stale-partition' }],
    ['an earlier leader epoch', { leaderEpoch: 1 }, { kind: 'stale-partition' }],
    ['an old broker epoch of the sender', { brokerEpoch: 0 }, { kind: 'stale-broker' }],
    ['an unknown partition', { partition: 7 }, { kind: 'unknown-partition' }],
    ['ISR members that are not replicas', { isr: [1, 2, 3, 4] }, { kind: 'not-eligible', nodeIds: [4] }],
    ['an empty ISR', { isr: [] }, { kind: 'not-eligible' }],
    ['an old broker epoch of a member', { isr: [1, 2, 3], brokerEpochs: [0, 0, 0] }, { kind: 'not-eligible' }],
  ])('rejects an ISR change with %s and changes nothing', (_, more, expected) => {
    const bench = createReplicatedCluster()
    const before = serializeClusterImage(bench.image)
    expect(proposeIsr(bench, partitionAt(bench).isr, more)).toMatchObject(expected)
    expect(serializeClusterImage(bench.image)).toBe(before)
  })

  test('rejects an ISR change that comes from a follower or includes a fenced broker', () => {
    const bench = createReplicatedCluster()
    const [leader, second, third] = partitionAt(bench).replicas
    expect(proposeIsr(bench, [second], { nodeId: second })).toEqual({ kind: 'stale-partition' })
    const away = [second, third].find((nodeId) => nodeId !== 1)!
    fence(bench, away)
    expect(proposeIsr(bench, [leader, away])).toEqual({ kind: 'not-eligible', nodeIds: [away] })
  })

  test('admits no replica to the ISR until the partition has resumed after a data loss', () => {
    const bench = createReplicatedCluster()
    const [leader, second] = partitionAt(bench).replicas
    const { id } = bench.image.topicNamed('t')!
    const proposeAfterLoss = (offset: number | null) => {
      bench.put(replicasChangedRecord(id, { ...partitionAt(bench), isr: [leader], losses: [{ epoch: 1, offset }] }))
      return proposeIsr(bench, [leader, second])
    }
    expect(proposeAfterLoss(null)).toEqual({ kind: 'not-eligible', nodeIds: [second] })
    expect(proposeAfterLoss(0).kind).toBe('partition-altered')
  })

  test('clears the ELR when minInSyncReplicas is lowered to the size of the ISR', () => {
    const bench = createReplicatedCluster(1, { minInSyncReplicas: 3 })
    const [leader, second] = partitionAt(bench).replicas
    proposeIsr(bench, [leader, second])
    expect(partitionAt(bench).elr.length).toBe(1)
    bench.submit({ kind: 'alter-topic', name: 't', config: { minInSyncReplicas: 2 } })
    expect(partitionAt(bench).elr).toEqual([])
  })
})

group('ISR when brokers join', () => {
  test('a replica on a new broker counts toward the minimum ISR size only after it has joined the ISR', () => {
    const bench = createReplicatedCluster(1, {}, [null])
    bench.join(2)
    bench.fire('grow-replicas')
    expect(partitionAt(bench)).toMatchObject({ replicas: [1, 2], adding: [2], isr: [1], leader: 1 })
    fence(bench, 2)
    expect(partitionAt(bench)).toMatchObject({ isr: [1], elr: [], leader: 1 })
    bench.join(2)
    proposeIsr(bench, [1, 2])
    expect(partitionAt(bench)).toMatchObject({ replicas: [1, 2], adding: [], isr: [1, 2] })
    fence(bench, 2)
    expect(partitionAt(bench)).toMatchObject({ isr: [1], elr: [2], leader: 1 })
  })

  test('a raise from level 0 keeps the replica assignments, and offline partitions keep waiting for their previous leader', () => {
    const bench = new ClusterMachineRig({}, [], undefined, 0)
    for (const nodeId of [1, 2, 3]) {
      const site = { directoryId: `folder-${nodeId}`, rack: null, address: '' }
      bench.put({
        kind: 'broker-registered',
        nodeId,
        incarnationId: 'i',
        ...site,
        brokerEpoch: nodeId,
        isFenced: false,
      })
    }
    for (const [name, ...replicas] of [
      ['a', 1, 2, 3],
      ['b', 2, 3, 1],
      ['c', 3, 1, 2],
    ] as const) {
      const id = bench.options.newTopicId()
      bench.put({ kind: 'topic-created', id, name, partitionCount: 1, replicationFactor: 3, config: {}, createdAt: 0 })
      bench.put({ kind: 'partitions-placed', id, first: 0, replicas: [replicas], epoch: bench.image.nextEpoch })
    }
    bench.put({ kind: 'broker-fenced', nodeId: 2, epoch: bench.image.nextEpoch })
    const before = [...bench.image.topics()].map(({ partitions }) => partitions[0])
    bench.submit({ kind: 'raise-feature-level', level: OLDEST_FEATURE_LEVEL, able: [] })
    for (const [i, { partitions }] of [...bench.image.topics()].entries()) {
      const { replicas, adding, isr, elr, leader } = partitions[0]
      expect({ replicas, adding }).toEqual({ replicas: before[i].replicas, adding: before[i].adding })
      const first = replicas[0]
      if (first === 2) expect({ isr, elr, leader }).toEqual({ isr: [], elr: [2], leader: null })
      else expect({ isr, elr, leader }).toEqual({ isr: [first], elr: [], leader: first })
    }
    bench.join(2)
    expect([...bench.image.topics()].every(({ partitions }) => partitions[0].leader !== null)).toBe(true)
  })

  test('a snapshot restores the same ISR and leadership state', () => {
    const bench = createReplicatedCluster(2)
    fence(bench, 3)
    bench.submit({ kind: 'create-topic', name: 'later' })
    expect(serializeClusterImage(bench.replayed(bench.machine.snapshot()).view())).toBe(
      serializeClusterImage(bench.image),
    )
  })
})

group('corrupt replicas', () => {
  const beat = (bench: ClusterMachineRig, nodeId: number, partitions: readonly number[]) =>
    bench.submit({
      kind: 'broker-heartbeat',
      nodeId,
      brokerEpoch: bench.image.broker(nodeId)!.brokerEpoch,
      isCaughtUp: true,
      isStopping: false,
      damaged: partitions.map((partition) => ({ topicId: bench.image.topicNamed('t')!.id, partition })),
    })

  test('if all replicas of a partition report repairable corruption, the replica that reports last stays in the ISR and leads', () => {
    const bench = createReplicatedCluster(2)
    const { replicas } = partitionAt(bench)
    const damaged = [{ topicId: bench.image.topicNamed('t')!.id, partition: 0, keepIfLast: true }]
    for (const nodeId of replicas) {
      const { brokerEpoch } = bench.image.broker(nodeId)!
      bench.submit({ kind: 'broker-heartbeat', nodeId, brokerEpoch, isCaughtUp: true, isStopping: false, damaged })
    }
    expect(partitionAt(bench)).toMatchObject({ leader: replicas[2], isr: [replicas[2]] })
  })

  test('a corrupt replica leaves the ISR and ELR and loses leadership, and a repeated report writes nothing', () => {
    const bench = createReplicatedCluster(2)
    const [leader, second, third] = partitionAt(bench).replicas
    const other = partitionAt(bench, 1)
    const { writes } = bench
    beat(bench, leader, [0])
    expect(partitionAt(bench)).toMatchObject({ leader: second, isr: [second, third], elr: [] })
    expect(partitionAt(bench, 1)).toEqual(other)
    beat(bench, leader, [0])
    expect(bench.writes).toBe(writes + 1)
    beat(bench, second, [0])
    beat(bench, third, [0])
    expect(partitionAt(bench)).toMatchObject({ leader: null, isr: [], elr: [], lastKnownLeader: third })
  })

  test('does not elect a returning broker for a partition that it reports as corrupt', () => {
    const bench = createReplicatedCluster(1, {}, [null, null])
    const [leader, second] = partitionAt(bench).replicas
    fence(bench, second)
    fence(bench, leader)
    expect(partitionAt(bench).elr).toEqual([leader, second])
    beat(bench, leader, [0])
    expect(partitionAt(bench)).toMatchObject({ leader: null, elr: [second] })
    expect(bench.image.broker(leader)!.isFenced).toBe(false)
  })

  test('a corruption report for an unknown partition writes nothing', () => {
    const bench = createReplicatedCluster()
    const { writes } = bench
    beat(bench, 2, [7])
    expect(bench.writes).toBe(writes)
  })
})

group('unclean broker restart', () => {
  const restart = (bench: ClusterMachineRig, nodeId: number, uncleanFlush?: 'group' | 'os') =>
    bench.submit({
      kind: 'register-broker',
      nodeId,
      incarnationId: `again-${nodeId}-${bench.image.nextEpoch}`,
      directoryId: bench.image.broker(nodeId)!.directoryId,
      rack: null,
      address: '',
      isCaughtUp: false,
      epochAtLeast: 1,
      featureLevel: NEWEST_FEATURE_LEVEL,
      ...(uncleanFlush && { uncleanFlush }),
    })

  test('an unclean restart removes a broker from the eligible leader replicas only if the topic is replicated and acknowledges writes before fsync', () => {
    const bench = createReplicatedCluster()
    bench.submit({ kind: 'create-topic', name: 'os', replicationFactor: 3, config: { flush: 'os' } })
    bench.submit({ kind: 'create-topic', name: 'alone', replicationFactor: 1, config: { flush: 'os' } })
    const all = [partitionAt(bench), partitionAt(bench, 0, 'os')]
    fence(bench, 2)
    fence(bench, 3)
    // Replicas that leave an ISR below the minimum join the ELR. They have every committed record unless they lose
    // data.
    expect(all.map((_, i) => partitionAt(bench, 0, i === 0 ? 't' : 'os').elr.length)).toEqual([1, 1])
    const [eligible] = partitionAt(bench, 0, 'os').elr
    restart(bench, eligible)
    expect(partitionAt(bench, 0, 'os').elr).toEqual([eligible])
    restart(bench, eligible, 'group')
    expect(partitionAt(bench, 0, 'os').elr).toEqual([])
    expect(partitionAt(bench).elr).toEqual([eligible])
    const [holder] = partitionAt(bench, 0, 'alone').replicas
    restart(bench, holder, 'os')
    expect(partitionAt(bench, 0, 'alone')).toMatchObject({ isr: [], elr: [holder] })
  })

  test('repeated unclean restarts never give two leaders the same leader epoch', () => {
    const bench = createReplicatedCluster(3, { flush: 'os' })
    const epochs = new Map<string, number | null>()
    for (let i = 0; i < 6; i++) {
      restart(bench, 1 + (i % 3), 'group')
      for (const { partition, leader, leaderEpoch } of bench.image.topicNamed('t')!.partitions) {
        const key = `${partition}/${leaderEpoch}`
        if (leader !== null && epochs.has(key)) expect(epochs.get(key)).toBe(leader)
        if (leader !== null) epochs.set(key, leader)
      }
    }
  })
})
