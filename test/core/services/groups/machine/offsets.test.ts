import { describe, expect, test } from 'bun:test'
import { GroupMachineRig, START_TIME_MS, topicIdFromLetter } from './group-machine-rig.ts'

const ORDERS = topicIdFromLetter('o')

function createRigWithOrders(partitions = 4): GroupMachineRig {
  const rig = new GroupMachineRig()
  rig.topics.create('orders', partitions)
  return rig
}

const offsetAt = (partition: number, nextOffset: number) => ({ topicId: ORDERS, partition, nextOffset })
const ordersPartitions = (...partitions: number[]) => [{ topicId: ORDERS, partitions }]

const DAY_MS = 86_400_000

describe('committing group offsets', () => {
  test('a poll only advances the committed offset, while an explicit commit can also rewind it', () => {
    const rig = createRigWithOrders()
    rig.join('a')
    rig.commit('a', [offsetAt(0, 10)])
    const { length } = rig.log
    rig.poll('a', [offsetAt(0, 9)])
    expect(rig.log.length).toBe(length)
    rig.commit('a', [offsetAt(0, 3)])
    expect(rig.committed()).toEqual({ 0: 3 })
  })

  test('stores one record per partition, keyed by group, topic and partition', () => {
    const rig = createRigWithOrders()
    rig.join('a')
    const { length } = rig.log
    rig.commit('a', [offsetAt(0, 10), { ...offsetAt(3, 4), leaderEpoch: 2, metadata: 'é' }])
    const stored = rig.log
      .slice(length)
      .map(({ key, value }) => [Buffer.from(key!).toString(), Buffer.from(value!).toString()])
    expect(stored).toEqual([
      [`offset/g/${ORDERS}/0`, `{"nextOffset":10,"leaderEpoch":null,"metadata":null,"committedAt":${START_TIME_MS}}`],
      [`offset/g/${ORDERS}/3`, `{"nextOffset":4,"leaderEpoch":2,"metadata":"é","committedAt":${START_TIME_MS}}`],
    ])
  })

  test('with at-most-once delivery, only the first of two commits that start at the same offset is accepted, and the second is fenced', () => {
    const rig = createRigWithOrders()
    rig.join('a', { delivery: 'at-most-once' })
    const claim = (from: number, nextOffset: number) =>
      rig.ask({
        kind: 'claim-offsets',
        group: 'g',
        member: 'a',
        generation: 1,
        claims: [{ ...offsetAt(0, nextOffset), from }],
      }).kind
    expect([claim(3, 10), claim(3, 8), claim(10, 15), claim(10, 20)]).toEqual([
      'claimed',
      'fenced',
      'claimed',
      'fenced',
    ])
    expect(claim(15, 1_001)).toBe('beyond-end')
    expect(rig.committed()).toEqual({ 0: 15 })
  })

  test('the first join with from=latest commits the current end offsets, but no offsets are committed for partitions added later', () => {
    const rig = createRigWithOrders()
    const end = rig.topics.end
    rig.join('a', { from: 'latest' })
    const pinned = rig.committed()
    expect(new Set(Object.values(pinned))).toEqual(new Set([end]))
    rig.topics.end = end + 500
    rig.topics.create('orders', 5)
    rig.ask({ kind: 'refresh', group: 'g' })
    rig.join('b', { from: 'latest' })
    rig.leave('a')
    rig.leave('b')
    rig.join('c', { from: 'latest' })
    expect(rig.committed()).toEqual(pinned)
    expect(rig.get({ kind: 'describe', group: 'g' }, 'described').offsets).toHaveLength(Object.keys(pinned).length)
  })

  test('from=latest commits no offsets for a topic created after the first join, even if another member joins', () => {
    const rig = createRigWithOrders()
    rig.join('a', { from: 'latest', topics: ['new'] })
    rig.topics.create('new', 2)
    rig.ask({ kind: 'refresh', group: 'g' })
    rig.join('b', { from: 'latest', topics: ['new'] })
    expect(rig.committed(topicIdFromLetter('n'))).toEqual({})
  })

  test('a join with from=latest on 4,500 partitions takes three attempts, because their end offsets are committed in several steps', () => {
    const rig = createRigWithOrders()
    const names = Array.from({ length: 5 }, (_, i) => `${'abcde'[i]}x`)
    for (const name of names) rig.topics.create(name, 900)
    const join = { kind: 'join' as const, group: 'g', member: 'm', topics: names, from: 'latest' as const }
    expect([rig.ask(join).kind, rig.ask(join).kind, rig.ask(join).kind]).toEqual(['pinning', 'pinning', 'joined'])
    expect(rig.get({ kind: 'describe', group: 'g' }, 'described').offsets).toHaveLength(4_500)
  })

  test('rejects a from=latest join while a topic is opening, and rejects commits with an invalid offset or epoch', () => {
    const rig = createRigWithOrders()
    rig.topics.create('late', 2)
    rig.topics.named.set('late', { ...rig.topics.named.get('late')!, isOpening: true })
    const join = { kind: 'join' as const, group: 'g', member: 'm', topics: ['late'], from: 'latest' as const }
    expect(rig.ask(join)).toEqual({ kind: 'topic-opening', group: 'g', topic: 'late' })
    rig.join('a')
    for (const bad of [{ nextOffset: -1 }, { nextOffset: 0.5 }, { leaderEpoch: -1 }, { leaderEpoch: Number.NaN }]) {
      expect(rig.commit('a', [{ ...offsetAt(0, 1), ...bad }]).kind).toBe('invalid-offset')
    }
  })

  test('an offset commit without a member id creates an empty group, and the first member to join starts at those offsets', () => {
    const rig = createRigWithOrders()
    expect(rig.commit(null, [offsetAt(0, 10)])).toEqual({ kind: 'committed' })
    expect(rig.group()).toMatchObject({ state: 'empty', emptySince: START_TIME_MS })
    rig.join('a')
    expect(rig.poll('a')).toMatchObject({ positions: [{ nextOffset: 10 }, { nextOffset: null }, {}, {}] })
  })
})

