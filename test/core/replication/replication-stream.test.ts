// A streamed session between a leader and a follower: the leader goes on by itself, and nothing that was sent for another place is taken.

import { expect, test } from 'bun:test'
import { CatchUpPace } from '../../../src/core/replication/catch-up-pace.ts'
import type { AnswerEntry, FetchEntry, ReplicaMessage } from '../../../src/core/replication/fetch-codec.ts'
import { FollowerFeed } from '../../../src/core/replication/follower-feed.ts'
import { LeaderLink } from '../../../src/core/replication/leader-link.ts'
import { SimRandom } from '../../sim/random.ts'
import { World } from '../../sim/world.ts'
import { ReplicaSide, ReplicationRig } from './replication-rig.ts'

test('the leader sends on while the follower syncs, a bounded part, and counts what is synced only', () => {
  const rig = new ReplicationRig()
  rig.lead([1, 2], [1, 2])
  const { bench } = rig.leader
  const { disk, partition: copy } = rig.follow(2).bench
  bench.append(['first'])
  rig.pass(1_000)
  expect(bench.partition.highWatermark).toBe(1)
  let release!: () => void
  const released = new Promise<void>((resolve) => (release = resolve))
  const sync = disk.sync.bind(disk)
  disk.sync = (files) => released.then(() => sync(files))
  for (let i = 0; i < 10; i++) {
    bench.append([`${i}`])
    rig.pass(10)
  }
  expect([copy.syncedEnd, copy.endOffset, bench.partition.highWatermark]).toEqual([1, 3, 1])
  release()
  rig.pass(100)
  expect([copy.syncedEnd, bench.partition.highWatermark]).toEqual([11, 11])
  expect(rig.faults).toEqual([])
})

test.each([true, false])('before the numbers of a session are used up another begins (streamed: %p)', (isStreamed) => {
  const rig = new ReplicationRig({}, 0, isStreamed)
  rig.numbersMax = 20
  rig.lead([1, 2], [1, 2])
  const { bench } = rig.leader
  rig.follow(2)
  for (let i = 0; i < 200; i++) {
    bench.append([`${i}`])
    rig.pass(5)
    expect(bench.partition.highWatermark).toBeGreaterThanOrEqual(i - 1)
  }
  for (const answer of rig.answers) {
    expect(answer.number).toBeLessThan(25)
    if (answer.kind === 'answer') expect(answer.count).toBeLessThan(25)
  }
  expect(rig.faults).toEqual([])
})

test('a replica that catches up is sent several megabytes ahead of its disk, and no more', () => {
  const rig = new ReplicationRig()
  rig.lead([1], [1, 2])
  const { bench } = rig.leader
  for (let i = 0; i < 12; i++) bench.append(['x'.repeat(900_000)])
  rig.pass(100)
  const { disk, partition: copy } = rig.follow(2).bench
  let release!: () => void
  const released = new Promise<void>((resolve) => (release = resolve))
  const sync = disk.sync.bind(disk)
  disk.sync = (files) => released.then(() => sync(files))
  rig.pass(1_000)
  expect(copy.endOffset).toBeGreaterThan(3)
  expect(copy.endOffset).toBeLessThan(7)
  release()
  rig.pass(1_000)
  expect(copy.syncedEnd).toBe(12)
})

test('whatever is lost on the way, and wherever the follower is cut meanwhile, it has what its leader has', () => {
  for (let seed = 1; seed <= 30; seed++) {
    const random = new SimRandom(seed, 'losses')
    const rig = new ReplicationRig()
    // Nothing is committed, so that the follower may be cut: a third replica counts as in sync and never comes.
    rig.lead([1, 2, 3], [1, 2, 3])
    const { bench } = rig.leader
    const follower = rig.follow(2).bench
    rig.loses = () => random.unit() < 0.1
    for (let i = 0; i < 100; i++) {
      bench.append([`${seed} ${i}`])
      const { following, endOffset } = follower.partition
      if (random.unit() < 0.1) void following!.truncate({ epoch: 1, endOffset: Math.floor(random.unit() * endOffset) })
      rig.pass(random.unit() * 3)
    }
    rig.loses = () => false
    rig.pass(10_000)
    expect(follower.partition.syncedEnd).toBe(100)
    expect(follower.partition.stateSum()).toBe(bench.partition.stateSum())
    expect(follower.values()).toEqual(bench.values())
    expect(bench.partition.inSync!.syncedEndOf(2)).toBe(100)
  }
})

