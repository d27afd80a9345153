// Tests that a rejected group command has no effect: it writes no record, changes no timer and leaves the group
// unchanged.

import { beforeEach, describe, expect, spyOn, test } from 'bun:test'
import { limits } from '../../../../../src/core/foundation/base/index.ts'
import type {
  GroupCommand,
  GroupReply,
  JoinCommand,
  OffsetCommit,
} from '../../../../../src/core/services/groups/index.ts'
import { GroupMachineRig, topicIdFromLetter } from './group-machine-rig.ts'

const ORDERS = topicIdFromLetter('o')
let rig: GroupMachineRig

beforeEach(() => {
  rig = new GroupMachineRig()
  rig.topics.create('orders', 4)
  rig.topics.create('payments', 2)
  rig.join('a')
  rig.join('b')
  rig.poll('a')
})

const offsetAt = (partition: number, nextOffset: number, more: Partial<OffsetCommit> = {}): OffsetCommit => ({
  topicId: ORDERS,
  partition,
  nextOffset,
  ...more,
})

function expectRefusal(command: GroupCommand, refusal: GroupReply): void {
  const before = { log: rig.log.length, timers: rig.timers, group: rig.group() }
  const { records, reply, timers = [] } = rig.machine.decide(command, 0)
  expect(reply).toEqual(refusal)
  expect(records).toEqual([])
  expect(timers).toEqual([])
  expect(rig.ask(command)).toEqual(refusal)
  expect({ log: rig.log.length, timers: rig.timers, group: rig.group() }).toEqual(before)
}

const commit = (member: string | null, offsets: OffsetCommit[], generation: number | null = null): GroupCommand => ({
  kind: 'commit',
  group: 'g',
  member,
  generation,
  offsets,
})
const poll = (member: string, offsets: OffsetCommit[], generation: number | null = null): GroupCommand => ({
  kind: 'poll',
  group: 'g',
  member,
  generation,
  commit: offsets,
  waitMs: 0,
})
const join = (more: Partial<JoinCommand>): JoinCommand => ({
  kind: 'join',
  group: 'g',
  member: 'c',
  topics: ['orders'],
  ...more,
})

describe('validation of the group and the member', () => {
  test('rejects commands for a nonexistent group with unknown-group', () => {
    const group = 'nobodys'
    const unknown = { kind: 'unknown-group', group } as const
    expectRefusal({ kind: 'describe', group }, unknown)
    expectRefusal({ kind: 'leave', group, member: 'a' }, unknown)
    expectRefusal({ ...poll('a', []), group }, unknown)
    expectRefusal({ ...commit('a', [offsetAt(0, 1)]), group }, unknown)
    expectRefusal({ kind: 'delete-group', group }, unknown)
  })

  test('rejects commands from a nonexistent member with unknown-member', () => {
    const unknown = { kind: 'unknown-member', group: 'g', member: 'x' } as const
    expectRefusal(poll('x', [offsetAt(0, 1)]), unknown)
    expectRefusal(commit('x', [offsetAt(0, 1)]), unknown)
    expectRefusal({ kind: 'touch', group: 'g', member: 'x' }, unknown)
    expectRefusal({ kind: 'leave', group: 'g', member: 'x' }, unknown)
  })

  test('fences a request whose generation belongs to an earlier membership or was never issued', () => {
    rig.leave('a')
    rig.join('a')
    const { generation: currentGeneration } = rig.member('a')
    for (const generation of [0, 3, currentGeneration + 1]) {
      const replaced = generation < currentGeneration ? ({ isReplaced: true } as const) : null
      const fenced = { kind: 'fenced', group: 'g', member: 'a', generation, currentGeneration, ...replaced } as const
      expectRefusal(poll('a', [], generation), fenced)
      expectRefusal(commit('a', [], generation), fenced)
      expectRefusal({ kind: 'heartbeat', group: 'g', member: 'a', generation, owned: [], waitMs: 0 }, fenced)
    }
  })

  test('fences a commit whose generation predates the assignment of the partition', () => {
    const { generation } = rig.member('b')
    rig.leave('a')
    const { generation: currentGeneration } = rig.member('b')
    expectRefusal(commit('b', [offsetAt(0, 5)], generation), {
      kind: 'fenced',
      group: 'g',
      member: 'b',
      generation,
      currentGeneration,
    })
    expect(rig.commit('b', [offsetAt(2, 5)], generation)).toEqual({ kind: 'committed' })
  })

  test("fences a heartbeat that lists another member's partition as owned", () => {
    const { generation } = rig.member('a')
    const owned = [{ topicId: ORDERS, partitions: [0, 2] }]
    expectRefusal(
      { kind: 'heartbeat', group: 'g', member: 'a', generation, owned, waitMs: 0 },
      { kind: 'fenced', group: 'g', member: 'a', generation, currentGeneration: generation },
    )
  })

  test('while a group has members, rejects its deletion and any commit without a member id', () => {
    expectRefusal(commit(null, [offsetAt(0, 5)]), { kind: 'group-not-empty', group: 'g', members: 2 })
    expectRefusal({ kind: 'delete-group', group: 'g' }, { kind: 'group-not-empty', group: 'g', members: 2 })
  })
})

