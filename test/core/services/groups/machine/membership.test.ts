import { describe, expect, test } from 'bun:test'
import { GroupMachineRig, topicIdFromLetter } from './group-machine-rig.ts'

const ORDERS = topicIdFromLetter('o')

function createRigWithOrders(partitions = 4): GroupMachineRig {
  const rig = new GroupMachineRig()
  rig.topics.create('orders', partitions)
  return rig
}

const offsetAt = (partition: number, nextOffset: number) => ({ topicId: ORDERS, partition, nextOffset })
const ordersPartitions = (...partitions: number[]) => [{ topicId: ORDERS, partitions }]

describe('joining a group', () => {
  test('a repeated identical join returns the same reply and writes no record', () => {
    const rig = createRigWithOrders()
    const first = rig.join('a', { from: 'latest', tags: ['x', 'y'] })
    const { length } = rig.log
    expect(rig.join('a')).toEqual(first)
    expect(rig.join('a', { tags: ['y', 'x'], topics: ['orders', 'orders'] })).toEqual(first)
    expect(rig.log.length).toBe(length)
  })

  test('a join with takeOver fences the previous process and reports that it was replaced', () => {
    const rig = createRigWithOrders()
    const before = rig.join('a').member
    rig.poll('a')
    const after = rig.join('a', { takeOver: true }).member
    expect(after).toMatchObject({ assignment: ordersPartitions(0, 1, 2, 3), generation: before.generation + 1 })
    const late = { group: 'g', member: 'a', generation: before.generation }
    const refusal = { kind: 'fenced', currentGeneration: after.generation, isReplaced: true }
    expect(rig.ask({ kind: 'heartbeat', ...late, owned: null, waitMs: 0 })).toMatchObject(refusal)
    expect(rig.ask({ kind: 'commit', ...late, offsets: [offsetAt(0, 0)] })).toMatchObject(refusal)
    expect(rig.ask({ kind: 'leave', ...late })).toMatchObject(refusal)
    expect(rig.ask({ kind: 'leave', ...late, generation: after.generation })).toEqual({ kind: 'left' })
  })

  test("a rejoin replaces the member's topics and session timeout", () => {
    const rig = createRigWithOrders()
    rig.topics.create('payments', 2)
    rig.join('a')
    rig.join('a', { topics: ['payments'], sessionMs: 10_000 })
    expect(rig.member('a').state).toBe('revoking')
    rig.poll('a')
    expect(rig.member('a').assignment).toEqual([{ topicId: topicIdFromLetter('p'), partitions: [0, 1] }])
    rig.pass(9_999)
    expect(rig.group().members.size).toBe(1)
    rig.pass(1)
    expect(rig.group().members.size).toBe(0)
  })

  test('assigns the partitions of a subscribed topic once that topic is created', () => {
    const rig = new GroupMachineRig()
    expect(rig.join('a').member).toMatchObject({ assignment: [], state: 'stable' })
    rig.topics.create('orders', 2)
    rig.ask({ kind: 'refresh', group: 'g' })
    expect(rig.member('a').assignment).toEqual(ordersPartitions(0, 1))
  })
})

describe('partition revocation', () => {
  function revoking(): GroupMachineRig {
    const rig = createRigWithOrders()
    rig.join('a')
    rig.join('b')
    return rig
  }

  test('reassigns revoked partitions only after a heartbeat reports that the member owns none of them', () => {
    const rig = revoking()
    const told = rig.heartbeat('a', { generation: 1, owned: ordersPartitions(0, 1, 2, 3) })
    expect(told).toMatchObject({
      member: { state: 'revoking', assignment: ordersPartitions(0, 1), revoke: ordersPartitions(2, 3) },
    })
    rig.heartbeat('a', { generation: 1, owned: ordersPartitions(0, 3) })
    rig.heartbeat('a', { generation: 1 })
    expect(rig.member('b').assignment).toEqual([])
    rig.heartbeat('a', { generation: 1, owned: ordersPartitions(0, 1) })
    expect(rig.member('b').assignment).toEqual(ordersPartitions(2, 3))
  })

  test('does not complete a revocation while a poll still lists a revoked partition as owned', () => {
    const rig = revoking()
    const poll = (owned: ReturnType<typeof ordersPartitions>) =>
      rig.ask({ kind: 'poll', group: 'g', member: 'a', generation: null, commit: [], owned, waitMs: 0 })
    expect(poll(ordersPartitions(0, 1, 2))).toMatchObject({
      member: { state: 'revoking', revoke: ordersPartitions(2, 3) },
    })
    expect(poll(ordersPartitions(0, 1))).toMatchObject({
      member: { state: 'stable', assignment: ordersPartitions(0, 1) },
    })
    expect(rig.member('b').assignment).toEqual(ordersPartitions(2, 3))
  })

  test('a heartbeat or poll does not release a partition if its generation is older than the assignment of that partition', () => {
    const rig = createRigWithOrders()
    rig.join('a')
    rig.join('b')
    rig.poll('a')
    const { generation } = rig.member('b')
    rig.leave('a')
    rig.join('a')
    expect(rig.member('b').revoke.length).toBeGreaterThan(0)
    // These requests were sent when the member owned fewer partitions. It now processes all four.
    rig.heartbeat('b', { generation, owned: [] })
    rig.poll('b', [], generation)
    expect(rig.member('b').state).toBe('revoking')
    rig.poll('b')
    expect(rig.member('b').state).toBe('stable')
  })

  test('accepts commits for partitions being revoked, including in the poll that completes the revocation', () => {
    const rig = revoking()
    expect(rig.commit('a', [offsetAt(3, 7)], 1)).toEqual({ kind: 'committed' })
    expect(rig.poll('a', [offsetAt(0, 1), offsetAt(2, 5)], 1)).toMatchObject({
      kind: 'polled',
      positions: [
        { partition: 0, nextOffset: 1 },
        { partition: 1, nextOffset: null },
      ],
    })
    expect(rig.poll('b')).toMatchObject({
      positions: [
        { partition: 2, nextOffset: 5 },
        { partition: 3, nextOffset: 7 },
      ],
    })
    expect(rig.commit('a', [offsetAt(3, 8)])).toMatchObject({ kind: 'not-held', partition: 3 })
  })

  test('a retried poll succeeds and does not overwrite offsets that the new owner of a partition has committed since', () => {
    const rig = revoking()
    rig.poll('a', [offsetAt(0, 4), offsetAt(2, 5)], 1)
    rig.poll('b', [offsetAt(2, 9)])
    expect(rig.poll('a', [offsetAt(0, 4), offsetAt(2, 5)])).toMatchObject({
      kind: 'polled',
      member: { assignment: ordersPartitions(0, 1) },
    })
    expect(rig.committed()).toEqual({ 0: 4, 2: 9 })
  })

  test('a member must release revoked partitions before the group assigns the same partitions back to it', () => {
    const rig = revoking()
    rig.leave('b')
    expect(rig.member('a')).toMatchObject({
      state: 'revoking',
      assignment: ordersPartitions(0, 1),
      revoke: ordersPartitions(2, 3),
      target: ordersPartitions(0, 1, 2, 3),
    })
    rig.poll('a')
    expect(rig.member('a')).toMatchObject({ state: 'stable', assignment: ordersPartitions(0, 1, 2, 3) })
  })
})

