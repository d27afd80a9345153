// Tests a coordinator that has lost its lease or its followers. After the lease expires, another broker may be the
// coordinator, so only commands that commit a write may succeed. Missing followers must not block a close.

import { expect, test } from 'bun:test'
import { Coordinator } from '../../../../src/core/services/coordinator/coordinator.ts'
import { StateBatchEncoder } from '../../../../src/core/services/coordinator/state-batch-encoder.ts'
import type { Replica } from '../../../../src/core/data/replicas/index.ts'
import { Timers } from '../../../../src/core/foundation/timers/index.ts'
import type { StateMachine } from '../../../../src/core/foundation/machine/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { FakeReplica } from '../../../support/fake-replica.ts'

const events = { info: () => {}, warn: () => {}, error: () => {} }

/** Creates a state machine that increments a counter on `count` and reads it on `tell`. */
function createCounterMachine(): StateMachine<'count' | 'tell', number, number, number> {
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

function createCoordinator(replica: FakeReplica, clock: SimClock, hasLease: () => boolean) {
  return new Coordinator<'count' | 'tell', number, number, number>({
    topic: '__counts',
    offlineEvent: 'groups-unreadable',
    replica: replica as unknown as Replica,
    clock,
    timers: new Timers(clock),
    events,
    batchEncoder: new StateBatchEncoder(bunCodec, clock),
    create: createCounterMachine,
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

test('a coordinator serves read-only commands only while its leadership lease is valid', async () => {
  let hasLease = true
  const coordinator = createCoordinator(new FakeReplica(), new SimClock(), () => hasLease)
  expect(await coordinator.submit('count')).toBe(0)
  expect(await coordinator.submit('tell')).toBe(1)
  expect(await coordinator.view()).toEqual({ view: 1 })
  hasLease = false
  expect(await coordinator.submit('tell')).toEqual({ kind: 'not-coordinator', leader: null })
  expect(await coordinator.view()).toEqual({ kind: 'not-coordinator', leader: null })
  // A committed write proves that this broker was the leader.
  expect(await coordinator.submit('count')).toBe(1)
  hasLease = true
  expect(await coordinator.submit('tell')).toBe(2)
  await coordinator.close()
})

test('a read that finds the lease expired does not blame the disk if the lease returns before the reply', async () => {
  const leases = [true]
  const coordinator = createCoordinator(new FakeReplica(), new SimClock(), () => leases.shift() ?? true)
  await coordinator.submit('tell')
  leases.push(false)
  expect(await coordinator.submit('tell')).toEqual({ kind: 'not-coordinator', leader: null })
  await coordinator.close()
})

test('closing a coordinator without followers fails its uncommitted command with unknown-outcome', async () => {
  const replica = new FakeReplica()
  const clock = new SimClock()
  const coordinator = createCoordinator(replica, clock, () => true)
  expect(await coordinator.submit('count')).toBe(0)
  replica.hasFollowers = false
  const counted = coordinator.submit('count')
  clock.pass(1)
  clock.run(coordinator.close())
  expect(await counted).toEqual({ kind: 'unknown-outcome' })
})

test('a coordinator command times out if the followers are unavailable, also while the coordinator is loading', () => {
  for (const isLoading of [false, true]) {
    const clock = new SimClock()
    const replica = new FakeReplica()
    replica.hasFollowers = false
    if (isLoading) {
      replica.endOffset = 1
      replica.scan = async () => {}
    }
    const coordinator = createCoordinator(replica, clock, () => true)
    const expected = { kind: isLoading ? 'coordinator-loading' : 'unknown-outcome' } as const
    expect(clock.run(coordinator.submit('count'))).toEqual(expected)
    expect(clock.run(coordinator.submit('tell'))).toEqual(expected)
    expect(clock.monotonic()).toBeLessThan(30_000)
  }
})

test('a coordinator can shut down or lose leadership while it waits for the records of the previous leader to commit', () => {
  for (const end of ['close', 'lead-ended'] as const) {
    const clock = new SimClock()
    const replica = new FakeReplica()
    replica.endOffset = 1
    replica.scan = async () => {}
    const coordinator = createCoordinator(replica, clock, () => true)
    const counted = coordinator.submit('count')
    clock.pass(5_000)
    if (end === 'close') clock.run(coordinator.close())
    replica.isRemoved = true
    replica.onMove?.()
    expect(clock.run(counted)).toMatchObject({ kind: end === 'close' ? 'closing' : 'not-coordinator' })
  }
})