describe('validation of committed offsets', () => {
  test('rejects an entire commit that includes an unassigned partition, an unsubscribed topic or an unknown partition', () => {
    expectRefusal(commit('a', [offsetAt(0, 5), offsetAt(2, 5)]), {
      kind: 'not-held',
      group: 'g',
      member: 'a',
      topicId: ORDERS,
      partition: 2,
    })
    const foreign = { topicId: topicIdFromLetter('p'), partition: 0, nextOffset: 1 }
    expectRefusal(poll('a', [offsetAt(0, 5), foreign]), {
      kind: 'foreign-topic',
      group: 'g',
      topicId: topicIdFromLetter('p'),
    })
    rig.leave('a')
    rig.leave('b')
    expectRefusal(commit(null, [offsetAt(4, 5)]), { kind: 'unknown-partition', topicId: ORDERS, partition: 4 })
  })

  test.each([
    [4, 900, 'committed'],
    [4, 1_001, 'beyond-end'],
    [5, 900, 'beyond-end'],
    [null, 900, 'beyond-end'],
  ])(
    'an offset beyond the end with the epoch %p, after a loss of epoch 5 at %d, gets %s',
    (leaderEpoch, offset, kind) => {
      using _ = spyOn(rig.topics, 'losses').mockReturnValue([{ epoch: 5, offset }])
      expect(rig.commit('a', [{ ...offsetAt(1, 1_001), leaderEpoch }]).kind).toBe(kind)
    },
  )

  test('accepts any offset if the log end is unknown', () => {
    using _ = spyOn(rig.topics, 'highWatermark').mockReturnValue(null)
    expect(rig.commit('a', [offsetAt(1, 1_001)]).kind).toBe('committed')
  })

  test('rejects a committed offset beyond the log end', () => {
    expectRefusal(commit('a', [offsetAt(0, 5), offsetAt(1, 1_001)]), {
      kind: 'beyond-end',
      topicId: ORDERS,
      partition: 1,
      nextOffset: 1_001,
      endOffset: 1_000,
    })
    expect(rig.commit('a', [offsetAt(1, 1_000)])).toEqual({ kind: 'committed' })
  })

  test('rejects a commit with oversized metadata or too many offsets', () => {
    const bytesMax = limits.COMMIT_METADATA_BYTES_MAX
    expect(rig.commit('a', [offsetAt(0, 5, { metadata: 'é'.repeat(bytesMax / 2) })])).toEqual({ kind: 'committed' })
    expectRefusal(commit('a', [offsetAt(0, 6, { metadata: 'é'.repeat(bytesMax / 2).concat('.') })]), {
      kind: 'metadata-too-large',
      bytes: bytesMax + 1,
      bytesMax,
    })
    const many = Array.from({ length: limits.COMMIT_OFFSETS_MAX + 1 }, () => offsetAt(0, 5))
    expectRefusal(commit('a', many), {
      kind: 'too-many-offsets',
      given: limits.COMMIT_OFFSETS_MAX + 1,
      offsetsMax: limits.COMMIT_OFFSETS_MAX,
    })
  })
})

describe('validation of join requests', () => {
  test('rejects a join with an invalid name, an out-of-range session timeout or no topics', () => {
    expectRefusal(join({ group: 'a/b' }), { kind: 'invalid-name', field: 'group', name: 'a/b' })
    expectRefusal({ ...commit(null, [offsetAt(0, 1)]), group: 'a/b' } as GroupCommand, {
      kind: 'invalid-name',
      field: 'group',
      name: 'a/b',
    })
    expectRefusal(join({ member: 'a/b' }), { kind: 'invalid-name', field: 'member', name: 'a/b' })
    expectRefusal(join({ topics: ['orders', ''] }), { kind: 'invalid-name', field: 'topics', name: '' })
    expectRefusal(join({ static: '..' }), { kind: 'invalid-name', field: 'static', name: '..' })
    const bounds = { kind: 'out-of-bounds', min: 6_000, max: 300_000 } as const
    expectRefusal(join({ sessionMs: 5_999 }), { ...bounds, field: 'sessionMs', given: 5_999 })
    expectRefusal(join({ sessionMs: 300_001 }), { ...bounds, field: 'sessionMs', given: 300_001 })
    expectRefusal(join({ sessionMs: 6_000.5 }), { ...bounds, field: 'sessionMs', given: 6_000.5 })
    expectRefusal(join({ topics: [] }), { kind: 'out-of-bounds', field: 'topics', given: 0, min: 1, max: 64 })
  })

  test('rejects a join whose group settings differ from those of the existing members', () => {
    expectRefusal(join({ delivery: 'at-most-once', assignor: 'sticky', tags: ['b', 'a'] }), {
      kind: 'group-differs',
      group: 'g',
      differences: [
        { field: 'delivery', given: 'at-most-once', existing: 'at-least-once' },
        { field: 'tags', given: ['a', 'b'], existing: [] },
      ],
    })
    // The only member of a group may change its settings.
    rig.leave('b')
    expect(rig.join('a', { delivery: 'at-most-once' }).settings.delivery).toBe('at-most-once')
    expect(rig.join('b').settings.delivery).toBe('at-most-once')
  })

  test('rejects a join if the member limit or the group limit is reached', () => {
    for (let i = 2; i < limits.GROUP_MEMBERS_MAX; i++) rig.join(`m${i}`)
    expectRefusal(join({}), { kind: 'too-many-members', group: 'g', membersMax: limits.GROUP_MEMBERS_MAX })
    expect(rig.join('a').member.member).toBe('a')
    const full = new GroupMachineRig({ groupCount: () => limits.GROUPS_MAX })
    expect(full.ask(join({}))).toEqual({ kind: 'too-many-groups', groupsMax: limits.GROUPS_MAX })
  })
})

