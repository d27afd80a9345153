// Tests the schedulers' own choices. The state machine rejects most wrong ones, which hides them from a receiver.

import { expect, test } from 'bun:test'
import type { QueueSettings } from '../../../../../src/core/services/queues/index.ts'
import { RateLimiter } from '../../../../../src/core/services/queues/scheduling/rate-limiter.ts'
import type { SelectionOptions } from '../../../../../src/core/services/queues/scheduling/scheduler.ts'
import { withLimits } from '../../../../sim/small-limits.ts'
import { GuardRig, offsetsOf, REJECT, RELEASE } from './guard-rig.ts'

const ORDERED: Partial<QueueSettings>[] = [{ order: 'key' }, { order: 'key', fair: true }]

function select(rig: GuardRig, options: Partial<SelectionOptions> = {}): number[] {
  const turns = rig.coordinator.turnsOf(rig.queue)
  return offsetsOf(turns.select({ limit: 9, perKeyMax: 9, turnLength: 1, ...options }, rig.broker.monotonicMs()))
}

test.each([{}, { fair: true }, ...ORDERED])('selects no skipped job, and no more than the limit (%j)', (settings) => {
  const rig = GuardRig.with(settings).add(3, String)
  rig.produce('jobs', ['no key'])
  rig.settle(rig.receive(), RELEASE)
  expect(new Set(select(rig, { isSkipped: (_, offset) => offset % 2 === 1 }))).toEqual(new Set([0, 2]))
  expect(select(rig, { limit: 2 })).toHaveLength(2)
})

test.each(ORDERED)('selects no job of a key with a lease, and none after a retrying job (%j)', (settings) => {
  const rig = GuardRig.with(settings).add(4)
  const [first, second, third, fourth] = rig.receive(4, { perKeyMax: 4 })
  rig.settle([first, second, fourth], RELEASE)
  expect(select(rig)).toEqual([])
  rig.settle([third], { ...REJECT, isDead: false, delayMs: 60_000 })
  expect([select(rig), select(rig, { perKeyMax: 1 })]).toEqual([[0, 1], [0]])
})

test.each(ORDERED)('selects no job whose key is unfinished in the partitions from before a resize (%j)', (settings) => {
  const rig = GuardRig.with(settings).add(1)
  rig.settle(rig.receive(), { ...REJECT, isDead: false, delayMs: 60_000 })
  rig.submit({ kind: 'resize-topic', name: 'jobs', count: 2 })
  rig.pass(2_000)
  expect([rig.add(1).receive(), rig.queue.hasReady, select(rig)]).toEqual([[], true, []])
})

test('selects only as many jobs of a key as its in-flight limit leaves', () => {
  const rig = GuardRig.with({ fair: true, inFlightPerKeyMax: 2 }).add(4)
  rig.receive(1)
  expect(select(rig)).toEqual([1])
})

test.each(['none', 'key'] as const)('selects only as many jobs of a key as its rate allows (order: %s)', (order) => {
  const rig = GuardRig.with({ fair: true, ratePerKeyPerS: 1, order }).add(4)
  rig.settle(rig.receive(1, { waitMs: 2_000 }))
  expect(select(rig)).toEqual([])
  rig.pass(5_000)
  expect(select(rig)).toEqual([1])
})

test('a further key waits while the rate limiter tracks its maximum of keys', () => {
  withLimits({ QUEUE_RATE_LIMITED_KEYS_MAX: 1 }, () => {
    const limiter = new RateLimiter(GuardRig.with({ fair: true, ratePerKeyPerS: 1 }).queue, 'ratePerKeyPerS')
    limiter.consume(11, 1, 0)
    expect([limiter.available(12, 0), limiter.available(12, 2_000)]).toEqual([0, 1])
  })
})