test('what was sent for an earlier place is not taken, though it would fit: it may be of a history that has ended', async () => {
  const rig = new ReplicationRig()
  rig.lead([1], [1, 2])
  const { bench } = rig.leader
  bench.append(['a'])
  rig.pass(100)
  const read = await bench.partition.readForFollower(0, 1_000)
  const bytes = read.kind === 'batches' ? read.bytes : new Uint8Array(0)
  const side = new ReplicaSide(2, new World(), {})
  side.bench.partition.becomeFollower(1)
  const sent: ReplicaMessage[] = []
  const link = new LeaderLink(1, {
    timers: side.timers,
    random: new SimRandom(1, 'link'),
    brokerEpoch: () => 2,
    mayStream: () => true,
    heldOf: () => side.held,
    send: (_, message) => sent.push(message) > 0,
    onFault: (_, why) => expect(why).toBe(''),
  })
  link.follow(side.held)
  link.up()
  await Promise.resolve()
  link.placeAnew(side.held)
  await Promise.resolve()
  expect(sent.map(({ number }) => number)).toEqual([1, 2])
  const { topicId, partition, live } = side.held
  const ends = { highWatermark: 0, startOffset: 0, stableEnd: 0 }
  const entry: AnswerEntry = { topicId, partition, kind: 'batches', ends, pieces: [bytes] }
  const answer = (number: number, count: number): void =>
    link.onAnswer({ kind: 'answer', session: sent[0].session, number, count, entries: [entry] })
  answer(1, 1)
  expect(live.endOffset).toBe(0)
  answer(2, 2)
  expect(live.endOffset).toBe(1)
})

test('a partition is in an answer once, also where its follower has synced more while the next partition is read', async () => {
  const world = new World()
  const leads = [0, 1].map(() => {
    const side = new ReplicaSide(1, world, {})
    side.bench.run(
      side.bench.partition.becomeLeader({
        leaderEpoch: 1,
        partitionEpoch: 1,
        replicas: [1, 2],
        isr: [1, 2],
        minInSync: 1,
      }),
    )
    side.bench.append(['a'])
    return side
  })
  const sent: ReplicaMessage[] = []
  const feed = new FollowerFeed(2, {
    timers: leads[0].timers,
    pace: new CatchUpPace(0),
    nextTurn: (run) => run(),
    onBehind: () => {},
    heldOf: ({ partition }) => leads[partition].held,
    send: (_, message) => sent.push(message) > 0,
  })
  const fetch = (number: number, what: FetchEntry['what'], partitions: readonly number[]): void =>
    feed.onFetch({
      kind: 'fetch',
      isStreamed: true,
      session: 1,
      number,
      answered: 0,
      brokerEpoch: 2,
      isWhole: number === 1,
      entries: partitions.map((partition) => ({
        topicId: leads[0].held.topicId,
        partition,
        what,
        leaderEpoch: 1,
        offset: 0,
        lastEpoch: 0,
        startOffset: 0,
        stateBytes: 0,
      })),
    })
  const second = leads[1].held.live
  const read = second.readForFollower.bind(second)
  second.readForFollower = (offset, bytesMax) => {
    if (sent.length === 0) fetch(2, 'synced', [0])
    second.readForFollower = read
    return read(offset, bytesMax)
  }
  fetch(1, 'follows', [0, 1])
  await new Promise((resolve) => setImmediate(resolve))
  const [answer] = sent
  expect(answer.kind === 'answer' && answer.entries.map(({ partition }) => partition)).toEqual([0, 1])
})

test.each([true, false])(
  'a follower learns at once that it has all where nothing is new (streamed: %p)',
  (isStreamed) => {
    const rig = new ReplicationRig({}, 0, isStreamed)
    rig.lead([1], [1, 2])
    const { bench } = rig.leader
    bench.append(['of an earlier epoch'])
    rig.pass(100)
    bench.run(
      bench.partition.becomeLeader({ leaderEpoch: 2, partitionEpoch: 2, replicas: [1, 2], isr: [1], minInSync: 1 }),
    )
    const { partition: copy } = rig.follow(2, 2).bench
    rig.pass(50)
    expect([copy.syncedEnd, copy.following!.isWhole]).toEqual([1, true])
  },
)

test('a follower that begins within a batch of an earlier epoch learns that it has all', () => {
  const rig = new ReplicationRig()
  // A third replica never comes, so that no end of the leader's log moves, which would be told anyway.
  rig.lead([1], [1, 2, 3])
  const { bench } = rig.leader
  bench.append(['a', 'b', 'c'])
  rig.pass(100)
  bench.run(bench.partition['log'].startAt(1))
  bench.run(
    bench.partition.becomeLeader({ leaderEpoch: 2, partitionEpoch: 2, replicas: [1, 2, 3], isr: [1], minInSync: 1 }),
  )
  const { disk, partition: copy } = rig.follow(2, 2).bench
  const sync = disk.sync.bind(disk)
  disk.sync = (files) => new Promise<void>((resolve) => rig.world.after(5, resolve)).then(() => sync(files))
  rig.pass(60_000)
  expect([copy.startOffset, copy.syncedEnd, copy.following!.isWhole]).toEqual([1, 3, true])
})

test.each([true, false])(
  'a follower is whole again where its leader leads on in a new epoch (streamed: %p)',
  (isStreamed) => {
    const rig = new ReplicationRig({}, 0, isStreamed)
    rig.lead([1, 2], [1, 2])
    const { bench } = rig.leader
    const side = rig.follow(2)
    bench.append(['a'])
    rig.pass(2_000)
    bench.run(
      bench.partition.becomeLeader({ leaderEpoch: 2, partitionEpoch: 2, replicas: [1, 2], isr: [1, 2], minInSync: 1 }),
    )
    rig.followOn(side, 2)
    rig.pass(60_000)
    expect(side.bench.partition.following!.isWhole).toBe(true)
  },
)
