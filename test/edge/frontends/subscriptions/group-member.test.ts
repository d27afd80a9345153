// Tests WebSockets as group members: partition assignment, handover and offset commits.

import { expect, mock, spyOn, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import { FetchSession } from '../../../../src/core/data/fetch/index.ts'
import { ReadableReplica } from '../../../../src/core/data/replicas/read-replica.ts'
import { PollLossCheck } from '../../../../src/core/services/groups/poll-loss-check.ts'
import { GroupCoordinatorClient } from '../../../../src/edge/operations/coordinator/group-coordinator-client.ts'
import { override } from '../kafka/kafka-rig.ts'
import { ANONYMOUS_CALLER, type FakeSocket, SubscriptionRig } from './subscription-rig.ts'

interface JoinOptions {
  readonly [field: string]: unknown
}

function joinGroup(rig: SubscriptionRig, member: string, options: JoinOptions = {}): FakeSocket {
  const socket = rig.connect()
  socket.ask({ op: 'subscribe', id: 's', topics: ['t'], group: 'g', member, ...options })
  rig.settle()
  return socket
}

/** Returns the member's current partitions by replaying its `assigned` and `revoked` messages. */
function assignedPartitions(socket: FakeSocket): number[] {
  const held = new Set<number>()
  for (const { op, partitions: changed } of socket.messages) {
    const numbers = ((changed ?? []) as { partition: number }[]).map(({ partition }) => partition)
    if (op === 'assigned') for (const partition of numbers) held.add(partition)
    if (op === 'revoked') for (const partition of numbers) held.delete(partition)
  }
  return [...held].sort((a, b) => a - b)
}

function compareAsStrings(a: unknown, b: unknown): number {
  return String(a) < String(b) ? -1 : 1
}

function commitAll(rig: SubscriptionRig, socket: FakeSocket): void {
  const { cursor } = socket.last('records')!
  expect(socket.ask({ op: 'commit', id: 'c', sub: 's', cursor })).toContainEqual({ op: 'ok', id: 'c' })
  rig.settle()
}

function createTwoPartitionRig(): SubscriptionRig {
  const rig = new SubscriptionRig()
  rig.createTopic('t', 2)
  rig.produce('t', ['a', 'b'], 0)
  rig.produce('t', ['x', 'y'], 1)
  return rig
}

test('a sole group member is assigned all partitions and receives both existing and new records', () => {
  const rig = createTwoPartitionRig()
  const socket = joinGroup(rig, 'ann')
  expect(socket.messages.map(({ op }) => op).slice(0, 3)).toEqual(['welcome', 'subscribed', 'assigned'])
  expect(socket.last('subscribed')).toEqual({ op: 'subscribed', id: 's', generation: 1 })
  expect(socket.last('assigned')).toMatchObject({
    sub: 's',
    partitions: [
      { topic: 't', partition: 0, nextOffset: 0 },
      { topic: 't', partition: 1, nextOffset: 0 },
    ],
  })
  rig.produce('t', ['c'], 0)
  expect(socket.values('s').sort(compareAsStrings)).toEqual(['a', 'b', 'c', 'x', 'y'])
})

test('a revoked partition moves to its new owner only after all delivered records are committed', () => {
  const rig = createTwoPartitionRig()
  const ann = joinGroup(rig, 'ann')
  const bob = joinGroup(rig, 'bob')
  expect(ann.last('revoked')).toMatchObject({ sub: 's', partitions: [{ topic: 't', partition: 1 }] })
  rig.produce('t', ['z'], 1)
  rig.pass(30_000)
  expect([assignedPartitions(bob), bob.values('s')]).toEqual([[], []])
  commitAll(rig, ann)
  expect([assignedPartitions(ann), assignedPartitions(bob)]).toEqual([[0], [1]])
  expect(bob.values('s')).toEqual(['z'])
  rig.produce('t', ['c'], 0)
  expect(ann.values('s')).toEqual(['a', 'b', 'x', 'y', 'c'])
})

test.each([
  [true, ['z']],
  [false, ['x', 'y', 'z']],
])(
  'a partition with pending transactional offsets is assigned only after the transaction ends (committed: %p)',
  (isCommitted, values) => {
    const rig = createTwoPartitionRig()
    const { groups, image } = rig.broker
    const ann = joinGroup(rig, 'ann')
    const offsets = [{ topicId: image.topicNamed('t')!.id, partition: 1, nextOffset: 2 }]
    const transaction = { producerId: 7, producerEpoch: 0, coordinator: 0 }
    const ask = { group: 'g', member: 'ann', generation: 1, offsets, transaction }
    expect(rig.clock.run(groups.commitPendingOffsets(ask)).kind).toBe('held')
    const bob = joinGroup(rig, 'bob')
    ann.ask({ op: 'release', id: 'r', sub: 's' })
    rig.produce('t', ['z'], 1)
    rig.pass(30_000)
    expect([assignedPartitions(bob), bob.values('s')]).toEqual([[], []])
    rig.clock.run(groups.settle({ group: 'g', producerId: 7, producerEpoch: 0, isCommitted }))
    rig.settle()
    expect([assignedPartitions(bob), bob.values('s')]).toEqual([[1], values])
  },
)

test('records of a partition that is released without a commit are redelivered to the new owner', () => {
  const rig = createTwoPartitionRig()
  const ann = joinGroup(rig, 'ann')
  const bob = joinGroup(rig, 'bob')
  expect(ann.ask({ op: 'release', id: 'r', sub: 's' })).toContainEqual({ op: 'ok', id: 'r' })
  rig.settle()
  expect(bob.values('s')).toEqual(['x', 'y'])
})

test('a release waits for the commit in flight', () => {
  const rig = createTwoPartitionRig()
  const ann = joinGroup(rig, 'ann')
  const bob = joinGroup(rig, 'bob')
  const sent = Promise.withResolvers<void>()
  using _ = spyOn(GroupCoordinatorClient.prototype, 'commit').mockImplementationOnce(function (request) {
    return sent.promise.then(() => this.commit(request))
  })
  ann.ask({ op: 'commit', id: 'c', sub: 's', offsets: [{ topic: 't', partition: 1, nextOffset: 1 }] })
  ann.ask({ op: 'release', id: 'r', sub: 's' })
  rig.pass(1_000)
  sent.resolve()
  rig.pass(1_000)
  expect(bob.values('s')).toEqual(['y'])
})

test('a hand-written cursor commits only the partitions of the member', () => {
  const rig = createTwoPartitionRig()
  const ann = joinGroup(rig, 'ann')
  expect(ann.ask({ op: 'commit', id: 'c', sub: 's', cursor: '0.2_1.1_7.1' })).toEqual([{ op: 'ok', id: 'c' }])
  expect(storedOffsets(rig)).toEqual([2, 1])
})

test('a late release of one revocation does not end the next', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t', 3)
  for (const partition of [0, 1, 2]) rig.produce('t', ['a'], partition)
  const ann = joinGroup(rig, 'ann')
  joinGroup(rig, 'bob')
  const first = ann.last('revoked')!
  const eve = joinGroup(rig, 'eve')
  const offsets = first.partitions.map((one) => ({ ...one, nextOffset: 1 }))
  ann.ask({ op: 'commit', id: 'c', sub: 's', offsets })
  rig.settle()
  const second = ann.last('revoked')!
  expect(second.partitions).not.toEqual(first.partitions)
  const release = ({ revocation }) => {
    expect(ann.ask({ op: 'release', id: 'r', sub: 's', revocation })).toContainEqual({ op: 'ok', id: 'r' })
    rig.settle()
    return eve.values('s')
  }
  expect([release(first), release(second)]).toEqual([[], ['a']])
})

