// A request that waits for a planned move must not outlive its broker, or its client gets no response.

import { expect, test } from 'bun:test'
import { ServedCluster } from './served-cluster.ts'

test.each([
  ['before', true],
  ['before', false],
  ['after', true],
  ['after', false],
])('a wait that begins %s the timers close gives up (a leader has moved: %p)', (when, hasMoved) => {
  const cluster = new ServedCluster(1)
  const { sim } = cluster
  const { member, timers } = sim.brokerOf(3)!.life!.parts!
  Object.defineProperty(member, 'hasLeaderJustMoved', { value: hasMoved })
  member.catchUp = () => new Promise(() => {})
  expect(sim.finish(member.awaitLeaderMove())).toBe(hasMoved)
  let isRepeated: boolean | undefined
  if (when === 'after') timers.close()
  void member.awaitLeaderMove().then((result) => (isRepeated = result))
  if (when === 'before') timers.close()
  sim.pass(100)
  expect(isRepeated).toBe(false)
})
