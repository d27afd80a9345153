// Tests operator commands on partitions and brokers in the cluster state machine.

import { describe as group, expect, test } from 'bun:test'
import type {
  ClusterCommand,
  ClusterReply,
  OperatorCommand,
  PartitionImage,
} from '../../../../src/core/cluster/metadata/index.ts'
import { runAllSteps } from '../../../../src/core/cluster/metadata/placement/placement.ts'
import { planReplicaBalance } from '../../../../src/core/cluster/metadata/placement/replica-balance.ts'
import { ClusterMachineRig, serializeClusterImage } from './cluster-bench.ts'

const FOUR_BROKERS = [null, null, null, null]

function createCluster(
  partitions = 1,
  racks: readonly null[] = FOUR_BROKERS,
  replicationFactor = 3,
): ClusterMachineRig {
  const bench = new ClusterMachineRig({}, racks)
  bench.submit({ kind: 'create-topic', name: 't', partitions, replicationFactor })
  return bench
}

const partitionAt = (bench: ClusterMachineRig, partition = 0): PartitionImage =>
  bench.image.topicNamed('t')!.partitions[partition]
const allPartitions = (bench: ClusterMachineRig): readonly PartitionImage[] => bench.image.topicNamed('t')!.partitions
const FIRST_PARTITION = { name: 't', partition: 0 }
const fence = (bench: ClusterMachineRig, nodeId: number): void =>
  bench.put({ kind: 'broker-fenced', nodeId, epoch: bench.image.nextEpoch })

/** Submits an alter-partition command in which the leader reports `isr` as the new ISR. */
function reportIsr(bench: ClusterMachineRig, isr: readonly number[], partition = 0): ClusterReply {
  const { leader, leaderEpoch, partitionEpoch } = partitionAt(bench, partition)
  return bench.submit({
    kind: 'alter-partition',
    nodeId: leader!,
    brokerEpoch: bench.image.broker(leader!)!.brokerEpoch,
    topicId: bench.image.topicNamed('t')!.id,
    partition,
    leaderEpoch,
    partitionEpoch,
    isr,
  })
}

function findBrokerWithoutReplica(bench: ClusterMachineRig, partition = 0): number {
  return [1, 2, 3, 4].find((nodeId) => !partitionAt(bench, partition).replicas.includes(nodeId))!
}

group('replication factor', () => {
  test('lowering the replication factor removes replicas immediately, starting with those that are out of sync', () => {
    const bench = createCluster()
    const [a, b, c] = partitionAt(bench).replicas
    reportIsr(bench, [a, c])
    expect(bench.submit({ kind: 'alter-topic', name: 't', config: {}, replicationFactor: 2 })).toMatchObject({
      kind: 'altered',
    })
    expect(partitionAt(bench)).toMatchObject({ replicas: [a, c], isr: [a, c], removing: [], leader: a })
    expect(bench.image.topicNamed('t')!.replicationFactor).toBe(2)
    expect(partitionAt(bench).replicas).not.toContain(b)
  })

  test('raising the replication factor adds replicas that stay out of the ISR until they catch up', () => {
    const bench = createCluster(1, FOUR_BROKERS, 1)
    const [a] = partitionAt(bench).replicas
    bench.submit({ kind: 'alter-topic', name: 't', config: {}, replicationFactor: 3 })
    bench.fire('grow-replicas')
    expect(partitionAt(bench)).toMatchObject({ isr: [a], leader: a })
    expect([partitionAt(bench).replicas.length, partitionAt(bench).adding.length]).toEqual([3, 2])
  })

  test('raising the replication factor right after lowering it cancels the pending replica removals', () => {
    const bench = createCluster(1, [null, null, null])
    const [a, b, c] = partitionAt(bench).replicas
    reportIsr(bench, [a])
    bench.submit({ kind: 'alter-topic', name: 't', config: {}, replicationFactor: 2 })
    expect(partitionAt(bench)).toMatchObject({ replicas: [a, b, c], removing: [c] })
    bench.submit({ kind: 'alter-topic', name: 't', config: {}, replicationFactor: 3 })
    bench.fire('grow-replicas')
    expect(partitionAt(bench)).toMatchObject({ replicas: [a, b, c], removing: [], adding: [], isr: [a] })
  })

  test('rejects a replication factor that is below minInSyncReplicas, out of range or fractional', () => {
    const bench = createCluster()
    bench.submit({ kind: 'alter-topic', name: 't', config: { minInSyncReplicas: 2 } })
    const before = bench.image.topicNamed('t')
    for (const replicationFactor of [1, 0, 8, 1.5]) {
      const reply = bench.submit({ kind: 'alter-topic', name: 't', config: {}, replicationFactor })
      expect(reply).toMatchObject({ kind: 'invalid-topic', errors: [{ pointer: '/replicationFactor' }] })
    }
    expect(bench.image.topicNamed('t')).toEqual(before)
  })
})