test('a partition with no uncommitted records is reassigned immediately', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t', 2)
  const ann = joinGroup(rig, 'ann')
  const bob = joinGroup(rig, 'bob')
  expect([assignedPartitions(ann), assignedPartitions(bob)]).toEqual([[0], [1]])
})

test('a member can commit explicit per-partition offsets instead of a cursor', () => {
  const rig = createTwoPartitionRig()
  const ann = joinGroup(rig, 'ann')
  const offsets = [
    { topic: 't', partition: 0, nextOffset: 1 },
    { topic: 't', partition: 1, nextOffset: 2 },
  ]
  expect(ann.ask({ op: 'commit', id: 'c', sub: 's', offsets })).toEqual([{ op: 'ok', id: 'c' }])
  ann.hangUp()
  rig.settle()
  expect(joinGroup(rig, 'bob').values('s')).toEqual(['b'])
})

test('a member that disconnects or unsubscribes leaves the group, and its uncommitted records are redelivered', () => {
  const rig = createTwoPartitionRig()
  const ann = joinGroup(rig, 'ann')
  ann.hangUp()
  rig.settle()
  const bob = joinGroup(rig, 'bob')
  expect(bob.values('s')).toEqual(['a', 'b', 'x', 'y'])
  expect(bob.ask({ op: 'unsubscribe', id: 'u', sub: 's' })).toEqual([{ op: 'ok', id: 'u' }])
  const eve = joinGroup(rig, 'eve')
  expect(eve.values('s')).toEqual(['a', 'b', 'x', 'y'])
  rig.produce('t', ['c'], 0)
  expect(bob.values('s').length).toBe(4)
})

function memberNames(rig: SubscriptionRig): string[] {
  const described = rig.clock.run(rig.broker.groups.describe('g'))
  return 'group' in described && typeof described.group === 'object' ? [...described.group.members.keys()] : []
}

const behindProxy = (socket: FakeSocket): FakeSocket => {
  Object.assign(socket.raw.data, { isProxied: true })
  return socket
}

const ENDINGS: [string, boolean, (socket: FakeSocket) => unknown][] = [
  ['its process ends', false, (socket) => socket.hangUp()],
  ['its page ends', false, (socket) => socket.hangUp(1001)],
  ['it unsubscribes', false, (socket) => socket.ask({ op: 'unsubscribe', id: 'u', sub: 's' })],
  ['it closes the socket', true, (socket) => socket.hangUp(1000)],
  ['a proxy drops the socket', true, (socket) => behindProxy(socket).hangUp()],
  ['a proxy closes the socket', true, (socket) => behindProxy(socket).hangUp(1001)],
  ['the broker closes the socket', true, (socket) => socket.sayBinary()],
]

