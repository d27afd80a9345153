// Tests that a local replica takes the role assigned by the metadata, unless its data is incomplete or corrupt.

import { expect, test } from 'bun:test'
import { topicIdFromRandomBytes } from '../../../../src/core/foundation/base/ids.ts'
import { LocalPartition } from '../../../../src/core/data/replicas/local-partition.ts'
import type { ReplicaContext } from '../../../../src/core/data/replicas/replica.ts'
import { BrokerThroughputMetrics } from '../../../../src/core/data/replicas/traffic.ts'
import type { PartitionImage, TopicImage } from '../../../../src/core/cluster/metadata/index.ts'
import { buildLogBatch } from '../../storage/log/log-rig.ts'
import { PARTITION_DIRECTORY, PartitionRig } from '../../storage/partition/partition-bench.ts'

const topic = {
  id: topicIdFromRandomBytes(new Uint8Array(20).fill(7)),
  name: 't',
  config: {},
  partitions: [],
} as TopicImage
const context = {
  nodeId: 1,
  traffic: new BrokerThroughputMetrics(),
  hasLease: () => true,
  onAdvance: () => {},
} as unknown as ReplicaContext
const listener = {
  onRoleChanged: () => {},
  onAppended: () => {},
  onCommitted: () => {},
  onSynced: () => {},
  onTruncated: () => {},
  onDiskFull: () => {},
}

function createPartitionImage(
  leader: number,
  leaderEpoch: number,
  isr = [1, 2],
  elr: readonly number[] = [],
): PartitionImage {
  const epochs = { leaderEpoch, partitionEpoch: leaderEpoch + isr.length + elr.length }
  return { partition: 0, leader, ...epochs, replicas: [1, 2], isr, elr, adding: [] } as never
}

test('a replica that replaces a corrupt one does not act as leader until it has fetched all committed records', () => {
  const bench = new PartitionRig({}, { nodeId: 1, isAlone: false })
  bench.open()
  const held = new LocalPartition(topic, 0, bench.partition, context, listener, { isRenewed: true })
  const take = (leader: number, leaderEpoch: number): void => {
    bench.run(held.applyRole(topic, createPartitionImage(leader, leaderEpoch), true))
  }
  take(2, 2)
  // The replica is elected because of an ISR proposal that was based on its corrupt predecessor.
  take(1, 3)
  expect([held.isRebuilding, held.replica, bench.partition.isLeading]).toEqual([true, null, false])
  take(2, 4)
  bench.partition.appendFromLeader(new Uint8Array(0), { highWatermark: 0, startOffset: 0, stableEnd: 0 })
  take(1, 5)
  expect([held.isRebuilding, bench.partition.isLeading]).toEqual([false, true])
})

test('a rebuilt replica does not become leader if it has only caught up to the high watermark of a new leader, which may be stale', () => {
  const leader = new PartitionRig({}, { nodeId: 2, isAlone: false })
  leader.open()
  leader.run(
    leader.partition.becomeLeader({ leaderEpoch: 1, partitionEpoch: 1, replicas: [2], isr: [2], minInSync: 1 }),
  )
  for (const value of ['a', 'b']) leader.append([value])
  leader.clock.pass(100)
  const { bytes } = leader.run(Promise.resolve(leader.partition.readForFollower(0, 1))) as { bytes: Uint8Array }
  const bench = new PartitionRig({}, { nodeId: 1, isAlone: false })
  bench.open()
  const held = new LocalPartition(topic, 0, bench.partition, context, listener, { isRenewed: true })
  bench.run(held.applyRole(topic, createPartitionImage(2, 2), true))
  bench.partition.appendFromLeader(bytes.slice(), { highWatermark: 1, startOffset: 0, stableEnd: 0 })
  bench.clock.pass(100)
  expect([bench.partition.syncedEnd, held.isIntactAndInSync(1)]).toEqual([1, false])
  bench.run(held.applyRole(topic, createPartitionImage(1, 3), true))
  expect([held.isRebuilding, bench.partition.isLeading]).toEqual([true, false])
})