group('reassignment', () => {
  test('a reassignment removes the old replicas and moves leadership when the last new replica joins the ISR', () => {
    const bench = createCluster()
    const [a, b, c] = partitionAt(bench).replicas
    const d = findBrokerWithoutReplica(bench)
    const before = partitionAt(bench)
    expect(bench.submit({ kind: 'reassign-partition', ...FIRST_PARTITION, replicas: [d, b] })).toMatchObject({
      kind: 'partition-set',
    })
    expect(partitionAt(bench)).toMatchObject({
      replicas: [d, b, a, c],
      adding: [d],
      removing: [a, c],
      isr: [b, a, c],
      leader: a,
      leaderEpoch: before.leaderEpoch,
    })
    reportIsr(bench, [a, b, c, d])
    expect(partitionAt(bench)).toMatchObject({
      replicas: [d, b],
      adding: [],
      removing: [],
      isr: [d, b],
      elr: [],
      leader: d,
    })
    expect(partitionAt(bench).leaderEpoch).toBeGreaterThan(before.leaderEpoch)
  })

  test('a leader that remains a replica after a reassignment keeps leadership with a new leader epoch', () => {
    const bench = createCluster()
    const [a, b] = partitionAt(bench).replicas
    const before = partitionAt(bench)
    bench.submit({ kind: 'reassign-partition', ...FIRST_PARTITION, replicas: [a, b] })
    expect(partitionAt(bench)).toMatchObject({ replicas: [a, b], isr: [a, b], removing: [], leader: a })
    expect(partitionAt(bench).leaderEpoch).toBeGreaterThan(before.leaderEpoch)
  })

  test('a reassignment is idempotent and can be cancelled while in progress', () => {
    const bench = createCluster()
    const { replicas: before } = partitionAt(bench)
    const d = findBrokerWithoutReplica(bench)
    const [a, b] = before
    bench.submit({ kind: 'reassign-partition', ...FIRST_PARTITION, replicas: [d, a, b] })
    const { writes } = bench
    bench.submit({ kind: 'reassign-partition', ...FIRST_PARTITION, replicas: [d, a, b] })
    expect(bench.writes).toBe(writes)
    bench.submit({ kind: 'reassign-partition', ...FIRST_PARTITION, replicas: null })
    expect(partitionAt(bench)).toMatchObject({ adding: [], removing: [], leader: a })
    expect(new Set(partitionAt(bench).replicas)).toEqual(new Set(before))
    expect(new Set(partitionAt(bench).isr)).toEqual(new Set(before))
  })

  test('a partition stores its previous replicas until the move ends', () => {
    const bench = createCluster(1, FOUR_BROKERS, 1)
    const [a] = partitionAt(bench).replicas
    const [b, c, d] = [1, 2, 3, 4].filter((nodeId) => nodeId !== a)
    bench.submit({ kind: 'reassign-partition', ...FIRST_PARTITION, replicas: [b, c] })
    reportIsr(bench, [a, b])
    bench.submit({ kind: 'reassign-partition', ...FIRST_PARTITION, replicas: [b, d] })
    const [replayed] = bench.replayed(bench.machine.snapshot()).view().topicNamed('t')!.partitions
    expect(replayed.replicasBefore).toEqual([a])
    reportIsr(bench, [a, b, d])
    expect(partitionAt(bench)).not.toHaveProperty('replicasBefore')
  })

  test('a partition that was reassigned to fewer replicas keeps that count across broker restarts, until the replication factor of the topic changes', () => {
    const bench = createCluster()
    const [a, b, c] = partitionAt(bench).replicas
    const comesBack = (nodeId: number): void => {
      fence(bench, nodeId)
      bench.put({ kind: 'broker-unfenced', nodeId, epoch: bench.image.nextEpoch })
      bench.submit({ kind: 'grow-replicas' })
    }
    bench.submit({ kind: 'reassign-partition', ...FIRST_PARTITION, replicas: [a, b] })
    comesBack(c)
    expect(partitionAt(bench).replicas).toEqual([a, b])
    const replayed = bench.replayed(bench.machine.snapshot()).view()
    expect(replayed.topicNamed('t')!.partitions).toEqual([...allPartitions(bench)])
    bench.submit({ kind: 'reassign-partition', ...FIRST_PARTITION, replicas: [a, b, c] })
    comesBack(c)
    expect(partitionAt(bench).replicas).toEqual([a, b, c])
    bench.submit({ kind: 'reassign-partition', ...FIRST_PARTITION, replicas: [a, b] })
    bench.submit({ kind: 'alter-topic', name: 't', config: {}, replicationFactor: 4 })
    bench.submit({ kind: 'grow-replicas' })
    expect(partitionAt(bench).replicas).toHaveLength(4)
  })

  const wrong: [string, Partial<OperatorCommand>, string][] = [
    ['to an empty broker list', { replicas: [] }, 'bad-replicas'],
    ['that lists a broker twice', { replicas: [1, 1] }, 'bad-replicas'],
    ['to too many brokers', { replicas: [1, 2, 3, 4, 5, 6, 7, 8] }, 'bad-replicas'],
    ['to an unknown broker', { replicas: [1, 9] }, 'unknown-broker'],
    ['of an unknown partition', { partition: 7, replicas: [1] }, 'unknown-partition'],
    ['of an unknown topic', { name: 'u', replicas: [1] }, 'unknown-partition'],
  ]
  test.each(wrong)('rejects a reassignment %s and changes nothing', (_, more, why) => {
    const bench = createCluster()
    const before = serializeClusterImage(bench.image)
    const command = { kind: 'reassign-partition', ...FIRST_PARTITION, ...more } as ClusterCommand
    expect(bench.submit(command)).toMatchObject({ kind: 'operation-refused', why })
    expect(serializeClusterImage(bench.image)).toBe(before)
  })

  test('rejects a reassignment that adds a replica on a fenced broker', () => {
    const bench = createCluster()
    const d = findBrokerWithoutReplica(bench)
    fence(bench, d)
    expect(bench.submit({ kind: 'reassign-partition', ...FIRST_PARTITION, replicas: [d] })).toMatchObject({
      why: 'fenced-broker',
    })
  })
})