test.each(ENDINGS)('when %s, whether a member with keepMember stays for six seconds is %p', (_, isKept, end) => {
  for (const keepMember of [true, false, undefined]) {
    const rig = createTwoPartitionRig()
    end(joinGroup(rig, 'ann', { keepMember }))
    rig.pass(5_500)
    expect(memberNames(rig)).toEqual(isKept && keepMember === true ? ['ann'] : [])
    rig.pass(1_000)
    expect(memberNames(rig)).toEqual([])
  }
})

test.each([
  [{}, false],
  [{ 'x-forwarded-for': '192.0.2.1' }, true],
  [{ forwarded: 'for=192.0.2.1' }, true],
])('whether a socket with the headers %j counts as proxied is %p', (headers, isProxied) => {
  const upgrade = mock(() => true)
  const request = new Request('http://localhost/v1/ws', { headers })
  new SubscriptionRig().subscriptions.upgrade(request, ANONYMOUS_CALLER, undefined, { upgrade })
  expect(upgrade.mock.calls).toMatchObject([[request, { data: { isProxied } }]])
})

test('a kept member that reconnects has its partitions and its own session timeout again', () => {
  const rig = createTwoPartitionRig()
  const first = joinGroup(rig, 'ann', { keepMember: true })
  commitAll(rig, first)
  const bob = joinGroup(rig, 'bob')
  const [held, messageCount] = [assignedPartitions(first), bob.of('assigned').length]
  first.hangUp(1000)
  rig.pass(3_000)
  const again = joinGroup(rig, 'ann', { keepMember: true })
  rig.produce('t', ['c'], held[0])
  commitAll(rig, again)
  rig.pass(60_000)
  expect([again.closed, assignedPartitions(again), bob.of('assigned').length]).toEqual([null, held, messageCount])
})

test('a static member with keepMember keeps its partitions for its whole session', () => {
  const rig = createTwoPartitionRig()
  joinGroup(rig, 'ann', { keepMember: true, static: 'one' }).hangUp(1000)
  rig.pass(40_000)
  expect(memberNames(rig)).toEqual(['ann'])
})

test.each([
  ['removed', (rig: SubscriptionRig) => rig.broker.groups.leave('g', 'ann'), []],
  [
    'replaced',
    (rig: SubscriptionRig) => rig.broker.groups.join({ group: 'g', member: 'ann', topics: ['t'], takeOver: true }),
    ['ann'],
  ],
])('the socket of a member that was just %s does not change the group when it closes', (_, change, members) => {
  const rig = createTwoPartitionRig()
  const ann = joinGroup(rig, 'ann', { keepMember: true })
  const changing = change(rig)
  ann.hangUp(1000)
  rig.clock.run(changing as Promise<unknown>)
  rig.settle()
  expect(memberNames(rig)).toEqual(members)
  rig.pass(10_000)
  expect(memberNames(rig)).toEqual(members)
})

test('at-most-once delivery commits the records that it sends, so that no other member receives them', () => {
  const rig = createTwoPartitionRig()
  const ann = joinGroup(rig, 'ann', { delivery: 'at-most-once' })
  expect(ann.values('s')).toEqual(['a', 'b', 'x', 'y'])
  ann.hangUp()
  rig.settle()
  const bob = joinGroup(rig, 'bob', { delivery: 'at-most-once' })
  rig.produce('t', ['c'], 0)
  expect(bob.values('s')).toEqual(['c'])
})

test('an at-most-once WebSocket consumer receives no record twice if its offsets are also committed outside the socket', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const ann = joinGroup(rig, 'ann', { delivery: 'at-most-once' })
  const id = rig.broker.image.topicNamed('t')!.id
  const before = rig.clock.run(
    rig.broker.groups.poll({ group: 'g', member: 'ann', generation: null, commit: [], waitMs: 0 }),
  )
  rig.produce('t', ['a', 'b'])
  // Advance the position as an HTTP poll by the same member would.
  if ('session' in before) for (const position of before.session.positions) position.offset = 1
  rig.pass(1_000)
  expect('session' in before && rig.clock.run(before.prepareToSend())).toMatchObject({ kind: 'fenced' })
  const offsets = [{ topicId: id, partition: 0, nextOffset: 2 }]
  expect(rig.clock.run(rig.broker.groups.commit({ group: 'g', member: 'ann', generation: null, offsets })).kind).toBe(
    'committed',
  )
  rig.produce('t', ['c'])
  rig.pass(1_000)
  expect([ann.closed, ann.values('s')]).toEqual([null, ['a', 'b', 'c']])
})