describe('group member timeouts', () => {
  test('a waiting long poll keeps the member session alive, and the session timeout restarts when the poll returns', () => {
    const rig = createRigWithOrders()
    rig.join('a', { sessionMs: 10_000 })
    rig.ask({ kind: 'poll', group: 'g', member: 'a', generation: null, commit: [], waitMs: 60_000 })
    rig.pass(69_999)
    expect(rig.group().members.size).toBe(1)
    rig.ask({ kind: 'touch', group: 'g', member: 'a' })
    rig.pass(9_999)
    expect(rig.group().members.size).toBe(1)
    rig.pass(1)
    expect(rig.group().members.size).toBe(0)
  })

  test('heartbeats reset the poll timeout only if the member has committed all available records', () => {
    const rig = createRigWithOrders(1)
    rig.join('a', { pollMs: 30_000 })
    rig.commit('a', [offsetAt(0, 1_000)])
    const beat = (seconds: number): void => {
      for (let i = 0; i < seconds; i += 5) {
        rig.pass(5_000)
        rig.heartbeat('a')
      }
    }
    beat(120)
    expect(rig.group().members.size).toBe(1)
    rig.topics.end = 1_001
    beat(25)
    expect(rig.group().members.size).toBe(1)
    beat(5)
    expect(rig.group().members.size).toBe(0)
  })

  test("a join by another member does not extend a member's session", () => {
    const rig = createRigWithOrders()
    rig.join('a', { sessionMs: 30_000 })
    rig.pass(20_000)
    rig.join('b')
    rig.pass(9_999)
    expect(rig.group().members.size).toBe(2)
    rig.pass(1)
    expect([...rig.group().members.keys()]).toEqual(['b'])
  })

  test('runs a single rebalance if many sessions expire at the same time', () => {
    const rig = createRigWithOrders()
    for (let i = 0; i < 100; i++) rig.join(`m${i}`, { sessionMs: 30_000 })
    rig.join('last', { sessionMs: 40_000 })
    const { epoch } = rig.group()
    const { length } = rig.log
    rig.pass(30_000)
    expect(rig.member('last').assignment).toEqual(ordersPartitions(0, 1, 2, 3))
    expect(rig.group().epoch).toBe(epoch + 100)
    // Two records for each expired member, and two for the rebalance.
    expect(rig.log.length - length).toBe(202)
  })

  test('restarts every session timeout after the state machine is reloaded', () => {
    const rig = createRigWithOrders()
    rig.join('a')
    rig.pass(40_000)
    rig.reload()
    rig.pass(44_999)
    expect(rig.group().members.size).toBe(1)
    rig.pass(1)
    expect(rig.group().members.size).toBe(0)
  })

  test('restarts the revocation timeout after the state machine is reloaded', () => {
    const rig = createRigWithOrders()
    rig.join('a', { sessionMs: 200_000, rebalanceMs: 20_000 })
    rig.join('b', { sessionMs: 200_000 })
    rig.pass(15_000)
    rig.reload()
    rig.pass(19_999)
    expect(rig.group().members.size).toBe(2)
    rig.pass(1)
    expect([...rig.group().members.keys()]).toEqual(['b'])
    expect(rig.member('b').assignment).toEqual(ordersPartitions(0, 1, 2, 3))
  })
})
