// Tests transactional offsets. They stay pending until their transaction commits or aborts, and are resolved exactly
// once. Until then, a poll outside the transaction receives no position for those partitions.

import { beforeEach, describe, expect, test } from 'bun:test'
import { limits, type TopicId } from '../../../../../src/core/foundation/base/index.ts'
import type {
  GroupCommand,
  GroupReply,
  GroupTransaction,
  OffsetCommit,
} from '../../../../../src/core/services/groups/index.ts'
import { GroupMachineRig, START_TIME_MS, topicIdFromLetter } from './group-machine-rig.ts'

const ORDERS = topicIdFromLetter('o')
const DAY_MS = 86_400_000
let rig: GroupMachineRig

beforeEach(() => {
  rig = new GroupMachineRig()
  rig.topics.create('orders', 4)
  rig.join('a')
})

const offsetAt = (partition: number, nextOffset: number, more: Partial<OffsetCommit> = {}): OffsetCommit => ({
  topicId: ORDERS,
  partition,
  nextOffset,
  ...more,
})

const transaction = (producerId: number, producerEpoch = 0): GroupTransaction => ({
  producerId,
  producerEpoch,
  coordinator: 3,
})

function addPendingOffsets(
  of: GroupTransaction,
  member: string | null,
  offsets: OffsetCommit[],
  generation: number | null = null,
): GroupReply {
  return rig.ask({ kind: 'commit', group: 'g', member, generation, offsets, transaction: of })
}

function resolvePendingOffsets({ producerId, producerEpoch }: GroupTransaction, isCommitted: boolean): string {
  return rig.ask({ kind: 'settle', group: 'g', producerId, producerEpoch, isCommitted }).kind
}

/**
 * Polls and formats the reply. `0: 10` is the position of partition 0. `0: 7.0` means that the transaction with
 * producer id 7 and epoch 0 blocks the partition, and `!` marks a pending offset that another owner added.
 */
function pollPositions(member: string, within?: GroupTransaction): string[] {
  const command = { kind: 'poll' as const, group: 'g', member, generation: null, commit: [], waitMs: 0 }
  const reply = rig.get(within === undefined ? command : { ...command, transaction: within }, 'polled')
  return [
    ...reply.positions.map(({ partition, nextOffset }) => `${partition}: ${nextOffset}`),
    ...reply.undecided.map(({ partition, transaction: { producerId, producerEpoch }, isOwn }) => {
      return `${partition}: ${producerId}.${producerEpoch}${isOwn ? '' : '!'}`
    }),
  ]
}

function pendingOffsets(): [number, number][] {
  const reply = rig.get({ kind: 'describe', group: 'g' }, 'described')
  return reply.pending.map(({ partition, nextOffset }): [number, number] => [partition, nextOffset])
}

