// With `countAllAttempts`, `attemptsMax` limits the requests that reach the endpoint for each job.

import { expect, test } from 'bun:test'
import { PushRig, response, UNREACHABLE } from './push-rig.ts'

const FAILURES = [
  ...[400, 408, 429, 500, 502, 503, 504].map((status) => response(status)),
  { kind: 'no-response', reason: 'closed' } as const,
]

test.each(FAILURES)('20 jobs with two attempts cause 40 requests that end in %j', (failure) => {
  const push = new PushRig()
  push.respond = () => failure
  push.put({ countAllAttempts: true }, { attemptsMax: 2 })
  push.rig.restart()
  push.produce(20, 3_600_000)
  expect(push.sent).toHaveLength(40)
  expect(push.rig.values('jobs.q.dead')).toHaveLength(20)
})

test.each([
  ['an unreachable endpoint', true, UNREACHABLE],
  ['status 502 by default', false, response(502)],
])('no job dies of %s', (_, countAllAttempts, failure) => {
  const push = new PushRig()
  push.respond = () => failure
  push.put({ countAllAttempts }, { attemptsMax: 2 })
  push.produce(20, 3_600_000)
  expect(push.rig.states()[0]).toEndWith('dead 0')
})
