// Tests what happens to classic groups as time passes and brokers restart. The comparison with Kafka covers the requests.

import { beforeEach, expect, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import { errorOf, KafkaRig } from './kafka-rig.ts'

const groupId = 'g'
const SESSION_MS = 10_000
const REBALANCE_MS = 30_000
type Member = { memberId: string; generationId: number }

let rig: KafkaRig
beforeEach(() => {
  rig = new KafkaRig().start().create('t')
  rig.send('FindCoordinator', { coordinatorKeys: [groupId] })
})

/** Version 3 joins without first asking for a member id. */
function join(metadata = new Uint8Array(0)) {
  const timeouts = { sessionTimeoutMs: SESSION_MS, rebalanceTimeoutMs: REBALANCE_MS }
  const request = { groupId, ...timeouts, protocolType: 'app', protocols: [{ name: 'p', metadata }] }
  return rig.listener.connect().send('JoinGroup', request, 3)
}

function formGroup(size: number): Member[] {
  const joined = rig.run(Promise.all(Array.from({ length: size }, () => join())))
  const assignments = joined.map(({ memberId }) => ({ memberId, assignment: Buffer.from(memberId) }))
  rig.run(
    Promise.all(joined.map((member) => rig.listener.connect().send('SyncGroup', { groupId, ...member, assignments }))),
  )
  return joined
}

const heartbeat = (member: Member): string | null => errorOf(rig.send('Heartbeat', { groupId, ...member }))

function commit({ memberId, generationId }: Member): string | null {
  const topics = [{ name: 't', partitions: [{ committedOffset: 7 }] }]
  return errorOf(
    rig.send('OffsetCommit', { groupId, memberId, generationIdOrMemberEpoch: generationId, topics }).topics[0]
      .partitions[0],
  )
}

test('300 members that start together need one rebalance, and a crash of the broker causes none', () => {
  const members = formGroup(300)
  rig.crash().pass(1_000)
  for (const member of members) {
    expect([member.generationId, heartbeat(member)]).toEqual([1, null])
    expect(Buffer.from(rig.send('SyncGroup', { groupId, ...member }).assignment).toString()).toBe(member.memberId)
  }
})

test('a silent member is removed after its session timeout, and can no longer commit', () => {
  const [live, silent] = formGroup(2)
  rig.pass(0.8 * SESSION_MS)
  expect(heartbeat(live)).toBeNull()
  rig.pass(0.4 * SESSION_MS)
  expect([heartbeat(live), commit(live), commit(silent)]).toEqual(['REBALANCE_IN_PROGRESS', null, 'UNKNOWN_MEMBER_ID'])
})

test('a member that sends heartbeats but does not rejoin is removed, and one that waits for it is not', () => {
  const [busy] = formGroup(1)
  const joining = join()
  for (let ms = 1_000; ms < REBALANCE_MS; ms += 1_000) {
    rig.pass(1_000)
    expect(heartbeat(busy)).toBe('REBALANCE_IN_PROGRESS')
  }
  expect(rig.run(joining)).toMatchObject({ errorCode: 0, generationId: 2, members: [{}] })
  expect(heartbeat(busy)).toBe('UNKNOWN_MEMBER_ID')
})

test('a group continues with its offsets and a higher generation after a month', () => {
  expect(commit(formGroup(1)[0])).toBeNull()
  rig.pass(2 * SESSION_MS)
  rig.restart(30 * 86_400_000).pass(120_000)
  expect(formGroup(1)[0].generationId).toBeGreaterThan(1)
  const [{ topics }] = rig.send('OffsetFetch', { groups: [{ groupId, topics: null }] }).groups
  expect(topics).toMatchObject([{ name: 't', partitions: [{ committedOffset: 7 }] }])
})

test('a client that has lost its membership cannot commit without a generation, but another client can', () => {
  const nobody = { memberId: '', generationId: -1 }
  expect([heartbeat({ memberId: 'old', generationId: 4 }), commit(nobody)]).toEqual(Array(2).fill('UNKNOWN_MEMBER_ID'))
  rig.client.close()
  expect(commit(nobody)).toBeNull()
})

test('a member that is too large is rejected without a rebalance', () => {
  const [member] = formGroup(1)
  expect(errorOf(rig.run(join(new Uint8Array(limits.KAFKA_MEMBER_BYTES_MAX))))).toBe('GROUP_MAX_SIZE_REACHED')
  expect(heartbeat(member)).toBeNull()
})

// Sarama commits the epoch that it fetched with the previous offset.
test.each([-1, 0, 4, 99])(
  'a commit with the leader epoch %d frees exactly the records below it, and returns that epoch',
  (committedLeaderEpoch) => {
    rig.create('kept', 1, { keep: 'unfinished' }).restart(limits.FIRST_QUEUE_WAIT_MS)
    const commitAt = (committedOffset: number) =>
      rig.send('OffsetCommit', {
        groupId,
        topics: [{ name: 'kept', partitions: [{ committedOffset, committedLeaderEpoch }] }],
      })
    commitAt(0)
    rig.write('kept', ['a', 'b'])
    rig.restart().write('kept', ['c', 'd'])
    commitAt(3)
    rig.restart().pass(600_000)
    expect(rig.values('kept')).toEqual(['d'])
    const [{ topics }] = rig.send('OffsetFetch', { groups: [{ groupId, topics: null }] }).groups
    expect(topics[0].partitions).toMatchObject([{ committedOffset: 3, committedLeaderEpoch }])
  },
)

test('after a resize, a group that has read the topic continues at the start of the new partitions', () => {
  rig.produce('t', Array<string>(7).fill('x'))
  commit({ memberId: '', generationId: -1 })
  rig.submit({ kind: 'resize-topic', name: 't', count: 2 })
  rig.pass(5_000)
  const topics = [{ name: 't', partitionIndexes: [0, 1, 2] }]
  const { groups } = rig.send('OffsetFetch', { groups: [groupId, 'new'].map((groupId) => ({ groupId, topics })) })
  expect(groups.map((group) => group.topics[0].partitions.map(({ committedOffset }) => committedOffset))).toEqual([
    [7, 0, 0],
    [-1, -1, -1],
  ])
})

test.each([false, true])('a commit past the end frees no record (another group has read them: %p)', (isRead) => {
  rig.submit({ kind: 'alter-topic', name: 't', config: { keep: 'unfinished' } })
  rig.restart(limits.FIRST_QUEUE_WAIT_MS)
  expect(commit({ memberId: '', generationId: -1 })).toBeNull()
  rig.write('t', ['a', 'b'])
  const topics = [{ name: 't', partitions: [{ committedOffset: 2 }] }]
  if (isRead) rig.send('OffsetCommit', { groupId: 'other', generationIdOrMemberEpoch: -1, topics })
  rig.pass(600_000)
  expect(rig.values('t')).toEqual(['a', 'b'])
})

test('under keep, a group holds the finished jobs that it has not read, and fetches cross the cleaned gaps', () => {
  rig.create('jobs', 1, { keep: 'unfinished', segmentBytes: 64 * 1024, segmentMs: 5_000 }).put()
  const offsetsAfterCommit = (committedOffset: number): number[] => {
    rig.send('OffsetCommit', { groupId, topics: [{ name: 'jobs', partitions: [{ committedOffset }] }] })
    rig.pass(600_000)
    return rig.read('jobs').records.map(({ offset }) => offset)
  }
  offsetsAfterCommit(0)
  for (let i = 0; i < 3; i++) {
    rig.write('jobs', Array<string>(50).fill('x'.repeat(1_000)))
    const [first, ...rest] = rig.receive()
    rig.settle([first], { kind: 'nack', delayMs: null, isDead: true, reason: null })
    rig.settle(rest)
  }
  expect(offsetsAfterCommit(0)).toHaveLength(150)
  expect(offsetsAfterCommit(100)).toEqual([0, 50, ...Array.from({ length: 50 }, (_, i) => 100 + i)])
  expect(offsetsAfterCommit(150)).toEqual([0, 50, 100])
  expect(rig.read('jobs', 7).records[0].offset).toBe(50)
  expect(rig.read('jobs', 101)).toEqual({ records: [], nextOffset: 150 })
})
