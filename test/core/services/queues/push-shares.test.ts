// Checks that the slow endpoints of other queues, which fill the broker's limits, leave room for small pushes.

import { expect, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import { PushRig, UNREACHABLE } from './push-rig.ts'

const FULL_BYTES = { bytes: limits.BROKER_PUSH_BYTES_MAX }
const FULL_REQUESTS = { requests: limits.BROKER_PUSH_REQUESTS_MAX }

test.each([
  [{}, 100_000, 12],
  [FULL_BYTES, 10, 8],
  [FULL_BYTES, 30_000, 3],
  [FULL_BYTES, 100_000, 1],
  [FULL_REQUESTS, 10, 8],
  [{ requests: FULL_REQUESTS.requests + 510 }, 10, 2],
  [{ requests: FULL_REQUESTS.requests + 512 }, 10, 1],
])('while other queues use %j, jobs of %d bytes have %d pushes in flight', (others, bytes, expected) => {
  const push = new PushRig()
  const { rig } = push
  push.delayMs = 2_000
  Object.assign(rig.broker.queues.push.usage, others)
  for (let n = 0; n < 20; n++) rig.produce('jobs', ['x'.repeat(bytes)])
  push.put({ concurrency: 12 })
  rig.pass(1_000)
  expect(push.inFlight).toBe(expected)
  // Jobs that cannot be sent must not wait in memory either.
  expect(rig.receive(20, { bytesMax: 4 << 20 }).length).toBeWithin(18 - expected, 21 - expected)
})

test('a queue starts no further push once its own requests hold 16 MiB', () => {
  const push = new PushRig()
  push.delayMs = 2_000
  for (let n = 0; n < 20; n++) push.rig.produce('jobs', ['x'.repeat(1_000_000)])
  push.put({ concurrency: 20 })
  push.rig.pass(1_000)
  expect(push.inFlight).toBe(17)
})

test('small jobs probe an unreachable endpoint one at a time', () => {
  const push = new PushRig()
  push.respond = () => UNREACHABLE
  push.put()
  push.produce(20, 500)
  push.delayMs = 9_000
  push.rig.pass(5_000)
  expect(push.inFlight).toBe(1)
})
