import { describe, expect, test } from 'bun:test'
import { fc } from '../../../../fast-check.ts'
import { limits, type TopicId } from '../../../../../src/core/foundation/base/index.ts'
import { type GroupCommand, groupRecordCodec, type GroupReply } from '../../../../../src/core/services/groups/index.ts'
import { UnreadableRecordError } from '../../../../../src/core/foundation/machine/index.ts'
import { GroupMachineRig, topicIdFromLetter } from './group-machine-rig.ts'

const ORDERS = topicIdFromLetter('o')

describe('group rebalance that exceeds the batch size limit', () => {
  test('a rebalance that is too large for one record batch is written in several batches and still completes', () => {
    const rig = new GroupMachineRig({ draftBytesMax: 3_000 })
    rig.topics.create('orders', 60)
    for (let i = 0; i < 20; i++) {
      rig.join(`m${i}`)
      rig.settle()
      for (let m = 0; m <= i; m++) rig.poll(`m${m}`)
      rig.settle()
    }
    expect(rig.group().state).toBe('stable')
    expect(new Set([...rig.group().members.values()].map(({ assignment }) => assignment[0].partitions.length))).toEqual(
      new Set([3]),
    )
    for (let i = 1; i < 20; i++) rig.leave(`m${i}`)
    rig.settle()
    expect(rig.member('m0').assignment[0].partitions.length).toBe(60)
  })

  test('resumes a split rebalance after the state machine is reloaded', () => {
    const rig = new GroupMachineRig({ draftBytesMax: 3_000 })
    rig.topics.create('orders', 60)
    for (let i = 0; i < 20; i++) {
      rig.join(`m${i}`)
      rig.settle()
    }
    rig.poll('m0')
    expect(rig.group().state).toBe('reconciling')
    rig.reload()
    rig.settle()
    expect(rig.group().state).toBe('stable')
    expect(rig.timers.some((timer) => timer.startsWith('refresh/'))).toBe(false)
  })

  test('group state stays within the batch size limit with the longest names and the maximum numbers of topics and partitions', () => {
    const rig = new GroupMachineRig()
    const topics: string[] = []
    for (let i = 0; i < limits.GROUP_TOPICS_MAX; i++) {
      const name = `${i}`.padStart(249, 't')
      topics.push(name)
      rig.topics.create(
        name,
        limits.PARTITIONS_PER_TOPIC_MAX,
        name.replace(/\d/g, (digit) => 'abcdefghij'[Number(digit)]).slice(-20) as TopicId,
      )
    }
    const group = 'g'.repeat(249)
    const ask = (command: GroupCommand): GroupReply => {
      const reply = rig.ask(command)
      rig.settle()
      return reply
    }
    const member = (i: number) => `${i}`.padStart(249, 'm')
    for (let i = 0; i < 3; i++) ask({ kind: 'join', group, member: member(i), topics })
    for (let i = 0; i < 3; i++) {
      const polled = ask({ kind: 'poll', group, member: member(i), generation: null, commit: [], waitMs: 0 })
      if (polled.kind !== 'polled') throw new Error(polled.kind)
      const offsets = polled.positions
        .slice(0, 2_000)
        .map((place) => ({ ...place, nextOffset: 999, leaderEpoch: 2 ** 50 }))
      expect(ask({ kind: 'commit', group, member: member(i), generation: null, offsets }).kind).toBe('committed')
    }
    for (let i = 0; i < 3; i++) ask({ kind: 'poll', group, member: member(i), generation: null, commit: [], waitMs: 0 })
    expect(rig.group(group).state).toBe('stable')
    for (let i = 0; i < 2; i++) ask({ kind: 'leave', group, member: member(i) })
    const count = rig
      .group(group)
      .members.get(member(2))!
      .assignment.flatMap(({ partitions }) => partitions).length
    expect(count).toBe(limits.GROUP_TOPICS_MAX * limits.PARTITIONS_PER_TOPIC_MAX)
  })
})