test('at-most-once delivery commits no unsent records if credit runs out, and reassigns partitions immediately', () => {
  const rig = createTwoPartitionRig()
  const credit = { records: 1, bytes: 1 }
  const ann = joinGroup(rig, 'ann', { delivery: 'at-most-once', credit })
  const sent = ann.values('s')
  const bob = joinGroup(rig, 'bob', { delivery: 'at-most-once' })
  expect([assignedPartitions(ann), assignedPartitions(bob)]).toEqual([[0], [1]])
  ann.hangUp()
  rig.settle()
  expect([...sent, ...bob.values('s')].sort(compareAsStrings)).toEqual(['a', 'b', 'x', 'y'])
})

test("a WebSocket that joins a group under an existing member name takes over that member's partitions, and the old socket closes with 4409", () => {
  const rig = createTwoPartitionRig()
  const ann = joinGroup(rig, 'ann')
  const again = joinGroup(rig, 'ann')
  expect(ann.last('error')).toMatchObject({ sub: 's', problem: { code: 'fenced', replaced: true } })
  expect(ann.closed).toMatchObject({ code: 4409 })
  rig.produce('t', ['c'], 0)
  expect(again.values('s').sort(compareAsStrings)).toEqual(['a', 'b', 'c', 'x', 'y'])
  expect(assignedPartitions(again)).toEqual([0, 1])
})

test('a member with uncommitted records is removed if it sends nothing for pollMs, but stays in the group if it sends credit messages', () => {
  const rig = createTwoPartitionRig()
  const ann = joinGroup(rig, 'ann', { pollMs: 60_000, credit: { records: 100, bytes: 10_000 } })
  for (let i = 0; i < 20; i++) {
    rig.pass(20_000)
    expect(ann.ask({ op: 'credit', sub: 's', records: 0, bytes: 0 })).toEqual([])
  }
  expect(ann.closed).toBe(null)
  rig.pass(100_000)
  expect(ann.closed).toMatchObject({ code: 4409 })
  expect(ann.last('error')).toMatchObject({ sub: 's', problem: { code: 'fenced', group: 'g', member: 'ann' } })
})

test('a member with no uncommitted records stays in the group as long as its socket is open', () => {
  const rig = createTwoPartitionRig()
  const ann = joinGroup(rig, 'ann', { pollMs: 60_000 })
  const bob = joinGroup(rig, 'bob', { pollMs: 60_000 })
  commitAll(rig, ann)
  rig.pass(1_000_000)
  expect([ann.closed, bob.closed]).toEqual([null, null])
  rig.produce('t', ['z'], 1)
  expect(bob.values('s')).toEqual(['z'])
  const position = bob.last('position')!
  expect(position['sub']).toBe('s')
})

test('a member that does not release a revoked partition within rebalanceMs is closed with 4409', () => {
  const rig = createTwoPartitionRig()
  const ann = joinGroup(rig, 'ann', { rebalanceMs: 10_000 })
  const bob = joinGroup(rig, 'bob', { rebalanceMs: 10_000 })
  rig.pass(9_000)
  expect([ann.closed, assignedPartitions(bob)]).toEqual([null, []])
  rig.pass(2_000)
  expect(ann.closed).toMatchObject({ code: 4409 })
  expect(bob.values('s').sort(compareAsStrings)).toEqual(['a', 'b', 'x', 'y'])
})

test('a join with conflicting or invalid settings is rejected without affecting existing members', () => {
  const rig = createTwoPartitionRig()
  const ann = joinGroup(rig, 'ann')
  const bob = joinGroup(rig, 'bob', { delivery: 'at-most-once' })
  expect(bob.last('error')).toMatchObject({ id: 's', problem: { code: 'group-differs' } })
  const other = joinGroup(rig, 'ann', { sessionMs: 5 })
  expect(other.last('error')).toMatchObject({ id: 's', problem: { code: 'invalid' } })
  rig.produce('t', ['c'], 0)
  expect([ann.closed, ann.values('s').length]).toEqual([null, 5])
})

test.each([
  ['for an unassigned partition', { offsets: [{ topic: 't', partition: 1, nextOffset: 1 }] }, 'not-held'],
  ['beyond the log end', { offsets: [{ topic: 't', partition: 0, nextOffset: 3 }] }, 'beyond-end'],
  ['for an unsubscribed topic', { offsets: [{ topic: 'u', partition: 0, nextOffset: 1 }] }, 'foreign-topic'],
  ['for an unknown topic', { offsets: [{ topic: 'none', partition: 0, nextOffset: 1 }] }, 'invalid'],
  ['with a malformed cursor', { cursor: '?' }, 'malformed'],
])('a commit %s is rejected, changes no offsets and leaves the subscription open', (_, commit, code) => {
  const rig = createTwoPartitionRig()
  rig.createTopic('u')
  rig.produce('u', [1])
  const ann = joinGroup(rig, 'ann')
  const bob = joinGroup(rig, 'bob')
  ann.ask({ op: 'release', id: 'r', sub: 's' })
  rig.settle()
  expect(ann.ask({ op: 'commit', id: 'c', sub: 's', ...commit })).toMatchObject([{ id: 'c', problem: { code } }])
  expect([ann.closed, bob.closed]).toEqual([null, null])
  rig.produce('t', ['c'], 0)
  expect(ann.values('s').at(-1)).toBe('c')
  ann.hangUp()
  bob.hangUp()
  rig.settle()
  expect(joinGroup(rig, 'eve').values('s').sort(compareAsStrings)).toEqual(['a', 'b', 'c', 'x', 'y'])
})

