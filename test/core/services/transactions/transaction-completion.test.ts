// Tests requests that wait for a transaction to complete, including when its markers are written but the coordinator's
// log rejects appends.

import { expect, test } from 'bun:test'
import { StateBatchEncoder } from '../../../../src/core/services/coordinator/state-batch-encoder.ts'
import type { Replica } from '../../../../src/core/data/replicas/index.ts'
import {
  TransactionCoordinator,
  type TransactionCoordinatorContext,
} from '../../../../src/core/services/transactions/transaction-coordinator.ts'
import { TransactionMetrics } from '../../../../src/core/services/transactions/transaction-metrics.ts'
import { Timers } from '../../../../src/core/foundation/timers/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { SimRandom } from '../../../sim/random.ts'
import { FakeReplica } from '../../../support/fake-replica.ts'

const BEGIN_COMMAND = {
  kind: 'begin-transaction',
  coordinator: 3,
  name: 'worker',
  timeoutMs: 60_000,
  waitMs: 100,
  partitions: [],
  request: null,
} as const

function createCoordinator(clock: SimClock, replica: FakeReplica, tell: () => Promise<void>): TransactionCoordinator {
  let nextId = 7
  return new TransactionCoordinator(
    replica as unknown as Replica,
    {
      clock,
      codec: bunCodec,
      random: new SimRandom(1, 'secrets'),
      timers: new Timers(clock),
      pen: new StateBatchEncoder(bunCodec, clock),
      traffic: new TransactionMetrics(),
      hasLease: () => true,
      events: { info: () => {}, warn: () => {}, error: () => {} },
      producerIds: { next: () => Promise.resolve({ producerId: nextId++, producerEpoch: 0 }) },
      notCoordinator: () => ({ kind: 'not-coordinator', leader: null }),
      machine: { lossesOf: () => [] },
      markerWriter: { notifyParticipants: tell },
    } as unknown as TransactionCoordinatorContext,
  )
}

test('a transaction name can be reused once the coordinator has appended the completion record to its log', () => {
  const clock = new SimClock()
  const replica = new FakeReplica()
  const coordinator = createCoordinator(clock, replica, () => {
    replica.isRefusing = true
    return Promise.resolve()
  })
  const ask = (command: Parameters<TransactionCoordinator['handle']>[0]) => clock.run(coordinator.handle(command))

  const begun = ask(BEGIN_COMMAND)
  if (begun.kind !== 'begun') throw new Error(begun.kind)
  const { coordinator: partition, ...id } = begun.handle
  ask({ kind: 'join-transaction', coordinator: partition, id, partitions: [], groups: ['billing'] })
  const end = { id, by: 'holder', isCommitted: true, result: null, waitMs: 100 } as const
  expect(ask({ kind: 'end-transaction', coordinator: partition, ...end })).toMatchObject({ kind: 'ended' })
  clock.pass(5_000)
  expect(ask(BEGIN_COMMAND)).toMatchObject({ kind: 'transaction-pending' })
  replica.isRefusing = false
  clock.pass(5_000)
  expect(ask(BEGIN_COMMAND)).toMatchObject({ kind: 'begun' })
})

test('requests that wait for a transaction to complete end as soon as leadership is lost', () => {
  const clock = new SimClock()
  const replica = new FakeReplica()
  const coordinator = createCoordinator(clock, replica, () => new Promise(() => {}))
  const begun = clock.run(coordinator.handle(BEGIN_COMMAND))
  if (begun.kind !== 'begun') throw new Error(begun.kind)
  const { coordinator: partition, ...id } = begun.handle
  clock.run(
    coordinator.handle({ kind: 'join-transaction', coordinator: partition, id, partitions: [], groups: ['billing'] }),
  )
  const end = { id, by: 'holder', isCommitted: true, result: null, waitMs: 60_000 } as const
  const ended = coordinator.handle({ kind: 'end-transaction', coordinator: partition, ...end })
  const next = coordinator.handle({ ...BEGIN_COMMAND, waitMs: 60_000 })
  clock.pass(1_000)
  replica.isRemoved = true
  replica.onMove?.()
  expect(clock.run(ended)).toMatchObject({ kind: 'unknown-outcome' })
  expect(clock.run(next)).toMatchObject({ kind: 'not-coordinator' })
  expect(clock.monotonic()).toBeLessThan(5_000)
})

test('three requests with the same idempotency key run one at a time, even if they use different producer ids', () => {
  const clock = new SimClock()
  const coordinator = createCoordinator(clock, new FakeReplica(), () => Promise.resolve())
  const begin = (request: { keyHash: string; digest: string } | null) =>
    coordinator.handle({ ...BEGIN_COMMAND, name: null, waitMs: 30_000, request })
  const begun = (reply: Awaited<ReturnType<typeof begin>>) => {
    if (reply.kind !== 'begun') throw new Error(reply.kind)
    return reply.handle
  }
  const end = ({ coordinator: partition, ...id }: ReturnType<typeof begun>, result: string | null): void => {
    const ask = { id, by: 'holder', isCommitted: result !== null, result, waitMs: 100 } as const
    expect(clock.run(coordinator.handle({ kind: 'end-transaction', coordinator: partition, ...ask })).kind).toBe(
      'ended',
    )
  }
  // Give the two producer ids different epochs by running one more transaction on one of them.
  const other = begun(clock.run(begin(null)))
  end(begun(clock.run(begin(null))), null)
  const request = { keyHash: 'k', digest: 'd' }
  const first = begun(clock.run(begin(request)))
  end(other, null)
  const second = begin(request)
  const third = begin(request)
  clock.pass(1_000)
  end(first, null)
  end(begun(clock.run(second)), 'done')
  expect(clock.run(third)).toEqual({ kind: 'request-kept', result: 'done' })
})

test('pausing the coordinator for a backup waits until the markers of earlier commits are written, and delays later commits', () => {
  const clock = new SimClock()
  const markers = Promise.withResolvers<void>()
  let notified = 0
  const coordinator = createCoordinator(clock, new FakeReplica(), () => {
    notified++
    return markers.promise
  })
  const commit = (name: string): Promise<unknown> => {
    const begun = clock.run(coordinator.handle({ ...BEGIN_COMMAND, name }))
    if (begun.kind !== 'begun') throw new Error(begun.kind)
    const { coordinator: partition, ...id } = begun.handle
    clock.run(
      coordinator.handle({ kind: 'join-transaction', coordinator: partition, id, partitions: [], groups: ['g'] }),
    )
    const end = { id, by: 'holder', isCommitted: true, result: null, waitMs: 0 } as const
    return coordinator.handle({ kind: 'end-transaction', coordinator: partition, ...end })
  }
  clock.run(commit('earlier'))
  const pause = Promise.withResolvers<void>()
  expect(clock.run(coordinator.pauseCommits(pause.promise, 100))).toBe(false)
  markers.resolve()
  expect(clock.run(coordinator.pauseCommits(pause.promise, 100))).toBe(true)

  const later = commit('later')
  clock.pass(1_000)
  expect(notified).toBe(1)
  pause.resolve()
  expect(clock.run(later)).toMatchObject({ kind: 'ended', isCommitted: true })
  expect(notified).toBe(2)
})
