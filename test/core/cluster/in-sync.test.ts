// Tests ISR changes, leader elections and alter-partition in the cluster state machine at feature level 2.

import { describe as group, expect, test } from 'bun:test'
import type { AlterPartition, PartitionImage } from '../../../src/core/cluster/index.ts'
import { ClusterBench, describe } from './cluster-bench.ts'

const THREE = [null, null, null]

/** Creates a cluster at feature level 2 with the topic `t`. */
function replicated(partitions = 1, config: object = {}, racks: readonly null[] = THREE): ClusterBench {
  const bench = new ClusterBench({}, racks)
  bench.put({ kind: 'feature-level-raised', level: 2, raisedAt: 1 })
  bench.submit({ kind: 'create-topic', name: 't', partitions, replicationFactor: 3, config: { ...config } })
  return bench
}

/** Fences a broker by applying the record directly, which also works for the controller. */
const fence = (bench: ClusterBench, nodeId: number): void =>
  bench.put({ kind: 'broker-fenced', nodeId, epoch: bench.image.nextEpoch })

const at = (bench: ClusterBench, partition = 0, name = 't'): PartitionImage =>
  bench.image.topicNamed(name)!.partitions[partition]

function propose(bench: ClusterBench, isr: readonly number[], more: Partial<AlterPartition> = {}) {
  const { leader, leaderEpoch, partitionEpoch, partition } = at(bench)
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
    const bench = replicated(6)
    const partitions = bench.image.topicNamed('t')!.partitions
    for (const { isr, replicas, adding, elr, leader } of partitions) {
      expect(new Set(replicas)).toEqual(new Set([1, 2, 3]))
      expect({ isr, adding, elr, leader }).toEqual({ isr: replicas, adding: [], elr: [], leader: replicas[0] })
    }
    for (const nodeId of [1, 2, 3]) expect(partitions.filter(({ leader }) => leader === nodeId).length).toBe(2)
  })

  test('a fenced broker receives replicas of a new topic but is neither in the ISR nor the leader', () => {
    const bench = replicated()
    fence(bench, 3)
    bench.submit({ kind: 'create-topic', name: 'later', partitions: 3 })
    for (const one of bench.image.topicNamed('later')!.partitions) {
      expect(new Set(one.replicas)).toEqual(new Set([1, 2, 3]))
      expect(new Set(one.isr)).toEqual(new Set([1, 2]))
      expect(one.leader).not.toBe(3)
    }
  })

  test('a new partition has a leader even if most brokers are fenced', () => {
    const bench = replicated(1, {}, [null, null, null, null, null])
    for (const nodeId of [2, 3, 4, 5]) fence(bench, nodeId)
    bench.submit({ kind: 'create-topic', name: 'one', partitions: 8, replicationFactor: 1 })
    expect(bench.image.topicNamed('one')!.partitions.map(({ leader }) => leader)).toEqual(
      Array.from({ length: 8 }, () => 1),
    )
  })

  test("create-topic stores the broker's default minInSyncReplicas in the topic config", () => {
    const bench = new ClusterBench({ config: { minInSyncReplicas: 1 } }, THREE)
    bench.put({ kind: 'feature-level-raised', level: 2, raisedAt: 1 })
    bench.submit({ kind: 'create-topic', name: 't' })
    expect(bench.image.topicNamed('t')!.config).toEqual({ minInSyncReplicas: 1 })
  })
})