test.each(['cursor', 'offsets'])('a commit of a %s with a deleted topic stores the offsets of the other', (form) => {
  const rig = createTwoPartitionRig()
  rig.createTopic('u')
  rig.produce('u', [1])
  const ann = joinGroup(rig, 'ann', { topics: ['t', 'u'] })
  const { cursor } = ann.last('records')!
  const offsets = [['u', 0, 1] as const, ['t', 0, 2] as const, ['t', 1, 2] as const].map(
    ([topic, partition, nextOffset]) => ({ topic, partition, nextOffset }),
  )
  rig.clock.run(rig.broker.submit({ kind: 'delete-topic', name: 'u' }))
  rig.pass(1_000)
  const reply = ann.ask({ op: 'commit', id: 'c', sub: 's', ...(form === 'cursor' ? { cursor } : { offsets }) })
  expect([reply, storedOffsets(rig)]).toEqual([[{ op: 'ok', id: 'c' }], [2, 2]])
})

test('committing an older cursor succeeds but does not move the offset backwards', () => {
  const rig = createTwoPartitionRig()
  const ann = joinGroup(rig, 'ann')
  rig.produce('t', ['c'], 0)
  const [first, second] = ann.of('records')
  for (const { cursor } of [second, first]) {
    expect(ann.ask({ op: 'commit', id: 'c', sub: 's', cursor })).toEqual([{ op: 'ok', id: 'c' }])
  }
  ann.hangUp()
  rig.settle()
  rig.produce('t', ['new'], 0)
  expect(joinGroup(rig, 'bob').values('s')).toEqual(['new'])
})

test("records that do not match the group's tags are skipped and do not delay a rebalance", () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t', 2)
  rig.produce('t', ['untagged'], 0)
  rig.produce('t', ['untagged'], 1)
  const ann = joinGroup(rig, 'ann', { tags: ['vip'] })
  const bob = joinGroup(rig, 'bob', { tags: ['vip'] })
  expect([assignedPartitions(ann), assignedPartitions(bob)]).toEqual([[0], [1]])
  const socket = rig.connect()
  socket.ask({ op: 'produce', id: 'p', topic: 't', partition: 1, records: [{ value: 1, tags: ['vip'] }] })
  rig.settle()
  expect([ann.values('s'), bob.values('s')]).toEqual([[], [1]])
})

test("a static member's partitions stay reserved until a member with the same static id joins or the session expires", () => {
  const rig = createTwoPartitionRig()
  const ann = joinGroup(rig, 'ann', { static: 'left' })
  const bob = joinGroup(rig, 'bob', { static: 'right' })
  commitAll(rig, ann)
  expect([assignedPartitions(ann), assignedPartitions(bob)]).toEqual([[0], [1]])
  ann.hangUp()
  rig.pass(20_000)
  expect(assignedPartitions(bob)).toEqual([1])
  const back = joinGroup(rig, 'ann-2', { static: 'left' })
  expect([assignedPartitions(back), assignedPartitions(bob)]).toEqual([[0], [1]])
  expect(bob.of('revoked')).toEqual([])
  back.hangUp()
  rig.pass(60_000)
  expect(assignedPartitions(bob)).toEqual([0, 1])
})

/** Ends the leaderships of a topic without waking its readers, which therefore still refer to the old replicas. */
function endLeaderships({ broker }: SubscriptionRig, topic: string): Disposable {
  const stack = new DisposableStack()
  for (const replica of broker.route(broker.image.topicNamed(topic)!.id)!.replicas)
    stack.use(override(replica, { endReason: 'lead-ended' }))
  return stack
}

function storedOffsets(rig: SubscriptionRig): number[] {
  return rig.clock.run(rig.broker.groups.readOffsets({ group: 'g' })).offsets.map(({ nextOffset }) => nextOffset)
}

test('a commit just after a change of leader is stored', () => {
  const rig = createTwoPartitionRig()
  const ann = joinGroup(rig, 'ann')
  using _ = endLeaderships(rig, 't')
  ann.ask({ op: 'commit', id: 'c', sub: 's', cursor: ann.last('records')!.cursor })
  expect([ann.last('ok'), storedOffsets(rig)]).toEqual([{ op: 'ok', id: 'c' }, [2, 2]])
})

test('a change of leader releases no revoked partition whose records are uncommitted', () => {
  const rig = createTwoPartitionRig()
  const ann = joinGroup(rig, 'ann')
  const bob = joinGroup(rig, 'bob')
  {
    using _ = endLeaderships(rig, 't')
    ann.ask({ op: 'commit', id: 'c', sub: 's', offsets: [] })
  }
  rig.pass(1_000)
  expect(assignedPartitions(bob)).toEqual([])
})