describe('group record format', () => {
  test('stores member and group records in the released format', () => {
    const rig = new GroupMachineRig()
    rig.topics.create('orders', 4)
    rig.join('a', { static: 'first', tags: ['x'] })
    rig.join('b', { sessionMs: 10_000 })
    const text = (bytes: Uint8Array | null): string | null => (bytes === null ? null : new TextDecoder().decode(bytes))
    const stored = rig.log.slice(2).map(({ key, value }) => [text(key), text(value)])
    rig.leave('b')
    expect(stored).toEqual([
      [
        'member/g/b',
        '{"topics":["orders"],"static":null,"sessionMs":10000,"pollMs":300000,"rebalanceMs":60000,' +
          '"joinedAt":1790000000000,"joinedGeneration":2,"generation":2,"isAway":false,"holding":[],"revoking":[],' +
          '"target":[{"topicId":"oooooooooooooooooooo","partitions":[2,3]}],"targetEpoch":2}',
      ],
      [
        'member/g/a',
        '{"topics":["orders"],"static":"first","sessionMs":45000,"pollMs":300000,"rebalanceMs":60000,' +
          '"joinedAt":1790000000000,"joinedGeneration":1,"generation":1,"isAway":false,' +
          '"holding":[{"topicId":"oooooooooooooooooooo","since":1,"partitions":[0,1]}],' +
          '"revoking":[{"topicId":"oooooooooooooooooooo","since":1,"partitions":[2,3]}],' +
          '"target":[{"topicId":"oooooooooooooooooooo","partitions":[0,1]}],"targetEpoch":2}',
      ],
      [
        'group/g',
        '{"epoch":2,"plannedEpoch":2,"isCut":false,"lastGeneration":2,' +
          '"settings":{"from":"earliest","delivery":"at-least-once","tags":["x"],"assignor":"sticky"},' +
          '"leader":"a","planMs":60000,"emptySince":null,"begunAt":1790000000000}',
      ],
    ])
    expect(rig.log.slice(5).map(({ key, value }) => [text(key), value])).toContainEqual(['member/g/b', null])
  })

  test('throws UnreadableRecord for a group record with an unknown key or an invalid value', () => {
    const text = (key: string, value: string | null) => ({
      key: new TextEncoder().encode(key),
      value: value === null ? null : new TextEncoder().encode(value),
    })
    const good = '{"nextOffset":1,"leaderEpoch":null,"metadata":null,"committedAt":1}'
    expect(groupRecordCodec.decode(text(`offset/g/${ORDERS}/1`, good))).toEqual({
      kind: 'offset',
      group: 'g',
      topicId: ORDERS,
      partition: 1,
      nextOffset: 1,
      leaderEpoch: null,
      metadata: null,
      committedAt: 1,
    })
    for (const [key, value] of [
      ['transaction/g/x', good],
      ['offset/g', good],
      [`offset/g/${ORDERS}/x`, null],
      [`offset/g/${ORDERS}/1`, '{"nextOffset":1}'],
      [`offset/g/${ORDERS}/1`, '{"nextOffset":-1,"leaderEpoch":null,"metadata":null,"committedAt":1}'],
      [`offset/g/${ORDERS}/1`, good.replace('}', ',"more":1}')],
      [`offset/g/${ORDERS}/1`, '{'],
      [`pending/g/${ORDERS}/1`, good],
      ['group/g', good],
      ['group/a b', null],
    ] as const) {
      expect(() => groupRecordCodec.decode(text(key, value))).toThrow(UnreadableRecordError)
    }
    expect(() => groupRecordCodec.decode({ key: null, value: text('', good).value })).toThrow(UnreadableRecordError)
  })
})

// Property test over random command sequences.

const member = fc.constantFrom('a', 'b', 'c', 'd')
const partition = fc.integer({ min: 0, max: 5 })
type Step = (rig: GroupMachineRig) => unknown

