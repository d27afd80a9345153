// Runs each way in which brokers stop together once. The maintenance simulation runs one with every seed.

import { expect, test } from 'bun:test'
import { JOINT_STOPS, runJointStop } from './joint-stop.ts'

test.each(Object.keys(JOINT_STOPS).map((kind, n) => [kind, n + 1]))(
  'brokers answer every request and exit promptly: %s',
  (kind, seed) => expect(runJointStop(seed, { kind, drainMs: 10_000 })).toBeNull(),
)

test('brokers that stop together without a drain answer every request', () => {
  expect(runJointStop(1, { kind: 'all at once', drainMs: 0 })).toBeNull()
})

test('brokers that stop together stay until a slow push is settled', () => {
  expect(runJointStop(2, { kind: 'all at once', drainMs: 10_000, pushMs: 8_000 })).toBeNull()
})
