// Tests a broker that becomes the leader after a host crash that lost the end of its log or truncated it as a torn
// write. If another replica has the missing records, leadership must move to it before any record is appended or
// truncated.

import { expect, test } from 'bun:test'
import { concatBytes } from '../../../../src/core/foundation/base/index.ts'
import { topicIdFromRandomBytes } from '../../../../src/core/foundation/base/ids.ts'
import { LocalPartition, type ReplicationListener } from '../../../../src/core/data/replicas/local-partition.ts'
import type { ReplicaContext } from '../../../../src/core/data/replicas/replica.ts'
import {
  decodeReplicaMessage,
  encodeReplicaMessage,
  type ReplicaFetchRequest,
} from '../../../../src/core/data/replication/fetch-codec.ts'
import { ReplicationManager, type ReplicationContext } from '../../../../src/core/data/replication/replication.ts'
import { BrokerThroughputMetrics } from '../../../../src/core/data/replicas/traffic.ts'
import type { ClusterImage, PartitionImage, TopicImage } from '../../../../src/core/cluster/metadata/index.ts'
import { Timers } from '../../../../src/core/foundation/timers/index.ts'
import type { PeerListener } from '../../../../src/core/foundation/ports/index.ts'
import { SimRandom } from '../../../sim/random.ts'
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

/**
 * Creates broker 1 with two records of epoch 1, as the leader of epoch 2 and the only ISR member. `hear` delivers a
 * fetch from broker 2.
 */
function createUncleanLeader(wasTruncatedByRecovery = false): {
  held: LocalPartition
  other: { isFenced: boolean }
  events: string[]
  pass: (ms: number) => void
  answers: string[]
  commands: string[]
  hear: (offset: number, lastEpoch: number, what?: 'follows' | 'synced') => void
  sync: (isr: readonly number[], elr?: readonly number[], replicas?: readonly number[], leader?: number) => void
} {
  const bench = new PartitionRig({}, { nodeId: 1, isAlone: false })
  if (wasTruncatedByRecovery) {
    bench.disk.createFolder(PARTITION_DIRECTORY)
    bench.disk.open(`${PARTITION_DIRECTORY}/cut`, 'create').close()
  }
  bench.open()
  const { partition: live, clock } = bench
  const answers: string[] = []
  const commands: string[] = []
  const events: string[] = []
  const other = { brokerEpoch: 9, isFenced: false }
  let listener!: PeerListener
  const replication: ReplicationListener & ReplicationManager = new ReplicationManager({
    nodeId: 1,
    clock,
    timers: new Timers(clock),
    random: new SimRandom(1, 'leader'),
    catchUpBytesPerS: 0,
    peers: {
      isCongested: () => false,
      listen: (_: string, listens: PeerListener) => void (listener = listens),
      send: (_: number, __: string, ___: string, parts: Uint8Array[]) => {
        const sent = decodeReplicaMessage(concatBytes(parts))
        if (sent.kind === 'answer') answers.push(...sent.entries.map(({ kind }) => kind))
        return true
      },
    } as unknown as ReplicationContext['peers'],
    events: { info: () => {}, warn: (event: string) => void events.push(event), error: () => {} },
    forwarding: {
      submit: (command: { kind: string }) => {
        commands.push(command.kind)
        return Promise.resolve({ kind: 'done' })
      },
    } as unknown as ReplicationContext['forwarding'],
    image: () => ({ broker: () => other, liveBrokers: () => [] }) as unknown as ClusterImage,
    localPartitions: () => [held],
    localPartition: () => held,
    commits: bench.commits,
    hasLease: () => true,
    onLogConfirmed: (one) => one.markComplete(),
  })
  const held = new LocalPartition(topic, 0, live, context, replication, { mayLack: true })
  const sync = (
    isr: readonly number[],
    elr: readonly number[] = [],
    replicas: readonly number[] = [1, 2],
    leader = 1,
  ): void => {
    const epochs = { leaderEpoch: 1 + leader, partitionEpoch: 2 + isr.length + replicas.length }
    const image = { partition: 0, leader, ...epochs, replicas, isr, elr, adding: [] } as never
    bench.run(held.applyRole(topic, image as PartitionImage, true))
  }
  bench.run(live.becomeLeader({ leaderEpoch: 1, partitionEpoch: 1, replicas: [1], isr: [1], minInSync: 1 }))
  bench.append(['a', 'b'])
  clock.pass(100)
  replication.start()
  sync([1])
  let number = 0
  const hear = (offset: number, lastEpoch: number, what: 'follows' | 'synced' = 'follows'): void => {
    const place = { what, leaderEpoch: 2, offset, lastEpoch, startOffset: 0, stateBytes: 0 }
    const entries = [{ topicId: topic.id, partition: 0, ...place }]
    const isWhole = ++number === 1
    const fetch: ReplicaFetchRequest = {
      kind: 'fetch',
      session: 5,
      number,
      brokerEpoch: 9,
      isFullFetch: isWhole,
      entries,
    }
    void listener.onMessage({ nodeId: 2, directoryId: 'two' }, concatBytes(encodeReplicaMessage(fetch)))
    clock.pass(600)
  }
  return { held, answers, commands, hear, sync, other, events, pass: (ms) => clock.pass(ms) }
}