test.each([
  [{ kind: 'delete-topic', name: 'u' }],
  [{ kind: 'retire-partition', name: 'u', partition: 1, afterMs: 1_000 }],
])('during a revocation, a commit that includes a partition which is gone after %j completes it', (removal) => {
  const rig = createTwoPartitionRig()
  rig.createTopic('u', 2)
  rig.produce('u', ['u1'], 1)
  const topics = ['t', 'u']
  const ann = joinGroup(rig, 'ann', { topics, assignor: 'range' })
  const { cursor } = ann.last('records')!
  const bob = joinGroup(rig, 'bob', { topics, assignor: 'range' })
  endLeaderships(rig, 'u')
  rig.clock.run(rig.broker.submit(removal))
  rig.pass(10_000)
  expect(assignedPartitions(bob)).toEqual([])
  expect(ann.ask({ op: 'commit', id: 'c', sub: 's', cursor })).toContainEqual({ op: 'ok', id: 'c' })
  rig.pass(1_000)
  expect([assignedPartitions(bob).includes(1), bob.values('s')]).toEqual([true, []])
})

/** Makes the metadata say that partition 0 has resumed at `offset` after a loss of the records that ann has read. */
function acceptLoss({ broker }: SubscriptionRig, offset: number): Disposable {
  const { id, partitions } = broker.image.topicNamed('t')!
  const loss = { epoch: partitions[0].leaderEpoch + 1, offset }
  return override(broker.image, { losses: (topicId, partition) => (topicId === id && partition === 0 ? [loss] : []) })
}

test.each([
  [0, ['a', 'b']],
  [1, ['b']],
  [2, []],
])('after a loss that resumes at offset %d, a member reads %j again, and only once', (offset, again) => {
  const rig = createTwoPartitionRig()
  const ann = joinGroup(rig, 'ann')
  commitAll(rig, ann)
  using _ = acceptLoss(rig, offset)
  const bob = joinGroup(rig, 'bob')
  bob.ask({ op: 'unsubscribe', id: 'u', sub: 's' })
  rig.pass(1_000)
  expect([assignedPartitions(ann), ann.values('s').slice(4)]).toEqual([[0, 1], again])
})

/** Returns a member that has received `a` to `d` with all of its credit. `repoll` makes it begin a new poll. */
function exhaustedMember() {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  rig.produce('t', ['a', 'b', 'c', 'd'])
  const ann = joinGroup(rig, 'ann', { credit: { records: 4, bytes: 10_000 } })
  const repoll = () => {
    using _ = spyOn(PollLossCheck.prototype, 'hasResumed').mockReturnValueOnce(true)
    ann.ask({ op: 'credit', sub: 's', records: 0, bytes: 0 })
  }
  const commit = (fields: object) => ann.ask({ op: 'commit', id: 'c', sub: 's', ...fields })
  const readOn = () => {
    ann.ask({ op: 'credit', sub: 's', records: 10, bytes: 0 })
    rig.pass(1_000)
    return ann.values('s').slice(4).join('')
  }
  return { rig, ann, cursor: ann.last('records')!.cursor, repoll, commit, readOn }
}
const bare = (nextOffset: number) => ({ offsets: [{ topic: 't', partition: 0, nextOffset }] })

test.each([
  ['the old cursor', null, 1, 'bcdef'],
  ['a kept offset', 1, 1, 'bcdef'],
  ['a lost offset', 4, 1, 'bcdef'],
  ['an offset beyond the lost ones', 5, 5, 'f'],
])('after a loss, a commit of %s (%p) stores %d, and the member then reads %p', (_, offset, stored, read) => {
  const { rig, cursor, repoll, commit, readOn } = exhaustedMember()
  rig.produce('t', ['e', 'f'])
  using _loss = acceptLoss(rig, 1)
  repoll()
  commit(offset === null ? { cursor } : bare(offset))
  expect([storedOffsets(rig), readOn()]).toEqual([[stored], read])
})

test('after a loss, a member commits the reused offsets again', () => {
  const { rig, repoll, commit, readOn } = exhaustedMember()
  commit(bare(4))
  using _ = acceptLoss(rig, 1)
  repoll()
  expect(readOn()).toBe('bcd')
  for (const offset of [2, 4]) {
    commit(bare(offset))
    expect(storedOffsets(rig)).toEqual([offset])
  }
})

test('a member that joins after a loss skips no new record for a cursor from before it', () => {
  const { rig, ann, cursor } = exhaustedMember()
  ann.ask({ op: 'unsubscribe', id: 'u', sub: 's' })
  using _ = acceptLoss(rig, 2)
  const bob = joinGroup(rig, 'bob', { credit: { records: 0, bytes: 10_000 } })
  bob.ask({ op: 'commit', id: 'c', sub: 's', cursor })
  bob.ask({ op: 'credit', sub: 's', records: 10, bytes: 0 })
  expect(bob.values('s')).toEqual(['c', 'd'])
})

test('a member that joins after a trim is told of the records that its group has missed', () => {
  const { rig, ann, commit } = exhaustedMember()
  commit(bare(1))
  ann.ask({ op: 'unsubscribe', id: 'u', sub: 's' })
  rig.clock.run(rig.broker.trim('t', 0, 3))
  expect(joinGroup(rig, 'bob').last('reset')).toMatchObject({ from: 1, to: 3 })
})