const steps: fc.Arbitrary<Step> = fc.oneof(
  fc.record({ member, topics: fc.subarray(['orders', 'payments'], { minLength: 1 }), isStatic: fc.boolean() }).map(
    ({ member: name, topics, isStatic }): Step =>
      (rig) =>
        rig.ask({ kind: 'join', group: 'g', member: name, topics, ...(isStatic ? { static: `s-${name}` } : {}) }),
  ),
  fc.constantFrom('sticky' as const, 'range' as const, 'leader' as const).map((assignor): Step => (rig) => {
    rig.ask({ kind: 'join', group: 'g', member: 'a', topics: ['orders'], assignor })
  }),
  member.map(
    (name): Step =>
      (rig) =>
        rig.leave(name),
  ),
  fc.tuple(member, partition, fc.nat(1_000)).map(
    ([name, of, nextOffset]): Step =>
      (rig) =>
        rig.poll(name, [{ topicId: ORDERS, partition: of, nextOffset }]),
  ),
  member.map(
    (name): Step =>
      (rig) =>
        rig.poll(name),
  ),
  fc.tuple(member, partition, fc.nat(1_000)).map(
    ([name, of, nextOffset]): Step =>
      (rig) =>
        rig.commit(name, [{ topicId: ORDERS, partition: of, nextOffset }]),
  ),
  fc.tuple(member, partition, fc.nat(1_000), fc.integer({ min: 1, max: 3 })).map(
    ([name, of, nextOffset, producerId]): Step =>
      (rig) =>
        rig.ask({
          kind: 'commit',
          group: 'g',
          member: name,
          generation: null,
          offsets: [{ topicId: ORDERS, partition: of, nextOffset }],
          transaction: { producerId, producerEpoch: 0, coordinator: 0 },
        }),
  ),
  fc.tuple(fc.integer({ min: 1, max: 3 }), fc.boolean()).map(
    ([producerId, isCommitted]): Step =>
      (rig) =>
        rig.ask({ kind: 'settle', group: 'g', producerId, producerEpoch: 0, isCommitted }),
  ),
  fc.integer({ min: 1, max: 70_000 }).map(
    (ms): Step =>
      (rig) =>
        rig.pass(ms),
  ),
  fc.integer({ min: 1, max: 6 }).map((count): Step => (rig) => {
    rig.topics.create('payments', count)
    rig.ask({ kind: 'refresh', group: 'g' })
  }),
  fc.constant<Step>((rig) => rig.reload()),
)

test('random group commands never give a partition two owners or lower a generation, and the compacted log restores the same state', async () => {
  await fc.assert(
    fc.property(fc.array(steps, { maxLength: 60, size: 'max' }), (asked) => {
      const rig = new GroupMachineRig()
      rig.topics.create('orders', 6)
      rig.topics.create('payments', 2)
      const generations = new Map<string, number>()
      for (const step of asked) {
        const before = rig.machine.view().groups.get('g')
        step(rig)
        const group = rig.machine.view().groups.get('g')
        const holders = new Map<string, string>()
        for (const { member: name, generation, assignment, revoke } of group?.members.values() ?? []) {
          for (const { topicId: id, partitions } of [...assignment, ...revoke]) {
            for (const each of partitions) {
              expect(holders.has(`${id}/${each}`)).toBe(false)
              holders.set(`${id}/${each}`, name)
            }
          }
          const known = before?.members.get(name)
          expect(generation).toBeGreaterThanOrEqual(generations.get(name) ?? 1)
          // An unchanged generation implies the same owned partitions, including those being revoked.
          if (known?.generation === generation) {
            expect(sortedPartitionKeys(assignment, revoke)).toEqual(sortedPartitionKeys(known.assignment, known.revoke))
          }
          generations.set(name, generation)
        }
      }
      rig.settle()
      const live = rig.machine.view()
      const offsets = rig.ask({ kind: 'describe', group: 'g' })
      rig.compact()
      rig.reload()
      expect(rig.machine.view()).toEqual(live)
      expect(normalizeReply(rig.ask({ kind: 'describe', group: 'g' }))).toEqual(normalizeReply(offsets))
      // A state machine restored from a snapshot has the same state.
      const records = [...rig.machine.snapshot()].map((record) => groupRecordCodec.encode(record))
      rig.log.splice(0, Infinity, ...records)
      rig.reload()
      expect(rig.machine.view()).toEqual(live)
      // Without further requests all sessions expire, and only the offset retention timer remains.
      rig.pass(400_000)
      expect(rig.timers.filter((timer) => !timer.startsWith('offsets/'))).toEqual([])
    }),
    { numRuns: 300 },
  )
})

type PartitionLists = readonly { readonly topicId: TopicId; readonly partitions: readonly number[] }[]

function sortedPartitionKeys(...lists: readonly PartitionLists[]): string[] {
  const all = lists.flat().flatMap(({ topicId: id, partitions }) => partitions.map((each) => `${id}/${each}`))
  return all.sort()
}

function normalizeReply(reply: GroupReply): unknown {
  if (reply.kind !== 'described') return reply
  const [offsets, pending] = [reply.offsets, reply.pending].map((list) => list.map((one) => JSON.stringify(one)).sort())
  return { ...reply, offsets, pending }
}
