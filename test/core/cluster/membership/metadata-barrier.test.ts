import { expect, test } from 'bun:test'
import { MetadataBarrier } from '../../../../src/core/cluster/membership/metadata-barrier.ts'
import { Timers } from '../../../../src/core/foundation/timers/index.ts'
import { SimClock } from '../../../sim/clock.ts'

test.each([
  ['fails', Promise.resolve({ kind: 'no-controller' } as const)],
  ['never ends', new Promise<null>(() => {})],
])('callers that arrive during a read that %s share the next read', async (_, first) => {
  const clock = new SimClock()
  let reads = 0
  const barrier = new MetadataBarrier(new Timers(clock), () => (++reads === 1 ? first : Promise.resolve(null)))
  void barrier.pass()
  expect(await clock.run(Promise.all([barrier.pass(), barrier.pass()]))).toEqual([null, null])
  expect(reads).toBe(2)
})