group('failover', () => {
  test('fencing a leader removes it from the ISR and elects the next replica in a single record', () => {
    const bench = replicated(3)
    const before = bench.image.topicNamed('t')!.partitions
    const { writes } = bench
    const records = bench.log.length
    bench.fire('broker/2')
    expect([bench.writes - writes, bench.log.length - records]).toEqual([1, 1])
    for (const [i, one] of bench.image.topicNamed('t')!.partitions.entries()) {
      expect(one.isr).toEqual(before[i].isr.filter((nodeId) => nodeId !== 2))
      expect(one.leader).toBe(one.isr[0])
      expect(one.elr).toEqual([])
      expect(one.partitionEpoch).toBeGreaterThan(before[i].partitionEpoch)
      const changed = before[i].leader === 2
      expect(one.leaderEpoch > before[i].leaderEpoch).toBe(changed)
    }
  })

  test('a replica that leaves the ISR joins the ELR if the ISR falls below the minimum', () => {
    const bench = replicated()
    const [first, second, third] = at(bench).replicas
    fence(bench, first)
    bench.fire(`broker/${second === 1 ? third : second}`)
    expect(at(bench).isr.length).toBe(1)
    expect(at(bench).elr.length).toBe(1)
  })

  test('if the ISR is empty, an ELR member that returns becomes the leader and the only ISR member', () => {
    const bench = replicated(1, { minInSyncReplicas: 2 }, [null, null, null, null])
    const [a, b, c] = at(bench).isr
    fence(bench, c)
    fence(bench, a)
    expect(at(bench)).toMatchObject({ leader: b, isr: [b], elr: [a] })
    fence(bench, b)
    expect(at(bench)).toMatchObject({ leader: null, isr: [], lastKnownLeader: b })
    expect(at(bench).elr).toEqual([a, b])
    bench.join(a)
    expect(at(bench)).toMatchObject({ leader: a, isr: [a], elr: [b], lastKnownLeader: null })
  })

  test('never elects a replica that is in neither the ISR nor the ELR', () => {
    const bench = replicated(1, { minInSyncReplicas: 1 })
    const [leader, ...followers] = at(bench).replicas
    propose(bench, [leader])
    expect(at(bench)).toMatchObject({ isr: [leader], elr: [] })
    fence(bench, leader)
    for (const nodeId of followers) bench.join(nodeId)
    expect(at(bench).leader).toBeNull()
    bench.join(leader)
    expect(at(bench).leader).toBe(leader)
  })

  test('a broker that restarts before its session expires is removed from the ISR', () => {
    const bench = replicated(3)
    bench.join(2)
    for (const { isr, leader } of bench.image.topicNamed('t')!.partitions) {
      expect(isr).not.toContain(2)
      expect(leader).not.toBe(2)
    }
  })

  test('the only broker of a cluster leads again after a restart, with its new broker epoch as leader epoch', () => {
    const bench = replicated(2, {}, [null])
    const epoch = bench.join(1)
    for (const one of bench.image.topicNamed('t')!.partitions) {
      expect(one).toMatchObject({ leader: 1, isr: [1], elr: [], leaderEpoch: epoch })
    }
  })
})