test('a request on a former leader does not wait for uncommitted records', () => {
  const bench = new PartitionRig({}, { nodeId: 1, isAlone: false })
  bench.open()
  const held = new LocalPartition(topic, 0, bench.partition, context, listener)
  bench.run(held.applyRole(topic, createPartitionImage(1, 2), true))
  bench.append(['not committed'])
  const replica = held.replica!
  bench.run(held.applyRole(topic, createPartitionImage(2, 3), true))
  bench.run(replica.settled())
  expect(bench.partition.highWatermark).toBe(0)
})

test('a read of corrupt records keeps waiting while another in-sync replica or eligible leader replica may have an intact copy', () => {
  const bench = new PartitionRig()
  bench.open()
  for (const value of ['a', 'b', 'c']) bench.append([value])
  bench.settle()
  bench.run(bench.partition.close())
  const [segment] = bench.disk.paths().filter((path) => path.startsWith(PARTITION_DIRECTORY) && path.endsWith('.log'))
  bench.disk.flip(segment, Math.floor(bench.disk.contentOf(segment).length / 2), 0)
  const woken: string[] = []
  const onAdvance = (replica: object): void => void woken.push(replica.constructor.name)
  for (const leader of [1, 2]) {
    const other = new PartitionRig({}, { nodeId: 1, isAlone: false })
    other.disk = bench.disk.kill()
    other.open()
    const held = new LocalPartition(topic, 0, other.partition, { ...context, onAdvance }, listener)
    const read = (): unknown => {
      const place = held.replica ?? held.followed!
      const lending = place.readBorrowed(1, 1 << 20, () => undefined, true)
      const { kind } = lending instanceof Promise ? other.run(lending) : lending
      return [kind, place.isPending(1), place.isPending(0), place.isAvailable(2)]
    }
    bench.run(held.applyRole(topic, createPartitionImage(leader, 5), true))
    other.partition.recordFollowerProgress(2, { syncedEnd: 3, startOffset: 0 }, 1)
    other.partition.appendFromLeader(new Uint8Array(0), { highWatermark: 3, startOffset: 0, stableEnd: 0 })
    expect(read()).toEqual(['nothing', true, false, false])
    bench.run(held.applyRole(topic, createPartitionImage(leader, 5, [1], [2]), true))
    expect(read()).toEqual(['nothing', true, false, false])
    woken.length = 0
    bench.run(held.applyRole(topic, createPartitionImage(leader, 5, [1]), true))
    expect(read()).toEqual(['damaged', false, false, true])
    expect(woken).toHaveLength(1)
  }
})

test('while the only replica eligible to lead is being repaired, reads of corrupt records wait and appends fail with a retryable error', () => {
  const bench = new PartitionRig()
  bench.open()
  for (const value of ['a', 'b', 'c']) bench.append([value])
  bench.settle()
  const [segment] = bench.disk.paths().filter((path) => path.startsWith(PARTITION_DIRECTORY) && path.endsWith('.log'))
  bench.disk.flip(segment, Math.floor(bench.disk.contentOf(segment).length / 2), 0)
  bench.run(bench.partition.verify(0))
  const held = new LocalPartition(topic, 0, bench.partition, context, listener)
  bench.run(held.applyRole(topic, createPartitionImage(1, 5, [1]), true))
  const replica = held.replica!
  const state = (): unknown => [replica.isPending(1), replica.append(buildLogBatch(['d'], 0, 0, 0), null).kind]
  held.setRepair({})
  expect(state()).toEqual([true, 'loading'])
  held.setRepair({ isPossible: false, holdsReaders: false })
  expect(state()).toEqual([false, 'damaged'])
})

test('a read of a partition that was moved away returns nothing and reports no corruption', () => {
  const bench = new PartitionRig()
  bench.open()
  for (const value of ['a', 'b', 'c']) bench.append([value])
  bench.settle()
  const held = new LocalPartition(topic, 0, bench.partition, context, listener)
  bench.run(held.applyRole(topic, { ...createPartitionImage(1, 5, [1]), replicas: [1] }, true))
  const place = held.replica!
  held.stopServing('lead-ended')
  bench.run(held.close())
  bench.disk.remove(PARTITION_DIRECTORY)
  const lending = place.readBorrowed(1, 1 << 20, () => undefined, true)
  const { kind } = lending instanceof Promise ? bench.run(lending) : lending
  expect([kind, bench.partition.damage]).toEqual(['nothing', null])
})
