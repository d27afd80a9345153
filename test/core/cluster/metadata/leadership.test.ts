// Tests replica placement with drained brokers, the return of leadership to a broker, and the replacement of a broker
// that lost its disk.

import { describe as group, expect, test } from 'bun:test'
import {
  type ClusterReply,
  NEWEST_FEATURE_LEVEL,
  type PartitionImage,
} from '../../../../src/core/cluster/metadata/index.ts'
import { ClusterMachineRig, serializeClusterImage } from './cluster-bench.ts'

function createCluster(brokers: number, partitions: number, replicationFactor = 3): ClusterMachineRig {
  const bench = new ClusterMachineRig({}, Array<null>(brokers).fill(null))
  bench.submit({ kind: 'create-topic', name: 't', partitions, replicationFactor })
  return bench
}

function partitionsOf(bench: ClusterMachineRig, topic = 't'): readonly PartitionImage[] {
  return bench.image.topicNamed(topic)!.partitions
}

function countLeaders(bench: ClusterMachineRig, nodeIds: readonly number[], topic = 't'): number[] {
  return nodeIds.map((nodeId) => partitionsOf(bench, topic).filter(({ leader }) => leader === nodeId).length)
}

function fence(bench: ClusterMachineRig, nodeId: number): void {
  bench.submit({ kind: 'fence-broker', nodeId, brokerEpoch: bench.image.broker(nodeId)!.brokerEpoch })
}

/** Makes every leader report all of its replicas as in sync. */
function syncAll(bench: ClusterMachineRig): void {
  for (const { id: topicId, partitions } of bench.image.topics()) {
    for (const { partition, leader, leaderEpoch, partitionEpoch, replicas: isr } of partitions) {
      const nodeId = leader!
      const { brokerEpoch } = bench.image.broker(nodeId)!
      bench.submit({
        kind: 'alter-partition',
        nodeId,
        brokerEpoch,
        topicId,
        partition,
        leaderEpoch,
        partitionEpoch,
        isr,
      })
    }
  }
}

function restoreLeaders(bench: ClusterMachineRig, nodeId: number): void {
  for (let step = 0; step < 10 && bench.timers.has(`restore-leaders/${nodeId}`); step++) {
    bench.fire(`restore-leaders/${nodeId}`)
  }
}

function register(bench: ClusterMachineRig, nodeId: number, directoryId: string): ClusterReply {
  return bench.submit({
    kind: 'register-broker',
    nodeId,
    incarnationId: `start-${directoryId}`,
    directoryId,
    rack: null,
    address: 'http://replacement',
    isCaughtUp: true,
    epochAtLeast: 1,
    featureLevel: NEWEST_FEATURE_LEVEL,
  })
}

group('brokers drained of leaders', () => {
  test('a broker that an operator excluded from leadership receives replicas of a new topic but leads none of its partitions', () => {
    const bench = createCluster(3, 1)
    for (const nodeId of [1, 2]) bench.submit({ kind: 'drain-broker', nodeId, drains: 'leaders' })
    bench.submit({ kind: 'create-topic', name: 'new', partitions: 6 })
    for (const { isr, leader } of partitionsOf(bench, 'new'))
      expect([isr.toSorted((a, b) => a - b), leader]).toEqual([[1, 2, 3], 3])
  })

  test('a broker that is excluded from leadership receives added replicas but does not become their preferred leader', () => {
    const bench = createCluster(1, 6)
    for (const nodeId of [2, 3]) {
      bench.join(nodeId)
      bench.submit({ kind: 'drain-broker', nodeId, drains: 'leaders' })
    }
    bench.fire('grow-replicas')
    for (const { replicas } of partitionsOf(bench)) expect([replicas.length, replicas[0]]).toEqual([3, 1])
  })

  test('the controller accepts moving all replicas off a broker even if the only destination is excluded from leadership', () => {
    const bench = createCluster(4, 8)
    bench.submit({ kind: 'drain-broker', nodeId: 3, drains: 'leaders' })
    expect(bench.submit({ kind: 'drain-broker', nodeId: 4, drains: 'replicas' })).toMatchObject({ kind: 'draining' })
  })
})