test('after a second loss, an offset of the first lost range still skips no new record', () => {
  const { rig, repoll, commit, readOn } = exhaustedMember()
  using _ = acceptLoss(rig, 2)
  repoll()
  const [first] = rig.broker.image.losses(rig.broker.image.topicNamed('t')!.id, 0)
  using _second = override(rig.broker.image, { losses: () => [{ epoch: first.epoch + 1, offset: 1 }] })
  repoll()
  commit(bare(4))
  expect(readOn()).toBe('bcd')
})

test('a member that has committed every kept record stays in its group after a loss', () => {
  const { rig, ann, repoll, commit } = exhaustedMember()
  commit(bare(1))
  rig.clock.run(rig.broker.trim('t', 0, 4))
  using _ = acceptLoss(rig, 1)
  repoll()
  ann.ask({ op: 'credit', sub: 's', records: 10, bytes: 0 })
  rig.pass(2 * limits.GROUP_POLL_MS_DEFAULT)
  expect([ann.closed, memberNames(rig)]).toEqual([null, ['ann']])
})

test('a commit that is in flight during a loss skips no new record', () => {
  const { rig, cursor, repoll, commit, readOn } = exhaustedMember()
  const reply = Promise.withResolvers()
  using _commit = spyOn(GroupCoordinatorClient.prototype, 'commit').mockReturnValueOnce(reply.promise)
  commit({ cursor })
  using _loss = acceptLoss(rig, 1)
  repoll()
  reply.resolve({ kind: 'committed' })
  rig.settle()
  expect(readOn()).toBe('bcd')
})

test.each([
  [3, undefined],
  [4, undefined],
  [5, 5],
])('a new poll after a trim to offset %d resets a member that has read four records to %p', (start, to) => {
  const { rig, ann, repoll, commit, readOn } = exhaustedMember()
  commit(bare(1))
  rig.produce('t', ['e', 'f'])
  rig.clock.run(rig.broker.trim('t', 0, start))
  repoll()
  expect(readOn()).toBe(start === 5 ? 'f' : 'ef')
  expect(ann.last('reset')?.to).toBe(to)
})

test('a member keeps consuming its other topic if one of two topics is deleted', () => {
  const rig = createTwoPartitionRig()
  rig.createTopic('u')
  rig.produce('u', ['u0'])
  const ann = joinGroup(rig, 'ann', { topics: ['t', 'u'] })
  rig.clock.run(rig.broker.submit({ kind: 'delete-topic', name: 'u' }))
  rig.pass(1_000)
  expect(ann.last('revoked')).toMatchObject({ partitions: [{ topic: 'u', partition: 0 }] })
  rig.produce('t', ['c'], 0)
  expect([ann.closed, ann.values('s').at(-1)]).toEqual([null, 'c'])
})

test('a member is assigned added partitions, loses retired ones and keeps consuming the rest', () => {
  const rig = createTwoPartitionRig()
  const ann = joinGroup(rig, 'ann')
  rig.clock.run(rig.broker.submit({ kind: 'add-partitions', name: 't', count: 3 }))
  rig.settle()
  expect(assignedPartitions(ann)).toEqual([0, 1, 2])
  rig.clock.run(rig.broker.submit({ kind: 'retire-partition', name: 't', partition: 1, afterMs: 60_000 }))
  rig.produce('t', ['z'], 2)
  rig.pass(70_000)
  expect(assignedPartitions(ann)).toEqual([0, 2])
  rig.produce('t', ['c'], 0)
  expect([ann.closed, ann.values('s').sort(compareAsStrings)]).toEqual([null, ['a', 'b', 'c', 'x', 'y', 'z']])
})

test('a member is assigned the partitions of a subscribed topic that is created after it joins', () => {
  const rig = new SubscriptionRig()
  const ann = joinGroup(rig, 'ann', { topics: ['t', 'later'] })
  expect(ann.messages.map(({ op }) => op)).toEqual(['welcome', 'subscribed'])
  rig.createTopic('later', 2)
  rig.settle()
  expect(assignedPartitions(ann)).toEqual([0, 1])
  rig.produce('later', ['here'], 1)
  expect(ann.values('s')).toEqual(['here'])
})

test('a group member stops receiving records when its credit is exhausted and resumes after a grant', () => {
  const rig = createTwoPartitionRig()
  const ann = joinGroup(rig, 'ann', { credit: { records: 1, bytes: 10_000 } })
  rig.produce('t', ['c'], 0)
  rig.pass(10)
  expect(ann.values('s').sort(compareAsStrings)).toEqual(['a', 'b', 'x', 'y'])
  ann.ask({ op: 'credit', sub: 's', records: 10, bytes: 10_000 })
  expect(ann.values('s').at(-1)).toBe('c')
})