group('leadership commands', () => {
  test('move-leader accepts only an in-sync replica as the target', () => {
    const bench = createCluster()
    const [a, b] = partitionAt(bench).replicas
    const before = partitionAt(bench)
    bench.submit({ kind: 'move-leader', ...FIRST_PARTITION, nodeId: b })
    expect(partitionAt(bench)).toMatchObject({ leader: b, isr: before.isr })
    expect(partitionAt(bench).leaderEpoch).toBeGreaterThan(before.leaderEpoch)
    expect(
      bench.submit({ kind: 'move-leader', ...FIRST_PARTITION, nodeId: findBrokerWithoutReplica(bench) }),
    ).toMatchObject({
      why: 'not-in-sync',
    })
    fence(bench, a)
    expect(bench.submit({ kind: 'move-leader', ...FIRST_PARTITION, nodeId: a })).toMatchObject({ why: 'not-in-sync' })
    expect(bench.submit({ kind: 'move-leader', ...FIRST_PARTITION, nodeId: 9 })).toMatchObject({
      why: 'unknown-broker',
    })
  })

  test('automatic leader balancing restores the preferred leaders if many partitions have another leader, and a dry run changes nothing', () => {
    const bench = createCluster(8)
    for (const { partition, replicas } of allPartitions(bench)) {
      bench.submit({ kind: 'move-leader', name: 't', partition, nodeId: replicas[1] })
    }
    const before = serializeClusterImage(bench.image)
    const plan = bench.submit({ kind: 'balance-leaders', isDryRun: true })
    expect(plan).toMatchObject({ kind: 'leaders-balanced', left: 0 })
    expect(plan.kind === 'leaders-balanced' && plan.moves.length).toBe(8)
    expect(serializeClusterImage(bench.image)).toBe(before)
    bench.fire('balance-leaders')
    for (const { leader, replicas } of allPartitions(bench)) expect(leader).toBe(replicas[0])
    const { writes } = bench
    bench.submit({ kind: 'balance-leaders', isDryRun: false })
    bench.fire('balance-leaders')
    expect(bench.writes).toBe(writes)
  })

  test('automatic leader balancing also runs if a tenth of the partitions is more than one decision can move', () => {
    const bench = createCluster(1, [null, null], 2)
    const decide = (command: ClusterCommand): number => {
      const { records } = bench.machine.decide(command, 0)
      for (const record of records) bench.put(record)
      return records.length
    }
    for (let i = 0; i < 11; i++) decide({ kind: 'create-topic', name: `t${i}`, partitions: 1_000 })
    while (decide({ kind: 'leave-leads', nodeId: 2 }) > 0);
    expect(decide({ kind: 'balance-by-itself' })).toBe(1_000)
  })

  test('if only 1 of 20 partitions is not led by its preferred leader, automatic balancing leaves it and manual balancing moves it back', () => {
    const bench = createCluster(20)
    bench.submit({ kind: 'move-leader', ...FIRST_PARTITION, nodeId: partitionAt(bench).replicas[1] })
    const { writes } = bench
    bench.fire('balance-leaders')
    expect(bench.writes).toBe(writes)
    bench.submit({ kind: 'balance-leaders', isDryRun: false })
    expect(partitionAt(bench).leader).toBe(partitionAt(bench).replicas[0])
  })

  test('a stopping broker transfers leadership of all its partitions to in-sync replicas, even if it is their preferred leader', () => {
    const bench = createCluster(4, FOUR_BROKERS, 2)
    const [nodeId] = partitionAt(bench).replicas
    const led = allPartitions(bench).filter(({ leader }) => leader === nodeId)
    const reply = bench.submit({ kind: 'leave-leads', nodeId })
    const moves = led.map(({ partition, replicas }) => ({ topic: 't', partition, from: nodeId, to: replicas[1] }))
    expect(reply).toEqual({ kind: 'leaders-balanced', moves, left: 0 })
    expect(allPartitions(bench).filter(({ leader }) => leader === nodeId)).toEqual([])
    expect(bench.submit({ kind: 'leave-leads', nodeId })).toEqual({ kind: 'leaders-balanced', moves: [], left: 0 })
  })

  test('recover-partition makes a live replica the leader and only ISR member of an offline partition', () => {
    const bench = createCluster()
    bench.submit({ kind: 'alter-topic', name: 't', config: { minInSyncReplicas: 1 } })
    const [a, b] = partitionAt(bench).replicas
    reportIsr(bench, [a])
    const recover = { kind: 'recover-partition', ...FIRST_PARTITION, nodeId: b, acceptDataLoss: true } as const
    expect(bench.submit(recover)).toMatchObject({ why: 'has-leader', nodeIds: [a] })
    fence(bench, a)
    expect(partitionAt(bench)).toMatchObject({ leader: null, isr: [], elr: [a] })
    expect(bench.submit({ ...recover, nodeId: findBrokerWithoutReplica(bench) })).toMatchObject({
      why: 'unknown-broker',
    })
    expect(bench.submit({ ...recover, nodeId: a })).toMatchObject({ why: 'fenced-broker' })
    bench.submit(recover)
    expect(partitionAt(bench)).toMatchObject({ leader: b, isr: [b], elr: [], lastKnownLeader: null })
    bench.join(a)
    expect(partitionAt(bench).leader).toBe(b)
  })
})