describe('assignment plan from the group leader', () => {
  const put = (
    member: string,
    parts: Record<string, number[]>,
    more: { epoch?: number; topic?: string } = {},
  ): GroupCommand => ({
    kind: 'put-plan',
    group: 'g',
    member,
    epoch: more.epoch ?? rig.group().epoch,
    plan: Object.entries(parts).map(([of, partitions]) => ({
      member: of,
      partitions: [{ topic: more.topic ?? 'orders', partitions }],
    })),
  })

  beforeEach(() => {
    rig = new GroupMachineRig()
    rig.topics.create('orders', 4)
    rig.topics.create('payments', 2)
    rig.join('a', { assignor: 'leader' })
    rig.join('b', { topics: ['orders', 'payments'] })
  })

  test('rejects a partition assignment that comes from a member other than the group leader or has a stale epoch', () => {
    const whole = { a: [0, 1], b: [2, 3] }
    expectRefusal(put('b', whole), { kind: 'not-leader-member', group: 'g', member: 'b', leader: 'a' })
    expectRefusal(put('a', whole, { epoch: 1 }), { kind: 'stale-plan', group: 'g', epoch: 1, currentEpoch: 2 })
  })

  const faults: [string, Parameters<typeof put>, object][] = [
    ['omits a partition', ['a', { a: [0, 1], b: [2, 3] }], { kind: 'missing', topic: 'payments', partition: 0 }],
    ['assigns a partition twice', ['a', { a: [0, 1], b: [1] }], { kind: 'doubled', topic: 'orders', partition: 1 }],
    ['names an unknown partition', ['a', { a: [0, 4] }], { kind: 'unknown-partition', topic: 'orders', partition: 4 }],
    ['names an unknown member', ['a', { x: [0] }], { kind: 'unknown-member', member: 'x' }],
    [
      'assigns an unsubscribed topic',
      ['a', { a: [0] }, { topic: 'payments' }],
      { kind: 'not-subscribed', member: 'a', topic: 'payments' },
    ],
  ]
  for (const [what, asked, fault] of faults) {
    test(`a consumer group falls back to the sticky assignor if its leader submits an assignment that ${what}`, () => {
      expect(rig.ask(put(...asked))).toEqual({ kind: 'invalid-plan', group: 'g', epoch: 2, fault } as GroupReply)
      const { members, state } = rig.group()
      expect(state).toBe('stable')
      expect([...members.values()].map(({ assignment }) => assignment)).toEqual([
        [{ topicId: ORDERS, partitions: [0, 1, 2] }],
        [
          { topicId: ORDERS, partitions: [3] },
          { topicId: topicIdFromLetter('p'), partitions: [0, 1] },
        ],
      ])
      expect(rig.ask(put('a', { a: [0, 1] })).kind).toBe('stale-plan')
    })
  }

  test('only the group leader receives the subscriptions needed to compute an assignment, and resubmitting an assignment writes no record', () => {
    const told = rig.heartbeat('a')
    expect(told).toMatchObject({
      leader: 'a',
      plan: {
        epoch: 2,
        members: [
          { member: 'a', topics: ['orders'] },
          { member: 'b', topics: ['orders', 'payments'] },
        ],
        partitions: [
          { topic: 'orders', partitions: [0, 1, 2, 3] },
          { topic: 'payments', partitions: [0, 1] },
        ],
      },
    })
    expect(rig.heartbeat('b')).toMatchObject({ leader: 'a', plan: null })
    const plan: GroupCommand = {
      kind: 'put-plan',
      group: 'g',
      member: 'a',
      epoch: 2,
      plan: [
        { member: 'a', partitions: [{ topic: 'orders', partitions: [3, 2, 1, 0] }] },
        { member: 'b', partitions: [{ topic: 'payments', partitions: [0, 1] }] },
      ],
    }
    expect(rig.ask(plan)).toEqual({ kind: 'planned', epoch: 2 })
    const { length } = rig.log
    expect(rig.ask(plan)).toEqual({ kind: 'planned', epoch: 2 })
    expect(rig.log.length).toBe(length)
    expect(rig.heartbeat('a')).toMatchObject({ plan: null })
  })
})
