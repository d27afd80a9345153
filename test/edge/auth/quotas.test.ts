import { expect, test } from 'bun:test'
import { QuotaRegistry, AuthFailureThrottle } from '../../../src/edge/auth/index.ts'

test('request quotas limit each principal to its rate and allow a burst of two seconds of requests', () => {
  let nowMs = 0
  const quotas = new QuotaRegistry(
    { requestsPerS: 10, produceBytesPerS: 0, fetchBytesPerS: 100, waiting: 0 },
    () => nowMs,
  )
  const ann = quotas.of('ann')
  const taken = (): number => {
    let count = 0
    for (; ann.refusal('requests') === null; count++) ann.take('requests', 1)
    return count
  }
  expect(taken()).toBe(20)
  expect(quotas.of('ben').refusal('requests')).toBeNull()
  const over = ann.refusal('requests')!
  expect([over.status, over.numbers['limitPerS'], over.headers['retry-after']]).toEqual([429, 10, '1'])
  nowMs += 1_000
  expect(taken()).toBe(10)
  nowMs += 60_000
  expect(taken()).toBe(20)
  // Fetched bytes are charged afterwards, so the principal goes into debt and must wait until it is repaid.
  ann.take('fetchBytes', 1_200)
  expect(ann.waitMs('fetchBytes')).toBe(10_001)
  nowMs += 10_001
  expect(ann.waitMs('fetchBytes')).toBe(0)
  ann.take('produceBytes', 1e12)
  expect(ann.refusal('produceBytes')).toBeNull()
})

test('per-key quotas override the default quotas, and a quota change also applies to requests in flight', () => {
  const quotas = new QuotaRegistry({ requestsPerS: 0, produceBytesPerS: 0, fetchBytesPerS: 0, waiting: 3 }, () => 0)
  const own = { requestsPerS: 1, waiting: 1 }
  const ann = quotas.of('ann', own)
  ann.countLongLived(1)
  expect([ann.waitingRefusal()?.code, quotas.of('ben').waitingRefusal()]).toEqual(['quota', null])
  expect(quotas.of('ann', { waiting: 2 })).toBe(ann)
  expect(ann.waitingRefusal()).toBeNull()
  ann.take('requests', 1_000)
  expect(ann.refusal('requests')).toBeNull()
  expect(quotas.of('ann', own)).toBe(ann)
  ann.take('requests', 1_000)
  expect(ann.refusal('requests')?.numbers['limitPerS']).toBe(1)
  // With open access, usage is tracked only for keys that have their own quotas.
  expect([
    quotas.needsTracking(undefined, true),
    quotas.needsTracking(own, true),
    quotas.needsTracking(undefined, false),
  ]).toEqual([false, true, true])
})

test('throttles an address that tries many different credentials but not one that repeats the same credential', () => {
  let nowMs = 0
  const strangers = new AuthFailureThrottle(() => nowMs)
  for (let i = 0; i < 100; i++) strangers.recordFailure('10.0.0.1', 'the same old key')
  for (let i = 0; i < 19; i++) strangers.recordFailure('10.0.0.2', `try ${i}`)
  expect([strangers.waitMs('10.0.0.1'), strangers.waitMs('10.0.0.2')]).toEqual([0, 0])
  strangers.recordFailure('10.0.0.2', 'another')
  expect([strangers.waitMs('10.0.0.1'), strangers.waitMs('10.0.0.2')]).toEqual([0, 60_000])
  nowMs += 60_000
  expect(strangers.waitMs('10.0.0.2')).toBe(0)
  strangers.recordFailure('10.0.0.2', 'again')
  expect(strangers.waitMs('10.0.0.2')).toBe(0)
})