describe('transactional offset commits', () => {
  test('rejects a transactional offset commit with offsets-moved if the group has already advanced past the expected `from` offset', () => {
    rig.commit('a', [offsetAt(0, 5)])
    for (const _ of ['asked', 'asked again']) {
      expect(addPendingOffsets(transaction(7), 'a', [offsetAt(0, 10, { from: 5 })]).kind).toBe('held')
    }
    resolvePendingOffsets(transaction(7), true)
    const late = addPendingOffsets(transaction(8), 'a', [offsetAt(0, 10, { from: 5 }), offsetAt(1, 3, { from: 0 })])
    expect(late).toEqual({ kind: 'offsets-moved', group: 'g', topicId: ORDERS, partition: 0, nextOffset: 10 })
    expect(pendingOffsets()).toEqual([])
    expect(addPendingOffsets(transaction(8), 'a', [offsetAt(0, 12, { from: 10 })]).kind).toBe('held')
    expect(addPendingOffsets(transaction(8), 'a', [offsetAt(0, 14, { from: 12 })]).kind).toBe('held')
    expect(addPendingOffsets(transaction(8), 'a', [offsetAt(0, 16, { from: 12 })]).kind).toBe('offsets-moved')
  })

  test('commits pending offsets exactly once when the transaction commits, even if the member has left', () => {
    rig.commit('a', [offsetAt(0, 5), offsetAt(1, 5)])
    expect(addPendingOffsets(transaction(7), 'a', [offsetAt(0, 10, { metadata: 'm' }), offsetAt(2, 3)], 1)).toEqual({
      kind: 'held',
    })
    expect(rig.committed()).toEqual({ 0: 5, 1: 5 })
    expect(pendingOffsets()).toEqual([
      [0, 10],
      [2, 3],
    ])
    rig.leave('a')
    rig.reload()
    expect(resolvePendingOffsets(transaction(7), true)).toBe('settled')
    expect(rig.committed()).toEqual({ 0: 10, 1: 5, 2: 3 })
    expect(pendingOffsets()).toEqual([])
    rig.commit(null, [offsetAt(0, 2)])
    expect(resolvePendingOffsets(transaction(7), true)).toBe('settled')
    expect(rig.committed()).toEqual({ 0: 2, 1: 5, 2: 3 })
  })

  test('leaves the committed offsets unchanged if the transaction aborts', () => {
    rig.commit('a', [offsetAt(0, 5)])
    addPendingOffsets(transaction(7), 'a', [offsetAt(0, 10), offsetAt(1, 10)])
    resolvePendingOffsets(transaction(7), false)
    expect(rig.committed()).toEqual({ 0: 5 })
    expect(pollPositions('a')).toEqual(['0: 5', '1: null', '2: null', '3: null'])
  })

  test('the pending offset of a transaction never moves backwards, and ending one transaction does not affect the offsets of another', () => {
    addPendingOffsets(transaction(7), 'a', [offsetAt(0, 10)])
    addPendingOffsets(transaction(7), 'a', [offsetAt(0, 20)])
    expect(addPendingOffsets(transaction(7), 'a', [offsetAt(0, 10)])).toEqual({ kind: 'held' })
    addPendingOffsets(transaction(7, 1), 'a', [offsetAt(1, 11)])
    addPendingOffsets(transaction(8), 'a', [offsetAt(2, 12)])
    resolvePendingOffsets(transaction(7), true)
    expect(rig.committed()).toEqual({ 0: 20 })
    resolvePendingOffsets(transaction(8), true)
    resolvePendingOffsets(transaction(7, 1), false)
    expect(rig.committed()).toEqual({ 0: 20, 2: 12 })
  })

  test('rejects late offsets of a finished transaction or of an earlier epoch of its producer', () => {
    const late = (of: GroupTransaction): void => {
      const { producerId, producerEpoch } = of
      expect(addPendingOffsets(of, 'a', [offsetAt(0, 10)])).toEqual({
        kind: 'offsets-settled',
        group: 'g',
        producerId,
        producerEpoch,
      })
    }
    expect(resolvePendingOffsets(transaction(7, 4), false)).toBe('settled')
    rig.compact()
    rig.reload()
    late(transaction(7, 4))
    late(transaction(7, 3))
    const { length } = rig.log
    resolvePendingOffsets(transaction(7, 4), false)
    resolvePendingOffsets(transaction(7, 3), true)
    expect(rig.log.length).toBe(length)
    expect(addPendingOffsets(transaction(7, 5), 'a', [offsetAt(0, 10)])).toEqual({ kind: 'held' })
  })

  test('when a transaction finishes, the group removes its expired entries for earlier finished transactions', () => {
    for (let producerId = 1; producerId <= 3; producerId++) resolvePendingOffsets(transaction(producerId), false)
    rig.pass(15 * 60_000 + 1)
    const keys = () => [...rig.machine.snapshot()].filter(({ kind }) => kind === 'settled').length
    resolvePendingOffsets(transaction(4), false)
    expect(keys()).toBe(2)
    resolvePendingOffsets(transaction(3, 1), false)
    expect(keys()).toBe(2)
    resolvePendingOffsets(transaction(5), false)
    expect(keys()).toBe(3)
  })

  test('resolving a transaction for an unknown group succeeds and writes no record', () => {
    const { length } = rig.log
    const nowhere = { kind: 'settle' as const, group: 'nobodys', producerId: 9, producerEpoch: 0, isCommitted: true }
    expect(rig.ask(nowhere).kind).toBe('settled')
    expect(rig.log.length).toBe(length)
  })

  test('validates transactional offsets with the same rules as ordinary commits', () => {
    rig.join('b')
    rig.poll('a')
    rig.poll('b')
    const commit = (member: string | null, offset: OffsetCommit, generation: number | null = null): GroupCommand => {
      return { kind: 'commit', group: 'g', member, generation, offsets: [offset] }
    }
    const kinds = new Set<string>()
    for (const command of [
      commit('x', offsetAt(0, 1)),
      commit('a', offsetAt(0, 1), 99),
      commit('a', offsetAt(3, 1)),
      commit('a', { ...offsetAt(0, 1), topicId: topicIdFromLetter('x') }),
      commit('a', offsetAt(0, 1_001)),
      commit('a', offsetAt(0, -1)),
      commit('a', offsetAt(0, 1, { metadata: 'm'.repeat(5_000) })),
      commit(null, offsetAt(0, 1)),
    ]) {
      const refusal = rig.ask(command)
      expect(rig.ask({ ...command, transaction: transaction(7) } as GroupCommand)).toEqual(refusal)
      kinds.add(refusal.kind)
    }
    expect(kinds.size).toBe(8)
    expect(pendingOffsets()).toEqual([])
  })

  test('accepts transactional offsets without a member and creates the group if it does not exist', () => {
    const command = {
      kind: 'commit' as const,
      group: 'new',
      member: null,
      generation: null,
      offsets: [offsetAt(0, 10)],
    }
    expect(rig.ask({ ...command, transaction: transaction(7) }).kind).toBe('held')
    expect(rig.group('new').state).toBe('empty')
  })
})

