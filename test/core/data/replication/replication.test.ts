// Tests replication through feeds and links: the offset at which a follower starts, the state that it receives besides
// records, and the data that the leader must retain for it.

import { describe, expect, test } from 'bun:test'
import type { LocalPartition } from '../../../../src/core/data/replicas/local-partition.ts'
import { CatchUpThrottle } from '../../../../src/core/data/replication/catch-up-throttle.ts'
import type { ReplicaMessage } from '../../../../src/core/data/replication/fetch-codec.ts'
import { FollowerFetchSession } from '../../../../src/core/data/replication/follower-fetch-session.ts'
import { SimWorld } from '../../../sim/world.ts'
import { buildKeyedBatch } from '../../storage/log/keyed-log-model.ts'
import { createIdempotencyEntry } from '../../storage/partition/partition-bench.ts'
import { ReplicaHost, ReplicationRig } from './replication-rig.ts'

const AGE_MS = 600_000
const COMPACTED_CONFIG = {
  cleanup: 'compact',
  deleteRetentionMs: AGE_MS,
  segmentBytes: 1_500,
  segmentMs: AGE_MS,
  idempotencyMs: AGE_MS,
} as const

function appendKeyed(rig: ReplicationRig, key: string, value: string | null): void {
  const { bench } = rig.leader
  const batch = buildKeyedBatch({ records: [{ key, value }] }, bench.nowMs)
  expect(bench.partition.append(batch, {})).toMatchObject({ kind: 'appended' })
}