test('after an unclean restart, transfers leadership to a follower with a longer log instead of truncating it', () => {
  const { held, answers, commands, hear, sync } = createUncleanLeader()
  expect([held.isComparingLogs, held.replica]).toEqual([true, null])
  hear(5, 1)
  expect(answers).toEqual(['refused'])
  expect(new Set(commands)).toEqual(new Set(['alter-partition']))
  sync([1, 2])
  hear(5, 1)
  expect(answers).not.toContain('diverged')
  expect(commands).toContain('move-leader')
  expect(held.replica).toBe(null)
})

test("after an unclean restart, a leader does not advance the high watermark if a divergent follower fetches from beyond the leader's log end", () => {
  const { held, hear, sync } = createUncleanLeader()
  hear(5, 1)
  sync([1, 2])
  held.markComplete()
  expect(held.live.inSync!.committedEnd(4)).toBeLessThan(3)
  // The follower sent this fetch before it learned that it has diverged.
  hear(5, 1, 'synced')
  expect(held.live.inSync!.committedEnd(4)).toBeLessThan(3)
})

test('after an unclean restart, a leader keeps leadership if its followers have no extra records, or only uncommitted ones from an older epoch', () => {
  for (const [offset, lastEpoch] of [
    [2, 1],
    [1, 1],
    [5, 0],
  ]) {
    const { held, commands, hear } = createUncleanLeader()
    hear(offset, lastEpoch)
    // The follower truncates at the divergence point and fetches again.
    if (lastEpoch === 0) hear(0, -1)
    expect([held.isComparingLogs, held.replica === null]).toEqual([false, false])
    expect(commands).not.toContain('move-leader')
  }
})

test('after an unclean restart, a leader waits only a limited time for an unresponsive eligible leader replica', () => {
  const { held, other, sync, pass } = createUncleanLeader()
  other.isFenced = true
  sync([1], [2])
  pass(2_000)
  expect(held.isComparingLogs).toBe(true)
  pass(5_000)
  expect([held.isComparingLogs, held.replica === null]).toEqual([false, false])
})

test('if recovery truncated its log, a leader waits indefinitely for an eligible leader replica that may have the lost records', () => {
  const { held, other, events, commands, hear, sync, pass } = createUncleanLeader(true)
  other.isFenced = true
  sync([1], [2])
  pass(60_000)
  expect([held.isComparingLogs, held.replica, events, commands]).toEqual([true, null, ['leader-waits'], []])
  other.isFenced = false
  hear(5, 1)
  sync([1, 2])
  hear(5, 1)
  expect(commands).toContain('move-leader')
  expect([held.isComparingLogs, held.replica]).toEqual([true, null])
})

test('if recovery truncated its log, a leader stops waiting for the lost records once the other replica also lacks them or is removed from the cluster', () => {
  for (const isForgotten of [false, true]) {
    const { held, hear, sync, pass } = createUncleanLeader(true)
    sync([1], [2])
    pass(60_000)
    expect(held.isComparingLogs).toBe(true)
    if (isForgotten) sync([1], [], [1])
    else hear(2, 1)
    expect([held.isComparingLogs, held.replica === null, held.live.wasTruncatedByRecovery]).toEqual([
      false,
      false,
      false,
    ])
  }
})

test('if recovery truncated its log, a leader waits for every eligible leader replica before it adds a follower with a longer log to the ISR', () => {
  const { held, events, commands, hear, sync, pass } = createUncleanLeader(true)
  sync([1], [2, 3], [1, 2, 3])
  hear(5, 1)
  pass(60_000)
  expect([held.isComparingLogs, held.replica, events, commands]).toEqual([true, null, ['leader-waits'], []])
  // Broker 3 is forgotten.
  sync([1], [2])
  pass(1_000)
  expect(new Set(commands)).toEqual(new Set(['alter-partition']))
})

test('if recovery truncated its log, even an in-sync follower stays flagged as possibly missing records until its leader responds', () => {
  const { held, sync } = createUncleanLeader(true)
  const { live } = held
  const follow = (isr: readonly number[]): void => sync(isr, [], [1, 2], 2)
  follow([1, 2])
  follow([2, 1])
  expect(live.wasTruncatedByRecovery).toBe(true)
  live.appendFromLeader(new Uint8Array(0), { highWatermark: 2, startOffset: 0, stableEnd: 0 })
  follow([1, 2])
  expect(live.wasTruncatedByRecovery).toBe(false)
})

test('if recovery truncated its log, a follower stays flagged as possibly missing records until it reaches the log end of its new leader', () => {
  const { held, sync, pass } = createUncleanLeader(true)
  const { live } = held
  const follow = (isr: readonly number[]): void => sync(isr, [], [1, 2], 2)
  const longer = new PartitionRig({}, { nodeId: 2, isAlone: false })
  longer.open()
  longer.run(
    longer.partition.becomeLeader({ leaderEpoch: 1, partitionEpoch: 1, replicas: [2], isr: [2], minInSync: 1 }),
  )
  for (const values of [['a', 'b'], ['c']]) longer.append(values)
  longer.clock.pass(100)
  const { bytes } = longer.run(Promise.resolve(longer.partition.readForFollower(2, 1_000))) as { bytes: Uint8Array }
  // The high watermark of a new leader depends on the ISR, which includes this incomplete replica.
  const ends = { highWatermark: 2, startOffset: 0, stableEnd: 0 }
  follow([1, 2])
  expect(live.appendFromLeader(bytes.slice(), ends)).toBe(null)
  pass(100)
  follow([2, 1])
  expect([live.syncedEnd, live.wasTruncatedByRecovery]).toEqual([3, true])
  live.appendFromLeader(new Uint8Array(0), ends)
  follow([1, 2])
  expect(live.wasTruncatedByRecovery).toBe(false)
})