describe('group with a pending transactional offset', () => {
  test('if a transaction has a pending offset for a partition, the new owner of the partition gets no start offset until the transaction ends', () => {
    rig.commit('a', [offsetAt(2, 5), offsetAt(3, 5)])
    addPendingOffsets(transaction(7), 'a', [offsetAt(2, 10), offsetAt(3, 10)])
    rig.join('b')
    rig.poll('a')
    expect(pollPositions('b')).toEqual(['2: 7.0!', '3: 7.0!'])
    rig.reload()
    expect(pollPositions('b')).toEqual(['2: 7.0!', '3: 7.0!'])
    resolvePendingOffsets(transaction(7), true)
    expect(pollPositions('b')).toEqual(['2: 10', '3: 10'])
  })

  test('a group member that polls inside its transaction continues from the uncommitted offset, but must wait if it polls outside the transaction', () => {
    addPendingOffsets(transaction(7), 'a', [offsetAt(0, 10)])
    expect(pollPositions('a', transaction(7))).toEqual(['0: 10', '1: null', '2: null', '3: null'])
    expect(pollPositions('a')).toEqual(['1: null', '2: null', '3: null', '0: 7.0'])
    expect(pollPositions('a', transaction(7, 1))).toContain('0: 7.0')
  })

  test('a member that loses and regains a partition must wait, like a new owner, for a transaction that has a pending offset for it', () => {
    addPendingOffsets(transaction(7), 'a', [offsetAt(3, 10)])
    rig.join('b')
    rig.poll('a')
    rig.leave('b')
    expect(pollPositions('a')).toContain('3: 7.0!')
  })

  test('while a transaction has a pending offset for a partition, other commits to it are rejected, and so is deleting the offset or the group', () => {
    addPendingOffsets(transaction(7), 'a', [offsetAt(0, 10)])
    const refusal: GroupReply = {
      kind: 'offsets-pending',
      group: 'g',
      topicId: ORDERS,
      partition: 0,
      transaction: transaction(7),
    }
    expect(rig.commit('a', [offsetAt(1, 3), offsetAt(0, 12)])).toEqual(refusal)
    expect(rig.poll('a', [offsetAt(0, 12)])).toEqual(refusal)
    expect(addPendingOffsets(transaction(8), 'a', [offsetAt(0, 12)])).toEqual(refusal)
    rig.leave('a')
    expect(rig.commit(null, [offsetAt(0, 1)])).toEqual(refusal)
    expect(rig.ask({ kind: 'delete-group', group: 'g' })).toEqual(refusal)
    const topic = { kind: 'delete-offsets' as const, group: 'g', topicId: ORDERS }
    expect(rig.ask({ ...topic, partition: null })).toEqual(refusal)
    expect(rig.ask({ ...topic, partition: 1 }).kind).toBe('offsets-deleted')
    expect(rig.committed()).toEqual({})
    resolvePendingOffsets(transaction(7), false)
    expect(rig.ask({ kind: 'delete-group', group: 'g' }).kind).toBe('deleted')
  })

  test('an empty group does not expire while a transaction has a pending offset for it', () => {
    addPendingOffsets(transaction(7), 'a', [offsetAt(0, 10)])
    rig.leave('a')
    rig.pass(8 * DAY_MS)
    expect(rig.group().state).toBe('empty')
    resolvePendingOffsets(transaction(7), true)
    rig.pass(7 * DAY_MS - 60_000)
    expect(rig.committed()).toEqual({ 0: 10 })
  })

  test('discards the pending offset of a transaction if the topic is deleted, even if the transaction then commits', () => {
    addPendingOffsets(transaction(7), 'a', [offsetAt(0, 10)])
    rig.topics.delete('orders')
    rig.ask({ kind: 'refresh', group: 'g' })
    rig.settle()
    expect(pendingOffsets()).toEqual([])
    resolvePendingOffsets(transaction(7), true)
    expect(rig.committed()).toEqual({})
  })
})

