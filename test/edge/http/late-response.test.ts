// Bun sends each header of a late, buffered response in its own packet, so the budget must recognize every late one.

import { expect, test } from 'bun:test'
import { ResponseMemoryBudget } from '../../../src/edge/http/index.ts'

test('a response is late after the tick of its request, even if no other request has arrived', async () => {
  const budget = new ResponseMemoryBudget({ bytesMax: 1 << 20 })
  for (const request of [new Request('http://localhost/1'), new Request('http://localhost/2')]) {
    budget.requestStarted(request)
    await Promise.resolve()
    expect(budget.isLate(request)).toBe(false)
    await new Promise(setImmediate)
    expect(budget.isLate(request)).toBe(true)
  }
})
