// A coordinator whose lease has run out: another broker may coordinate by then, so it answers nothing that it has not written. And one
// whose followers are gone when it is to close.

import { expect, test } from 'bun:test'
import { Coordinator } from '../../../src/core/coordinator/coordinator.ts'
import { JournalPen } from '../../../src/core/coordinator/journal-pen.ts'
import type { Replica } from '../../../src/core/replicas/index.ts'
import { Timers } from '../../../src/core/timers/index.ts'
import type { Machine } from '../../../src/core/machine/index.ts'
import { hostCodec } from '../../../src/edge/host/index.ts'
import { SimClock } from '../../sim/clock.ts'
import { FakeReplica } from '../../support/fake-replica.ts'

const events = { info: () => {}, warn: () => {}, error: () => {} }

/** Counts, and tells the count. */
function counter(): Machine<'count' | 'tell', number, number, number> {
  let count = 0
  return {
    decide: (command) => ({ records: command === 'count' ? [count + 1] : [], reply: count }),
    apply: (record) => {
      count = record
      return []
    },
    view: () => count,
    snapshot: () => [count],
  }
}

function coordinatorOn(replica: FakeReplica, clock: SimClock, hasLease: () => boolean) {
  return new Coordinator<'count' | 'tell', number, number, number>({
    topic: '__counts',
    offlineEvent: 'groups-unreadable',
    replica: replica as unknown as Replica,
    clock,
    timers: new Timers(clock),
    events,
    pen: new JournalPen(hostCodec, clock),
    create: counter,
    records: {
      encode: (count) => ({ key: new Uint8Array(1), value: Uint8Array.of(count) }),
      decode: ({ value }) => value![0],
    },
    onView: () => {},
    onLoaded: () => {},
    onEnded: () => {},
    notCoordinator: () => ({ kind: 'not-coordinator', leader: null }),
    hasLease,
  })
}

test('what wrote nothing is answered only while the lease lasts', async () => {
  let hasLease = true
  const coordinator = coordinatorOn(new FakeReplica(), new SimClock(), () => hasLease)
  expect(await coordinator.submit('count')).toBe(0)
  expect(await coordinator.submit('tell')).toBe(1)
  expect(await coordinator.view()).toEqual({ view: 1 })
  hasLease = false
  expect(await coordinator.submit('tell')).toEqual({ kind: 'not-coordinator', leader: null })
  expect(await coordinator.view()).toEqual({ kind: 'not-coordinator', leader: null })
  // A commit proves that this broker led.
  expect(await coordinator.submit('count')).toBe(1)
  hasLease = true
  expect(await coordinator.submit('tell')).toBe(2)
  await coordinator.close()
})

test('what no follower takes any more does not hold up the close: its outcome is unknown', async () => {
  const replica = new FakeReplica()
  const clock = new SimClock()
  const coordinator = coordinatorOn(replica, clock, () => true)
  expect(await coordinator.submit('count')).toBe(0)
  replica.hasFollowers = false
  const counted = coordinator.submit('count')
  clock.pass(1)
  clock.run(coordinator.close())
  expect(await counted).toEqual({ kind: 'unknown-outcome' })
})

test('a caller waits for followers that are away no longer than a limit, also while what they have to take is loaded', () => {
  for (const isLoading of [false, true]) {
    const clock = new SimClock()
    const replica = new FakeReplica()
    replica.hasFollowers = false
    if (isLoading) {
      replica.endOffset = 1
      replica.scan = async () => {}
    }
    const coordinator = coordinatorOn(replica, clock, () => true)
    const expected = { kind: isLoading ? 'coordinator-loading' : 'unknown-outcome' } as const
    expect(clock.run(coordinator.submit('count'))).toEqual(expected)
    expect(clock.run(coordinator.submit('tell'))).toEqual(expected)
    expect(clock.monotonic()).toBeLessThan(30_000)
  }
})

test('what an earlier leader left uncommitted holds up neither a close nor the end of the lead', () => {
  for (const end of ['close', 'lead-ended'] as const) {
    const clock = new SimClock()
    const replica = new FakeReplica()
    replica.endOffset = 1
    replica.scan = async () => {}
    const coordinator = coordinatorOn(replica, clock, () => true)
    const counted = coordinator.submit('count')
    clock.pass(5_000)
    if (end === 'close') clock.run(coordinator.close())
    replica.isRemoved = true
    replica.onMove?.()
    expect(clock.run(counted)).toMatchObject({ kind: end === 'close' ? 'closing' : 'not-coordinator' })
  }
})