group('leader restoration', () => {
  test('the controller returns leadership to a restarted broker once its replicas are in sync, and then stops checking that broker', () => {
    const bench = createCluster(3, 6)
    fence(bench, 2)
    bench.join(2)
    bench.fire('restore-leaders/2')
    expect(countLeaders(bench, [2])).toEqual([0])
    syncAll(bench)
    bench.fire('restore-leaders/2')
    expect(countLeaders(bench, [1, 2, 3])).toEqual([2, 2, 2])
    expect(bench.timers.has('restore-leaders/2')).toBe(false)
  })

  test('the controller gives no partition leadership to a drained broker until the drain is cancelled', () => {
    const bench = createCluster(3, 6)
    bench.submit({ kind: 'drain-broker', nodeId: 2, drains: 'leaders' })
    restoreLeaders(bench, 2)
    expect(countLeaders(bench, [2])).toEqual([0])
    bench.submit({ kind: 'drain-broker', nodeId: 2, drains: 'none' })
    restoreLeaders(bench, 2)
    expect(countLeaders(bench, [2])).toEqual([2])
  })

  test('the controller spreads the leaders of every topic evenly if brokers join one at a time', () => {
    const bench = createCluster(1, 12)
    bench.submit({ kind: 'create-topic', name: 'u', partitions: 12 })
    for (const nodeId of [2, 3]) {
      bench.join(nodeId)
      bench.fire('grow-replicas')
      syncAll(bench)
      restoreLeaders(bench, nodeId)
    }
    for (const topic of ['t', 'u']) expect(countLeaders(bench, [1, 2, 3], topic)).toEqual([4, 4, 4])
  })
})

group('replacing a broker', () => {
  const replace = { kind: 'forget-broker', nodeId: 2, isLost: true, acceptDataLoss: false, isReplaced: true } as const

  test('replacing a broker keeps its replica assignments and lets exactly one new data directory register with its node id', () => {
    const bench = createCluster(4, 8)
    const assigned = partitionsOf(bench).map(({ replicas }) => replicas)
    expect(bench.submit(replace)).toMatchObject({ why: 'broker-is-live' })
    fence(bench, 2)
    expect(register(bench, 2, 'new')).toMatchObject({ kind: 'foreign-directory' })
    expect(bench.submit(replace)).toEqual({ kind: 'forgotten', nodeId: 2, left: 0 })
    expect(serializeClusterImage(bench.replayed(bench.machine.snapshot()).view())).toBe(
      serializeClusterImage(bench.image),
    )
    expect(register(bench, 2, 'new')).toMatchObject({ kind: 'registered' })
    expect(register(bench, 2, 'folder-2')).toMatchObject({ kind: 'foreign-directory' })
    expect(partitionsOf(bench).map(({ replicas }) => replicas)).toEqual(assigned)
    syncAll(bench)
    restoreLeaders(bench, 2)
    expect(countLeaders(bench, [1, 2, 3, 4])).toEqual([2, 2, 2, 2])
  })

  test('the empty replica on a replacement broker is never elected leader, even if the old replica was eligible', () => {
    const bench = createCluster(3, 3)
    for (const nodeId of [3, 2]) fence(bench, nodeId)
    bench.put({ kind: 'broker-fenced', nodeId: 1, epoch: bench.image.nextEpoch })
    expect(partitionsOf(bench).every(({ elr }) => elr.includes(2))).toBe(true)
    bench.submit(replace)
    register(bench, 2, 'new')
    for (const partition of partitionsOf(bench)) expect(partition).toMatchObject({ leader: null, isr: [], elr: [1] })
  })

  test('replacing a broker requires acceptDataLoss if it held the last good replica', () => {
    const bench = createCluster(3, 3, 1)
    fence(bench, 2)
    expect(bench.submit(replace)).toMatchObject({ why: 'last-replica' })
    expect(bench.submit({ ...replace, acceptDataLoss: true })).toMatchObject({ kind: 'forgotten' })
    for (const { leader } of partitionsOf(bench)) expect([1, 3]).toContain(leader!)
  })
})