describe('replication', () => {
  test('a follower that starts above offset 0 receives a large producer state in parts despite lost responses', () => {
    const rig = new ReplicationRig()
    rig.lead([1], [1, 2])
    const { bench } = rig.leader
    for (let i = 0; i < 6_000; i++) {
      const keyHash = new Uint8Array(16)
      new DataView(keyHash.buffer).setUint32(0, i * 700_001)
      bench.append([`${i}`], { idempotency: { ...createIdempotencyEntry(0, 0, 1n), keyHash } })
    }
    rig.pass(100)
    bench.run(bench.partition.trim(5_990))
    let answers = 0
    rig.loses = (message) => message.kind === 'answer' && ++answers % 3 === 2
    const follower = rig.follow(2).bench
    rig.pass(30_000)
    expect(
      rig.answers.filter((one) => one.kind === 'answer' && one.entries[0]?.kind === 'begins').length,
    ).toBeGreaterThan(4)
    expect(rig.faults).toEqual([])
    expect(follower.partition.startOffset).toBe(5_990)
    expect(follower.partition.endOffset).toBe(6_000)
    expect(follower.partition.keyRangeCount).toBe(6_000)
    expect(follower.partition.stateChecksum()).toBe(bench.partition.stateChecksum())
  })

  test('the leader sends a record to a follower only once, even if it is appended during a log read for that follower', () => {
    const rig = new ReplicationRig()
    rig.lead([1], [1, 2])
    const { bench } = rig.leader
    const { partition } = bench
    const later = (ms: number): Promise<void> => new Promise((resolve) => bench.clock.after(ms, resolve))
    // Simulates a slow read from a cold disk.
    const read = partition.readForFollower.bind(partition)
    partition.readForFollower = async (from, bytesMax) => {
      const batches = await read(from, bytesMax)
      await later(1)
      return batches
    }
    bench.append(['a'])
    const { disk, partition: copy } = rig.follow(2).bench
    // The sync takes longer than the follower waits before it fetches its other partitions.
    const sync = disk.sync.bind(disk)
    disk.sync = (files) => later(150).then(() => sync(files))
    for (let i = 0; i < 20; i++) {
      rig.pass(0.7)
      bench.append([`${i}`])
    }
    rig.pass(1_000)
    expect(rig.faults).toEqual([])
    expect(copy.endOffset).toBe(21)
  })

  test('reads each batch once per follower even if the next batch does not fit in the response', () => {
    const rig = new ReplicationRig()
    rig.lead([1], [1, 2])
    const { bench } = rig.leader
    const { partition } = bench
    for (let i = 0; i < 4; i++) bench.append(['x'.repeat(700_000)])
    rig.pass(100)
    const read = partition.readForFollower.bind(partition)
    let bytes = 0
    partition.readForFollower = async (from, bytesMax) => {
      const batches = await read(from, bytesMax)
      if (batches.kind === 'batches') bytes += batches.bytes.length
      return batches
    }
    const { partition: copy } = rig.follow(2).bench
    rig.pass(1_000)
    expect(copy.endOffset).toBe(4)
    expect(bytes).toBe(partition.bytes)
  })

  test('confirms a trim once every in-sync replica has the new log start offset', () => {
    const rig = new ReplicationRig()
    rig.lead([1, 2], [1, 2])
    const { bench } = rig.leader
    const follower = rig.follow(2).bench
    for (let i = 0; i < 5; i++) bench.append([`${i}`])
    rig.pass(100)
    expect(bench.partition.highWatermark).toBe(5)
    rig.cut(2)
    bench.run(bench.partition.trim(3))
    let fate: string | null = null
    bench.partition.notifyWhenTrimmed({ lastOffset: 2, settle: (told) => (fate = told) })
    rig.pass(5_000)
    expect(fate).toBeNull()
    rig.join(2)
    rig.pass(100)
    expect(fate as string | null).toBe('committed')
    expect(follower.partition.startOffset).toBe(3)
  })

  test('confirms a second trim that arrives while a follower is persisting the first', () => {
    const rig = new ReplicationRig()
    rig.lead([1, 2], [1, 2])
    const { bench } = rig.leader
    const { disk, clock, partition: copy } = rig.follow(2).bench
    for (let i = 0; i < 5; i++) bench.append([`${i}`])
    rig.pass(1_000)
    const sync = disk.sync.bind(disk)
    disk.sync = async (files) => {
      await new Promise<void>((resolve) => clock.after(100, resolve))
      await sync(files)
    }
    const fates: string[] = []
    for (const offset of [2, 4]) {
      bench.run(bench.partition.trim(offset))
      bench.partition.notifyWhenTrimmed({ lastOffset: offset - 1, settle: (fate) => void fates.push(fate) })
      rig.pass(10)
    }
    expect(fates).toEqual([])
    rig.pass(5_000)
    expect(fates).toEqual(['committed', 'committed'])
    expect(copy.startOffset).toBe(4)
  })

  test.each(['a replica lacks it', 'the archive contains the record that it deletes'])(
    'compaction retains a tombstone only while %s',
    (why) => {
      const isArchived = why.includes('archive')
      const rig = new ReplicationRig(COMPACTED_CONFIG)
      rig.lead([1, 2], [1, 2, 3])
      const { bench } = rig.leader
      const [second, third] = [rig.follow(2).bench, rig.follow(3).bench]
      appendKeyed(rig, 'gone', 'a value')
      rig.pass(1_000)
      if (isArchived) bench.partition.hasOlderArchived = () => true
      else rig.cut(3)
      expect(third.partition.endOffset).toBe(1)
      appendKeyed(rig, 'gone', null)
      for (let i = 0; i < 40; i++) appendKeyed(rig, `k${i % 3}`, `${i} ${'x'.repeat(30)}`)
      rig.pass(1_000)
      const tombstones = (of: typeof bench): number => {
        let count = 0
        for (const value of of.values()) if (value === '') count++
        return count
      }
      const compactAll = (): void => {
        for (const one of [bench, second, third]) {
          one.run(one.partition.maintain())
          if (one.partition.isCompactionDue) one.run(one.partition.compact())
        }
        rig.pass(2 * AGE_MS)
      }
      for (let i = 0; i < 3; i++) compactAll()
      expect([tombstones(bench), tombstones(second)]).toEqual([1, 1])
      bench.partition.hasOlderArchived = () => false
      rig.join(3)
      rig.pass(2_000)
      for (let i = 0; i < 3; i++) compactAll()
      expect([tombstones(bench), tombstones(second)]).toEqual([0, 0])
      expect(third.values()).toEqual(bench.values())
    },
  )

  test('if the log of a follower ends inside a range that the leader has compacted, the follower resets its log and then matches the leader', () => {
    const rig = new ReplicationRig(COMPACTED_CONFIG)
    rig.lead([1], [1, 2])
    const { bench } = rig.leader
    const follower = rig.follow(2).bench
    for (let i = 0; i < 3; i++) appendKeyed(rig, 'k', `${i}`)
    rig.pass(1_000)
    rig.cut(2)
    expect(follower.partition.endOffset).toBe(3)
    for (let i = 3; i < 60; i++) appendKeyed(rig, 'k', `${i} ${'x'.repeat(30)}`)
    rig.pass(3 * AGE_MS)
    bench.run(bench.partition.maintain())
    expect(bench.partition.isCompactionDue).toBe(true)
    bench.run(bench.partition.compact())
    rig.join(2)
    rig.pass(5_000)
    expect(rig.faults).toEqual([])
    expect(follower.partition.endOffset).toBe(60)
    expect(follower.values()).toEqual(bench.values())
    expect(follower.partition.stateChecksum()).toBe(bench.partition.stateChecksum())
  })

  test('a follower keeps its idempotency keys if background maintenance runs during a log reset or truncation', () => {
    for (const cuts of [false, true]) {
      const rig = new ReplicationRig()
      // A third replica is in the ISR but never fetches, so the records to be truncated stay uncommitted.
      rig.lead(cuts ? [1, 3] : [1], [1, 2, 3])
      const { bench } = rig.leader
      const keyed = { idempotency: createIdempotencyEntry(7, 0, 1n) }
      bench.append(['keyed'], keyed)
      bench.append(['later'])
      rig.pass(100)
      if (!cuts) bench.run(bench.partition.trim(1))
      const follower = rig.follow(2).bench
      if (cuts) {
        rig.pass(100)
        void follower.partition.following!.truncate({ epoch: 1, endOffset: 1 })
      }
      for (let i = 0; i < 200; i++) {
        void follower.partition.maintain()
        rig.pass(0.05)
      }
      rig.pass(1_000)
      expect(rig.faults).toEqual([])
      expect(follower.partition.endOffset).toBe(2)
      expect(follower.partition.keyRangeCount).toBe(1)
      expect(follower.partition.stateChecksum()).toBe(bench.partition.stateChecksum())
    }
  })

  test('the catch-up rate limit throttles out-of-sync replicas but not in-sync ones', () => {
    const rig = new ReplicationRig({}, 100_000)
    rig.lead([1, 2], [1, 2, 3])
    const { bench } = rig.leader
    const second = rig.follow(2).bench
    const text = 'x'.repeat(10_000)
    for (let i = 0; i < 100; i++) {
      bench.append([`${i} ${text}`])
      rig.pass(10)
    }
    expect(second.partition.endOffset).toBe(100)
    expect(bench.partition.highWatermark).toBeGreaterThan(98)
    const third = rig.follow(3).bench
    const ends: number[] = []
    for (let s = 0; s < 14; s++) {
      rig.pass(980)
      ends.push(third.partition.endOffset)
      bench.append(['in sync'])
      rig.pass(20)
      expect(second.partition.endOffset).toBe(bench.partition.endOffset)
      expect(bench.partition.highWatermark).toBeGreaterThanOrEqual(bench.partition.endOffset - 1)
    }
    // One megabyte at 100 kB/s takes about ten seconds.
    expect(ends[4]).toBeGreaterThan(40)
    expect(ends[4]).toBeLessThan(65)
    expect(ends[8]).toBeLessThan(100)
    expect(ends.at(-1)).toBeGreaterThan(100)
  })

  test('a follower with a full disk backs off and catches up once space is available', () => {
    const rig = new ReplicationRig()
    rig.lead([1], [1, 2])
    const { bench } = rig.leader
    const follower = rig.follow(2).bench
    bench.append(['first'])
    rig.pass(1_000)
    follower.fill()
    for (let i = 0; i < 20; i++) bench.append([`${i} ${'x'.repeat(1_000)}`])
    const answersWithData = (): number =>
      rig.answers.filter(
        (one) =>
          one.kind === 'answer' && one.entries.some((entry) => entry.kind === 'batches' && entry.pieces.length > 0),
      ).length
    const before = answersWithData()
    for (let s = 0; s < 20; s++) {
      follower.space.refresh()
      rig.pass(1_000)
    }
    expect(answersWithData() - before).toBeLessThan(25)
    expect(follower.partition.endOffset).toBe(1)
    follower.makeRoom()
    follower.space.refresh()
    rig.pass(3_000)
    expect(follower.partition.endOffset).toBe(21)
    expect(follower.partition.stateChecksum()).toBe(bench.partition.stateChecksum())
  })

  test('a follower receives all records after its link breaks during a read on the leader', () => {
    const rig = new ReplicationRig()
    rig.lead([1, 2], [1, 2])
    const { bench } = rig.leader
    const { partition } = bench
    const read = partition.readForFollower.bind(partition)
    partition.readForFollower = async (from, bytesMax) => {
      await new Promise<void>((resolve) => bench.clock.after(5, resolve))
      return read(from, bytesMax)
    }
    bench.append(['a'])
    const { partition: copy } = rig.follow(2).bench
    rig.pass(2)
    rig.cut(2)
    rig.join(2)
    rig.pass(5_000)
    expect(rig.faults).toEqual([])
    expect(copy.endOffset).toBe(1)
  })
})