group('alter-partition', () => {
  test('shrinking or expanding the ISR raises the partition epoch and keeps the leader epoch', () => {
    const bench = replicated()
    const before = at(bench)
    const [leader, second] = before.replicas
    const reply = propose(bench, [second, leader])
    expect(reply).toMatchObject({ kind: 'partition-altered', partition: { isr: [leader, second] } })
    expect(at(bench).leaderEpoch).toBe(before.leaderEpoch)
    expect(at(bench).partitionEpoch).toBeGreaterThan(before.partitionEpoch)
    expect(propose(bench, before.replicas)).toMatchObject({ kind: 'partition-altered' })
    expect(at(bench).isr).toEqual(before.replicas)
  })

  test.each<[string, Partial<AlterPartition>, object]>([
    ['an earlier partition epoch', { partitionEpoch: 1 }, { kind: 'stale-partition' }],
    ['a later partition epoch', { partitionEpoch: 1_000 }, { kind: 'stale-partition' }],
    ['an earlier leader epoch', { leaderEpoch: 1 }, { kind: 'stale-partition' }],
    ['an old broker epoch of the sender', { brokerEpoch: 0 }, { kind: 'stale-broker' }],
    ['an unknown partition', { partition: 7 }, { kind: 'unknown-partition' }],
    ['members that hold no replica', { isr: [1, 2, 3, 4] }, { kind: 'not-eligible', nodeIds: [4] }],
    ['an empty ISR', { isr: [] }, { kind: 'not-eligible' }],
    ['an old broker epoch of a member', { isr: [1, 2, 3], brokerEpochs: [0, 0, 0] }, { kind: 'not-eligible' }],
  ])('rejects an ISR change with %s and changes nothing', (_, more, expected) => {
    const bench = replicated()
    const before = describe(bench.image)
    expect(propose(bench, at(bench).isr, more)).toMatchObject(expected)
    expect(describe(bench.image)).toBe(before)
  })

  test('rejects an ISR change that comes from a follower or includes a fenced broker', () => {
    const bench = replicated()
    const [leader, second, third] = at(bench).replicas
    expect(propose(bench, [second], { nodeId: second })).toEqual({ kind: 'stale-partition' })
    const away = [second, third].find((nodeId) => nodeId !== 1)!
    fence(bench, away)
    expect(propose(bench, [leader, away])).toEqual({ kind: 'not-eligible', nodeIds: [away] })
  })

  test('rejects an ISR change below feature level 2', () => {
    const bench = new ClusterBench({}, THREE)
    bench.submit({ kind: 'create-topic', name: 't' })
    expect(propose(bench, [1])).toMatchObject({ kind: 'not-eligible' })
  })

  test('clears the ELR when minInSyncReplicas is lowered to the size of the ISR', () => {
    const bench = replicated(1, { minInSyncReplicas: 3 })
    const [leader, second] = at(bench).replicas
    propose(bench, [leader, second])
    expect(at(bench).elr.length).toBe(1)
    bench.submit({ kind: 'alter-topic', name: 't', config: { minInSyncReplicas: 2 } })
    expect(at(bench).elr).toEqual([])
  })
})

group('ISR when brokers join', () => {
  test('a replica on a new broker counts toward the minimum ISR size only after it has joined the ISR', () => {
    const bench = replicated(1, {}, [null])
    bench.join(2)
    bench.fire('grow-replicas')
    expect(at(bench)).toMatchObject({ replicas: [1, 2], adding: [2], isr: [1], leader: 1 })
    fence(bench, 2)
    expect(at(bench)).toMatchObject({ isr: [1], elr: [], leader: 1 })
    bench.join(2)
    propose(bench, [1, 2])
    expect(at(bench)).toMatchObject({ replicas: [1, 2], adding: [], isr: [1, 2] })
    fence(bench, 2)
    expect(at(bench)).toMatchObject({ isr: [1], elr: [2], leader: 1 })
  })

  test('raising the feature level to 2 keeps planned replicas and leaves offline partitions waiting for their leader', () => {
    const bench = new ClusterBench({}, THREE)
    for (const name of ['a', 'b', 'c']) bench.submit({ kind: 'create-topic', name })
    fence(bench, 2)
    const before = [...bench.image.topics()].map(({ partitions }) => partitions[0])
    bench.put({ kind: 'feature-level-raised', level: 2, raisedAt: 1 })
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
    const bench = replicated(2)
    fence(bench, 3)
    bench.submit({ kind: 'create-topic', name: 'later' })
    expect(describe(bench.replayed(bench.machine.snapshot()).view())).toBe(describe(bench.image))
  })
})