group('replica balancing', () => {
  test('balance-replicas spreads replicas evenly onto a new broker and skips partitions that are already moving', () => {
    const bench = createCluster(40, [null, null, null])
    bench.join(4)
    const held = (): number[] =>
      [1, 2, 3, 4].map(
        (id) => allPartitions(bench).filter((one) => one.replicas.includes(id) && !one.removing.includes(id)).length,
      )
    const plan = bench.submit({ kind: 'balance-replicas', isDryRun: true })
    expect(held()).toEqual([40, 40, 40, 0])
    expect(bench.submit({ kind: 'balance-replicas', isDryRun: false })).toEqual(plan)
    expect(held()).toEqual([30, 30, 30, 30])
    expect(bench.submit({ kind: 'balance-replicas', isDryRun: false })).toMatchObject({ moves: [], left: 0 })
    for (const { partition, replicas, isr } of allPartitions(bench)) {
      expect(isr.length).toBe(3)
      reportIsr(bench, replicas, partition)
    }
    expect(allPartitions(bench).every(({ replicas, isr }) => replicas.length === 3 && isr.length === 3)).toBe(true)
    const leads = [1, 2, 3, 4].map((id) => allPartitions(bench).filter(({ replicas }) => replicas[0] === id).length)
    expect(leads).toEqual([10, 10, 10, 10])
  })

  test('a planned move is left for the next plan if its partition or its target has changed', () => {
    const bench = createCluster(8, [null, null, null])
    bench.join(4)
    const plan = runAllSteps(planReplicaBalance(bench.image, { kind: 'balance-replicas', isDryRun: true }))
    expect(bench.submit(plan)).toMatchObject({ moves: { length: 6 }, left: 0 })
    const { partition } = plan.targets[0]
    reportIsr(bench, partitionAt(bench, partition).isr.slice(0, 2), partition)
    expect(bench.submit(plan)).toMatchObject({ moves: { length: 5 }, left: 1 })
    fence(bench, 4)
    expect(bench.submit(plan)).toMatchObject({ moves: [], left: 6 })
  })

  test('balance-replicas keeps the replicas of a partition on different racks', () => {
    const bench = new ClusterMachineRig({}, ['a', 'b'])
    bench.submit({ kind: 'create-topic', name: 't', partitions: 8, replicationFactor: 2 })
    bench.join(3, 'a')
    bench.submit({ kind: 'balance-replicas', isDryRun: false })
    for (const { replicas, removing } of allPartitions(bench)) {
      const kept = replicas.filter((id) => !removing.includes(id))
      expect([kept.includes(2), kept.length]).toEqual([true, 2])
    }
  })
})

