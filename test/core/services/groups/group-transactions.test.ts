// Tests transactional offsets of a read-process-write worker and of members that take over its partitions. The offsets
// stay pending until the transaction commits or aborts.

import { expect, test } from 'bun:test'
import {
  type GroupServiceRefusal,
  MemberPoll,
  type GroupTransaction,
  type OffsetCommit,
} from '../../../../src/core/services/groups/index.ts'
import { GroupRig, readAllFromPoll } from './group-rig.ts'

const transactionOf = (producerId: number): GroupTransaction => ({ producerId, producerEpoch: 0, coordinator: 3 })

/**
 * Starts a broker with two partitions of two records each. Member `a` has added the end offsets of both to transaction
 * 7.
 */
function startRigWithPendingOffsets(): GroupRig {
  const rig = new GroupRig()
  rig.start().create('orders', 2)
  for (const partition of [0, 1]) rig.produce('orders', [`${partition}a`, `${partition}b`], { partition })
  rig.joined('g', 'a', ['orders'])
  expect(addPendingOffsets(rig, 7, 'a', rig.poll('g', 'a').behind)).toBe('held')
  return rig
}

function addPendingOffsets(
  rig: GroupRig,
  producerId: number,
  member: string | null,
  offsets: readonly OffsetCommit[],
): string {
  const transaction = transactionOf(producerId)
  return rig.run(rig.broker.groups.commitPendingOffsets({ group: 'g', member, generation: null, offsets, transaction }))
    .kind
}

function resolvePendingOffsets(rig: GroupRig, producerId: number, isCommitted: boolean): string {
  return rig.run(rig.broker.groups.settle({ group: 'g', producerId, producerEpoch: 0, isCommitted })).kind
}

function openPoll(rig: GroupRig, member: string, transaction?: GroupTransaction): MemberPoll {
  const ask = { group: 'g', member, generation: null, commit: [], waitMs: 30_000 }
  const poll = rig.run(rig.broker.groups.poll(transaction === undefined ? ask : { ...ask, transaction }))
  if (!(poll instanceof MemberPoll)) throw new Error(poll.kind)
  return poll
}

test.each([
  [true, {}],
  [false, { 1: ['1a', '1b'] }],
])(
  'a member that takes over a partition with uncommitted transactional offsets waits until the transaction ends (committed: %p)',
  (isCommitted, read) => {
    const rig = startRigWithPendingOffsets()
    rig.joined('g', 'b', ['orders'])
    rig.poll('g', 'a')
    const poll = openPoll(rig, 'b')
    expect(poll.session.positions).toEqual([])
    expect(poll.undecided as GroupServiceRefusal).toMatchObject({ kind: 'offsets-pending', partition: 1 })
    const woken = poll.session.wait(rig.broker.monotonicMs() + 30_000)
    const before = rig.broker.monotonicMs()
    expect(resolvePendingOffsets(rig, 7, isCommitted)).toBe('settled')
    expect(rig.run(woken)).toBe('advanced')
    expect(rig.broker.monotonicMs() - before).toBeLessThan(1_000)
    expect(poll.isChanged).toBe(true)
    rig.run(poll.end())
    expect(rig.poll('g', 'b').read).toEqual(read)
  },
)

test('a group poll that runs while a transaction commits offsets for the group detects that the offsets changed', () => {
  const rig = startRigWithPendingOffsets()
  const polling = rig.broker.groups.poll({ group: 'g', member: 'a', generation: null, commit: [], waitMs: 30_000 })
  const settling = rig.broker.groups.settle({ group: 'g', producerId: 7, producerEpoch: 0, isCommitted: true })
  const [poll] = rig.run(Promise.all([polling, settling]))
  expect(poll instanceof MemberPoll && poll.isChanged).toBe(true)
})

test('a member that polls within its transaction reads past its pending offsets, and all offsets commit atomically', () => {
  const rig = startRigWithPendingOffsets()
  rig.produce('orders', ['0c'], { partition: 0 })
  expect(openPoll(rig, 'a').session.positions).toEqual([])
  const { read, behind } = rig.run(readAllFromPoll(openPoll(rig, 'a', transactionOf(7))))
  expect(read).toEqual({ 0: ['0c'] })
  expect(addPendingOffsets(rig, 7, 'a', behind)).toBe('held')
  rig.restart()
  resolvePendingOffsets(rig, 7, true)
  expect(rig.places('g')).toEqual(['orders/0 3 lag 0 of a', 'orders/1 2 lag 0 of a'])
})

test('describing a group reports pending and committed offsets separately, even if a partition has no committed offset', () => {
  const rig = startRigWithPendingOffsets()
  const places = () => rig.described('g').places.map((at) => [at.nextOffset, at.pending?.nextOffset ?? null])
  expect(places()).toEqual([
    [null, 2],
    [null, 2],
  ])
  resolvePendingOffsets(rig, 7, true)
  expect(places()).toEqual([
    [2, null],
    [2, null],
  ])
})

test('if transactional offsets reach a group after their transaction has ended, they block other commits for at most one second', () => {
  const rig = new GroupRig()
  rig.start().create('orders', 1)
  rig.produce('orders', ['a'], { partition: 0 })
  const { transactions, groups } = rig.broker
  const ask = { name: null, timeoutMs: 60_000, waitMs: 1_000, partitions: [], request: null }
  const begun = rig.run(transactions.begin(ask))
  if (begun.kind !== 'begun') throw new Error(begun.kind)
  const { coordinator, ...id } = begun.handle
  const end = { id, by: 'holder', isCommitted: true, result: null, waitMs: 1_000 } as const
  expect(rig.run(transactions.end(coordinator, end))).toMatchObject({ kind: 'ended', isVisible: true })
  const { id: topicId } = rig.broker.image.topicNamed('orders')!
  const late = { group: 'g', member: null, generation: null, offsets: [{ topicId, partition: 0, nextOffset: 1 }] }
  const { producerId, producerEpoch } = id
  expect(
    rig.run(groups.commitPendingOffsets({ ...late, transaction: { producerId, producerEpoch, coordinator } })).kind,
  ).toBe('held')
  expect(rig.commit('g', null, [{ topicId, partition: 0, nextOffset: 0 }])).toBe('offsets-pending')
  rig.pass(1_000)
  expect(rig.commit('g', null, [{ topicId, partition: 0, nextOffset: 0 }])).toBe('committed')
})
