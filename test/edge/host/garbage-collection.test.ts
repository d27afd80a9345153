// Tests that the broker requests a garbage collection only if the runtime has not run one by itself.

import { expect, test } from 'bun:test'
import { createCollectionCheck } from '../../../src/edge/host/garbage-collection.ts'

test('a check requests a collection only if none has run since the previous check', async () => {
  let requests = 0
  const check = createCollectionCheck(() => requests++)
  // A weak reference holds its target until the current task ends, so no collection can be seen yet.
  check()
  expect(requests).toBe(1)
  // A stale pointer on the stack can keep one witness alive, but not all of them.
  for (let round = 0; round < 10; round++) {
    await Bun.sleep(1)
    Bun.gc(true)
    check()
  }
  expect(requests).toBeLessThan(6)
})