group('draining a broker', () => {
  test('a topic created while a broker is drained gets a replica on that broker once the drain is cancelled', () => {
    const bench = createCluster(1, [null, null, null], 1)
    bench.submit({ kind: 'drain-broker', nodeId: 2, drains: 'replicas' })
    bench.submit({ kind: 'create-topic', name: 'late' })
    const replicas = (): readonly number[] => bench.image.topicNamed('late')!.partitions[0].replicas
    expect(replicas()).toHaveLength(2)
    bench.fire('grow-replicas')
    bench.submit({ kind: 'drain-broker', nodeId: 2, drains: 'none' })
    bench.fire('grow-replicas')
    expect(replicas()).toHaveLength(3)
  })

  test('draining a broker moves all its partition leaderships in one metadata record, and it regains none until the drain is cancelled', () => {
    const bench = createCluster(9)
    const records = bench.log.length
    bench.submit({ kind: 'drain-broker', nodeId: 2, drains: 'leaders' })
    expect(bench.log.length).toBe(records + 1)
    expect(allPartitions(bench).some(({ leader }) => leader === 2)).toBe(false)
    expect(allPartitions(bench).some(({ isr }) => isr.includes(2))).toBe(true)
    bench.submit({ kind: 'balance-leaders', isDryRun: false })
    for (const nodeId of [1, 3]) fence(bench, nodeId)
    for (const nodeId of [1, 3]) bench.join(nodeId)
    bench.submit({ kind: 'create-topic', name: 'new', partitions: 6 })
    expect(bench.image.topicNamed('new')!.partitions.some(({ leader }) => leader === 2)).toBe(false)
    bench.submit({ kind: 'drain-broker', nodeId: 2, drains: 'none' })
    bench.submit({ kind: 'balance-leaders', isDryRun: false })
    const { isr, leader } = allPartitions(bench).find(({ replicas }) => replicas[0] === 2)!
    expect(isr.includes(2) ? leader : 2).toBe(2)
  })

  test('a drained broker becomes the leader if no other replica can lead', () => {
    const bench = createCluster(1, [null, null], 2)
    const [a, b] = partitionAt(bench).replicas
    bench.submit({ kind: 'drain-broker', nodeId: a, drains: 'leaders' })
    expect(partitionAt(bench).leader).toBe(b)
    fence(bench, b)
    expect(partitionAt(bench).leader).toBe(a)
  })

  test('draining the replicas of a broker moves at most 16 partitions at a time, and the empty broker can be removed once it is fenced', () => {
    const bench = createCluster(40)
    bench.submit({ kind: 'drain-broker', nodeId: 4, drains: 'replicas' })
    let most = 0
    for (let step = 0; step < 200 && allPartitions(bench).some(({ replicas }) => replicas.includes(4)); step++) {
      bench.fire('drain/4')
      const moving = allPartitions(bench).filter(({ removing }) => removing.length > 0)
      most = Math.max(most, moving.length)
      for (const { partition, replicas } of moving.slice(0, 5)) reportIsr(bench, replicas, partition)
    }
    expect(most).toBeGreaterThan(1)
    expect(most).toBeLessThanOrEqual(16)
    for (const { replicas, isr } of allPartitions(bench)) {
      expect(new Set(replicas)).toEqual(new Set([1, 2, 3]))
      expect(isr.length).toBe(3)
    }
    expect(bench.submit({ kind: 'forget-broker', nodeId: 4, isLost: false, acceptDataLoss: false })).toMatchObject({
      why: 'broker-is-live',
    })
    fence(bench, 4)
    expect(bench.submit({ kind: 'forget-broker', nodeId: 4, isLost: false, acceptDataLoss: false })).toEqual({
      kind: 'forgotten',
      nodeId: 4,
      left: 0,
    })
    expect(bench.image.broker(4)).toBeNull()
    expect(bench.timers.has('drain/4')).toBe(false)
  })

  test('a drain starts no further moves while more than 16 replicas are being reassigned manually from that broker', () => {
    const bench = createCluster(40)
    const onBroker = allPartitions(bench).filter(({ replicas }) => replicas.includes(4))
    expect(onBroker.length).toBeGreaterThan(17)
    for (const { partition } of onBroker.slice(0, 17)) {
      bench.submit({ kind: 'reassign-partition', name: 't', partition, replicas: [1, 2, 3] })
    }
    bench.submit({ kind: 'drain-broker', nodeId: 4, drains: 'replicas' })
    bench.fire('drain/4')
    expect(allPartitions(bench).filter(({ removing }) => removing.length > 0)).toHaveLength(17)
  })

  test('draining a broker is rejected if no other broker can take its replicas or if the broker is unknown', () => {
    const bench = createCluster(1, [null, null, null])
    expect(bench.submit({ kind: 'drain-broker', nodeId: 2, drains: 'replicas' })).toMatchObject({
      why: 'no-room',
      partitions: [{ topic: 't', partition: 0 }],
    })
    expect(bench.submit({ kind: 'drain-broker', nodeId: 9, drains: 'leaders' })).toMatchObject({
      why: 'unknown-broker',
    })
    expect(bench.image.broker(2)!.drains).toBeUndefined()
  })

  test('rejects draining a broker if all other live brokers are already drained', () => {
    const bench = createCluster(1, [null, null, null], 1)
    fence(bench, 3)
    expect(bench.submit({ kind: 'drain-broker', nodeId: 2, drains: 'leaders' })).toMatchObject({ kind: 'draining' })
    const before = serializeClusterImage(bench.image)
    for (const drains of ['leaders', 'replicas'] as const) {
      expect(bench.submit({ kind: 'drain-broker', nodeId: 1, drains })).toMatchObject({
        why: 'no-room',
        partitions: [],
      })
    }
    expect(serializeClusterImage(bench.image)).toBe(before)
  })

  test('a drain survives a broker restart and a snapshot', () => {
    const bench = createCluster()
    bench.submit({ kind: 'drain-broker', nodeId: 2, drains: 'replicas' })
    bench.join(2)
    expect(bench.image.broker(2)!.drains).toBe('replicas')
    expect(serializeClusterImage(bench.replayed(bench.machine.snapshot()).view())).toBe(
      serializeClusterImage(bench.image),
    )
  })
})