test.each([
  ['receives more records', false],
  ['gains an ISR member and receives more records', true],
])('a partition that %s while a fetch response is built appears in that response once', (_, joins) => {
  const world = new SimWorld()
  const replicas = [0, 1].map((partition) => {
    const { bench, timers, held } = new ReplicaHost(1, world, {})
    // The follower is catching up on partition 0 and is in sync on partition 1.
    const isr = partition === 0 ? [1] : [1, 2]
    const assignment = { leaderEpoch: 1, partitionEpoch: 1, replicas: [1, 2], isr, minInSync: 1 }
    bench.run(bench.partition.becomeLeader(assignment))
    bench.append(['a'])
    return { bench, timers, held: { ...held, partition } as LocalPartition }
  })
  const [{ held: behind }, { bench, timers }] = replicas
  const { partition: second } = bench
  const read = second.readForFollower.bind(second)
  second.readForFollower = async (from, bytesMax) => {
    const assignment = { leaderEpoch: 1, partitionEpoch: 2, replicas: [1, 2], isr: [1, 2], minInSync: 1 }
    if (joins) await behind.live.becomeLeader(assignment)
    feed.wake(behind)
    await new Promise<void>((resolve) => bench.clock.after(5, resolve))
    return read(from, bytesMax)
  }
  const answers: ReplicaMessage[] = []
  const feed = new FollowerFetchSession(2, {
    timers,
    throttle: new CatchUpThrottle(0),
    localPartition: ({ partition }) => replicas[partition].held,
    onBehind: () => {},
    yieldToEventLoop: (run) => bench.clock.yieldToEventLoop(run),
    send: (_, message) => answers.push(message) > 0,
  })
  const { topicId } = behind
  const place = { what: 'follows', leaderEpoch: 1, offset: 0, lastEpoch: -1, startOffset: 0, stateBytes: 0 } as const
  feed.onFetch({
    kind: 'fetch',
    session: 1,
    number: 1,
    brokerEpoch: 1,
    isFullFetch: true,
    entries: [0, 1].map((partition) => ({ topicId, partition, ...place })),
  })
  bench.clock.pass(10)
  const [answer] = answers
  expect(answer.kind === 'answer' && answer.entries.map(({ partition }) => partition)).toEqual([1, 0])
})

