// Tests the lifecycle of group coordinators on a complete broker. They start when their topic is created, go offline if
// they cannot apply a record, and stop when the broker loses leadership.

import { expect, test } from 'bun:test'
import type { BrokerSettings } from '../../../../src/core/broker/index.ts'
import { MemberPoll } from '../../../../src/core/services/groups/index.ts'
import { TopicRoutingTable } from '../../../../src/core/data/replicas/index.ts'
import { loseAllUnsynced } from '../../../sim/disk.ts'
import { GroupRig, formatMemberAssignment, requireMembership } from '../groups/group-rig.ts'

const MINUTE_MS = 60_000

/** Starts a broker with two records in each partition of `orders`, such as '0a' and '0b' in partition 0. */
function startRigWithOrders(partitions: number, settings: Partial<BrokerSettings> = {}): GroupRig {
  const rig = new GroupRig({ settings })
  rig.start().create('orders', partitions)
  for (let partition = 0; partition < partitions; partition++) {
    rig.produce('orders', [`${partition}a`, `${partition}b`], { partition })
  }
  return rig
}

test('a join that arrives while the __groups topic is being created waits and then succeeds', () => {
  const rig = startRigWithOrders(1)
  const joining = (group: string) => rig.broker.groups.join({ group, member: 'm', topics: ['orders'] })
  const first = joining('a')
  for (let step = 0; rig.broker.image.internalNames.length === 0; step++) {
    expect(step).toBeLessThan(1_000)
    rig.pass(0.05)
  }
  expect(rig.broker.routeOf('__groups')).toEqual({ kind: 'loading' })
  const second = joining('b')
  expect(formatMemberAssignment(rig, requireMembership(rig.run(second)))).toBe('orders 0')
  expect(formatMemberAssignment(rig, requireMembership(rig.run(first)))).toBe('orders 0')
})

test('assigns a new partition to a group member only after the partition is open', () => {
  const rig = startRigWithOrders(1)
  rig.joined('g', 'a', ['late'])
  const creating = rig.broker.submit({ kind: 'create-topic', name: 'late', partitions: 1 })
  for (let step = 0; rig.broker.image.topicNamed('late') === null; step++) {
    expect(step).toBeLessThan(1_000)
    rig.pass(0.05)
  }
  expect(rig.broker.routeOf('late')).toEqual({ kind: 'loading' })
  // A join waits for the partition.
  expect(formatMemberAssignment(rig, rig.joined('h', 'b', ['late']))).toBe('late 0')
  expect(rig.broker.routeOf('late')).not.toEqual({ kind: 'loading' })
  rig.run(creating)
  rig.pass(10)
  expect(['a', 'b'].map((member, i) => formatMemberAssignment(rig, rig.standing('gh'[i], member)))).toEqual([
    'late 0',
    'late 0',
  ])
})

test('a coordinator with a corrupt log rejects requests with coordinator-offline, and other coordinators keep working', () => {
  const rig = startRigWithOrders(1)
  for (const group of ['a', 'b']) {
    rig.joined(group, 'm', ['orders'])
    rig.commit(group, 'm', [rig.at('orders', 0, 1)])
  }
  const groupsId = rig.topicId('__groups')
  const partition = rig.records('__groups').findIndex((records) => records.some(({ key }) => key === 'group/a'))
  rig.run(rig.stopping())
  rig.disk = rig.disk.kill()
  rig.disk.flip(`topics/${groupsId}/${partition}/${'0'.repeat(20)}.log`, 200, 0)
  rig.start()
  expect(rig.commit('a', 'm', [rig.at('orders', 0, 2)])).toBe('coordinator-offline')
  expect(rig.run(rig.broker.groups.list())).toMatchObject({ kind: 'coordinator-offline', topic: '__groups', partition })
  expect(rig.complaints).toContain('groups-unreadable')
  expect(rig.commit('b', 'm', [rig.at('orders', 0, 2)])).toBe('committed')
  expect(rig.halts).toEqual([])
})

test('an invalid record in a __groups partition takes only the groups of that partition offline, on every restart', () => {
  const rig = startRigWithOrders(1)
  for (const group of ['a', 'b']) {
    rig.joined(group, 'm', ['orders'])
    rig.commit(group, 'm', [rig.at('orders', 0, 1)])
  }
  const partition = rig.records('__groups').findIndex((records) => records.some(({ key }) => key === 'group/a'))
  rig.appendUnchecked(partition, 'group/a', '{"epoch":-1}')
  for (let start = 0; start < 3; start++) {
    if (start === 2) rig.crash(loseAllUnsynced)
    else rig.restart()
    const refused = rig.refusedPoll('a', 'm')
    expect(refused).toMatchObject({ kind: 'coordinator-offline', topic: '__groups', partition })
    expect(refused).toMatchObject({ why: expect.stringContaining('epoch') })
    expect(rig.commit('b', 'm', [rig.at('orders', 0, 2)])).toBe('committed')
    expect(rig.produce('orders', ['more'], { partition: 0 }).partitions).toHaveLength(1)
    expect(rig.halts).toEqual([])
  }
  expect(rig.complaints.filter((event) => event === 'groups-unreadable')).toHaveLength(3)
})

test('when a coordinator loses leadership, its waiting and uncommitted requests fail immediately', () => {
  const rig = startRigWithOrders(1)
  rig.joined('g', 'm', ['orders'])
  rig.poll('g', 'm', [rig.at('orders', 0, 2)])
  const ask = { group: 'g', member: 'm', generation: null }
  const deadlineMs = rig.clock.monotonic() + MINUTE_MS
  const heartbeat = rig.broker.groups.heartbeat({ ...ask, owned: null }, { deadlineMs, onPark: () => {} })
  const poll = rig.run(rig.broker.groups.poll({ ...ask, commit: [], waitMs: MINUTE_MS }))
  if (!(poll instanceof MemberPoll)) throw new Error(poll.kind)
  const waiting = poll.session.wait(deadlineMs)
  rig.pass(10)
  const before = rig.clock.monotonic()
  const commit = rig.broker.groups.commit({ ...ask, offsets: [rig.at('orders', 0, 1)] })
  const described = rig.broker.groups.describe('g')
  const partition = rig.records('__groups').findIndex((records) => records.some(({ key }) => key === 'group/g'))
  const route = rig.broker.routeOf('__groups')
  if (!(route instanceof TopicRoutingTable)) throw new Error(route.kind)
  route.replica(partition)!.stopServing('lead-ended')
  expect(rig.run(heartbeat)).toEqual({ kind: 'not-coordinator', leader: null })
  rig.run(waiting)
  expect(poll.isChanged).toBe(true)
  expect(rig.run(poll.end())).toEqual({ kind: 'not-coordinator', leader: null })
  expect(['unknown-outcome', 'not-coordinator']).toContain(rig.run(commit).kind)
  expect(rig.run(described)).toEqual({ kind: 'not-coordinator', leader: null })
  expect(rig.commit('g', 'm', [rig.at('orders', 0, 2)])).toBe('not-coordinator')
  expect(rig.clock.monotonic() - before).toBeLessThan(1_000)
  expect(rig.halts).toEqual([])
})