test('limits the number of pending offsets per transaction and per group, and can commit a transaction that is at the limit', () => {
  const group = 'g'.repeat(249)
  const letters = 'abcdefghijklmnopqrst'
  const ids = [...letters].map((letter) => letter.repeat(20) as TopicId)
  for (const id of ids) rig.topics.create(id, 1_024, id)
  const ask = (producerId: number, offsets: OffsetCommit[]): string => {
    const of = { producerId, producerEpoch: 0xffff_fffe, coordinator: 15 }
    return rig.ask({ kind: 'commit', group, member: null, generation: null, offsets, transaction: of }).kind
  }
  const offsets = (id: TopicId, count: number, first = 0): OffsetCommit[] =>
    Array.from({ length: count }, (_, i) => ({
      topicId: id,
      partition: first + i,
      nextOffset: 999,
      leaderEpoch: 2 ** 50,
      metadata: 'm'.repeat(120),
    }))
  const most = limits.TRANSACTION_OFFSETS_MAX
  expect(ask(2 ** 52, offsets(ids[0], most + 1))).toBe('too-many-offsets')
  expect(ask(2 ** 52, offsets(ids[0], most))).toBe('held')
  expect(ask(2 ** 52, offsets(ids[0], most))).toBe('held')
  expect(ask(2 ** 52, offsets(ids[0], 1, most))).toBe('too-many-offsets')
  const settled = { kind: 'settle' as const, group, producerId: 2 ** 52, producerEpoch: 0xffff_fffe, isCommitted: true }
  expect(rig.ask(settled).kind).toBe('settled')
  expect(rig.log.length).toBeGreaterThan(3 * most)
  const large = { metadata: 'm'.repeat(4_000) }
  expect(
    ask(
      1,
      [...offsets(ids[0], 20)].map((offset) => ({ ...offset, ...large })),
    ),
  ).toBe('held')
  expect(
    ask(
      1,
      [...offsets(ids[0], 20, 20)].map((offset) => ({ ...offset, ...large })),
    ),
  ).toBe('metadata-too-large')
  for (let i = 1; i < 10; i++) expect(ask(i + 1, offsets(ids[i], most))).toBe('held')
  expect(ask(20, offsets(ids[11], most - 20))).toBe('held')
  expect(ask(21, offsets(ids[12], 1))).toBe('too-many-offsets')
})

test('stores each pending offset as a separate record with its transaction', () => {
  addPendingOffsets(transaction(7), 'a', [offsetAt(3, 4, { leaderEpoch: 2 })])
  const [{ key, value }] = rig.log.slice(-1)
  expect([Buffer.from(key!).toString(), Buffer.from(value!).toString()]).toEqual([
    `pending/g/${ORDERS}/3`,
    `{"nextOffset":4,"leaderEpoch":2,"metadata":null,"heldAt":${START_TIME_MS},"since":1,` +
      '"transaction":{"producerId":7,"producerEpoch":0,"coordinator":3}}',
  ])
})
