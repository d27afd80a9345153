import { expect, test } from 'bun:test'
import { Backoff } from '../../../../src/core/foundation/base/index.ts'

test('doubles the delay up to the maximum, and starts again after a reset', () => {
  const backoff = new Backoff(20, 100)
  const delays = Array.from({ length: 2_000 }, () => backoff.nextDelayMs())
  expect(delays.slice(0, 4)).toEqual([20, 40, 80, 100])
  expect(delays.at(-1)).toBe(100)
  backoff.reset()
  expect([backoff.failures, backoff.nextDelayMs(), backoff.failures]).toEqual([0, 20, 1])
})