describe("changes to a group's topics", () => {
  test('when a topic gains partitions, the group assigns the new ones without moving the existing ones', () => {
    const rig = createRigWithOrders(4)
    rig.join('a')
    rig.join('b')
    rig.poll('a')
    rig.topics.create('orders', 6)
    rig.ask({ kind: 'refresh', group: 'g' })
    expect([rig.member('a').assignment, rig.member('b').assignment]).toEqual([
      ordersPartitions(0, 1, 4),
      ordersPartitions(2, 3, 5),
    ])
    const { length } = rig.log
    rig.ask({ kind: 'refresh', group: 'g' })
    expect(rig.log.length).toBe(length)
  })

  test('discards the committed offsets if a topic is deleted and recreated', () => {
    const rig = createRigWithOrders(2)
    rig.join('a')
    rig.commit('a', [offsetAt(0, 10), offsetAt(1, 10)])
    rig.topics.delete('orders')
    rig.topics.create('orders', 2, topicIdFromLetter('n'))
    rig.ask({ kind: 'refresh', group: 'g' })
    rig.settle()
    expect(rig.committed()).toEqual({})
    expect(rig.member('a')).toMatchObject({ state: 'revoking', assignment: [] })
    rig.poll('a')
    expect(rig.member('a').assignment).toEqual([{ topicId: topicIdFromLetter('n'), partitions: [0, 1] }])
  })

  test('a group keeps its committed offsets for a topic that is missing from the local metadata but was not deleted', () => {
    const rig = createRigWithOrders(2)
    rig.join('a')
    rig.commit('a', [offsetAt(0, 10)])
    rig.topics.named.clear()
    rig.ask({ kind: 'refresh', group: 'g' })
    rig.settle()
    expect(rig.committed()).toEqual({ 0: 10 })
  })
})

describe('group expiry and deletion', () => {
  test('a group is idle seven days after its last leave or commit, and only then can be evicted', () => {
    const rig = createRigWithOrders()
    rig.join('a')
    rig.commit('a', [offsetAt(0, 10)])
    rig.leave('a')
    rig.pass(5 * DAY_MS)
    rig.commit(null, [offsetAt(0, 20)])
    rig.pass(3 * DAY_MS)
    rig.reload()
    rig.pass(4 * DAY_MS - 1)
    const evict = { kind: 'delete-group', group: 'g', ifIdle: true } as const
    expect(rig.ask(evict).kind).toBe('group-not-empty')
    rig.pass(1)
    expect(rig.committed()).toEqual({ 0: 20 })
    expect(rig.ask(evict).kind).toBe('deleted')
    expect(rig.ask({ kind: 'describe', group: 'g' }).kind).toBe('unknown-group')
    expect(rig.timers).toEqual([])
    rig.reload()
    expect(rig.machine.count).toBe(0)
  })

  test('expires a group without offsets one hour after its last member left, unless a member rejoins', () => {
    const rig = createRigWithOrders()
    rig.join('a')
    rig.leave('a')
    rig.pass(3_599_999)
    const { generation } = rig.join('a').member
    expect(generation).toBe(2)
    rig.leave('a')
    rig.pass(3_599_999)
    expect(rig.group().state).toBe('empty')
    rig.pass(1)
    expect(rig.machine.count).toBe(0)
  })

  test('deletes a group in several steps if its offsets do not fit one batch', () => {
    const rig = createRigWithOrders(0)
    rig.topics.named.set('orders', { id: ORDERS, partitions: Array.from({ length: 2_500 }, (_, i) => i) })
    rig.commit(
      null,
      Array.from({ length: 1_500 }, (_, i) => offsetAt(i, 1)),
    )
    rig.commit(
      null,
      Array.from({ length: 1_000 }, (_, i) => offsetAt(1_500 + i, 1)),
    )
    expect(rig.ask({ kind: 'delete-group', group: 'g' })).toEqual({ kind: 'deleting', offsetsLeft: 500 })
    expect(rig.ask({ kind: 'delete-group', group: 'g' })).toEqual({ kind: 'deleted' })
    expect(rig.machine.count).toBe(0)
    expect(rig.machine.view().groups.size).toBe(0)
    rig.compact()
    rig.reload()
    expect(rig.machine.count).toBe(0)
  })
})
