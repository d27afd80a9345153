// Tests consumer groups on a topic that is resized or loses a partition.

import { expect, test } from 'bun:test'
import type { JoinCommand, MemberPoll, OffsetCommit } from '../../../../src/core/services/groups/index.ts'
import { GroupRig } from './group-rig.ts'

/** Partition 0 has the records a and b, and is sealed together with the empty partition 1. Partition 2 has c. */
function startResized(settings: Partial<JoinCommand> = {}, members = ['m']): GroupRig {
  const rig = new GroupRig().start().create('t', 2)
  rig.commit('g', null, [rig.at('t', 0, 0), rig.at('t', 1, 0)])
  for (const member of members) rig.joined('g', member, ['t'], settings)
  for (const member of members) rig.poll('g', member)
  rig.produce('t', [{ value: 'a', tags: ['x'] }, 'b'], { partition: 0 })
  rig.submit({ kind: 'resize-topic', name: 't', count: 1 })
  rig.produce('t', [{ value: 'c', tags: ['x'] }])
  return rig
}

function takeResets(rig: GroupRig, commit: OffsetCommit[] = []) {
  const poll = rig.run(
    rig.broker.groups.poll({ group: 'g', member: 'm', generation: null, commit, waitMs: 0 }),
  ) as MemberPoll
  const resets = poll.session.takeJumps()
  rig.run(poll.end())
  rig.pass(50)
  return resets
}

test.each([{}, { from: 'none' }, { assignor: 'range' }] as const)(
  'a group with %j reads the new set once it has committed the old one',
  (settings) => {
    const rig = startResized(settings)
    rig.pass(3_000)
    expect(rig.poll('g', 'm').read).toEqual({ 0: ['a', 'b'] })
    expect(rig.described('g').places.map(({ waitingFor }) => waitingFor)).toEqual([undefined, undefined, 0])
    rig.commit('g', 'm', [rig.at('t', 0, 2)])
    rig.pass(50)
    expect(rig.poll('g', 'm').read).toEqual({ 2: ['c'] })
    rig.run(rig.broker.groups.leave('g', 'm'))
    rig.commit('g', null, [rig.at('t', 0, 1)])
    rig.joined('g', 'm', ['t'], settings)
    expect(rig.poll('g', 'm').read).toEqual({ 0: ['b'] })
  },
)

test.each([
  ['m', 'n'],
  ['n', 'm'],
])('with at-most-once delivery, %s gets no new partition until %s has released the old set', (first, second) => {
  const rig = startResized({ delivery: 'at-most-once' }, ['m', 'n'])
  const owner = rig.described('g').places[0].member!
  expect(rig.poll('g', owner).read).toEqual({ 0: ['a', 'b'] })
  rig.pass(50)
  expect(rig.poll('g', first).read).toEqual({})
  expect({ ...rig.poll('g', second).read, ...rig.poll('g', first).read }).toEqual({ 2: ['c'] })
})

test('the coordinator commits the end of a sealed partition if only filtered records remain', () => {
  const rig = startResized({ tags: ['x'] })
  rig.pass(2_000)
  expect(rig.described('g').places[0].nextOffset).toBe(0)
  rig.commit('g', 'm', [rig.at('t', 0, 1)])
  rig.pass(2_000)
  expect(rig.poll('g', 'm').read).toEqual({ 2: ['c'] })
})

test.each(['removed', 'emptied'])('a group gets one reset for a partition that was %s unread, and continues', (how) => {
  const rig = startResized()
  if (how === 'removed') rig.submit({ kind: 'retire-partition', name: 't', partition: 0, afterMs: 0 })
  else rig.run(rig.broker.trim('t', 0, 2))
  rig.pass(2_000)
  expect(takeResets(rig)).toMatchObject([{ topic: 't', partition: 0, from: 0, to: 2 }])
  expect(takeResets(rig)).toEqual([])
  expect(rig.poll('g', 'm').read).toEqual({ 2: ['c'] })
})

/** Partition 1 has two records, and is removed after `prepare`. */
function startWithRemoval(prepare: (rig: GroupRig) => unknown): GroupRig {
  const rig = new GroupRig({ metadataSnapshotBytes: 500 }).start().create('t', 2).create('other', 1)
  rig.produce('t', ['a', 'b'], { partition: 1 })
  prepare(rig)
  rig.submit({ kind: 'retire-partition', name: 't', partition: 1, afterMs: 100 })
  rig.pass(1_000)
  return rig
}

test.each([
  ['had a member', 1, (rig: GroupRig) => rig.joined('g', 'm', ['t'])],
  ['had an offset in another partition', 1, (rig: GroupRig) => rig.commit('g', null, [rig.at('t', 0, 0)])],
  ['read only another topic', 0, (rig: GroupRig) => rig.joined('g', 'm', ['other'])],
  ['did not exist', 0, () => {}],
])('a group that %s when an untouched partition was removed gets %d resets', (_, count, prepare) => {
  const rig = startWithRemoval(prepare)
  for (let i = 0; i < 10; i++) rig.create(`snapshot-filler-${i}`, 1)
  rig.restart().joined('g', 'm', ['t'])
  expect(takeResets(rig)).toMatchObject([{ partition: 1, from: 0, to: 2 }].slice(0, count))
  expect(takeResets(rig)).toEqual([])
})

test('a poll that commits the end of a removed partition gets no reset for it', () => {
  const rig = startWithRemoval((before) => {
    before.commit('g', null, [before.at('t', 1, 1)])
    before.joined('g', 'm', ['t'])
  })
  expect(takeResets(rig, [rig.at('t', 1, 2)])).toEqual([])
})