group('corrupt replicas', () => {
  const beat = (bench: ClusterBench, nodeId: number, partitions: readonly number[]) =>
    bench.submit({
      kind: 'broker-heartbeat',
      nodeId,
      brokerEpoch: bench.image.broker(nodeId)!.brokerEpoch,
      isCaughtUp: true,
      isStopping: false,
      damaged: partitions.map((partition) => ({ topicId: bench.image.topicNamed('t')!.id, partition })),
    })

  test('keeps the last replica if all replicas report repairable corruption at once', () => {
    const bench = replicated(2)
    const { replicas } = at(bench)
    const damaged = [{ topicId: bench.image.topicNamed('t')!.id, partition: 0, keepIfLast: true }]
    for (const nodeId of replicas) {
      const { brokerEpoch } = bench.image.broker(nodeId)!
      bench.submit({ kind: 'broker-heartbeat', nodeId, brokerEpoch, isCaughtUp: true, isStopping: false, damaged })
    }
    expect(at(bench)).toMatchObject({ leader: replicas[2], isr: [replicas[2]] })
  })

  test('a corrupt replica leaves the ISR and ELR and loses leadership, and a repeated report writes nothing', () => {
    const bench = replicated(2)
    const [leader, second, third] = at(bench).replicas
    const other = at(bench, 1)
    const { writes } = bench
    beat(bench, leader, [0])
    expect(at(bench)).toMatchObject({ leader: second, isr: [second, third], elr: [] })
    expect(at(bench, 1)).toEqual(other)
    beat(bench, leader, [0])
    expect(bench.writes).toBe(writes + 1)
    beat(bench, second, [0])
    beat(bench, third, [0])
    expect(at(bench)).toMatchObject({ leader: null, isr: [], elr: [], lastKnownLeader: third })
  })

  test('does not elect a returning broker for a partition that it reports as corrupt', () => {
    const bench = replicated(1, {}, [null, null])
    const [leader, second] = at(bench).replicas
    fence(bench, second)
    fence(bench, leader)
    expect(at(bench).elr).toEqual([leader, second])
    beat(bench, leader, [0])
    expect(at(bench)).toMatchObject({ leader: null, elr: [second] })
    expect(bench.image.broker(leader)!.isFenced).toBe(false)
  })

  test('a corruption report for an unknown partition writes nothing', () => {
    const bench = replicated()
    const { writes } = bench
    beat(bench, 2, [7])
    expect(bench.writes).toBe(writes)
  })
})

group('unclean broker restart', () => {
  const restart = (bench: ClusterBench, nodeId: number, uncleanFlush?: 'group' | 'os') =>
    bench.submit({
      kind: 'register-broker',
      nodeId,
      incarnationId: `again-${nodeId}-${bench.image.nextEpoch}`,
      directoryId: bench.image.broker(nodeId)!.directoryId,
      rack: null,
      address: '',
      isCaughtUp: false,
      epochAtLeast: 1,
      featureLevel: 2,
      ...(uncleanFlush && { uncleanFlush }),
    })

  test('an unclean restart removes the broker from the ELR only for replicated topics that acknowledge before fsync', () => {
    const bench = replicated()
    bench.submit({ kind: 'create-topic', name: 'os', replicationFactor: 3, config: { flush: 'os' } })
    bench.submit({ kind: 'create-topic', name: 'alone', replicationFactor: 1, config: { flush: 'os' } })
    const all = [at(bench), at(bench, 0, 'os')]
    fence(bench, 2)
    fence(bench, 3)
    // Replicas that leave an ISR below the minimum join the ELR. They have every committed record unless they lose
    // data.
    expect(all.map((_, i) => at(bench, 0, i === 0 ? 't' : 'os').elr.length)).toEqual([1, 1])
    const [eligible] = at(bench, 0, 'os').elr
    restart(bench, eligible)
    expect(at(bench, 0, 'os').elr).toEqual([eligible])
    restart(bench, eligible, 'group')
    expect(at(bench, 0, 'os').elr).toEqual([])
    expect(at(bench).elr).toEqual([eligible])
    const [holder] = at(bench, 0, 'alone').replicas
    restart(bench, holder, 'os')
    expect(at(bench, 0, 'alone')).toMatchObject({ isr: [], elr: [holder] })
  })

  test('repeated unclean restarts never give two leaders the same leader epoch', () => {
    const bench = replicated(3, { flush: 'os' })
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
