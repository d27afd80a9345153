// What a push queue reports about an outage does not depend on which coordinator has observed it.

import { expect, test } from 'bun:test'
import { PushRig, response, UNREACHABLE } from './push-rig.ts'

function startOutage(result: ReturnType<typeof response> = UNREACHABLE): PushRig {
  const push = new PushRig()
  push.respond = () => result
  push.put()
  push.produce(8, 20_000)
  return push
}

test.each([UNREACHABLE, response(500), response(503)])(
  'keeps the start of an outage and counts every failure (%j)',
  (result) => {
    const push = startOutage(result)
    const { downSince } = push.status
    expect(downSince).toBeNumber()
    push.rig.crash().pass(20_000)
    push.put({ concurrency: 3 })
    const { failed, uncountedFailures } = push.rig.describe().totals!
    expect([push.status.downSince, failed + uncountedFailures!]).toEqual([downSince, push.sent.length])
  },
)

test.each<[string, (push: PushRig) => unknown]>([
  ['a success', (push) => [(push.respond = () => response(200)), push.rig.crash().pass(1_000)]],
  ['a new URL', (push) => [(push.delayMs = 9_000), push.put({ url: 'https://other.example/' })]],
])('forgets an outage after %s', (_, end) => {
  const push = startOutage()
  end(push)
  expect([push.status.downSince, push.rig.describe().totals!.downSince]).toEqual([null, undefined])
})

test('a new coordinator reports a stored outage only after a request has failed', () => {
  const push = startOutage()
  const { downSince } = push.status
  push.delayMs = 5_000
  push.rig.crash().pass(1_000)
  expect(push.status.downSince).toBeNull()
  push.rig.pass(20_000)
  expect(push.status.downSince).toBe(downSince)
})