test('a fetch response lists a partition only once if the follower re-adds the partition while an earlier update for it is still unsent', () => {
  const { bench, timers, held } = new ReplicaHost(1, new SimWorld(), {})
  const assignment = { leaderEpoch: 1, partitionEpoch: 1, replicas: [1, 2], isr: [1, 2], minInSync: 1 }
  bench.run(bench.partition.becomeLeader(assignment))
  for (const value of ['a', 'b']) bench.append([value])
  const answers: ReplicaMessage[] = []
  const feed = new FollowerFetchSession(2, {
    timers,
    throttle: new CatchUpThrottle(0),
    localPartition: () => held,
    onBehind: () => {},
    yieldToEventLoop: (run) => bench.clock.yieldToEventLoop(run),
    send: (_, message) => answers.push(message) > 0,
  })
  let number = 0
  const fetch = (what: 'follows' | 'goes' | 'synced', offset: number): void => {
    const place = { leaderEpoch: 1, offset, lastEpoch: -1, startOffset: 0, stateBytes: 0 }
    feed.onFetch({
      kind: 'fetch',
      session: 1,
      number: ++number,
      brokerEpoch: 1,
      isFullFetch: number === 1,
      entries: [{ topicId: held.topicId, partition: held.partition, what, ...place }],
    })
    bench.clock.pass(1)
  }
  fetch('follows', 0)
  fetch('synced', 2)
  feed.committed(held)
  fetch('goes', 0)
  fetch('follows', 0)
  bench.clock.pass(30)
  expect(answers.map((answer) => answer.kind === 'answer' && answer.entries.length)).toEqual([1, 1])
})
