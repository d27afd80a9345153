// Tests when the broker requests garbage collections in addition to those of the runtime.

import { expect, spyOn, test } from 'bun:test'
import { createCollectionCheck, watchMemory } from '../../../src/edge/host/garbage-collection.ts'

const TICK_MS = 100

function createRig() {
  let [nowMs, cpuMs, requests] = [0, 0, 0]
  const check = createCollectionCheck(Infinity, {
    collect: () => requests++,
    cpuMs: () => cpuMs,
    memory: () => ({ rss: 0, heapTotal: 0 }),
  })
  /**
   * Runs the checks of a period, and returns the number of requested collections. A weak reference holds its target
   * until the current task ends, so the checks see no collection by the runtime.
   */
  return (ms, cpuShare) => {
    const before = requests
    for (let tick = 0; tick < ms / TICK_MS; tick++) {
      cpuMs += TICK_MS * cpuShare
      check((nowMs += TICK_MS))
    }
    return requests - before
  }
}

test('a lightly loaded process collects every two seconds', () => {
  expect(createRig()(60_000, 0.1)).toBe(30)
})

test('a burst collects at every check, and sustained load once per second', () => {
  const run = createRig()
  run(60_000, 0.1)
  expect(run(1_000, 1)).toBe(10)
  run(5_000, 1)
  expect(run(60_000, 1)).toBeWithin(59, 62)
  run(30_000, 0.1)
  expect(run(1_000, 1)).toBe(10)
})

test('no collection is requested while the runtime collects by itself', async () => {
  const run = createRig()
  run(60_000, 0.1)
  let requests = 0
  // A stale pointer on the stack can keep one witness alive, but not all of them.
  for (let round = 0; round < 10; round++) {
    await Bun.sleep(1)
    Bun.gc(true)
    requests += run(TICK_MS, 1)
  }
  expect(requests).toBeLessThan(5)
})

test.each([
  ['a small heap in 1 GiB', 1024, 100, [520, 630, 900, 930]],
  ['a small heap without a limit', Infinity, 100, [520, 630, 900]],
  ['a large heap in 1 GiB', 1024, 400, [900]],
  ['a large heap in 800 MiB', 800, 400, [630, 900]],
])('growing resident memory causes full collections for %s', (_, limitMib, heapMib, expected) => {
  const collectedAt = []
  let rssMib = 0
  const check = createCollectionCheck(limitMib * 2 ** 20, {
    collect() {},
    collectFully: () => collectedAt.push(rssMib),
    cpuMs: () => 0,
    memory: () => ({ rss: rssMib * 2 ** 20, heapTotal: heapMib * 2 ** 20 }),
  })
  for (rssMib of [300, 500, 520, 560, 630, 630, 900, 915, 930]) check(0)
  expect(collectedAt).toEqual(expected)
})

test('reading the resident memory runs the check only if its timer is overdue', () => {
  let nowMs = 1_000
  using _ = spyOn(performance, 'now').mockImplementation(() => nowMs)
  const checkedAt = []
  const memory = watchMemory(2 ** 30, (atMs) => checkedAt.push(atMs))
  memory.check(nowMs)
  for (nowMs of [1_100, 1_200, 1_300, 1_400]) expect(memory.residentBytes()).toBeGreaterThan(0)
  expect(checkedAt).toEqual([1_000, 1_200, 1_400])
})