// A leader on another broker reports an error although the member does not read.
test.each(['credit', 'room'])('a member without %s waits if its partition has an error, and then continues', (lack) => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const ann = joinGroup(rig, 'ann', { credit: { records: lack === 'credit' ? 1 : 10, bytes: 10_000_000 } })
  if (lack === 'room') ann.roomBytes = 0
  rig.produce('t', ['a'.repeat(900_000)])
  const trimmed = { kind: 'below-start', topic: 't', partition: 0, offset: 1, logStartOffset: 2 }
  using _problems = spyOn(ReadableReplica.prototype, 'problemAt').mockImplementation((at) =>
    at === 1 ? trimmed : null,
  )
  const wait = Reflect.get(FetchSession.prototype, 'wait')
  using waits = spyOn(FetchSession.prototype, 'wait').mockImplementation(function (...given) {
    return waits.mock.calls.length > 100 ? new Promise(() => {}) : wait.apply(this, given)
  })
  rig.produce('t', ['b', 'c'])
  rig.pass(1_000)
  expect(waits.mock.calls.length).toBeLessThan(10)
  expect(ann.values('s')).toHaveLength(1)
  ann.read(10_000_000)
  ann.ask({ op: 'credit', sub: 's', records: 10, bytes: 10_000 })
  rig.pass(1_000)
  expect(ann.values('s').slice(1)).toEqual(['c'])
})

test('buffers only one chunk for a slow group member and delivers all records after its socket drains', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const ann = joinGroup(rig, 'ann')
  ann.roomBytes = 0
  const values = Array.from({ length: 50 }, (_, n) => `${n} ${'-'.repeat(30_000)}`)
  for (const value of values) rig.produce('t', [value])
  const held = ann.values('s').length
  expect(held).toBeLessThan(10)
  ann.read(10_000_000)
  rig.settle()
  expect(ann.values('s')).toEqual(values)
})

test('a member receives record-too-large for an oversized record and continues after committing nextCursor', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  rig.produce('t', ['before'])
  // Each control character takes six bytes in JSON.
  const records = [{ valueBase64: Buffer.alloc(500_000, 1).toString('base64') }]
  rig.connect().ask({ op: 'produce', id: 'p', topic: 't', records })
  const ann = joinGroup(rig, 'ann')
  const { problem } = ann.last('error') as unknown as { problem: { code: string; nextCursor: string } }
  expect(problem).toMatchObject({ code: 'record-too-large', offset: 1 })
  rig.produce('t', ['behind'])
  expect(ann.values('s')).toEqual(['before'])
  ann.ask({ op: 'commit', id: 'c', sub: 's', cursor: problem.nextCursor })
  rig.settle()
  expect(ann.values('s')).toEqual(['before', 'behind'])
})

test('a graceful broker shutdown closes member sockets with 1012 but keeps their group membership', async () => {
  const rig = createTwoPartitionRig()
  const ann = joinGroup(rig, 'ann')
  const draining = rig.subscriptions.drain(1_000)
  rig.pass(2_000)
  await draining
  expect(ann.closed).toMatchObject({ code: 1012 })
  const described = rig.clock.run(rig.broker.groups.describe('g'))
  expect('group' in described && typeof described.group === 'object' && [...described.group.members.keys()]).toEqual([
    'ann',
  ])
})

test.each([
  ['waits for records', ['ann']],
  ['has a revoked partition', ['ann', 'bob']],
])('a member that %s stops waiting if its socket is still open during a shutdown', (_, members) => {
  const rig = createTwoPartitionRig()
  for (const member of members) joinGroup(rig, member)
  rig.pass(5_000)
  // Every wait of a stopping broker ends at once, so a loop that repeats it would block the event loop forever.
  const waitsMax = 100
  let waits = 0
  spyOn(rig.broker.waiting, 'wait').mockImplementation(() =>
    ++waits < waitsMax ? Promise.resolve('closing') : new Promise(() => {}),
  )
  rig.broker.stopTakingWork()
  rig.pass(1_000)
  expect(waits).toBeLessThan(waitsMax)
})

test('a member with a short session stays in the group while it is idle after a commit', () => {
  const rig = createTwoPartitionRig()
  const socket = joinGroup(rig, 'ann', { sessionMs: 10_000 })
  commitAll(rig, socket)
  rig.pass(25_000)
  expect(JSON.stringify(socket.messages)).not.toContain('fenced')
  expect([...rig.broker.groups.localGroups()][0].members.size).toBe(1)
})

test('a session does not expire during a drain, in which its member cannot reconnect', () => {
  const rig = createTwoPartitionRig()
  joinGroup(rig, 'ann', { sessionMs: 10_000 })
  rig.broker.beginDrain()
  void rig.subscriptions.drain(60_000)
  rig.pass(60_000)
  expect([...rig.broker.groups.localGroups()][0].members.size).toBe(1)
})

test('a connected member outlasts a pause of its broker that is longer than its session', () => {
  const rig = createTwoPartitionRig()
  joinGroup(rig, 'ann', { reconnectMs: 10_000 })
  rig.pass(1_000)
  rig.clock.stall()
  rig.clock.pass(30_000)
  rig.clock.goOn()
  rig.pass(30_000)
  expect(memberNames(rig)).toEqual(['ann'])
})