group('forgetting a broker', () => {
  const forget = { kind: 'forget-broker', nodeId: 3, isLost: true, acceptDataLoss: false } as const

  test('a broker that still has replicas can be removed only if it is declared lost, and its replicas are then recreated on other brokers', () => {
    const bench = createCluster(4)
    fence(bench, 3)
    const holds = allPartitions(bench).filter(({ replicas }) => replicas.includes(3)).length
    const refused = bench.submit({ ...forget, isLost: false })
    expect(refused).toMatchObject({ why: 'holds-replicas' })
    expect(refused.kind === 'operation-refused' && refused.partitions.length).toBe(holds)
    expect(bench.submit(forget)).toEqual({ kind: 'forgotten', nodeId: 3, left: 0 })
    for (const { replicas, isr, leader } of allPartitions(bench)) {
      expect([...replicas, ...isr, leader]).not.toContain(3)
      expect(leader).not.toBeNull()
    }
    bench.fire('grow-replicas')
    for (const { replicas } of allPartitions(bench)) expect(new Set(replicas)).toEqual(new Set([1, 2, 4]))
  })

  test('removing the broker that has the last intact replica of a partition requires acceptDataLoss and reassigns the partition', () => {
    const bench = createCluster(1, [null, null, null], 1)
    const [only] = partitionAt(bench).replicas
    fence(bench, only)
    expect(bench.submit({ ...forget, nodeId: only })).toMatchObject({
      why: 'last-replica',
      partitions: [{ topic: 't', partition: 0 }],
    })
    expect(bench.submit({ ...forget, nodeId: only, acceptDataLoss: true })).toMatchObject({ kind: 'forgotten' })
    expect(partitionAt(bench).replicas).not.toContain(only)
    expect(partitionAt(bench).leader).toBe(partitionAt(bench).replicas[0])
  })

  test('if the destination broker of a reassignment is removed from the cluster, the partition stays on its current replicas', () => {
    const bench = createCluster(1, FOUR_BROKERS, 2)
    const [a, b] = partitionAt(bench).replicas
    const to = findBrokerWithoutReplica(bench)
    reportIsr(bench, [a])
    bench.submit({ kind: 'reassign-partition', ...FIRST_PARTITION, replicas: [to] })
    expect(partitionAt(bench)).toMatchObject({ adding: [to], removing: [a, b], isr: [a] })
    fence(bench, to)
    bench.submit({ ...forget, nodeId: to })
    reportIsr(bench, [a, b])
    expect(partitionAt(bench)).toMatchObject({ replicas: [a, b], removing: [], isr: [a, b], leader: a })
  })

  test('removing a broker assigns its single-replica partitions to a drained broker if no other broker is available', () => {
    const bench = createCluster(2, [null, null], 1)
    bench.submit({ kind: 'drain-broker', nodeId: 1, drains: 'replicas' })
    fence(bench, 2)
    bench.submit({ ...forget, nodeId: 2, acceptDataLoss: true })
    for (const partition of allPartitions(bench))
      expect(partition).toMatchObject({ replicas: [1], isr: [1], leader: 1 })
  })

  test('removing an unknown broker from the cluster is rejected', () => {
    expect(createCluster().submit({ ...forget, nodeId: 9 })).toMatchObject({ why: 'unknown-broker' })
  })
})
